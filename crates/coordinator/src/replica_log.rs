//! The log of a coordinator shard on a replica of this broker.

use super::log::ShardLog;
use super::machine::{BatchKind, CoordinatorRecord, Replayed};
use bytes::Bytes;
use common::types::{ErrorCode, LeaderEpoch, Now, Offset};
use futures_util::future::{BoxFuture, FutureExt};
use replication::partition::changes::AwaitedOffset;
use replication::partition::replica::Replica;
use std::fmt::Display;
use std::sync::Arc;
use storage::batch::{BatchBuilder, BatchCursor, CursorEntry, Outcome, ProducerFields, UnreadableBatch};
use storage::compress::Compression;

/// Bytes per read while loading.
const LOAD_READ_BYTES: u64 = 1 << 20;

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
        if bytes.is_empty() {
            return Err(self.corrupt(&format_args!("the read from offset {from} is empty")));
        }
        let mut cursor = BatchCursor::new(&bytes, from);
        for entry in &mut cursor {
            let entry = entry.map_err(|error| self.corrupt(&error))?;
            // Without this batch, the coordinator would serve outdated offsets or transactions.
            replay_entry(entry, replay).map_err(|error| self.corrupt(&error))?;
        }
        Ok(cursor.position())
    }

    fn corrupt(&self, error: &dyn Display) -> ErrorCode {
        tracing::error!(partition = %self.0.name(), %error, "cannot read the records of a coordinator partition");
        ErrorCode::CorruptMessage
    }
}

fn replay_entry(entry: CursorEntry, replay: &mut dyn FnMut(Offset, Replayed)) -> Result<(), UnreadableBatch> {
    let header = entry.header();
    let producer_id = if header.attributes.is_transactional() { header.producer_id } else { -1 };
    match entry {
        // The machine holds the records of a transaction until its marker.
        CursorEntry::Records(batch) | CursorEntry::Aborted(batch) => batch.visit(|record| {
            let Some(key) = record.key.map(Bytes::copy_from_slice) else { return };
            let value = record.value.map(Bytes::copy_from_slice);
            replay(record.offset, Replayed::Record { producer_id, record: CoordinatorRecord { key, value } });
        }),
        CursorEntry::Marker(header, outcome) => {
            replay(
                header.base_offset,
                Replayed::Marker { producer_id, committed: outcome == Outcome::Commit },
            );
            Ok(())
        }
        // Coordinators keep no state in control records.
        CursorEntry::Control(_) => Ok(()),
        CursorEntry::Unreadable(batch) => Err(batch),
    }
}
