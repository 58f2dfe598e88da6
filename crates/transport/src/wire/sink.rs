//! Destinations of encoded messages.

use std::io;

use bytes::BytesMut;
use kafka_protocol::protocol::buf::ByteBufMut;

use super::codec::put_response_header;
use super::response::{RecordChunks, ResponseChunk, ResponseFrame};

/// A destination of encoded fields.
pub trait Sink {
    fn add(&mut self, bytes: &[u8]);
    fn add_records(&mut self, records: &RecordChunks) -> io::Result<()>;
}

/// A buffer gets a copy of all records, even of those in segment files.
impl<B: ByteBufMut> Sink for B {
    fn add(&mut self, bytes: &[u8]) {
        self.put_slice(bytes);
    }

    fn add_records(&mut self, records: &RecordChunks) -> io::Result<()> {
        self.put_slice(&records.read()?);
        Ok(())
    }
}

/// The number of bytes that a message takes.
#[derive(Debug, Default)]
pub struct ByteCount(pub usize);

impl Sink for ByteCount {
    fn add(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }

    fn add_records(&mut self, records: &RecordChunks) -> io::Result<()> {
        self.0 += records.len();
        Ok(())
    }
}

/// A response frame in which records stay where they are.
#[derive(Debug)]
pub struct FrameSink {
    buf: BytesMut,
    /// Records, with their positions in `buf`.
    records: Vec<(usize, Vec<ResponseChunk>)>,
}

impl FrameSink {
    /// Begins with the header.
    pub fn new(correlation_id: i32, flexible: bool) -> FrameSink {
        let mut buf = BytesMut::new();
        put_response_header(&mut buf, 0, correlation_id, flexible);
        FrameSink { buf, records: vec![] }
    }

    pub fn finish(self) -> ResponseFrame {
        ResponseFrame::around_records(self.buf, self.records)
    }
}

impl Sink for FrameSink {
    fn add(&mut self, bytes: &[u8]) {
        self.buf.extend_from_slice(bytes);
    }

    fn add_records(&mut self, records: &RecordChunks) -> io::Result<()> {
        if !records.is_empty() {
            self.records.push((self.buf.len(), records.0.clone()));
        }
        Ok(())
    }
}
