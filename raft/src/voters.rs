//! The progress of all members, and changes of the voters.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::ChangeMembers;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::type_config::alias::InstantOf;
use parking_lot::Mutex;

use crate::quorum::{ProposeError, Quorum, propose_error};
use crate::transport::PeerMember;
use crate::types::{Member, Types};

type Metrics = openraft::RaftMetrics<Types>;
type Change = ChangeMembers<u64, Member>;

/// A member without a response to the leader for this time does not follow it. An election is shorter.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The leader's view of all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumProgress {
    pub term: u64,
    /// The highest committed index.
    pub committed: Option<u64>,
    pub members: Vec<MemberProgress>,
}

/// One member. The leader itself is among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberProgress {
    pub id: u64,
    pub address: String,
    pub is_voter: bool,
    /// The highest index that the member is known to have.
    pub last: Option<u64>,
    /// Time since the last response.
    pub since_response: Option<Duration>,
    /// Time since the member was last known to have all entries of the leader.
    pub caught_up: Option<Duration>,
}

/// The reason why a change of the voters failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VotersError {
    #[error("it is not a member of the quorum")]
    NotAMember,
    #[error("it is already a voter")]
    AlreadyVoter,
    #[error("it is not a voter")]
    NotVoter,
    #[error("it still responds at its known address")]
    StillReachable,
    #[error("it has not caught up with the leader")]
    NotCaughtUp,
    #[error("it is the only voter")]
    OnlyVoter,
    #[error("a majority of the new voter set is not reachable")]
    NoMajority,
    #[error("another membership change is in progress")]
    Busy,
    /// The voters of the next leader show whether the change was made.
    #[error("leadership was lost during the change, which may have been made")]
    Interrupted,
    #[error(transparent)]
    Refused(#[from] ProposeError),
}

impl QuorumProgress {
    /// The other voters, best successor first: by the newest entry, then by the latest response.
    pub fn successors(&self, leader: u64) -> Vec<u64> {
        let mut others: Vec<_> =
            self.members.iter().filter(|member| member.is_voter && member.id != leader).collect();
        others.sort_by_key(|member| (Reverse(member.last), member.since_response.unwrap_or(Duration::MAX)));
        others.into_iter().map(|member| member.id).collect()
    }
}

/// The time at which each member last had all entries of the leader; empty on other members.
#[derive(Clone, Debug, Default)]
pub(crate) struct CaughtUp(Arc<Mutex<BTreeMap<u64, InstantOf<Types>>>>);

impl CaughtUp {
    pub fn note(&self, metrics: &Metrics) {
        let mut times = self.0.lock();
        let Some(replication) = &metrics.replication else { return times.clear() };
        let has_all =
            |last: &Option<_>| last.map(|id: crate::types::LogId| id.index) >= metrics.last_log_index;
        let up_to_date = replication.iter().filter(|(_, last)| has_all(last));
        times.extend(up_to_date.filter_map(|(id, _)| Some((*id, last_response(metrics, *id)?))));
    }

    fn of(&self, id: u64) -> Option<Duration> {
        self.0.lock().get(&id).map(|at| at.elapsed())
    }
}

impl Quorum {
    /// `None` if this member does not lead.
    pub fn progress(&self) -> Option<QuorumProgress> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        if metrics.current_leader != Some(metrics.id) {
            return None;
        }
        let membership = metrics.membership_config.membership();
        let voters = voters(&metrics);
        let members = membership.nodes().map(|(id, node)| MemberProgress {
            id: *id,
            address: node.addr.clone(),
            is_voter: voters.contains(id),
            ..self.follower(&metrics, *id)
        });
        Some(QuorumProgress {
            term: metrics.current_term,
            committed: metrics.local_committed.map(|id| id.index),
            members: members.collect(),
        })
    }

    fn follower(&self, metrics: &Metrics, id: u64) -> MemberProgress {
        let address = String::new();
        let is_voter = false;
        if id == metrics.id {
            let now = Some(Duration::ZERO);
            return MemberProgress {
                id,
                address,
                is_voter,
                last: metrics.last_log_index,
                since_response: now,
                caught_up: now,
            };
        }
        let since_response = last_response(metrics, id).map(|at| at.elapsed());
        MemberProgress {
            id,
            address,
            is_voter,
            last: last(metrics, id),
            since_response,
            caught_up: self.caught_up.of(id),
        }
    }

    /// On the leader: changes the address of a member that has kept its process.
    pub async fn change_address(&self, id: u64, address: String) -> Result<(), VotersError> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let node = Member { addr: address };
        match self.member(&metrics, id)? {
            known if known == node => Ok(()),
            // Safe, because a request for one member is never accepted by another one at its address.
            _ => self.change_voters(ChangeMembers::SetNodes(BTreeMap::from([(id, node)])), true).await,
        }
    }

    /// On the leader: adds a learner, or changes the address of a member that no longer responds at its known one. A
    /// voter stays a voter. Returns once the change is committed; a learner catches up afterwards.
    pub async fn add_learner(&self, id: u64, address: String) -> Result<(), VotersError> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let node = Member { addr: address.clone() };
        match self.member(&metrics, id) {
            // Two processes on copies of one directory would be one voter with two votes.
            Ok(_) if id != metrics.id && is_responding(&metrics, id) && !self.addresses.is(id, &address) => {
                Err(VotersError::StillReachable)
            }
            Ok(_) => self.change_address(id, address).await,
            Err(VotersError::NotAMember) => {
                self.change_voters(ChangeMembers::AddNodes(BTreeMap::from([(id, node)])), true).await
            }
            Err(other) => Err(other),
        }
    }

    /// The address for requests to a member; `None` if there is no such member.
    pub fn address_of(&self, id: u64) -> Option<String> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let known = metrics.membership_config.membership().get_node(&id).map(|known| known.addr.clone())?;
        Some(self.addresses.of(id).unwrap_or(known))
    }

    /// Notes the address that a member reports, if it no longer responds at its known one. This member uses the new
    /// address until a leader has committed it. Without a majority there is no leader to do so.
    pub fn note_address(&self, id: u64, address: String) {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let is_member = metrics.membership_config.membership().get_node(&id).is_some();
        if is_member && !is_responding(&metrics, id) {
            self.addresses.note(id, address);
        }
    }

    /// On the leader: removes a learner. It can be added again.
    pub async fn remove_learner(&self, id: u64) -> Result<(), VotersError> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        self.member(&metrics, id)?;
        if voters(&metrics).contains(&id) {
            return Err(VotersError::AlreadyVoter);
        }
        self.change_voters(ChangeMembers::RemoveNodes(BTreeSet::from([id])), true).await
    }

    /// On the leader: makes a learner a voter, once it has all entries that the leader has now. It has `limit` for
    /// that.
    ///
    /// A change adds or removes one voter, so every old majority has a voter in common with every new one.
    ///
    /// This is safe as long as only one change is in progress and each starts from the newest membership, which
    /// openraft ensures, and as long as a member id stands for one log: a voter that forgot its log could vote twice in
    /// a term.
    pub async fn add_voter(&self, id: u64, limit: Duration) -> Result<(), VotersError> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        self.member(&metrics, id)?;
        let mut new_voters = voters(&metrics);
        if !new_voters.insert(id) {
            return Err(VotersError::AlreadyVoter);
        }
        let newest = metrics.last_log_index;
        let follows =
            |now: &Metrics| now.replication.is_none() || last(now, id) >= newest && is_responding(now, id);
        let waited = self.raft.wait(Some(limit)).metrics(follows, "an observer has caught up").await;
        let metrics = waited.map_err(|_| VotersError::NotCaughtUp)?;
        check_majority(&metrics, &new_voters)?;
        self.change_voters(ChangeMembers::AddVoterIds(BTreeSet::from([id])), true).await
    }

    /// On the leader: makes a voter a learner, or removes it if it does not respond. A leader that should remove itself
    /// transfers the leadership instead and returns `NotLeader`.
    pub async fn remove_voter(&self, id: u64) -> Result<(), VotersError> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        self.member(&metrics, id)?;
        let mut remaining = voters(&metrics);
        if !remaining.remove(&id) {
            return Err(VotersError::NotVoter);
        }
        if remaining.is_empty() {
            return Err(VotersError::OnlyVoter);
        }
        check_majority(&metrics, &remaining)?;
        if id == metrics.id {
            let other = remaining.into_iter().find(|other| is_responding(&metrics, *other));
            self.transfer_leadership(other.ok_or(VotersError::NoMajority)?).await;
            return Err(ProposeError::NotLeader { leader: None }.into());
        }
        self.change_voters(ChangeMembers::RemoveVoters(BTreeSet::from([id])), is_responding(&metrics, id))
            .await
    }

    fn member(&self, metrics: &Metrics, id: u64) -> Result<Member, VotersError> {
        if metrics.current_leader != Some(metrics.id) {
            return Err(ProposeError::NotLeader { leader: metrics.current_leader }.into());
        }
        let membership = metrics.membership_config.membership();
        membership.get_node(&id).cloned().ok_or(VotersError::NotAMember)
    }

    /// Only one change at a time, even if its caller gives up, so that a new membership can be attributed to it.
    async fn change_voters(&self, change: Change, keep_as_learner: bool) -> Result<(), VotersError> {
        let lock = self.change.clone().try_lock_owned().map_err(|_| VotersError::Busy)?;
        let raft = self.raft.clone();
        let membership = || *self.raft.metrics().borrow_watched().membership_config.log_id();
        let before = membership();
        let changing = tokio::spawn(async move {
            let changed = raft.change_membership(change, keep_as_learner).await;
            drop(lock);
            changed
        });
        let changed = self.while_leading(async { changing.await.map_err(|_| ProposeError::Stopped) }).await;
        let error = match changed {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => change_error(error),
            Err(error) => error.into(),
        };
        match error {
            VotersError::Refused(ProposeError::Unknown) => Err(VotersError::Interrupted),
            VotersError::Refused(ProposeError::NotLeader { .. }) if membership() != before => {
                Err(VotersError::Interrupted)
            }
            error => Err(error),
        }
    }

    /// Whether a majority of the voters says that it has received none of the entries that the leader awaits.
    pub(crate) async fn starves_majority(&self) -> bool {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let status = self.status().borrow().clone();
        let is_starved = async |(&id, address): (&u64, &String)| {
            let stored = last(&metrics, id);
            let link = self.network.link(PeerMember { id, address: address.clone() });
            stored < metrics.last_log_index && link.last_received(metrics.id).await == Some(stored)
        };
        let others = status.voters.iter().filter(|(id, _)| **id != metrics.id);
        let starved = join_all(others.map(is_starved)).await.into_iter().filter(|is_starved| *is_starved);
        starved.count() > status.voters.len() / 2
    }

    /// Whether the other voters that have the leader's last entry are too few to commit it.
    pub(crate) fn lacks_copies(&self) -> bool {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let voters = voters(&metrics);
        let has_all = |id: &&u64| **id == metrics.id || last(&metrics, **id) >= metrics.last_log_index;
        voters.iter().filter(has_all).count() <= voters.len() / 2
    }
}

fn change_error(error: RaftError<Types, ClientWriteError<Types>>) -> VotersError {
    match error {
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
            ChangeMembershipError::LearnerNotFound(_) => VotersError::NotAMember,
            ChangeMembershipError::EmptyMembership(_) => VotersError::OnlyVoter,
            _ => VotersError::Busy,
        },
        error => propose_error(error).into(),
    }
}

/// During a change, the old and the new voters.
fn voters(metrics: &Metrics) -> BTreeSet<u64> {
    metrics.membership_config.membership().voter_ids().collect()
}

/// Fails if too few of `voters` respond to commit anything, even the next change of the voters.
fn check_majority(metrics: &Metrics, voters: &BTreeSet<u64>) -> Result<(), VotersError> {
    let responding = voters.iter().filter(|id| is_responding(metrics, **id)).count();
    if responding > voters.len() / 2 { Ok(()) } else { Err(VotersError::NoMajority) }
}

/// The highest index that the leader knows a member to have.
pub(crate) fn last(metrics: &Metrics, id: u64) -> Option<u64> {
    metrics.replication.as_ref()?.get(&id).copied().flatten().map(|id| id.index)
}

pub(crate) fn last_response(metrics: &Metrics, id: u64) -> Option<InstantOf<Types>> {
    metrics.heartbeat.as_ref()?.get(&id).copied().flatten().map(|at| *at)
}

/// Whether a member has responded to the leader recently. The leader itself always has.
pub(crate) fn is_responding(metrics: &Metrics, id: u64) -> bool {
    id == metrics.id || last_response(metrics, id).is_some_and(|at| at.elapsed() < RESPONSE_TIMEOUT)
}
