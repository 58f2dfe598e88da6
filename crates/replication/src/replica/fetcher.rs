//! Fetches from one leader for all partitions that follow it, one request at a time. A fetch offset acknowledges all
//! records below it, so the records of a response are appended before the next request.
//!
//! ```text
//!   commands ─► await the last commits ─► positions ────► Fetch, waits at the leader ─► append or truncate ─┐
//!      ▲                                                    └─ interrupted for a new partition              │
//!      └────────────────────────────────────────────────────────────────────────────────────────────────────┘
//! ```
//! An idle partition costs nothing: only dirty partitions are checked before a request (`partition::changes`).
//!
//! While records are all that there is to handle, the leader sends them as a `stream`.

mod disk_turns;
mod durability;
mod handover;
mod log_update;
mod stream;
mod transfer;

use super::backoff::Backoff;
use super::failing_fetches::Failure;
use super::fetchers::{FetcherContext, FetcherSlot};
use super::leader_connection::{LeaderConnection, LeaderConnections, ProgressReporter};
use crate::partition::backlog_meter::BacklogMeter;
use crate::partition::changes::{ChangeNotifier, Interest, Subscription};
use crate::partition::replica::{FetchPosition, FetchedAt, Replica};
use common::fetch_session::{ClientFetchSession, SessionHeader};
use common::metrics::RepeatedWarning;
use common::seam;
use common::types::{BrokerId, ErrorCode, FetchOrder, LeaderEpoch, PartitionTurn, TopicPartition};
use handover::Handover;
use log_update::truncations::RunningTruncation;
use peer::FetchProgress;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use storage::disk::DiskShare;
use storage::sync::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use transfer::{InterruptedBy, Transfer};
use transport::wire::replica_fetch::{
    self, ReplicaFetchPartition, ReplicaFetchRequest, ReplicaFetchResponse, ReplicaFetchTarget,
};

/// Added to the leader's maximum wait, this is the timeout for each part of a response. It is short, because a dead
/// connection costs the follower its place in the ISR.
const RESPONSE_GRACE: Duration = Duration::from_secs(1);
/// The grace grows up to this, so that a leader with a slow disk can answer at all.
const MAX_RESPONSE_GRACE: Duration = Duration::from_secs(30);
/// A follower that has skipped remote records must resume before the leader removes its next segment.
const MAX_SKIP_BACKOFF: Duration = Duration::from_millis(100);
/// The leader and the follower handle a response in one piece, during which requests of clients can wait.
const BALANCER_FETCH_BYTES: i32 = 128 << 10;
/// Only commits wake a fetcher. It takes the other changes before each request.
const INTEREST: Interest = Interest { appended: false, committed: false, other: true, once: false };

type FollowerFetchSession = ClientFetchSession<ReplicaFetchTarget>;

pub(super) enum FetcherCommand {
    Follow { replica: Arc<Replica>, epoch: LeaderEpoch },
    Unfollow(TopicPartition),
}

pub(super) struct Fetcher<L: LeaderConnections> {
    context: Arc<FetcherContext<L>>,
    leader: BrokerId,
    handover: Handover<L>,
    commands: mpsc::UnboundedReceiver<FetcherCommand>,
    /// Commands received during a fetch or a pause.
    deferred: Vec<FetcherCommand>,
    partitions: BTreeMap<TopicPartition, FollowedPartition>,
    /// The partitions by their number in `notifier`.
    numbers: HashMap<usize, TopicPartition>,
    next_number: usize,
    notifier: Arc<ChangeNotifier>,
    /// Partitions to check before the next request, besides the dirty ones: new, throttled or in backoff.
    to_check: BTreeSet<TopicPartition>,
    session: FollowerFetchSession,
    /// The leader's order ends with its session, and omits partitions while they are throttled or in backoff.
    order: FetchOrder,
    connection: Option<L::Connection>,
    reporter: ProgressReporter,
    /// For the next fetch: twice the delay of the last one.
    response_grace: Duration,
    /// The write of log start offsets that has outlasted its wait.
    checkpoint: Option<seam::BlockingHandle<()>>,
    /// The leader has answered the last request.
    is_reachable: bool,
    /// Set from a failed or refused attempt until a response arrives, or begins to.
    failure: Mutex<Option<Arc<Failure>>>,
    backoff: Backoff,
    refusal_warning: RepeatedWarning,
    /// The last request was interrupted for a new partition.
    was_interrupted: bool,
    /// Throttled partitions are left out until then.
    throttled_until: Option<Instant>,
    /// The earliest time to ask for a stream.
    next_stream: Option<Instant>,
    start_interval: Duration,
    /// When the leader was last told that partitions wait for the disk.
    disk_reported_at: Option<Instant>,
    /// Running truncations, kept across leader epochs.
    truncations: BTreeMap<TopicPartition, RunningTruncation>,
}

struct FollowedPartition {
    replica: Arc<Replica>,
    epoch: LeaderEpoch,
    backoff: Backoff,
    /// The log has reached the leader's high watermark. The replica may be about to join the ISR, which then waits for
    /// its fetches.
    has_committed: bool,
    /// The last fetch has failed because the leader did not know its role yet.
    awaits_metadata: bool,
    backlog: BacklogMeter,
    disk_share: DiskShare,
    turn: PartitionTurn,
    number: usize,
    _subscription: Subscription,
}

impl<L: LeaderConnections> Fetcher<L> {
    pub fn new(
        context: Arc<FetcherContext<L>>,
        leader: BrokerId,
        slot: FetcherSlot<L>,
        commands: mpsc::UnboundedReceiver<FetcherCommand>,
    ) -> Fetcher<L> {
        let session = FollowerFetchSession::default();
        let backoff = Backoff::default();
        Fetcher {
            reporter: context.leaders.progress_reporter(leader),
            context,
            leader,
            handover: Handover::new(slot),
            commands,
            deferred: vec![],
            partitions: BTreeMap::new(),
            numbers: HashMap::new(),
            next_number: 0,
            notifier: Arc::default(),
            to_check: BTreeSet::new(),
            session,
            order: FetchOrder::default(),
            connection: None,
            response_grace: RESPONSE_GRACE,
            checkpoint: None,
            is_reachable: true,
            failure: Mutex::default(),
            backoff,
            refusal_warning: RepeatedWarning::default(),
            was_interrupted: false,
            throttled_until: None,
            next_stream: None,
            start_interval: Duration::ZERO,
            disk_reported_at: None,
            truncations: BTreeMap::new(),
        }
    }

    /// Fetches until the sender of commands is dropped.
    pub async fn run(mut self) {
        while self.receive_commands().await {
            self.update_session().await;
            self.hand_over_if_due();
            if self.session.is_empty() || self.backoff.until().is_some() {
                self.pause().await;
                continue;
            }
            if self.can_stream() {
                self.stream().await;
                continue;
            }
            match self.fetch().await {
                Some(response) => self.process(response).await,
                None => self.session.reset(),
            }
        }
    }

    /// Applies all pending commands. Returns false after the last one.
    async fn receive_commands(&mut self) -> bool {
        for command in std::mem::take(&mut self.deferred) {
            self.apply(command);
        }
        if self.partitions.is_empty() {
            self.disconnect();
            match self.commands.recv().await {
                Some(command) => self.apply(command),
                None => return false,
            }
        }
        loop {
            match self.commands.try_recv() {
                Ok(command) => self.apply(command),
                Err(error) => return error == mpsc::error::TryRecvError::Empty,
            }
        }
    }

    /// Nothing notices that an unused connection breaks. After a restart of the leader, the next request on it would
    /// fail, and count the leader as unreachable.
    fn disconnect(&mut self) {
        self.connection = None;
        self.session.reset();
        self.end_failure();
    }

    fn apply(&mut self, command: FetcherCommand) {
        match command {
            FetcherCommand::Follow { replica, epoch } => self.follow(replica, epoch),
            FetcherCommand::Unfollow(id) => self.unfollow(id),
        }
    }

    fn follow(&mut self, replica: Arc<Replica>, epoch: LeaderEpoch) {
        let id = replica.id();
        let number = self.next_number;
        self.remove_number(id);
        self.next_number += 1;
        let subscription =
            replica.published().subscribe(&replica.published_offsets(), INTEREST, &self.notifier, number);
        let followed = FollowedPartition {
            replica,
            epoch,
            backoff: Backoff::default(),
            has_committed: false,
            awaits_metadata: false,
            backlog: BacklogMeter::default(),
            disk_share: DiskShare::default(),
            turn: PartitionTurn::default(),
            number,
            _subscription: subscription,
        };
        self.partitions.insert(id, followed);
        self.numbers.insert(number, id);
        self.to_check.insert(id);
    }

    fn unfollow(&mut self, id: TopicPartition) {
        self.remove_number(id);
        self.partitions.remove(&id);
        self.to_check.remove(&id);
        self.handover.remove(id);
        self.session.remove(id);
    }

    fn hand_over_if_due(&mut self) {
        let ready = |id: &TopicPartition| {
            // The other fetcher would wait for the lock that a truncation holds.
            let followed = self.partitions.get(id).filter(|_| !self.truncations.contains_key(id))?;
            Some((followed.replica.clone(), followed.epoch))
        };
        for id in self.handover.run_if_due(ready, || !self.commands.is_empty()) {
            self.unfollow(id);
        }
    }

    fn remove_number(&mut self, id: TopicPartition) {
        if let Some(followed) = self.partitions.get(&id) {
            self.numbers.remove(&followed.number);
        }
    }

    /// The ends of the partitions' backoffs.
    fn backoffs(&self) -> impl Iterator<Item = Instant> {
        let to_check = self.to_check.iter().filter_map(|id| self.partitions.get(id));
        to_check.filter_map(|followed| followed.backoff.until())
    }

    /// Waits until a partition can be fetched, or a command arrives.
    async fn pause(&mut self) {
        let next = self.backoffs().chain(self.throttled_until).min();
        let until = self.backoff.until().or(next).unwrap_or_else(Instant::now);
        tokio::select! {
            command = self.commands.recv() => self.deferred.extend(command),
            () = tokio::time::sleep_until(until) => {}
        }
    }

    /// Updates the fetch positions of all partitions that may have changed.
    async fn update_session(&mut self) {
        self.finish_truncations();
        let dirty = self.await_commits().await;
        let known = std::mem::take(&mut self.to_check);
        let mut to_check: Vec<_> = dirty.difference(&known).chain(&known).copied().collect();
        for id in to_check.extract_if(.., |id| self.truncations.contains_key(id)) {
            self.to_check.insert(id);
            self.session.remove(id);
        }
        self.store_log_starts(&to_check).await;
        self.throttled_until = None;
        let (throttles, now) = (self.context.table.throttles(), self.context.clock.mono());
        let [manual, automatic] = [&throttles.follower, &throttles.balancer]
            .map(|throttle| throttle.wait(now, self.context.settings.fetch_backoff_max));
        let (mut waits_for_disk, mut waits_for_commit) = (!self.truncations.is_empty(), false);
        for id in to_check {
            let Some(followed) = self.partitions.get_mut(&id) else { continue };
            self.handover.check(&followed.replica);
            let delay = if followed.replica.is_balancer_copy() { automatic } else { manual };
            // Replicas in the ISR are never throttled (KIP-73).
            let is_throttled = !delay.is_zero() && followed.can_be_throttled();
            if is_throttled {
                self.throttled_until = Some(Instant::now() + delay);
            }
            let is_waiting = followed.disk_share.is_waiting();
            waits_for_disk |= is_waiting;
            match self.context.target(followed) {
                Some(target) if !is_throttled && !is_waiting => {
                    self.session.add(id, target);
                    // The throttle may apply the next time, and a failed write of the log start is repeated.
                    let sends_log_start = target.log_start >= followed.replica.published_offsets().log_start;
                    if followed.can_be_throttled() || !sends_log_start {
                        self.to_check.insert(id);
                    }
                }
                target => {
                    waits_for_commit |= target.is_none() && followed.backoff.until().is_none();
                    self.to_check.insert(id);
                    self.session.remove(id);
                }
            }
        }
        // A fetcher that holds itself back learns nothing about its leader.
        if self.session.is_empty() && (self.throttled_until.is_some() || waits_for_disk || waits_for_commit) {
            self.end_failure();
        }
        if waits_for_commit {
            self.check_again_soon();
        }
        if waits_for_disk {
            self.wait_for_disk();
        }
    }

    /// Sends one request. A new partition interrupts it, but never two requests in a row.
    async fn fetch(&mut self) -> Option<ReplicaFetchResponse> {
        // A new session gets its id without a wait: after an interrupted wait, the next request must name the session
        // to end it.
        let max_wait_ms = if self.session.is_new() { 0 } else { self.max_wait_ms() };
        let mut header = self.session.next_header();
        header.changed.sort_by_cached_key(|(id, _)| self.partitions.get(id).map(|followed| followed.turn));
        let request = ReplicaFetchRequest { max_wait_ms, ..self.context.request(header) };
        let body = request.encode();
        let (begun, max_wait) = (Instant::now(), self.context.settings.fetch_wait_max);
        let connection = self.connection.take().or_else(|| self.context.leaders.connect(self.leader));
        let Some(mut connection) = connection else { return self.failed() };
        let transfer = Transfer::default();
        let report = || {
            *self.failure.lock() = None;
            (self.reporter)(self.context.progress(&self.session, &self.partitions, &transfer))
        };
        let timeout = max_wait + self.response_grace;
        let call = async {
            connection.open(MAX_RESPONSE_GRACE).await.then_some(())?;
            connection.call(replica_fetch::KEY, replica_fetch::VERSION, body, timeout, &report).await
        };
        let by = if self.was_interrupted { InterruptedBy::Nothing } else { InterruptedBy::NewPartition };
        let response = tokio::select! {
            response = call => response,
            () = transfer.interrupted(by, &mut self.commands, &mut self.deferred) => {
                self.was_interrupted = true;
                return None;
            }
        };
        self.was_interrupted = false;
        self.response_grace =
            (2 * begun.elapsed().saturating_sub(max_wait)).clamp(RESPONSE_GRACE, MAX_RESPONSE_GRACE);
        match response.and_then(ReplicaFetchResponse::decode) {
            Some(response) => {
                self.connection = Some(connection);
                self.set_reachable(true);
                if response.is_refusal() {
                    self.note_failure()
                } else {
                    self.end_failure()
                }
                Some(response)
            }
            None => {
                self.set_reachable(false);
                self.failed()
            }
        }
    }

    /// The leader may wait for records until the next backoff ends.
    fn max_wait_ms(&self) -> i32 {
        let next = self.backoffs().chain(self.throttled_until).min();
        let wait = next.map_or(Duration::MAX, |next| next.saturating_duration_since(Instant::now()));
        wait.min(self.context.settings.fetch_wait_max).as_millis() as i32
    }

    fn set_reachable(&mut self, is_reachable: bool) {
        if !is_reachable {
            self.note_failure();
        }
        match (std::mem::replace(&mut self.is_reachable, is_reachable), is_reachable) {
            (true, false) => self.context.contact.set_unreachable(self.leader),
            (false, true) => self.context.contact.set_reachable(self.leader),
            _ => {}
        }
    }

    fn note_failure(&self) {
        self.failure.lock().get_or_insert_with(|| self.context.contact.fetches.begin(self.leader));
    }

    fn end_failure(&self) {
        *self.failure.lock() = None;
    }

    fn failed(&mut self) -> Option<ReplicaFetchResponse> {
        self.backoff.failed(self.context.settings.fetch_backoff_max);
        None
    }

    async fn process(&mut self, response: ReplicaFetchResponse) {
        if response.error != 0 {
            tracing::debug!(leader = %self.leader, error = response.error, "the leader rejected a fetch");
            self.session.reset();
            self.failed();
            return;
        }
        self.backoff.succeeded();
        self.session.response_received(response.session_id, response.offers_stream);
        for (id, partition) in response.partitions {
            let Some(target) = self.session.target(&id) else { continue };
            let fetched_at = FetchedAt { epoch: LeaderEpoch(target.leader_epoch), offset: target.offset };
            match partition.diverging_epoch {
                Some(diverging) if partition.error == 0 => self.truncate(id, fetched_at, diverging).await,
                _ => self.apply_result(id, fetched_at, partition).await,
            }
        }
    }

    /// Applies the result for one partition.
    async fn apply_result(
        &mut self,
        id: TopicPartition,
        fetched_at: FetchedAt,
        partition: ReplicaFetchPartition,
    ) {
        let Some(followed) = self.partitions.get_mut(&id) else { return };
        let (high_watermark, bytes) = (partition.high_watermark, partition.records.len());
        self.context.charge_throttle(&followed.replica, bytes);
        if bytes > 0 {
            self.order.served(&mut followed.turn);
        }
        match self.context.process(&followed.replica, fetched_at, partition).await {
            Ok(()) => {
                followed.backoff.succeeded();
                followed.awaits_metadata = false;
                let end = followed.replica.published_offsets().log_end;
                followed.has_committed = end >= high_watermark;
                followed.charge_disk(bytes);
                if bytes > 0 && followed.replica.is_balancer_copy() {
                    let [copied, lag] =
                        [end - fetched_at.offset, high_watermark - end].map(|count| count.max(0) as u64);
                    let charge = followed.backlog.charge(bytes, copied, lag);
                    self.context.table.throttles().balancer.take(charge, self.context.clock.mono());
                }
            }
            Err(code) => self.back_off(id, code),
        }
    }

    /// Leaves a partition out for a while after an error.
    fn back_off(&mut self, id: TopicPartition, code: ErrorCode) {
        let Some(followed) = self.partitions.get_mut(&id) else { return };
        tracing::debug!(partition = %followed.replica.name(), ?code, "a partition could not be fetched");
        if matches!(code, ErrorCode::CorruptMessage | ErrorCode::UnknownServerError) {
            self.context.table.repairs().report_rejected_batch(id);
        }
        followed.awaits_metadata = matches!(
            code,
            ErrorCode::UnknownLeaderEpoch
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition
        );
        let is_skipping = code == ErrorCode::OffsetMovedToTieredStorage;
        followed.backoff.failed(if is_skipping {
            MAX_SKIP_BACKOFF
        } else {
            self.context.settings.fetch_backoff_max
        });
        self.to_check.insert(id);
        if code == ErrorCode::TopicAuthorizationFailed {
            self.log_refusal();
        }
    }

    /// No controller refuses a sole voter, or sees the principal of the inter-broker listener.
    fn log_refusal(&mut self) {
        if self.refusal_warning.admit(self.context.clock.mono()) {
            tracing::warn!(
                "node {} refuses this follower, which lacks the ClusterAction permission on the cluster or does not \
                 use the inter-broker listener; see `drave acl list`",
                self.leader
            );
        }
    }
}

impl FollowedPartition {
    fn catches_up_freely(&self) -> bool {
        let replica = &self.replica;
        let is_throttled = replica.is_throttled_follower() || replica.is_throttled_leader();
        !(is_throttled || replica.is_balancer_copy() || replica.is_in_sync())
    }

    fn can_be_throttled(&self) -> bool {
        (self.replica.is_throttled_follower() || self.replica.is_balancer_copy())
            && !self.replica.is_in_sync()
            && !self.has_committed
    }
}

impl<L: LeaderConnections> FetcherContext<L> {
    /// The records of a replica in the ISR count too, although it never waits for the throttle (KIP-73).
    fn charge_throttle(&self, replica: &Replica, bytes: usize) {
        if replica.is_throttled_follower() {
            self.table.throttles().follower.take(bytes, self.clock.mono());
        }
    }

    /// The next fetch position. `None` if the partition is in backoff, enters it because it cannot be fetched, or
    /// waits for its commit: a Fetch would acknowledge the whole log.
    fn target(&self, followed: &mut FollowedPartition) -> Option<ReplicaFetchTarget> {
        if followed.backoff.until().is_some() {
            return None;
        }
        let Ok(position) = followed.replica.position(followed.epoch) else {
            followed.backoff.failed(self.settings.fetch_backoff_max);
            return None;
        };
        if !position.may_acknowledge {
            return None;
        }
        let mut target = self.target_at(followed.epoch, position);
        if followed.replica.is_balancer_copy() && followed.can_be_throttled() && !followed.backlog.is_losing()
        {
            target.max_bytes = target.max_bytes.min(BALANCER_FETCH_BYTES);
        } else if self.catches_up_in_bulk && followed.catches_up_freely() {
            target.max_bytes = target.max_bytes.max(self.settings.fetch_response_max_bytes);
        }
        Some(target)
    }

    fn target_at(&self, leader_epoch: LeaderEpoch, position: FetchPosition) -> ReplicaFetchTarget {
        ReplicaFetchTarget {
            leader_epoch: leader_epoch.0,
            offset: position.offset,
            last_epoch: position.last_epoch.0,
            log_start: position.log_start,
            max_bytes: self.settings.fetch_max_bytes,
        }
    }

    /// Names the partitions that only the arriving response, or a busy disk, holds up.
    fn progress(
        &self,
        session: &FollowerFetchSession,
        followed: &BTreeMap<TopicPartition, FollowedPartition>,
        transfer: &Transfer,
    ) -> FetchProgress {
        let waiting = followed.iter().filter(|(id, it)| {
            it.awaits_metadata || session.target(id).is_some() || it.waits_for_working_disk()
        });
        let partitions = Vec::from_iter(waiting.map(|(id, _)| *id).chain(transfer.progressed()));
        FetchProgress::new(self.me, self.broker_epoch, &partitions)
    }

    fn request(&self, session: SessionHeader<ReplicaFetchTarget>) -> ReplicaFetchRequest {
        ReplicaFetchRequest {
            replica: self.me.0,
            broker_epoch: self.broker_epoch.0,
            max_wait_ms: self.settings.fetch_wait_max.as_millis() as i32,
            min_bytes: self.settings.fetch_min_bytes,
            max_bytes: self.settings.fetch_response_max_bytes,
            session_id: session.id,
            session_epoch: session.epoch,
            wanted: session.changed,
            forgotten: session.forgotten,
        }
    }
}
