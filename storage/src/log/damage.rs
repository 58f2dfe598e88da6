//! The damage of a log as its repair sees it, and reads of the intact parts.

use std::ops::Range;
use std::sync::Arc;

use uuid::Uuid;

use super::error::{LogError, ReadError};
use super::reader::LogReader;
use super::recover::can_replay;
use super::writer::LogWriter;
use super::wrong_epochs::{check_epoch, log_correction};
use super::{Finding, LogView, Offset, RESUME_POINTS, WrongEpochs};
use crate::batch::RawBatch;
use crate::checkpoint::write_topic_id;
use crate::disk::{MOST_LOADED, create_dir_durably, parent};
use crate::epochs::{EpochRun, LeaderEpoch};
use crate::index::AbortedTxn;
use crate::segment::directory::if_exists;
use crate::time::Now;

/// A notification for the owner of a log. It comes from any thread, which may hold the writer's lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DamageEvent {
    NeedsRepair,
    /// The device has failed to read a part of a segment.
    Unreadable,
    /// A file without records was damaged, and has been replaced.
    Rebuilt(Finding),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedRange {
    pub offsets: Range<Offset>,
    /// The size of the damaged batches, unless the file was cut short.
    pub bytes: u64,
}

/// The content of a log from an offset up to `end`.
#[derive(Clone, Debug)]
pub struct StoredRange {
    pub end: Offset,
    /// `None` if the range is damaged. Offsets without a batch are a legitimate gap.
    pub batches: Option<Vec<RawBatch>>,
}

impl LogView {
    pub fn needs_repair(&self) -> bool {
        self.segments.iter().any(|segment| segment.needs_repair())
    }

    /// Whether the writer has to add aborted transactions to an index.
    pub fn has_missing_aborts(&self) -> bool {
        self.segments.iter().any(|segment| !segment.health.lock().missing_aborts.is_empty())
    }

    pub fn findings(&self) -> Vec<Finding> {
        self.segments.iter().flat_map(|segment| segment.findings()).collect()
    }

    /// In the order of the log. Each range is within one segment.
    pub fn damaged_ranges(&self) -> Vec<DamagedRange> {
        let damage = self.segments.iter().flat_map(|segment| segment.health.lock().damage.clone());
        let damage = damage.filter(|damage| !damage.offsets.is_empty());
        damage
            .map(|found| DamagedRange { offsets: found.offsets, bytes: found.bytes.end - found.bytes.start })
            .collect()
    }

    /// The damaged range at the end of the log.
    pub fn lost_tail(&self) -> Option<Range<Offset>> {
        let last = self.log_end_offset - 1;
        let health = self.segments[self.segment_of(last)].health.lock();
        health.damage_at(last).map(|damage| damage.offsets.clone()).filter(|_| last >= self.log_start_offset)
    }

    /// The offsets of each sealed segment.
    pub fn sealed_segments(&self) -> Vec<Range<Offset>> {
        self.segments.windows(2).map(|pair| pair[0].base_offset()..pair[1].base_offset()).collect()
    }

    /// The aborted transactions with records in `range`, as far as the intact indexes list them. Blocks.
    pub fn known_aborted(&self, range: &Range<Offset>) -> Vec<AbortedTxn> {
        let later = self.segments[self.segment_of(range.start)..].iter();
        let aborted = later.flat_map(|segment| segment.aborted_txns().unwrap_or_default());
        aborted.filter(|txn| txn.last_offset >= range.start && txn.first_offset < range.end).collect()
    }
}

impl LogReader {
    /// Sets the receiver of this log's events, once.
    pub fn on_damage(&self, notify: Box<dyn Fn(DamageEvent) + Send + Sync>) {
        let dir = &self.shared().dir;
        dir.listen(notify);
        if self.view().needs_repair() {
            dir.report(DamageEvent::NeedsRepair);
        }
    }

    /// Compares the epoch history with the batches where it disagrees with a replica whose records before `end` have
    /// `epoch`. Blocks.
    pub fn check_epoch(&self, epoch: LeaderEpoch, end: Offset) -> Result<WrongEpochs, ReadError> {
        self.with_view(|view| Ok(check_epoch(view, epoch, end)?))
    }

    /// The sealed segments whose faults a rewrite of their own batches removes. Blocks.
    pub fn locally_repairable(&self) -> Result<Vec<Range<Offset>>, LogError> {
        let view = self.view();
        let mut found = vec![];
        for (nth, offsets) in view.sealed_segments().into_iter().enumerate() {
            let segment = &view.segments[nth];
            let needs_rewrite = segment.health.lock().needs_rewrite();
            // Without a finding, only the aborted transactions are missing, which depend on the earlier batches.
            if needs_rewrite
                && (!segment.findings().is_empty() || can_replay(segment.dir(), &view.segments[..=nth])?)
            {
                found.push(offsets);
            }
        }
        Ok(found)
    }

    /// Reads and verifies the beginning of `range`, even below the log start offset. Fails at damage that has not been
    /// inspected yet. Blocks.
    pub fn read_stored(&self, range: Range<Offset>) -> Result<StoredRange, ReadError> {
        self.with_view(|view| {
            let (start, end) = (view.segments[0].base_offset(), view.log_end_offset);
            if !(start..end).contains(&range.start) {
                return Err(ReadError::OutOfRange { offset: range.start, start, end }.into());
            }
            let nth = view.segment_of(range.start);
            let (segment, mut end) = (&view.segments[nth], range.end.min(view.end_offset_of(nth)));
            if let Some(damage) = segment.health.lock().damage_at(range.start) {
                return Ok(StoredRange { end: end.min(damage.offsets.end), batches: None });
            }
            let mut source = view.batches(nth, range.start)?;
            let (first, mut batches) = (source.cursor().at, vec![]);
            while source.end_offset() < end {
                let is_full = source.cursor().at - first >= (MOST_LOADED - MOST_LOADED / 8) as u64;
                match (!is_full).then(|| source.next_batch()) {
                    Some(Ok(Some(batch))) if batch.header.base_offset < end => batches.push(batch),
                    Some(Ok(_)) => break,
                    Some(Err(error)) if batches.is_empty() => return Err(error.into()),
                    Some(Err(_)) | None => end = source.end_offset(),
                }
            }
            segment.health.lock().move_cursor(range.start, source.cursor());
            Ok(StoredRange { end, batches: Some(batches) })
        })
    }
}

impl LogWriter {
    /// Whether damage has kept batches from the producer state, so that duplicates and open transactions may be missed.
    pub fn lacks_producer_state(&self) -> bool {
        self.lacks_producer_state
    }

    /// Requests a repair if the last batch, and no other, has an epoch after `current`, which no leader has had yet.
    /// Recovery accepts any epoch in that batch if the history may be outdated there. Blocks.
    pub fn check_last_epoch(&mut self, current: LeaderEpoch) -> Result<(), LogError> {
        let &[.., previous, last] = self.epochs.entries() else { return Ok(()) };
        let segment = self.segments[self.view().segment_of(last.start_offset)].clone();
        if (previous.epoch..last.epoch).contains(&current)
            && let Some(header) = segment.header_at(last.start_offset)?
            && header.next_offset() == self.log_end_offset
        {
            Arc::make_mut(&mut self.epochs).truncate_from_end(last.start_offset);
            self.publish();
            segment.suspect();
            self.store_epochs(self.log_end_offset)?;
        }
        Ok(())
    }

    /// Lets the batches overrule the history. Returns whether it has changed. Blocks.
    pub fn correct_epochs(&mut self, wrong: &WrongEpochs) -> Result<bool, LogError> {
        self.check_alive()?;
        let (view, mut has_changed) = (self.view(), false);
        for (segment, run) in &wrong.runs {
            if view.contains(segment) && self.overrule_epochs(run) {
                has_changed = true;
                self.publish();
                if segment.needs_repair() {
                    // An inspection may have taken one of the batches for damaged.
                    segment.suspect();
                }
            }
        }
        self.store_epochs(self.log_end_offset).map(|()| has_changed)
    }

    /// Returns whether the history was wrong about these confirmed batches.
    pub(super) fn overrule_epochs(&mut self, run: &EpochRun) -> bool {
        if !self.epochs.is_refuted_by(run) {
            return false;
        }
        let (epochs, end) = (Arc::make_mut(&mut self.epochs), self.log_end_offset);
        let has_begun_epoch = epochs.latest().is_some_and(|latest| latest.start_offset == end);
        epochs.overrule(run);
        if !has_begun_epoch {
            epochs.truncate_from_end(end);
        }
        epochs.truncate_from_start(self.log_start_offset);
        log_correction(&self.shared.dir, run);
        true
    }

    /// Stores the aborted transactions that checks have found missing in an index, and appends them to `added`.
    /// After an error, reads still find the others. Blocks.
    pub fn add_missing_aborts(&mut self, added: &mut Vec<AbortedTxn>) -> Result<(), LogError> {
        for nth in 0..self.segments.len() {
            let segment = self.segments[nth].clone();
            let missing = segment.health.lock().missing_aborts.clone();
            if missing.is_empty() {
                continue;
            }
            match segment.aborted_txns() {
                // The repair inspects the index first, and derives all of it again if it is damaged.
                Err(error) if error.is_damage() => continue,
                all => self.replace_aborted(nth, &all?)?,
            }
            added.extend(missing);
        }
        Ok(())
    }

    fn replace_aborted(&mut self, nth: usize, aborted: &[AbortedTxn]) -> Result<(), LogError> {
        self.check_alive()?;
        let (segment, shared) = (self.segments[nth].clone(), self.shared.clone());
        // Recovery would take the incomplete index from a resume point.
        if if_exists(shared.dir.remove_file(RESUME_POINTS))?.is_some() {
            shared.dir.sync().inspect_err(|error| shared.sync_failed(error))?;
        }
        if nth + 1 == self.segments.len() {
            segment.aborted.replace(aborted);
            segment.health.lock().missing_aborts.retain(|txn| !txn.is_listed_in(aborted));
            self.active.has_stored_indexes = false;
            return Ok(());
        }
        // A full disk must not fail the log.
        let mut replaced = Ok(());
        self.change_files(|log| {
            let successor = segment.with_aborted(aborted).map(Arc::new);
            replaced = successor.map(|successor| Arc::make_mut(&mut log.segments)[nth] = successor);
            Ok(())
        })?;
        replaced.inspect_err(|error| shared.replacement_failed(error))?;
        Ok(shared.store_list()?)
    }

    /// Creates the directory again if it was deleted while the log was open. Blocks.
    pub fn restore_directory(&mut self, topic: Uuid) -> Result<(), LogError> {
        let (disk, path) = (self.shared.dir.disk(), self.dir());
        if !disk.has_dir(&path) && disk.has_dir(parent(&path)) {
            create_dir_durably(disk, &path)?;
            write_topic_id(disk, &path, topic)?;
            self.durable.key = None;
            self.segments.iter().for_each(|segment| segment.suspect());
            self.shared.between_syncs().epochs.replaced_by(&[]);
            self.store_epochs(self.log_end_offset)?;
        }
        Ok(())
    }

    /// Restores the producer state once that is possible, and seals a faulty active segment. Blocks.
    pub fn prepare_repair(&mut self, now: Now) -> Result<(), LogError> {
        self.check_alive()?;
        if self.lacks_producer_state && can_replay(&self.shared.dir, &self.segments)? {
            self.restore_producers_at(self.log_end_offset, None, now)?;
            self.publish();
        }
        let active = Arc::clone(&self.active.segment);
        let is_faulty = active.traits().is_suspect || !active.findings().is_empty();
        if !is_faulty && (self.lacks_producer_state || !active.needs_repair()) {
            return Ok(());
        }
        if !active.is_empty() {
            return self.roll(now);
        }
        self.change_files(|log| log.renew_empty_segment(now))
    }

    /// Marks the whole log as dirty. Seals the active segment if it has records that the leader had compacted.
    pub fn restart_compaction(&mut self, now: Now) -> Result<(), LogError> {
        self.check_alive()?;
        self.compacted_end = 0;
        let (segment, mut records) = (&self.active.segment, 0);
        for found in segment.scan(0, segment.len())? {
            records += i64::from(found.inspect_err(|error| segment.note_error(error))?.header.count);
        }
        if segment.base_offset() + records < self.log_end_offset { self.roll(now) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use crate::batch::BatchBuilder;
    use crate::compress::Compression;
    use crate::disk::fault::FaultDisk;
    use crate::epochs::LeaderEpoch;
    use crate::files::FileCache;
    use crate::log::{LogCheckpoint, LogConfig, LogEnv, LogWriter};
    use crate::producers::AppendOrigin;
    use std::sync::Arc;

    #[test]
    fn recovery_notices_a_raised_epoch_in_the_last_batch_of_a_closed_segment() {
        let (disk, now) = (Arc::new(FaultDisk::new(1)), super::Now::default());
        let open = || {
            let env = LogEnv { files: Arc::new(FileCache::new(disk.clone(), 8)), disk: disk.clone() };
            LogWriter::open(env, "/t-0".into(), LogConfig::default(), LogCheckpoint::default(), now).unwrap()
        };
        let mut log = open();
        for offset in 0..3 {
            let mut batch = BatchBuilder::new(Compression::NONE);
            batch.push(0, None, None, &[]);
            log.append(&mut batch.finish().unwrap(), AppendOrigin::Client, LeaderEpoch(1), now).unwrap();
            if offset == 1 {
                log.roll(now).unwrap();
            }
        }
        drop(log);
        assert!(!open().view().needs_repair());
        disk.damage("/t-0/00000000000000000000.log".as_ref(), |file| {
            let second = file.len() / 2;
            file[second + 13] ^= 1;
        });
        assert!(open().view().needs_repair());
    }
}
