//! A schedule topic and its target in memory, with leaders that fail.

use crate::{
    ReadAheadBudget, ScheduleHost, ScheduleMode, ScheduleStats, ScheduleTarget, TargetError, deliver,
};
use bytes::Bytes;
use common::testing::START;
use common::timing::TargetRules;
use common::types::{ErrorCode, Mono, Now, Offset, TopicPartition, Uuid, Wall};
use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use storage::batch::{BatchBuilder, EndTxn, Header, Outcome, Prepared, ProducerFields, RawBatch, records};
use storage::compress::Compression;
use storage::epochs::LeaderEpoch;
use storage::sync::Mutex;
use storage::validate::ValidationRules;

const PAUSE: Duration = Duration::from_millis(1_000);
/// Small, so that some deliveries take several batches.
const MAX_BYTES: usize = 400;

/// The call at which a leader fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    Append,
    Send,
}

#[derive(Clone, Copy, Debug)]
pub struct Failure {
    pub at: Call,
    /// The call has its effect, but nobody learns of it.
    pub is_applied: bool,
    /// The number of such calls that succeed before.
    pub after: u8,
}

/// A record in the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrival {
    pub at: Now,
    pub value: String,
}

/// The last batch of a producer in the target.
pub struct LastBatch {
    sequence: i32,
    next: i32,
}

pub struct State {
    now: Now,
    /// How far the clock of the producers has jumped ahead of `now`.
    pub jump: Duration,
    log: Vec<RawBatch>,
    pub log_start: Offset,
    log_end: Offset,
    pub producers: BTreeMap<i64, LastBatch>,
    last_producer: i64,
    pub arrived: Vec<Arrival>,
    pub is_target_closed: bool,
    pub is_target_full: bool,
    pub max_message_bytes: usize,
    pub mode: ScheduleMode,
    /// The memory of the next leader for reading ahead.
    pub budget: usize,
    pub read_bytes: usize,
    /// The id of the target. A new topic with its name has another.
    pub target: u128,
    pub failure: Option<Failure>,
    /// The key of a cancellation that arrives right before the next batch of the leader.
    pub late_cancellation: Option<String>,
    /// The target is removed from the settings while the next batch is under way.
    pub ends_at_send: bool,
    has_failed: bool,
    pub stats: ScheduleStats,
}

type Leader = Pin<Box<dyn Future<Output = ()>>>;

/// One leader after the other, each with nothing but the log.
pub struct World {
    pub state: Arc<Mutex<State>>,
    leader: Leader,
}

struct Host(Arc<Mutex<State>>, ReadAheadBudget);

fn lead(state: &Arc<Mutex<State>>) -> Leader {
    let host = Host(state.clone(), ReadAheadBudget::new(state.lock().budget));
    Box::pin(async move {
        if deliver(&host).await.is_ok() {
            host.until(|state| state.mode != ScheduleMode::Ending).await;
        }
    })
}

impl World {
    pub fn new() -> World {
        let state = State {
            now: START,
            jump: Duration::ZERO,
            log: vec![],
            log_start: 0,
            log_end: 0,
            producers: BTreeMap::new(),
            last_producer: 0,
            arrived: vec![],
            is_target_closed: false,
            is_target_full: false,
            max_message_bytes: MAX_BYTES,
            mode: ScheduleMode::Delivering,
            budget: 64 << 20,
            read_bytes: 0,
            target: 1,
            failure: None,
            late_cancellation: None,
            ends_at_send: false,
            has_failed: false,
            stats: ScheduleStats::default(),
        };
        let state = Arc::new(Mutex::new(state));
        World { leader: lead(&state), state }
    }

    /// Runs until nothing is left to do at this time. Replaces leaders that fail.
    pub fn run(&mut self) {
        while self.leader.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
            || std::mem::take(&mut self.state.lock().has_failed)
        {
            self.replace_leader();
        }
    }

    pub fn replace_leader(&mut self) {
        self.leader = lead(&self.state);
    }

    pub fn wait(&mut self, ms: u64) {
        let now = self.state.lock().now;
        self.state.lock().now = now.plus(Duration::from_millis(ms));
    }

    /// Sets the wall clock to this time since the start, in milliseconds.
    pub fn set_clock(&mut self, ms: i64) {
        self.state.lock().now.wall = Wall::from_unix_ms(START.wall.unix_ms() + ms);
    }

    pub fn now(&self) -> Now {
        self.state.lock().now
    }

    /// Appends a record, in the transaction of a producer if there is one. Returns its offset.
    pub fn produce(
        &mut self,
        transaction: Option<i64>,
        key: Option<&str>,
        value: Option<&str>,
        headers: &[(&str, String)],
    ) -> Offset {
        let mut state = self.state.lock();
        let mut batch = BatchBuilder::new(Compression::NONE);
        if let Some(id) = transaction {
            batch = batch.producer(ProducerFields { id, epoch: 0, base_sequence: 0 }).transactional();
        }
        let headers: Vec<Header<'_>> =
            headers.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))).collect();
        let now = state.now.wall.plus(state.jump).unix_ms();
        batch.push(now, key.map(str::as_bytes), value.map(str::as_bytes), &headers);
        state.append(batch.finish().unwrap())
    }

    pub fn end_transaction(&mut self, id: i64, outcome: Outcome) {
        let mut state = self.state.lock();
        let now = state.now.wall.unix_ms();
        let marker = EndTxn { outcome, coordinator_epoch: LeaderEpoch(0) }.batch(id, 0, now).unwrap();
        state.append(marker);
    }
}

/// The time since the start by the wall clock, in milliseconds.
pub fn since_start(now: Now) -> i64 {
    now.wall.unix_ms() - START.wall.unix_ms()
}

impl State {
    pub fn append(&mut self, mut batch: Prepared) -> Offset {
        batch.assign(self.log_end, LeaderEpoch(1));
        let offset = self.log_end;
        self.log_end = batch.header.next_offset();
        self.log.push(RawBatch::first(&batch.to_bytes()).unwrap());
        offset
    }

    fn partition(&self) -> TopicPartition {
        TopicPartition { topic: Uuid::from_u128(self.target), partition: 0 }
    }

    /// The target as its leader checks idempotent batches.
    fn receive(&mut self, to: TopicPartition, bytes: &Bytes) -> Result<(), TargetError> {
        if to != self.partition() {
            return Err(TargetError::Final("deleted".into()));
        }
        if self.is_target_closed {
            return Err(TargetError::Temporary("closed".into()));
        }
        if self.is_target_full {
            return Err(TargetError::Deferred("full".into()));
        }
        let batch = RawBatch::first(bytes).unwrap();
        let records = records(&batch, 1 << 20).unwrap();
        // For a reason that the schedule cannot foresee.
        if records.iter().any(|record| record.unwrap().value.is_some_and(|value| value.starts_with(b"bad"))) {
            return Err(TargetError::Invalid("bad".into()));
        }
        let (id, sequence) = (batch.header.producer_id, batch.header.base_sequence);
        let known = self.producers.get(&id);
        if known.is_some_and(|last| last.sequence == sequence) {
            return Ok(());
        }
        assert!(known.is_none_or(|last| last.next == sequence), "a batch is missing");
        self.producers.insert(id, LastBatch { sequence, next: batch.header.last_sequence() + 1 });
        let at = self.now;
        for record in records.iter().map(Result::unwrap) {
            assert_eq!(record.headers.len(), 0, "scheduling headers are delivered");
            assert!(at.wall.unix_ms().abs_diff(record.timestamp) < 100, "the timestamp is stale");
            let value = record.value.unwrap_or(b"-");
            self.arrived.push(Arrival { at, value: String::from_utf8(value.to_vec()).unwrap() });
        }
        Ok(())
    }
}

impl Host {
    /// Whether the leader fails at this call. `None`: it does not.
    fn failure(&self, call: Call) -> Option<Failure> {
        let mut state = self.0.lock();
        let failure = state.failure.take_if(|failure| {
            let is_next = failure.at == call && failure.after == 0;
            failure.after = failure.after.saturating_sub(u8::from(failure.at == call));
            is_next
        });
        state.has_failed = failure.is_some();
        failure
    }

    async fn until(&self, is_over: impl Fn(&State) -> bool) {
        poll_fn(|_| if is_over(&self.0.lock()) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    fn deadline(&self, wait: Duration) -> Mono {
        self.0.lock().now.mono.plus(wait)
    }
}

impl ScheduleHost for Host {
    const LONG_LOG: Offset = 20;

    fn now(&self) -> Now {
        self.0.lock().now
    }

    fn ignored_jump(&self) -> Duration {
        self.0.lock().jump
    }

    fn mode(&self) -> ScheduleMode {
        self.0.lock().mode
    }

    fn read_ahead_budget(&self) -> &ReadAheadBudget {
        &self.1
    }

    fn log_start(&self) -> Offset {
        self.0.lock().log_start
    }

    fn committed_end(&self) -> Result<Offset, ErrorCode> {
        Ok(self.0.lock().log_end)
    }

    async fn read(&self, from: Offset, below: Offset, max_bytes: u64) -> Result<Vec<RawBatch>, ErrorCode> {
        let mut state = self.0.lock();
        let from = from.max(state.log_start);
        let behind = state.log.partition_point(|batch| batch.header.next_offset() <= from);
        let batches = state.log[behind..].iter().take_while(|batch| batch.header.base_offset < below);
        let mut bytes = 0;
        let has_room = |batch: &&RawBatch| {
            let is_first = bytes == 0;
            bytes += batch.bytes.len() as u64;
            is_first || bytes <= max_bytes
        };
        let read: Vec<_> = batches.take_while(has_room).cloned().collect();
        state.read_bytes += read.iter().map(|batch| batch.bytes.len()).sum::<usize>();
        Ok(read)
    }

    async fn append(&self, batch: Prepared) -> Result<(), ErrorCode> {
        let cancelled = self.0.lock().late_cancellation.take();
        if let Some(key) = cancelled {
            let mut cancellation = BatchBuilder::new(Compression::NONE);
            cancellation.push(0, Some(key.as_bytes()), None, &[]);
            self.0.lock().append(cancellation.finish().unwrap());
        }
        let failure = self.failure(Call::Append);
        if failure.is_none_or(|failure| failure.is_applied) {
            self.0.lock().append(batch);
        }
        if failure.is_some() { pending().await } else { Ok(()) }
    }

    fn delete_before(&self, offset: Offset) {
        let mut state = self.0.lock();
        assert!(state.log_start <= offset && offset <= state.log_end);
        state.log_start = offset;
    }

    async fn wait(&self, end: Offset, most: Duration) -> Result<(), ErrorCode> {
        let deadline = self.deadline(most);
        let mode = self.mode();
        self.until(|state| state.log_end > end || state.mode != mode || state.now.mono >= deadline).await;
        Ok(())
    }

    async fn new_producer(&self) -> Result<i64, ErrorCode> {
        let mut state = self.0.lock();
        state.last_producer += 1;
        Ok(state.last_producer)
    }

    fn target(&self) -> Result<ScheduleTarget, String> {
        let state = self.0.lock();
        let validation =
            ValidationRules { max_message_bytes: state.max_message_bytes, ..ValidationRules::default() };
        let rules = TargetRules { validation, has_ttl: false };
        Ok(ScheduleTarget { partition: state.partition(), rules, max_records: 500 })
    }

    async fn send(&self, to: TopicPartition, batch: Bytes) -> Result<(), TargetError> {
        let failure = self.failure(Call::Send);
        let outcome = if failure.is_none_or(|failure| failure.is_applied) {
            self.0.lock().receive(to, &batch)
        } else {
            Ok(())
        };
        if std::mem::take(&mut self.0.lock().ends_at_send) {
            self.0.lock().mode = ScheduleMode::Ending;
        }
        if failure.is_some() { pending().await } else { outcome }
    }

    async fn back_off(&self, _: &str) -> Result<(), ErrorCode> {
        let deadline = self.deadline(PAUSE);
        self.until(|state| state.now.mono >= deadline).await;
        Ok(())
    }

    fn note_malformed(&self, _: &[Offset]) {}

    fn report(&self, stats: ScheduleStats) {
        self.0.lock().stats = stats;
    }
}
