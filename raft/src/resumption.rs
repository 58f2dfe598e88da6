//! A quorum that resumes from a backup, or without the entries that damage has taken, lacks committed entries. Other
//! members may have applied them.
//!
//! ```text
//!   a member that may lack entries leads ─► are enough other voters intact? ─► yes: nothing is lost
//!                                                       └─► no: election in a term that no lost entry has
//! ```
//! The same term would give new entries the ids of lost ones. With the new term, each member that has a lost entry
//! finds that the leader's log contradicts it: see [`Store::is_contradicted_by`](crate::store::Store).
//! The members that have kept their logs can also confirm that the copy lacks none of their entries.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use openraft::raft::VoteRequest;
use tokio::time::{sleep, timeout};

use crate::applier::Applier;
use crate::message::ignoring_lease;
use crate::network::{PeerNetwork, probe};
use crate::receiver;
use crate::status::QuorumStatus;
use crate::store::Store;
use crate::transport::PeerMember;
use crate::types::{LogId, Types, Vote};

type Raft = openraft::Raft<Types, Applier>;

/// More terms than the lost entries are likely to have, if the clock is wrong.
const MIN_SKIPPED_TERMS: u64 = 10_000;
/// Terms count the seconds from 2026 on, so that a second restore of one backup skips the terms of the first.
const FIRST_SECOND: u64 = 1_767_225_600;
/// Kafka's tools show a term as a signed number of 32 bits.
const MAX_SECONDS: u64 = 1 << 30;
/// Timeout for the answer whether a voter is intact. Round trips come on top.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// The time in which running members notice a new leader, and catch up with it.
const COMPARISON_TIME: Duration = Duration::from_secs(4);
const COMPARISON_INTERVAL: Duration = Duration::from_millis(200);

/// The log of a new leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderLog {
    /// It has every committed entry.
    Complete,
    /// It may lack committed entries. No lost entry has this term.
    Outdated,
    /// It may lack committed entries, and the member has started another election.
    NeedsNewTerm,
}

/// The lowest term in which a member may lead an outdated log. `term` is the last one that it knows.
pub(crate) fn first_unused_term(term: u64, since_1970: Duration) -> u64 {
    since_1970.as_secs().saturating_sub(FIRST_SECOND).min(MAX_SECONDS).max(term + MIN_SKIPPED_TERMS)
}

/// Whether the intact voters include a member of every majority. The leader has compared its log with theirs.
pub(crate) async fn are_enough_intact(network: &PeerNetwork, status: &QuorumStatus) -> bool {
    let query = VoteRequest { last_log_id: Some(LogId::new_term_index(0, 0)), ..probe(status.node_id) };
    let others = status.voters.iter().filter(|(id, _)| **id != status.node_id);
    let links = others.map(|(&id, address)| network.link(PeerMember { id, address: address.clone() }));
    let answers = join_all(links.map(|link| link.grants(query.clone(), QUERY_TIMEOUT))).await;
    answers.into_iter().filter(|is_intact| *is_intact == Some(true)).count() * 2 >= status.voters.len()
}

/// Whether all these members confirm in time that they had no entry after `copied`.
pub(crate) async fn is_confirmed_by(
    network: &PeerNetwork,
    status: &QuorumStatus,
    members: &[u64],
    copied: Option<LogId>,
) -> bool {
    let vote = Vote::new_committed(status.term, status.node_id);
    let confirmation = async |id: u64| {
        let address = status.address(id).filter(|_| id != status.node_id).ok_or(())?;
        while !network.link(PeerMember { id, address: address.clone() }).confirms_copy(vote, copied).await {
            sleep(COMPARISON_INTERVAL).await;
        }
        Ok::<(), ()>(())
    };
    let all = try_join_all(members.iter().map(|id| confirmation(*id)));
    matches!(timeout(COMPARISON_TIME, all).await, Ok(Ok(_)))
}

/// Asks whether the receiver has all entries that it has acknowledged, in the form of a pre-vote that Raft cannot
/// grant.
pub(crate) fn is_intact_query(vote: &VoteRequest<Types>) -> bool {
    vote.vote.leader_id.term == 0 && vote.last_log_id.is_some()
}

/// Starts an election in `term`. openraft only counts up, so this member first votes for nobody in the term before.
pub(crate) async fn elect_in(term: u64, raft: &Raft, store: &Store, network: &PeerNetwork) {
    let vote = Vote::new(term - 1, u64::MAX);
    let voted = receiver::vote(raft, ignoring_lease(VoteRequest::new(vote, store.last()))).await;
    if voted.is_some_and(|voted| voted.vote_granted) {
        network.forced_elections.replace_leader(raft, term - 1).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_restore_gets_a_later_term_and_a_wrong_clock_a_usable_one() {
        let term = |seconds| first_unused_term(7, Duration::from_secs(seconds));
        assert_eq!([0, FIRST_SECOND + 50_000, u64::MAX].map(term), [10_007, 50_000, MAX_SECONDS]);
    }
}
