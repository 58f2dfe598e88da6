//! Divides a log file into intact batches and damage.
//!
//! After a bad batch, the next one is searched for byte by byte. A valid CRC does not prove that a batch belongs there:
//! it may be in a misplaced block, or in the value of a record. So it must also lead to a known position.

use std::io;
use std::sync::Arc;

use super::Segment;
use super::health::Damage;
use super::scan::ScanError;
use super::verify::{Cursor, Expected, IndexUse, Verifier};
use super::window::{BLOCK_BYTES, ReadPath};
use crate::batch::{BatchHeader, HEADER_LEN, RawBatch};
use crate::disk::{MOST_LOADED, is_damaged, is_unreadable};
use crate::log::Offset;

/// With more unreadable blocks in one segment, the disk counts as failed.
const MAX_UNREADABLE_BLOCKS: u32 = 64;
/// Bounds the search in records that look like batches. Afterwards, the rest of the file counts as damaged.
const MAX_FALSE_STARTS: u32 = 4096;
/// Without an index, a run of batches of this length is taken to be in its place.
const CONVINCING_RUN_BYTES: u64 = 2 * BLOCK_BYTES as u64;

pub(crate) enum Found {
    Batch {
        at: u64,
        batch: RawBatch,
    },
    /// `claimed_end` is the offset after the first bad batch, if its header is plausible.
    Damage {
        damage: Damage,
        error: ScanError,
        claimed_end: Option<Offset>,
    },
}

#[derive(Debug)]
pub(crate) struct Inspection {
    batches: Verifier,
    false_starts: u32,
    pub unreadable_blocks: u32,
}

impl Inspection {
    pub fn new(
        segment: &Arc<Segment>,
        expected: Expected,
        path: ReadPath,
        index_use: IndexUse,
    ) -> Inspection {
        let batches = Verifier::new(segment, expected, path, index_use);
        Inspection { batches, false_starts: 0, unreadable_blocks: 0 }
    }

    pub fn seek(&mut self, cursor: Cursor) {
        self.batches.seek(cursor);
    }

    /// The number of inspected bytes.
    pub fn position(&self) -> u64 {
        self.batches.cursor().at
    }

    /// Whether the next batch needs a read.
    pub(crate) fn has_used_buffer(&mut self) -> bool {
        let at = self.position();
        let window = &self.batches.window;
        let header = window.slice(at..at + HEADER_LEN as u64).and_then(|head| BatchHeader::parse(&head).ok());
        let end = header.map(|header| window.end.min(at + (header.size() + HEADER_LEN) as u64));
        end.is_none_or(|end| window.slice(at..end).is_none())
    }

    /// Returns the buffer to its pool for the duration of a pause.
    pub(crate) fn release_buffer(&mut self) {
        self.batches.window.clear();
    }

    pub fn advance(&mut self) -> io::Result<Option<Found>> {
        let at = self.position();
        match self.batches.verify_next() {
            Ok(batch) => Ok(batch.map(|batch| Found::Batch { at, batch })),
            Err(ScanError::Io(error)) if !is_damaged(&error) => Err(error),
            Err(error) => self.skip_damage(error).map(Some),
        }
    }

    fn skip_damage(&mut self, error: ScanError) -> io::Result<Found> {
        let (at, first) = (self.position(), self.batches.end_offset());
        let header = self.batches.peek().ok().flatten();
        let header = header.filter(|header| header.count.checked_sub(1) == Some(header.last_offset_delta));
        let claimed_end = header.map(|header| first + i64::from(header.count));
        let Expected { len, min_end, max_end, .. } = self.batches.expected;
        let segment_end = if max_end == Offset::MAX { min_end.max(first) } else { max_end };
        let (end, end_offset) = self.next_intact(at + 1, first, claimed_end)?.unwrap_or((len, segment_end));
        self.batches.seek(Cursor::new(end, Some(end_offset)));
        self.batches.window.read_bytes = MOST_LOADED;
        let damage = Damage { bytes: at..end, offsets: first..end_offset, cause: error.to_string() };
        Ok(Found::Damage { damage, error, claimed_end })
    }

    /// The position and base offset of the next intact batch, which cannot begin below the offset `first`.
    fn next_intact(
        &mut self,
        mut at: u64,
        first: Offset,
        claimed_end: Option<Offset>,
    ) -> io::Result<Option<(u64, Offset)>> {
        while self.false_starts < MAX_FALSE_STARTS
            && let Some((found, base_offset)) = self.next_header(at, first)?
        {
            match self.is_in_place(found, claimed_end) {
                Ok(()) => return Ok(Some((found, base_offset))),
                Err(ScanError::Io(error)) if !is_damaged(&error) => return Err(error),
                Err(_) => self.false_starts += 1,
            }
            at = self.position() + 1;
        }
        Ok(None)
    }

    fn next_header(&mut self, mut at: u64, first: Offset) -> io::Result<Option<(u64, Offset)>> {
        let Expected { len, max_end, .. } = self.batches.expected;
        let max_end = max_end.min(first.saturating_add(i32::MAX.into()));
        while at + HEADER_LEN as u64 <= len {
            let bytes = match self.batches.window.get(at, HEADER_LEN) {
                Ok(bytes) => bytes,
                Err(error) if is_unreadable(&error) && self.unreadable_blocks < MAX_UNREADABLE_BLOCKS => {
                    self.unreadable_blocks += 1;
                    at = (at + HEADER_LEN as u64).next_multiple_of(BLOCK_BYTES as u64);
                    continue;
                }
                Err(error) if is_damaged(&error) && !is_unreadable(&error) => break,
                Err(error) => return Err(error),
            };
            for head in bytes.windows(HEADER_LEN) {
                if let Ok(header) = BatchHeader::parse(head)
                    && header.follows(first)
                    && header.next_offset() <= max_end
                    && at + header.size() as u64 <= len
                {
                    return Ok(Some((at, header.base_offset)));
                }
                at += 1;
            }
        }
        Ok(None)
    }

    /// Fails unless the batches from `start` on continue the damaged batch, or lead to an index entry or to the end.
    fn is_in_place(&mut self, start: u64, claimed_end: Option<Offset>) -> Result<(), ScanError> {
        self.batches.seek(Cursor::new(start, None));
        loop {
            let indexed = self.batches.indexed_offset()?;
            let Some(header) = self.batches.verify_header()? else { return Ok(()) };
            let is_long = self.position() - start >= CONVINCING_RUN_BYTES;
            if indexed == Some(header.last_offset())
                || claimed_end == Some(header.base_offset)
                || self.position() == self.batches.expected.len
                || (is_long && self.batches.index_use != IndexUse::Strict)
            {
                return Ok(());
            }
        }
    }
}
