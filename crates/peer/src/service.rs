//! Serves the private APIs.

use super::bootstrap::Pledge;
use super::failure_detector::{PeerEvent, PeerIdentities, PeerIdentity};
use super::late_brokers::LateBrokers;
use super::member_address::MemberAddress;
use super::membership::{LocalMember, is_member_at, set_address};
use super::message::{
    DescribeExtension, DescribeNodeRequest, HeartbeatRequest, HeartbeatResponse, JoinQuorumRequest,
    JoinQuorumResponse, NodeDescription, PledgeRequest, PledgeResponse, decode, decode_describe_request,
    decode_heartbeat, encode, encode_heartbeat_response,
};
use super::node_access::{NodeRefusal, claimed_node};
use super::piggyback::{self, PiggybackResponse, PiggybackedHeartbeats, QuorumTransport};
use super::quorum_admin::QuorumAdmin;
use super::quorum_client::{QuorumClient, unwrap_request, wrap_response};
use super::reverse::ReverseOffer;
use super::{
    COMMAND, DESCRIBE_NODE, HEARTBEAT, JOIN_QUORUM, PLEDGE, QUORUM_ADMIN, RAFT, RAFT_AND_HEARTBEAT, VERSION,
};
use bytes::{BufMut, Bytes, BytesMut};
use common::types::BrokerId;
use futures_util::FutureExt;
use metadata::Metadata;
use metadata::broker_sessions::MAJORITY_LOST;
use metadata::controller::FenceBroker;
use raft::{Quorum, VotersError};
use std::future::{Future, ready};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::Instant;
use transport::wire::frame::Hold;
use transport::wire::node_identity::NodeIdentity;
use transport::wire::{ClientInfo, Outgoing, RequestFrame, ResponseChunk, ResponseFrame};

/// The receiving side of the private APIs on this node.
#[derive(Clone)]
pub struct PeerService {
    pub me: LocalMember,
    pub quorum: Quorum,
    pub admin: QuorumAdmin,
    pub client: QuorumClient,
    pub pledge: Pledge,
    pub metadata: Metadata,
    pub events: mpsc::Sender<PeerEvent>,
    pub late: LateBrokers,
    pub transport: QuorumTransport,
    pub piggybacked: PiggybackedHeartbeats,
}

impl PeerService {
    pub fn identity(&self) -> NodeIdentity {
        NodeIdentity::new(self.me.address.node, self.metadata.image().cluster_id.as_deref())
    }

    /// Serves a request of another node.
    pub fn serve(&self, peer: Arc<ClientInfo>, frame: RequestFrame) -> Outgoing {
        let RequestFrame { header, body, hold, .. } = frame;
        if header.version != VERSION {
            return Outgoing::Close("unknown private API version");
        }
        let id = header.correlation_id;
        match header.api_key {
            DESCRIBE_NODE => match decode_describe_request(&body) {
                Some((request, None)) => reply(id, Some(encode(&self.describe(request)))),
                Some((request, Some(DescribeExtension::Addresses))) => {
                    let description = self.describe(request);
                    let addresses = self.client.confirmed.of_members(&self.quorum);
                    reply(id, Some(encode(&(description, addresses))))
                }
                Some((request, Some(DescribeExtension::Reverse(offer)))) => {
                    self.accept(peer, id, request, offer)
                }
                Some((request, Some(DescribeExtension::Introduction))) => {
                    reply(id, Some(self.introduce(&peer, request)))
                }
                None => reply(id, None),
            },
            HEARTBEAT => {
                let request = decode_heartbeat(&body);
                reply(id, request.map(|(heartbeat, member)| self.heartbeat(&peer, heartbeat, member)))
            }
            RAFT => match unwrap_request(body, self.me.member) {
                Ok((from, message)) => self.raft_message(&peer, id, from, message, hold),
                Err(refusal) => reply(id, Some(refusal)),
            },
            RAFT_AND_HEARTBEAT => match unwrap_request(body, self.me.member) {
                Ok((from, request)) => self.raft_and_heartbeat(&peer, id, from, &request, hold),
                Err(refusal) => reply(id, Some(refusal)),
            },
            COMMAND => match unwrap_request(body, self.me.member) {
                Ok((_, command)) => self.command(id, command, hold),
                Err(refusal) => reply(id, Some(refusal)),
            },
            QUORUM_ADMIN => match unwrap_request(body, self.me.member) {
                Ok((_, admin_request)) => self.admin_request(id, admin_request),
                Err(refusal) => reply(id, Some(refusal)),
            },
            PLEDGE => {
                reply(id, decode::<PledgeRequest>(&body).map(|request| encode(&self.grant_pledge(request))))
            }
            JOIN_QUORUM => match decode::<JoinQuorumRequest>(&body) {
                Some(join) => self.join(id, join),
                None => reply(id, None),
            },
            _ => Outgoing::Close("unknown private API key"),
        }
    }

    fn describe(&self, request: DescribeNodeRequest) -> NodeDescription {
        if request.cluster_id == self.metadata.image().cluster_id {
            self.client.confirmed.confirm(&request.address);
            self.note_address(request);
        }
        self.description()
    }

    fn description(&self) -> NodeDescription {
        let status = self.quorum.status().borrow().clone();
        let cluster_id = self.metadata.image().cluster_id.clone();
        // A copy must not send a new node to the leader of its original.
        let is_unconfirmed =
            status.leader_address().is_some_and(|at| !self.client.confirmed.is_confirmed(at));
        let LocalMember { member, address, .. } = &self.me;
        NodeDescription {
            node: address.node,
            member: *member,
            directory: address.directory,
            is_controller: address.is_controller,
            cluster_id,
            has_log: !self.quorum.is_empty(),
            leader: status.leader.filter(|_| !is_unconfirmed),
            voters: status.voters.into_iter().collect(),
        }
    }

    /// The sender needs no permission, so the request has no effect, and the response names no other node's address.
    fn introduce(&self, peer: &ClientInfo, request: DescribeNodeRequest) -> Bytes {
        let description = NodeDescription { leader: None, voters: vec![], ..self.description() };
        let status = self.quorum.status().borrow().clone();
        encode(&(description, self.client.access.introduction(peer, request.member, &status)))
    }

    /// The response to a request that [`super::NodeAccess::check`] has refused. The connection stays open, so that the
    /// sender needs no further login for each attempt.
    pub fn refuse(&self, frame: &RequestFrame, refusal: &NodeRefusal) -> Outgoing {
        claimed_node(frame).into_iter().for_each(|node| self.fence_if_revoked(node));
        reply(frame.header.correlation_id, Some(refusal.encode()))
    }

    /// The session of the broker could last for seconds: many revocations at once look like a stalled network.
    fn fence_if_revoked(&self, id: BrokerId) {
        let image = self.metadata.image();
        let Some(epoch) = image.brokers.get(id).filter(|it| !it.fenced).map(|it| it.epoch) else { return };
        if self.quorum.status().borrow().is_leader() && self.client.access.is_revoked(id) {
            let metadata = self.metadata.clone();
            // The next request repeats it after a failure.
            tokio::spawn(async move { metadata.submit_here(FenceBroker { id, epoch }).await });
        }
    }

    /// Only a controller takes a reverse connection, and only from a node that is not one.
    fn accept(
        &self,
        peer: Arc<ClientInfo>,
        id: i32,
        request: DescribeNodeRequest,
        offer: ReverseOffer,
    ) -> Outgoing {
        let broker = MemberAddress::parse(&request.address).filter(|address| !address.is_controller);
        let Some(broker) = broker.filter(|_| self.me.address.is_controller) else {
            return reply(id, Some(encode(&self.describe(request))));
        };
        self.client.confirmed.confirm(&request.address);
        let response = response_frame(id, &encode(&(self.describe(request), true)));
        Outgoing::Stream(
            response,
            self.client.reverse.accept(broker, offer, peer, self.client.access.clone()),
        )
    }

    fn grant_pledge(&self, request: PledgeRequest) -> PledgeResponse {
        if request.to == self.me.member {
            self.pledge.grant(request, || self.quorum.is_empty())
        } else {
            PledgeResponse::No
        }
    }

    /// Notes the new address of a member that has moved. If the member also responds at its known address, two
    /// processes run on copies of one metadata directory: they would be one voter with two votes.
    fn note_address(&self, request: DescribeNodeRequest) {
        let known = self.quorum.address_of(request.member).filter(|known| *known != request.address);
        let Some(known) = known.filter(|_| request.member != self.me.member) else { return };
        let addresses = [&known, &request.address].map(|address| MemberAddress::parse(address));
        if let [Some(known), Some(new)] = addresses
            && known.shares_listener(&new)
        {
            return self.quorum.note_address(request.member, request.address);
        }
        let quorum = self.quorum.clone();
        let client = self.client.clone();
        let describe = self.me.describe_request(request.cluster_id);
        tokio::spawn(async move {
            if is_member_at(&client, &describe, &known, request.member).await {
                tracing::warn!(
                    known,
                    new = request.address,
                    "a member responds at two addresses; using the known one"
                );
            } else {
                quorum.note_address(request.member, request.address);
            }
        });
    }

    fn heartbeat(&self, peer: &Arc<ClientInfo>, heartbeat: HeartbeatRequest, member: u64) -> Bytes {
        if !self.quorum.status().borrow().is_leader() {
            return encode_heartbeat_response(HeartbeatResponse::NotLeader, &[]);
        }
        let HeartbeatRequest { broker, epoch } = heartbeat;
        self.note_identity(peer, PeerIdentity::Broker { broker, epoch });
        // If the queue is full, the next heartbeat counts.
        let _ = self.events.try_send(PeerEvent::Heartbeat { broker, epoch });
        // An earlier process of the broker must not take over the subscription.
        let is_current = self.metadata.image().brokers.get(broker).is_some_and(|known| known.epoch == epoch);
        if is_current {
            self.transport.subscribe(member, heartbeat, peer);
        }
        // The broker takes the response as proof that it leads, but this node may have a successor.
        if self.quorum.majority_silence().is_some_and(|silence| silence >= MAJORITY_LOST) {
            return encode_heartbeat_response(HeartbeatResponse::NotLeader, &[]);
        }
        encode_heartbeat_response(HeartbeatResponse::Yes, &self.late.get())
    }

    /// Raft messages are handled concurrently: a message that waits for the disk does not delay the next ones.
    fn answer_raft(
        &self,
        peer: &ClientInfo,
        from: u64,
        message: Bytes,
        hold: Option<Hold>,
    ) -> impl Future<Output = Option<Bytes>> + use<> {
        self.note_identity(peer, PeerIdentity::Member(from));
        let mut answer = Box::pin(self.quorum.answer(message));
        // A keep-alive needs no task. Any other answer moves to one after its first poll.
        if let Some(answer) = (&mut answer).now_or_never() {
            return ready(answer).left_future();
        }
        let charged = async move {
            let _charged = hold;
            answer.await
        };
        run_concurrently(charged).right_future()
    }

    fn raft_message(
        &self,
        peer: &ClientInfo,
        id: i32,
        from: u64,
        message: Bytes,
        hold: Option<Hold>,
    ) -> Outgoing {
        let answer = self.answer_raft(peer, from, message, hold);
        reply_in_turn(id, async move { Some(wrap_response(&answer.await?)) })
    }

    fn raft_and_heartbeat(
        &self,
        peer: &ClientInfo,
        id: i32,
        from: u64,
        request: &Bytes,
        hold: Option<Hold>,
    ) -> Outgoing {
        let Some((late, message)) = piggyback::decode_request(request) else { return reply(id, None) };
        let requested_at = Instant::now();
        // A former leader may still have a subscription.
        let is_from_leader = self.quorum.status().borrow().leader == Some(from);
        if is_from_leader {
            self.late.set(late);
        }
        let answer = self.answer_raft(peer, from, message, hold);
        let piggybacked = self.piggybacked.clone();
        // A response that waits behind an earlier one is no heartbeat yet.
        reply_in_turn(id, async move {
            let message = answer.await?;
            let is_heartbeat = is_from_leader && piggybacked.note(requested_at);
            Some(wrap_response(&PiggybackResponse { is_heartbeat, message }.encode()))
        })
    }

    fn command(&self, id: i32, command: Bytes, hold: Option<Hold>) -> Outgoing {
        let metadata = self.metadata.clone();
        reply_later(id, async move {
            let _charged = hold;
            Some(wrap_response(&metadata.answer(command).await))
        })
    }

    fn admin_request(&self, id: i32, admin_request: Bytes) -> Outgoing {
        let admin = self.admin.clone();
        reply_later(id, async move { Some(wrap_response(&admin.handle(&admin_request).await)) })
    }

    fn join(&self, id: i32, join: JoinQuorumRequest) -> Outgoing {
        let quorum = self.quorum.clone();
        let ours = self.metadata.image().cluster_id.clone();
        if let (Some(ours), Some(theirs)) = (&ours, &join.cluster_id)
            && ours != theirs
        {
            tracing::warn!(
                address = join.address,
                "refused to add a node to the quorum: it belongs to cluster {theirs}, but this node belongs to {ours}"
            );
            return reply(id, Some(encode(&JoinQuorumResponse::OtherCluster(ours.clone()))));
        }
        self.client.confirmed.confirm(&join.address);
        let address = MemberAddress::parse(&join.address);
        address.iter().for_each(|address| self.client.reverse.note_join(address));
        reply_later(id, async move {
            let joined = match address {
                Some(address) => set_address(&quorum, join.member, &address).await,
                None => Err(VotersError::NotAMember),
            };
            Some(encode(&match joined {
                Ok(()) => JoinQuorumResponse::Yes,
                Err(VotersError::StillReachable) => JoinQuorumResponse::IsElsewhere,
                Err(_) => JoinQuorumResponse::NotNow,
            }))
        })
    }

    fn note_identity(&self, peer: &ClientInfo, identity: PeerIdentity) {
        if let Some(identities) = peer.state::<PeerIdentities>() {
            identities.add(identity, &self.events);
        }
    }
}

pub(super) fn reply(id: i32, body: Option<Bytes>) -> Outgoing {
    match body {
        Some(body) => Outgoing::Now(response_frame(id, &body)),
        None => Outgoing::Close("malformed private API request"),
    }
}

/// `work` starts at once.
pub(super) fn reply_later(id: i32, work: impl Future<Output = Option<Bytes>> + Send + 'static) -> Outgoing {
    reply_in_turn(id, run_concurrently(work))
}

/// `body` is polled once all earlier responses of the connection are complete. `None` closes the connection.
fn reply_in_turn(id: i32, body: impl Future<Output = Option<Bytes>> + Send + 'static) -> Outgoing {
    let frame =
        body.map(move |body| body.map_or_else(ResponseFrame::default, |body| response_frame(id, &body)));
    Outgoing::Later(frame.boxed())
}

fn run_concurrently<W>(work: W) -> impl Future<Output = Option<Bytes>> + use<W>
where
    W: Future<Output = Option<Bytes>> + Send + 'static,
{
    tokio::spawn(work).map(|body| body.ok().flatten())
}

/// A frame with a flexible header (v1).
pub(super) fn response_frame(id: i32, body: &[u8]) -> ResponseFrame {
    let mut frame = BytesMut::with_capacity(4 + 5 + body.len());
    frame.put_i32((5 + body.len()) as i32);
    frame.put_i32(id);
    frame.put_u8(0);
    frame.put_slice(body);
    ResponseFrame(vec![ResponseChunk::Bytes(frame.freeze())])
}
