//! Gives this controller a vote by itself (`controller.quorum.auto.join.enable`).
//!
//! ```text
//!   this directory has no vote ────────────────► add it, once it has caught up
//!   another directory of this node has one ────► it is lost: remove it
//! ```
//! The new directory votes before the lost one is removed, so that the number of working voters never falls.

use super::member_address::MemberAddress;
use super::quorum_admin::{QuorumAdmin, ReplicaKey};
use common::retries::RetryBackoff;
use raft::{Quorum, QuorumState, QuorumStatus};
use std::time::Duration;
use tokio::time::timeout;

/// Time for a change. The leader waits until the new voter has caught up.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest and the longest pause after a change that failed.
const MIN_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VoterChange {
    Add(ReplicaKey),
    Remove(ReplicaKey),
}

/// Runs until the quorum ends. `me` is the present directory of this node.
pub async fn keep_vote(me: MemberAddress, quorum: Quorum, admin: QuorumAdmin) {
    let mut status = quorum.status();
    let mut last_failure = String::new();
    let mut backoff = None;
    loop {
        let is_due = |status: &QuorumStatus| has_ended(status) || next_change(&me, status).is_some();
        let Ok(change) = status.wait_for(is_due).await.map(|status| next_change(&me, &status)) else {
            return;
        };
        let (outcome, done, voter) = match change {
            Some(VoterChange::Add(voter)) => {
                (admin.add_voter(voter, CHANGE_TIMEOUT).await, "was added to the voters", voter)
            }
            Some(VoterChange::Remove(voter)) => {
                (admin.remove_voter(voter).await, "was removed from the voters", voter)
            }
            None => return,
        };
        let directory = storage::kafka_uuid::encode(voter.directory);
        match outcome {
            Ok(()) => {
                tracing::info!("metadata directory {directory} of this controller {done}");
                // The response can arrive before the change itself.
                let has_arrived = |status: &QuorumStatus| next_change(&me, status) != change;
                let _ = timeout(MIN_PAUSE, status.wait_for(has_arrived)).await;
                backoff = None;
                continue;
            }
            // The same refusal can return for a long time.
            Err(error) if error.why != last_failure => {
                tracing::warn!("cannot add or remove directory {directory} as a voter yet: {}", error.why);
                last_failure = error.why;
            }
            Err(_) => {}
        }
        backoff.get_or_insert_with(|| RetryBackoff::between(MIN_PAUSE, MAX_PAUSE)).wait().await;
    }
}

/// Whether this member is a voter, and no lost directory of its node is. Until then, the quorum cannot spare a voter.
pub fn has_settled_vote(status: &QuorumStatus) -> bool {
    let Some(own) = status.voters.get(&status.node_id) else { return false };
    let is_own = |address: &&String| MemberAddress::node_of(address) == MemberAddress::node_of(own);
    !status.is_changing && status.voters.values().filter(is_own).count() == 1
}

fn has_ended(status: &QuorumStatus) -> bool {
    status.state != QuorumState::Running
}

fn next_change(me: &MemberAddress, status: &QuorumStatus) -> Option<VoterChange> {
    // Without a leader, no change is possible.
    status.leader.filter(|_| !has_ended(status))?;
    let voters = status.voters.values().filter_map(|address| MemberAddress::parse(address));
    let own: Vec<MemberAddress> = voters.filter(|voter| voter.node == me.node).collect();
    let key = |address: &MemberAddress| ReplicaKey { node: address.node, directory: address.directory };
    if own.iter().any(|voter| voter.directory == me.directory) {
        own.iter().find(|voter| voter.directory != me.directory).map(|lost| VoterChange::Remove(key(lost)))
    } else {
        Some(VoterChange::Add(key(me)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{BrokerId, Uuid};
    use config::HostPort;

    fn address(node: i32, directory: u128) -> MemberAddress {
        let at = HostPort { host: "h".into(), port: 1 };
        let directory = Uuid::from_u128(directory);
        MemberAddress { node: BrokerId(node), at, directory, is_controller: true, listeners: vec![] }
    }

    /// `voters` are nodes with their directories, which are also their member ids.
    fn status(voters: &[(i32, u128)], leader: Option<u64>) -> QuorumStatus {
        let voters = voters.iter().map(|(node, directory)| (*directory as u64, address(*node, *directory)));
        let voters = voters.map(|(id, address)| (id, address.to_string())).collect();
        QuorumStatus { leader, voters, ..QuorumStatus::default() }
    }

    #[test]
    fn a_new_directory_replaces_a_lost_one() {
        let me = address(3, 32);
        let key = |directory| ReplicaKey { node: BrokerId(3), directory: Uuid::from_u128(directory) };
        let after = |voters: &[(i32, u128)], leader| next_change(&me, &status(voters, leader));
        let others = [(1, 11), (2, 21)];
        assert_eq!(after(&others, Some(11)), Some(VoterChange::Add(key(32))));
        assert_eq!(after(&others, None), None);
        assert_eq!(after(&[(1, 11), (3, 31)], Some(11)), Some(VoterChange::Add(key(32))));
        assert_eq!(after(&[(1, 11), (3, 31), (3, 32)], Some(11)), Some(VoterChange::Remove(key(31))));
        assert_eq!(after(&[(1, 11), (3, 32)], Some(11)), None);
    }

    #[test]
    fn a_vote_is_settled_once_the_lost_directory_is_removed() {
        let is_settled = |voters: &[(i32, u128)], is_changing| {
            has_settled_vote(&QuorumStatus { node_id: 32, is_changing, ..status(voters, Some(11)) })
        };
        assert!(!is_settled(&[(1, 11), (3, 31)], false));
        assert!(!is_settled(&[(1, 11), (3, 31), (3, 32)], false));
        assert!(!is_settled(&[(1, 11), (3, 32)], true));
        assert!(is_settled(&[(1, 11), (3, 32)], false));
    }
}
