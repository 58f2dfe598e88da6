//! Publishes openraft's state, and does the work that openraft leaves to its user.

use std::collections::{BTreeMap, BTreeSet};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{Fatal, RaftError};
use openraft::{ChangeMembers, ServerState};
use tokio::spawn;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::applier::{Applier, at};
use crate::elections::ForcedElections;
use crate::network::Addresses;
use crate::settings::QuorumSettings;
use crate::status::{QuorumState, QuorumStatus};
use crate::store::Store;
use crate::timers::is_only_member;
use crate::types::{LogId, Types};
use crate::voters::{CaughtUp, is_responding, last};

type Raft = openraft::Raft<Types, Applier>;
type Metrics = openraft::RaftMetrics<Types>;

/// Entries between the purged part of the log and the snapshot. Few, because an entry may be large.
const PURGE_MARGIN: u64 = 64;

pub(crate) struct Supervisor {
    raft: Raft,
    store: Store,
    settings: QuorumSettings,
    status: watch::Sender<QuorumStatus>,
    /// The last index in the newest snapshot.
    snapshot_index: Option<u64>,
    /// The value of [`Store::bytes_since_snapshot`] that triggers the next snapshot.
    next_snapshot_at: u64,
    /// The term in which this member last started an election as the sole voter.
    last_election: Option<u64>,
    caught_up: CaughtUp,
    addresses: Addresses,
    forced_elections: ForcedElections,
    /// The log id of the membership that the addresses are from.
    addresses_from: Option<LogId>,
    /// The term in which this member, as the leader, completes an interrupted change of the voters.
    completed: Option<u64>,
    /// The term in which this member was the leader without being a voter, and resigned.
    resigned: Option<u64>,
    /// The newest committed entry that was announced to the members.
    announced: Option<LogId>,
    published: Option<StatusSource>,
}

/// The metrics that the status is made from. Unlike others, they do not change with each heartbeat.
#[derive(PartialEq)]
struct StatusSource {
    is_running: bool,
    role: ServerState,
    term: u64,
    leader: Option<u64>,
    applied: Option<LogId>,
    membership: Option<LogId>,
}

impl StatusSource {
    fn of(metrics: &Metrics) -> StatusSource {
        StatusSource {
            is_running: metrics.running_state.is_ok(),
            role: metrics.state,
            term: metrics.current_term,
            leader: metrics.current_leader,
            applied: metrics.last_applied,
            membership: *metrics.membership_config.log_id(),
        }
    }
}

impl Supervisor {
    pub fn new(
        raft: Raft,
        store: Store,
        settings: QuorumSettings,
        status: watch::Sender<QuorumStatus>,
        caught_up: CaughtUp,
        addresses: Addresses,
        forced_elections: ForcedElections,
    ) -> Supervisor {
        Supervisor {
            next_snapshot_at: settings.snapshot_bytes,
            raft,
            store,
            settings,
            status,
            snapshot_index: None,
            last_election: None,
            caught_up,
            addresses,
            forced_elections,
            addresses_from: None,
            completed: None,
            resigned: None,
            announced: None,
            published: None,
        }
    }

    /// Runs until openraft has stopped.
    pub async fn run(mut self) {
        let mut metrics = self.raft.metrics();
        loop {
            let now = metrics.borrow_watched().clone();
            self.caught_up.note(&now);
            self.note_membership(&now);
            self.publish(&now);
            if now.running_state.is_err() {
                return;
            }
            // Fails if openraft has stopped, which the next round detects.
            let _gone = self.maintain(&now).await;
            tokio::select! {
                changed = metrics.changed() => if changed.is_err() {
                    self.core_ended();
                    return;
                },
                () = self.forced_elections.split_vote() => {
                    let delay = self.settings.heartbeat / 2;
                    spawn(self.forced_elections.clone().retry(self.raft.clone(), delay));
                }
            }
        }
    }

    fn note_membership(&mut self, metrics: &Metrics) {
        let membership = &metrics.membership_config;
        if *membership.log_id() != self.addresses_from {
            self.addresses_from = *membership.log_id();
            let members = membership.membership().nodes();
            self.addresses.update(members.map(|(id, member)| (*id, member.addr.clone())));
            self.store.note_voters(membership.membership().voter_ids().any(|id| id != metrics.id));
        }
    }

    fn publish(&mut self, metrics: &Metrics) {
        let source = Some(StatusSource::of(metrics));
        if self.published == source {
            return;
        }
        self.published = source;
        let status = status(metrics);
        if let QuorumState::Failed(reason) = &status.state {
            tracing::error!(reason, "the quorum has failed");
        }
        self.status.send_if_modified(|old| {
            let changed = *old != status;
            *old = status;
            changed
        });
    }

    /// openraft ended without a final state.
    fn core_ended(&self) {
        self.status.send_modify(|status| {
            if status.state == QuorumState::Running {
                status.state = QuorumState::Failed("the quorum stopped unexpectedly".into());
            }
            status.leader_ready = false;
        });
    }

    async fn maintain(&mut self, metrics: &Metrics) -> Result<(), Fatal<Types>> {
        self.elect_only_member(metrics).await?;
        self.announce_committed(metrics).await?;
        self.complete_change(metrics);
        self.resign_without_vote(metrics).await?;
        self.snapshot_if_large(metrics).await?;
        self.purge_if_large(metrics).await
    }

    /// The only member elects itself at once. It needs no timer, and wakes up the processor only for work.
    async fn elect_only_member(&mut self, metrics: &Metrics) -> Result<(), Fatal<Types>> {
        let term = Some(metrics.current_term);
        // A member that fetches its log again passes through old memberships.
        let is_alone =
            !self.store.is_repairing() && is_only_member(metrics.membership_config.membership(), metrics.id);
        if is_alone && metrics.state == ServerState::Follower && self.last_election < term {
            self.last_election = term;
            self.raft.trigger().elect(false).await?;
        }
        Ok(())
    }

    /// openraft announces committed entries to a member after the member has written the preceding ones. A heartbeat
    /// does it at once, so that a member with a slow disk learns of new partition leaders without delay.
    async fn announce_committed(&mut self, metrics: &Metrics) -> Result<(), Fatal<Types>> {
        let Some(members) = &metrics.replication else { return Ok(()) };
        let committed = metrics.cluster_committed;
        if committed <= self.announced {
            return Ok(());
        }
        self.announced = committed;
        let all_have = members.iter().all(|(id, last)| *id == metrics.id || *last >= committed);
        if all_have { Ok(()) } else { self.raft.trigger().heartbeat().await }
    }

    /// The log can end with a joint membership, the first of two steps of a change. Both sets of voters then need a
    /// majority until a leader completes the change. This release changes the voters in one step.
    fn complete_change(&mut self, metrics: &Metrics) {
        let term = Some(metrics.current_term);
        if self.completed == term || !is_incomplete(metrics) {
            return;
        }
        self.completed = term;
        let raft = self.raft.clone();
        let pause = self.settings.heartbeat;
        // Repeated, because a leader cannot write without responses from a majority during its lease. If this leader
        // fails too, the next one completes the change.
        spawn(async move {
            while is_incomplete(&raft.metrics().borrow_watched().clone()) {
                let second_step = ChangeMembers::AddVoterIds(BTreeSet::new());
                if let Err(RaftError::Fatal(_)) = raft.change_membership(second_step, true).await {
                    return;
                }
                sleep(pause).await;
            }
        });
    }

    /// A leader that completes the change in which it loses its own vote hands over the leadership. It sends no more
    /// heartbeats, so that the voters elect a leader if the chosen one does not take over. openraft does this only for
    /// a leader that leaves the quorum, not for one that stays as a learner.
    async fn resign_without_vote(&mut self, metrics: &Metrics) -> Result<(), Fatal<Types>> {
        let membership = &metrics.membership_config;
        let committed = &metrics.committed_membership_config;
        let is_learner = membership.membership().non_write_voter_ids().any(|id| id == metrics.id);
        let is_committed = membership.log_id() == committed.log_id();
        let term = Some(metrics.current_term);
        if metrics.state != ServerState::Leader || !is_learner || !is_committed || self.resigned == term {
            return Ok(());
        }
        let responding = membership.membership().voter_ids().filter(|id| is_responding(metrics, *id));
        let Some(next) = responding.max_by_key(|id| last(metrics, *id)) else { return Ok(()) };
        self.resigned = term;
        self.raft.trigger().transfer_leader(next).await
    }

    /// openraft triggers snapshots by the number of entries, this function by bytes.
    async fn snapshot_if_large(&mut self, metrics: &Metrics) -> Result<(), Fatal<Types>> {
        let snapshot_index = metrics.snapshot.map(|id| id.index);
        if snapshot_index != self.snapshot_index {
            self.snapshot_index = snapshot_index;
            self.store.note_snapshot(snapshot_index.unwrap_or(0));
            self.next_snapshot_at = self.settings.snapshot_bytes;
        }
        let bytes_since_snapshot = self.store.bytes_since_snapshot();
        if bytes_since_snapshot > self.next_snapshot_at {
            self.next_snapshot_at = bytes_since_snapshot + self.settings.snapshot_bytes;
            self.raft.trigger().snapshot().await?;
        }
        Ok(())
    }

    async fn purge_if_large(&self, metrics: &Metrics) -> Result<(), Fatal<Types>> {
        let Some(snapshot) = metrics.snapshot else { return Ok(()) };
        let bound = snapshot.index.saturating_sub(PURGE_MARGIN);
        let upto = self.store.purge_point(self.settings.keep_bytes).map(|index| index.min(bound));
        if upto > metrics.purged.map(|id| id.index) {
            self.raft.trigger().purge_log(upto.unwrap_or(0)).await?;
        }
        Ok(())
    }
}

/// This member leads, and a change of the voters that an earlier leader started is incomplete.
fn is_incomplete(metrics: &Metrics) -> bool {
    let committed = &metrics.committed_membership_config;
    let is_joint = committed.membership().get_joint_config().len() > 1;
    let is_old = committed.log_id().is_some_and(|id| id.leader_id.term < metrics.current_term);
    is_joint && is_old && status(metrics).leader_ready
}

fn status(metrics: &Metrics) -> QuorumStatus {
    let membership = metrics.membership_config.membership();
    let address = |id: &u64| membership.get_node(id).map(|node| node.addr.clone()).unwrap_or_default();
    let named =
        |ids: Vec<u64>| -> BTreeMap<u64, String> { ids.into_iter().map(|id| (id, address(&id))).collect() };
    let state = state(metrics);
    let own_term = metrics.last_applied.is_some_and(|id| id.leader_id.term == metrics.current_term);
    QuorumStatus {
        leader_ready: state == QuorumState::Running && metrics.state == ServerState::Leader && own_term,
        state,
        node_id: metrics.id,
        term: metrics.current_term,
        leader: metrics.current_leader,
        applied: metrics.last_applied.map(at),
        is_changing: membership.get_joint_config().len() > 1,
        voters: named(membership.voter_ids().collect()),
        learners: named(membership.non_write_voter_ids().collect()),
    }
}

fn state(metrics: &Metrics) -> QuorumState {
    match &metrics.running_state {
        Ok(()) => QuorumState::Running,
        Err(Fatal::Stopped) => QuorumState::Stopped,
        Err(fatal) => QuorumState::Failed(fatal.to_string()),
    }
}
