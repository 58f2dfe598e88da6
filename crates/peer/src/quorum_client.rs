//! Connections to the members of the quorum, by their addresses.

use super::addressee::Addressees;
use super::last_attempts::LastAttempts;
use super::member_address::MemberAddress;
use super::message::{NodeDescription, decode};
use super::node_access::{NodeAccess, NodeRefusal};
use super::peer_client::{LateDelivery, PeerClient, PeerUnreachable};
use super::restored_copy::{ConfirmedAddresses, UNCONFIRMED};
use super::reverse::{Lane, ReverseConnections};
use super::{COMMAND, DESCRIBE_NODE, HEARTBEAT, QUORUM_ADMIN, RAFT, RAFT_AND_HEARTBEAT, VERSION};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::types::{BrokerId, ErrorCode};
use config::HostPort;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use metadata::{ControllerChannel, NotSent};
use raft::{PeerMember, Unreachable};
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use transport::dialer::{Dialed, Dialer, Dialers};
use transport::wire::node_identity::NodeIdentity;

/// The first byte of a response: whether the request was addressed to this member.
const ACCEPTED: u8 = 0;
const WRONG_MEMBER: u8 = 1;

/// The connections of one member to the others. Clones share them.
#[derive(Clone, Debug)]
pub struct QuorumClient {
    me: u64,
    /// The runtime of the quorum. It drives all connections, even for requests from another runtime.
    runtime: Handle,
    dialers: Dialers,
    pub(super) addressees: Addressees,
    clients: Arc<Mutex<HashMap<String, Arc<MemberClients>>>>,
    attempts: LastAttempts,
    pub(super) confirmed: ConfirmedAddresses,
    pub(super) access: NodeAccess,
    /// On a controller.
    pub(super) reverse: ReverseConnections,
    /// On a broker: the attempts to open reverse connections, and the leader that it has last asked to add it.
    pub(super) offers: LastAttempts,
    pub(super) joined_leader: watch::Sender<Option<String>>,
}

#[derive(Debug)]
struct MemberClients {
    member: MemberAddress,
    /// The listener of `member` that this node uses.
    at: HostPort,
    small: PeerClient,
    large: PeerClient,
    /// Each command waits for a commit.
    commands: PeerClient,
}

impl QuorumClient {
    /// Connects on the first request. Must be called on the runtime of the quorum.
    pub fn new(me: u64, dialers: Dialers) -> QuorumClient {
        QuorumClient {
            me,
            runtime: Handle::current(),
            addressees: Addressees::new(&dialers.to_brokers),
            dialers,
            clients: Arc::default(),
            attempts: LastAttempts::default(),
            confirmed: ConfirmedAddresses::default(),
            access: NodeAccess::default(),
            reverse: ReverseConnections::default(),
            offers: LastAttempts::default(),
            joined_leader: watch::Sender::default(),
        }
    }

    /// A client of the same node, whose requests do not delay those of this one.
    #[must_use]
    pub fn with_own_connections(&self) -> QuorumClient {
        let addressees = Addressees::new(&self.dialers.to_brokers);
        QuorumClient { addressees, clients: Arc::default(), ..self.clone() }
    }

    /// The controllers that this node fails to reach, each with the error of the last attempt. For the end of a log
    /// line: it begins with a semicolon, or is empty.
    pub fn last_errors(&self) -> String {
        Some(self.attempts.errors())
            .filter(|errors| !errors.is_empty())
            .unwrap_or_else(|| self.offers.errors())
    }

    /// Makes nodes of other clusters refuse the requests of this client.
    pub fn set_cluster(&self, id: &str) {
        self.addressees.set_cluster(id);
    }

    /// A new client for the inter-broker listener of `broker`.
    pub(super) fn broker_client(&self, broker: BrokerId, at: HostPort) -> PeerClient {
        PeerClient::new(at, self.dialers.to_brokers.clone()).meant_for(self.addressees.get(broker))
    }

    /// Whether the node of `address` accepts connections there.
    pub async fn dial(&self, address: &str, limit: Duration) -> bool {
        match self.clients(address).filter(|clients| self.confirmed.permits(&clients.member)) {
            Some(clients) => clients.small.dial(limit).await,
            None => false,
        }
    }

    /// Sends a request to `address` and returns the body of the response.
    pub(super) async fn call(
        &self,
        address: &str,
        key: i16,
        body: Bytes,
        limit: Duration,
    ) -> Result<Bytes, PeerUnreachable> {
        let malformed = || PeerUnreachable::unsent(&address, "malformed address");
        let clients = self.clients(address).ok_or_else(malformed)?;
        if !clients.member.is_controller {
            return self.call_broker(&clients, key, &body, limit).await;
        }
        let response = self.call_dialled(&clients, key, &body, limit).await;
        self.attempts.note(&clients.at, response.as_ref().err());
        response
    }

    /// Uses the broker's reverse connection, also if that opens during the call. All requests that may then arrive
    /// twice are idempotent.
    async fn call_broker(
        &self,
        clients: &MemberClients,
        key: i16,
        body: &[u8],
        limit: Duration,
    ) -> Result<Bytes, PeerUnreachable> {
        let is_raft = matches!(key, RAFT | RAFT_AND_HEARTBEAT);
        if !is_raft && !matches!(key, DESCRIBE_NODE | QUORUM_ADMIN) {
            // The broker leads: it is a voter that has lost its role as a controller.
            return self.call_dialled(clients, key, body, limit).await;
        }
        let deadline = Instant::now() + limit;
        let otherwise = async {
            if self.reverse.may_be_lacked_by(clients.member.node) {
                return self.call_dialled(clients, key, body, limit).await;
            }
            if is_raft {
                // After a failure, openraft would pause although the broker has connected.
                sleep(limit).await;
            }
            Err(PeerUnreachable::unsent(&clients.at, "the broker has no connection to this controller"))
        };
        let connection = tokio::select! {
            biased;
            connection = self.reverse.wait_for(&clients.member, Lane::of(body)) => connection,
            response = otherwise => return response,
        };
        let failed = |reason| PeerUnreachable { address: clients.at.to_string(), reason, unsent: false };
        connection.request(key, body, deadline).await.map_err(failed)
    }

    async fn call_dialled(
        &self,
        clients: &MemberClients,
        key: i16,
        body: &[u8],
        limit: Duration,
    ) -> Result<Bytes, PeerUnreachable> {
        if !self.confirmed.permits(&clients.member) {
            return Err(PeerUnreachable::unsent(&clients.at, UNCONFIRMED));
        }
        let response = clients.call(key, body, limit).await?;
        let Some(refusal) = NodeRefusal::decode(&response) else { return Ok(response) };
        let error = self.refused_by(&clients.member, &refusal);
        if key == HEARTBEAT {
            self.access.set_own_refusal(Some(refusal));
        }
        Err(error)
    }

    /// Logs the refusal by a controller, and returns it as the error of the request.
    pub(super) fn refused_by(&self, controller: &MemberAddress, refusal: &NodeRefusal) -> PeerUnreachable {
        self.access.log_own_refusal(controller.node, refusal);
        PeerUnreachable::unsent(self.endpoint(controller), &refusal.to_string())
    }

    /// Opens a connection that the caller owns.
    pub(super) async fn open_connection(&self, member: &MemberAddress) -> io::Result<Dialed> {
        if !self.confirmed.permits(member) {
            return Err(io::Error::other(UNCONFIRMED));
        }
        self.dialer(member).dial(self.endpoint(member)).await
    }

    /// The listener of `member` that this node uses.
    pub(super) fn endpoint<'a>(&self, member: &'a MemberAddress) -> &'a HostPort {
        member.at_listener(self.dialer(member).listener())
    }

    fn dialer(&self, member: &MemberAddress) -> &Dialer {
        if member.is_controller { &self.dialers.to_controllers } else { &self.dialers.to_brokers }
    }

    /// Sends a request that only the member `to` accepts, and returns its response.
    pub(super) async fn call_member(
        &self,
        to: &PeerMember,
        key: i16,
        request: &[u8],
        limit: Duration,
    ) -> Result<Bytes, Unreachable> {
        let unreachable = |why: String| Unreachable { id: to.id, why };
        let response = self.call(&to.address, key, wrap_request(to.id, self.me, request), limit).await;
        let response = response.map_err(|error| unreachable(error.to_string()))?;
        unwrap_response(response).map_err(|why| unreachable(why.into()))
    }

    /// Sends a request for administrators to a member. Fails with NOT_LEADER_OR_FOLLOWER if another node should be
    /// asked.
    pub(super) async fn ask_member(
        &self,
        member: u64,
        address: &str,
        request: &[u8],
        limit: Duration,
    ) -> Result<Bytes, ErrorCode> {
        match self.call(address, QUORUM_ADMIN, wrap_request(member, self.me, request), limit).await {
            Ok(response) => unwrap_response(response).map_err(|_| ErrorCode::NotLeaderOrFollower),
            Err(error) if error.unsent => Err(ErrorCode::NotLeaderOrFollower),
            Err(_) => Err(ErrorCode::RequestTimedOut),
        }
    }

    fn clients(&self, address: &str) -> Option<Arc<MemberClients>> {
        let mut clients = self.clients.lock();
        if let Some(known) = clients.get(address) {
            return Some(known.clone());
        }
        let member = MemberAddress::parse(address)?;
        let (dialer, at) = (self.dialer(&member), self.endpoint(&member).clone());
        let connection =
            || PeerClient::new(at.clone(), dialer.clone()).meant_for(self.addressees.get(member.node));
        let (small, large, commands) = (connection(), connection(), connection());
        let opened = Arc::new(MemberClients { member, at, small, large, commands });
        clients.insert(address.to_owned(), opened.clone());
        Some(opened)
    }
}

impl MemberClients {
    async fn call(&self, key: i16, body: &[u8], limit: Duration) -> Result<Bytes, PeerUnreachable> {
        let connection = match Lane::of(body) {
            _ if key == COMMAND => &self.commands,
            Lane::Small => &self.small,
            Lane::Large => &self.large,
        };
        // Terms and epochs fence the other messages, and they are useful even after a timeout.
        let is_change = matches!(key, COMMAND | QUORUM_ADMIN);
        let late = if is_change { LateDelivery::Refused } else { LateDelivery::Harmless };
        let response = connection.call_with(late, key, VERSION, body, limit).await?;
        verify_sender(connection, key, &response);
        Ok(response)
    }
}

/// Detects the wrong node by the body of its response.
fn verify_sender(connection: &PeerClient, key: i16, response: &[u8]) {
    match key {
        RAFT | RAFT_AND_HEARTBEAT | COMMAND | QUORUM_ADMIN if response == [WRONG_MEMBER] => {
            connection.reconnect()
        }
        DESCRIBE_NODE => {
            if let Some(NodeDescription { node, cluster_id, .. }) = decode(response) {
                connection.verify_description(&NodeIdentity::new(node, cluster_id.as_deref()));
            }
        }
        _ => {}
    }
}

/// Adds the ids of receiver and sender. A node with a new metadata directory is another member, and rejects requests
/// for the old one.
fn wrap_request(to: u64, from: u64, message: &[u8]) -> Bytes {
    let mut body = BytesMut::with_capacity(16 + message.len());
    body.put_u64(to);
    body.put_u64(from);
    body.put_slice(message);
    body.freeze()
}

/// Returns the sender and the message if the request is for the member `me`. The error is the response to any other
/// request.
pub(super) fn unwrap_request(mut body: Bytes, me: u64) -> Result<(u64, Bytes), Bytes> {
    let head = body.try_get_u64().and_then(|to| Ok((to, body.try_get_u64()?)));
    match head {
        Ok((to, from)) if to == me => Ok((from, body)),
        _ => Err(Bytes::from_static(&[WRONG_MEMBER])),
    }
}

/// The response to an accepted request.
pub(super) fn wrap_response(response: &[u8]) -> Bytes {
    let mut body = BytesMut::with_capacity(1 + response.len());
    body.put_u8(ACCEPTED);
    body.put_slice(response);
    body.freeze()
}

fn unwrap_response(mut response: Bytes) -> Result<Bytes, &'static str> {
    match response.first() {
        Some(&ACCEPTED) => Ok(response.split_off(1)),
        Some(&WRONG_MEMBER) => Err("another member of the quorum responds at this address"),
        _ => Err("malformed response"),
    }
}

impl ControllerChannel for QuorumClient {
    fn ask(
        &self,
        leader: u64,
        address: String,
        request: Bytes,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Option<Bytes>, NotSent>> {
        let client = self.clone();
        let asked = self.runtime.spawn(async move {
            match client.call(&address, COMMAND, wrap_request(leader, client.me, &request), limit).await {
                Ok(response) => unwrap_response(response).map(Some).map_err(|_| NotSent),
                Err(error) if error.unsent => Err(NotSent),
                Err(_) => Ok(None),
            }
        });
        // After the quorum has stopped it is unknown whether the request was sent.
        async { asked.await.unwrap_or(Ok(None)) }.boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::super::peer_client::tests::{request, respond};
    use super::*;
    use common::testing::hang_limit;

    #[tokio::test]
    async fn requests_from_another_runtime_share_the_connection() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = QuorumClient::new(1, Dialers::default());
        let address = format!("2@{}", listener.local_addr().unwrap());
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            for _ in 0..2 {
                let (id, body) = request(&mut stream).await;
                respond(&mut stream, id, &wrap_response(&body[16..])).await;
            }
        });
        let elsewhere = client.clone();
        let at = address.clone();
        let asked = tokio::task::spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(elsewhere.ask(2, at, Bytes::from_static(b"from there"), hang_limit()))
        });
        assert_eq!(asked.await.unwrap(), Ok(Some(Bytes::from_static(b"from there"))));
        let asked = client.ask(2, address, Bytes::from_static(b"from here"), hang_limit()).await;
        assert_eq!(asked, Ok(Some(Bytes::from_static(b"from here"))), "by the same connection");
        server.await.unwrap();
    }

    #[test]
    fn only_the_addressed_member_accepts_a_request() {
        let message = wrap_request(7, 3, b"vote");
        assert_eq!(unwrap_request(message.clone(), 7), Ok((3, Bytes::from_static(b"vote"))));
        let refusal = unwrap_request(message, 8).unwrap_err();
        assert_eq!(unwrap_response(refusal), Err("another member of the quorum responds at this address"));
        assert!(unwrap_request(Bytes::from_static(b"short"), 7).is_err());
        assert_eq!(unwrap_response(wrap_response(b"granted")), Ok(Bytes::from_static(b"granted")));
        assert!(unwrap_response(Bytes::new()).is_err());
    }
}
