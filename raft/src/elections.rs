//! Elections of a leader, and transfers of the leadership.
//!
//! openraft starts an election once the lease of the leader has expired. These causes start one earlier:
//!
//! | cause | noticed by | delay | ignores the lease |
//! |---|---|---|---|
//! | this member is the only voter | `supervisor` | none | no other member votes |
//! | this member has the newest log after a start | [`elect_after_start`] | until all voters have responded, and a majority misses a leader | yes |
//! | a split vote | the response of the other candidate | half a heartbeat | yes |
//! | the leader's process has ended | the failure detector in `peer`, by a closed connection | staggered by the voters' ids | yes |
//! | a majority of the voters does not hear the leader, or cannot reach it | `replace_silent_leaders` in `peer` | staggered likewise | yes |
//!
//! The lease protects only a leader that is alive. Safety does not depend on it.
//!
//! A leader transfers the leadership when it stops (`hand_over` in `broker`), when an administrator removes its vote
//! (`voters`), and when it leads without a vote (`supervisor`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use crate::applier::Applier;
use crate::network::{PeerNetwork, probe};
use crate::settings::QuorumSettings;
use crate::types::{Membership, Types};

type Raft = openraft::Raft<Types, Applier>;

/// The elections that ignore the lease of the leader. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct ForcedElections(Arc<Forced>);

#[derive(Debug, Default)]
struct Forced {
    /// The term for which this member is a candidate; 0 for none.
    term: AtomicU64,
    /// Notified after a split vote.
    split_vote: Notify,
}

impl ForcedElections {
    /// Whether the voters shall ignore the lease when this member is a candidate for `term`.
    pub fn include(&self, term: u64) -> bool {
        term == self.0.term.load(Ordering::Relaxed)
    }

    /// An election in the next term would help, because no candidate has won.
    pub(crate) fn report_split_vote(&self) {
        self.0.split_vote.notify_one();
    }

    pub(crate) async fn split_vote(&self) {
        self.0.split_vote.notified().await;
    }

    /// Replaces the leader of `term`, unless this member has voted in a newer one.
    pub async fn replace_leader(&self, raft: &Raft, term: u64) {
        // The status changes only when a vote is on disk; openraft's own state is newer.
        let voted = raft.with_raft_state(|state| state.vote_ref().leader_id.term).await;
        if !voted.is_ok_and(|voted| voted > term) {
            self.start(raft, term + 1).await;
        }
    }

    /// Starts an election in the next term, unless there is a leader. The delay matters: a candidate that has won with
    /// a third vote announces itself a moment later, and should not be replaced.
    pub async fn retry(self, raft: Raft, delay: Duration) {
        sleep(delay).await;
        let voted = raft.with_raft_state(|state| *state.vote_ref()).await;
        if let Some(voted) = voted.ok().filter(|voted| !voted.committed) {
            self.start(&raft, voted.leader_id.term + 1).await;
        }
    }

    async fn start(&self, raft: &Raft, term: u64) {
        self.0.term.store(term, Ordering::Relaxed);
        // Fails if openraft has stopped, which the status shows.
        let _gone = raft.trigger().elect(false).await;
    }
}

/// If all voters start together, the one with the newest log need not wait for the leases with which they start.
pub(crate) async fn elect_after_start(
    raft: Raft,
    network: PeerNetwork,
    voters: Membership,
    settings: QuorumSettings,
) {
    let candidates = network.candidates.clone();
    let others = voters.voter_ids().filter(|id| *id != settings.node_id);
    let others = Vec::from_iter(others.filter_map(|id| Some((id, voters.get_node(&id)?.addr.clone()))));
    network.clone().query_voters(settings.node_id, voters, settings.heartbeat).await;
    // The response has this member's own vote, and the end of its log.
    while let Ok(own) = raft.pre_vote(probe(settings.node_id)).await
        && candidates.is_first(settings.node_id, own.last_log_id)
    {
        let needed = others.len().div_ceil(2);
        let (is_leaderless, _) = network.clone().miss_leader(settings.node_id, others.clone(), needed).await;
        if is_leaderless {
            network.forced_elections.replace_leader(&raft, own.vote.leader_id.term).await;
        }
        sleep(if is_leaderless { settings.election_min } else { settings.heartbeat / 2 }).await;
    }
}
