//! Detects failed nodes: at once by a closed connection, or by a timeout.
//!
//! ```text
//!   connection closes ──► a new one is refused ──► the broker is fenced, or the quorum elects another leader
//!   active broker without a connection ──────────► the same check, until it has one; see `crash_check`
//!   no heartbeat for broker.session.timeout.ms ──► the broker is fenced
//!   none from most brokers ──► the leader hands over first; see `controller_handover`
//!   no request of the leader ──► a majority of the voters agrees, and elects another one
//!   no response of the leader ──► the same
//! ```
//!
//! A process that dies closes its connections. A machine that is cut off or suspended does not, so there the timeout is
//! a guess. A wrong one moves leaderships and can cost records with `acks=1`. So silence counts only while this node
//! hears others, and a peer that returns from a pause gets a longer timeout.

use super::controller_handover::ControllerHandover;
use super::crash_check::CrashCheck;
use super::late_brokers::LateBrokers;
use super::member_address::MemberAddress;
use super::quorum_client::QuorumClient;
use common::seam::{self, Clock};
use common::types::{BrokerEpoch, BrokerId, Mono};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use metadata::broker_sessions::{BrokerSessions, HeartbeatSource};
use metadata::controller::FenceBroker;
use metadata::image::BrokerRegistration;
use metadata::{Metadata, MetadataImage};
use raft::{Quorum, QuorumState, QuorumStatus};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// Timeout for opening a connection to a node that may have failed. One round trip comes on top.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(200);
/// Delay between the elections that voters start after the leader has failed, so that votes are not split. One round
/// trip comes on top.
const ELECTION_STAGGER: Duration = Duration::from_millis(120);
/// Time for requests of the leader that wait to be read.
const SILENCE_GRACE: Duration = Duration::from_millis(20);
/// Between two attempts to replace a silent leader.
const SILENCE_INTERVAL: Duration = Duration::from_millis(100);
/// A leader that is replaced for its silence has been silent for longer than this, and one that hands over has not.
const MAX_TRANSFER_TIME: Duration = Duration::from_millis(350);
/// Identities kept for one connection. A node has two.
const MAX_IDENTITIES: usize = 8;
/// Longest sleep between two checks.
const MAX_SLEEP: Duration = Duration::from_secs(3600);

/// An event for the failure detector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerEvent {
    /// A heartbeat of a broker reached this node, which leads the quorum.
    Heartbeat { broker: BrokerId, epoch: BrokerEpoch },
    /// The last connection of this peer was closed.
    Disconnected(PeerIdentity),
}

/// The identity that a peer has shown on its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerIdentity {
    Broker { broker: BrokerId, epoch: BrokerEpoch },
    Member(u64),
}

/// The identities shown on one connection. When it closes, the failure detector gets an event for each.
#[derive(Debug, Default)]
pub struct PeerIdentities(Mutex<Option<(Vec<PeerIdentity>, mpsc::Sender<PeerEvent>)>>);

impl PeerIdentities {
    /// Adds an identity. A newer epoch of a broker replaces the older one.
    pub fn add(&self, identity: PeerIdentity, events: &mpsc::Sender<PeerEvent>) {
        let mut held = self.0.lock();
        let (identities, _) = held.get_or_insert_with(|| (Vec::new(), events.clone()));
        if !identities.contains(&identity) {
            identities.retain(|other| {
                !matches!((other, identity), (PeerIdentity::Broker { .. }, PeerIdentity::Broker { .. }))
            });
            identities.truncate(MAX_IDENTITIES - 1);
            identities.push(identity);
        }
    }
}

impl Drop for PeerIdentities {
    fn drop(&mut self) {
        if let Some((identities, events)) = self.0.lock().take() {
            // If the queue is full, the session timeout detects the failure.
            for identity in identities {
                let _ = events.try_send(PeerEvent::Disconnected(identity));
            }
        }
    }
}

/// A broker without a heartbeat connection that has not accepted a new connection.
#[derive(Clone, Copy, Debug)]
struct FailedDial {
    broker: BrokerId,
    epoch: BrokerEpoch,
    /// Unlike a refusal, a timeout can be the fault of the network.
    has_timed_out: bool,
}

/// Runs on every node. Fences brokers while this node leads the quorum, and replaces the leader while it does not.
pub struct FailureDetector {
    pub node: BrokerId,
    pub quorum: Quorum,
    pub metadata: Metadata,
    pub client: QuorumClient,
    /// The listener for other brokers.
    pub listener: String,
    pub session: Duration,
    pub clock: Clock,
    pub late: LateBrokers,
    /// The term whose leader is being verified, or 0. All connections of a failed leader close at once.
    pub verified_term: Arc<AtomicU64>,
    /// The brokers whose fencing was logged since their last heartbeat. Attempts repeat until one is committed.
    pub logged_fences: Arc<Mutex<BTreeMap<BrokerId, BrokerEpoch>>>,
}

impl FailureDetector {
    /// Runs until the quorum has stopped.
    pub async fn run(self, mut events: mpsc::Receiver<PeerEvent>) {
        let mut status = self.quorum.status();
        let mut images = self.metadata.watch();
        let mut leadership: Option<(u64, BrokerSessions)> = None;
        let (mut previous_leader, mut followed_term) = (None, None);
        let mut handover = ControllerHandover::default();
        let mut crashes = CrashCheck::new(self.quorum.clone(), self.client.clone(), self.listener.clone());
        let mut dials = FuturesUnordered::new();
        loop {
            {
                let now = status.borrow_and_update();
                self.start_sessions(&now, &mut leadership, previous_leader, &mut handover);
                previous_leader = self.other_leader(&now).or(previous_leader);
                if let Some(leader) = now.leader.filter(|leader| *leader != now.node_id)
                    && followed_term.replace(now.term) != Some(now.term)
                {
                    handover.follows(leader);
                }
            }
            crashes.update(&self.metadata);
            let next = |(_, sessions): &(u64, BrokerSessions)| {
                sessions.next_deadline().into_iter().chain(sessions.next_late()).min()
            };
            let deadline = leadership.as_ref().and_then(next);
            let (mut first, mut failed_dial) = (None, None);
            tokio::select! {
                changed = status.changed() => if changed.is_err() { return },
                Some(event) = events.recv() => first = Some(event),
                Some(outcome) = dials.next() => failed_dial = outcome,
                // A broker may have been unfenced, and need a connection.
                Ok(()) = images.changed(), if leadership.is_some() => {}
                () = sleep(self.time_until(deadline)) => {}
            }
            if let Some((_, sessions)) = &mut leadership {
                sessions.check_for_stall(self.node, self.quorum.majority_silence(), self.clock.mono());
            }
            // All queued heartbeats count before any session expires.
            for event in first.into_iter().chain(std::iter::from_fn(|| events.try_recv().ok())) {
                if let PeerEvent::Disconnected(PeerIdentity::Member(member)) = event {
                    handover.disconnected(member);
                }
                self.handle(event, leadership.as_mut().map(|(_, sessions)| sessions));
            }
            if let Some((_, sessions)) = &mut leadership {
                failed_dial.into_iter().for_each(|dial| self.fence_crashed(dial, sessions));
                self.fence_expired(sessions, &mut handover).await;
                self.report_late(sessions);
                let unconnected = sessions.to_dial(self.clock.mono()).into_iter();
                dials.extend(unconnected.filter_map(|broker| self.dial_broker(&crashes, broker)));
            }
        }
    }

    /// Fences the brokers whose sessions have expired. This node is alive.
    async fn fence_expired(&self, sessions: &mut BrokerSessions, handover: &mut ControllerHandover) {
        let now = self.clock.mono();
        sessions.update(&self.metadata.image(), now);
        let silence = sessions.silence_at_expiry(self.node, now);
        if silence.is_some_and(|silence| handover.decide(silence, now)) && self.hand_over().await {
            return;
        }
        let due = sessions.due(now).into_iter().filter(|(broker, _)| *broker != self.node);
        due.for_each(|(broker, epoch)| {
            self.fence(broker, epoch, "its session has expired without a heartbeat")
        });
    }

    /// Returns whether this node has lost its role.
    async fn hand_over(&self) -> bool {
        let status = self.quorum.status();
        if status.borrow().voters.len() == 1 {
            return false;
        }
        tracing::warn!("most brokers send no heartbeats to this controller; handing over to another one");
        self.quorum.hand_over().await;
        !status.borrow().is_leader()
    }

    fn report_late(&self, sessions: &mut BrokerSessions) {
        let late = sessions.late(self.clock.mono());
        self.late.set(late.into_iter().filter(|broker| *broker != self.node).collect());
    }

    fn time_until(&self, deadline: Option<Mono>) -> Duration {
        deadline.map_or(MAX_SLEEP, |deadline| deadline.since(self.clock.mono()))
    }

    fn other_leader(&self, status: &QuorumStatus) -> Option<BrokerId> {
        MemberAddress::node_of(status.leader_address()?).filter(|node| *node != self.node)
    }

    /// A new leader starts a session for every broker, and checks at once those without a connection. The previous
    /// leader may have been silent for some time already. If it resigned instead, its next heartbeat comes in time.
    fn start_sessions(
        &self,
        status: &QuorumStatus,
        leadership: &mut Option<(u64, BrokerSessions)>,
        previous_leader: Option<BrokerId>,
        handover: &mut ControllerHandover,
    ) {
        if !status.leader_ready || metadata::features::needs_lift(&self.metadata.image()) {
            *leadership = None;
            return;
        }
        if leadership.as_ref().is_some_and(|(term, _)| *term == status.term) {
            return;
        }
        let image = self.metadata.image();
        let now = self.clock.mono();
        let mut sessions =
            BrokerSessions::take_over(&image, now, self.session).with_gaps(self.quorum.gaps().clone());
        match previous_leader {
            Some(_) if self.quorum.may_be_cut_off() => sessions.allow_to_resume(now),
            Some(previous) => sessions.was_silent(previous, self.quorum.other_leader_silence(), now),
            None => {}
        }
        let round_trip = previous_leader.map_or(Duration::ZERO, |previous| self.source(previous).round_trip);
        if self.quorum.other_leader_silence() >= MAX_TRANSFER_TIME + round_trip * 2 {
            handover.predecessor_was_silent();
        }
        self.logged_fences.lock().clear();
        *leadership = Some((status.term, sessions));
    }

    fn handle(&self, event: PeerEvent, sessions: Option<&mut BrokerSessions>) {
        match (event, sessions) {
            (PeerEvent::Heartbeat { broker, epoch }, Some(sessions)) => {
                let image = self.metadata.image();
                if image.brokers.get(broker).is_some_and(|known| known.epoch == epoch) {
                    self.logged_fences.lock().remove(&broker);
                    sessions.record_heartbeat_from(broker, epoch, self.source(broker), self.clock.mono());
                }
            }
            (PeerEvent::Disconnected(PeerIdentity::Broker { broker, epoch }), Some(sessions)) => {
                sessions.lost(broker, epoch, self.clock.mono())
            }
            (PeerEvent::Disconnected(PeerIdentity::Member(member)), _) => self.verify_leader(member),
            (PeerEvent::Heartbeat { .. } | PeerEvent::Disconnected(PeerIdentity::Broker { .. }), None) => {}
        }
    }

    fn dial_broker(
        &self,
        crashes: &CrashCheck,
        (broker, epoch): (BrokerId, BrokerEpoch),
    ) -> Option<impl Future<Output = Option<FailedDial>> + use<>> {
        let image = self.metadata.image();
        let known = serving(&image, broker, epoch).filter(|_| broker != self.node)?;
        if self.client.confirmed.may_be_of_original(epoch) {
            // Clients and followers must not be sent to a broker of the original, which accepts connections.
            self.fence(broker, epoch, "it has not contacted this restored copy");
            return None;
        }
        let (limit, begun) = (CONNECT_TIMEOUT + self.source(broker).round_trip, Instant::now());
        let failure = move || FailedDial { broker, epoch, has_timed_out: begun.elapsed() >= limit };
        Some(crashes.has_crashed(known, limit)?.map(move |has_crashed| has_crashed.then(failure)))
    }

    fn fence_crashed(
        &self,
        FailedDial { broker, epoch, has_timed_out }: FailedDial,
        sessions: &BrokerSessions,
    ) {
        if has_timed_out && !sessions.is_unreachable_alone(broker, epoch) {
            return;
        }
        // A broker that has shut down during the check has not failed.
        if serving(&self.metadata.image(), broker, epoch).is_some() {
            self.fence(broker, epoch, "it has no connection to this node and refuses a new one");
        } else {
            seam::spawn(fence(self.metadata.clone(), broker, epoch));
        }
    }

    /// Every broker is a member of the quorum.
    fn source(&self, node: BrokerId) -> HeartbeatSource {
        let status = self.quorum.status();
        let status = status.borrow();
        let mut members = status.voters.iter().chain(&status.learners);
        let found = members.find(|(_, at)| MemberAddress::node_of(at) == Some(node));
        let member = found.map_or(status.node_id, |(member, _)| *member);
        HeartbeatSource { member, round_trip: self.quorum.round_trip(member) }
    }

    fn fence(&self, broker: BrokerId, epoch: BrokerEpoch, why: &str) {
        if self.logged_fences.lock().insert(broker, epoch) != Some(epoch) {
            tracing::warn!(%broker, "fencing a broker: {why}");
        }
        seam::spawn(fence(self.metadata.clone(), broker, epoch));
    }

    fn verify_leader(&self, member: u64) {
        let status = self.quorum.status().borrow().clone();
        if status.leader != Some(member) || status.is_leader() || !status.voters.contains_key(&status.node_id)
        {
            return;
        }
        let Some(address) = status.leader_address().cloned() else { return };
        if self.verified_term.swap(status.term, Ordering::Relaxed) == status.term {
            return;
        }
        let verified_term = self.verified_term.clone();
        let client = self.client.clone();
        let quorum = self.quorum.clone();
        let round_trip = quorum.round_trip(member);
        seam::spawn(async move {
            if !client.dial(&address, CONNECT_TIMEOUT + round_trip).await {
                sleep(election_delay(&status, round_trip)).await;
                let node = MemberAddress::node_of(&address).map(|node| node.0);
                tracing::warn!(node, "the active controller has failed; starting an election");
                quorum.replace_leader(status.term).await;
            }
            // Fails if a newer leader is being verified.
            let _ = verified_term.compare_exchange(status.term, 0, Ordering::Relaxed, Ordering::Relaxed);
        });
    }
}

/// Replaces a leader of the quorum whose machine is frozen or cut off, in either direction: its connections stay open.
/// Runs until the quorum has stopped.
pub async fn replace_silent_leaders(quorum: Quorum) {
    let mut status = quorum.status();
    let follows = |status: &QuorumStatus| {
        let is_voter = status.voters.contains_key(&status.node_id);
        status.state != QuorumState::Running || is_voter && status.leader.is_some() && !status.is_leader()
    };
    while let Ok(now) = status.wait_for(follows).await.map(|status| status.clone()) {
        if now.state != QuorumState::Running {
            return;
        }
        if !quorum.time_until_late().is_zero() {
            quorum.heartbeats().within(quorum.time_until_late()).await;
            continue;
        }
        // If this process was delayed, requests of the leader may have arrived and wait to be read.
        sleep(SILENCE_GRACE).await;
        if quorum.time_until_late().is_zero()
            && quorum.majority_misses_leader().await
            && quorum.misses_leader()
        {
            let round_trip = now.leader.map_or(Duration::ZERO, |leader| quorum.round_trip(leader));
            sleep(election_delay(&now, round_trip)).await;
            if quorum.misses_leader() {
                tracing::warn!("the active controller is silent or unreachable; starting an election");
                quorum.replace_leader(now.term).await;
            }
        }
        let until_silent = Some(quorum.time_until_silent()).filter(|time| !time.is_zero());
        sleep(until_silent.map_or(SILENCE_INTERVAL, |time| time.min(SILENCE_INTERVAL))).await;
    }
}

/// Elections of several voters are staggered in the order of their ids.
fn election_delay(status: &QuorumStatus, round_trip: Duration) -> Duration {
    let others = status.voters.keys().filter(|id| Some(**id) != status.leader);
    (ELECTION_STAGGER + round_trip) * others.take_while(|id| **id != status.node_id).count() as u32
}

/// `None` also for a broker that is shutting down, because it fences itself.
fn serving(image: &MetadataImage, broker: BrokerId, epoch: BrokerEpoch) -> Option<&Arc<BrokerRegistration>> {
    image.brokers.get(broker).filter(|known| known.epoch == epoch && known.is_active())
}

/// Only as the active controller: a newer one has sessions of its own.
async fn fence(metadata: Metadata, id: BrokerId, epoch: BrokerEpoch) {
    if let Err(code) = metadata.submit_here(FenceBroker { id, epoch }).await {
        tracing::debug!(broker = %id, %code, "failed to fence a broker");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::testing::hang_limit;
    use common::types::Uuid;
    use config::BrokerConfig;
    use metadata::controller::{Policy, PreviousShutdown, RegisterBroker, UnfenceBroker};
    use metadata::image::BrokerEndpoint;
    use metadata::{ControllerEnv, MetadataMachine, SingleController};
    use std::collections::BTreeMap;
    use storage::disk::fault::FaultDisk;
    use tokio::time::timeout;
    use transport::dialer::Dialers;

    const LISTENER: &str = "PLAINTEXT";

    /// The failure detector of node 1, which is the only voter. Sessions never expire.
    async fn detector() -> (FailureDetector, Metadata) {
        let settings = raft::QuorumSettings {
            executor: raft::DiskExecutor::Inline,
            ..raft::QuorumSettings::new(1, "/meta")
        };
        let (machine, images) = MetadataMachine::new();
        let started = Quorum::start(settings, Arc::new(FaultDisk::new(1)), Box::new(machine), raft::NoPeers);
        let quorum = started.await.unwrap();
        let clock = Clock::start();
        let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 1 };
        let controller = ControllerEnv { node: BrokerId(1), policy, clock, fresh_id: Box::new(Uuid::new_v4) };
        let metadata = Metadata::start(quorum.clone(), images, controller, Arc::new(SingleController));
        quorum.initialize(BTreeMap::from([(1, "1@127.0.0.1:1".into())])).await.unwrap();
        quorum.status().wait_for(|status| status.leader_ready).await.unwrap();
        let client = QuorumClient::new(1, Dialers::default());
        let listener = LISTENER.to_owned();
        let detector = FailureDetector {
            node: BrokerId(1),
            quorum,
            metadata: metadata.clone(),
            client,
            listener,
            session: MAX_SLEEP,
            clock,
            late: LateBrokers::default(),
            verified_term: Arc::default(),
            logged_fences: Arc::default(),
        };
        (detector, metadata)
    }

    /// Registers and unfences broker 2, at `port` of this machine.
    async fn serve(quorum: &Quorum, metadata: &Metadata, port: u16) -> BrokerEpoch {
        quorum.add_learner(2, format!("2@127.0.0.1:{port};broker")).await.unwrap();
        let name = LISTENER.to_owned();
        let host = "127.0.0.1".to_owned();
        let register = RegisterBroker {
            id: BrokerId(2),
            incarnation: Uuid::new_v4(),
            listeners: vec![BrokerEndpoint { name, host, port, protocol: 0 }],
            rack: None,
            directories: vec![Uuid::new_v4()],
            features: vec![],
            boot_id: String::new(),
            start: PreviousShutdown::Clean,
            directory_epochs: vec![],
            copied_directories: vec![],
        };
        let epoch = metadata.submit(register).await.unwrap();
        metadata.submit(UnfenceBroker { id: BrokerId(2), epoch }).await.unwrap();
        epoch
    }

    async fn wait_until_fenced(metadata: &Metadata) {
        let mut images = metadata.watch();
        let fenced = images.wait_for(|image| !image.brokers.is_alive(BrokerId(2)));
        timeout(hang_limit(), fenced).await.expect("it is fenced").unwrap();
    }

    #[tokio::test]
    async fn a_broker_that_dies_before_its_first_heartbeat_is_fenced() {
        let (detector, metadata) = detector().await;
        let (_events, queue) = mpsc::channel(1);
        let quorum = detector.quorum.clone();
        seam::spawn(detector.run(queue));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        serve(&quorum, &metadata, listener.local_addr().unwrap().port()).await;
        let _probe = listener.accept().await.unwrap();
        drop(listener);
        wait_until_fenced(&metadata).await;
    }

    #[tokio::test]
    async fn a_broker_that_shuts_down_during_the_check_is_not_reported_as_failed() {
        let (detector, metadata) = detector().await;
        let epoch = serve(&detector.quorum, &metadata, 1).await;
        let sessions = BrokerSessions::take_over(&metadata.image(), detector.clock.mono(), MAX_SLEEP);
        fence(metadata.clone(), BrokerId(2), epoch).await;
        wait_until_fenced(&metadata).await;
        detector.fence_crashed(FailedDial { broker: BrokerId(2), epoch, has_timed_out: false }, &sessions);
        assert!(detector.logged_fences.lock().is_empty());
    }

    #[tokio::test]
    async fn only_a_refusal_counts_during_a_stall() {
        let (detector, metadata) = detector().await;
        let (broker, epoch) = (BrokerId(2), serve(&detector.quorum, &metadata, 1).await);
        let mut sessions = BrokerSessions::take_over(&metadata.image(), detector.clock.mono(), MAX_SLEEP);
        sessions.check_for_stall(detector.node, Some(MAX_SLEEP), detector.clock.mono());
        let fences = |has_timed_out| {
            detector.fence_crashed(FailedDial { broker, epoch, has_timed_out }, &sessions);
            detector.logged_fences.lock().contains_key(&broker)
        };
        assert_eq!([true, false].map(fences), [false, true]);
    }

    #[tokio::test]
    async fn a_port_that_never_accepted_a_connection_shows_no_crash() {
        let (FailureDetector { quorum, client, listener, .. }, metadata) = detector().await;
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        serve(&quorum, &metadata, closed.local_addr().unwrap().port()).await;
        let mut crashes = CrashCheck::new(quorum, client, listener);
        crashes.update(&metadata);
        tokio::task::yield_now().await;
        assert!(
            crashes.has_crashed(metadata.image().brokers.get(BrokerId(2)).unwrap(), hang_limit()).is_none()
        );
    }
}
