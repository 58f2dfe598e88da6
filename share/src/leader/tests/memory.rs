//! A log, a share coordinator and a topic for dead letters in memory.

use crate::DeadLetters;
use crate::leader::{DeadLetterWriter, GivenUpRecords, ShareLog, ShareStateStore};
use crate::tests::saved::SavedState;
use common::config::AutoOffsetReset;
use common::types::{
    ErrorCode, LeaderEpoch, Offset, SharePartitionKey, ShareState, TopicPartition, Uuid, Wall,
};
use futures_util::future::{BoxFuture, FutureExt};
use replication::partition::changes::{PartitionOffsets, PublishedOffsets, WakeUps};
use replication::partition::replica::BatchSelection;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, File, FileSlice, Open};
use storage::log::{BatchRead, ReadBatch};
use storage::sync::Mutex;
use tokio::sync::watch;

pub const PARTITION: TopicPartition = TopicPartition { topic: Uuid::from_u128(7), partition: 0 };
/// The size of each batch.
pub const BATCH_BYTES: usize = 100;

/// A partition that this broker leads in epoch 1.
pub struct MemoryLog {
    published: Arc<PublishedOffsets>,
    file: Arc<dyn File>,
    batches: Mutex<Vec<ReadBatch>>,
    at: TopicPartition,
}

impl MemoryLog {
    pub fn new(partition: i32) -> MemoryLog {
        let offsets = PartitionOffsets {
            leads: true,
            follows: false,
            leader_epoch: 1,
            partition_epoch: 0,
            log_start: 0,
            log_end: 0,
            acknowledged_end: 0,
            high_watermark: 0,
            last_stable: 0,
            low_watermark: 0,
            is_in_sync: true,
        };
        MemoryLog {
            published: Arc::new(PublishedOffsets::new(offsets)),
            file: FaultDisk::new(1).open(Path::new("/log"), Open::Create).unwrap(),
            batches: Mutex::default(),
            at: TopicPartition { partition, ..PARTITION },
        }
    }

    pub fn publish(&self, change: impl FnOnce(&mut PartitionOffsets)) {
        let mut offsets = self.published.current();
        change(&mut offsets);
        self.published.publish(offsets, &mut WakeUps::default());
    }

    /// Appends a batch, which nobody can read until it is committed.
    pub fn append(&self, first: Offset, last: Offset, newest: i64, is_aborted: bool) {
        let mut batches = self.batches.lock();
        let end = (batches.len() + 1) * BATCH_BYTES;
        batches.push(ReadBatch { first, last, end, newest, is_aborted });
    }

    /// Commits all batches. A transaction that begins at `first_unstable` is open.
    pub fn commit(&self, first_unstable: Option<Offset>) {
        let end = self.batches.lock().last().map_or(0, |batch| batch.last + 1);
        self.publish(|offsets| {
            (offsets.log_end, offsets.high_watermark) = (end, end);
            offsets.last_stable = first_unstable.unwrap_or(end);
        });
    }
}

impl ShareLog for MemoryLog {
    fn partition(&self) -> TopicPartition {
        self.at
    }

    fn name(&self) -> String {
        format!("t-{}", self.at.partition)
    }

    fn published(&self) -> &Arc<PublishedOffsets> {
        &self.published
    }

    fn read(&self, wanted: &BatchSelection) -> Result<BatchRead, ErrorCode> {
        let offsets = self.published.current();
        offsets.check_leader(wanted.epoch)?;
        if wanted.first < offsets.log_start {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let all = self.batches.lock();
        let end = offsets.readable_end(wanted.isolation);
        let is_readable = |batch: &&ReadBatch| batch.last >= wanted.first && batch.first < end;
        let found = all.iter().filter(is_readable).take((wanted.max_bytes / BATCH_BYTES).max(1));
        let mut batches: Vec<_> = found.copied().collect();
        let is_wanted = batches.iter().take_while(|batch| batch.first <= wanted.last).count();
        batches.truncate(is_wanted.max(1));
        let Some(at) = batches.first().map(|batch| batch.end - BATCH_BYTES) else {
            return Ok(BatchRead::default());
        };
        batches.iter_mut().for_each(|batch| batch.end -= at);
        let slice = FileSlice { file: self.file.clone(), at: at as u64, len: batches.len() * BATCH_BYTES };
        Ok(BatchRead { slice: Some(slice), batches })
    }

    fn first_offset(&self, reset: AutoOffsetReset, _: Wall) -> Result<Offset, ErrorCode> {
        let offsets = self.published.current();
        Ok(if reset == AutoOffsetReset::Earliest { offsets.log_start } else { offsets.high_watermark })
    }

    fn has_record_ttl(&self) -> bool {
        false
    }

    fn count_sent(&self, _: usize) {}
}

/// Writes succeed at once, except while they are held.
pub struct MemoryStore {
    /// The state of each partition.
    saved: Mutex<BTreeMap<TopicPartition, SavedState>>,
    /// The state epoch of all partitions.
    state_epoch: AtomicI32,
    /// Reads fail with this error.
    pub read_error: Mutex<Option<ErrorCode>>,
    writes: Mutex<usize>,
    /// The outcome of writes. `None`: they are held.
    pub outcome: watch::Sender<Option<Result<(), ErrorCode>>>,
}

impl MemoryStore {
    pub fn new() -> MemoryStore {
        MemoryStore {
            saved: Mutex::default(),
            state_epoch: AtomicI32::new(1),
            read_error: Mutex::default(),
            writes: Mutex::default(),
            outcome: watch::Sender::new(Some(Ok(()))),
        }
    }

    async fn change(
        self: Arc<Self>,
        key: SharePartitionKey,
        state: ShareState,
        apply: fn(&mut SavedState, &ShareState),
    ) -> Result<(), ErrorCode> {
        *self.writes.lock() += 1;
        let outcome = *self.outcome.subscribe().wait_for(Option::is_some).await.unwrap();
        outcome.unwrap()?;
        if state.state_epoch != self.state_epoch.load(Ordering::Relaxed) {
            return Err(ErrorCode::FencedStateEpoch);
        }
        apply(self.saved.lock().entry(key.partition).or_default(), &state);
        Ok(())
    }

    /// The number of writes since the last call.
    pub fn take_writes(&self) -> usize {
        std::mem::take(&mut self.writes.lock())
    }

    /// An administrator sets the start offset, in the next state epoch.
    pub fn reset(&self, start_offset: Offset) {
        self.state_epoch.fetch_add(1, Ordering::Relaxed);
        let mut state = SavedState::default();
        state.write(&ShareState { start_offset: Some(start_offset), ..state.read() });
        self.saved.lock().insert(PARTITION, state);
    }
}

impl ShareStateStore for MemoryStore {
    fn read(
        self: Arc<Self>,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<ShareState, ErrorCode>> {
        async move {
            if let Some(code) = *self.read_error.lock() {
                return Err(code);
            }
            let state = self.saved.lock().entry(key.partition).or_default().read();
            Ok(ShareState { leader_epoch, state_epoch: self.state_epoch.load(Ordering::Relaxed), ..state })
        }
        .boxed()
    }

    fn write(
        self: Arc<Self>,
        key: SharePartitionKey,
        state: ShareState,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        self.change(key, state, SavedState::write).boxed()
    }

    fn replace(
        self: Arc<Self>,
        key: SharePartitionKey,
        state: ShareState,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        self.change(key, state, SavedState::replace).boxed()
    }
}

/// Takes dead letters, one range at a time.
#[derive(Default)]
pub struct MemoryLetters {
    pub written: Mutex<Vec<DeadLetters>>,
    /// The topic refuses dead letters.
    pub is_closed: AtomicBool,
}

impl DeadLetterWriter for MemoryLetters {
    fn write(
        self: Arc<Self>,
        given_up: GivenUpRecords,
    ) -> BoxFuture<'static, Result<Vec<DeadLetters>, String>> {
        async move {
            if self.is_closed.load(Ordering::Relaxed) {
                return Err("closed".to_owned());
            }
            let written = given_up.letters[..1].to_vec();
            self.written.lock().extend(&written);
            Ok(written)
        }
        .boxed()
    }
}
