//! Selects the batches of a read. Bytes that this process has written or verified are selected by their headers alone,
//! as long as they stay in the page cache. All others are verified.

use std::sync::atomic::Ordering;

use super::Offset;
use super::reader::ReadEnd;
use super::view::LogView;
use crate::batch::HEADER_LEN;
use crate::disk::{FileSlice, MOST_LOADED};
use crate::segment::Segment;
use crate::segment::scan::ScanError;
use crate::segment::verify::{Cursor, Verifier};
use crate::segment::window::ReadPath;

/// The usual distance from an index entry to a batch, at most.
const LOOKUP_BYTES: u64 = 32 << 10;
/// With the next header, a verified read fits into one buffer.
const MAX_VERIFIED_BYTES: u64 = (MOST_LOADED - HEADER_LEN) as u64;

#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    pub from: Offset,
    pub below: Offset,
    /// The caller discards the batches after the one with this offset, so they need not be verified.
    pub last: Option<Offset>,
    pub max_bytes: u64,
    pub at_least_one: bool,
    pub verify: Verify,
    /// A second read of cold records brings them into the page cache. Followers that catch up would gain nothing.
    pub is_consumer: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verify {
    /// The records have just been appended, and the receiver checks their CRCs.
    IfSuspect,
    /// The records have just been appended. The page cache is checked only if the segment has no copy of them.
    IfEvicted,
    UnlessTrusted,
    Always,
}

pub(super) struct Selection {
    pub slice: Option<FileSlice>,
    pub end_offset: Offset,
    pub stop: ReadEnd,
}

/// Selects the slice from the first segment that contains batches of the range.
pub(super) fn select(view: &LogView, wanted: Wanted) -> Result<Option<Selection>, ScanError> {
    let Wanted { from, below, .. } = wanted;
    let mut nth = view.segment_of(from);
    while from < below && nth < view.segments.len() && view.segments[nth].base_offset() < below {
        let part = SegmentRead { view, nth, segment: &view.segments[nth], wanted };
        if wanted.max_bytes == 0 && !wanted.at_least_one {
            return Ok(Some(Selection { slice: None, end_offset: from, stop: part.stop(ReadEnd::Bytes) }));
        }
        match part.trusted() {
            Ok(None) => {}
            Err(error) if error.is_damage() => part.segment.note_error(&error),
            selected => return selected,
        }
        if let Some(selected) = part.verified()? {
            return Ok(Some(selected));
        }
        // The segment has no batch at or after `from`: continue in the next one.
        nth += 1;
    }
    Ok(None)
}

struct SegmentRead<'a> {
    view: &'a LogView,
    nth: usize,
    segment: &'a Segment,
    wanted: Wanted,
}

impl SegmentRead<'_> {
    fn end_offset(&self) -> Offset {
        self.wanted.below.min(self.view.end_offset_of(self.nth))
    }

    fn stop(&self, within_segment: ReadEnd) -> ReadEnd {
        if self.wanted.below > self.end_offset() { ReadEnd::Segment } else { within_segment }
    }

    /// `None` if the batches have to be verified.
    fn trusted(&self) -> Result<Option<Selection>, ScanError> {
        let SegmentRead { segment, wanted, .. } = *self;
        if wanted.verify == Verify::Always || segment.needs_repair() {
            return Ok(None);
        }
        let len = self.view.len_of(self.nth);
        let is_fresh = matches!(wanted.verify, Verify::IfSuspect | Verify::IfEvicted);
        let is_trusted = |at, end| is_fresh || at >= end || segment.is_trusted(at..end);
        let near = segment.locate(wanted.from)?;
        let max_bytes = self.useful_bytes(near.at)?;
        // Before any header is read, which would bring unverified bytes into the page cache.
        let checked = len.min((near.at + LOOKUP_BYTES).saturating_add(max_bytes));
        if !is_trusted(near.at, checked) {
            return Ok(None);
        }
        let Some(start) = segment.find_from(near, wanted.from, len)? else { return Ok(None) };
        let is_to_end = wanted.below >= self.view.end_offset_of(self.nth);
        let mut end = if is_to_end { len } else { segment.find(wanted.below, len)?.unwrap_or(len) };
        let (mut end_offset, mut stop) = (self.end_offset(), self.stop(ReadEnd::Range));
        if end.saturating_sub(start) > max_bytes
            && let Some(excess) = self.first_excess(start, end, start + max_bytes)?
        {
            ((end, end_offset), stop) = (excess, self.stop(ReadEnd::Bytes));
        }
        if !is_trusted(checked, len.min(end + HEADER_LEN as u64)) {
            return Ok(None);
        }
        let is_tail = is_fresh && start < end;
        let cached =
            is_tail.then(|| segment.tail.get(start..end, &segment.dir().files().tail_budget)).flatten();
        // The scans above have recorded their cache misses.
        let needs_check = is_tail && cached.is_none() && wanted.verify == Verify::IfEvicted;
        if needs_check && !segment.has_stayed_cached(near.at..len.min(end + HEADER_LEN as u64)) {
            return Ok(None);
        }
        let slice = if cached.is_some() { cached } else { self.slice(start, end)? };
        Ok(Some(Selection { slice, end_offset, stop }))
    }

    /// The size limit for a read from byte `at`. A share consumer allows many megabytes and takes a few records, and a
    /// check of the page cache takes time for each page.
    fn useful_bytes(&self, at: u64) -> Result<u64, ScanError> {
        let Wanted { last, max_bytes, .. } = self.wanted;
        let is_near_end = self.view.len_of(self.nth) <= at + LOOKUP_BYTES;
        let Some(last) = last.filter(|_| !is_near_end) else { return Ok(max_bytes) };
        Ok(self.segment.position_after(last)?.map_or(max_bytes, |end| max_bytes.min(end.saturating_sub(at))))
    }

    /// The position and base offset of the first batch that ends after byte `limit`.
    fn first_excess(&self, start: u64, end: u64, limit: u64) -> Result<Option<(u64, Offset)>, ScanError> {
        let known = self.segment.boundary(limit)?.filter(|at| *at > start).unwrap_or(start);
        for found in self.segment.scan(known, end)? {
            let found = self.segment.check_found(found?, self.wanted.below)?;
            if found.end() > limit && !(self.wanted.at_least_one && found.at == start) {
                return Ok(Some((found.at, found.header.base_offset)));
            }
        }
        Ok(None)
    }

    fn slice(&self, at: u64, end: u64) -> Result<Option<FileSlice>, ScanError> {
        match end.saturating_sub(at) as usize {
            0 => Ok(None),
            len => Ok(Some(FileSlice { file: self.segment.file()?, at, len })),
        }
    }

    /// `None` if the segment has no batch of the range. Intact batches before damage are returned.
    fn verified(&self) -> Result<Option<Selection>, ScanError> {
        let mut batches = self.view.batches(self.nth, self.wanted.from)?;
        let (start, mut end) = (batches.cursor().at, batches.cursor());
        let bypassed_bytes = &self.segment.dir().files().bypassed_bytes;
        let is_repeated = self.wanted.is_consumer
            && self.segment.health.lock().bypassed.contain(start, bypassed_bytes.load(Ordering::Relaxed));
        // With `last`, several small reads may be needed, and only the page cache joins them.
        if is_repeated || self.wanted.last.is_some() {
            batches.window.path = ReadPath::Buffered;
        }
        batches.window.clear();
        let likely_bytes = if self.wanted.last.is_some() { LOOKUP_BYTES } else { MAX_VERIFIED_BYTES };
        batches.window.read_bytes = self.wanted.max_bytes.min(likely_bytes) as usize + HEADER_LEN;
        let taken = self.take(&mut batches, &mut end).inspect_err(|error| self.segment.note_error(error));
        let is_intact = taken.is_ok();
        let (end_offset, stop) = match taken {
            Ok(_) if start == batches.expected.len => return Ok(None),
            Ok(ReadEnd::Range) => (self.end_offset(), self.stop(ReadEnd::Range)),
            Ok(stop) => (batches.end_offset(), self.stop(stop)),
            Err(error) if error.is_damage() && end.at > start => (batches.end_offset(), ReadEnd::Segment),
            Err(error) => return Err(error),
        };
        let is_loaded = batches.window.has_bypassed_cache;
        let slice = match batches.window.slice(start..end.at).filter(|bytes| is_loaded && !bytes.is_empty()) {
            Some(bytes) => Some(FileSlice::loaded(bytes)),
            None => self.slice(start, end.at)?,
        };
        let mut health = self.segment.health.lock();
        health.move_cursor(self.wanted.from, end);
        if is_intact && !is_loaded {
            health.trust(start..end.at);
        } else if is_loaded && self.wanted.is_consumer && start < end.at {
            health.bypassed.add(start..end.at, bypassed_bytes.fetch_add(end.at - start, Ordering::Relaxed));
        }
        Ok(Some(Selection { slice, end_offset, stop }))
    }

    /// Moves `end` past each batch that is wanted and intact.
    fn take(&self, batches: &mut Verifier, end: &mut Cursor) -> Result<ReadEnd, ScanError> {
        let start = end.at;
        while let Some(header) = batches.peek()?
            && batches.end_offset() < self.wanted.below
        {
            let (bytes, is_first) = (end.at - start + header.size() as u64, end.at == start);
            if bytes > self.wanted.max_bytes && !(is_first && self.wanted.at_least_one) {
                return Ok(ReadEnd::Bytes);
            }
            let has_last = self.wanted.last.is_some_and(|last| batches.end_offset() > last);
            if (has_last || bytes > MAX_VERIFIED_BYTES) && !is_first {
                return Ok(ReadEnd::Segment);
            }
            batches.verify_header()?;
            if header.last_offset() >= self.wanted.below {
                break;
            }
            *end = batches.cursor();
        }
        Ok(ReadEnd::Range)
    }
}
