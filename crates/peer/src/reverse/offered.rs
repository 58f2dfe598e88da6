//! The broker's side of reverse connections.

use super::{Lane, ReverseOffer};
use crate::member_address::MemberAddress;
use crate::message::{DescribeExtension, DescribeNodeRequest, decode_description, encode};
use crate::node_access::NodeRefusal;
use crate::peer_client::{PeerUnreachable, RESPONSE_HEADER, SILENCE_TIMEOUT, addressed_frame};
use crate::service::{PeerService, response_frame};
use crate::{DESCRIBE_NODE, REVERSE, VERSION};
use bytes::Bytes;
use common::seam;
use common::types::Uuid;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join};
use raft::{MAX_COMMAND, QuorumState, QuorumStatus};
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::future::{pending, ready};
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use transport::dialer::Dialed;
use transport::tls::OwnedOutput;
use transport::wire::frame_input::FrameInput;
use transport::wire::node_identity::NodeIdentity;
use transport::wire::{ClientInfo, Outgoing, RequestFrame, ResponseChunk, ResponseFrame};

/// Between two attempts to open a connection, and between two pings, while the leader is silent.
const URGENT_INTERVAL: Duration = Duration::from_millis(100);
/// Between two attempts otherwise.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Between two pings otherwise. They also keep the connection in the tables of firewalls.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// Bytes of the largest request: a command with its envelope.
const MAX_REQUEST: usize = MAX_COMMAND + (1 << 20);
/// Bytes of all large requests that wait for the disk. The leader repeats them while it stalls.
const MAX_HELD: usize = 4 * MAX_REQUEST;
/// Responses that wait on one connection. The controller gives up a silent connection long before.
const MAX_WAITING: usize = 1024;

/// The state that the connections of this process share.
struct Offers {
    service: PeerService,
    process: Uuid,
    /// Notified at intervals while the leader is silent: its successor needs its connections at once.
    urgent: Notify,
    memory: Arc<Semaphore>,
}

/// Keeps both connections to one controller open until it is dropped.
struct ControllerTask(JoinHandle<()>);

impl Drop for ControllerTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs until the quorum has stopped.
pub(super) async fn run(service: PeerService) {
    let (mut status, mut joins) = (service.quorum.status(), service.client.joined_leader.subscribe());
    let memory = Arc::new(Semaphore::new(MAX_HELD));
    let offers = Arc::new(Offers { service, process: Uuid::new_v4(), urgent: Notify::new(), memory });
    let mut tasks = BTreeMap::new();
    let mut joined = joins.borrow_and_update().clone();
    loop {
        let now = status.borrow_and_update().clone();
        if now.state != QuorumState::Running {
            return;
        }
        let mut wanted = offers.controllers(now.voters.values().chain(now.learners.values()));
        let leader = offers.controllers(joined.iter());
        // A node that joins has no membership yet, or an old one.
        if now.address(now.node_id).is_some() && leader.keys().all(|key| wanted.contains_key(key)) {
            joined = None;
        }
        wanted.extend(leader);
        tasks.retain(|key, _| wanted.contains_key(key));
        for (key, controller) in wanted {
            tasks.entry(key).or_insert_with(|| offers.clone().spawn(controller));
        }
        let has_changed = |later: &QuorumStatus| {
            (&later.state, &later.voters, &later.learners) != (&now.state, &now.voters, &now.learners)
        };
        tokio::select! {
            biased;
            is_open = status.wait_for(has_changed).map(|changed| changed.is_ok()) => if !is_open { return },
            Ok(()) = joins.changed() => joined = joins.borrow_and_update().clone(),
            never = offers.watch_leader() => match never {},
        }
    }
}

impl Offers {
    /// The controllers among these members, once for each node and listener.
    fn controllers<'a>(&self, members: impl Iterator<Item = &'a String>) -> BTreeMap<String, MemberAddress> {
        let members = members.filter_map(|address| MemberAddress::parse(address));
        let key =
            |member: &MemberAddress| format!("{}@{}", member.node, self.service.client.endpoint(member));
        members.filter(|member| member.is_controller).map(|member| (key(&member), member)).collect()
    }

    async fn watch_leader(&self) -> Infallible {
        let quorum = &self.service.quorum;
        loop {
            match quorum.time_until_silent() {
                Duration::ZERO => {
                    self.urgent.notify_waiters();
                    sleep(URGENT_INTERVAL).await;
                }
                remaining => quorum.heartbeats().within(remaining).await,
            }
        }
    }

    fn spawn(self: Arc<Self>, controller: MemberAddress) -> ControllerTask {
        ControllerTask(seam::spawn(async move {
            join(self.keep_open(&controller, Lane::Small), self.keep_open(&controller, Lane::Large)).await;
        }))
    }

    async fn keep_open(&self, controller: &MemberAddress, lane: Lane) {
        let client = &self.service.client;
        let at = client.endpoint(controller);
        loop {
            let begun = Instant::now();
            if let Err(error) = self.serve(controller, lane).await {
                let error = PeerUnreachable::unsent(at, &error.to_string());
                tracing::debug!(?lane, %error, "a reverse connection has failed");
                client.offers.note(at, Some(&error));
            }
            tokio::select! {
                biased;
                () = sleep_until(begun + RETRY_INTERVAL) => {}
                () = self.urgent.notified() => {}
            }
        }
    }

    /// Opens a connection, and serves it until it fails or its login expires.
    async fn serve(&self, controller: &MemberAddress, lane: Lane) -> io::Result<()> {
        let Dialed { stream, expires } = self.service.client.open_connection(controller).await?;
        let (input, output) = stream.into_split();
        let mut connection = OfferedConnection {
            offers: self,
            controller,
            offer: self.offer(controller, lane),
            input: FrameInput::new(input, &[], RESPONSE_HEADER..=MAX_REQUEST),
            output,
            peer: None,
            responses: VecDeque::new(),
            heard: Instant::now(),
            pinged: None,
        };
        connection.run(expires).await
    }

    fn offer(&self, controller: &MemberAddress, lane: Lane) -> Bytes {
        let PeerService { me, metadata, .. } = &self.service;
        let address = MemberAddress { listeners: me.listeners.clone(), ..me.address.clone() }.to_string();
        // Without a cluster id, no controller takes the request for the report of a new address.
        let request = DescribeNodeRequest { address, ..me.describe_request(None) };
        let offer = DescribeExtension::Reverse(ReverseOffer { process: self.process, lane });
        let to = NodeIdentity::new(controller.node, metadata.image().cluster_id.as_deref());
        addressed_frame(DESCRIBE_NODE, VERSION, 0, Some(&to), &encode(&(request, offer)))
    }
}

struct OfferedConnection<'a> {
    offers: &'a Offers,
    controller: &'a MemberAddress,
    /// The frame that is also the ping.
    offer: Bytes,
    input: FrameInput,
    output: OwnedOutput,
    /// The controller as a client, once it has accepted the offer. An earlier release never does. Its connection stays
    /// open regardless, because the close shows when another release may have started.
    peer: Option<Arc<ClientInfo>>,
    /// Only the first one is polled, as on a listener.
    responses: VecDeque<BoxFuture<'static, ResponseFrame>>,
    heard: Instant,
    /// The time of a ping after which no byte has arrived yet.
    pinged: Option<Instant>,
}

impl OfferedConnection<'_> {
    async fn run(&mut self, expires: Option<Instant>) -> io::Result<()> {
        self.ping().await?;
        while expires.is_none_or(|expires| Instant::now() < expires) {
            let due = self.pinged.map_or(self.heard + PING_INTERVAL, |pinged| pinged + SILENCE_TIMEOUT);
            tokio::select! {
                biased;
                response = first(&mut self.responses) => self.respond(response).await?,
                received = self.input.receive() => {
                    received?;
                    (self.heard, self.pinged) = (Instant::now(), None);
                    while let Some(frame) = self.input.buffered()? {
                        self.receive(frame).await?;
                    }
                }
                () = sleep_until(due) => self.ping().await?,
                () = sleep_until(expires.unwrap_or(due)), if expires.is_some() => {}
                () = self.offers.urgent.notified(), if self.pinged.is_none() => self.ping().await?,
            }
        }
        Ok(())
    }

    /// Fails if the previous ping had no effect.
    async fn ping(&mut self) -> io::Result<()> {
        if self.pinged.replace(Instant::now()).is_some() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.send(self.offer.clone()).await
    }

    async fn receive(&mut self, frame: Bytes) -> io::Result<()> {
        let Some(peer) = self.peer.clone() else { return self.receive_description(&frame) };
        let mut request = RequestFrame::read(frame, self.heard).map_err(io::Error::other)?;
        if request.header.api_key == REVERSE {
            return self.respond(response_frame(request.header.correlation_id, &[])).await;
        }
        if self.responses.len() >= MAX_WAITING {
            return Err(io::Error::other("too many responses wait for the metadata log"));
        }
        if Lane::of(&request.body) == Lane::Large {
            let charge = self.offers.memory.clone().try_acquire_many_owned(request.body.len() as u32);
            let charge = charge.map_err(|_| io::Error::other("too many bytes wait for the metadata log"))?;
            request.hold = Some(Arc::new(charge));
        }
        self.responses.push_back(match self.offers.service.serve(peer, request) {
            Outgoing::Now(response) => ready(response).boxed(),
            Outgoing::Later(response) => response,
            _ => return Err(io::Error::other("the controller sent an unknown request")),
        });
        Ok(())
    }

    fn receive_description(&mut self, response: &[u8]) -> io::Result<()> {
        let client = &self.offers.service.client;
        let at = client.endpoint(self.controller);
        client.addressees.get(self.controller.node).verify(at, response)?;
        if let Some(refusal) = NodeRefusal::decode(&response[RESPONSE_HEADER..]) {
            // The next ping repeats the offer.
            client.offers.note(at, Some(&client.refused_by(self.controller, &refusal)));
            return Ok(());
        }
        let (_, is_accepted) =
            decode_description(&response[RESPONSE_HEADER..]).ok_or(io::ErrorKind::InvalidData)?;
        client.offers.note(at, None);
        // The private APIs use only the state of a client, and not its address.
        let peer = || ClientInfo::new(0, (Ipv4Addr::UNSPECIFIED, at.port).into(), "".into());
        self.peer = (is_accepted == Some(true)).then(peer).map(Arc::new);
        Ok(())
    }

    async fn respond(&mut self, ResponseFrame(chunks): ResponseFrame) -> io::Result<()> {
        let [ResponseChunk::Bytes(response)] = &chunks[..] else {
            return Err(io::Error::other("a request of the controller has no response"));
        };
        self.send(addressed_frame(REVERSE, VERSION, 0, None, &response[size_of::<i32>()..])).await
    }

    async fn send(&mut self, frame: Bytes) -> io::Result<()> {
        let sent = async {
            self.output.write_all(&frame).await?;
            self.output.flush().await
        };
        timeout(SILENCE_TIMEOUT, sent).await?
    }
}

/// Removes the first response once it is ready.
async fn first(responses: &mut VecDeque<BoxFuture<'static, ResponseFrame>>) -> ResponseFrame {
    let Some(response) = responses.front_mut() else { return pending().await };
    let response = response.await;
    responses.pop_front();
    response
}
