//! The leader of a mirrored partition appends the batches of another cluster at their own offsets.
//!
//! It stamps them with its own leader epoch, which the CRC does not cover, so replication and clients see one history
//! of epochs.

use super::{FetchedAt, Inner, Replica};
use bytes::{Bytes, BytesMut};
use common::metrics::TopicCount;
use common::mirror::{MirrorEnd, MirrorPosition, MirrorState};
use common::types::{ErrorCode, LeaderEpoch, Now, Offset, ProducerIdAndEpoch, Wall};
use std::ops::Range;
use std::sync::Arc;
use storage::batch::{BatchBuilder, BatchHeader, EndTxn, HEADER_LEN, Outcome, Prepared, TimestampType};
use storage::compress::Compression;

/// A transaction without a marker in this log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer: ProducerIdAndEpoch,
    /// Spans its batches.
    pub offsets: Range<Offset>,
}

impl OpenTransaction {
    pub fn includes(&self, batch: &BatchHeader) -> bool {
        batch.producer_id == self.producer.id
            && !batch.attributes.is_control()
            && self.offsets.contains(&batch.last_offset())
    }

    /// A marker for an offset that the source no longer contains.
    pub fn abort_at(&self, offset: Offset, timestamp: i64) -> Result<Prepared, ErrorCode> {
        let abort = EndTxn { outcome: Outcome::Abort, coordinator_epoch: LeaderEpoch(0) };
        let marker = abort.batch(self.producer.id, self.producer.epoch, timestamp);
        let mut marker = marker.map_err(|_| ErrorCode::UnknownServerError)?;
        marker.header.base_offset = offset;
        Ok(marker)
    }
}

impl Replica {
    pub fn is_read_only(&self) -> bool {
        self.inner.lock().is_read_only()
    }

    /// The position of the next fetch from the source. Fails while an append would.
    pub fn mirror_position(&self) -> Result<FetchedAt, ErrorCode> {
        self.check_space().map_err(|rejected| rejected.code)?;
        self.inner.lock().mirror_position()
    }

    /// Appends batches if the log is still at `position`. Verifies their CRCs.
    pub fn append_mirrored(
        self: &Arc<Self>,
        position: FetchedAt,
        batches: &[Prepared],
        now: Now,
    ) -> Result<(), ErrorCode> {
        let records = stamped(batches, position.epoch);
        let mut inner = self.inner.lock();
        inner.check_mirror_position(position)?;
        let (appended, bytes) = (inner.log.append_as_follower(&records, now), records.len() as u64);
        inner.log.forget_historic_producers(now.wall);
        // After an error, the batches before it remain.
        inner.durability.appended(bytes, now);
        self.log_changed(&mut inner);
        appended.map_err(|error| self.rejection(&mut inner, error).code)?;
        self.topic
            .add(TopicCount::RecordsIn, batches.iter().map(|batch| batch.header.count.max(0) as u64).sum());
        self.topic.add(TopicCount::BytesIn, bytes);
        self.traffic.produced(bytes);
        Ok(())
    }

    /// Advances the log to `end`, across records that the source has deleted. The markers of open transactions may be
    /// among them, so these transactions are aborted: a later marker of the same producer must not commit them.
    pub fn skip_lost(self: &Arc<Self>, position: FetchedAt, end: Offset, now: Now) -> Result<(), ErrorCode> {
        let (open, time) = (self.undecided_transactions(), now.wall.unix_ms());
        let mut batches = open.iter().map(|it| it.abort_at(end, time)).collect::<Result<Vec<_>, _>>()?;
        let mut empty =
            BatchBuilder::new(Compression::NONE).finish().map_err(|_| ErrorCode::UnknownServerError)?;
        empty.header.last_offset_delta = 0;
        empty.set_max_timestamp(TimestampType::CreateTime, time);
        batches.push(empty);
        batches.truncate((end - position.offset) as usize);
        batches.iter_mut().rev().zip(1..).for_each(|(batch, nth)| batch.header.base_offset = end - nth);
        self.append_mirrored(position, &batches, now)
    }

    /// The header of the batch that ends at `end`, if it is on this disk. Blocks.
    pub fn header_before(&self, end: Offset) -> Result<Option<BatchHeader>, ErrorCode> {
        if end <= self.local_log_start() { Ok(None) } else { self.first_header(end - 1, end) }
    }

    pub fn undecided_transactions(&self) -> Vec<OpenTransaction> {
        let inner = self.inner.lock();
        let open = inner.log.producers().in_transaction().filter_map(|(id, state)| {
            let end = state.last_batch().map_or(inner.log.log_end_offset(), |last| last.last_offset + 1);
            let producer = ProducerIdAndEpoch { id, epoch: state.epoch };
            Some(OpenTransaction { producer, offsets: state.txn_first_offset?..end })
        });
        open.collect()
    }

    /// The time of the last append, by this broker's clock. Blocks.
    pub fn last_written(&self) -> Option<Wall> {
        self.reader.view().last_written()
    }

    /// Whether the cleaner has passed records that the log still spans, in either tier.
    pub fn has_compacted_records(&self) -> bool {
        let remote =
            self.tiering().remote_log().and_then(|log| log.view().ok()).map_or(0, |it| it.head.compacted_end);
        let local = self.inner.lock().log.compacted_end();
        local.max(remote) > self.published_offsets().log_start
    }

    /// The first offset that `retention.ms` does not let this log delete at `now`. Remote segments count whole:
    /// the leader has deleted the expired ones. Blocks.
    pub fn retained_from(&self, now: Wall) -> Option<Offset> {
        let (settings, offsets) = (self.settings.load(), self.published_offsets());
        let local_limit = settings.log.retention_ms.filter(|_| settings.log.delete);
        let limit = settings.tier.as_ref().map_or(local_limit, |tier| tier.retention_ms);
        let Some(limit) = limit.filter(|_| self.local_log_start() <= offsets.log_start) else {
            return Some(offsets.log_start);
        };
        self.retained_start.find(self, now.unix_ms().saturating_sub_unsigned(limit).max(0))
    }

    /// The local part of the position.
    pub fn describe_for_mirror(&self) -> MirrorPosition {
        let size = self.size()
            + self.tiering().remote_bytes(self.published_offsets().log_start, self.local_log_start());
        let is_compacted = self.has_compacted_records();
        let inner = self.inner.lock();
        let (offsets, producers) = (inner.offsets(), || inner.log.producers().iter());
        let markers = producers().filter(|(_, state)| state.last_batch().is_none());
        // The high watermark of an empty log proves nothing about its followers.
        let is_start_shared =
            offsets.log_start < offsets.log_end || offsets.low_watermark == offsets.log_start;
        MirrorPosition {
            leader_epoch: offsets.leader_epoch,
            start: offsets.log_start,
            end: offsets.high_watermark,
            is_replicated: offsets.high_watermark == offsets.log_end && is_start_shared,
            last_marker_at: markers.map(|(_, state)| state.last_timestamp).max().unwrap_or(-1),
            open_transactions: producers()
                .filter_map(|(id, state)| Some((id, state.txn_first_offset?)))
                .collect(),
            epochs: inner
                .log
                .epochs()
                .entries()
                .iter()
                .map(|entry| (entry.epoch, entry.start_offset))
                .collect(),
            size,
            is_compacted,
            ..MirrorPosition::default()
        }
    }
}

impl Inner {
    fn mirror_state(&self) -> Option<MirrorState> {
        self.state.assignment().mirror.as_ref().map(|mirror| mirror.0)
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.mirror_state().is_some_and(|state| !state.is_writable())
    }

    pub(super) fn promotion(&self) -> Option<(MirrorEnd, LeaderEpoch)> {
        self.state.assignment().mirror.as_ref()?.1.promotion
    }

    pub(super) fn mirror_position(&self) -> Result<FetchedAt, ErrorCode> {
        if !self.state.leads() || self.mirror_state() != Some(MirrorState::Following) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        self.state.check_in_sync()?;
        Ok(FetchedAt { epoch: self.state.assignment().leader_epoch, offset: self.log.log_end_offset() })
    }

    pub(super) fn check_mirror_position(&self, expected: FetchedAt) -> Result<(), ErrorCode> {
        if self.mirror_position()? == expected { Ok(()) } else { Err(ErrorCode::FencedLeaderEpoch) }
    }

    /// The response to a marker of this cluster if it must not be written. The transaction has no records here, unless
    /// a failback has begun that can still be cancelled.
    pub(super) fn marker_in_mirror(&self) -> Option<Result<(Offset, LeaderEpoch), ErrorCode>> {
        match self.mirror_state().filter(|state| !state.is_writable())? {
            MirrorState::Rejoining => Some(Err(ErrorCode::NotLeaderOrFollower)),
            _ => Some(Ok((self.state.high_watermark(), self.state.assignment().leader_epoch))),
        }
    }

    /// Recovery and replication bring the source's producers back, so every new role repeats this.
    pub(super) fn forget_mirrored_producers(&mut self) {
        if let Some((end, _)) = self.promotion() {
            self.log.forget_foreign_producers(end.offset, end.last_marker_at);
        }
    }
}

fn stamped(batches: &[Prepared], partition_leader_epoch: LeaderEpoch) -> Bytes {
    let mut records = BytesMut::with_capacity(batches.iter().map(Prepared::size).sum());
    for Prepared { header, body } in batches {
        let head: [u8; HEADER_LEN] = BatchHeader { partition_leader_epoch, ..*header }.encode();
        records.extend_from_slice(&head);
        records.extend_from_slice(body);
    }
    records.freeze()
}
