//! Heartbeats of brokers that are piggybacked on the messages of the quorum, which saves a round trip in each interval.
//!
//! ```text
//!   broker                                              leader of the quorum
//!     HEARTBEAT, with the broker's member id ─────────►  subscribes the member while that connection is open
//!     ◄───────── RAFT_AND_HEARTBEAT: the late brokers, and a Raft message
//!     the Raft response, marked as a heartbeat ───────►  extends the session
//! ```
//!
//! A subscription ends with the first request that brings no heartbeat, because the member's broker may have stopped.
//! It also ends unless the broker's own requests keep arriving: without them, it could not change an ISR.

use super::failure_detector::PeerEvent;
use super::late_brokers::LateBrokers;
use super::message::{HeartbeatRequest, decode, encode};
use super::quorum_client::QuorumClient;
use super::{RAFT, RAFT_AND_HEARTBEAT};
use bytes::Bytes;
use common::types::BrokerId;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use raft::{PeerMember, Transport, Unreachable};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use transport::wire::ClientInfo;

/// By default, a broker sends a request every 0.9 s, and its proof of leadership ends before this time.
const SUBSCRIPTION_TIME: Duration = Duration::from_secs(2);

/// Sends the requests of the quorum. The responses of subscribed members are also the heartbeats of their brokers.
/// Clones share the subscriptions.
#[derive(Clone, Debug)]
pub struct QuorumTransport {
    client: QuorumClient,
    late: LateBrokers,
    events: mpsc::Sender<PeerEvent>,
    /// By member id.
    subscriptions: Arc<Mutex<BTreeMap<u64, Subscription>>>,
}

#[derive(Debug)]
struct Subscription {
    heartbeat: HeartbeatRequest,
    /// The connection of the broker's own requests. The failure detector takes each heartbeat as proof that it is open.
    connection: Weak<ClientInfo>,
    renewed: Instant,
}

impl QuorumTransport {
    pub fn new(client: QuorumClient, late: LateBrokers, events: mpsc::Sender<PeerEvent>) -> QuorumTransport {
        QuorumTransport { client, late, events, subscriptions: Arc::default() }
    }

    /// From now on the responses of `member` can repeat a heartbeat that has arrived on `connection`.
    pub(super) fn subscribe(&self, member: u64, heartbeat: HeartbeatRequest, connection: &Arc<ClientInfo>) {
        let mut subscriptions = self.subscriptions.lock();
        // So there is at most one subscription for each open connection.
        subscriptions
            .retain(|_, other| other.is_open() && other.connection.as_ptr() != Arc::as_ptr(connection));
        let connection = Arc::downgrade(connection);
        subscriptions.insert(member, Subscription { heartbeat, connection, renewed: Instant::now() });
    }

    fn heartbeat_of(&self, member: u64) -> Option<HeartbeatRequest> {
        let subscriptions = self.subscriptions.lock();
        let found = subscriptions.get(&member).filter(|found| found.renewed.elapsed() < SUBSCRIPTION_TIME)?;
        // A voter without the permission still responds, but its broker must be fenced.
        self.client.access.permits(&*found.connection.upgrade()?).then_some(found.heartbeat)
    }

    async fn send(&self, to: &PeerMember, message: Bytes, limit: Duration) -> Result<Bytes, Unreachable> {
        if !self.client.access.wait_for_permission(to, limit).await {
            return Err(Unreachable {
                id: to.id,
                why: "it has not shown the ClusterAction permission".into(),
            });
        }
        if self.heartbeat_of(to.id).is_none() {
            return self.client.call_member(to, RAFT, &message, limit).await;
        }
        let request = encode_request(&self.late.get(), &message);
        let response = self.client.call_member(to, RAFT_AND_HEARTBEAT, &request, limit).await;
        let malformed = || Unreachable { id: to.id, why: "malformed response".into() };
        let response = response.and_then(|body| PiggybackResponse::decode(&body).ok_or_else(malformed));
        let is_heartbeat = response.as_ref().is_ok_and(|response| response.is_heartbeat);
        // The connection may have closed meanwhile.
        if let Some(HeartbeatRequest { broker, epoch }) = self.heartbeat_of(to.id).filter(|_| is_heartbeat) {
            // If the queue is full, the next heartbeat counts.
            let _ = self.events.try_send(PeerEvent::Heartbeat { broker, epoch });
        } else {
            self.subscriptions.lock().remove(&to.id);
        }
        response.map(|response| response.message)
    }
}

impl Subscription {
    fn is_open(&self) -> bool {
        self.connection.strong_count() > 0
    }
}

impl Transport for QuorumTransport {
    fn call<'a>(
        &'a self,
        to: &'a PeerMember,
        request: Bytes,
        limit: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        self.send(to, request, limit).boxed()
    }

    fn accepts_keep_alives(&self, member: u64) -> bool {
        self.heartbeat_of(member).is_some()
    }
}

/// The heartbeats that this node has sent in responses to the leader. Clones share them.
#[derive(Clone, Debug)]
pub struct PiggybackedHeartbeats(watch::Sender<Instant>);

impl Default for PiggybackedHeartbeats {
    fn default() -> PiggybackedHeartbeats {
        PiggybackedHeartbeats(watch::Sender::new(Instant::now()))
    }
}

impl PiggybackedHeartbeats {
    /// The time of the last heartbeat. Responses are heartbeats only while such a receiver exists.
    pub fn watch(&self) -> watch::Receiver<Instant> {
        self.0.subscribe()
    }

    /// Notes a response that leaves now, and returns whether it is a heartbeat. It counts from the arrival of its
    /// request, because the leader stops waiting for a response that a slow disk delays.
    pub(super) fn note(&self, requested_at: Instant) -> bool {
        self.0.send(requested_at).is_ok()
    }
}

/// The late brokers in postcard, then the Raft message.
pub(super) fn encode_request(late: &[BrokerId], message: &[u8]) -> Vec<u8> {
    [&encode(&late), message].concat()
}

pub(super) fn decode_request(body: &Bytes) -> Option<(Vec<BrokerId>, Bytes)> {
    let (late, message) = postcard::take_from_bytes(body).ok()?;
    Some((late, body.slice_ref(message)))
}

/// One byte for the flag, then the Raft message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PiggybackResponse {
    pub is_heartbeat: bool,
    pub message: Bytes,
}

impl PiggybackResponse {
    pub fn encode(&self) -> Vec<u8> {
        [&[u8::from(self.is_heartbeat)], &*self.message].concat()
    }

    fn decode(body: &Bytes) -> Option<PiggybackResponse> {
        Some(PiggybackResponse { is_heartbeat: decode(body)?, message: body.slice(1..) })
    }
}

#[cfg(test)]
mod tests {
    use super::super::peer_client::tests::{keyed_request, respond};
    use super::super::quorum_client::wrap_response;
    use super::*;
    use common::types::BrokerEpoch;
    use std::net::Ipv4Addr;
    use tokio::net::{TcpListener, TcpStream};
    use transport::dialer::Dialers;

    const MEMBER: u64 = 7;
    const HEARTBEAT: HeartbeatRequest = HeartbeatRequest { broker: BrokerId(2), epoch: BrokerEpoch(9) };
    const ANSWER: Bytes = Bytes::from_static(b"answer");

    /// The transport of a leader, and the other end of its connection to a member.
    struct Link {
        transport: QuorumTransport,
        events: mpsc::Receiver<PeerEvent>,
        listener: TcpListener,
        stream: Option<TcpStream>,
    }

    #[derive(Clone, Copy)]
    enum Reaction {
        Heartbeat,
        NoHeartbeat,
        Close,
    }

    impl Link {
        async fn new() -> Link {
            let (sender, events) = mpsc::channel(8);
            let client = QuorumClient::new(1, Dialers::default());
            let transport = QuorumTransport::new(client, LateBrokers::default(), sender);
            Link {
                transport,
                events,
                listener: TcpListener::bind("127.0.0.1:0").await.unwrap(),
                stream: None,
            }
        }

        fn subscribe(&self) -> Arc<ClientInfo> {
            let connection = Arc::new(ClientInfo::new(1, (Ipv4Addr::LOCALHOST, 1).into(), "C".into()));
            self.transport.subscribe(MEMBER, HEARTBEAT, &connection);
            connection
        }

        /// Sends a Raft message, and drops `closing` before the member reacts. Returns the API key of the request.
        async fn call(&mut self, reaction: Reaction, closing: Option<Arc<ClientInfo>>) -> i16 {
            let to = PeerMember { id: MEMBER, address: format!("2@{}", self.listener.local_addr().unwrap()) };
            let member = async {
                let mut stream = match self.stream.take() {
                    Some(stream) => stream,
                    None => self.listener.accept().await.unwrap().0,
                };
                let (key, id, _) = keyed_request(&mut stream).await;
                drop(closing);
                let is_heartbeat = matches!(reaction, Reaction::Heartbeat);
                let piggybacked = PiggybackResponse { is_heartbeat, message: ANSWER }.encode();
                if !matches!(reaction, Reaction::Close) {
                    let response = if key == RAFT { ANSWER.to_vec() } else { piggybacked };
                    respond(&mut stream, id, &wrap_response(&response)).await;
                    self.stream = Some(stream);
                }
                key
            };
            let call =
                self.transport.send(&to, Bytes::from_static(b"message"), common::testing::hang_limit());
            let (response, key) = tokio::join!(call, member);
            assert_eq!(response.ok(), (!matches!(reaction, Reaction::Close)).then_some(ANSWER));
            key
        }

        fn has_heartbeat(&mut self) -> bool {
            self.events.try_recv() == Ok(PeerEvent::Heartbeat { broker: BrokerId(2), epoch: BrokerEpoch(9) })
        }
    }

    #[tokio::test]
    async fn only_the_responses_of_a_subscribed_member_are_heartbeats() {
        let mut link = Link::new().await;
        assert_eq!(link.call(Reaction::Heartbeat, None).await, RAFT);
        assert!(!link.has_heartbeat() && !link.transport.accepts_keep_alives(MEMBER));
        let _connection = link.subscribe();
        assert!(link.transport.accepts_keep_alives(MEMBER));
        for _ in 0..2 {
            assert_eq!(link.call(Reaction::Heartbeat, None).await, RAFT_AND_HEARTBEAT);
            assert!(link.has_heartbeat());
        }
    }

    /// The broker has stopped.
    #[tokio::test]
    async fn a_subscription_ends_with_a_request_that_brings_no_heartbeat() {
        for reaction in [Reaction::NoHeartbeat, Reaction::Close] {
            let mut link = Link::new().await;
            let _connection = link.subscribe();
            assert_eq!(link.call(reaction, None).await, RAFT_AND_HEARTBEAT);
            assert_eq!(link.call(Reaction::Heartbeat, None).await, RAFT);
            assert!(!link.has_heartbeat());
        }
    }

    #[tokio::test]
    async fn a_response_is_no_heartbeat_once_the_connection_of_the_broker_has_closed() {
        let mut link = Link::new().await;
        let connection = link.subscribe();
        assert_eq!(link.call(Reaction::Heartbeat, Some(connection)).await, RAFT_AND_HEARTBEAT);
        drop(link.subscribe());
        assert_eq!(link.call(Reaction::Heartbeat, None).await, RAFT);
        assert!(!link.has_heartbeat());
    }

    #[tokio::test(start_paused = true)]
    async fn a_subscription_ends_without_requests_of_the_broker() {
        let link = Link::new().await;
        let _connection = link.subscribe();
        tokio::time::advance(SUBSCRIPTION_TIME / 2).await;
        assert_eq!(link.transport.heartbeat_of(MEMBER), Some(HEARTBEAT));
        tokio::time::advance(SUBSCRIPTION_TIME / 2).await;
        assert_eq!(link.transport.heartbeat_of(MEMBER), None);
    }

    #[tokio::test]
    async fn a_connection_has_one_subscription() {
        let link = Link::new().await;
        let connection = link.subscribe();
        link.transport.subscribe(MEMBER + 1, HEARTBEAT, &connection);
        assert!(link.transport.subscriptions.lock().keys().eq(&[MEMBER + 1]));
    }

    #[test]
    fn malformed_messages_are_rejected() {
        for body in [&[][..], &[2, 1], &[0xff, 0xff, 0xff, 0xff, 0x0f]] {
            let body = Bytes::copy_from_slice(body);
            assert_eq!((decode_request(&body), PiggybackResponse::decode(&body)), (None, None));
        }
    }
}
