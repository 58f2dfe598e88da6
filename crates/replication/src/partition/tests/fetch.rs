//! Fetches between a follower and its leader, without a network. The response may arrive late, or never.

use super::*;
use crate::partition::replica::{FetchPosition, FetchedAt, FollowerReadResult, LeaderOffsets};
use crate::partition::state::IsrChange;
use crate::partition::truncation;
use storage::batch::{batches, records};

/// A follower's request, and the response to it.
pub(super) struct Answer {
    pub asked: FetchedAt,
    pub sent: Result<Sent, (ErrorCode, Offset)>,
}

pub(super) struct Sent {
    pub marks: LeaderOffsets,
    /// Where the follower's log diverges from the leader's.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    pub records: Bytes,
}

/// A replica on broker `id` that follows a leader.
pub(super) struct Follower<'a> {
    pub id: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub table: &'a PartitionTable,
    pub replica: &'a Arc<Replica>,
}

/// The follower fetches from the leader of `epoch`. Before that it commits its log and writes its log start if it has
/// to. `None` if it does not follow in that epoch.
pub(super) fn ask(
    follower: Follower<'_>,
    leader: &Replica,
    epoch: LeaderEpoch,
    now: Mono,
) -> Option<(Answer, Option<IsrChange>)> {
    let Follower { id: from, broker_epoch, table, replica } = follower;
    let position = replica.position(epoch).ok()?;
    if !position.may_acknowledge {
        super::commit(table);
    }
    if !position.is_log_start_checkpointed {
        checkpoint::write_starts(table, std::slice::from_ref(replica));
    }
    let position = replica.position(epoch).ok()?;
    let wanted = wanted(position, epoch);
    let FetchPosition { log_start, .. } = position;
    let read = FollowerRead { from, broker_epoch, wanted, log_start, max_bytes: 200, ..first_read() };
    let FollowerReadResult { found, isr_change } = leader.read_as_follower(read, now);
    let sent = found.map_err(|code| (code, leader.published_offsets().log_start)).map(|found| {
        let records: Vec<u8> = found.slices.iter().flat_map(|slice| slice.read().unwrap()).collect();
        let marks = LeaderOffsets { high_watermark: found.high_watermark, log_start: found.log_start };
        Sent { marks, diverging: found.diverging_epoch, records: records.into() }
    });
    Some((Answer { asked: FetchedAt { epoch, offset: position.offset }, sent }, isr_change))
}

/// Applies a response on the follower. `None` for an error after which it fetches again.
pub(super) fn act(
    table: &PartitionTable,
    replica: &Arc<Replica>,
    answer: Answer,
    now: Now,
) -> Option<Result<Offset, ErrorCode>> {
    let Answer { asked, sent } = answer;
    match sent {
        Ok(Sent { diverging: Some((epoch, end)), .. }) => {
            Some(truncation::truncate_by_epoch(table, replica, asked, epoch, end, now))
        }
        Ok(Sent { marks, records, .. }) => match replica.append_fetched(asked, &records, marks, now) {
            Err(ErrorCode::PositionOutOfRange) => Some(truncation::recopy(table, replica, asked, now)),
            appended => Some(appended),
        },
        Err((ErrorCode::OffsetOutOfRange, start)) if start > asked.offset || is_empty(replica) => {
            Some(truncation::restart_at(table, replica, asked, start, now))
        }
        Err((ErrorCode::PositionOutOfRange, _)) => Some(truncation::recopy(table, replica, asked, now)),
        Err(_) => None,
    }
}

fn is_empty(replica: &Replica) -> bool {
    let marks = replica.published_offsets();
    marks.log_start == marks.log_end
}

pub(super) fn wanted(position: FetchPosition, epoch: LeaderEpoch) -> ReadPosition {
    ReadPosition { offset: position.offset, current_epoch: epoch, last_epoch: position.last_epoch }
}

/// The offset and value of each record in `bytes`.
pub(super) fn values(bytes: &Bytes) -> Vec<(Offset, String)> {
    let mut found = vec![];
    for batch in batches(bytes) {
        let batch = batch.unwrap();
        for record in &records(&batch, 1 << 20).unwrap() {
            let record = record.unwrap();
            found.push((record.offset, String::from_utf8(record.value.unwrap().to_vec()).unwrap()));
        }
    }
    found
}

/// The offset and value of each record below `below`. Each record must have its own batch.
pub(super) fn log_of(replica: &Replica, below: Offset) -> Vec<(Offset, String)> {
    let mut found = vec![];
    let mut next = replica.published_offsets().log_start;
    while let Some(slice) =
        (next < below).then(|| replica.read_as_coordinator(next, below, 1 << 20).unwrap()).flatten()
    {
        found.extend(values(&slice.read().unwrap().into()));
        next = found.last().map_or(below, |(offset, _)| offset + 1);
    }
    found
}
