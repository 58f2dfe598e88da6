//! Reads batches and verifies every byte of them. The CRC does not cover the first four fields of a header:
//!
//! | field | confirmed by |
//! |---|---|
//! | length, magic | parsing, and the CRC of that many bytes |
//! | base offset | the neighbouring batches; next to a gap, the offset index |
//! | leader epoch | the epoch history, or a neighbouring batch |

use std::collections::VecDeque;
use std::sync::Arc;

use super::Segment;
use super::scan::ScanError;
use super::window::{BLOCK_BYTES, CACHED_READ_BYTES, ReadPath, Window};
use crate::batch::{BatchError, BatchHeader, CRC_FROM, HEADER_LEN, RawBatch};
use crate::disk::{MOST_LOADED, is_damaged};
use crate::epochs::{EpochCache, LeaderEpoch};
use crate::index::OffsetEntry;
use crate::log::Offset;

/// A larger batch is buffered only after its CRC has confirmed its length.
const MAX_UNCONFIRMED_BYTES: usize = 4 << 20;

/// A batch boundary, and the batch before it if that is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub at: u64,
    pub end_offset: Option<Offset>,
    epoch: Option<LeaderEpoch>,
}

impl Cursor {
    pub fn new(at: u64, end_offset: Option<Offset>) -> Cursor {
        Cursor { at, end_offset, epoch: None }
    }
}

/// The facts about a segment that the rest of the log provides.
#[derive(Clone, Debug)]
pub(crate) struct Expected {
    /// Bytes of the log file.
    pub len: u64,
    /// The limits for the offset after the last batch.
    pub min_end: Offset,
    pub max_end: Offset,
    /// The base offset of an empty or lost segment that ends the log. It is no limit: a failed roll leaves one too.
    pub empty_successor: Option<Offset>,
    pub epochs: Arc<EpochCache>,
    /// The history may be outdated from this offset on.
    pub epochs_end: Offset,
}

impl Expected {
    /// For the first `len` bytes of a segment, after which the log continues at `end`.
    pub fn new(segment: &Segment, len: u64, end: Offset, epochs: Arc<EpochCache>) -> Expected {
        let min_end = if segment.traits().ends_exactly { end } else { segment.base_offset() };
        Expected { len, min_end, max_end: end, empty_successor: None, epochs, epochs_end: end }
    }

    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_at(offset).filter(|_| offset < self.epochs_end)
    }
}

/// The authority of the offset index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexUse {
    None,
    /// An entry confirms a batch, but a batch needs none.
    Hint,
    /// Each batch after a gap must have an entry.
    Strict,
}

#[derive(Debug)]
pub(crate) struct Verifier {
    segment: Arc<Segment>,
    pub expected: Expected,
    pub window: Window,
    pub index_use: IndexUse,
    cursor: Cursor,
    /// The index entries from the cursor on, or the first of them.
    entries: VecDeque<OffsetEntry>,
    /// The position of the next known damage.
    damage_at: u64,
}

impl Verifier {
    /// Starts at the first batch, and disregards known damage.
    pub fn new(segment: &Arc<Segment>, expected: Expected, path: ReadPath, index_use: IndexUse) -> Verifier {
        Verifier {
            window: Window::new(segment.clone(), expected.len, path),
            cursor: Cursor::new(0, Some(segment.base_offset())),
            segment: segment.clone(),
            expected,
            index_use,
            entries: VecDeque::new(),
            damage_at: u64::MAX,
        }
    }

    /// Starts at the batch that contains `offset` or follows it.
    pub fn at(segment: &Arc<Segment>, offset: Offset, expected: Expected) -> Result<Verifier, ScanError> {
        let mut batches = Verifier::new(segment, expected, ReadPath::DirectIfCold, segment.index_use());
        batches.skip_to(offset).inspect_err(|error| segment.note_error(error))?;
        batches.window.read_bytes = MOST_LOADED;
        Ok(batches)
    }

    fn skip_to(&mut self, offset: Offset) -> Result<(), ScanError> {
        (self.cursor, self.damage_at) = self.segment.intact_run(offset)?;
        self.window.read_bytes = 2 * BLOCK_BYTES;
        while self.cursor.end_offset < Some(offset)
            && self.peek()?.is_some_and(|header| header.last_offset() < offset)
        {
            self.verify_header()?;
        }
        match self.cursor.end_offset {
            Some(_) => Ok(()),
            None => Err(self.mismatch("the batch does not match its index entry")),
        }
    }

    pub fn cursor(&self) -> Cursor {
        self.cursor
    }

    /// The offset after the last verified batch.
    pub fn end_offset(&self) -> Offset {
        self.cursor.end_offset.unwrap_or(self.segment.base_offset())
    }

    pub fn seek(&mut self, cursor: Cursor) {
        self.cursor = cursor;
        self.entries.clear();
    }

    /// The next batch. A failure requests an inspection.
    pub fn next_batch(&mut self) -> Result<Option<RawBatch>, ScanError> {
        self.verify_next().inspect_err(|error| self.segment.note_error(error))
    }

    /// Like [`Self::next_batch`], for a caller that needs no records.
    pub fn next_header(&mut self) -> Result<Option<BatchHeader>, ScanError> {
        self.verify_header().inspect_err(|error| self.segment.note_error(error))
    }

    /// The unverified header of the next batch. `None` at the end of a complete segment.
    pub fn peek(&mut self) -> Result<Option<BatchHeader>, ScanError> {
        let at = self.cursor.at;
        if at >= self.damage_at {
            return Err(ScanError::AwaitsRepair);
        }
        if at >= self.expected.len {
            let is_complete = self.end_offset() >= self.expected.min_end;
            let cause = if at == 0 {
                "the segment is missing or empty"
            } else {
                "the file is too short, or the next segment is missing"
            };
            return if is_complete { Ok(None) } else { Err(self.mismatch(cause)) };
        }
        let broken = |source| ScanError::Broken { at, source };
        let header = BatchHeader::parse(self.window.get(at, HEADER_LEN)?).map_err(broken)?;
        let (need, have) = (header.size(), (self.expected.len - at) as usize);
        if need > have { Err(broken(BatchError::Short { need, have })) } else { Ok(Some(header)) }
    }

    pub(crate) fn verify_next(&mut self) -> Result<Option<RawBatch>, ScanError> {
        let Some(header) = self.peek()? else { return Ok(None) };
        if header.size() > MAX_UNCONFIRMED_BYTES {
            self.check_crc_in_pieces(&header)?;
        }
        self.load(header).map(Some)
    }

    /// Like [`Self::verify_next`], in bounded memory. A large batch is left in the page cache instead of the window.
    pub(crate) fn verify_header(&mut self) -> Result<Option<BatchHeader>, ScanError> {
        let Some(header) = self.peek()? else { return Ok(None) };
        if header.size() + HEADER_LEN <= MOST_LOADED {
            return self.load(header).map(|_| Some(header));
        }
        self.check_crc_in_pieces(&header)?;
        let next = match self.window.get(self.cursor.at + header.size() as u64, HEADER_LEN) {
            Ok(bytes) => BatchHeader::parse(bytes).ok(),
            Err(error) if is_damaged(&error) => None,
            Err(error) => return Err(error.into()),
        };
        self.pass(&header, next.as_ref()).map(|()| Some(header))
    }

    fn load(&mut self, header: BatchHeader) -> Result<RawBatch, ScanError> {
        let (at, end) = (self.cursor.at, self.cursor.at + header.size() as u64);
        let next = match self.window.get(at, header.size() + HEADER_LEN) {
            Ok(bytes) => BatchHeader::parse(&bytes[header.size()..]).ok(),
            Err(error) if is_damaged(&error) => self.window.get(at, header.size()).map(|_| None)?,
            Err(error) => return Err(error.into()),
        };
        let batch = RawBatch { header, bytes: self.window.slice(at..end).unwrap_or_default() };
        batch.check_crc().map_err(|source| ScanError::Broken { at, source })?;
        self.pass(&header, next.as_ref()).map(|()| batch)
    }

    /// Verifies the fields that the CRC does not cover, and moves the cursor past the batch.
    fn pass(&mut self, header: &BatchHeader, next: Option<&BatchHeader>) -> Result<(), ScanError> {
        if !self.has_valid_offsets(header, next)? {
            return Err(self.mismatch("the batch has a wrong base offset"));
        }
        if !self.has_valid_epoch(header, next) {
            return Err(self.mismatch("the batch has a wrong leader epoch"));
        }
        let (at, epoch) = (self.cursor.at + header.size() as u64, Some(header.partition_leader_epoch));
        self.cursor = Cursor { at, end_offset: Some(header.next_offset()), epoch };
        Ok(())
    }

    /// Reads through the page cache, from which the batch is sent or loaded next, unless the device is to be checked.
    fn check_crc_in_pieces(&mut self, header: &BatchHeader) -> Result<(), ScanError> {
        let path = self.window.path;
        if path == ReadPath::DirectIfCold {
            self.window.path = ReadPath::Buffered;
            self.window.clear();
        }
        let crc = self.crc_of(self.cursor.at + CRC_FROM as u64, self.cursor.at + header.size() as u64);
        self.window.path = path;
        if crc? == header.crc { Ok(()) } else { Err(self.mismatch("the batch does not match its CRC")) }
    }

    fn crc_of(&mut self, mut at: u64, end: u64) -> Result<u32, ScanError> {
        let mut crc = 0;
        while at < end {
            let rest = (end - at) as usize;
            let bytes = self.window.get(at, rest.min(CACHED_READ_BYTES))?;
            let part = &bytes[..bytes.len().min(rest)];
            crc = crc32c::crc32c_append(crc, part);
            at += part.len() as u64;
        }
        Ok(crc)
    }

    fn has_valid_offsets(
        &mut self,
        header: &BatchHeader,
        next: Option<&BatchHeader>,
    ) -> Result<bool, ScanError> {
        let (previous_end, end) = (self.end_offset(), header.next_offset());
        let Expected { len, min_end, max_end, .. } = self.expected;
        if !header.follows(previous_end) || end > max_end {
            return Ok(false);
        }
        let joins_previous = self.cursor.end_offset == Some(header.base_offset);
        let is_last = self.cursor.at + header.size() as u64 == len;
        let successor = self.expected.empty_successor.filter(|base| is_last && *base == end);
        let next_base = next.map(|next| next.base_offset).or(successor);
        let next_base = next_base.or((is_last && previous_end < min_end).then_some(min_end));
        if joins_previous && next_base == Some(end) {
            return Ok(true);
        }
        let is_strict = self.index_use == IndexUse::Strict;
        Ok(match self.indexed_offset()? {
            Some(offset) if offset == header.last_offset() => true,
            Some(_) if is_strict => false,
            _ if joins_previous => true,
            _ if is_strict && self.cursor.end_offset.is_some() => false,
            // The entry after next, because one entry alone may be the damaged one.
            _ => {
                next_base.is_none_or(|next| end <= next)
                    && self.entries.get(1).is_none_or(|later| header.last_offset() < later.offset)
            }
        })
    }

    /// The last offset of the next batch according to the index, if the batch has an entry.
    pub(crate) fn indexed_offset(&mut self) -> Result<Option<Offset>, ScanError> {
        let at = self.cursor.at;
        while self.entries.pop_front_if(|entry| u64::from(entry.position) < at).is_some() {}
        if self.entries.len() < 2 && self.index_use != IndexUse::None {
            self.entries = self.segment.entries_from(at)?.into();
        }
        Ok(self.entries.front().filter(|entry| u64::from(entry.position) == at).map(|entry| entry.offset))
    }

    fn has_valid_epoch(&self, header: &BatchHeader, next: Option<&BatchHeader>) -> bool {
        let epoch = header.partition_leader_epoch;
        let previous = self.cursor.epoch.map(|epoch| (epoch, self.end_offset() - 1));
        let next = next.map(|next| (next.partition_leader_epoch, next.base_offset));
        match (self.expected.epoch_at(header.base_offset), previous, next) {
            (Some(known), ..) if known == epoch || epoch == LeaderEpoch::NONE => true,
            (Some(known), ..) => {
                // If two batches contradict the history in the same way, the history is wrong.
                let mut neighbours = [previous, next].into_iter().flatten();
                let is_one_of_two = neighbours
                    .any(|(other, offset)| other == epoch && self.expected.epoch_at(offset) != Some(epoch));
                // So it is if the batch continues the epoch before it, in place of one in which nothing was written.
                let before = self.cursor.epoch.or_else(|| self.expected.epoch_at(header.base_offset - 1));
                is_one_of_two || (before == Some(epoch) && next.is_none_or(|(after, _)| after != known))
            }
            (None, Some((before, _)), Some((after, _))) => before != after || epoch == before,
            // Even an outdated history is right about the start of an epoch that the next batch has.
            (None, None, Some((after, _))) if epoch != after && epoch != LeaderEpoch::NONE => {
                self.expected.epochs.epoch_at(header.base_offset) != Some(after)
            }
            (None, ..) => true,
        }
    }

    fn mismatch(&self, cause: &'static str) -> ScanError {
        ScanError::Mismatch { at: self.cursor.at, cause }
    }
}

impl Segment {
    pub(crate) fn index_use(&self) -> IndexUse {
        let health = self.health.lock();
        if health.faulty_files.iter().any(|finding| finding.file == self.offsets.name()) {
            IndexUse::None
        } else if health.traits.indexes_gaps {
            IndexUse::Strict
        } else {
            IndexUse::Hint
        }
    }

    /// A batch boundary at or before `offset` without known damage in between, and the position of the next damage.
    fn intact_run(&self, offset: Offset) -> Result<(Cursor, u64), ScanError> {
        let health = self.health.lock();
        if let Some(damage) = health.damage_at(offset) {
            return Ok((Cursor::new(damage.bytes.start, Some(damage.offsets.start)), damage.bytes.start));
        }
        let passed = health.damage.partition_point(|damage| damage.offsets.end <= offset);
        let end = health.damage.get(passed).map_or(u64::MAX, |damage| damage.bytes.start);
        let start = match health.damage[..passed].last() {
            Some(damage) => Cursor::new(damage.bytes.end, Some(damage.offsets.end)),
            None => Cursor::new(0, Some(self.base_offset)),
        };
        if let Some(cursor) = health.cursor_at(offset).filter(|cursor| cursor.at >= start.at) {
            return Ok((cursor, end));
        }
        drop(health);
        if start.end_offset >= Some(offset) || self.index_use() == IndexUse::None {
            return Ok((start, end));
        }
        // An entry has the last offset of its batch. That batch is below `offset`, and confirms the start of the next.
        let indexed = self.position_before(offset - 1)?;
        Ok((if indexed > start.at { Cursor::new(indexed, None) } else { start }, end))
    }
}
