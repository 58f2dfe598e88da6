//! The controller's side of reverse connections.

use super::{Lane, ReverseOffer};
use crate::member_address::MemberAddress;
use crate::membership::REQUEST_TIMEOUT;
use crate::node_access::NodeAccess;
use crate::peer_client::{ConnectionEnd, OpenConnection, RESPONSE_HEADER, addressed_frame};
use crate::{DESCRIBE_NODE, REVERSE, VERSION};
use common::seam;
use common::types::{BrokerId, Uuid};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use transport::wire::response_stream::{BorrowedFrame, FrameOutput, StreamHandler};
use transport::wire::{ClientInfo, RequestFrame};

/// Bytes of the largest response of a broker. None contains metadata.
const MAX_RESPONSE: usize = 1 << 20;
/// The correlation id of the reaction to a ping. No request has it.
const NO_REQUEST: i32 = -1;
/// The time in which a process with a running copy can reconnect without losing its precedence.
pub(super) const RECONNECT_TIME: Duration = Duration::from_secs(3);

const REVOKED: &str = "the broker has lost the ClusterAction permission";

/// The reverse connections that this node has accepted. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ReverseConnections(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// In the order of their arrival. Of several processes with one address, the first gets all requests.
    processes: Mutex<BTreeMap<BrokerId, Vec<BrokerProcess>>>,
    accepted: Notify,
    are_required: AtomicBool,
    /// The brokers that have asked to join and have offered no connection, with the time of the first request.
    joining: Mutex<BTreeMap<BrokerId, Instant>>,
}

#[derive(Debug)]
struct BrokerProcess {
    id: Uuid,
    address: MemberAddress,
    /// By [`Lane`].
    connections: [Option<Arc<OpenConnection>>; 2],
    /// A later process has the same address. Otherwise the next one is a successor, which should not wait.
    has_copy: bool,
    disconnected_since: Option<Instant>,
}

impl BrokerProcess {
    fn new(id: Uuid, address: MemberAddress) -> BrokerProcess {
        BrokerProcess { id, address, connections: [None, None], has_copy: false, disconnected_since: None }
    }

    /// Drops the connections that are closed or silent. Returns whether the process may still run.
    fn prune(&mut self) -> bool {
        self.connections.iter_mut().for_each(|open| _ = open.take_if(|open| !open.is_usable()));
        if self.connections.iter().any(Option::is_some) {
            self.disconnected_since = None;
            return true;
        }
        self.has_copy && self.disconnected_since.get_or_insert_with(Instant::now).elapsed() < RECONNECT_TIME
    }
}

impl ReverseConnections {
    /// Whether the broker may run a release up to 0.6.0, which opens none. Such a broker must receive even a level that
    /// it lacks, because only then does it stop and log why.
    pub(crate) fn may_be_lacked_by(&self, broker: BrokerId) -> bool {
        !self.0.are_required.load(Ordering::Relaxed)
            || self.0.joining.lock().get(&broker).is_some_and(|since| since.elapsed() >= RECONNECT_TIME)
    }

    pub(crate) fn note_join(&self, member: &MemberAddress) {
        if !member.is_controller && self.find(member, Lane::Small).is_none() {
            self.0.joining.lock().entry(member.node).or_insert_with(Instant::now);
        }
    }

    pub fn require(&self) {
        self.0.are_required.store(true, Ordering::Relaxed);
    }

    /// The connection of the process at this address. A copy at another address is not that member.
    pub fn find(&self, member: &MemberAddress, lane: Lane) -> Option<Arc<OpenConnection>> {
        let mut all = self.0.processes.lock();
        let processes = all.get_mut(&member.node)?;
        processes.retain_mut(BrokerProcess::prune);
        let process = processes.iter().find(|process| process.address.shares_listener(member))?;
        process.connections[lane as usize].clone()
    }

    pub async fn wait_for(&self, member: &MemberAddress, lane: Lane) -> Arc<OpenConnection> {
        loop {
            let accepted = self.0.accepted.notified();
            match self.find(member, lane) {
                Some(connection) => return connection,
                None => accepted.await,
            }
        }
    }

    /// Takes the connection of `peer`, which the broker at `address` has offered.
    pub fn accept(
        &self,
        address: MemberAddress,
        offer: ReverseOffer,
        peer: Arc<ClientInfo>,
        access: NodeAccess,
    ) -> Box<dyn StreamHandler> {
        self.0.joining.lock().remove(&address.node);
        let (connection, end) = OpenConnection::without_socket();
        let mut all = self.0.processes.lock();
        all.retain(|_, processes| {
            processes.retain_mut(BrokerProcess::prune);
            !processes.is_empty()
        });
        let processes = all.entry(address.node).or_default();
        let known = processes.iter().position(|process| process.id == offer.process);
        let index = known.unwrap_or_else(|| {
            let earlier = processes.iter().filter(|process| process.address.shares_listener(&address));
            earlier.for_each(|earlier| self.check_predecessor(earlier));
            processes.push(BrokerProcess::new(offer.process, address));
            processes.len() - 1
        });
        processes[index].connections[offer.lane as usize] = Some(Arc::new(connection));
        self.0.accepted.notify_waiters();
        Box::new(AcceptedStream { end, peer, access })
    }

    /// A machine that loses power leaves its connections open, and a controller that does not lead sends nothing that
    /// would show it.
    fn check_predecessor(&self, earlier: &BrokerProcess) {
        let Some(connection) = earlier.connections.iter().flatten().next().cloned() else { return };
        let (shared, id, address) = (self.0.clone(), earlier.id, earlier.address.clone());
        seam::spawn(async move {
            let runs = connection.responds(REQUEST_TIMEOUT).await;
            let mut all = shared.processes.lock();
            let Some(processes) = all.get_mut(&address.node) else { return };
            if runs {
                processes.iter_mut().for_each(|process| process.has_copy |= process.id == id);
                tracing::warn!(%address, "two processes run on copies of one directory; using the earlier one");
            } else {
                processes.retain(|process| process.id != id);
                shared.accepted.notify_waiters();
            }
        });
    }
}

struct AcceptedStream {
    end: ConnectionEnd,
    peer: Arc<ClientInfo>,
    access: NodeAccess,
}

impl AcceptedStream {
    async fn send_requests(&self, mut output: Box<dyn FrameOutput>) -> io::Result<()> {
        loop {
            poll_fn(|cx| output.poll_flush(cx)).await?;
            let Some(frame) = self.end.next_request().await else { return Ok(()) };
            if !self.access.permits(&self.peer) {
                return Err(io::Error::other(REVOKED));
            }
            output.send(BorrowedFrame { memory: &frame, files: &[] })?;
        }
    }
}

impl StreamHandler for AcceptedStream {
    fn max_request_len(&self) -> usize {
        MAX_RESPONSE
    }

    fn receive(&self, frame: &RequestFrame) -> Result<(), &'static str> {
        match frame.header.api_key {
            _ if !self.peer.permits_requests() => return Err("a node's authenticated session has expired"),
            _ if !self.access.permits(&self.peer) => return Err(REVOKED),
            REVERSE if frame.body.len() >= RESPONSE_HEADER => self.end.deliver(frame.body.clone()),
            DESCRIBE_NODE => self.end.send_unasked(addressed_frame(REVERSE, VERSION, NO_REQUEST, None, &[])),
            _ => return Err("malformed frame on a reverse connection"),
        }
        Ok(())
    }

    fn respond(&self, output: Box<dyn FrameOutput>) -> BoxFuture<'_, io::Error> {
        let abandoned = || io::Error::other("the connection was silent, or has been replaced");
        self.send_requests(output).map(move |ended| ended.err().unwrap_or_else(abandoned)).boxed()
    }
}
