//! Which peers may act as nodes, if there is an authorizer.
//!
//! | peer | its requests | metadata for it |
//! |---|---|---|
//! | has ClusterAction | are served | is sent |
//! | is a voter without it | are served, except for its broker's heartbeats | is sent |
//! | any other | are refused with a [`NodeRefusal`] | is withheld |
//!
//! Voters are exempt because only their quorum can correct an ACL. [`introduction`] finds their principals.

mod introduction;
#[cfg(test)]
mod tests;

pub use introduction::keep_voters_known;

use super::member_address::MemberAddress;
use super::message::{DescribeNodeRequest, HeartbeatRequest, JoinQuorumRequest, decode, encode};
use super::{DESCRIBE_NODE, HEARTBEAT, JOIN_QUORUM};
use bytes::Bytes;
use common::metrics::RepeatedWarning;
use common::types::{BrokerId, Mono, UserGroups};
use introduction::KnownVoters;
use raft::{PeerMember, QuorumStatus};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use transport::wire::{ClientInfo, RequestFrame};

/// A refused node asks again within this time, or it has stopped.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(5);
/// A new node learns of the active controller within this time, if there is one.
const FETCH_TIME: Duration = Duration::from_secs(5);
/// Any user can claim many node ids. Further refusals count as one for each principal and address.
const MAX_REFUSALS: usize = 256;
/// Begins the body of a refusal. It is no valid varint, so that no release takes it for another response.
const REFUSAL_MARK: [u8; 6] = [0xff; 6];

/// Whether a principal with these groups may act as a node now, from this IP address.
pub type NodePermission = Box<dyn Fn(&str, &UserGroups, &str) -> bool + Send + Sync>;

/// A peer as ACLs see it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PeerPrincipal {
    pub principal: String,
    /// The IP address as text.
    pub host: String,
}

impl PeerPrincipal {
    fn of(peer: &ClientInfo) -> PeerPrincipal {
        PeerPrincipal { principal: peer.principal().to_string(), host: peer.host().to_owned() }
    }

    fn is(&self, peer: &ClientInfo) -> bool {
        self.host == peer.host() && *self.principal == *peer.principal()
    }
}

/// A controller's response to a request that the sender may not send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRefusal {
    pub sender: PeerPrincipal,
    /// The sender is a voter, and still receives metadata.
    pub is_voter: bool,
}

impl NodeRefusal {
    pub(super) fn encode(&self) -> Bytes {
        [&REFUSAL_MARK, &*encode(self)].concat().into()
    }

    pub(super) fn decode(response: &[u8]) -> Option<NodeRefusal> {
        decode(response.strip_prefix(&REFUSAL_MARK)?)
    }
}

impl fmt::Display for NodeRefusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PeerPrincipal { principal, host } = &self.sender;
        write!(out, "{principal:?} from {host:?} lacks the ClusterAction permission on the cluster")
    }
}

/// The permissions of the peers as this node knows them. Clones share them. Without an authorizer, it permits all.
#[derive(Clone, Default)]
pub struct NodeAccess(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The origin of [`NodeAccess::now`].
    origin: OnceLock<Instant>,
    authorizer: OnceLock<Authorizer>,
    senders: Mutex<Senders>,
    voters: Mutex<KnownVoters>,
    /// A node has shown that it has the permission.
    permitted: Notify,
    /// Set while the active controller refuses the heartbeats of this node.
    own_refusal: watch::Sender<Option<NodeRefusal>>,
    own_refusal_warning: Mutex<RepeatedWarning>,
}

struct Authorizer {
    permits: NodePermission,
    status: watch::Receiver<QuorumStatus>,
}

/// The senders of requests.
#[derive(Default)]
struct Senders {
    /// The principal of each node's last request that an ACL permitted.
    nodes: BTreeMap<BrokerId, PeerPrincipal>,
    /// With the node that the sender claims to be.
    refused: BTreeMap<(BrokerId, PeerPrincipal), RefusedSender>,
}

#[derive(Default)]
struct RefusedSender {
    last: Mono,
    /// A node repeats its requests many times in each second.
    warning: RepeatedWarning,
}

impl fmt::Debug for NodeAccess {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("NodeAccess")
    }
}

impl NodeAccess {
    /// The first call counts.
    pub fn enforce(&self, permits: NodePermission, status: watch::Receiver<QuorumStatus>) {
        self.0.authorizer.get_or_init(|| Authorizer { permits, status });
    }

    fn now(&self) -> Mono {
        Mono::default().plus(self.0.origin.get_or_init(Instant::now).elapsed())
    }

    /// Whether the peer has the permission.
    pub(super) fn permits(&self, peer: &ClientInfo) -> bool {
        self.0.authorizer.get().is_none_or(|it| {
            let (principal, groups) = peer.user();
            (it.permits)(&principal, &groups, peer.host())
        })
    }

    fn permits_principal(&self, PeerPrincipal { principal, host }: &PeerPrincipal) -> bool {
        self.0.authorizer.get().is_none_or(|it| (it.permits)(principal, UserGroups::none(), host))
    }

    /// Whether the peer has the permission, or is a voter.
    pub fn admits(&self, peer: &ClientInfo) -> bool {
        self.permits(peer) || self.is_voter(peer)
    }

    fn is_voter(&self, peer: &ClientInfo) -> bool {
        let Some(authorizer) = self.0.authorizer.get() else { return false };
        let status = authorizer.status.borrow();
        self.0.voters.lock().principals(&status).any(|voter| voter.is(peer))
    }

    /// Decides on a request of the quorum at a controller listener.
    pub fn check(&self, peer: &ClientInfo, frame: &RequestFrame) -> Result<(), NodeRefusal> {
        let Some(authorizer) = self.0.authorizer.get() else { return Ok(()) };
        if self.permits(peer) {
            self.note_permitted(peer, frame);
            return Ok(());
        }
        let is_heartbeat = frame.header.api_key == HEARTBEAT;
        if !is_heartbeat && (self.is_voter(peer) || introduction::is_request(frame)) {
            return Ok(());
        }
        let node = claimed_node(frame);
        let is_voter =
            authorizer.status.borrow().voters.values().any(|at| MemberAddress::node_of(at) == node);
        Err(NodeRefusal { sender: PeerPrincipal::of(peer), is_voter })
    }

    /// Remembers the principal of a node whose request an ACL has permitted. From then on, it may receive metadata.
    pub fn note_permitted(&self, peer: &ClientInfo, frame: &RequestFrame) {
        if self.0.authorizer.get().is_none() {
            return;
        }
        let Some(node) = claimed_node(frame) else { return };
        let mut senders = self.0.senders.lock();
        if senders.nodes.get(&node).is_none_or(|known| !known.is(peer)) {
            senders.nodes.insert(node, PeerPrincipal::of(peer));
        }
        self.0.permitted.notify_waiters();
    }

    /// Remembers that a request in the name of `node` was refused, at any listener. Returns whether to log that.
    pub fn note_refused(&self, peer: &ClientInfo, node: Option<BrokerId>) -> bool {
        let now = self.now();
        let refused = &mut self.0.senders.lock().refused;
        refused.retain(|_, sender| now.since(sender.last) < REFUSAL_LIFETIME);
        let mut key = (node.unwrap_or(BrokerId::NONE), PeerPrincipal::of(peer));
        if refused.len() >= MAX_REFUSALS && !refused.contains_key(&key) {
            key.0 = BrokerId::NONE;
        }
        let sender = refused.entry(key).or_default();
        sender.last = now;
        sender.warning.admit(now)
    }

    /// The running nodes that lack the permission. A node that has never had it here is what its sender claims to be.
    pub fn refused_nodes(&self) -> BTreeMap<BrokerId, PeerPrincipal> {
        let Some(authorizer) = self.0.authorizer.get() else { return BTreeMap::new() };
        let mut found = BTreeMap::new();
        let senders = self.0.senders.lock();
        for ((node, sender), refused) in &senders.refused {
            let is_plausible = senders.nodes.get(node).is_none_or(|known| !self.permits_principal(known));
            if *node != BrokerId::NONE && is_plausible && self.now().since(refused.last) < REFUSAL_LIFETIME {
                let is_known = senders.nodes.get(node) == Some(sender);
                if is_known || !found.contains_key(node) {
                    found.insert(*node, sender.clone());
                }
            }
        }
        drop(senders);
        let status = authorizer.status.borrow().clone();
        found.extend(self.0.voters.lock().nodes(&status));
        found.retain(|_, sender| !self.permits_principal(sender));
        found
    }

    /// Whether the principal by which this controller knows a node lacks the permission. No claim can cause that.
    pub(super) fn is_revoked(&self, node: BrokerId) -> bool {
        let Some(authorizer) = self.0.authorizer.get() else { return false };
        let known = self.0.senders.lock().nodes.get(&node).cloned();
        let status = authorizer.status.borrow().clone();
        let voter = self.0.voters.lock().nodes(&status).into_iter().find(|(voter, _)| *voter == node);
        known.or(voter.map(|(_, principal)| principal)).is_some_and(|known| !self.permits_principal(&known))
    }

    /// Whether this node may send metadata to a member.
    fn may_receive(&self, member: &PeerMember) -> bool {
        let Some(authorizer) = self.0.authorizer.get() else { return true };
        if authorizer.status.borrow().voters.contains_key(&member.id) {
            return true;
        }
        let Some(node) = MemberAddress::node_of(&member.address) else { return false };
        self.0.senders.lock().nodes.get(&node).is_some_and(|known| self.permits_principal(known))
    }

    /// Waits at most `limit` until this node may send metadata to a member. After a failure, openraft would pause
    /// although the member has shown its permission.
    pub(super) async fn wait_for_permission(&self, member: &PeerMember, limit: Duration) -> bool {
        let permitted = async {
            loop {
                let shown = self.0.permitted.notified();
                if self.may_receive(member) {
                    return;
                }
                shown.await;
            }
        };
        self.may_receive(member) || tokio::time::timeout(limit, permitted).await.is_ok()
    }

    /// The active controller's refusal of this node's last heartbeat.
    pub fn own_refusal(&self) -> watch::Receiver<Option<NodeRefusal>> {
        self.0.own_refusal.subscribe()
    }

    /// Returns once the active controller withholds metadata from this node, or with `false` once it no longer does.
    pub async fn until_shut_out(&self, is_wanted: bool) {
        let is_shut_out = |refusal: &Option<NodeRefusal>| refusal.as_ref().is_some_and(|it| !it.is_voter);
        // This has the sender.
        let _ = self.own_refusal().wait_for(|refusal| is_shut_out(refusal) == is_wanted).await;
    }

    pub(super) fn set_own_refusal(&self, refusal: Option<NodeRefusal>) {
        self.0.own_refusal.send_if_modified(|known| std::mem::replace(known, refusal.clone()) != refusal);
    }

    /// Logs the refusal by the controller `by`, unless another one is active: that one alone has the current ACLs.
    pub(super) fn log_own_refusal(&self, by: BrokerId, refusal: &NodeRefusal) {
        let active = |it: &Authorizer| MemberAddress::node_of(it.status.borrow().leader_address()?);
        let active = self.0.authorizer.get().and_then(active);
        // Until a replaced voter has the metadata, it refuses even itself.
        let is_premature = active.is_none() && self.0.origin.get_or_init(Instant::now).elapsed() < FETCH_TIME;
        if is_premature
            || active.is_some_and(|active| active != by)
            || !self.0.own_refusal_warning.lock().admit(self.now())
        {
            return;
        }
        // Without a quorum no ACL can be added.
        let remedy = match active {
            Some(_) => "grant the permission with `drave acl add`, or stop the node",
            None => {
                "if the cluster has no quorum yet, add that user to super.users on all controllers; otherwise grant the permission with `drave acl add`"
            }
        };
        tracing::warn!("a controller refuses this node: {refusal}; {remedy}");
    }
}

/// The node that a request says it comes from. Every node sends one of these requests before it needs metadata.
pub fn claimed_node(RequestFrame { header, body, .. }: &RequestFrame) -> Option<BrokerId> {
    match header.api_key {
        DESCRIBE_NODE => decode(body).map(|request: DescribeNodeRequest| request.node),
        HEARTBEAT => decode(body).map(|request: HeartbeatRequest| request.broker),
        JOIN_QUORUM => MemberAddress::node_of(&decode::<JoinQuorumRequest>(body)?.address),
        _ => None,
    }
}
