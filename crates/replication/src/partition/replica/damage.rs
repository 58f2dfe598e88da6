//! The replica's side of checks and repairs (`partition::repair`), as their target and as their source.

use super::deletion::{DeletionReason, LogDeletion};
use super::{FetchedAt, LogFault, Replica};
use crate::partition::changes::BackgroundTask;
use bytes::Bytes;
use common::types::{ErrorCode, LeaderEpoch, Offset};
use peer::{RepairRange, RepairRefusal, RepairResponse};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use storage::batch::RawBatch;
use storage::log::{
    LogCheck, LogError, LogView, LogWriter, ReadError, SegmentRewrite, StoredRange, WrongEpochs,
};

impl Replica {
    /// Checks the files from the segment with the offset `from` on.
    pub fn check(&self, from: Offset) -> LogCheck {
        self.reader.check(from)
    }

    /// Lets the batches overrule the leader epoch history. Returns whether it has changed. Blocks.
    pub fn correct_epochs(&self, wrong: &WrongEpochs) -> Result<bool, ErrorCode> {
        if wrong.is_empty() {
            return Ok(false);
        }
        self.check_dir()?;
        let mut inner = self.inner.lock();
        if inner.state.has_resigned() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        inner.log.correct_epochs(wrong).map_err(|error| self.storage_error(&mut inner, &error))
    }

    /// Corrects the history if only it disagrees with a replica whose records before `end` have `epoch`. Returns
    /// whether it has changed. Blocks.
    pub(in crate::partition) fn check_epoch(
        &self,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<bool, ErrorCode> {
        self.correct_epochs(&self.reader.check_epoch(epoch, end).map_err(|error| self.read_error(&error))?)
    }

    /// The present segments, from which a walk plans its checks.
    pub fn log_view(&self) -> Arc<LogView> {
        self.reader.view()
    }

    /// See [`LogWriter::has_transactions`]. Blocks.
    pub fn has_transactions(&self) -> bool {
        self.inner.lock().log.has_transactions()
    }

    pub fn needs_repair(&self) -> bool {
        self.reader.view().needs_repair()
    }

    /// The current faults, with their errors. Does not lock the log.
    pub fn faults(&self) -> Vec<(LogFault, String)> {
        if !self.is_compacted() {
            self.health.set_fault(LogFault::Compaction, None);
        }
        self.health.faults()
    }

    /// `None` ends the fault.
    pub(in crate::partition) fn set_fault(&self, fault: LogFault, error: Option<String>) {
        if error.is_some() {
            self.marker.mark_dirty(BackgroundTask::ProblemCheck);
        }
        self.health.set_fault(fault, error);
    }

    /// The damaged range at the end of the log.
    pub fn lost_tail(&self) -> Option<Range<Offset>> {
        self.reader.view().lost_tail()
    }

    /// Whether recovery has found a lost tail. Even after its repair, later records may be missing.
    pub fn had_lost_tail(&self) -> bool {
        self.health.had_lost_tail()
    }

    /// The offsets that cannot be read.
    pub fn damaged_ranges(&self) -> Vec<Range<Offset>> {
        let view = self.reader.view();
        let ranges = view.damaged_ranges().into_iter().map(|damaged| damaged.offsets);
        let kept = ranges.map(|range| range.start.max(view.log_start_offset)..range.end);
        kept.filter(|range| !range.is_empty()).collect()
    }

    /// Clients retry after this error. Unlike OFFSET_OUT_OF_RANGE, it does not make consumers reset their position.
    pub(super) fn block_client(&self) -> ErrorCode {
        self.health.note_blocked_client();
        ErrorCode::KafkaStorageError
    }

    /// Whether damage has failed a request since the last call, or blocks all appends.
    pub(in crate::partition) fn take_blocked_client(&self) -> bool {
        self.health.take_blocked_client() || self.inner.lock().log.lacks_producer_state()
    }

    /// The lost tail that recovery has found, if nobody relies on this replica to have its records.
    pub(in crate::partition) fn droppable_tail(&self) -> Option<(FetchedAt, Range<Offset>)> {
        let inner = self.inner.lock();
        let assignment = inner.state.assignment();
        let is_eligible = assignment.isr.contains(&self.me) || assignment.elr.contains(&self.me);
        if is_eligible || !inner.state.follows() || !self.health.has_unclaimed_tail() {
            return None;
        }
        let tail = self.lost_tail()?;
        Some((FetchedAt { epoch: assignment.leader_epoch, offset: tail.end }, tail))
    }

    /// The end of the last compaction round. `None` unless the log is compacted, or once was.
    pub(in crate::partition) fn compacted_end(&self) -> Option<Offset> {
        Some(self.inner.lock().log.compacted_end()).filter(|end| *end > 0 || self.is_compacted())
    }

    /// The producer id and first offset of each transaction that is known to be open.
    pub(in crate::partition) fn open_transactions(&self) -> Vec<(i64, Offset)> {
        let log = &self.inner.lock().log;
        let known = log.producers().in_transaction().filter(|_| !log.lacks_producer_state());
        known.filter_map(|(id, state)| Some((id, state.txn_first_offset?))).collect()
    }

    /// See [`storage::log::LogReader::transactions_in_doubt`]. Blocks.
    pub fn transactions_in_doubt(&self) -> Result<Vec<(i64, Range<Offset>)>, LogError> {
        self.reader.transactions_in_doubt(&self.open_transactions())
    }

    /// Changes the log unless it is closed or about to switch to a copy. Blocks.
    pub(in crate::partition) fn change_for_repair(
        &self,
        change: &mut dyn FnMut(&mut LogWriter) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        let Ok(mut inner) = self.lock_for(LogDeletion::in_any_epoch(DeletionReason::AcceptedLoss)) else {
            return Err(io::Error::other("the replica is being moved or closed").into());
        };
        let changed = change(&mut inner.log);
        if inner.log.has_failed() {
            self.resign(&mut inner);
        }
        // A restored producer state does not know which markers are committed.
        self.note_extent(&mut inner);
        self.publish(&mut inner, true);
        changed
    }

    /// Blocks.
    pub(in crate::partition) fn begin_rewrite(
        &self,
        segment: Range<Offset>,
    ) -> Result<Option<SegmentRewrite>, LogError> {
        let view = self.reader.view();
        self.check_space_for_copy(view.size_from(segment.start).saturating_sub(view.size_from(segment.end)))?;
        self.reader.rewrite(segment, self.settings.load().log.clone())
    }

    /// A repair must not use up the space of other partitions.
    pub(in crate::partition) fn check_space_for_copy(&self, bytes: u64) -> io::Result<()> {
        let dir = self.dir.load();
        if dir.space().is_low() || dir.space().left() < bytes {
            return Err(io::Error::other("the disk is too full for a new copy of the segment"));
        }
        Ok(())
    }

    /// Reads the beginning of `wanted` for another replica, in any role. Blocks.
    pub fn read_for_repair(&self, wanted: Range<Offset>) -> RepairResponse {
        self.check_dir().map_err(|_| RepairRefusal::Offline)?;
        let (offsets, view) = (self.published_offsets(), self.reader.view());
        let compaction_mark = self.inner.lock().log.compaction_mark();
        let log = view.log_start_offset..view.log_end_offset;
        let local_start = view.local_log_start_offset();
        let StoredRange { end, batches } = match wanted.start {
            start if start < local_start => StoredRange { end: local_start.min(wanted.end), batches: None },
            start if start >= log.end.min(wanted.end) => StoredRange { end: wanted.end, batches: None },
            start => {
                self.reader.read_stored(start..wanted.end.min(log.end)).map_err(|error| match error {
                    ReadError::Io(_) => RepairRefusal::Offline,
                    _ => RepairRefusal::Inspecting,
                })?
            }
        };
        let found = batches.as_deref().unwrap_or_default();
        let aborted = self.aborted_batches(found, wanted.start..end);
        let in_sync_epoch = self.is_in_sync().then_some(offsets.leader_epoch);
        // Otherwise a truncation or a compaction round may have come between the batches and the facts about them.
        if self.reader.has_changed_files(&view)
            || self.published_offsets().leader_epoch != offsets.leader_epoch
        {
            return Err(RepairRefusal::Inspecting);
        }
        Ok(RepairRange {
            end,
            is_intact: batches.is_some(),
            last_epoch: view.epochs.epoch_at(end.saturating_sub(1)),
            in_sync_epoch,
            log,
            compacted_end: compaction_mark,
            decided_end: if aborted.is_some() { offsets.last_stable } else { 0 },
            aborted: aborted.unwrap_or_default(),
            records: Bytes::from(found.iter().map(|batch| &batch.bytes[..]).collect::<Vec<_>>().concat()),
        })
    }

    /// The base offsets of the aborted batches. `None` if damage hides them.
    fn aborted_batches(&self, batches: &[RawBatch], offsets: Range<Offset>) -> Option<Vec<Offset>> {
        let aborted = self.reader.aborted_transactions(offsets.start, offsets.end).ok()?;
        let data = batches.iter().map(|batch| &batch.header).filter(|header| !header.attributes.is_control());
        Some(
            data.filter(|header| aborted.iter().any(|txn| txn.includes(header)))
                .map(|header| header.base_offset)
                .collect(),
        )
    }
}
