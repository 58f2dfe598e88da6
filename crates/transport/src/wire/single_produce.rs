//! Produce requests with one batch for one partition, and their responses. Most requests have this form, and this codec
//! takes a fraction of the time of the one for all messages.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::types::{Offset, Uuid};
use kafka_protocol::protocol::StrBytes;
use std::ops::RangeInclusive;

use super::codec::put_response_header;
use super::header::take_compact;
use super::produce_group::{FLEXIBLE_SINCE, TOPIC_ID_SINCE, skip_length_of_one, take_text};
use super::response::ResponseFrame;
use super::varint::put_varint;

/// Earlier versions have no log start offset in the response.
const VERSIONS: RangeInclusive<i16> = 5..=13;
/// First version with record errors and an error message in the response.
const RECORD_ERRORS_SINCE: i16 = 8;
/// The empty tagged fields of the partition, the topic and the request, which follow the records.
const NO_TAGS: &[u8] = &[0; 3];
/// Bytes of a response besides the tagged fields of its header, its topic, the lengths of arrays and its end.
const RESPONSE_LEN: usize = 4 + 4 + 4 + 2 + 8 + 8 + 8;
const NO_ERROR: i16 = 0;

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
        let (mut rest, is_flexible) = (&body[..], version >= FLEXIBLE_SINCE);
        if !VERSIONS.contains(&version) || take_text(&mut rest, is_flexible)?.is_some() {
            return None;
        }
        let acks = rest.try_get_i16().ok()?;
        let timeout_ms = rest.try_get_i32().ok()?;
        skip_length_of_one(&mut rest, is_flexible)?;
        let (topic, topic_id) = if version >= TOPIC_ID_SINCE {
            (StrBytes::default(), Uuid::from_u128(rest.try_get_u128().ok()?))
        } else {
            let name = take_text(&mut rest, is_flexible)??;
            (StrBytes::from_utf8(body.slice_ref(name)).ok()?, Uuid::nil())
        };
        skip_length_of_one(&mut rest, is_flexible)?;
        let partition = rest.try_get_i32().ok()?;
        let records = if is_flexible {
            take_compact(&mut rest).ok()?.filter(|_| rest == NO_TAGS)?
        } else {
            (usize::try_from(rest.try_get_i32().ok()?) == Ok(rest.len())).then_some(rest)?
        };
        Some(SingleProduce { acks, timeout_ms, topic, topic_id, partition, records: body.slice_ref(records) })
    }

    /// Encodes the response to this request.
    pub fn response(&self, correlation_id: i32, version: i16, appended: AppendedOffsets) -> ResponseFrame {
        let is_flexible = version >= FLEXIBLE_SINCE;
        let length_of_one: &[u8] = if is_flexible { &[2] } else { &[0, 0, 0, 1] };
        let end = response_end(version);
        // Exact for names of up to 126 bytes: a buffer with spare room needs another allocation when it is frozen.
        let topic_len = if version >= TOPIC_ID_SINCE { 1 + size_of::<Uuid>() } else { 2 + self.topic.len() };
        let mut buf = BytesMut::with_capacity(RESPONSE_LEN + 2 * length_of_one.len() + topic_len + end.len());
        put_response_header(&mut buf, 0, correlation_id, is_flexible);
        buf.put_slice(length_of_one);
        match version {
            TOPIC_ID_SINCE.. => buf.put_slice(self.topic_id.as_bytes()),
            FLEXIBLE_SINCE.. => put_varint(&mut buf, self.topic.len() as u32 + 1),
            _ => buf.put_i16(self.topic.len() as i16),
        }
        if version < TOPIC_ID_SINCE {
            buf.put_slice(self.topic.as_bytes());
        }
        buf.put_slice(length_of_one);
        buf.put_i32(self.partition);
        buf.put_i16(NO_ERROR);
        buf.put_i64(appended.base_offset);
        buf.put_i64(appended.log_append_time);
        buf.put_i64(appended.log_start);
        buf.put_slice(end);
        ResponseFrame::around_records(buf, vec![])
    }
}

/// The empty fields after the offsets: record errors, message, and throttle time, between any tagged fields.
fn response_end(version: i16) -> &'static [u8] {
    match version {
        FLEXIBLE_SINCE.. => &[1, 0, 0, 0, 0, 0, 0, 0, 0],
        RECORD_ERRORS_SINCE => &[0, 0, 0, 0, 0xff, 0xff, 0, 0, 0, 0],
        _ => &[0; 4],
    }
}
