//! Groups of Produce requests, whose batches are written in one call.
//!
//! The requests of a group follow each other on a connection and were received completely. All their fields before the
//! records are equal, except the correlation id: version, client, `acks`, timeout, and one partition. The bytes are
//! compared, because the requests are not decoded yet.

use bytes::Buf;
use kafka_protocol::messages::ApiKey;

use super::header::{read_client_id, read_varint, skip_tagged_fields, take_compact};

/// The most requests in a group. Their bytes are limited by the buffer that receives them.
pub const MAX_GROUP: usize = 32;
/// The end of API key and version.
const VERSION_END: usize = 4;
/// The end of the correlation id.
const CORRELATION_ID_END: usize = 8;
/// First version with compact lengths and tagged fields.
pub(super) const FLEXIBLE_SINCE: i16 = 9;
/// First version that names topics by id.
pub(super) const TOPIC_ID_SINCE: i16 = 13;

/// Whether `next` belongs to the group that begins with `first`. Both are frames without their length.
pub fn is_same_group(first: &[u8], next: &[u8]) -> bool {
    let Some(end) = partition_end(first) else { return false };
    next.len() >= end
        && next[..VERSION_END] == first[..VERSION_END]
        && next[CORRELATION_ID_END..end] == first[CORRELATION_ID_END..end]
}

/// The end of the partition index in a Produce request for one partition. `None` for any other frame.
fn partition_end(frame: &[u8]) -> Option<usize> {
    let mut rest = frame;
    let api_key = rest.try_get_i16().ok()?;
    let version = rest.try_get_i16().ok()?;
    if api_key != ApiKey::Produce as i16 {
        return None;
    }
    let is_flexible = version >= FLEXIBLE_SINCE;
    let _correlation_id = rest.try_get_i32().ok()?;
    read_client_id(&mut rest).ok()?;
    if is_flexible {
        skip_tagged_fields(&mut rest).ok()?;
    }
    take_text(&mut rest, is_flexible)?;
    let _acks = rest.try_get_i16().ok()?;
    let _timeout = rest.try_get_i32().ok()?;
    skip_length_of_one(&mut rest, is_flexible)?;
    if version >= TOPIC_ID_SINCE {
        let _id = rest.try_get_u128().ok()?;
    } else {
        take_text(&mut rest, is_flexible)?;
    }
    skip_length_of_one(&mut rest, is_flexible)?;
    let _index = rest.try_get_i32().ok()?;
    Some(frame.len() - rest.len())
}

/// Takes a string or null.
pub(super) fn take_text<'a>(rest: &mut &'a [u8], is_flexible: bool) -> Option<Option<&'a [u8]>> {
    // A client id has the form of a string without a compact length.
    if is_flexible { take_compact(rest).ok() } else { read_client_id(rest).ok() }
}

/// Skips the length of an array, which must be 1.
pub(super) fn skip_length_of_one(rest: &mut &[u8], is_flexible: bool) -> Option<()> {
    let is_one = if is_flexible { read_varint(rest).ok()? == 2 } else { rest.try_get_i32().ok()? == 1 };
    is_one.then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::text;
    use bytes::BytesMut;
    use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use kafka_protocol::messages::{ProduceRequest, RequestHeader, TopicName, TransactionalId};
    use kafka_protocol::protocol::{Encodable, HeaderVersion, Message};
    use uuid::Uuid;

    fn topic(name: &str, partitions: &[i32], records: &[u8]) -> TopicProduceData {
        let data = |index: &i32| {
            PartitionProduceData::default().with_index(*index).with_records(Some(records.to_vec().into()))
        };
        TopicProduceData::default()
            .with_name(TopicName(text(name)))
            .with_topic_id(Uuid::from_u128(name.len() as u128))
            .with_partition_data(partitions.iter().map(data).collect())
    }

    fn frame(version: i16, id: i32, client: &str, request: &ProduceRequest) -> BytesMut {
        let header = RequestHeader::default()
            .with_request_api_key(ApiKey::Produce as i16)
            .with_request_api_version(version)
            .with_correlation_id(id)
            .with_client_id(Some(text(client)));
        let mut frame = BytesMut::new();
        header.encode(&mut frame, ProduceRequest::header_version(version)).unwrap();
        // Fields that the version lacks must have their default value.
        let mut request = request.clone();
        for topic in &mut request.topic_data {
            if version >= TOPIC_ID_SINCE {
                topic.name = TopicName::default()
            } else {
                topic.topic_id = Uuid::nil()
            }
        }
        request.encode(&mut frame, version).unwrap();
        frame
    }

    #[test]
    fn requests_for_the_same_partition_form_a_group_in_every_version() {
        let of = |topics| ProduceRequest::default().with_acks(-1).with_timeout_ms(1).with_topic_data(topics);
        let first = of(vec![topic("orders", &[3], b"some records")]);
        let others = [
            (true, of(vec![topic("orders", &[3], &[7; 300])])),
            (false, of(vec![topic("orders", &[4], b"some records")])),
            (false, of(vec![topic("orders", &[3, 3], b"some records")])),
            (false, of(vec![topic("returns", &[3], b"some records")])),
            (false, of(vec![topic("orders", &[3], b"1"), topic("returns", &[3], b"2")])),
            (false, of(vec![])),
            (false, first.clone().with_acks(1)),
            (false, first.clone().with_transactional_id(Some(TransactionalId(text("shop"))))),
        ];
        for version in ProduceRequest::VERSIONS.min..=ProduceRequest::VERSIONS.max {
            let whole = frame(version, 1, "me", &first);
            for (expected, other) in &others {
                let next = frame(version, 2, "me", other);
                assert_eq!(is_same_group(&whole, &next), *expected, "version {version}: {other:?}");
            }
            assert!(!is_same_group(&whole, &frame(version, 2, "you", &first)), "version {version}");
            let is_cut =
                |len: usize| !is_same_group(&whole, &whole[..len]) && !is_same_group(&whole[..len], &whole);
            assert!((0..30).all(is_cut), "version {version}");
        }
    }
}
