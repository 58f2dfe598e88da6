//! Metrics of clients in the format of OTLP, which is based on Protocol Buffers.

use super::header::{read_varint, take};
use super::varint::put_varint;
use bytes::{BufMut, Bytes, BytesMut};
use storage::varint::{bytes_of, unsigned};

/// Tags of fields with a length: the number of the field, and the type in the last three bits.
const FIRST: u8 = 1 << 3 | 2;
const SECOND: u8 = 2 << 3 | 2;
/// The tag of `rejected_data_points`, a number.
const REJECTED: u8 = 1 << 3;

/// Adds attributes to each resource in a `MetricsData` message. `None` if the message is malformed, or longer than
/// `limit` with the attributes.
///
/// The attributes are in a `Resource` message of their own. Parsers merge it with the client's, as they do with any
/// message that occurs twice.
pub fn with_attributes(mut metrics: &[u8], attributes: &[(&str, &str)], limit: usize) -> Option<Bytes> {
    let attributes: Vec<Bytes> = attributes.iter().map(|(key, value)| attribute(key, value)).collect();
    let resource = field(FIRST, &attributes.concat());
    let mut extended = BytesMut::with_capacity(metrics.len() + resource.len());
    while !metrics.is_empty() {
        let tag = metrics.split_off_first()?;
        let length = read_varint(&mut metrics).ok()?;
        let content = take(&mut metrics, length as usize).ok()?;
        if *tag != FIRST || extended.len() + content.len() + resource.len() > limit {
            return None;
        }
        extended.put_u8(FIRST);
        put_varint(&mut extended, (content.len() + resource.len()) as u32);
        extended.extend([content, &resource].into_iter().flatten());
    }
    Some(extended.freeze())
}

/// A remark of a receiver that has accepted a request (`ExportMetricsPartialSuccess`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartialSuccess {
    /// The number of data points that the receiver has thrown away.
    pub rejected: u64,
    pub reason: String,
}

/// Reads an `ExportMetricsServiceResponse`. `None` if the receiver has accepted all data points without a remark.
pub fn partial_success(mut response: &[u8]) -> Option<PartialSuccess> {
    let mut content = length_delimited(&mut response, FIRST)?;
    let mut found = PartialSuccess::default();
    if content.first() == Some(&REJECTED) {
        content = &content[1..];
        found.rejected = unsigned(u64::BITS, bytes_of(&mut content)).ok()?;
    }
    if let Some(reason) = length_delimited(&mut content, SECOND) {
        found.reason = String::from_utf8_lossy(reason).into_owned();
    }
    (found != PartialSuccess::default()).then_some(found)
}

fn length_delimited<'a>(rest: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    if rest.first() != Some(&tag) {
        return None;
    }
    *rest = &rest[1..];
    let length = read_varint(rest).ok()?;
    take(rest, length as usize).ok()
}

/// An element of the attributes in a `Resource`.
fn attribute(key: &str, value: &str) -> Bytes {
    let value = field(FIRST, value.as_bytes());
    field(FIRST, &[field(FIRST, key.as_bytes()), field(SECOND, &value)].concat())
}

fn field(tag: u8, content: &[u8]) -> Bytes {
    let mut field = BytesMut::with_capacity(content.len() + 6);
    field.put_u8(tag);
    put_varint(&mut field, content.len() as u32);
    field.extend_from_slice(content);
    field.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn each_resource_gets_the_attributes() {
        let two = b"\x0a\x02ab\x0a\x00";
        let extended = with_attributes(two, &[("k", "v")], 100).unwrap();
        let resource = b"\x0a\x0a\x0a\x08\x0a\x01k\x12\x03\x0a\x01v";
        let expected = [&b"\x0a\x0eab"[..], resource, b"\x0a\x0c", resource].concat();
        assert_eq!(extended, expected);
        assert_eq!(with_attributes(two, &[("k", "v")], 20), None, "too long");
    }

    #[test]
    fn a_receiver_can_accept_a_part() {
        assert_eq!(partial_success(b""), None);
        assert_eq!(partial_success(b"\x0a\x00"), None);
        let found = |rejected, reason: &str| Some(PartialSuccess { rejected, reason: reason.into() });
        assert_eq!(partial_success(b"\x0a\x08\x08\xac\x02\x12\x03old"), found(300, "old"));
        assert_eq!(partial_success(b"\x0a\x05\x12\x03old"), found(0, "old"));
    }

    proptest! {
        #[test]
        fn any_response_is_read(bytes: Vec<u8>) {
            let _ = partial_success(&bytes);
            let _ = partial_success(&[&[FIRST, bytes.len() as u8], &bytes[..]].concat());
        }

        #[test]
        fn malformed_metrics_are_refused(bytes: Vec<u8>) {
            let extended = with_attributes(&bytes, &[], 1_000);
            let is_message = bytes.is_empty() || bytes[0] == FIRST;
            prop_assert!(is_message || extended.is_none());
        }
    }
}
