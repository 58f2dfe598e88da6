//! Iterates over the batches of a log file by their headers, with few and small reads.

use std::io;
use std::sync::Arc;

use thiserror::Error;

use super::Segment;
use crate::batch::{BatchError, BatchHeader, HEADER_LEN};
use crate::disk::{File, is_damaged};

/// Bytes per read: about the distance of two index entries.
const HEADER_READ_BYTES: usize = 4096;

/// A batch header and its position.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScannedBatch {
    pub at: u64,
    pub header: BatchHeader,
}

impl ScannedBatch {
    /// The position after the batch.
    pub fn end(&self) -> u64 {
        self.at + self.header.size() as u64
    }
}

#[derive(Debug, Error)]
pub(crate) enum ScanError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("at byte {at}: {source}")]
    Broken { at: u64, source: BatchError },
    /// The bytes contradict the rest of the log.
    #[error("at byte {at}: {cause}")]
    Mismatch { at: u64, cause: &'static str },
    /// The damage is known.
    #[error("the segment awaits its repair")]
    AwaitsRepair,
}

impl ScanError {
    /// Whether the cause is in the segment's files. A segment that was removed or truncated meanwhile looks the same.
    pub fn is_damage(&self) -> bool {
        !matches!(self, ScanError::Io(error) if !is_damaged(error))
    }
}

/// Iterates over the batches from byte `at` to byte `end`. Stops after the first error.
#[derive(Debug)]
pub(crate) struct Scan<'a> {
    file: Arc<dyn File>,
    /// Must learn of each read that brings unverified bytes back into the page cache.
    segment: Option<&'a Segment>,
    at: u64,
    end: u64,
    buf: Vec<u8>,
    /// Position of `buf` in the file.
    buf_at: u64,
    /// The size of the next read.
    read_bytes: usize,
}

impl Segment {
    pub(crate) fn scan(&self, at: u64, end: u64) -> io::Result<Scan<'_>> {
        Ok(Scan { segment: Some(self), ..Scan::new(self.file()?, at, end) })
    }
}

impl Scan<'_> {
    /// For bytes that have just been found in the page cache, or that are not trusted. Others need [`Segment::scan`].
    pub fn new(file: Arc<dyn File>, at: u64, end: u64) -> Self {
        Scan { file, segment: None, at, end, buf: Vec::new(), buf_at: at, read_bytes: HEADER_READ_BYTES }
    }

    fn step(&mut self) -> Result<ScannedBatch, ScanError> {
        let at = self.at;
        let broken = |source| ScanError::Broken { at, source };
        let header = BatchHeader::parse(self.peek()?).map_err(broken)?;
        let have = (self.end - at) as usize;
        if header.size() > have {
            return Err(broken(BatchError::Short { need: header.size(), have }));
        }
        let found = ScannedBatch { at, header };
        self.at = found.end();
        // Among large batches, a longer read would find no second header.
        self.read_bytes = if header.size() >= HEADER_READ_BYTES { HEADER_LEN } else { HEADER_READ_BYTES };
        Ok(found)
    }

    /// Returns at least the bytes of one header from the current position, fewer only at the end.
    fn peek(&mut self) -> io::Result<&[u8]> {
        let want = (self.end - self.at).min(HEADER_LEN as u64);
        if self.at < self.buf_at || self.at + want > self.buf_at + self.buf.len() as u64 {
            self.buf.resize((self.end - self.at).min(self.read_bytes as u64) as usize, 0);
            if let Some(segment) = self.segment {
                segment.check_cached(&*self.file, self.at..self.at + self.buf.len() as u64);
            }
            self.file.read_exact_at(&mut self.buf, self.at)?;
            self.buf_at = self.at;
        }
        Ok(&self.buf[(self.at - self.buf_at) as usize..])
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<ScannedBatch, ScanError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.at >= self.end {
            return None;
        }
        let step = self.step();
        if step.is_err() {
            self.at = self.end;
        }
        Some(step)
    }
}

/// Reads a whole batch.
pub(crate) fn read_batch(file: &dyn File, batch: &ScannedBatch) -> io::Result<Vec<u8>> {
    let mut buf = vec![0; batch.header.size()];
    file.read_exact_at(&mut buf, batch.at)?;
    Ok(buf)
}
