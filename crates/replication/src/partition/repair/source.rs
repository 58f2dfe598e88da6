//! Another replica as the source of a repair.

use super::attempt::{Attempt, RepairError};
use common::types::{BrokerId, Offset};
use futures_util::future::BoxFuture;
use peer::{RepairRange, RepairRefusal, RepairRequest, RepairResponse};
use std::ops::Range;
use storage::batch::{RawBatch, batches};
use storage::log::StoredRange;

pub(super) trait Peers: Send + Sync {
    fn read(&self, from: BrokerId, request: RepairRequest) -> BoxFuture<'_, RepairResponse>;
}

pub(super) struct PeerLog<'a> {
    attempt: &'a Attempt,
    pub broker: BrokerId,
    /// No better peer can exist.
    pub is_last_resort: bool,
    /// A read has omitted records that cannot be verified. They may be the last copy, so they do not count as lost.
    pub has_unverified: bool,
    /// The last response and the offset of its request, so that a probe is not downloaded again.
    last: Option<(Offset, RepairRange)>,
}

impl<'a> PeerLog<'a> {
    pub fn new(attempt: &'a Attempt, broker: BrokerId, is_last_resort: bool) -> PeerLog<'a> {
        PeerLog { attempt, broker, is_last_resort, has_unverified: false, last: None }
    }

    /// The offsets of the peer's log, as of the last read.
    pub fn log(&self) -> Range<Offset> {
        self.last.as_ref().map_or(0..0, |(_, range)| range.log.clone())
    }

    /// The beginning of `offsets`. Records of a diverged log count as missing.
    pub async fn read(&mut self, offsets: Range<Offset>) -> Result<StoredRange, RepairError> {
        let range = self.fetch(offsets.clone()).await?;
        let is_usable = match self.is_same_log(&range) {
            _ if !range.is_intact => false,
            Some(is_same) => is_same,
            None if !self.is_last_resort => return Err(RepairError::Unsuitable(self.broker)),
            // Committed records are the same in all logs, unless an unclean election has replaced them. A part of
            // the offsets is not enough: its epoch would seem to confirm the rest.
            None => {
                self.has_unverified |= offsets.end > range.decided_end;
                !self.has_unverified
            }
        };
        if !range.is_intact || !is_usable {
            return Ok(StoredRange { end: range.end, batches: None });
        }
        let found = verified(&range, offsets.start).ok_or(RepairError::Unavailable(self.broker))?;
        Ok(StoredRange { end: range.end, batches: Some(found) })
    }

    /// `None` if this log may have lost the part of its epoch history that would decide it.
    fn is_same_log(&self, range: &RepairRange) -> Option<bool> {
        let replica = &self.attempt.replica;
        let own_epoch = replica.reader().view().epochs.epoch_at(range.end - 1);
        let is_peer_in_sync = range.in_sync_epoch == Some(replica.published_offsets().leader_epoch);
        match own_epoch {
            None => is_peer_in_sync.then_some(true),
            Some(_) if own_epoch == range.last_epoch => Some(true),
            // This log may be the one that has diverged.
            Some(_) if !replica.is_in_sync() => Some(false),
            // The logs in the ISR do not diverge.
            Some(_) if is_peer_in_sync => Some(true),
            Some(_) => (range.last_epoch < own_epoch).then_some(false),
        }
    }

    /// Removes the aborted batches of the last read that this replica's compaction has forgotten. They would become
    /// visible without their markers and index entries.
    pub(crate) async fn drop_forgotten(
        &self,
        found: &mut Vec<RawBatch>,
        compacted_end: Offset,
    ) -> Result<(), RepairError> {
        let Some((from, range)) = &self.last else { return Ok(()) };
        let is_undecided = |batch: &RawBatch| {
            batch.header.attributes.is_transactional()
                && (range.decided_end..compacted_end).contains(&batch.header.base_offset)
        };
        if found.iter().any(is_undecided) {
            return Err(RepairError::Unavailable(self.broker));
        }
        if !range.aborted.is_empty() {
            let offsets = *from..range.end;
            let known =
                self.attempt.blocking(move |replica| replica.reader().view().known_aborted(&offsets)).await;
            found.retain(|RawBatch { header, .. }| {
                !range.aborted.contains(&header.base_offset) || known.iter().any(|txn| txn.includes(header))
            });
        }
        Ok(())
    }

    async fn fetch(&mut self, offsets: Range<Offset>) -> Result<RepairRange, RepairError> {
        let Range { start, end } = offsets;
        if let Some((_, range)) =
            self.last.as_ref().filter(|(from, range)| *from == start && range.end <= end)
        {
            return Ok(range.clone());
        }
        let request = RepairRequest { partition: self.attempt.replica.id(), offsets };
        let range = match self.attempt.peers.read(self.broker, request).await {
            Ok(range) if (start + 1..=end).contains(&range.end) => range,
            Ok(_) | Err(RepairRefusal::Offline) => return Err(RepairError::Unavailable(self.broker)),
            Err(RepairRefusal::Inspecting) => return Err(RepairError::Changed),
        };
        self.attempt.table.repairs().state.lock().totals.copied_bytes += range.records.len() as u64;
        // A value from before a compaction round must not be combined with a missing tombstone from after it.
        if self
            .last
            .replace((start, range.clone()))
            .is_some_and(|(_, last)| last.compacted_end != range.compacted_end)
        {
            return Err(RepairError::Changed);
        }
        Ok(range)
    }
}

/// `None` if the batches were damaged in transit.
fn verified(range: &RepairRange, from: Offset) -> Option<Vec<RawBatch>> {
    let found: Vec<RawBatch> = batches(&range.records).collect::<Result<_, _>>().ok()?;
    let is_valid = |batch: &RawBatch| {
        batch.check_crc().is_ok()
            && batch.header.last_offset() >= from
            && batch.header.base_offset < range.end
    };
    let is_ordered = found.is_sorted_by(|a, b| b.header.follows(a.header.next_offset()));
    (is_ordered && found.iter().all(is_valid)).then_some(found)
}
