//! Truncation of a follower's log where it diverges from the leader's. A crash between any two steps is safe.
//!
//! ```text
//!   keep committed batches ─► lower the checkpointed recovery point ─► truncate ─► rewrite the checkpoints ─► append
//! ```
//! Checkpointed offsets beyond the truncated log would apply to the records appended there next: a recovery point would
//! skip their recovery before they are synced, a high watermark would show them uncommitted, and a log start would hide
//! them.

use super::checkpoint;
use super::data_loss::DataLoss;
use super::replica::{FetchedAt, Replica, Truncation};
use super::state::Assignment;
use super::table::PartitionTable;
use common::types::{ErrorCode, LeaderEpoch, Now, Offset};
use std::sync::Arc;
use storage::checkpoint::OffsetFile;

/// Truncates a follower's log to the end of `epoch`, where the leader reported that it diverges. Returns the log end.
/// If the follower does not have that epoch, finding the last common one takes several fetches. A compacted log
/// may have to start again, like [`recopy`]. Fails with POLICY_VIOLATION in a [conflict](Replica::conflict). Blocks.
pub(crate) fn truncate_by_epoch(
    table: &PartitionTable,
    replica: &Replica,
    asked: FetchedAt,
    epoch: LeaderEpoch,
    end: Offset,
    now: Now,
) -> Result<Offset, ErrorCode> {
    replica.check_epoch(epoch, end)?;
    let cut = replica.plan_divergence(asked, epoch, end)?;
    if matches!(cut, Truncation::DivergedCompacted(_)) {
        check_blank(table, replica, asked)?;
    }
    tracing::info!(partition = %replica.name(), diverging = ?(epoch.0, end), "the leader's log diverges");
    truncate(table, replica, asked, cut, now)
}

/// Drops all records of a follower, whose log restarts at `offset`: the leader's log starts beyond its end. Blocks.
pub(crate) fn restart_at(
    table: &PartitionTable,
    replica: &Replica,
    asked: FetchedAt,
    offset: Offset,
    now: Now,
) -> Result<Offset, ErrorCode> {
    truncate(table, replica, asked, Truncation::RestartAt(offset), now)
}

/// Drops all records of a follower that has missed tombstones, transaction markers or values, so that it copies the
/// leader's log again. Fails until the replica is blank (`recopies`). Blocks.
pub fn recopy(
    table: &PartitionTable,
    replica: &Replica,
    asked: FetchedAt,
    now: Now,
) -> Result<Offset, ErrorCode> {
    check_blank(table, replica, asked)?;
    tracing::info!(partition = %replica.name(), log_end = asked.offset,
        "this replica may lack records that compaction has removed; copying the log again");
    truncate(table, replica, asked, Truncation::Recopy, now)
}

/// Asks the controller to make the replica blank, unless it is.
fn check_blank(table: &PartitionTable, replica: &Replica, asked: FetchedAt) -> Result<(), ErrorCode> {
    if replica.is_blank() {
        return Ok(());
    }
    table.recopies.add(replica.id(), asked.epoch);
    Err(ErrorCode::PositionOutOfRange)
}

/// Drops the damaged end of a follower's log, from `offset` on, so that it is fetched again. Blocks.
pub(super) fn drop_lost_tail(
    table: &PartitionTable,
    replica: &Replica,
    position: FetchedAt,
    offset: Offset,
    now: Now,
) -> Result<Offset, ErrorCode> {
    truncate(table, replica, position, Truncation::LostTail(offset), now)
}

/// Discards the records that a failback has given up, before the replica takes its `next` role. Each replica does so
/// by itself, because any of them may lead first. Blocks.
pub(super) fn truncate_for_failback(
    table: &PartitionTable,
    replica: &Arc<Replica>,
    next: &Assignment,
    now: Now,
) -> Result<(), ErrorCode> {
    let truncation = next.mirror.as_ref().and_then(|mirror| mirror.1.truncation);
    let Some((end, first)) =
        truncation.filter(|(_, first)| replica.published_offsets().leader_epoch < *first)
    else {
        return Ok(());
    };
    // The controller has skipped this epoch. Without a leader, nothing is appended in it.
    let epoch = LeaderEpoch(first.0 - 1);
    replica.apply_assignment(Assignment { leader: None, leader_epoch: epoch, ..next.clone() }, now);
    let (offset, last_epoch) = (replica.published_offsets().log_end, replica.end_for_election().last_epoch);
    if offset > end && last_epoch.map_or(replica.is_read_only(), |last| last < first) {
        // The plan knows only the leader. Here the discarded records may have replaced older ones.
        let end = if replica.lacks_replaced_records(end) { 0 } else { end };
        tracing::info!(partition = %replica.name(), from = offset, to = end, "truncating the log for a failback");
        truncate(table, replica, FetchedAt { epoch, offset }, Truncation::Failback(end), now)?;
    }
    Ok(())
}

pub(super) fn truncate(
    table: &PartitionTable,
    replica: &Replica,
    asked: FetchedAt,
    cut: Truncation,
    now: Now,
) -> Result<Offset, ErrorCode> {
    let _alone = replica.truncating.lock();
    replica.keep_committed(asked, cut, now)?;
    table.truncated().may_have_changed();
    if !replica.prepare_truncation(asked, cut)? {
        return Ok(replica.published_offsets().log_end);
    }
    let committed = replica.published_offsets().high_watermark;
    // Recovery takes a log that ends below either checkpoint for damaged.
    if replica.marked().high_watermark < committed {
        lower(table, replica, &[OffsetFile::HighWatermark])?;
    }
    lower(table, replica, &[OffsetFile::RecoveryPoint])?;
    let log_end = replica.truncate(asked, cut, now)?;
    let first_lost = match cut {
        Truncation::LostTail(_) | Truncation::Recopy | Truncation::Failback(_) => committed,
        Truncation::DivergedCompacted(offset) => offset,
        // Such a log may have restarted, although the leader has the records below `end`.
        Truncation::ByEpoch { end, .. }
            if replica.tiering().is_tiered() && log_end == replica.published_offsets().log_start =>
        {
            end.min(committed - 1).max(log_end)
        }
        _ => log_end,
    };
    if first_lost < committed {
        tracing::warn!(
            partition = %replica.name(), log_end, high_watermark = committed,
            "the log was truncated below its high watermark: the leader is missing committed records"
        );
        let loss = DataLoss { partition: replica.id(), offsets: first_lost..committed, time: now.wall };
        table.data_losses().record(&replica.dir(), loss);
    }
    // Where committed records are lost, the old high watermark and log start must not apply to the records that replace
    // them.
    let files = if log_end < committed { checkpoint::ALL } else { &[OffsetFile::RecoveryPoint] };
    lower(table, replica, files)?;
    Ok(log_end)
}

/// Takes the log directory offline if its checkpoints cannot be lowered.
fn lower(table: &PartitionTable, replica: &Replica, files: &[OffsetFile]) -> Result<(), ErrorCode> {
    checkpoint::write(table, &replica.dir(), files).map_err(|error| {
        replica.dir().fail(&error);
        ErrorCode::KafkaStorageError
    })
}
