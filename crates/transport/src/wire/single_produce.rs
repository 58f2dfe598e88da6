//! Produce requests with one batch for one partition, and their responses. Most requests have this form, and this codec
//! takes a fraction of the time of the one for all messages.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::types::{Offset, Uuid};
use kafka_protocol::protocol::StrBytes;
use std::ops::RangeInclusive;

use super::codec::put_response_header;
use super::header::{read_varint, take_compact};
use super::response::ResponseFrame;
use super::varint::put_varint;

/// The versions with compact lengths and tagged fields.
const VERSIONS: RangeInclusive<i16> = 9..=13;
/// First version that names topics by id.
const TOPIC_ID_SINCE: i16 = 13;
/// The empty tagged fields of the partition, the topic and the request, which follow the records.
const NO_TAGS: [u8; 3] = [0; 3];
/// Bytes of a response besides its topic.
const RESPONSE_LEN: usize = 4 + 4 + 1 + 1 + 1 + 4 + 2 + 8 + 8 + 8 + RESPONSE_END.len();
const NO_ERROR: i16 = 0;
/// No record errors, no message, no tagged fields of the partition and the topic, no throttle time, no tagged fields.
const RESPONSE_END: [u8; 9] = [1, 0, 0, 0, 0, 0, 0, 0, 0];

/// A request without a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SingleProduce {
    pub acks: i16,
    pub timeout_ms: i32,
    /// Up to version 12. A slice of the request, as are the records.
    pub topic: StrBytes,
    /// From version 13 on.
    pub topic_id: Uuid,
    pub partition: i32,
    pub records: Bytes,
}

/// The fields of a response without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendedOffsets {
    pub base_offset: Offset,
    /// In milliseconds, or -1.
    pub log_append_time: i64,
    pub log_start: Offset,
}

impl SingleProduce {
    /// `None` for a body of any other form.
    pub fn read(body: &Bytes, version: i16) -> Option<SingleProduce> {
        let mut rest = &body[..];
        let has_transactional_id = rest.try_get_u8().ok()? != 0;
        if has_transactional_id || !VERSIONS.contains(&version) {
            return None;
        }
        let acks = rest.try_get_i16().ok()?;
        let timeout_ms = rest.try_get_i32().ok()?;
        skip_length_of_one(&mut rest)?;
        let (topic, topic_id) = if version >= TOPIC_ID_SINCE {
            (StrBytes::default(), Uuid::from_u128(rest.try_get_u128().ok()?))
        } else {
            let name = take_compact(&mut rest).ok()??;
            (StrBytes::from_utf8(body.slice_ref(name)).ok()?, Uuid::nil())
        };
        skip_length_of_one(&mut rest)?;
        let partition = rest.try_get_i32().ok()?;
        let records = body.slice_ref(take_compact(&mut rest).ok()??);
        (rest == NO_TAGS).then_some(SingleProduce { acks, timeout_ms, topic, topic_id, partition, records })
    }

    /// Encodes the response to this request.
    pub fn response(&self, correlation_id: i32, version: i16, appended: AppendedOffsets) -> ResponseFrame {
        // Exact for names of up to 126 bytes: a buffer with spare room needs another allocation when it is frozen.
        let topic_len = if version >= TOPIC_ID_SINCE { size_of::<Uuid>() } else { 1 + self.topic.len() };
        let mut buf = BytesMut::with_capacity(RESPONSE_LEN + topic_len);
        put_response_header(&mut buf, 0, correlation_id, true);
        put_length_of_one(&mut buf);
        if version >= TOPIC_ID_SINCE {
            buf.put_slice(self.topic_id.as_bytes());
        } else {
            put_varint(&mut buf, self.topic.len() as u32 + 1);
            buf.put_slice(self.topic.as_bytes());
        }
        put_length_of_one(&mut buf);
        buf.put_i32(self.partition);
        buf.put_i16(NO_ERROR);
        buf.put_i64(appended.base_offset);
        buf.put_i64(appended.log_append_time);
        buf.put_i64(appended.log_start);
        buf.put_slice(&RESPONSE_END);
        ResponseFrame::around_records(buf, vec![])
    }
}

/// Skips the length of an array, which must be 1.
fn skip_length_of_one(rest: &mut &[u8]) -> Option<()> {
    (read_varint(rest).ok()? == 2).then_some(())
}

fn put_length_of_one(buf: &mut BytesMut) {
    buf.put_u8(2);
}
