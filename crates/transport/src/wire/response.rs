//! Response frames, and the outcomes of a request.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use storage::disk::FileSlice;

use super::response_stream::StreamHandler;

/// Records in memory are copied into their frame up to this total, which costs less than a chunk for each partition.
pub(super) const MAX_COPIED_RECORDS: usize = 64 << 10;

/// Part of a frame, in memory or in a segment file.
#[derive(Clone, Debug)]
pub enum ResponseChunk {
    Bytes(Bytes),
    File(FileSlice),
}

impl From<FileSlice> for ResponseChunk {
    fn from(slice: FileSlice) -> ResponseChunk {
        slice.in_memory().map_or(ResponseChunk::File(slice), ResponseChunk::Bytes)
    }
}

/// The records that a response has for one partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RecordChunks(pub Vec<ResponseChunk>);

/// A whole response frame, including its length.
#[derive(Debug, Default)]
pub struct ResponseFrame(pub Vec<ResponseChunk>);

/// The outcome of a request that has taken effect.
pub enum Outgoing {
    /// The response is ready.
    Now(ResponseFrame),
    /// The response waits, for example for replicas. Later requests are handled meanwhile, unless this one is a
    /// client's read. Responses leave in order. An empty frame closes the connection.
    Later(BoxFuture<'static, ResponseFrame>),
    /// The client expects no response (Produce with acks=0).
    Nothing,
    /// The connection must close. The reason is logged.
    Close(&'static str),
    /// The outcomes of a request with [`following`](super::RequestFrame::following) ones, in order.
    Group(Vec<Outgoing>),
    /// The response is ready, and the handler takes over the connection.
    Stream(ResponseFrame, Box<dyn StreamHandler>),
}

impl ResponseFrame {
    /// A flexible header alone, by which a node refuses the request of another one.
    pub(super) fn without_body(correlation_id: i32, tagged_fields: &[u8]) -> ResponseFrame {
        let len = 4 + tagged_fields.len() as i32;
        let frame = [&len.to_be_bytes(), &correlation_id.to_be_bytes(), tagged_fields].concat();
        ResponseFrame(vec![ResponseChunk::Bytes(frame.into())])
    }

    /// Completes an encoded frame: writes its length, and inserts records at their positions in `buf`.
    pub(super) fn around_records(
        mut buf: BytesMut,
        records: Vec<(usize, Vec<ResponseChunk>)>,
    ) -> ResponseFrame {
        let record_bytes: usize = records.iter().flat_map(|(_, chunks)| chunks).map(ResponseChunk::len).sum();
        let len = (buf.len() - 4 + record_bytes) as u32;
        buf[..4].copy_from_slice(&len.to_be_bytes());
        let mut rest = buf.freeze();
        let mut chunks = Vec::with_capacity(2 * records.len() + 1);
        let mut done = 0;
        for (position, records) in records {
            chunks.push(ResponseChunk::Bytes(rest.split_to(position - done)));
            chunks.extend(records);
            done = position;
        }
        if !rest.is_empty() {
            chunks.push(ResponseChunk::Bytes(rest));
        }
        ResponseFrame(chunks)
    }

    /// The length of the frame in bytes.
    pub fn len(&self) -> usize {
        self.0.iter().map(ResponseChunk::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl ResponseChunk {
    pub fn len(&self) -> usize {
        match self {
            ResponseChunk::Bytes(bytes) => bytes.len(),
            ResponseChunk::File(slice) => slice.len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Ranges are equal if they are the same place in the same open file.
impl PartialEq for ResponseChunk {
    fn eq(&self, other: &ResponseChunk) -> bool {
        match (self, other) {
            (ResponseChunk::Bytes(a), ResponseChunk::Bytes(b)) => a == b,
            (ResponseChunk::File(a), ResponseChunk::File(b)) => {
                Arc::ptr_eq(&a.file, &b.file) && (a.at, a.len) == (b.at, b.len)
            }
            _ => false,
        }
    }
}

impl RecordChunks {
    /// The length of the records in bytes.
    pub fn len(&self) -> usize {
        self.0.iter().map(ResponseChunk::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All records in memory. Reads those in segment files.
    pub fn read(&self) -> io::Result<Bytes> {
        if let [ResponseChunk::Bytes(bytes)] = &self.0[..] {
            return Ok(bytes.clone());
        }
        let mut all = BytesMut::with_capacity(self.len());
        for chunk in &self.0 {
            match chunk {
                ResponseChunk::Bytes(bytes) => all.extend_from_slice(bytes),
                ResponseChunk::File(slice) => all.extend_from_slice(&slice.read()?),
            }
        }
        Ok(all.freeze())
    }
}

impl From<Bytes> for RecordChunks {
    fn from(records: Bytes) -> RecordChunks {
        RecordChunks(if records.is_empty() { vec![] } else { vec![ResponseChunk::Bytes(records)] })
    }
}
