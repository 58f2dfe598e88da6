//! How a controller learns the principals of the voters. Any user can claim to be a voter, but only the voter responds
//! at its address.
//!
//! ```text
//!   controller A                                        controller B
//!        ◄───────────── introduction ────────────────
//!        ────────────── "you are User:b to me" ─────►
//!        ────────────── introduction ───────────────►
//!        ◄───────────── "I am User:b to you" ────────   A believes this while B is a voter
//! ```
//!
//! An introduction needs no permission, because the voters must find each other again after a restart under any ACLs.
//!
//! A controller that has missed changes knows neither the new voters nor their ACLs. Until it follows a voter that it
//! knows, it also admits those that its known voters name. If none responds, it asks the configured controllers.

use super::{NodeAccess, NodeRefusal, PeerPrincipal};
use crate::controller_endpoints::resolve_endpoints;
use crate::member_address::MemberAddress;
use crate::membership::{LEADER_TIMEOUT, REQUEST_TIMEOUT};
use crate::message::{
    DescribeExtension, NodeDescription, decode_describe_request, decode_description, encode,
};
use crate::{DESCRIBE_NODE, PeerService};
use common::types::BrokerId;
use config::HostPort;
use futures_util::future::join_all;
use raft::{QuorumState, QuorumStatus};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::{ClientInfo, RequestFrame};

/// Between two rounds of introductions.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same while the leader or a voter is missing. A restarted voter knows the others before it can win an election.
const URGENT_INTERVAL: Duration = Duration::from_millis(250);

/// The answer to [`DescribeExtension::Introduction`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// The asking controller, as the answering one sees it.
    pub asking: PeerPrincipal,
    /// The answering controller, as the asking one has said that it sees it.
    pub answering: Option<PeerPrincipal>,
    /// The other voters. Empty unless the asking controller is admitted.
    pub voters: Vec<PeerPrincipal>,
}

/// The results of the introductions. The keys are member ids.
#[derive(Default)]
pub(super) struct KnownVoters {
    /// The other controllers, as this node sees them. They count only while they are voters.
    others: BTreeMap<u64, PeerPrincipal>,
    /// This node, as each of the others sees it.
    own: BTreeMap<u64, PeerPrincipal>,
    /// Voters that this node knows only from others.
    vouched: Vec<PeerPrincipal>,
}

impl KnownVoters {
    pub fn principals<'a>(&'a self, status: &'a QuorumStatus) -> impl Iterator<Item = &'a PeerPrincipal> {
        self.verified(status).chain(&self.vouched)
    }

    fn verified<'a>(&'a self, status: &'a QuorumStatus) -> impl Iterator<Item = &'a PeerPrincipal> {
        status.voters.keys().filter_map(|member| self.others.get(member))
    }

    pub fn nodes(&self, status: &QuorumStatus) -> Vec<(BrokerId, PeerPrincipal)> {
        let known = |(member, at): (&u64, &String)| {
            Some((MemberAddress::node_of(at)?, self.others.get(member)?.clone()))
        };
        status.voters.iter().filter_map(known).collect()
    }

    /// Whether this node leads, or follows a voter whose principal it knows.
    fn knows_leader(&self, status: &QuorumStatus) -> bool {
        let is_known = |leader| status.voters.contains_key(&leader) && self.others.contains_key(&leader);
        status.is_leader() || status.leader.is_some_and(is_known)
    }

    /// Takes the answers of a round. The voters that others name count only while this node has no known leader.
    pub fn update(&mut self, status: &QuorumStatus, round: &Round) {
        let answers = || round.members.iter().chain(&round.configured);
        let is_kept = |member: &u64| {
            status.address(*member).is_some() || answers().any(|(answering, _)| answering == member)
        };
        self.others.retain(|member, _| is_kept(member));
        self.own.retain(|member, _| is_kept(member));
        self.own.extend(answers().map(|(member, answer)| (*member, answer.asking.clone())));
        let answering = |(member, answer): &(u64, Introduction)| Some((*member, answer.answering.clone()?));
        self.others.extend(round.members.iter().filter_map(answering));
        let voters = round.members.iter().filter(|(member, _)| status.voters.contains_key(member));
        let named =
            |(_, answer): &(u64, Introduction)| [answer.answering.as_slice(), &answer.voters].concat();
        let is_behind = round.is_leader_silent || !self.knows_leader(status);
        self.vouched = voters.chain(&round.configured).filter(|_| is_behind).flat_map(named).collect();
    }
}

/// The answers to one round of introductions, with the member ids of their senders.
#[derive(Default)]
pub(super) struct Round {
    /// From the addresses of members.
    pub members: Vec<(u64, Introduction)>,
    /// From configured controllers of this cluster that have a metadata log.
    pub configured: Vec<(u64, Introduction)>,
    pub is_leader_silent: bool,
}

pub(super) fn is_request(frame: &RequestFrame) -> bool {
    frame.header.api_key == DESCRIBE_NODE
        && matches!(decode_describe_request(&frame.body), Some((_, Some(DescribeExtension::Introduction))))
}

impl NodeAccess {
    /// The answer to `peer`, which claims to be `member`.
    pub(crate) fn introduction(&self, peer: &ClientInfo, member: u64, status: &QuorumStatus) -> Introduction {
        let is_admitted = self.admits(peer);
        let known = self.0.voters.lock();
        let voters = known.verified(status).filter(|_| is_admitted).cloned().collect();
        Introduction { asking: PeerPrincipal::of(peer), answering: known.own.get(&member).cloned(), voters }
    }

    /// The refusal that this voter's heartbeats would get from the other controllers.
    pub(crate) fn expected_refusal(&self) -> Option<NodeRefusal> {
        let known = self.0.voters.lock();
        let sender = known.own.values().next()?.clone();
        let is_permitted = known.own.values().any(|own| self.permits_principal(own));
        (!is_permitted).then_some(NodeRefusal { sender, is_voter: true })
    }
}

/// Runs on a controller with an authorizer until the quorum has stopped.
pub async fn keep_voters_known(service: PeerService, configured: Vec<(Option<BrokerId>, HostPort)>) {
    let (mut status, access) = (service.quorum.status(), &service.client.access);
    loop {
        let now = status.borrow_and_update().clone();
        if now.state != QuorumState::Running {
            return;
        }
        let (round, is_complete) = introduce_to_all(&service, &now, &configured).await;
        access.0.voters.lock().update(&status.borrow().clone(), &round);
        let is_urgent = round.is_leader_silent || !is_complete;
        let has_changed = |later: &QuorumStatus| {
            (&later.state, &later.voters, &later.learners) != (&now.state, &now.voters, &now.learners)
        };
        let interval = if is_urgent { URGENT_INTERVAL } else { INTERVAL };
        if let Ok(Err(_)) = timeout(interval, status.wait_for(has_changed)).await {
            return;
        }
    }
}

/// A voter asks all controllers, and an observer only the voters. Also returns whether all voters have responded.
async fn introduce_to_all(
    service: &PeerService,
    status: &QuorumStatus,
    configured: &[(Option<BrokerId>, HostPort)],
) -> (Round, bool) {
    let me = service.me.member;
    let is_controller = |at: &str| MemberAddress::parse(at).is_some_and(|at| at.is_controller);
    let observers = status.learners.iter().filter(|_| status.voters.contains_key(&me));
    let asked =
        status.voters.iter().chain(observers).filter(|(member, at)| **member != me && is_controller(at));
    let responses = join_all(asked.map(|(member, _)| async move {
        let response = introduce(service, service.quorum.address_of(*member)?).await;
        response.filter(|(description, _)| description.member == *member)
    }));
    let responses: Vec<_> = responses.await.into_iter().flatten().collect();
    let responding = responses.iter().filter(|(it, _)| status.voters.contains_key(&it.member)).count();
    let mut round =
        Round { is_leader_silent: service.quorum.silence() >= LEADER_TIMEOUT, ..Round::default() };
    let answer = |(it, answer): (NodeDescription, Option<Introduction>)| Some((it.member, answer?));
    round.members = responses.into_iter().filter_map(answer).collect();
    if responding == 0
        && (round.is_leader_silent || !service.client.access.0.voters.lock().knows_leader(status))
    {
        let ours = service.metadata.image().cluster_id.clone();
        let is_witness = |it: &NodeDescription| {
            it.member != me
                && it.has_log
                && (ours.is_none() || it.cluster_id.is_none() || it.cluster_id == ours)
        };
        let endpoints = resolve_endpoints(configured).await;
        let responses =
            join_all(endpoints.iter().map(|endpoint| introduce(service, endpoint.address()))).await;
        let witnesses = responses.into_iter().flatten().filter(|(description, _)| is_witness(description));
        round.configured = witnesses.filter_map(answer).collect();
    }
    (round, responding == status.voters.keys().filter(|voter| **voter != me).count())
}

/// The introduction is optional, because an older controller counts as responding until this node has noticed it.
async fn introduce(
    service: &PeerService,
    address: String,
) -> Option<(NodeDescription, Option<Introduction>)> {
    // Without a cluster id, no controller takes the request for the report of a new address.
    let request = encode(&(service.me.describe_request(None), DescribeExtension::Introduction));
    decode_description(&service.client.call(&address, DESCRIBE_NODE, request, REQUEST_TIMEOUT).await.ok()?)
}
