//! A log, a share coordinator and a topic for dead letters in memory.

use crate::leader::{DeadLetterTopics, GivenUpRecords, ShareLog, ShareStateStore};
use crate::tests::saved::SavedState;
use crate::{CopiedRecords, DeadLetters, FoundLetter, FoundLetters, LetterSearch, WrittenLetters};
use bytes::Bytes;
use common::types::{
    ErrorCode, GivenUpRange, LeaderEpoch, LoadedShareState, Offset, PartitionEpoch, RedriveSource,
    ShareHistory, ShareLeases, ShareOutcomes, SharePartitionKey, ShareState, ShareStateChange,
    ShareStateSummary, TopicPartition, Uuid, Wall,
};
use config::AutoOffsetReset;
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
    pub is_queue: AtomicBool,
    /// The start offsets of the leader epochs after the first one.
    epochs: Mutex<BTreeMap<LeaderEpoch, Offset>>,
}

impl MemoryLog {
    pub fn new(partition: i32) -> MemoryLog {
        let offsets = PartitionOffsets {
            promised_end: 0,
            has_handed_over: false,
            leads: true,
            follows: false,
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(0),
            log_start: 0,
            log_end: 0,
            acknowledged_end: 0,
            high_watermark: 0,
            last_stable: 0,
            low_watermark: 0,
            is_in_sync: true,
            lacks_spare_replica: false,
        };
        MemoryLog {
            published: Arc::new(PublishedOffsets::new(offsets)),
            file: FaultDisk::new(1).open(Path::new("/log"), Open::Create).unwrap(),
            batches: Mutex::default(),
            is_queue: AtomicBool::default(),
            epochs: Mutex::default(),
            at: TopicPartition { partition, ..PARTITION },
        }
    }

    pub fn publish(&self, change: impl FnOnce(&mut PartitionOffsets)) {
        let mut offsets = self.published.current();
        change(&mut offsets);
        self.published.publish(offsets, &mut WakeUps::default());
    }

    /// Begins a leader epoch, in which the log lacks the batches from `end` on.
    pub fn elect(&self, epoch: i32, end: Option<Offset>) {
        let epoch = LeaderEpoch(epoch);
        if let Some(end) = end {
            self.batches.lock().retain(|batch| batch.last < end);
            self.commit(None);
        }
        self.epochs.lock().insert(epoch, self.published.current().log_end);
        self.publish(|offsets| (offsets.leads, offsets.leader_epoch) = (true, epoch));
    }

    /// Appends a batch, which nobody can read until it is committed.
    pub fn append(&self, first: Offset, last: Offset, newest: i64, is_aborted: bool) {
        let mut batches = self.batches.lock();
        let end = (batches.len() + 1) * BATCH_BYTES;
        batches.push(ReadBatch { first, last, end, newest, is_aborted, is_control: false });
    }

    /// Removes the batch that begins at `first`.
    pub fn lose(&self, first: Offset) {
        self.batches.lock().retain(|batch| batch.first != first);
    }

    pub fn append_marker(&self, offset: Offset) {
        self.append(offset, offset, -1, false);
        self.batches.lock().last_mut().unwrap().is_control = true;
        self.commit(None);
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

    fn is_queue_of(&self, _: &str) -> bool {
        self.is_queue.load(Ordering::Relaxed)
    }

    fn epoch_end(&self, epoch: LeaderEpoch) -> Option<Offset> {
        self.epochs.lock().range(epoch.next()..).map(|(_, start)| *start).min()
    }

    fn has_record_ttl(&self) -> bool {
        false
    }

    fn is_compacted(&self) -> bool {
        false
    }

    fn count_sent(&self, _: usize, _: &[crate::partition::AcquiredRange]) {}
}

/// Writes succeed at once, except while they are held.
pub struct MemoryStore {
    /// The state of each partition.
    saved: Mutex<BTreeMap<TopicPartition, SavedState>>,
    /// The state epoch of all partitions.
    state_epoch: AtomicI32,
    /// The leader epoch of the last read.
    leader_epoch: AtomicI32,
    /// Reads fail with this error.
    pub read_error: Mutex<Option<ErrorCode>>,
    writes: Mutex<usize>,
    pub outcomes: Mutex<BTreeMap<TopicPartition, ShareOutcomes>>,
    /// The outcome of writes. `None`: they are held.
    pub outcome: watch::Sender<Option<Result<(), ErrorCode>>>,
}

impl MemoryStore {
    pub fn new() -> MemoryStore {
        MemoryStore {
            saved: Mutex::default(),
            state_epoch: AtomicI32::new(1),
            leader_epoch: AtomicI32::new(1),
            read_error: Mutex::default(),
            writes: Mutex::default(),
            outcomes: Mutex::default(),
            outcome: watch::Sender::new(Some(Ok(()))),
        }
    }

    async fn change(
        self: Arc<Self>,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        leases: ShareLeases,
    ) -> Result<(), ErrorCode> {
        *self.writes.lock() += 1;
        let outcome = *self.outcome.subscribe().wait_for(Option::is_some).await.unwrap();
        outcome.unwrap()?;
        let leader_epoch = self.leader_epoch.load(Ordering::Relaxed);
        assert!(change.state.leader_epoch.0 <= leader_epoch, "the leader has not read the state");
        if change.state.leader_epoch.0 < leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if change.state.state_epoch != self.state_epoch.load(Ordering::Relaxed) {
            return Err(ErrorCode::FencedStateEpoch);
        }
        self.saved.lock().entry(key.partition).or_default().apply_leased(&change, &leases);
        self.outcomes.lock().extend(outcomes.map(|outcomes| (key.partition, outcomes)));
        Ok(())
    }

    /// The number of writes since the last call.
    pub fn take_writes(&self) -> usize {
        std::mem::take(&mut self.writes.lock())
    }

    pub fn add_given_up(&self, range: GivenUpRange) {
        self.saved.lock().entry(PARTITION).or_default().given_up.get_or_insert_default().apply(range);
    }

    /// An administrator sets the start offset, in the next state epoch.
    pub fn reset(&self, start_offset: Offset) {
        self.state_epoch.fetch_add(1, Ordering::Relaxed);
        let state = ShareState { start_offset: Some(start_offset), ..SavedState::default().read() };
        let change = ShareStateChange { state, replaces: true, given_up: vec![] };
        self.saved.lock().entry(PARTITION).or_default().apply(&change);
    }
}

impl ShareStateStore for MemoryStore {
    fn read(
        self: Arc<Self>,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<LoadedShareState, ErrorCode>> {
        async move {
            if let Some(code) = *self.read_error.lock() {
                return Err(code);
            }
            self.leader_epoch.store(leader_epoch.0, Ordering::Relaxed);
            let saved = self.saved.lock().entry(key.partition).or_default().clone();
            let state = ShareState {
                leader_epoch,
                state_epoch: self.state_epoch.load(Ordering::Relaxed),
                ..saved.read()
            };
            let history = saved.given_up.map(|given_up| ShareHistory { seek_epoch: None, given_up });
            Ok(LoadedShareState { state, history })
        }
        .boxed()
    }

    fn write(
        self: Arc<Self>,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        leases: ShareLeases,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        self.change(key, change, outcomes, leases).boxed()
    }

    fn leases(self: Arc<Self>, key: SharePartitionKey) -> BoxFuture<'static, Result<ShareLeases, ErrorCode>> {
        async move { Ok(self.saved.lock().entry(key.partition).or_default().leases.clone()) }.boxed()
    }

    fn outcomes(
        self: Arc<Self>,
        key: SharePartitionKey,
    ) -> BoxFuture<'static, Result<Option<ShareOutcomes>, ErrorCode>> {
        async move { Ok(self.outcomes.lock().get(&key.partition).copied()) }.boxed()
    }

    fn summary(
        self: Arc<Self>,
        _: SharePartitionKey,
    ) -> BoxFuture<'static, Result<Option<ShareStateSummary>, ErrorCode>> {
        let [state_epoch, leader_epoch] =
            [&self.state_epoch, &self.leader_epoch].map(|epoch| epoch.load(Ordering::Relaxed));
        let summary = ShareStateSummary {
            state_epoch,
            leader_epoch: LeaderEpoch(leader_epoch),
            start_offset: None,
            delivery_complete_count: -1,
            archiving: 0,
        };
        async move { Ok(Some(summary)) }.boxed()
    }
}

/// Takes dead letters, one range at a time.
#[derive(Default)]
pub struct MemoryLetters {
    pub written: Mutex<Vec<DeadLetters>>,
    /// The topic refuses dead letters.
    pub is_closed: AtomicBool,
    /// Dead letters contain their records. Once this is unset, these are deleted.
    pub copies: AtomicBool,
    /// The records that a search finds. Their dead letters have the same offsets.
    pub named: Mutex<Vec<Offset>>,
}

impl DeadLetterTopics for MemoryLetters {
    fn write(
        self: Arc<Self>,
        given_up: GivenUpRecords,
    ) -> BoxFuture<'static, Result<WrittenLetters, String>> {
        async move {
            if self.is_closed.load(Ordering::Relaxed) {
                return Err("closed".to_owned());
            }
            let written = given_up.letters[..1].to_vec();
            self.written.lock().extend(&written);
            let copy = RedriveSource::Copy { at: PARTITION, shift: 0, epoch: LeaderEpoch(0) };
            let source = if self.copies.load(Ordering::Relaxed) { copy } else { RedriveSource::Retained };
            let sources = vec![written[0].offsets.with_source(Some(source))];
            Ok(WrittenLetters { letters: written, sources, log_start: None })
        }
        .boxed()
    }

    fn restore(
        self: Arc<Self>,
        _: SharePartitionKey,
        copies: CopiedRecords,
    ) -> BoxFuture<'static, Result<Vec<Bytes>, String>> {
        let found = if self.copies.load(Ordering::Relaxed) { copies.offsets.len() } else { 0 };
        let is_closed = self.is_closed.load(Ordering::Relaxed);
        async move { if is_closed { Err("closed".to_owned()) } else { Ok(vec![Bytes::new(); found]) } }
            .boxed()
    }

    fn find(
        self: Arc<Self>,
        _: SharePartitionKey,
        LetterSearch { records, epoch, .. }: LetterSearch,
    ) -> BoxFuture<'static, Result<FoundLetters, String>> {
        let named =
            self.named.lock().clone().into_iter().filter(|it| (records.first..=records.last).contains(it));
        let letters = named.map(|record| FoundLetter { record, letter: record, epoch }).collect();
        let found = FoundLetters { letters, last: records.last };
        let is_closed = self.is_closed.load(Ordering::Relaxed);
        async move { if is_closed { Err("closed".to_owned()) } else { Ok(found) } }.boxed()
    }

    fn exists(&self, _: TopicPartition) -> bool {
        true
    }
}
