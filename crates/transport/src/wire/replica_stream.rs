//! The messages of a replication stream, a private API between brokers. All fields have a fixed width: a record takes
//! few instructions on its way to the followers.
//!
//! ```text
//!   follower                                          leader
//!     Fetch for a new session ──────────────────────►
//!                      ◄────────────────────────────── response that offers a stream
//!     Start ────────────────────────────────────────►
//!                      ◄────────────────────────────── empty frame that offers a window, or the end
//!     Confirm no frames ────────────────────────────►
//!                      ◄────────────────────────────── frames, as records arrive and the window allows
//!     append, Confirm these frames ─────────────────►
//! ```
//! The frames have consecutive correlation ids, from that of the first confirmation on.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::types::{Offset, TopicPartition, Uuid};
use smallvec::SmallVec;
use storage::disk::FileSlice;

use super::codec::put_response_header;
use super::replica_fetch::ReplicaFetchTarget;
use super::response::MAX_COPIED_RECORDS;
use super::response_stream::BorrowedFrame;

pub use super::header::REPLICA_STREAM as KEY;
pub const VERSION: i16 = 0;

const START: u8 = 0;
// 1 is reserved.
const CONFIRM: u8 = 2;
const END: u8 = 0;
const PARTS: u8 = 1;

/// The body of a response that accepts a start and offers a window: a frame without parts, and one more byte. A
/// follower of release 0.8.0 confirms frames only if that byte is there.
pub(crate) const WINDOW_OFFER: &[u8] = &[PARTS, 0, 0, 0, 0, 1];

/// Bytes of a response before its parts, with the length.
const HEADER_LEN: usize = 4 + 4 + 1 + 1 + 4;
/// Bytes of a response before its body, without the length.
const BODY_START: usize = 4 + 1;
/// More than the bytes of a request without partitions.
const MAX_EMPTY_REQUEST: usize = 1024;
/// Bytes of a partition in each message.
const START_LEN: usize = 16 + 4 + 4 + 8 + 4 + 8 + 4 + 8;
const ACKNOWLEDGEMENT_LEN: usize = 4 + 8 + 8;
const PART_LEN: usize = 4 + 8 + 8 + 8 + 4;

/// The entries of a message. A follower that keeps up often has one, which takes no allocation.
pub type PerPartition<T> = SmallVec<T, 1>;

/// A request of the follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamRequest {
    Start(StreamStart),
    /// The follower has appended this many further frames, and still followed afterwards.
    Confirm {
        frames: u32,
        ends: PerPartition<StreamAcknowledgement>,
    },
}

/// Names the partitions of the stream. From then on they have numbers, in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamStart {
    pub replica: i32,
    pub broker_epoch: i64,
    /// The fetch session that the stream replaces.
    pub session_id: i32,
    pub max_wait_ms: i32,
    /// Limit for the records of a frame.
    pub max_bytes: i32,
    pub partitions: Vec<StreamStartPartition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamStartPartition {
    pub at: TopicPartition,
    pub target: ReplicaFetchTarget,
    /// As the follower knows it.
    pub high_watermark: Offset,
}

/// The follower has all records below `log_end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamAcknowledgement {
    pub number: u32,
    pub log_end: Offset,
    pub log_start: Offset,
}

/// The records and offsets of one partition in a frame.
#[derive(Clone, Debug, PartialEq)]
pub struct StreamPart<R> {
    pub number: u32,
    /// The log end of the follower before these records.
    pub log_end: Offset,
    pub high_watermark: Offset,
    pub log_start: Offset,
    pub records: R,
}

/// Encodes one response after the other in the same memory. The records come last, so that no bytes follow those of a
/// file.
#[derive(Debug, Default)]
pub struct FrameEncoder {
    /// The fields of the parts.
    parts: BytesMut,
    /// The records of the first parts.
    copied: BytesMut,
    files: Vec<FileSlice>,
    record_bytes: usize,
    encoded: BytesMut,
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamFrame {
    Parts(PerPartition<StreamPart<Bytes>>),
    /// The leader refuses the stream, or has ended it.
    End,
}

impl StreamRequest {
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::new();
        match self {
            StreamRequest::Start(start) => start.encode(&mut buf),
            StreamRequest::Confirm { frames, ends } => encode_confirmation(&mut buf, *frames, ends),
        }
        buf.freeze()
    }

    /// `None` if the body is malformed.
    pub fn decode(body: &[u8]) -> Option<StreamRequest> {
        let mut body = body;
        match body.try_get_u8().ok()? {
            START => StreamStart::decode(body).map(StreamRequest::Start),
            CONFIRM => {
                Some(StreamRequest::Confirm { frames: body.try_get_u32().ok()?, ends: decode_ends(body)? })
            }
            _ => None,
        }
    }
}

/// Appends the body of [`StreamRequest::Confirm`] to `buf`.
pub fn encode_confirmation(buf: &mut BytesMut, frames: u32, ends: &[StreamAcknowledgement]) {
    buf.put_u8(CONFIRM);
    buf.put_u32(frames);
    encode_ends(buf, ends);
}

fn decode_ends(mut body: &[u8]) -> Option<PerPartition<StreamAcknowledgement>> {
    let count = count(&mut body, ACKNOWLEDGEMENT_LEN)?;
    let next = |_| StreamAcknowledgement {
        number: body.get_u32(),
        log_end: body.get_i64(),
        log_start: body.get_i64(),
    };
    Some((0..count).map(next).collect())
}

fn encode_ends(buf: &mut BytesMut, ends: &[StreamAcknowledgement]) {
    buf.put_u32(ends.len() as u32);
    for StreamAcknowledgement { number, log_end, log_start } in ends {
        buf.put_u32(*number);
        buf.put_i64(*log_end);
        buf.put_i64(*log_start);
    }
}

impl StreamStart {
    /// The length of the largest request that may follow this one, in bytes.
    pub fn max_request_len(&self) -> usize {
        MAX_EMPTY_REQUEST + self.partitions.len() * ACKNOWLEDGEMENT_LEN
    }

    fn encode(&self, buf: &mut BytesMut) {
        buf.put_u8(START);
        buf.put_i32(self.replica);
        buf.put_i64(self.broker_epoch);
        buf.put_i32(self.session_id);
        buf.put_i32(self.max_wait_ms);
        buf.put_i32(self.max_bytes);
        buf.put_u32(self.partitions.len() as u32);
        for StreamStartPartition { at, target, high_watermark } in &self.partitions {
            buf.put_slice(at.topic.as_bytes());
            buf.put_i32(at.partition);
            buf.put_i32(target.leader_epoch);
            buf.put_i64(target.offset);
            buf.put_i32(target.last_epoch);
            buf.put_i64(target.log_start);
            buf.put_i32(target.max_bytes);
            buf.put_i64(*high_watermark);
        }
    }

    fn decode(mut body: &[u8]) -> Option<StreamStart> {
        let mut start = StreamStart {
            replica: body.try_get_i32().ok()?,
            broker_epoch: body.try_get_i64().ok()?,
            session_id: body.try_get_i32().ok()?,
            max_wait_ms: body.try_get_i32().ok()?,
            max_bytes: body.try_get_i32().ok()?,
            partitions: vec![],
        };
        let count = count(&mut body, START_LEN)?;
        start.partitions.extend((0..count).map(|_| StreamStartPartition {
            at: TopicPartition { topic: Uuid::from_u128(body.get_u128()), partition: body.get_i32() },
            target: ReplicaFetchTarget {
                leader_epoch: body.get_i32(),
                offset: body.get_i64(),
                last_epoch: body.get_i32(),
                log_start: body.get_i64(),
                max_bytes: body.get_i32(),
            },
            high_watermark: body.get_i64(),
        }));
        Some(start)
    }
}

/// The length of a list whose elements have `len` bytes. `None` if the body is too short for them.
fn count(body: &mut &[u8], len: usize) -> Option<usize> {
    let count = body.try_get_u32().ok()? as usize;
    (body.len() / len >= count).then_some(count)
}

impl FrameEncoder {
    /// Whether the frame has no parts.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    pub fn record_bytes(&self) -> usize {
        self.record_bytes
    }

    pub fn add(&mut self, part: StreamPart<Option<FileSlice>>) {
        let len = part.records.as_ref().map_or(0, |slice| slice.len);
        let may_copy = self.files.is_empty() && self.copied.len() + len <= MAX_COPIED_RECORDS;
        match part.records.as_ref().filter(|_| may_copy).and_then(FileSlice::in_memory) {
            Some(bytes) => self.copied.put_slice(&bytes),
            None => self.files.extend(part.records),
        }
        self.record_bytes += len;
        self.parts.put_u32(part.number);
        self.parts.put_i64(part.log_end);
        self.parts.put_i64(part.high_watermark);
        self.parts.put_i64(part.log_start);
        self.parts.put_u32(len as u32);
    }

    /// Encodes [`StreamFrame::Parts`] with the parts that were added.
    pub fn parts(&mut self, correlation_id: i32) -> BorrowedFrame<'_> {
        let len = HEADER_LEN - 4 + self.parts.len() + self.record_bytes;
        self.encoded.clear();
        put_response_header(&mut self.encoded, len, correlation_id, true);
        self.encoded.put_u8(PARTS);
        self.encoded.put_u32((self.parts.len() / PART_LEN) as u32);
        self.encoded.put_slice(&self.parts);
        self.encoded.put_slice(&self.copied);
        BorrowedFrame { memory: &self.encoded, files: &self.files }
    }

    /// Encodes [`StreamFrame::End`].
    pub fn end(&mut self, correlation_id: i32) -> BorrowedFrame<'_> {
        self.with_body(correlation_id, &[END])
    }

    /// Encodes [`WINDOW_OFFER`].
    pub fn window_offer(&mut self, correlation_id: i32) -> BorrowedFrame<'_> {
        self.with_body(correlation_id, WINDOW_OFFER)
    }

    fn with_body(&mut self, correlation_id: i32, body: &[u8]) -> BorrowedFrame<'_> {
        self.encoded.clear();
        put_response_header(&mut self.encoded, BODY_START + body.len(), correlation_id, true);
        self.encoded.put_slice(body);
        BorrowedFrame { memory: &self.encoded, files: &[] }
    }

    /// Removes all parts, and releases their files.
    pub fn clear(&mut self) {
        self.parts.clear();
        self.copied.clear();
        self.files.clear();
        self.record_bytes = 0;
    }
}

impl StreamFrame {
    /// Decodes the body of a response. Records are slices of it. `None` if it is malformed.
    pub fn decode(mut body: Bytes) -> Option<StreamFrame> {
        if body.try_get_u8().ok()? == END {
            return Some(StreamFrame::End);
        }
        let count = body.try_get_u32().ok()? as usize;
        if body.len() / PART_LEN < count {
            return None;
        }
        let (mut heads, mut rest) = body.split_at(count * PART_LEN);
        let mut parts = PerPartition::with_capacity(count);
        for _ in 0..count {
            let number = heads.get_u32();
            let log_end = heads.get_i64();
            let high_watermark = heads.get_i64();
            let log_start = heads.get_i64();
            let len = heads.get_u32() as usize;
            let records = body.slice_ref(rest.split_off(..len)?);
            parts.push(StreamPart { number, log_end, high_watermark, log_start, records });
        }
        Some(StreamFrame::Parts(parts))
    }
}
