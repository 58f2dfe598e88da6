//! Opens a log and determines which part of its files is valid.
//!
//! ```text
//!             recovery point
//!   ───────────────┼──────────────┐
//!   checks file    │ scans all:   │ truncates at the first
//!   size and index │ CRC, offsets │ invalid batch
//! ```
//! The replay of the `journal` comes first.
//! Batches above the recovery point are written again, so that the next sync really writes them to the device.
//! Below it, bad and missing batches are damage: their offsets stay in the log until they are repaired. If only the
//! process has crashed, the same holds above it, except for an incomplete last batch. The segment that contains the
//! recovery point is scanned from its last resume point. After a clean shutdown only the batches after the last index
//! entry are.

mod cut;
mod journal;
mod listing;
mod overlay;
mod replay;
mod scan;

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::disk::{DiskErrorKind, File, Open, classify_error};
use crate::epochs::{EpochCache, EpochRun, LeaderEpoch};
use crate::producers::Obsolete;
use crate::segment::Segment;
use crate::segment::directory::{Directory, if_exists};
use crate::segment::names::{LOCAL_START, SNAPSHOT, file_name};
use crate::segment::verify::Expected;
use crate::time::{Now, Wall};

use super::active::Active;
use super::epoch_file::EpochFile;
use super::error::LogError;
use super::expiry_file::ExpiryFile;
use super::flush::Occasion;
use super::offset_mark::OffsetMark;
use super::resume_point::{RESUME_POINTS, ResumePoint};
use super::roll::new_segment;
use super::unsynced::Pending;
use super::view::LogView;
use super::writer::LogWriter;
use super::wrong_epochs::{add_continuation, log_correction};
use super::{LogConfig, LogEnv, Offset, WrongEpochs};
pub use cut::ReplicaCheckpoint;
pub use journal::JournalReplay;
pub use listing::stored_segments;
pub(super) use listing::{Listing, MARKER_FILE};
pub use overlay::ReplayedDir;
pub(super) use replay::{
    ReplayedProducers, can_replay, next_with_marker, read_snapshot, replay, replay_onto, snapshots_in,
};
pub(super) use scan::{Durability, ScannedSegment, rebuild, resume};

/// The state of the log according to the broker's checkpoints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogCheckpoint {
    /// Everything below was durable. Before a truncation, the checkpoint must be lowered to
    /// [`LogWriter::recovery_point_for_truncation`]. After an open, it must be lowered to the log's synced end offset
    /// before the next append.
    pub recovery_point: Offset,
    /// Records below were deleted, even if files still contain them.
    pub log_start_offset: Offset,
    /// The broker closed its logs, and the files have not changed since.
    pub clean: bool,
    /// Set if only the process has crashed, so that no write was lost. The log had reached at least this offset.
    pub written_end: Option<Offset>,
}

impl LogCheckpoint {
    fn has_all_writes(&self) -> bool {
        self.clean || self.written_end.is_some()
    }

    /// A log that ends below this offset is damaged.
    pub fn durable_end(&self) -> Offset {
        self.recovery_point.max(self.written_end.unwrap_or(0))
    }
}

impl LogWriter {
    /// Opens the log in `dir`, which is created if missing, and repairs the effects of a crash.
    pub fn open(
        env: LogEnv,
        dir: PathBuf,
        config: LogConfig,
        start: LogCheckpoint,
        now: Now,
    ) -> Result<LogWriter, LogError> {
        LogWriter::open_replica(env, dir, config, start, None, now)
    }

    /// Like [`LogWriter::open`]. For a `replica`, it keeps a copy of truncated batches that may be committed.
    pub fn open_replica(
        env: LogEnv,
        dir: PathBuf,
        config: LogConfig,
        start: LogCheckpoint,
        replica: Option<ReplicaCheckpoint>,
        now: Now,
    ) -> Result<LogWriter, LogError> {
        let replica = replica.map(|replica| (replica, now.wall));
        let dir = Directory::open(env, dir)?;
        let mut listing = Listing::cleaned_up(&dir)?;
        listing.mark(&dir)?;
        let epoch_file = EpochFile::read(&dir)?;
        let mut load = Load::new(dir.clone(), config.clone(), start, replica, &listing, epoch_file.clone());
        load.segments()?;
        if load.has_stale_epochs {
            tracing::warn!(dir = %dir.path().display(), "leader epoch checkpoint is outdated: scanning all batches instead");
            let was_cut = load.was_cut;
            listing = Listing::read(&dir)?;
            load = Load { was_cut, ..Load::new(dir, config, start, replica, &listing, epoch_file) };
            (load.must_scan_epochs, load.stored_epochs) = (true, Arc::default());
            load.segments()?;
        }
        let (has_offset_marks, was_cut) = (load.has_offset_marks, load.was_cut);
        let mut log = load.finish(now)?;
        log.was_cut = was_cut;
        log.adopt_journal_key(&listing.journal_keys)?;
        if has_offset_marks {
            log.purged_end = OffsetMark::PURGED_END.read(&log.shared.dir)?.min(Some(log.log_end_offset));
            let cleaner_end = OffsetMark::CLEANER_END.read(&log.shared.dir)?;
            log.cleaner_end =
                cleaner_end.map(|end| if end == Offset::MAX { log.log_end_offset } else { end });
            log.intact_cut = cut::read_intact_cut(&log.shared.dir, log.log_end_offset)?;
        }
        log.shared.list_crc.store(listing.list_crc(), Ordering::SeqCst);
        if log.view().needs_repair() {
            log.shared.store_list()?;
        }
        log.shared.start_list();
        Ok(log)
    }

    /// Compares the last epoch with its batches, if recovery has scanned none because the active segment is empty.
    fn check_sealed_epoch(&mut self) -> Result<(), LogError> {
        let mut wrong = WrongEpochs::default();
        if let (0, [.., previous, _]) = (self.active.len(), self.epochs.entries()) {
            add_continuation(&self.view(), previous.epoch, &mut wrong)?;
        }
        if wrong.is_empty() { Ok(()) } else { self.correct_epochs(&wrong).map(drop) }
    }

    /// Whether the file differs from the history at most by an epoch without records.
    fn has_stored_written_epochs(&self) -> bool {
        let syncs = self.shared.between_syncs();
        let written =
            syncs.epochs.entries().map(|all| all.iter().filter(|e| e.start_offset != self.log_end_offset));
        written.is_some_and(|written| written.eq(self.epochs.entries()))
    }
}

/// A log that is being opened.
struct Load<'a> {
    dir: Arc<Directory>,
    config: LogConfig,
    start: LogCheckpoint,
    /// With the time of the recovery.
    replica: Option<(ReplicaCheckpoint, Wall)>,
    has_offset_marks: bool,
    was_cut: bool,
    listing: &'a Listing,
    /// The epoch checkpoint is unreadable or outdated, so every batch must be scanned for its epoch.
    must_scan_epochs: bool,
    /// Intact, durable batches have an epoch that the checkpoint lacks.
    has_stale_epochs: bool,
    /// The history with which batches are verified.
    stored_epochs: Arc<EpochCache>,
    epoch_file: EpochFile,
    epochs: EpochCache,
    segments: Vec<Arc<Segment>>,
    log_end_offset: Offset,
    /// Log bytes since the last index entry of the last segment.
    bytes_since_index: u64,
    /// Base offset of the first segment with rebuilt indexes.
    first_rebuilt: Option<Offset>,
    /// Where the scan of that segment began.
    resume_point: Option<ResumePoint>,
    /// Base offset of the last segment, if its indexes come from their files.
    resumed: Option<Offset>,
    pending: Pending,
}

impl Load<'_> {
    fn new(
        dir: Arc<Directory>,
        config: LogConfig,
        start: LogCheckpoint,
        replica: Option<(ReplicaCheckpoint, Wall)>,
        listing: &Listing,
        epoch_file: EpochFile,
    ) -> Load<'_> {
        let stored_epochs = history_in(&epoch_file);
        Load {
            dir,
            config,
            start,
            replica,
            has_offset_marks: listing.has_offset_marks,
            was_cut: false,
            listing,
            must_scan_epochs: stored_epochs.is_none(),
            has_stale_epochs: false,
            epochs: stored_epochs.clone().unwrap_or_default(),
            stored_epochs: Arc::new(stored_epochs.unwrap_or_default()),
            epoch_file,
            segments: Vec::new(),
            log_end_offset: start.log_start_offset,
            bytes_since_index: 0,
            first_rebuilt: None,
            resume_point: None,
            resumed: None,
            pending: Pending::default(),
        }
    }

    fn segments(&mut self) -> Result<(), LogError> {
        let mut found = self.listing.segments();
        if let Some(missing) = self.listing.missing_front(self.start) {
            let empty: Vec<_> = found.extract_if(.., |(base, _)| *base < missing.end).collect();
            self.remove_segments(&empty)?;
            // An empty segment holds the offsets. Otherwise the log start offset would rise.
            let segment = new_segment(&self.dir, missing.start, &self.config)?;
            let expected = Expected::new(&segment, 0, missing.end, self.stored_epochs.clone());
            rebuild(&segment, None, expected, Durability::COMPLETE, &self.config)?;
            self.segments.push(segment);
            (self.log_end_offset, self.first_rebuilt) =
                (missing.end, found.is_empty().then_some(missing.start));
        }
        for (nth, &(base, len)) in found.iter().enumerate() {
            if len == 0 && self.is_failed_roll(base, found.get(nth + 1).map(|(next, _)| *next)) {
                self.remove_segments(&found[nth..=nth])?;
                continue;
            }
            if self.follows_gap(base) {
                self.keep_cut(base, 0, self.log_end_offset)?;
                return self.remove_segments(&found[nth..]);
            }
            if self.recover_next(base, len, &found[nth + 1..])?.is_some_and(|scanned| scanned.torn.is_some())
            {
                return self.remove_segments(&found[nth + 1..]);
            }
        }
        Ok(())
    }

    /// Whether a failed roll left this empty segment. The previous segment continued, and may be deleted by now.
    fn is_failed_roll(&self, base: Offset, next: Option<Offset>) -> bool {
        let durable = next.is_some_and(|next| self.start.clean || next <= self.start.recovery_point);
        durable || (base < self.log_end_offset && !self.segments.is_empty())
    }

    fn recover_next(
        &mut self,
        base: Offset,
        len: u64,
        later: &[(Offset, u64)],
    ) -> Result<Option<ScannedSegment>, LogError> {
        let next = later.iter().find(|(_, len)| *len > 0).map(|(base, _)| *base);
        let segment = Arc::new(Segment::new(self.dir.clone(), base, len));
        // Kafka may have compacted a segment that is not listed, unless it was written since the last recovery.
        let is_recent = self.start.written_end.is_some() && next > Some(self.start.recovery_point);
        segment.health.lock().traits.ends_exactly =
            later.is_empty() || (self.listing.is_marked() && (is_recent || !self.config.compact));
        self.listing.list().apply(&segment, next);
        let mut expected =
            Expected::new(&segment, len, next.unwrap_or(Offset::MAX), self.stored_epochs.clone());
        // A clean shutdown has stored all epochs, even if the recovery point is lost.
        let is_point_lost = self.start.clean && self.start.recovery_point == 0;
        expected.epochs_end = if is_point_lost { Offset::MAX } else { self.start.recovery_point };
        if later.is_empty() || expected.min_end == Offset::MAX {
            expected.min_end = self.start.durable_end();
            // A power failure during a truncation can leave no file after a compacted segment.
            expected.empty_successor =
                later.last().map(|(base, _)| *base).or_else(|| self.listing.list().end_of(base));
        }
        self.segments.push(segment.clone());
        self.log_end_offset = next.unwrap_or(base);
        self.recover_segment(&segment, next, expected)
    }

    /// Whether records before this segment are missing. Above the recovery point every segment begins where the
    /// previous one ends: compaction works below it, and a roll leaves no gap. A gap means that a power failure
    /// destroyed records, and the records after it must not be served. Kafka, however, compacts above its recovery
    /// point. A compacted log that began there and has no recovery point is therefore not checked.
    fn follows_gap(&self, base: Offset) -> bool {
        let point = self.start.recovery_point;
        let ours = !self.config.compact || point > 0 || self.listing.is_marked();
        let in_doubt = !self.start.clean && base > point && !self.segments.is_empty();
        in_doubt && ours && base != self.log_end_offset
    }

    /// Scans the segment as far as necessary. A sealed and trusted segment is not read.
    fn recover_segment(
        &mut self,
        segment: &Arc<Segment>,
        next: Option<Offset>,
        expected: Expected,
    ) -> Result<Option<ScannedSegment>, LogError> {
        // A segment that ends at the recovery point may have been closed after the sync, so that its batches are
        // durable but its indexes are not.
        let durable = next.is_some_and(|next| next < self.start.recovery_point);
        let is_trusted = (self.start.clean || durable) && !self.must_scan_epochs;
        let has_valid_indexes = is_trusted && self.listing.has_indexes(segment.base_offset());
        if has_valid_indexes && next.is_some() {
            return Ok(None);
        }
        let resumed = if has_valid_indexes { self.try_resume(segment, &expected)? } else { None };
        self.resumed = resumed.is_some().then_some(segment.base_offset());
        let scanned = match resumed {
            Some(scanned) => scanned,
            None => self.rebuild(segment, expected, !is_trusted || next.is_none())?,
        };
        self.log_end_offset = scanned.end_offset;
        self.bytes_since_index = scanned.bytes_since_index;
        Ok(Some(scanned))
    }

    /// `None` unless the last batches match the indexes and the checkpoints.
    fn try_resume(&self, segment: &Segment, expected: &Expected) -> Result<Option<ScannedSegment>, LogError> {
        if segment.needs_repair() || !segment.load_indexes(self.config.segment_index_bytes as usize)? {
            return Ok(None);
        }
        let max_end = Some(self.start.recovery_point).filter(|point| *point > 0).unwrap_or(Offset::MAX);
        let is_expected = |scanned: &ScannedSegment| {
            (expected.min_end..=max_end).contains(&scanned.end_offset)
                && !self.lacks_epochs(scanned)
                && !scanned.epochs.iter().any(|run| self.epochs.is_refuted_by(run))
        };
        Ok(resume(segment, &self.config)?.filter(is_expected))
    }

    fn lacks_epochs(&self, scanned: &ScannedSegment) -> bool {
        let latest = self.stored_epochs.latest().map_or(LeaderEpoch::NONE, |latest| latest.epoch);
        let is_durable = |run: &&EpochRun| run.offsets.start < self.start.recovery_point;
        !self.must_scan_epochs && scanned.epochs.iter().filter(is_durable).any(|run| run.epoch > latest)
    }

    /// Scans the segment and rebuilds its indexes. With `to_the_end` all later segments are scanned too, so that all
    /// epochs from here on are known.
    fn rebuild(
        &mut self,
        segment: &Arc<Segment>,
        expected: Expected,
        to_the_end: bool,
    ) -> Result<ScannedSegment, LogError> {
        let (len, is_last) = (expected.len, expected.max_end == Offset::MAX);
        let recovery_point = self.start.recovery_point;
        let durability = Durability { recovery_point, has_all_writes: self.start.has_all_writes() };
        let from = self.find_resume_point(segment, &expected);
        let scanned = rebuild(segment, from.as_ref(), expected, durability, &self.config)?;
        let first_scanned = from.as_ref().map_or(segment.base_offset(), ResumePoint::end_offset);
        self.resume_point = self.resume_point.take().or(from);
        self.first_rebuilt.get_or_insert(segment.base_offset());
        self.has_stale_epochs |= self.lacks_epochs(&scanned);
        if scanned.torn.is_some() {
            self.keep_cut(segment.base_offset(), segment.len(), scanned.end_offset)?;
        }
        if segment.len() < len {
            self.truncate(segment, len, &scanned)?;
        }
        if to_the_end {
            self.adopt_epochs(first_scanned, &scanned.epochs);
        }
        if scanned.end_offset > recovery_point {
            self.schedule_sync(segment.open(Open::Write)?, is_last)?;
        }
        Ok(scanned)
    }

    fn find_resume_point(&self, segment: &Arc<Segment>, expected: &Expected) -> Option<ResumePoint> {
        // After a clean shutdown, only damage causes a scan.
        let is_suspect = self.start.clean || self.must_scan_epochs || segment.needs_repair();
        if !self.listing.has_resume_points || is_suspect || self.first_rebuilt.is_some() {
            return None;
        }
        ResumePoint::find(segment, expected, self.start.recovery_point)
    }

    /// Points above the recovery point may describe lost batches. Their removal is durable before it advances.
    fn remove_unused_resume_points(&mut self) -> Result<(), LogError> {
        if let Some(point) = &self.resume_point {
            let file = self.dir.open_file(RESUME_POINTS, Open::Write)?;
            file.set_len(point.file_len)?;
            self.pending.file(file);
        } else if self.listing.has_resume_points && (!self.start.clean || self.first_rebuilt.is_some()) {
            if_exists(self.dir.remove_file(RESUME_POINTS))?;
            self.pending.names_changed();
        }
        Ok(())
    }

    /// Syncs sealed segments at once, because there may be more of them than descriptors. The last one is synced with
    /// the next flush.
    fn schedule_sync(&mut self, file: Arc<dyn File>, is_last: bool) -> Result<(), LogError> {
        if !is_last {
            return Ok(file.sync()?);
        }
        self.pending.file(file);
        Ok(())
    }

    /// Truncates the file durably. Otherwise a power failure could restore the removed batches after newly appended
    /// ones.
    fn truncate(&self, segment: &Segment, len: u64, scanned: &ScannedSegment) -> Result<(), LogError> {
        let kept = segment.len();
        let end_offset = scanned.end_offset;
        tracing::warn!(dir = %self.dir.path().display(), segment = segment.base_offset(), len, kept, end_offset,
            recovery_point = self.start.recovery_point, why = ?scanned.torn, "truncated the log after its last valid batch");
        let file = segment.open(Open::Write)?;
        file.set_len(kept)?;
        Ok(file.sync()?)
    }

    /// Lets the batches from `base` on overrule the history.
    fn adopt_epochs(&mut self, base: Offset, runs: &[EpochRun]) {
        // Epochs never decrease. The scan of the previous segment had no later batch to compare its last one with.
        if let (Some(last), Some(next), [.., previous, _]) =
            (self.epochs.epoch_at(base - 1), runs.first(), &self.segments[..])
            && next.epoch.known().is_some()
            && next.epoch < last
        {
            previous.suspect();
        }
        for run in runs.iter().filter(|run| run.offsets.end >= self.start.log_start_offset) {
            if self.start.clean && self.epochs.is_refuted_by(run) && !self.must_scan_epochs {
                log_correction(&self.dir, run);
            }
            self.epochs.overrule(run);
        }
    }

    fn remove_segments(&mut self, found: &[(Offset, u64)]) -> Result<(), LogError> {
        if found.is_empty() {
            return Ok(());
        }
        for (base, len) in found {
            tracing::warn!(dir = %self.dir.path().display(), base, len, "removed a segment after lost or corrupt batches");
            for name in Segment::new(self.dir.clone(), *base, *len).file_names() {
                if_exists(self.dir.remove_file(&name))?;
            }
        }
        Ok(self.dir.sync()?)
    }

    fn finish(mut self, now: Now) -> Result<LogWriter, LogError> {
        self.start_new_if_empty()?;
        if self.segments.last().is_some_and(|last| last.lacks_records()) {
            self.start_segment(self.log_end_offset)?;
        }
        if let Some(offset) = self.listing.local_start() {
            self.dir.sync()?;
            self.dir.remove_file(&file_name(offset, LOCAL_START))?;
            self.dir.sync()?;
        }
        let deleted_end = if self.config.is_tiered { 0 } else { self.segments[0].base_offset() };
        let log_start_offset = self.start.log_start_offset.max(deleted_end);
        self.epochs.truncate_from_end(self.log_end_offset);
        self.epochs.truncate_from_start(log_start_offset);
        let snapshots = self.remove_stray_snapshots()?;
        let newest = self.first_rebuilt.unwrap_or(self.log_end_offset);
        self.remove_unused_resume_points()?;
        let (replayed, expiry_file) = self.restore_producers(&snapshots, newest, now.wall)?;
        self.close_segments()?;
        if !self.start.clean {
            // A killed process may have left file names that are not durable yet.
            self.pending.names_changed();
            self.schedule_snapshots(&snapshots)?;
        }
        let synced = if self.start.clean { self.log_end_offset } else { self.start.recovery_point };
        let active = self.active(now.wall);
        let view = LogView {
            log_start_offset,
            log_end_offset: self.log_end_offset,
            synced_end_offset: synced.min(self.log_end_offset),
            first_unstable_offset: replayed.producers.first_unstable(),
            epochs: Arc::new(self.epochs),
            segments: Arc::new(self.segments),
            active_len: active.len(),
            file_changes: 0,
            is_tiered: self.config.is_tiered,
            producer_count: replayed.producers.len(),
        };
        let snapshot_at = snapshots.last().copied();
        let base = active.segment.base_offset();
        let needs_snapshot = view.segments.len() > 1 && (newest < base || snapshot_at < Some(base));
        let mut log =
            LogWriter::new(self.dir, self.config, view, active, replayed, self.pending, snapshot_at);
        log.shared.between_syncs().epochs = self.epoch_file;
        log.expiry_file = expiry_file;
        // Earlier releases stored the epoch of an idle leader when they stopped. That entry describes no record, and
        // must not cost the first start two fsyncs for each partition.
        let is_unchanged = self.start.clean && !needs_snapshot && log.has_stored_written_epochs();
        let stored =
            if is_unchanged { Ok(()) } else { log.store_side_files(Occasion::Rebuild { needs_snapshot }) };
        match stored.and_then(|()| log.check_sealed_epoch()) {
            // Only an open log can free space. The recovery point does not advance until the epochs are stored.
            Err(LogError::Io(error))
                if classify_error(&error) == DiskErrorKind::Full && !log.has_failed() =>
            {
                Ok(log)
            }
            stored => stored.map(|()| log),
        }
    }

    fn active(&self, now: Wall) -> Active {
        let segment = &self.segments[self.segments.len() - 1];
        let mut active = Active::new(segment.clone(), self.bytes_since_index, now);
        active.has_stored_indexes = self.resumed == Some(segment.base_offset())
            || (segment.is_empty() && !self.listing.has_index_entries(segment.base_offset()));
        active
    }

    /// Starts from the resume point, or else from a snapshot at or below `newest`.
    fn restore_producers(
        &mut self,
        snapshots: &[Offset],
        newest: Offset,
        now: Wall,
    ) -> Result<(ReplayedProducers, ExpiryFile), LogError> {
        let (dir, segments, end) = (&self.dir, &self.segments, self.log_end_offset);
        let mut file =
            if self.listing.has_expiry_file { ExpiryFile::read(dir) } else { ExpiryFile::default() };
        file.truncate_to(dir, end)?;
        let high_watermark = self.replica.map_or(0, |(replica, _)| replica.high_watermark);
        let obsolete = Obsolete { producers: file.expired(&self.config, now), high_watermark };
        let replayed = match self.resume_point.take() {
            Some(point) => replay_onto(point.producers, dir, snapshots, segments, end, obsolete)?,
            None => replay(dir, snapshots, segments, newest, end, obsolete)?,
        };
        Ok((replayed, file))
    }

    /// Starts an empty segment at the log start offset if the log has no segments or ends below it.
    fn start_new_if_empty(&mut self) -> Result<(), LogError> {
        let start = self.start.log_start_offset.max(self.listing.local_start().unwrap_or(0));
        if !self.segments.is_empty() && self.log_end_offset >= start {
            return Ok(());
        }
        self.segments.clear();
        self.remove_segments(&self.listing.segments())?;
        if self.listing.local_start().is_none() {
            // The record before the new start may have any epoch.
            self.epoch_file.store(&self.dir, 0, &[])?;
        }
        self.epochs = history_in(&self.epoch_file).unwrap_or_default();
        // The scanned segments are gone, so a snapshot at the new start is valid.
        (self.first_rebuilt, self.resume_point) = (None, None);
        self.start_segment(start)
    }

    fn start_segment(&mut self, base: Offset) -> Result<(), LogError> {
        self.segments.push(new_segment(&self.dir, base, &self.config)?);
        self.pending.names_changed();
        (self.log_end_offset, self.bytes_since_index) = (base, 0);
        Ok(())
    }

    /// Removes unusable snapshots and returns the others. Snapshots above the log end offset contain removed batches,
    /// and those below the first segment lack some. Of the snapshots within segments only the newest is useful: a clean
    /// shutdown left it.
    fn remove_stray_snapshots(&self) -> Result<Vec<Offset>, LogError> {
        let known = self.segments[0].base_offset()..=self.log_end_offset;
        let (mut kept, unusable): (Vec<Offset>, Vec<Offset>) = self
            .listing
            .snapshots()
            .into_iter()
            .partition(|at| known.contains(at) && !self.is_torn_snapshot(*at));
        let newest = kept.last().copied();
        let is_base =
            |offset: &Offset| self.segments.binary_search_by_key(offset, |s| s.base_offset()).is_ok();
        let strays = kept.extract_if(.., |offset| Some(*offset) != newest && !is_base(offset));
        let has_lost_batches = unusable.last() > Some(&self.log_end_offset);
        for stray in strays.chain(unusable) {
            if_exists(self.dir.remove_file(&file_name(stray, SNAPSHOT)))?;
        }
        if has_lost_batches {
            // A power failure must not bring such a snapshot back after other batches have reached its offset.
            self.dir.sync()?;
        }
        Ok(kept)
    }

    /// A check would later report such a snapshot as damage.
    fn is_torn_snapshot(&self, offset: Offset) -> bool {
        !self.start.has_all_writes()
            && offset >= self.start.recovery_point
            && read_snapshot(&self.dir, offset).is_err_and(|error| error.kind() == ErrorKind::InvalidData)
    }

    /// A killed process may not have synced the snapshots of its last rolls.
    fn schedule_snapshots(&mut self, snapshots: &[Offset]) -> Result<(), LogError> {
        let is_recent = |at: &Offset| self.start.written_end.is_some() && *at >= self.start.recovery_point;
        let bases = self.segments.iter().map(|segment| segment.base_offset());
        for base in bases.filter(|base| is_recent(base) && snapshots.binary_search(base).is_ok()) {
            let file = self.dir.open_file(&file_name(base, SNAPSHOT), Open::Write)?;
            match self.dir.files().hold() {
                Some(held) => self.pending.held_file(file, held),
                None => file.sync()?,
            }
        }
        Ok(())
    }

    /// Writes rebuilt indexes of sealed segments. Those of the last segment stay open.
    fn close_segments(&mut self) -> Result<(), LogError> {
        let Some((_, closed)) = self.segments.split_last() else { return Ok(()) };
        for segment in closed {
            for file in segment.write_indexes(true)? {
                file.sync()?;
            }
            segment.seal();
        }
        Ok(())
    }
}

/// `None` if the file is malformed: the batches contain the epochs too.
fn history_in(file: &EpochFile) -> Option<EpochCache> {
    EpochCache::from_entries(file.entries()?.to_vec()).ok()
}
