//! The log of a coordinator shard on a replica of this broker.

use super::log::ShardLog;
use super::machine::{BatchKind, CoordinatorRecord, Replayed};
use bytes::Bytes;
use common::types::{ErrorCode, LeaderEpoch, Now, Offset};
use futures_util::future::{BoxFuture, FutureExt};
use replication::partition::changes::AwaitedOffset;
use replication::partition::replica::Replica;
use std::sync::Arc;
use storage::batch::{BatchBuilder, EndTxn, Outcome, ProducerFields, RawBatch, batches, records};
use storage::compress::Compression;

/// Bytes per read while loading.
const LOAD_READ_BYTES: u64 = 1 << 20;
/// Limit for the decompressed records of one batch.
const DECOMPRESSED_BATCH_MAX_BYTES: usize = 256 << 20;

/// Appends to a replica, reads it, and waits for its high watermark.
pub struct ReplicaLog(pub Arc<Replica>);

impl ShardLog for ReplicaLog {
    fn append(
        &self,
        records: Vec<CoordinatorRecord>,
        kind: BatchKind,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Offset, ErrorCode> {
        let mut batch = BatchBuilder::new(Compression::NONE);
        let guard = match kind {
            BatchKind::Ordinary => None,
            BatchKind::Transactional(producer, guard) => {
                let fields = ProducerFields { id: producer.id, epoch: producer.epoch, base_sequence: -1 };
                batch = batch.producer(fields).transactional();
                guard
            }
            BatchKind::Marker(marker) => {
                return self.0.append_marker(marker, Some(epoch), now).map(|(end, _)| end);
            }
        };
        for record in &records {
            batch.push(now.wall.unix_ms(), Some(&record.key), record.value.as_deref(), &[]);
        }
        let batch = batch.finish().map_err(|_| ErrorCode::RecordListTooLarge)?;
        self.0.append_as_coordinator(batch, guard, epoch, now)
    }

    fn load(
        &self,
        epoch: LeaderEpoch,
        replay: &mut dyn FnMut(Offset, Replayed),
    ) -> Result<Offset, ErrorCode> {
        let mut next = self.0.published_offsets().log_start;
        loop {
            let marks = self.0.published_offsets();
            if !marks.leads || marks.leader_epoch != epoch {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            if next >= marks.log_end {
                return Ok(next);
            }
            next = self.replay_chunk(next, marks.log_end, replay)?;
        }
    }

    fn is_committed(&self, end: Offset, epoch: LeaderEpoch) -> bool {
        self.0.published_offsets().outcome(AwaitedOffset::HighWatermark, end, epoch) == Some(Ok(()))
    }

    fn committed(&self, end: Offset, epoch: LeaderEpoch) -> BoxFuture<'static, Result<(), ErrorCode>> {
        self.0.published().clone().wait_for_commit(end, epoch).boxed()
    }
}

impl ReplicaLog {
    /// Replays some batches from offset `from`. Returns the next offset to read.
    fn replay_chunk(
        &self,
        from: Offset,
        end: Offset,
        replay: &mut dyn FnMut(Offset, Replayed),
    ) -> Result<Offset, ErrorCode> {
        let Some(slice) = self.0.read_as_coordinator(from, end, LOAD_READ_BYTES)? else { return Ok(end) };
        let bytes = Bytes::from(slice.read().map_err(|_| ErrorCode::KafkaStorageError)?);
        let mut next = from;
        for batch in batches(&bytes) {
            let batch = batch.map_err(|_| ErrorCode::CorruptMessage)?;
            replay_batch(&batch, replay).map_err(|error| {
                tracing::error!(partition = %self.0.name(), %error, "cannot read the records of a coordinator partition");
                ErrorCode::CorruptMessage
            })?;
            next = batch.header.next_offset();
        }
        // Without progress, loading would never end.
        if next > from { Ok(next) } else { Err(ErrorCode::CorruptMessage) }
    }
}

fn replay_batch(
    batch: &RawBatch,
    replay: &mut dyn FnMut(Offset, Replayed),
) -> Result<(), storage::batch::RecordError> {
    let producer_id = if batch.header.attributes.is_transactional() { batch.header.producer_id } else { -1 };
    let is_control = batch.header.attributes.is_control();
    for record in &records(batch, DECOMPRESSED_BATCH_MAX_BYTES)? {
        let record = record?;
        if is_control {
            if let Some(EndTxn { outcome, .. }) = EndTxn::parse(&record) {
                let committed = outcome == Outcome::Commit;
                replay(record.offset, Replayed::Marker { producer_id, committed });
            }
        } else if let Some(key) = record.key {
            let value = record.value.map(Bytes::copy_from_slice);
            let key = Bytes::copy_from_slice(key);
            let replayed = Replayed::Record { producer_id, record: CoordinatorRecord { key, value } };
            replay(record.offset, replayed);
        }
    }
    Ok(())
}
