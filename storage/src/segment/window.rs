//! The read buffer for a log file whose batches are verified.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::Segment;
use crate::disk::{File, MOST_LOADED, check_may_block, evict, is_damaged};

/// The unit in which a device fails.
pub(crate) const BLOCK_BYTES: usize = 4096;
/// Shorter reads use the page cache, and may run on a thread that must not block.
const SHORT_READ_BYTES: usize = 64 << 10;
/// Bytes of one read from the page cache. They stay in the processor's cache until they are parsed.
pub(super) const CACHED_READ_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadPath {
    /// Through the page cache.
    Buffered,
    /// From the device, even if the bytes are cached.
    Direct,
    /// Bytes that are not in the page cache stay out of it.
    DirectIfCold,
}

#[derive(Debug)]
pub(crate) struct Window {
    segment: Arc<Segment>,
    file: Option<Arc<dyn File>>,
    pub path: ReadPath,
    /// Nothing is read from this position on.
    pub end: u64,
    /// The length of the next read, unless more is needed.
    pub read_bytes: usize,
    bytes: Bytes,
    /// The position of `bytes` in the file.
    at: u64,
    /// A read has bypassed the page cache.
    pub has_bypassed_cache: bool,
    /// The previous read has found its bytes in the page cache.
    was_cached: bool,
}

impl Window {
    pub fn new(segment: Arc<Segment>, end: u64, path: ReadPath) -> Window {
        let (read_bytes, bytes) = (MOST_LOADED, Bytes::new());
        Window {
            segment,
            file: None,
            path,
            end,
            read_bytes,
            bytes,
            at: 0,
            has_bypassed_cache: false,
            was_cached: false,
        }
    }

    /// The buffered bytes from `at` on: at least `need`, or all up to the end.
    pub fn get(&mut self, at: u64, need: usize) -> io::Result<&[u8]> {
        let rest = self.end.saturating_sub(at) as usize;
        let need = need.min(rest);
        if !self.contains(&(at..at + need as u64)) {
            let len = self.read_bytes.clamp(need, rest);
            match self.fill(at, need, len) {
                // The needed bytes may precede the bad block or the early end of the file.
                Err(error) if is_damaged(&error) && len > need => {
                    self.read_bytes = BLOCK_BYTES;
                    self.fill(at, need, need)?;
                }
                filled => filled?,
            }
        }
        Ok(&self.bytes[(at - self.at) as usize..])
    }

    /// `None` if the range is not buffered.
    pub fn slice(&self, range: Range<u64>) -> Option<Bytes> {
        let relative = |at: u64| (at - self.at) as usize;
        self.contains(&range).then(|| self.bytes.slice(relative(range.start)..relative(range.end)))
    }

    pub fn clear(&mut self) {
        (self.bytes, self.was_cached) = (Bytes::new(), false);
    }

    fn contains(&self, range: &Range<u64>) -> bool {
        self.at <= range.start && range.end <= self.at + self.bytes.len() as u64
    }

    fn fill(&mut self, at: u64, need: usize, len: usize) -> io::Result<()> {
        // The buffer of a direct read returns to its pool. Any other serves this read, and need not be zeroed again.
        let previous = std::mem::take(&mut self.bytes).try_into_mut().ok();
        self.at = at;
        if len > SHORT_READ_BYTES {
            check_may_block()?;
        }
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(self.segment.file()?),
        };
        let piece = len.min(CACHED_READ_BYTES).max(need);
        // A check takes time for each page. Within cached bytes, it does not look further than the read.
        let checked = if self.was_cached { piece } else { len };
        let is_cold = !self.segment.check_cached(&**file, at..at + checked as u64);
        self.was_cached = !is_cold;
        if (self.path == ReadPath::Direct
            || (self.path == ReadPath::DirectIfCold && is_cold && len > SHORT_READ_BYTES))
            && let Some(bytes) = file.load(at, len)
        {
            (self.bytes, self.has_bypassed_cache) = (bytes, true);
            return Ok(());
        }
        if self.path == ReadPath::Direct {
            // The direct read may have failed at a bad sector, which the page cache would hide.
            evict(&**file, at, len as u64);
        }
        let previous = previous.filter(|bytes| (piece..=MOST_LOADED).contains(&bytes.capacity()));
        let mut bytes = previous.unwrap_or_else(|| BytesMut::zeroed(piece));
        bytes.resize(piece, 0);
        file.read_exact_at(&mut bytes, at)?;
        self.bytes = bytes.freeze();
        Ok(())
    }
}
