//! A partition that this broker leads, as one share group reads it.
//!
//! Its lock is held for changes of the state alone, never while a file is read or a response is awaited.

mod copies;
mod expiry;
mod idle;
mod leases;
mod lifecycle;
mod load;
mod missing;
mod ordered;
mod read;
mod task;
mod waiting;

use super::dead_letters::DeadLetterTopics;
use super::keyed_reads::OrderResources;
use super::log::ShareLog;
use super::rebuilt::BatchCache;
use super::session::ShareSession;
use crate::{
    Acknowledgement, LookAheadUsage, OffsetRange, Redrive, RedriveReply, ShareLimits, SharePartition,
    ShareStats, Stall, WriteNumber,
};
use common::metrics::RepeatedWarning;
use common::seam::{self, SteadyClock};
use common::types::{ErrorCode, LeaderEpoch, Mono, Offset, SharePartitionKey, TopicPartition};
use config::ShareGroupSettings;
pub(super) use expiry::ExpiryRun;
use idle::IdleSessions;
pub(super) use idle::IdleWatch;
use leases::LeaseUse;
pub use leases::{LeasedPartition, PendingHandout};
use lifecycle::{LoadState, SeekCheck};
pub(super) use read::FetchOutcome;
pub use read::{DeliveredBatches, DeliveredRecords, FetchRoom};
use replication::partition::changes::PartitionOffsets;
use replication::partition::replica::Isolation;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use waiting::WaitingFetches;

/// An acknowledgement type: the lock starts again (KIP-1222).
const RENEW: i8 = 4;
/// No end of a log.
const NO_END: Offset = -1;
/// The time for which the last expired lock of a queue is reported.
const TIMEOUT_NOTICE: Duration = Duration::from_hours(1);

/// Receives the outcome of an acknowledgement once it is written. An error if the sender is gone means that this broker
/// no longer leads the partition. Only a redrive has a reply.
pub type WriteOutcome = oneshot::Receiver<Result<Option<RedriveReply>, ErrorCode>>;
type OutcomeSender = oneshot::Sender<Result<Option<RedriveReply>, ErrorCode>>;

/// The numbers of redelivered and of dead-lettered records.
pub type FailureCounts = [u64; 2];

/// A reason for which a group receives no records of a partition, or few.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareProblem {
    UnwrittenDeadLetters(String),
    UnreadableDeadLetters(String),
    /// So many redriven records were skipped since the state was loaded.
    DeletedDeadLetters(u64),
    /// Members fetch the partition, but the share coordinator has no state for it.
    MissingState,
    OpenBreaker,
    StuckMember(String),
    /// The filter has excluded so many records, and matched none in any partition of the group on this broker.
    UnmatchedFilter(i64),
    Stalled(Stall),
    /// The locks of so many records of a queue have expired since the state was loaded.
    ExpiredLocks(i64),
    /// The member has used half of a long lock without any acknowledgement.
    SlowMember(String),
}

/// The owner of a share partition's state on its leader.
pub struct LedPartition {
    key: SharePartitionKey,
    log: Arc<dyn ShareLog>,
    letters: Arc<dyn DeadLetterTopics>,
    /// The epoch in which this broker leads. No other broker has led since the state was loaded.
    epoch: AtomicI32,
    clock: Arc<SteadyClock>,
    order: OrderResources,
    /// Wakes the task of the partition.
    work: Arc<Notify>,
    /// Locked while the task runs.
    running: tokio::sync::Mutex<()>,
    /// Shared, like `work`, with the redrives that still read the log.
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    state: LoadState,
    settings: ShareGroupSettings,
    /// The number of sessions that include the partition. Without any, it is unloaded.
    sessions: usize,
    /// Acknowledgements in the order of their writes.
    acknowledged: Vec<(WriteNumber, Option<RedriveReply>, OutcomeSender)>,
    /// Requests that wait for the task, each with its offsets that the log lacks. The state may not be loaded yet.
    redrives: Vec<(Redrive, Vec<OffsetRange>, OutcomeSender)>,
    seek_check: SeekCheck,
    /// The reasons why the last write and the last read of dead letters have failed.
    write_failure: Option<String>,
    read_failure: Option<String>,
    /// Redriven records whose dead letters were deleted before their delivery.
    lost_copies: u64,
    /// The failures of unloaded states, and the part of all failures that has been taken.
    unloaded_failures: FailureCounts,
    taken_failures: FailureCounts,
    /// The stuck members that the log has named.
    logged_members: Vec<String>,
    unreadable_warning: RepeatedWarning,
    search_warning: RepeatedWarning,
    /// The attempts to write dead letters that have failed since the last success.
    dead_letter_failures: u32,
    /// The time at which the task looks at the state, unless it is woken before.
    next_look: Mono,
    /// Only one ShareFetch at a time reads the log. Others would find the same records.
    is_reading: bool,
    /// The ShareFetch that reads takes it meanwhile.
    cache: Option<BatchCache>,
    waiting: WaitingFetches,
    idle: IdleSessions,
    leases: LeaseUse,
    /// The end of the readable records for which the last ShareFetch had no use: the log had no batch, or fewer bytes
    /// than MinBytes. Nobody is woken for them again until the end or the state changes.
    unused_end: Offset,
}

impl LedPartition {
    /// For a first session. The caller runs the task.
    pub(crate) fn new(
        group: &str,
        log: Arc<dyn ShareLog>,
        letters: Arc<dyn DeadLetterTopics>,
        settings: ShareGroupSettings,
        clock: Arc<SteadyClock>,
        order: OrderResources,
    ) -> Result<LedPartition, ErrorCode> {
        let offsets = log.published().current();
        offsets.check_leader(LeaderEpoch::NONE)?;
        Ok(LedPartition {
            key: SharePartitionKey { group: group.to_owned(), partition: log.partition() },
            log,
            letters,
            epoch: AtomicI32::new(offsets.leader_epoch.0),
            clock,
            order,
            work: Arc::default(),
            running: tokio::sync::Mutex::default(),
            inner: Arc::new(Mutex::new(Inner {
                state: LoadState::Loading,
                settings,
                sessions: 1,
                acknowledged: vec![],
                redrives: vec![],
                seek_check: SeekCheck::Idle,
                write_failure: None,
                read_failure: None,
                lost_copies: 0,
                unloaded_failures: [0; 2],
                taken_failures: [0; 2],
                logged_members: vec![],
                unreadable_warning: RepeatedWarning::default(),
                search_warning: RepeatedWarning::default(),
                dead_letter_failures: 0,
                next_look: Mono::MIN,
                is_reading: false,
                cache: None,
                waiting: WaitingFetches::default(),
                idle: IdleSessions::default(),
                leases: LeaseUse::default(),
                unused_end: NO_END,
            })),
        })
    }

    pub fn key(&self) -> &SharePartitionKey {
        &self.key
    }

    pub fn group(&self) -> &str {
        &self.key.group
    }

    pub fn partition(&self) -> TopicPartition {
        self.key.partition
    }

    /// `None` until the state is loaded, and after the end.
    pub fn stats(&self) -> Option<ShareStats> {
        self.inner.lock().state.loaded().map(SharePartition::stats)
    }

    /// The failures since the last call.
    pub fn take_failures(&self) -> FailureCounts {
        let mut inner = self.inner.lock();
        let all = inner.failures();
        let taken = std::mem::replace(&mut inner.taken_failures, all);
        [0, 1].map(|kind| all[kind].saturating_sub(taken[kind]))
    }

    pub fn problems(&self) -> Vec<ShareProblem> {
        let inner = self.inner.lock();
        let Some(state) = inner.state.loaded() else { return vec![] };
        let stats = state.stats();
        let unwritten = inner.write_failure.clone().filter(|_| stats.waits_for_dead_letters);
        let needs_copies = state.is_absent(stats.start_offset);
        let now = self.clock.mono();
        let timed_out = state.timed_out(now, TIMEOUT_NOTICE).filter(|_| self.is_queue());
        let problems = [
            unwritten.map(ShareProblem::UnwrittenDeadLetters),
            inner.read_failure.clone().filter(|_| needs_copies).map(ShareProblem::UnreadableDeadLetters),
            (inner.lost_copies > 0).then_some(ShareProblem::DeletedDeadLetters(inner.lost_copies)),
            stats.is_breaker_open.then_some(ShareProblem::OpenBreaker),
            state.stall(now).map(ShareProblem::Stalled),
            timed_out.map(ShareProblem::ExpiredLocks),
        ];
        let stuck = state.stuck_members().map(|member| ShareProblem::StuckMember(member.to_owned()));
        let slow = state.slow_members(now).map(|member| ShareProblem::SlowMember(member.to_owned()));
        problems.into_iter().flatten().chain(stuck).chain(slow).collect()
    }

    pub(super) fn look_ahead(&self) -> Option<LookAheadUsage> {
        Some(self.inner.lock().state.loaded()?.order.as_ref()?.usage())
    }

    /// See [`SharePartition::unmatched_records`].
    pub(crate) fn unmatched_records(&self) -> Option<i64> {
        self.inner.lock().state.loaded().map_or(Some(0), SharePartition::unmatched_records)
    }

    /// Whether sessions may use it. Otherwise the next ShareFetch loads the state anew.
    pub fn is_open(&self) -> bool {
        self.inner.lock().state.ended().is_none()
    }

    /// Adds a session. Returns false if the partition has ended.
    pub fn join(&self) -> bool {
        let mut inner = self.inner.lock();
        let is_first = inner.sessions == 0;
        inner.seek_check.request(is_first);
        self.work.notify_one();
        inner.sessions += 1;
        inner.state.ended().is_none()
    }

    /// Asks the share coordinator whether the state is still valid.
    pub(crate) fn check_for_seek(&self) {
        self.inner.lock().seek_check.request(false);
        self.work.notify_one();
    }

    /// Removes a session. Other members can have its records at once.
    pub fn leave(&self, member: &str) {
        self.release(member);
        let mut inner = self.inner.lock();
        inner.sessions -= 1;
        if inner.sessions == 0 {
            self.work.notify_one();
        }
    }

    /// Ends the locks of a member.
    pub(super) fn release(&self, member: &str) {
        self.change_state(|state, now| state.release_member(member, now));
    }

    /// See [`SharePartition::release_unstarted`]. Outside a queue, only if the member has said that it began none.
    pub(super) fn release_unstarted(&self, member: &str, started: i64) {
        if started == 0 || self.is_queue() {
            self.change_state(|state, now| state.release_unstarted(member, started, now));
        }
    }

    pub(super) fn has_locks_of(&self, member: &str) -> bool {
        self.inner.lock().state.loaded().is_some_and(|state| state.has_locks_of(member))
    }

    fn change_state(&self, change: impl FnOnce(&mut SharePartition, Mono)) {
        let now = self.clock.mono();
        let mut inner = self.inner.lock();
        if let Some(state) = inner.state.loaded_mut() {
            change(state, now);
        }
        self.changed(&mut inner, now);
    }

    pub(super) fn limits_records(&self) -> bool {
        self.inner.lock().settings.limits_records
    }

    pub(super) fn is_queue(&self) -> bool {
        self.log.is_queue_of(self.group())
    }

    pub(crate) fn set_settings(&self, settings: ShareGroupSettings) {
        let mut inner = self.inner.lock();
        let isolation_changes = inner.settings.reads_committed != settings.reads_committed;
        let has_new_filter = inner.settings.filter != settings.filter;
        if let Some(state) = inner.state.loaded_mut() {
            if has_new_filter {
                state.filter_changed();
            }
            state.set_limits(limits(&settings));
            state.leases.retry_duration = settings.retry_duration;
            if isolation_changes {
                // The scanner decides on aborted records, so it begins again.
                state.set_order(None, &self.order.indexes);
            }
            state.set_order(settings.order_lookahead, &self.order.indexes);
        }
        inner.cache = None;
        inner.settings = settings;
        inner.idle.notify();
        // The group may no longer wait for its topic for dead letters.
        self.work.notify_one();
        self.changed(&mut inner, self.clock.mono());
    }

    /// Applies the acknowledgements of a request, or none of them. A queue applies all that it can, even after the end
    /// of their locks. Returns `None` if there is nothing to write.
    ///
    /// `is_renewal` is the request's IsRenewAck.
    pub fn acknowledge(
        &self,
        session: &ShareSession,
        acknowledgements: &[Acknowledgement<'_>],
        is_renewal: bool,
    ) -> Result<Option<WriteOutcome>, ErrorCode> {
        self.check_leader()?;
        let now = self.clock.mono();
        let mut inner = self.inner.lock();
        let is_renewed = |acknowledgement: &Acknowledgement<'_>| acknowledgement.types.contains(&RENEW);
        if is_renewal && !inner.settings.can_renew_locks && acknowledgements.iter().any(is_renewed) {
            return Err(ErrorCode::InvalidRecordState);
        }
        // Until the state is loaded, no member has records.
        let state = inner.state.loaded_mut().ok_or(ErrorCode::InvalidRecordState)?;
        session.is_in_mid_poll.store(true, Ordering::Relaxed);
        let write = match state.acknowledge(&session.member, acknowledgements, is_renewal, now) {
            Err(ErrorCode::InvalidRecordState) if self.is_queue() => {
                let outcome = state.acknowledge_late(&session.member, acknowledgements, now);
                self.wake_task_if_due(&inner);
                outcome?
            }
            outcome => outcome?,
        };
        if inner.settings.limits_records {
            let ended = acknowledgements.iter().filter(|it| !is_renewed(it));
            let records = ended.map(|it| it.offsets.last.saturating_sub(it.offsets.first).saturating_add(1));
            session.poll_size.lock().acknowledged(records.fold(0, i64::saturating_add), Instant::now());
        }
        Ok(write.map(|write| {
            let (outcome, receiver) = oneshot::channel();
            inner.acknowledged.push((write, None, outcome));
            self.wake_task_if_due(&inner);
            receiver
        }))
    }

    /// Returns or discards records that the group has given up.
    pub fn redrive(&self, request: Redrive) -> Result<WriteOutcome, ErrorCode> {
        self.check_leader()?;
        let (outcome, receiver) = oneshot::channel();
        // Takes the place of the session, which ends with the request.
        if !self.join() {
            return Err(self.inner.lock().state.ended().unwrap_or(ErrorCode::NotLeaderOrFollower));
        }
        let (log, epoch, inner, work) =
            (self.log.clone(), self.epoch(), self.inner.clone(), self.work.clone());
        seam::spawn(async move {
            let missing = missing::among(&request, &log, epoch).await;
            let mut inner = inner.lock();
            inner.sessions -= 1;
            match inner.state.ended() {
                Some(code) => _ = outcome.send(Err(code)),
                None => inner.redrives.push((request, missing, outcome)),
            }
            work.notify_one();
        });
        Ok(receiver)
    }

    fn epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.epoch.load(Ordering::Relaxed))
    }

    /// Ends the share partition if another broker leads the partition, or may have led it. A reassignment that keeps
    /// the leader begins the very next epoch, in which the members keep their records.
    pub fn check_leader(&self) -> Result<(), ErrorCode> {
        let offsets = self.log.published().current();
        if offsets.leads && offsets.leader_epoch <= self.epoch().next() {
            self.epoch.fetch_max(offsets.leader_epoch.0, Ordering::Relaxed);
            return Ok(());
        }
        self.end(ErrorCode::NotLeaderOrFollower);
        Err(ErrorCode::NotLeaderOrFollower)
    }

    /// Gives up the state. Requests that wait fail with `code`.
    pub fn end(&self, code: ErrorCode) {
        let mut inner = self.inner.lock();
        if inner.state.ended().is_some() {
            return;
        }
        if let LoadState::Loaded(state) = inner.unload(LoadState::Ended(code)) {
            inner.leases.unwritten = Some(state).filter(|state| state.leases.is_in_use);
        }
        inner.fail_acknowledgements(code);
        inner.redrives.drain(..).for_each(|(.., outcome)| _ = outcome.send(Err(code)));
        inner.waiting.wake_all();
        inner.leases.wake_all();
        inner.idle.notify();
        self.work.notify_one();
    }

    /// Ends a partition whose leases are in use, and waits for their last write.
    pub(super) async fn store_leases(&self) {
        if self.inner.lock().leases.kept_until(self.clock.mono()).is_some() {
            self.end(ErrorCode::NotLeaderOrFollower);
            drop(self.running.lock().await);
        }
    }

    /// Wakes the task and the next ShareFetch if a change has something for them.
    fn changed(&self, inner: &mut Inner, now: Mono) {
        inner.unused_end = NO_END;
        self.wake_task_if_due(inner);
        self.serve_next(inner, now);
    }

    /// While a write is in flight, changes wait for its end. Locks of the usual duration end after those before.
    fn wake_task_if_due(&self, inner: &Inner) {
        let deadline = inner.state.loaded().and_then(SharePartition::next_deadline);
        if deadline.is_some_and(|at| at < inner.next_look) {
            self.work.notify_one();
        }
    }
}

impl Inner {
    fn failures(&self) -> FailureCounts {
        let stats = self.state.loaded().map(SharePartition::stats);
        let loaded = stats.map_or([0; 2], |stats| [stats.redelivered, stats.dead_letters]);
        [0, 1].map(|kind| self.unloaded_failures[kind] + loaded[kind])
    }

    fn unload(&mut self, next: LoadState) -> LoadState {
        self.unloaded_failures = self.failures();
        std::mem::replace(&mut self.state, next)
    }

    /// Whether the state is loaded and valid, and no request is reading the log.
    fn can_deliver(&self) -> bool {
        self.state.loaded().is_some() && !self.seek_check.blocks_deliveries() && !self.is_reading
    }

    /// The available records up to the readable end of the log.
    fn next_read(&mut self, offsets: &PartitionOffsets, now: Mono) -> Option<OffsetRange> {
        let end = offsets.readable_end(self.isolation());
        let state = self.state.loaded_mut().filter(|_| !self.seek_check.blocks_deliveries())?;
        state.log_start_moved(offsets.log_start);
        state.next_read(now, end)
    }

    fn isolation(&self) -> Isolation {
        if self.settings.reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
    }

    fn fail_acknowledgements(&mut self, code: ErrorCode) {
        // The receivers of closed connections are gone.
        self.acknowledged.drain(..).for_each(|(_, _, outcome)| _ = outcome.send(Err(code)));
    }

    /// The start offset was set, or the group was deleted: nobody holds locks any more, and the task loads the state
    /// again.
    fn drop_outdated_state(&mut self) {
        if self.state.ended().is_none() {
            self.unload(LoadState::Loading);
        }
        self.fail_acknowledgements(ErrorCode::InvalidRecordState);
    }
}

fn limits(settings: &ShareGroupSettings) -> ShareLimits {
    ShareLimits {
        lock_duration: settings.record_lock_duration,
        delivery_count: settings.delivery_count_limit,
        backoff: settings.backoff,
        max_backoff: settings.max_backoff,
        breaker_pause: settings.breaker_pause,
        record_locks: settings.record_lock_limit as u32,
        has_dead_letter_topic: settings.has_dead_letter_topic,
        has_filter: settings.filter.is_some(),
    }
}
