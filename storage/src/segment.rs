//! A segment: one file of a log, and its indexes.
//!
//! The log's writer appends to the last segment and removes or replaces whole segments. Readers may still hold a
//! removed one.

pub(crate) mod builder;
mod bypassed;
pub(crate) mod directory;
pub(crate) mod health;
pub(crate) mod inspect;
mod lookup;
pub(crate) mod names;
pub(crate) mod recent;
pub(crate) mod scan;
pub(crate) mod slot;
pub(crate) mod tail;
pub(crate) mod verify;
pub(crate) mod window;

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use crate::batch::BatchHeader;
use crate::disk::{File, Open, is_damaged, replace_file};
use crate::index::{AbortedTxn, Index, IndexError, OffsetEntry, TimeEntry, encode};
use crate::log::Offset;
use crate::sync::{AtomicBool, AtomicI64, AtomicU64, Mutex};
use crate::time::Wall;

use directory::Directory;
use health::{AbortedIndex, Health, Traits};
use names::{LOG, OFFSET_INDEX, TIME_INDEX, TXN_INDEX, file_name};
use recent::Recent;
use slot::IndexSlot;
use tail::TailCache;

/// The batches from `base_offset` up to the next segment. Written bytes of the `.log` file never change while the
/// segment exists.
#[derive(Debug)]
pub struct Segment {
    dir: Arc<Directory>,
    base_offset: Offset,
    /// Ends the names of all files. Empty, except while compaction or a repair writes the segment.
    suffix: &'static str,
    /// Bytes of the log file. Final once another segment follows.
    len: AtomicU64,
    /// Set before the files are renamed. A file that is opened by name afterwards may belong to a new segment.
    is_removed: AtomicBool,
    pub(crate) offsets: IndexSlot<OffsetEntry>,
    pub(crate) times: IndexSlot<TimeEntry>,
    pub(crate) aborted: IndexSlot<AbortedTxn>,
    /// The outline of a sealed `.txnindex` that a fetch has verified, and the content that was expected then.
    aborted_outline: Mutex<Option<(AbortedIndex, Arc<Index<AbortedTxn>>)>>,
    latest: Mutex<LatestTimestamp>,
    /// The lowest among the batches' latest timestamps. `i64::MIN` unless the segment was empty when it was opened.
    pub(crate) earliest: AtomicI64,
    /// No data batch has a record below this offset.
    pub(crate) erased_end: AtomicI64,
    /// The open log file, if the file cache or any reader holds it.
    opened: Mutex<Option<Weak<dyn File>>>,
    /// Positions of the most recent batches.
    pub(crate) recent: Recent,
    pub(crate) tail: TailCache,
    pub(crate) health: Mutex<Health>,
}

/// The latest timestamp of a segment, with the last offset of its batch.
#[derive(Debug, Default)]
struct LatestTimestamp {
    /// `None` until the first lookup.
    entry: Option<TimeEntry>,
    /// Number of resets.
    resets: u32,
    /// The entry relies on the time index, which has no checksum, so a batch may have a later timestamp.
    is_unverified: bool,
}

impl LatestTimestamp {
    fn observe(&mut self, entry: TimeEntry) {
        if self.entry.is_none_or(|known| entry.timestamp > known.timestamp) {
            self.entry = Some(entry);
        }
    }
}

impl Segment {
    /// The segment in the files named after `base_offset`, whose log file has `len` bytes.
    pub(crate) fn new(dir: Arc<Directory>, base_offset: Offset, len: u64) -> Segment {
        Segment::with_suffix(dir, base_offset, len, "")
    }

    fn with_suffix(dir: Arc<Directory>, base_offset: Offset, len: u64, suffix: &'static str) -> Segment {
        Segment {
            dir,
            base_offset,
            suffix,
            len: AtomicU64::new(len),
            is_removed: AtomicBool::new(false),
            offsets: IndexSlot::in_file(base_offset, &format!("{OFFSET_INDEX}{suffix}")),
            times: IndexSlot::in_file(base_offset, &format!("{TIME_INDEX}{suffix}")),
            aborted: IndexSlot::in_file(base_offset, &format!("{TXN_INDEX}{suffix}")),
            aborted_outline: Mutex::new(None),
            latest: Mutex::default(),
            earliest: AtomicI64::new(if len == 0 { i64::MAX } else { i64::MIN }),
            erased_end: AtomicI64::new(base_offset),
            opened: Mutex::new(None),
            recent: Recent::default(),
            tail: TailCache::default(),
            health: Mutex::new(Health::unverified(len)),
        }
    }

    pub fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// Bytes of the log file.
    pub fn len(&self) -> u64 {
        self.len.load(Ordering::Acquire)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn set_len(&self, len: u64) {
        self.len.store(len, Ordering::Release);
    }

    /// Clears the data collected from batches. The log file has `len` bytes.
    pub(crate) fn reset(&self, len: u64) {
        self.set_len(len);
        let mut latest = self.latest.lock();
        *latest = LatestTimestamp { resets: latest.resets.wrapping_add(1), ..LatestTimestamp::default() };
        drop(latest);
        self.recent.clear();
        self.tail.clear();
    }

    pub(crate) fn dir(&self) -> &Arc<Directory> {
        &self.dir
    }

    /// The names of all files that the segment may have.
    pub(crate) fn file_names(&self) -> [String; 4] {
        [LOG, OFFSET_INDEX, TIME_INDEX, TXN_INDEX].map(|kind| self.name(kind))
    }

    fn name(&self, kind: &str) -> String {
        file_name(self.base_offset, kind) + self.suffix
    }

    /// Must be called before any of its files is renamed or removed.
    pub(crate) fn mark_removed(&self) {
        self.is_removed.store(true, Ordering::SeqCst);
    }

    /// The log file for reading. Fails with `NotFound` if the segment was removed: a newer view does not contain it.
    pub(crate) fn file(&self) -> io::Result<Arc<dyn File>> {
        let mut opened = self.opened.lock();
        if let Some(file) = opened.as_ref().and_then(Weak::upgrade) {
            return Ok(file);
        }
        let file = self.open(Open::Read)?;
        *opened = Some(Arc::downgrade(&file));
        Ok(file)
    }

    /// Opens the log file by name.
    pub(crate) fn open(&self, how: Open) -> io::Result<Arc<dyn File>> {
        let file = self.dir.open_file(&self.name(LOG), how)?;
        self.check_present()?;
        Ok(file)
    }

    /// Fails with `NotFound` if the segment was removed. Checked after a file was opened by name: a file that got this
    /// name after the removal belongs to another segment.
    fn check_present(&self) -> io::Result<()> {
        if self.is_removed.load(Ordering::SeqCst) { Err(io::ErrorKind::NotFound.into()) } else { Ok(()) }
    }

    /// Starts empty indexes in memory for appending.
    pub(crate) fn start_indexes(&self, max_bytes: usize) {
        self.offsets.start(max_bytes);
        self.times.start(max_bytes);
        self.aborted.start(usize::MAX);
        self.health.lock().traits = Traits { ends_exactly: true, indexes_gaps: true, ..Traits::default() };
    }

    /// Loads the index files for appending. Returns `false` if one is corrupt.
    pub(crate) fn load_indexes(&self, max_bytes: usize) -> io::Result<bool> {
        let is_valid = |loaded: Result<(), IndexError>| match loaded {
            Ok(()) => Ok(true),
            Err(IndexError::Io(e)) if !is_damaged(&e) => Err(e),
            Err(_) => Ok(false),
        };
        if self.known_latest().is_none() && !self.is_empty() {
            self.distrust_latest();
        }
        let Traits { index_crc, aborted, .. } = self.traits();
        let loaded_aborted = || self.aborted.in_memory(Index::checksum).map(AbortedIndex::Crc);
        Ok(is_valid(self.offsets.load(&self.dir, max_bytes))?
            && is_valid(self.times.load(&self.dir, max_bytes))?
            && is_valid(self.aborted.load(&self.dir, usize::MAX))?
            && (index_crc.is_none() || index_crc == self.offsets.in_memory(Index::checksum))
            && (aborted == AbortedIndex::Unknown || Some(aborted) == loaded_aborted()))
    }

    /// Bounds the memory of the active segment's indexes.
    pub(crate) fn evict_index_entries(&self) {
        self.offsets.evict(&self.dir);
        self.times.evict(&self.dir);
    }

    /// Removes entries at `offset` and above from the indexes in memory.
    pub(crate) fn truncate_indexes(&self, offset: Offset) {
        self.offsets.in_memory(|index| index.truncate(offset));
        self.times.in_memory(|index| index.truncate(offset));
        self.aborted.in_memory(|index| index.truncate(offset));
    }

    pub(crate) fn index_is_full(&self) -> bool {
        let full = |is_full: Option<bool>| is_full.unwrap_or(true);
        full(self.offsets.in_memory(Index::is_full)) || full(self.times.in_memory(Index::is_full))
    }

    /// Registers a batch at position `at`. `bytes_since_index` counts log bytes since the last index entry. A new entry
    /// is added when it exceeds `interval`, and after a gap, where nothing else confirms the base offset.
    pub(crate) fn add_batch(
        &self,
        header: &BatchHeader,
        at: u64,
        bytes_since_index: &mut u64,
        interval: u32,
    ) {
        let offset = header.last_offset();
        let size = header.size() as u64;
        // First, so that no reader finds an index entry beyond the end.
        self.set_len(at + size);
        self.earliest.fetch_min(header.max_timestamp, Ordering::Relaxed);
        // Compaction leaves batches without records. Their timestamps belong to no record.
        if header.count > 0 {
            self.observe_timestamp(TimeEntry { timestamp: header.max_timestamp, offset });
        }
        let previous_end = self.recent.push(header.base_offset, offset, at);
        let previous_end = if at == 0 { Some(self.base_offset) } else { previous_end };
        let follows_gap = previous_end.is_some_and(|end| end != header.base_offset);
        if *bytes_since_index > u64::from(interval) || follows_gap {
            let is_added =
                self.offsets.in_memory(|index| index.push(OffsetEntry { offset, position: at as u32 }));
            if follows_gap && is_added != Some(true) {
                self.health.lock().traits.indexes_gaps = false;
            }
            self.add_time_entry();
            *bytes_since_index = 0;
        }
        *bytes_since_index += size;
    }

    fn add_time_entry(&self) {
        if let Some(latest) = self.latest.lock().entry {
            self.times.in_memory(|index| index.push(latest));
        }
    }

    pub(crate) fn add_aborted(&self, txn: AbortedTxn) {
        self.aborted.in_memory(|index| index.push(txn));
    }

    /// Replaces the `.txnindex` of a sealed segment durably. Returns the segment that takes the place of this one,
    /// because readers verify the file with the checksum that they know.
    pub(crate) fn with_aborted(&self, aborted: &[AbortedTxn]) -> io::Result<Segment> {
        let (path, bytes) = (self.dir.join(self.aborted.name()), encode(aborted, self.base_offset));
        let successor = Segment::new(self.dir.clone(), self.base_offset, self.len());
        {
            let (old, mut new) = (self.health.lock(), successor.health.lock());
            new.traits = Traits { aborted: AbortedIndex::Crc(crc32c::crc32c(&bytes)), ..old.traits };
            (new.damage, new.faulty_files) = (old.damage.clone(), old.faulty_files.clone());
            // A check may have found more since the caller has read them.
            new.missing_aborts.extend(old.missing_aborts.iter().filter(|txn| !txn.is_listed_in(aborted)));
        }
        self.verified_latest().into_iter().for_each(|latest| successor.observe_timestamp(latest));
        self.dir.files().with_free_descriptors(|| replace_file(self.dir.disk(), &path, &bytes))?;
        self.mark_removed();
        self.dir.files().forget_file(&path);
        Ok(successor)
    }

    /// Writes the index files and returns those to sync. With `complete` no batch follows, so the latest timestamp gets
    /// its entry.
    pub(crate) fn write_indexes(&self, complete: bool) -> io::Result<Vec<Arc<dyn File>>> {
        if let (true, Some(latest)) = (complete, self.latest.lock().entry) {
            self.times.in_memory(|index| index.push_last(latest));
        }
        let written = [
            self.offsets.write(&self.dir, true)?,
            self.times.write(&self.dir, true)?,
            self.aborted.write(&self.dir, false)?,
        ];
        let checksums = self.offsets.in_memory(Index::checksum).zip(self.aborted.in_memory(Index::checksum));
        if let Some((offsets, aborted)) = checksums {
            let traits = &mut self.health.lock().traits;
            traits.index_crc = Some(offsets);
            if traits.aborted != AbortedIndex::Invalid {
                traits.aborted = AbortedIndex::Crc(aborted);
            }
        }
        Ok(written.into_iter().flatten().collect())
    }

    /// Releases the indexes from memory. Their files must be written, and nothing may be appended afterwards.
    pub(crate) fn seal(&self) {
        self.offsets.release();
        self.times.release();
        self.aborted.release();
        self.recent.clear();
        self.tail.clear();
    }

    /// The modification time of the log file.
    pub(crate) fn modified(&self) -> io::Result<Wall> {
        self.dir.modified(&self.name(LOG))
    }

    /// Updates the latest timestamp.
    pub(crate) fn observe_timestamp(&self, entry: TimeEntry) {
        self.latest.lock().observe(entry);
    }

    /// The latest timestamp, if it is in memory.
    pub(crate) fn known_latest(&self) -> Option<TimeEntry> {
        self.latest.lock().entry
    }

    /// Like [`Self::known_latest`], unless the timestamp relies on the time index.
    pub(crate) fn verified_latest(&self) -> Option<TimeEntry> {
        let latest = self.latest.lock();
        latest.entry.filter(|_| !latest.is_unverified)
    }

    /// Requires a scan of the batches before they are deleted by age.
    pub(crate) fn distrust_latest(&self) {
        self.latest.lock().is_unverified = true;
    }
}

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, IoSlice};

    use super::*;
    use crate::disk::fault::FaultDisk;
    use crate::files::FileCache;
    use crate::log::LogEnv;

    #[test]
    fn readahead_after_one_cache_miss_can_reach_the_end_of_the_segment() {
        const LEN: u64 = 1 << 30;
        let disk = Arc::new(FaultDisk::new(1));
        let files = Arc::new(FileCache::new(disk.clone(), 1));
        let dir = Directory::open(LogEnv { disk: disk.clone(), files }, "/t-0".into()).unwrap();
        let segment = Segment::new(dir.clone(), 0, 0);
        let file = segment.open(Open::Create).unwrap();
        segment.set_len(LEN);
        disk.make_unreadable(&dir.join(&segment.name(LOG)), 0..1);
        assert!(segment.has_stayed_cached(LEN - 1..LEN));
        assert!(!segment.check_cached(&*file, 0..1));
        assert!(!segment.has_stayed_cached(LEN - 1..LEN));
    }

    #[test]
    fn removed_segments_do_not_open_new_files_of_the_same_name() {
        let disk: Arc<dyn crate::disk::Disk> = Arc::new(FaultDisk::new(1));
        let files = Arc::new(FileCache::new(disk.clone(), 1));
        let dir = Directory::open(LogEnv { disk, files }, "/t-0".into()).unwrap();
        let name = file_name(7, LOG);
        let write =
            |bytes: &[u8]| dir.open_file(&name, Open::Create).unwrap().write_at(&[IoSlice::new(bytes)], 0);
        write(b"old").unwrap();
        let old = Segment::new(dir.clone(), 7, 3);
        drop(old.open(Open::Read).unwrap());
        old.mark_removed();
        dir.rename_file(&name, "away").unwrap();
        write(b"new").unwrap();
        assert_eq!(old.file().unwrap_err().kind(), ErrorKind::NotFound);
    }
}
