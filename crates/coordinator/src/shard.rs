//! One state machine on one log partition in one leader epoch.

use super::log::ShardLog;
use super::machine::{BatchKind, CoordinatorMachine, StepOutput, Ticket};
use super::runtime::coordinator_error;
use common::retries::RetryBackoff;
use common::seam::{self, Clock};
use common::types::{ErrorCode, LeaderEpoch, Mono, Now, Offset};
use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::{Notify, oneshot};

/// A reply, and the log end offset that must be committed before the reply is sent.
type StepResult = Result<(AnyReply, Offset), ErrorCode>;
pub(super) type AnyReply = Box<dyn Any + Send>;
pub(super) type MachineFactory<M> = Arc<dyn Fn() -> M + Send + Sync>;
/// An operation without a reply.
type Notification<M> = Box<dyn FnOnce(&mut M, Now) + Send>;

/// Backoff after the log refused an append of the timer, and first backoff after loading failed.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// Longest backoff between attempts to load the log.
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(60);
/// Delay after loading until the metadata that the previous leader knew has reached every broker.
const METADATA_DELAY: Duration = Duration::from_secs(120);
/// Limit of ticks in one hold of the lock, so that commands are not starved.
const TICKS_PER_LOCK: usize = 64;

pub(super) struct Shard<M: CoordinatorMachine> {
    pub(super) partition: i32,
    pub(super) epoch: LeaderEpoch,
    pub(super) log: Arc<dyn ShardLog>,
    pub(super) clock: Clock,
    pub(super) new_machine: MachineFactory<M>,
    state: Mutex<State<M>>,
    /// Notified when the next deadline is earlier, or the state has changed.
    wake: Notify,
    /// Loading has failed and is retried. Outside of `state`, which stays locked while a disk hangs.
    pub(super) cannot_load: AtomicBool,
}

enum State<M: CoordinatorMachine> {
    Loading(Loading<M>),
    Active(Active<M>),
    Closed,
}

struct Loading<M: CoordinatorMachine> {
    /// Notifications for the time after loading.
    queued: Vec<Notification<M>>,
    /// The last attempt to load failed. Loading is retried, but may never succeed.
    has_failed: bool,
}

struct Active<M: CoordinatorMachine> {
    machine: M,
    /// The log end offset after the latest event.
    end: Offset,
    pending: HashMap<u64, oneshot::Sender<StepResult>>,
    last_ticket: u64,
    /// Earliest time of the next tick: the end of a backoff.
    not_before: Mono,
    /// When the machine has to compare its state with the metadata again.
    reconcile_at: Option<Mono>,
    /// The outcome of the last append is unknown: the log must be loaded again.
    must_reload: bool,
}

/// A reply that may have to wait.
pub(super) struct PendingReply(oneshot::Receiver<StepResult>);

impl PendingReply {
    /// Returns the reply, and the log end offset that must be committed before it is sent.
    pub async fn received(self) -> StepResult {
        self.0.await.map_err(|_| ErrorCode::NotCoordinator)?
    }
}

/// Takes the number of its ticket. Operations and replies are boxed, so that all of them share the code of a step.
type Operation<'a, M> =
    Box<dyn FnOnce(&mut M, u64, Now) -> StepOutput<<M as CoordinatorMachine>::Event> + 'a>;

/// The next action of the timer task.
enum TimerAction {
    Sleep(Option<Duration>),
    Continue,
    Stop,
}

impl<M: CoordinatorMachine> Shard<M> {
    pub(super) fn new(
        partition: i32,
        epoch: LeaderEpoch,
        log: Arc<dyn ShardLog>,
        clock: Clock,
        new_machine: MachineFactory<M>,
    ) -> Self {
        let state = Mutex::new(State::loading());
        Shard {
            partition,
            epoch,
            log,
            clock,
            new_machine,
            state,
            wake: Notify::new(),
            cannot_load: AtomicBool::new(false),
        }
    }

    /// Loads the log, then runs the timer until the shard is closed. Loads again whenever the state must be rebuilt.
    /// `load_finished` is notified after each attempt to load.
    pub(super) async fn run(self: Arc<Self>, load_finished: Arc<Notify>) {
        while self.clone().load(&load_finished).await {
            self.run_timer().await;
        }
    }

    /// Whether the shard accepts commands, or refuses them permanently.
    pub(super) fn has_finished_loading(&self) -> bool {
        !matches!(*self.state.lock(), State::Loading(Loading { has_failed: false, .. }))
    }

    /// Whether the shard accepts commands. `None` if it never will again.
    pub(super) fn is_active(&self) -> Option<bool> {
        match *self.state.lock() {
            State::Loading(_) => Some(false),
            State::Active(_) => Some(true),
            State::Closed => None,
        }
    }

    /// Fails all pending and future requests with `NotCoordinator`.
    pub(super) fn close(&self) {
        *self.state.lock() = State::Closed;
        self.wake.notify_one();
    }

    /// Runs `operation`. The reply may come much later, for example when other members have joined.
    pub(super) fn submit<R: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut M, Ticket<R>, Now) -> StepOutput<M::Event>,
    ) -> Result<PendingReply, ErrorCode> {
        self.step(Box::new(|machine, ticket, now| operation(machine, Ticket::new(ticket), now)))
    }

    fn step(&self, operation: Operation<'_, M>) -> Result<PendingReply, ErrorCode> {
        let mut state = self.state.lock();
        let active = state.active()?;
        let deadline_before = active.machine.next_deadline().unwrap_or(Mono::MAX);
        let (ticket, reply) = active.ticket();
        let now = self.clock.now();
        let output = operation(&mut active.machine, ticket, now);
        self.finish_step(active, output, now);
        let is_earlier = active.machine.next_deadline().is_some_and(|deadline| deadline < deadline_before);
        let must_reload = active.must_reload;
        if must_reload {
            *state = State::loading();
        }
        if must_reload || is_earlier {
            self.wake.notify_one();
        }
        Ok(reply)
    }

    /// Runs an operation that has no events and only postpones deadlines. `None` if the shard is not active, or if its
    /// state is not committed yet.
    pub(super) fn run_at_once<R>(&self, operation: impl FnOnce(&mut M, Mono) -> Option<R>) -> Option<R> {
        let State::Active(active) = &mut *self.state.lock() else { return None };
        if !self.log.is_committed(active.end, self.epoch) {
            return None;
        }
        operation(&mut active.machine, self.clock.mono())
    }

    pub(super) fn peek<R>(&self, read: impl FnOnce(&M) -> R) -> Result<R, ErrorCode> {
        Ok(read(&self.state.lock().active()?.machine))
    }

    /// Runs `notification`. A shard that is loading runs it afterwards.
    pub(super) fn notify(&self, notification: impl FnOnce(&mut M, Now) + Send + 'static) {
        match &mut *self.state.lock() {
            State::Loading(loading) => loading.queued.push(Box::new(notification)),
            State::Active(active) => {
                notification(&mut active.machine, self.clock.now());
                self.wake.notify_one();
            }
            State::Closed => {}
        }
    }

    /// Completes one step: append, apply, reply. Returns `false` if the log refused the append; the replies then fail.
    fn finish_step(&self, active: &mut Active<M>, output: StepOutput<M::Event>, now: Now) -> bool {
        let appended = self.append(active, &output.events, output.batch, now);
        for reply in output.replies {
            if let Some(sender) = active.pending.remove(&reply.ticket) {
                // The caller may have left.
                let _ = sender.send(appended.map(|()| (reply.value, active.end)));
            }
        }
        appended.is_ok()
    }

    fn append(
        &self,
        active: &mut Active<M>,
        events: &[M::Event],
        batch: BatchKind,
        now: Now,
    ) -> Result<(), ErrorCode> {
        if events.is_empty() {
            return Ok(());
        }
        let records = events.iter().map(M::encode).collect();
        let appended = self.log.append(records, batch, self.epoch, now);
        if appended.is_err() {
            events.iter().for_each(|event| active.machine.refused(event));
        }
        match appended {
            Ok(end) => active.end = end,
            // The fault of a producer, which gets the error.
            Err(error) if batch != BatchKind::Ordinary && is_producer_error(error) => return Err(error),
            Err(error) => {
                tracing::warn!(
                    partition = self.partition, %error,
                    "coordinator partition rejected an append"
                );
                active.must_reload =
                    matches!(error, ErrorCode::KafkaStorageError | ErrorCode::UnknownServerError);
                return Err(coordinator_error(error));
            }
        }
        let first = active.end - events.len() as Offset;
        for (event, offset) in events.iter().zip(first..) {
            active.machine.set_offset(offset);
            active.machine.apply(event);
        }
        Ok(())
    }

    /// Reads the log until that succeeds. Returns `false` once the shard is closed or its epoch is over.
    async fn load(self: Arc<Self>, load_finished: &Notify) -> bool {
        let backoff = RetryBackoff::between(RETRY_BACKOFF, RETRY_BACKOFF_MAX);
        loop {
            let shard = self.clone();
            // A panic on a corrupt record must not stop the process: every later leader would read the same record.
            let loading = seam::blocking(move || seam::catch_panic(|| shard.replay()));
            let loaded = loading.await.ok().flatten().unwrap_or(Err(ErrorCode::UnknownServerError));
            let (is_active, is_open) = match loaded {
                Ok((machine, end)) => (true, self.activate(machine, end)),
                Err(error) => (false, self.failed_to_load(error)),
            };
            load_finished.notify_waiters();
            if is_active || !is_open {
                return is_open;
            }
            // `close` wakes it. An early retry is harmless.
            let _ = tokio::time::timeout(backoff.interval(), self.wake.notified()).await;
        }
    }

    fn replay(&self) -> Result<(M, Offset), ErrorCode> {
        let mut machine = (self.new_machine)();
        let mut skipped = 0u64;
        let end = self.log.load(self.epoch, &mut |offset, replayed| match M::decode(replayed) {
            Some(event) => {
                machine.set_offset(offset);
                machine.apply(&event);
            }
            None => skipped += 1,
        })?;
        if skipped > 0 {
            tracing::warn!(
                partition = self.partition,
                skipped,
                "skipped coordinator records that this release cannot read"
            );
        }
        Ok((machine, end))
    }

    fn activate(&self, mut machine: M, end: Offset) -> bool {
        let mut state = self.state.lock();
        let State::Loading(loading) = &mut *state else { return false };
        let queued = std::mem::take(&mut loading.queued);
        let now = self.clock.now();
        machine.set_expiry_lag(self.clock.expiry_lag(now));
        machine.loaded(now);
        machine.reconcile(now);
        queued.into_iter().for_each(|notification| notification(&mut machine, now));
        *state = State::Active(Active::new(machine, end, now));
        self.cannot_load.store(false, Ordering::Relaxed);
        true
    }

    /// Records the failure. Returns whether to retry.
    fn failed_to_load(&self, error: ErrorCode) -> bool {
        let mut state = self.state.lock();
        let State::Loading(loading) = &mut *state else { return false };
        tracing::warn!(partition = self.partition, %error, "failed to load a coordinator partition");
        loading.has_failed = true;
        if error == ErrorCode::NotLeaderOrFollower {
            // The epoch is over. The next epoch has its own shard.
            *state = State::Closed;
        }
        let retries = matches!(*state, State::Loading(_));
        self.cannot_load.store(retries, Ordering::Relaxed);
        retries
    }

    /// Ticks at each deadline, until the shard is closed or must reload.
    async fn run_timer(&self) {
        loop {
            match self.tick() {
                TimerAction::Stop => return,
                TimerAction::Continue => tokio::task::yield_now().await,
                TimerAction::Sleep(None) => self.wake.notified().await,
                TimerAction::Sleep(Some(time)) => {
                    // The next tick handles both a timeout and a notification.
                    let _ = tokio::time::timeout(time, self.wake.notified()).await;
                }
            }
        }
    }

    fn tick(&self) -> TimerAction {
        let mut state = self.state.lock();
        let State::Active(active) = &mut *state else { return TimerAction::Stop };
        for _ in 0..TICKS_PER_LOCK {
            let now = self.clock.now();
            match active.deadline() {
                Some(deadline) if deadline <= now.mono => {}
                deadline => return TimerAction::Sleep(deadline.map(|deadline| deadline.since(now.mono))),
            }
            active.machine.set_expiry_lag(self.clock.expiry_lag(now));
            if active.reconcile_at.take_if(|at| *at <= now.mono).is_some() {
                active.machine.reconcile(now);
            }
            let output = active.machine.tick(now);
            if !self.finish_step(active, output, now) {
                active.not_before = now.mono.plus(RETRY_BACKOFF);
            }
            if active.must_reload {
                *state = State::loading();
                return TimerAction::Stop;
            }
        }
        TimerAction::Continue
    }
}

fn is_producer_error(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::InvalidProducerEpoch
            | ErrorCode::InvalidTxnState
            | ErrorCode::TransactionCoordinatorFenced
    )
}

impl<M: CoordinatorMachine> State<M> {
    fn active(&mut self) -> Result<&mut Active<M>, ErrorCode> {
        match self {
            State::Loading(Loading { has_failed: false, .. }) => Err(ErrorCode::CoordinatorLoadInProgress),
            State::Loading(_) | State::Closed => Err(ErrorCode::NotCoordinator),
            State::Active(active) => Ok(active),
        }
    }

    fn loading() -> Self {
        State::Loading(Loading { queued: Vec::new(), has_failed: false })
    }
}

impl<M: CoordinatorMachine> Active<M> {
    fn new(machine: M, end: Offset, now: Now) -> Self {
        Active {
            machine,
            end,
            pending: HashMap::new(),
            last_ticket: 0,
            not_before: Mono::MIN,
            reconcile_at: Some(now.mono.plus(METADATA_DELAY)),
            must_reload: false,
        }
    }

    fn deadline(&self) -> Option<Mono> {
        let machine = self.machine.next_deadline().map(|deadline| deadline.max(self.not_before));
        [machine, self.reconcile_at].into_iter().flatten().min()
    }

    fn ticket(&mut self) -> (u64, PendingReply) {
        self.last_ticket += 1;
        let (sender, reply) = oneshot::channel();
        self.pending.insert(self.last_ticket, sender);
        (self.last_ticket, PendingReply(reply))
    }
}
