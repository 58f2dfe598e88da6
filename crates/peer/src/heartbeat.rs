//! The heartbeats of a broker to the active controller. Most of them need no request: see [`super::piggyback`].

use super::HEARTBEAT;
use super::failure_detector::PeerEvent;
use super::late_brokers::LateBrokers;
use super::member_address::MemberAddress;
use super::message::{HeartbeatRequest, HeartbeatResponse, decode_heartbeat_response, encode_heartbeat};
use super::quorum_client::QuorumClient;
use common::retries::RetryBackoff;
use common::types::{BrokerEpoch, BrokerId, ErrorCode, Uuid};
use metadata::Metadata;
use metadata::controller::{FenceBroker, UnfenceBroker};
use raft::Quorum;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};

/// Between two heartbeats of the active controller to itself. They only unfence its broker if necessary.
const OWN_INTERVAL: Duration = Duration::from_secs(1);
/// Between two requests while heartbeats are piggybacked. The quorum needs no probe of its own for the round trip as
/// long as there is a request in every second.
const REQUEST_INTERVAL: Duration = Duration::from_millis(900);
/// Between two attempts after a failure.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of a heartbeat, unless the interval is longer. It has to exceed the round trip between distant nodes.
const MIN_TIMEOUT: Duration = Duration::from_secs(1);
/// A broker that gets no metadata for this time sends no more heartbeats, and is fenced. Without metadata,
/// it would neither open new partitions nor accept followers that have restarted.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// So long before its heartbeats stop for that reason, a broker no longer counts on its roles.
const NOTICE: Duration = Duration::from_secs(1);
/// An accepted heartbeat proves for this time that the broker keeps its roles. A longer interval than
/// [`REQUEST_INTERVAL`], and two round trips, come on top.
const PROOF_TIME: Duration = Duration::from_millis(1750);

/// The state that a broker wants to be in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DesiredState {
    Serving,
    /// Other brokers lead the partitions, because a disk does not respond.
    Fenced,
    /// The broker hands over its partitions, and still sends heartbeats.
    ShuttingDown,
    Stopped,
}

/// Sends heartbeats, and unfences the broker if it was fenced by mistake.
pub struct HeartbeatSender {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
    pub incarnation: Uuid,
    pub metadata: Metadata,
    pub quorum: Quorum,
    pub client: QuorumClient,
    /// Takes the heartbeats while this node itself leads the quorum.
    pub events: mpsc::Sender<PeerEvent>,
    pub interval: Duration,
    pub late: LateBrokers,
    /// The time of the last piggybacked heartbeat.
    pub piggybacked: watch::Receiver<Instant>,
    /// How long the leader took to respond to the last heartbeat.
    pub response_time: Duration,
    /// When the last heartbeat that another node has accepted was sent. The senders of a broker share it.
    pub accepted: watch::Sender<Option<Instant>>,
    /// Whether heartbeats are suspended, because no controller sends metadata to this node.
    pub is_suspended: watch::Sender<bool>,
}

impl HeartbeatSender {
    /// Returns after the first accepted heartbeat. From then on the leader notices when this broker's connection
    /// closes.
    pub async fn first_accepted(mut self) -> HeartbeatSender {
        let backoff = RetryBackoff::between(RETRY_INTERVAL, self.interval.max(RETRY_INTERVAL));
        while !self.send().await {
            backoff.wait().await;
        }
        self
    }

    /// Sends heartbeats until `desired` is [`DesiredState::Stopped`].
    pub async fn run(mut self, mut desired: watch::Receiver<DesiredState>) {
        let mut status = self.metadata.status();
        let mut feed = MetadataFeed::new(None);
        loop {
            let (leader, is_leader) = {
                let now = status.borrow_and_update();
                (now.leader, now.is_leader())
            };
            let interval = if is_leader { self.interval.max(OWN_INTERVAL) } else { self.interval };
            let sent_at = Instant::now();
            let is_cut = feed.is_cut(leader, self.quorum.time_without_entries());
            self.note_suspension(is_cut);
            let is_accepted = tokio::select! {
                is_accepted = async { !is_cut && self.send().await } => is_accepted,
                Ok(_) = status.wait_for(|status| status.leader != leader) => continue,
            };
            if self.client.access.own_refusal().borrow().is_some() {
                self.fence_own_broker(is_leader).await;
            } else if !is_cut && *desired.borrow() == DesiredState::Serving {
                self.unfence().await;
            }
            tokio::select! {
                () = self.next_request(sent_at, is_accepted.then_some(interval)) => {}
                // A new leader gets a heartbeat at once.
                Ok(_) = status.wait_for(|status| status.leader != leader) => {}
                Ok(_) = desired.wait_for(|desired| *desired == DesiredState::Stopped) => return,
            }
        }
    }

    fn note_suspension(&self, is_suspended: bool) {
        let changes = |was: &mut bool| std::mem::replace(was, is_suspended) != is_suspended;
        if !self.is_suspended.send_if_modified(changes) || !is_suspended {
            return;
        }
        if self.quorum.silence() < PROOF_TIME {
            tracing::warn!(
                "the controller's heartbeats arrive, but not its metadata; this broker is fenced until it does. Check \
                 the MTU between the nodes"
            );
        } else {
            tracing::warn!(
                "no contact from an active controller; heartbeats are suspended until contact resumes{}",
                self.client.last_errors()
            );
        }
    }

    /// Returns when the next request is due. `interval` is `None` if the last one has failed.
    async fn next_request(&self, sent_at: Instant, interval: Option<Duration>) {
        // Only requests show that a slow leader has become fast again.
        let is_normal = self.response_time * 2 <= self.interval && !self.is_fenced();
        match interval {
            Some(interval) if interval < REQUEST_INTERVAL && is_normal => {
                wait_while_piggybacked(self.piggybacked.clone(), sent_at, interval, || self.is_fenced()).await
            }
            // Together with a heartbeat of the quorum, so that each node wakes up once for both.
            _ => self.quorum.heartbeats().after(sent_at, interval.unwrap_or(RETRY_INTERVAL)).await,
        }
    }

    /// Returns whether the leader accepted the heartbeat.
    pub async fn send(&mut self) -> bool {
        let status = self.metadata.status().borrow().clone();
        let HeartbeatRequest { broker, epoch } = HeartbeatRequest { broker: self.broker, epoch: self.epoch };
        let Some(leader) = status.leader else { return false };
        if leader == status.node_id {
            self.check_own_permission();
            return self.events.try_send(PeerEvent::Heartbeat { broker, epoch }).is_ok();
        }
        let Some(address) = status.leader_address() else { return false };
        let body = encode_heartbeat(HeartbeatRequest { broker, epoch }, status.node_id);
        let sent_at = Instant::now();
        let mut response = pin!(self.client.call(address, HEARTBEAT, body, MIN_TIMEOUT.max(self.interval)));
        // As in the controller's sessions, a peer is late after half of its timeout.
        let base = (self.interval + self.quorum.round_trip(leader)) * 2;
        let response = match timeout(self.quorum.gaps().timeout(leader, base) / 2, &mut response).await {
            Ok(response) => response,
            Err(_) => {
                self.late.set(MemberAddress::node_of(address).into_iter().collect());
                response.await
            }
        };
        let response = response.ok().and_then(|response| decode_heartbeat_response(&response));
        let Some((HeartbeatResponse::Yes, late)) = response else { return false };
        self.client.access.set_own_refusal(None);
        self.late.set(late);
        self.accepted.send_modify(|accepted| *accepted = Some(sent_at).max(*accepted));
        self.response_time = sent_at.elapsed();
        self.quorum.note_response_time(leader, self.response_time);
        true
    }

    /// Whether a controller with a majority has recently heard this broker, and sent it metadata.
    pub fn is_heard(&self) -> bool {
        let (leader, is_leader) = {
            let status = self.metadata.status();
            let status = status.borrow();
            (status.leader, status.is_leader())
        };
        if is_leader {
            return self.quorum.majority_silence().is_none_or(|silence| silence < PROOF_TIME);
        }
        let round_trip = leader.map_or(Duration::ZERO, |leader| self.quorum.round_trip(leader));
        let limit = PROOF_TIME + self.interval.saturating_sub(REQUEST_INTERVAL) + round_trip * 2;
        let is_accepted = self.accepted.borrow().is_some_and(|sent_at| sent_at.elapsed() < limit);
        is_accepted
            && self.quorum.silence() < limit
            && self.quorum.time_without_entries() < MAX_SILENCE - NOTICE
    }

    /// No other node checks the broker of the active controller. As the last one it stays, so that administrators can
    /// correct the ACLs through it.
    fn check_own_permission(&self) {
        let (access, image) = (&self.client.access, self.metadata.image());
        let is_replaceable =
            || image.brokers.alive().any(|it| it.id != self.broker && !access.is_revoked(it.id));
        let refusal = access.expected_refusal().filter(|_| is_replaceable());
        refusal.iter().for_each(|refusal| access.log_own_refusal(self.broker, refusal));
        access.set_own_refusal(refusal);
    }

    /// The active controller fences the other brokers when it refuses their heartbeats.
    async fn fence_own_broker(&self, is_leader: bool) {
        if is_leader && !self.is_fenced() {
            // The next heartbeat repeats it after a failure.
            let _ = self.metadata.submit(FenceBroker { id: self.broker, epoch: self.epoch }).await;
        }
    }

    fn is_fenced(&self) -> bool {
        let image = self.metadata.image();
        image
            .brokers
            .get(self.broker)
            .is_some_and(|broker| broker.incarnation == self.incarnation && broker.fenced)
    }

    async fn unfence(&self) {
        if !self.is_fenced() {
            return;
        }
        tracing::warn!("the controller fenced this broker although it is running; requesting to be unfenced");
        let command = UnfenceBroker { id: self.broker, epoch: self.epoch };
        // The next heartbeat must not wait for this, or the broker would be fenced again.
        match timeout(self.interval, self.metadata.submit(command)).await {
            Ok(Ok(()) | Err(ErrorCode::StaleBrokerEpoch)) => {}
            Ok(Err(code)) => tracing::info!(%code, "still fenced"),
            Err(_) => tracing::info!("still fenced: the controller did not respond"),
        }
    }
}

/// The leader from which this node expects its metadata.
struct MetadataFeed {
    leader: Option<u64>,
    since: Instant,
}

impl MetadataFeed {
    fn new(leader: Option<u64>) -> MetadataFeed {
        MetadataFeed { leader, since: Instant::now() }
    }

    /// `silence` is the time without metadata from another leader, or zero while this node leads. It counts only
    /// from the last change of the leader.
    fn is_cut(&mut self, leader: Option<u64>, silence: Duration) -> bool {
        if silence.is_zero() || leader.is_some() && leader != self.leader {
            *self = MetadataFeed::new(leader);
        }
        silence.min(self.since.elapsed()) >= MAX_SILENCE
    }
}

/// Returns once a heartbeat is late by a quarter of `interval`, the broker is fenced, or [`REQUEST_INTERVAL`] is over.
async fn wait_while_piggybacked(
    mut piggybacked: watch::Receiver<Instant>,
    sent_at: Instant,
    interval: Duration,
    is_fenced: impl Fn() -> bool,
) {
    let mut last = sent_at;
    while last < sent_at + REQUEST_INTERVAL && !is_fenced() {
        let previous = last;
        tokio::select! {
            biased;
            Ok(time) = piggybacked.wait_for(|time| *time > previous) => last = *time,
            () = sleep_until(previous + interval * 5 / 4) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::piggyback::PiggybackedHeartbeats;
    use super::*;

    const NEVER: u64 = u64::MAX;

    const fn ms(time: u64) -> Duration {
        Duration::from_millis(time)
    }

    /// A response to the leader. Times are in ms since the last request of the broker.
    struct Response {
        requested: u64,
        sent: u64,
    }

    fn prompt(times: impl IntoIterator<Item = u64>) -> Vec<Response> {
        times.into_iter().map(|time| Response { requested: time, sent: time }).collect()
    }

    /// The time until the next request, with an interval of 100 ms.
    async fn next_request(responses: Vec<Response>, fenced_at: u64) -> Duration {
        let heartbeats = PiggybackedHeartbeats::default();
        let (piggybacked, sent_at) = (heartbeats.watch(), Instant::now());
        tokio::spawn(async move {
            for Response { requested, sent } in responses {
                sleep_until(sent_at + ms(sent)).await;
                heartbeats.note(sent_at + ms(requested));
            }
        });
        wait_while_piggybacked(piggybacked, sent_at, ms(100), || sent_at.elapsed() >= ms(fenced_at)).await;
        sent_at.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn piggybacked_heartbeats_replace_most_requests() {
        assert_eq!(next_request(prompt((100..2000).step_by(100)), NEVER).await, ms(900));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_replaces_a_missing_heartbeat() {
        assert_eq!(next_request(vec![], NEVER).await, ms(125));
        assert_eq!(next_request(prompt([100, 200, 400]), NEVER).await, ms(325));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_disk_does_not_delay_the_next_request() {
        assert_eq!(next_request(vec![Response { requested: 100, sent: 500 }], NEVER).await, ms(125));
        assert_eq!(next_request(vec![Response { requested: 10, sent: 120 }], NEVER).await, ms(135));
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_pause_while_the_leader_does_not_reach_the_broker() {
        let mut feed = MetadataFeed::new(Some(1));
        tokio::time::advance(MAX_SILENCE).await;
        assert!(feed.is_cut(Some(1), MAX_SILENCE));
        assert!(!feed.is_cut(Some(1), ms(100)));
        assert!(!feed.is_cut(Some(2), MAX_SILENCE), "a new leader has had no time yet");
    }

    #[tokio::test(start_paused = true)]
    async fn a_fenced_broker_stops_waiting() {
        assert_eq!(next_request(prompt((100..2000).step_by(100)), 250).await, ms(300));
    }
}
