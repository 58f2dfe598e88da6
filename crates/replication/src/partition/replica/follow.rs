//! Replicates a leader's log as a follower: appends its records, and adopts its offsets.
//!
//! A response is applied only in the leader epoch of its request, and only if the log still ends at the fetch offset. A
//! delayed response could otherwise truncate acknowledged records, or leave a gap.

use super::{Inner, Replica};
use crate::partition::changes::WakeUps;
use bytes::Bytes;
use common::metrics::TopicCount;
use common::types::{ErrorCode, LeaderEpoch, Now, Offset};
use metadata::change::LogEnd;
use std::ops::Range;
use std::sync::atomic::Ordering;

/// The leader's offsets in a fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderOffsets {
    pub high_watermark: Offset,
    pub log_start: Offset,
}

/// The position of the next fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    pub offset: Offset,
    /// The leader epoch of the last record, or -1 without records.
    pub last_epoch: LeaderEpoch,
    /// The log start offset to send. Never above the checkpointed one: the leader takes records for deleted once all
    /// replicas have reported it, and a crash must not undo that.
    pub log_start: Offset,
    /// The records below `offset` may be acknowledged. A fetch at `offset` acknowledges them, and must wait for this.
    pub may_acknowledge: bool,
    /// A stream may acknowledge the records below this offset meanwhile.
    pub promised_end: Offset,
    /// The checkpoint has the log start.
    pub is_log_start_checkpointed: bool,
}

/// The position of a fetch, to check that its response still applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchedAt {
    pub epoch: LeaderEpoch,
    pub offset: Offset,
}

impl Replica {
    /// The position of the next fetch from the leader of `epoch`. Without space for records there is none: the leader
    /// would take the replica back into the ISR, and wait for it with the next record.
    pub fn position(&self, epoch: LeaderEpoch) -> Result<FetchPosition, ErrorCode> {
        self.check_dir()?;
        if !self.has_space() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let inner = self.inner.lock();
        inner.state.check_follower(epoch)?;
        if self.health.has_unclaimed_tail() {
            if self.lost_tail().is_some() {
                // A fetch would acknowledge the missing records.
                return Err(ErrorCode::KafkaStorageError);
            }
            self.health.settle_tail();
        }
        let extent = inner.state.extent();
        let log_start = extent.log_start;
        let offset = extent.log_end;
        let last_epoch = (offset > log_start).then(|| inner.log.epochs().epoch_at(offset - 1)).flatten();
        let may_acknowledge = extent.promised_end >= offset && !inner.has_unsynced_copy();
        let written = inner.durability.checkpointed_log_start();
        let last_epoch = last_epoch.unwrap_or(LeaderEpoch::NONE);
        let is_log_start_checkpointed = written >= log_start;
        Ok(FetchPosition {
            offset,
            last_epoch,
            log_start: log_start.min(written),
            may_acknowledge,
            promised_end: extent.promised_end,
            is_log_start_checkpointed,
        })
    }

    /// The end of the log, for an election that compares replicas. A lost tail counts as far as it is known to be
    /// committed: no other replica needs to have the rest.
    pub(in crate::partition) fn end_for_election(&self) -> LogEnd {
        let inner = self.inner.lock();
        let committed = |tail: Range<Offset>| tail.start.max(inner.state.high_watermark());
        let offset = self.lost_tail().map_or(inner.log.log_end_offset(), committed);
        LogEnd { last_epoch: inner.log.epochs().epoch_at(offset - 1), offset }
    }

    /// The end of the records in common with the last leader, if this log has a later epoch within that leader's log.
    /// Records of that epoch were never committed, and must not outrank the last leader's.
    pub(in crate::partition) fn divergence_from(&self, last_leader: LogEnd) -> Option<LogEnd> {
        let view = self.reader.view();
        let (epoch, offset) = view.end_offset_for_epoch(last_leader.last_epoch?)?;
        (offset < last_leader.offset.min(view.log_end_offset))
            .then_some(LogEnd { last_epoch: Some(epoch), offset })
    }

    pub(in crate::partition) fn has_cut_intact_batches(&self) -> bool {
        self.inner.lock().log.has_cut_intact_batches()
    }

    /// The checkpoint has this log start. A truncation since then may have lowered it.
    pub(in crate::partition) fn log_start_checkpointed(&self, log_start: Offset) {
        let mut inner = self.inner.lock();
        let log_start = log_start.min(inner.log.log_start_offset());
        inner.durability.log_start_checkpointed(log_start);
    }

    /// Appends the leader's batches unchanged, and applies its offsets. Returns the log end. Fails with
    /// POSITION_OUT_OF_RANGE if the log has to be copied again.
    pub(crate) fn append_fetched(
        &self,
        fetched_at: FetchedAt,
        records: &Bytes,
        leader: LeaderOffsets,
        now: Now,
    ) -> Result<Offset, ErrorCode> {
        self.append_streamed(fetched_at, records, leader, now, &mut WakeUps::default())
    }

    /// Like [`Replica::append_fetched`], but leaves it to the caller to wake the committer.
    pub(crate) fn append_streamed(
        &self,
        fetched_at: FetchedAt,
        records: &Bytes,
        leader: LeaderOffsets,
        now: Now,
        wake_ups: &mut WakeUps,
    ) -> Result<Offset, ErrorCode> {
        self.check_dir()?;
        let mut inner = self.inner.lock();
        inner.check_position(fetched_at)?;
        if !inner.state.matches_leader() {
            self.check_copy_continues(&inner)?;
        }
        self.health.set_conflict(None);
        if !records.is_empty() {
            self.topic.add(TopicCount::ReplicationBytesIn, records.len() as u64);
            let inherited = inner.log.inherit_purged_end(records, leader.high_watermark);
            inherited.map_err(|error| self.storage_error(&mut inner, &error))?;
            let appended = inner.log.append_as_follower(records, now);
            // An in-sync replica must know all producers that may retry.
            if !inner.state.is_in_sync(self.me) || inner.is_read_only() {
                inner.log.forget_historic_producers(now.wall);
            }
            // After an error, the batches before it remain, and the next fetch continues after them.
            if inner.log.log_end_offset() > fetched_at.offset {
                inner.durability.appended(records.len() as u64, now);
            }
            let moved = self.note_extent(&mut inner);
            if let Err(error) = appended {
                self.publish(&mut inner, moved);
                return Err(self.rejection(&mut inner, error).code);
            }
        }
        let (is_blank, log_end) = (inner.state.is_blank(), inner.log.log_end_offset());
        inner.durability.note_copy(is_blank, log_end >= leader.high_watermark, log_end);
        if is_blank {
            self.request_commit_if_due(&mut inner, &self.settings.load());
        }
        self.apply_leader_offsets(&mut inner, fetched_at.epoch, leader)?;
        wake_ups.merge(inner.unlock());
        Ok(log_end)
    }

    /// An unfinished copy of a compacted log lacks values whose replacements it has yet to fetch. After an unclean
    /// election, the leader may have these values instead.
    fn check_copy_continues(&self, inner: &Inner) -> Result<(), ErrorCode> {
        let may_lack_keys = self.had_unclean_election.load(Ordering::Relaxed)
            && inner.lacks_replaced_records(inner.log.log_end_offset());
        if may_lack_keys && !inner.state.is_eligible() { Err(ErrorCode::PositionOutOfRange) } else { Ok(()) }
    }

    /// The offset to which this follower refuses to truncate its log, although its leader demands it. Does not lock the
    /// log.
    pub fn conflict(&self) -> Option<Offset> {
        self.health.conflict().filter(|_| self.published_offsets().follows)
    }

    fn apply_leader_offsets(
        &self,
        inner: &mut Inner,
        epoch: LeaderEpoch,
        leader: LeaderOffsets,
    ) -> Result<(), ErrorCode> {
        let moved = inner.state.apply_leader_high_watermark(leader.high_watermark);
        self.publish(inner, moved);
        if leader.log_start > inner.log.log_start_offset() {
            self.adopt_leader_start(inner, epoch, leader.log_start)?;
        }
        Ok(())
    }

    /// A leader rejects fetches that name a later epoch than its own, so such damage would stop replication. Blocks.
    pub fn check_last_epoch(&self, rejected: FetchedAt) -> Result<(), ErrorCode> {
        let mut inner = self.inner.lock();
        inner.check_position(rejected)?;
        inner.log.check_last_epoch(rejected.epoch).map_err(|error| self.storage_error(&mut inner, &error))
    }

    /// Like [`Self::check_last_epoch`], before an election. Returns the offsets of the damaged batch, unless they are
    /// known to be committed. Blocks.
    pub(in crate::partition) fn tail_with_epoch_after(&self, current: LeaderEpoch) -> Option<Range<Offset>> {
        let mut inner = self.inner.lock();
        let (epoch, start) = inner.log.epochs().latest().map(|last| (last.epoch, last.start_offset))?;
        inner.log.check_last_epoch(current).map_err(|error| self.storage_error(&mut inner, &error)).ok()?;
        let is_damaged = inner.log.epochs().epoch_at(start) != Some(epoch);
        (is_damaged && start >= inner.state.high_watermark()).then(|| start..inner.log.log_end_offset())
    }
}

impl Inner {
    pub(super) fn has_unsynced_copy(&self) -> bool {
        self.state.is_blank() && self.log.durable_end_offset() < self.durability.copied_end()
    }

    /// Whether the records below `end` lack some that compaction has removed because of later ones.
    pub(super) fn lacks_replaced_records(&self, end: Offset) -> bool {
        let (log, high_watermark) = (&self.log, self.state.high_watermark());
        let is_compacted = log.config().compact || log.compacted_end() > 0;
        is_compacted && log.log_start_offset() < end && end < log.cleaner_end(high_watermark)
    }

    pub(super) fn check_position(&self, fetched_at: FetchedAt) -> Result<(), ErrorCode> {
        self.state.check_follower(fetched_at.epoch)?;
        let is_there = self.log.log_end_offset() == fetched_at.offset;
        if is_there { Ok(()) } else { Err(ErrorCode::OffsetOutOfRange) }
    }
}
