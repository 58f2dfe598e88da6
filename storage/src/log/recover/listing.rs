//! The files of a partition directory, after completing interrupted deletions and compactions.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::{DirEntry, Disk, File, Open};
use crate::index::{IndexEntry, OffsetEntry, TimeEntry};
use crate::journal::JournalKey;
use crate::log::durable::parse_key_file;
use crate::log::error::LogError;
use crate::log::expiry_file::EXPIRED_PRODUCERS;
use crate::log::offset_mark::OffsetMark;
use crate::log::segment_list::{SEGMENT_LIST, SegmentList};
use crate::log::{LogCheckpoint, Offset, RESUME_POINTS};
use crate::segment::directory::{Directory, if_exists};
use crate::segment::names::{
    CLEANED, DELETED, LOCAL_START, LOG, OFFSET_INDEX, SNAPSHOT, SWAP, TIME_INDEX, TXN_INDEX, file_name,
    parse_name,
};
use crate::segment::scan::Scan;

/// Files named after an offset: size in bytes by file type and offset.
#[derive(Debug, Default)]
pub struct Listing {
    files: BTreeMap<(String, Offset), u64>,
    is_marked: bool,
    pub has_resume_points: bool,
    pub has_expiry_file: bool,
    pub has_offset_marks: bool,
    pub journal_keys: Vec<JournalKey>,
    list: SegmentList,
    /// The CRC of the list as it is stored. `u64::MAX` if the file is damaged.
    list_crc: u64,
}

/// An empty file in each directory that Drave created. Kafka ignores it. Its name is durable before the second segment
/// is created, like all names.
pub(crate) const MARKER_FILE: &str = "drave";

/// The log files in a partition directory that a start of the node would keep, in the order of their offsets. Only
/// reads.
pub fn stored_segments(disk: &dyn Disk, dir: &Path) -> Result<Vec<PathBuf>, LogError> {
    let listing = Listing::new(disk.list(dir)?);
    let mut files: BTreeMap<Offset, String> =
        listing.of_kind(LOG).map(|(base, _)| (base, file_name(base, LOG))).collect();
    for (base, len) in listing.complete_swaps() {
        let name = file_name(base, LOG) + SWAP;
        let end = swap_end(disk.open(&dir.join(&name), Open::Read)?, base, len)?;
        files.retain(|old, _| !(base..end).contains(old));
        files.insert(base, name);
    }
    Ok(files.into_values().map(|name| dir.join(name)).collect())
}

/// The offset behind the segments that a complete `.swap` file of `len` bytes replaces. An empty one replaces the
/// segment with its own base offset.
fn swap_end(file: Arc<dyn File>, base: Offset, len: u64) -> Result<Offset, LogError> {
    let last = Scan::new(file, 0, len).last().transpose()?;
    Ok(last.map_or(base + 1, |found| found.header.next_offset()))
}

impl Listing {
    /// Lists `dir`, removes unneeded files and completes interrupted compactions.
    pub(crate) fn cleaned_up(dir: &Directory) -> Result<Listing, LogError> {
        let mut listing = Listing::read(dir)?;
        if listing.has_damaged_list() {
            tracing::warn!(dir = %dir.path().display(), "the segment list is damaged, and will be rebuilt");
        }
        if listing.list_crc != listing.list.crc() {
            // Before the files of the removed segments are unlinked.
            listing.list_crc = listing.list.write(dir)?;
        }
        if listing.clean_up(dir)? {
            dir.sync()?;
            listing = Listing::read(dir)?;
        }
        Ok(listing)
    }

    /// Lists `dir` without changing it.
    pub fn read(dir: &Directory) -> io::Result<Listing> {
        let entries = dir.list()?;
        let has_list = entries.iter().any(|entry| entry.name == SEGMENT_LIST);
        let mut listing = Listing::new(entries);
        if has_list {
            let list = SegmentList::read(dir)?;
            listing.list_crc = list.as_ref().map_or(u64::MAX, SegmentList::crc);
            listing.list = list.unwrap_or_default();
            listing.unlist_removed();
        }
        Ok(listing)
    }

    /// Drops the rows of the segments that were removed from the front after the list was written.
    fn unlist_removed(&mut self) {
        let first = self.used_segments().first().map_or(Offset::MAX, |(base, _)| *base);
        let kind = format!("{LOG}{DELETED}");
        let removed = self.of_kind(&kind).map(|(base, _)| base).filter(|base| *base < first).max();
        self.list.rows.retain(|row| Some(row.base) > removed);
    }

    pub(in crate::log) fn list(&self) -> &SegmentList {
        &self.list
    }

    pub(crate) fn list_crc(&self) -> u64 {
        self.list_crc
    }

    pub(crate) fn has_damaged_list(&self) -> bool {
        self.list_crc == u64::MAX
    }

    /// Whether compaction was interrupted while it replaced this segment.
    pub(crate) fn has_swap(&self, base: Offset) -> bool {
        self.files.contains_key(&(format!("{LOG}{SWAP}"), base))
    }

    /// The offsets before the first segment that were not deleted.
    pub fn missing_front(&self, start: LogCheckpoint) -> Option<Range<Offset>> {
        let listed = self.list.rows.first().map(|row| row.base);
        // The list may still name a segment that recovery has replaced by one at the log start offset.
        let has_first_file = |listed: Offset| {
            self.of_kind(LOG).any(|(base, _)| (listed..=listed.max(start.log_start_offset)).contains(&base))
        };
        let missing = match self.used_segments().first() {
            // A power failure can empty a segment that was listed before its sync.
            Some((first, _)) if !start.has_all_writes() && has_first_file(listed?) => {
                listed?..start.recovery_point.min(*first)
            }
            Some((first, _)) => listed?..*first,
            None => listed.unwrap_or(0)..start.durable_end(),
        };
        Some(missing.start.max(start.log_start_offset)..missing.end).filter(|missing| !missing.is_empty())
    }

    /// The segments with batches, and the last one.
    pub(crate) fn used_segments(&self) -> Vec<(Offset, u64)> {
        let mut found = self.segments();
        let last = found.last().copied();
        found.retain(|segment| segment.1 > 0 || Some(*segment) == last);
        found
    }

    fn new(entries: Vec<DirEntry>) -> Listing {
        let marks = [OffsetMark::PURGED_END.0, OffsetMark::CLEANER_END.0, OffsetMark::INTACT_CUT.0];
        let has_offset_marks = entries.iter().any(|entry| marks.contains(&entry.name.as_str()));
        let journal_keys = entries.iter().filter_map(|entry| parse_key_file(&entry.name)).collect();
        let mut files = BTreeMap::new();
        let (mut is_marked, mut has_resume_points, mut has_expiry_file) = (false, false, false);
        for entry in entries.into_iter().filter(|entry| !entry.is_dir && entry.name != SEGMENT_LIST) {
            is_marked |= entry.name == MARKER_FILE;
            if entry.name == RESUME_POINTS {
                has_resume_points = true;
            } else if entry.name == EXPIRED_PRODUCERS {
                has_expiry_file = true;
            } else if let Some((offset, kind)) = parse_name(&entry.name) {
                files.insert((kind.to_owned(), offset), entry.len);
            }
        }
        Listing {
            files,
            is_marked,
            has_resume_points,
            has_expiry_file,
            has_offset_marks,
            journal_keys,
            ..Listing::default()
        }
    }

    /// Marks a directory without segments as created by Drave.
    pub fn mark(&mut self, dir: &Directory) -> io::Result<()> {
        if !self.is_marked && self.of_kind(LOG).next().is_none() {
            // Not through the cache of open files, because it is never read.
            dir.files().with_free_descriptors(|| dir.disk().open(&dir.join(MARKER_FILE), Open::Create))?;
            self.is_marked = true;
        }
        Ok(())
    }

    /// Whether Drave created the log, not Kafka.
    pub fn is_marked(&self) -> bool {
        self.is_marked
    }

    /// Base offsets and lengths of the segments.
    pub fn segments(&self) -> Vec<(Offset, u64)> {
        self.of_kind(LOG).collect()
    }

    /// The offset at which a tiered log was about to replace its first segment.
    pub fn local_start(&self) -> Option<Offset> {
        self.of_kind(LOCAL_START).map(|(offset, _)| offset).next()
    }

    /// Offsets of the producer snapshots, ascending.
    pub fn snapshots(&self) -> Vec<Offset> {
        self.of_kind(SNAPSHOT).map(|(offset, _)| offset).collect()
    }

    /// Whether both indexes of a segment exist and consist of whole entries.
    pub(crate) fn has_indexes(&self, base: Offset) -> bool {
        let whole = |kind: &str, size: usize| {
            self.files.get(&(kind.to_owned(), base)).is_some_and(|len| len.is_multiple_of(size as u64))
        };
        whole(OFFSET_INDEX, OffsetEntry::SIZE) && whole(TIME_INDEX, TimeEntry::SIZE)
    }

    pub(crate) fn has_index_entries(&self, base: Offset) -> bool {
        let len = |kind: &str| self.files.get(&(kind.to_owned(), base)).copied();
        [OFFSET_INDEX, TIME_INDEX, TXN_INDEX].into_iter().any(|kind| len(kind) > Some(0))
    }

    fn of_kind(&self, kind: &str) -> impl Iterator<Item = (Offset, u64)> {
        self.files.iter().filter(move |((k, _), _)| k == kind).map(|((_, offset), len)| (*offset, *len))
    }

    /// Returns whether anything changed.
    fn clean_up(&self, dir: &Directory) -> Result<bool, LogError> {
        let swaps = self.finish_swaps(dir)?;
        let logs: BTreeSet<Offset> =
            self.of_kind(LOG).chain(swaps.iter().map(|base| (*base, 0))).map(|(base, _)| base).collect();
        let mut changed = !swaps.is_empty();
        for (kind, offset) in self.files.keys() {
            let orphan =
                [OFFSET_INDEX, TIME_INDEX, TXN_INDEX].contains(&kind.as_str()) && !logs.contains(offset);
            if orphan || kind.ends_with(DELETED) || kind.ends_with(CLEANED) || kind.ends_with(SWAP) {
                // A completed swap has renamed its files, so they may be missing here.
                changed |= if_exists(dir.remove_file(&file_name(*offset, kind)))?.is_some();
            }
        }
        Ok(changed)
    }

    /// Compaction writes `.cleaned` files, renames them to `.swap`, then replaces the original segments. Swaps at or
    /// above the first `.cleaned` file were interrupted before all files were renamed, so the original segments stay.
    /// The other swaps are completed. Returns the base offset and length of their log files.
    fn complete_swaps(&self) -> Vec<(Offset, u64)> {
        let cleaned =
            self.files.keys().filter(|(kind, _)| kind.ends_with(CLEANED)).map(|(_, offset)| *offset).min();
        let is_complete = |base: &Offset| cleaned.is_none_or(|first| *base < first);
        self.of_kind(&format!("{LOG}{SWAP}")).filter(|(base, _)| is_complete(base)).collect()
    }

    fn finish_swaps(&self, dir: &Directory) -> Result<Vec<Offset>, LogError> {
        let swaps = self.complete_swaps();
        for (base, len) in &swaps {
            self.finish_swap(dir, *base, *len)?;
        }
        Ok(swaps.into_iter().map(|(base, _)| base).collect())
    }

    fn finish_swap(&self, dir: &Directory, base: Offset, len: u64) -> Result<(), LogError> {
        let end = swap_end(dir.open_file(&file_name(base, &format!("{LOG}{SWAP}")), Open::Read)?, base, len)?;
        for (old, _) in self.of_kind(LOG).filter(|(old, _)| (base..end).contains(old)) {
            for kind in [LOG, OFFSET_INDEX, TIME_INDEX, TXN_INDEX] {
                if_exists(dir.remove_file(&file_name(old, kind)))?;
            }
        }
        for kind in [OFFSET_INDEX, TIME_INDEX, TXN_INDEX, LOG] {
            let name = file_name(base, kind);
            if_exists(dir.rename_file(&format!("{name}{SWAP}"), &name))?;
        }
        Ok(())
    }
}
