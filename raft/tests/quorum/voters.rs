//! Changes of the voters while the quorum works, on paused time.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::common::{propose, settings, start_leader, wait_for};
use crate::net::Trio;
use raft::{DiskExecutor, ProposeError, Quorum, QuorumSettings, VotersError};
use storage::disk::fault::FaultDisk;

const TIMEOUT: Duration = Duration::from_secs(10);
/// An election takes longer.
const SETTLE_TIME: Duration = Duration::from_millis(900);

fn quorum(trio: &Trio, id: u64) -> Quorum {
    trio.up[&id].0.clone()
}

async fn with_learner() -> (Trio, u64) {
    with_learner_and(settings(DiskExecutor::Inline)).await
}

/// Node 4 starts empty and becomes a learner.
async fn with_learner_and(settings: QuorumSettings) -> (Trio, u64) {
    let mut trio = Trio::start(1, 0, settings).await;
    trio.disks.insert(4, FaultDisk::new(4));
    trio.boot(4).await;
    let leader = trio.leader(0).await;
    quorum(&trio, leader).add_learner(4, "node 4".into()).await.unwrap();
    (trio, leader)
}

async fn wait_for_voters(quorum: &Quorum, wanted: &[u64]) {
    wait_for(quorum, |status| status.voters.keys().eq(wanted)).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_member_replaces_a_lost_voter() {
    let (mut trio, leader) = with_learner().await;
    let lost = leader % 3 + 1;
    trio.crash(lost).await;
    tokio::time::sleep(Duration::from_millis(5000)).await;
    quorum(&trio, leader).add_voter(4, TIMEOUT).await.unwrap();
    quorum(&trio, leader).remove_voter(lost).await.unwrap();
    let voters: Vec<u64> = (1..=4).filter(|id| *id != lost).collect();
    for id in &voters {
        wait_for_voters(&quorum(&trio, *id), &voters).await;
    }
    let status = quorum(&trio, 4).status().borrow().clone();
    assert!(status.learners.is_empty(), "the lost member is not a learner: {status:?}");
    // A majority of two includes the new voter.
    trio.crash(leader).await;
    let next = trio.leader(0).await;
    propose(&quorum(&trio, next), "after").await;
    assert_eq!(trio.wait_for_agreement(b"after").await, [b"after"]);
}

#[tokio::test(start_paused = true)]
async fn a_removed_voter_stays_as_a_learner() {
    let (mut trio, leader) = with_learner().await;
    let removed = leader % 3 + 1;
    quorum(&trio, leader).remove_voter(removed).await.unwrap();
    wait_for(&quorum(&trio, removed), |status| status.learners.contains_key(&removed)).await;
    propose(&quorum(&trio, leader), "after").await;
    assert_eq!(trio.wait_for_agreement(b"after").await, [b"after"]);
    // It can become a voter again.
    quorum(&trio, leader).add_voter(removed, TIMEOUT).await.unwrap();
    trio.crash(leader).await;
    assert_ne!(trio.leader(0).await, leader);
}

#[tokio::test(start_paused = true)]
async fn a_leader_transfers_the_leadership_before_its_removal() {
    let (trio, leader) = with_learner().await;
    let refused = quorum(&trio, leader).remove_voter(leader).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: None }.into()));
    let next = trio.leader(leader).await;
    quorum(&trio, next).remove_voter(leader).await.unwrap();
    let rest: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    wait_for_voters(&quorum(&trio, leader), &rest).await;
}

#[tokio::test(start_paused = true)]
async fn only_a_learner_that_has_caught_up_becomes_a_voter() {
    let (mut trio, leader) = with_learner().await;
    let follower = leader % 3 + 1;
    let refused = quorum(&trio, follower).add_voter(4, TIMEOUT).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(leader) }.into()));
    let quorum = quorum(&trio, leader);
    assert_eq!(quorum.add_voter(5, TIMEOUT).await, Err(VotersError::NotAMember));
    assert_eq!(quorum.remove_voter(5).await, Err(VotersError::NotAMember));
    assert_eq!(quorum.remove_voter(4).await, Err(VotersError::NotVoter));
    assert_eq!(quorum.add_voter(leader, TIMEOUT).await, Err(VotersError::AlreadyVoter));
    trio.crash(4).await;
    propose(&quorum, "more").await;
    assert_eq!(quorum.add_voter(4, TIMEOUT).await, Err(VotersError::NotCaughtUp));
    assert_eq!(quorum.status().borrow().voters.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_cannot_be_removed() {
    let disk = std::sync::Arc::new(FaultDisk::new(1));
    let quorum = start_leader(settings(DiskExecutor::Inline), disk, &Default::default()).await;
    assert_eq!(quorum.remove_voter(1).await, Err(VotersError::OnlyVoter));
    let progress = quorum.progress().unwrap();
    assert_eq!((progress.members.len(), progress.members[0].is_voter), (1, true));
}

/// The remaining voters must have a majority, or the change could never be reverted.
#[tokio::test(start_paused = true)]
async fn a_change_without_a_responding_majority_is_refused() {
    let (mut trio, leader) = with_learner().await;
    let dead = leader % 3 + 1;
    let alive = 6 - leader - dead;
    trio.crash(dead).await;
    tokio::time::sleep(Duration::from_millis(5000)).await;
    let leads = quorum(&trio, leader);
    assert_eq!(leads.remove_voter(alive).await, Err(VotersError::NoMajority));
    trio.crash(alive).await;
    tokio::time::sleep(Duration::from_millis(5000)).await;
    assert_eq!(leads.add_voter(4, TIMEOUT).await, Err(VotersError::NoMajority));
    assert_eq!(leads.remove_voter(dead).await, Err(VotersError::NoMajority));
    trio.boot(alive).await;
    while quorum(&trio, trio.leader(0).await).propose("after".into()).await.is_err() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let status = quorum(&trio, alive).status().borrow().clone();
    assert_eq!(status.voters.keys().copied().collect::<Vec<_>>(), [1, 2, 3]);
}

/// By the members that know the new address, and by a later leader.
#[tokio::test(start_paused = true)]
async fn a_member_that_moved_is_reached_at_its_new_address() {
    let (mut trio, leader) = with_learner().await;
    let moved = leader % 3 + 1;
    let other = 6 - leader - moved;
    let leads = quorum(&trio, leader);
    while leads.progress().unwrap().members.iter().any(|member| member.since_response.is_none()) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    leads.note_address(moved, "elsewhere".into());
    let copied = leads.add_learner(moved, "elsewhere".into()).await;
    assert_eq!(copied, Err(VotersError::StillReachable), "it still responds at its known address");
    trio.net.relocate(moved, "elsewhere");
    tokio::time::sleep(Duration::from_millis(5000)).await;
    leads.add_learner(moved, "elsewhere".into()).await.unwrap();
    let known = wait_for(&quorum(&trio, other), |status| status.voters[&moved] == "elsewhere").await;
    assert_eq!(known.voters.len(), 3, "it is still a voter");
    trio.crash(other).await;
    propose(&quorum(&trio, leader), "two").await;
    assert_eq!(trio.wait_for_agreement(b"two").await, [b"two"]);
    trio.boot(other).await;
    trio.crash(leader).await;
    let next = trio.leader(leader).await;
    propose(&quorum(&trio, next), "three").await;
    assert_eq!(trio.wait_for_agreement(b"three").await, [&b"two"[..], b"three"]);
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_members_use_reported_addresses() {
    let mut trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    propose(&quorum(&trio, trio.leader(0).await), "before").await;
    for id in 1..=3 {
        trio.crash(id).await;
        trio.net.relocate(id, &format!("new {id}"));
    }
    for id in 1..=3 {
        trio.boot(id).await;
    }
    tokio::time::sleep(Duration::from_millis(5000)).await;
    for id in 1..=3 {
        let member = quorum(&trio, id);
        let silence = member.silence();
        // A part of the sleep may pass before the last member has started.
        assert!(silence >= Duration::from_millis(4000), "{silence:?} {:?}", member.status().borrow());
        (1..=4).filter(|other| *other != id).for_each(|other| {
            member.note_address(other, format!("new {other}"));
        });
    }
    let leader = trio.leader(0).await;
    propose(&quorum(&trio, leader), "after").await;
    assert_eq!(trio.wait_for_agreement(b"after").await, [&b"before"[..], b"after"]);
    assert_eq!(quorum(&trio, leader).silence(), Duration::ZERO);
    assert!(quorum(&trio, leader % 3 + 1).silence() < Duration::from_millis(1000));
}

#[tokio::test(start_paused = true)]
async fn a_removed_learner_can_be_added_again() {
    let (mut trio, leader) = with_learner().await;
    propose(&quorum(&trio, leader), "before").await;
    trio.wait_for_agreement(b"before").await;
    trio.crash(4).await;
    let leads = quorum(&trio, leader);
    assert_eq!(leads.remove_learner(leader).await, Err(VotersError::AlreadyVoter));
    leads.remove_learner(4).await.unwrap();
    assert!(leads.status().borrow().learners.is_empty());
    propose(&leads, "between").await;
    trio.boot(4).await;
    leads.add_learner(4, "node 4".into()).await.unwrap();
    assert_eq!(trio.wait_for_agreement(b"between").await, [&b"before"[..], b"between"]);
}

#[tokio::test(start_paused = true)]
async fn the_leader_knows_the_progress_of_all_members() {
    let (mut trio, leader) = with_learner().await;
    let dead = leader % 3 + 1;
    propose(&quorum(&trio, leader), "before").await;
    trio.wait_for_agreement(b"before").await;
    trio.crash(dead).await;
    let crashed_at = tokio::time::Instant::now();
    propose(&quorum(&trio, leader), "after").await;
    trio.wait_for_agreement(b"after").await;
    tokio::time::sleep(Duration::from_millis(2000)).await;
    let progress = quorum(&trio, leader).progress().unwrap();
    assert!(
        (1..=4)
            .filter(|id| *id != leader)
            .all(|id| { trio.up.get(&id).is_none_or(|(follower, _)| follower.progress().is_none()) })
    );
    assert_eq!(progress.successors(leader), [6 - leader - dead, dead]);
    let of = |id| progress.members.iter().find(|member| member.id == id).unwrap();
    let newest = progress.committed;
    let silent = crashed_at.elapsed();
    for id in (1..=4).filter(|id| *id != dead) {
        let member = of(id);
        assert_eq!((member.is_voter, member.last), (id != 4, newest), "{member:?}");
        assert!(member.since_response.unwrap() < silent && member.caught_up.unwrap() < silent, "{member:?}");
    }
    let dead = of(dead);
    assert!(dead.last < newest && dead.since_response.unwrap() >= silent, "{dead:?}");
    assert!(dead.caught_up.unwrap() >= silent, "{dead:?}");
}

/// `NotLeader` means that nothing has changed, so the caller may ask the next leader.
#[tokio::test(start_paused = true)]
async fn an_interrupted_change_is_reported() {
    let mut results = vec![];
    for moment in 0..40 {
        let (mut trio, leader) = with_learner().await;
        let changing = quorum(&trio, leader);
        let change = tokio::spawn(async move { changing.add_voter(4, TIMEOUT).await });
        tokio::time::sleep(Duration::from_millis(moment)).await;
        let next = leader % 3 + 1;
        quorum(&trio, leader).transfer_leadership(next).await;
        let changed = change.await.unwrap();
        let next = quorum(&trio, next);
        wait_for(&next, |status| status.leader_ready && !status.is_changing).await;
        let is_voter = next.status().borrow().voters.contains_key(&4);
        match &changed {
            Ok(()) => assert!(is_voter, "{changed:?} at {moment} ms"),
            Err(VotersError::Refused(ProposeError::NotLeader { .. })) => {
                assert!(!is_voter, "{changed:?} at {moment} ms");
            }
            Err(_) => {}
        }
        results.push(changed);
        for id in 1..=4 {
            trio.crash(id).await;
        }
    }
    assert!(results.contains(&Err(VotersError::Interrupted)), "no moment was during the change: {results:?}");
}

/// At whatever moment the leader fails, the next one leaves no incomplete change.
#[tokio::test(start_paused = true)]
async fn a_change_of_the_voters_is_completed_or_never_started() {
    let mut finished = BTreeSet::new();
    for moment in 0..40 {
        let (mut trio, leader) = with_learner().await;
        let changing = quorum(&trio, leader);
        let change = tokio::spawn(async move { changing.add_voter(4, TIMEOUT).await });
        tokio::time::sleep(Duration::from_millis(moment)).await;
        trio.crash(leader).await;
        drop(change);
        let next = trio.leader(leader).await;
        propose(&quorum(&trio, next), "after").await;
        wait_for(&quorum(&trio, next), |status| !status.is_changing).await;
        finished.insert(quorum(&trio, next).status().borrow().voters.len());
        for id in 1..=4 {
            trio.crash(id).await;
        }
    }
    assert_eq!(finished, BTreeSet::from([3, 4]));
}

/// The member that loses its vote may be the leader that completes the change.
#[tokio::test(start_paused = true)]
async fn a_leader_without_a_vote_resigns() {
    let mut last = BTreeSet::new();
    for moment in 0..40 {
        let (mut trio, leader) = with_learner().await;
        let changing = quorum(&trio, leader);
        let to_go = leader % 3 + 1;
        let change = tokio::spawn(async move { changing.remove_voter(to_go).await });
        tokio::time::sleep(Duration::from_millis(moment)).await;
        quorum(&trio, leader).transfer_leadership(to_go).await;
        let _either_leader_completes_it = change.await.unwrap();
        let has_voting_leader = |status: &raft::QuorumStatus| {
            !status.is_changing && status.leader.is_some_and(|leads| status.voters.contains_key(&leads))
        };
        let stays = quorum(&trio, leader);
        // No election is needed, unless the chosen successor does not take over.
        let settled = tokio::time::timeout(SETTLE_TIME, wait_for(&stays, has_voting_leader)).await;
        let settled = settled.unwrap_or_else(|_| panic!("{:?} at {moment} ms", stays.status().borrow()));
        last.insert((settled.voters.contains_key(&to_go), settled.term));
        for id in 1..=4 {
            trio.crash(id).await;
        }
    }
    assert!(
        last.iter().any(|(is_voter, term)| !is_voter && *term > 2),
        "no moment was during the change: {last:?}"
    );
}
