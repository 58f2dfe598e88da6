//! Three voters over a simulated network, on paused time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::common::{propose, settings, wait_for};
use crate::net::{Trio, broker_settings, frequent_snapshots};
use bytes::Bytes;
use raft::{DiskExecutor, DiskPace, ProposeError, QuorumSettings};
use storage::disk::Disk;
use storage::disk::fault::Rng;
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn a_failed_leader_is_replaced_and_returns_as_a_follower() {
    let mut trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let first = trio.leader(0).await;
    for i in 0..20 {
        propose(&trio.up[&first].0, &format!("before {i}")).await;
    }
    let follower = &trio.up.iter().find(|(id, _)| **id != first).unwrap().1.0;
    let refused = follower.propose(Bytes::new()).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(first) }));
    trio.crash(first).await;
    let second = trio.leader(0).await;
    propose(&trio.up[&second].0, "between").await;
    trio.boot(first).await;
    let follows = wait_for(&trio.up[&first].0, |status| status.leader == Some(second)).await;
    assert!(follows.term > 1 && follows.voters.len() == 3, "{follows:?}");
    propose(&trio.up[&second].0, "after").await;
    assert_eq!(trio.wait_for_agreement(b"after").await.len(), 22);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_acknowledges_nothing() {
    let trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let first = trio.leader(0).await;
    propose(&trio.up[&first].0, "before").await;
    trio.net.cut(first, true, true);
    let lost = trio.up[&first].0.clone();
    let (stranded, second) = tokio::join!(lost.propose(Bytes::from_static(b"stranded")), async {
        let second = trio.leader(first).await;
        propose(&trio.up[&second].0, "meanwhile").await;
        trio.net.heal();
        second
    });
    assert_eq!(stranded, Err(ProposeError::Unknown));
    propose(&trio.up[&second].0, "after").await;
    assert_eq!(trio.wait_for_agreement(b"after").await, [&b"before"[..], b"meanwhile", b"after"]);
}

#[tokio::test(start_paused = true)]
async fn a_proposal_on_a_cut_off_leader_times_out() {
    let trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let first = trio.leader(0).await;
    trio.net.cut(first, true, true);
    let lost = trio.up[&first].0.clone();
    let began = Instant::now();
    assert_eq!(lost.propose(Bytes::from_static(b"stranded")).await, Err(ProposeError::Unknown));
    assert!(began.elapsed() <= Duration::from_millis(5100), "{:?}", began.elapsed());
    assert!(lost.status().borrow().is_leader(), "it does not know of its successor yet");
}

#[tokio::test(start_paused = true)]
async fn a_leader_waits_for_a_majority_with_slow_disks() {
    for seconds in [0.9, 2.0] {
        let stall = Duration::from_secs_f32(seconds);
        let is_slow = Arc::new(AtomicBool::new(false));
        let slow = is_slow.clone();
        let pace = DiskPace::new(move || {
            let delay = if slow.load(Ordering::Relaxed) { stall } else { Duration::ZERO };
            Box::pin(tokio::time::sleep(delay))
        });
        let trio = Trio::start(1, 0, broker_settings(DiskExecutor::Paced(pace))).await;
        let first = trio.leader(0).await;
        is_slow.store(true, Ordering::Relaxed);
        for command in ["late", "next", "last"] {
            let began = Instant::now();
            propose(&trio.up[&first].0, command).await;
            assert!(began.elapsed() >= stall);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_gives_up_a_command_while_the_disks_of_a_majority_hang() {
    let hangs = Arc::new(AtomicBool::new(false));
    let mut trio = Trio::start(1, 0, broker_settings(DiskExecutor::Inline)).await;
    let leader = trio.leader(0).await;
    let is_hanging = hangs.clone();
    trio.settings.executor = DiskExecutor::Paced(DiskPace::new(move || {
        let delay = if is_hanging.load(Ordering::Relaxed) { 3600 } else { 0 };
        Box::pin(tokio::time::sleep(Duration::from_secs(delay)))
    }));
    for follower in (1..=3).filter(|id| *id != leader) {
        trio.crash(follower).await;
        trio.boot(follower).await;
        let command = format!("with {follower}");
        propose(&trio.up[&leader].0, &command).await;
        trio.wait_for_agreement(command.as_bytes()).await;
    }
    hangs.store(true, Ordering::Relaxed);
    let began = Instant::now();
    assert_eq!(trio.up[&leader].0.propose(Bytes::from_static(b"stuck")).await, Err(ProposeError::Unknown));
    assert_eq!(began.elapsed().as_secs(), 5);
    let successor = tokio::time::timeout(Duration::from_secs(10), trio.leader(leader)).await;
    assert!(successor.is_err() && trio.up[&leader].0.status().borrow().is_leader(), "nobody could do better");
    assert!(trio.up.values().all(|(quorum, _)| quorum.time_without_entries() < Duration::from_secs(1)));
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_large_messages_are_lost_hands_over_and_notices_that_it_gets_no_entries() {
    let trio = Trio::start(1, 0, broker_settings(DiskExecutor::Inline)).await;
    let first = trio.leader(0).await;
    let large = "x".repeat(2_000);
    trio.net.lose_large_messages(first);
    assert_eq!(trio.up[&first].0.propose(large.clone().into()).await, Err(ProposeError::Unknown));
    let second = tokio::time::timeout(Duration::from_secs(5), trio.leader(first)).await.unwrap();
    propose(&trio.up[&second].0, &large).await;
    let is_starved = |id| trio.up[&id].0.time_without_entries() >= Duration::from_secs(5);
    let began = Instant::now();
    while !is_starved(first) && began.elapsed() < Duration::from_secs(6) {
        tokio::time::sleep(trio.settings.heartbeat).await;
    }
    assert_eq!([1, 2, 3].map(is_starved), [1, 2, 3].map(|id| id == first));
    trio.net.heal();
    trio.wait_for_agreement(large.as_bytes()).await;
    assert!(!is_starved(first));
}

#[tokio::test(start_paused = true)]
async fn voters_that_start_together_do_not_wait_for_their_leases() {
    let settings =
        QuorumSettings { election_max: Duration::from_secs(2), ..broker_settings(DiskExecutor::Inline) };
    let mut trio = Trio::start(1, 0, settings).await;
    propose(&trio.up[&trio.leader(0).await].0, "before").await;
    trio.wait_for_agreement(b"before").await;
    for id in 1..=3 {
        trio.crash(id).await;
    }
    // The last messages of the old leader are lost meanwhile.
    tokio::time::sleep(trio.settings.heartbeat).await;
    let began = Instant::now();
    for id in 1..=3 {
        trio.boot(id).await;
    }
    trio.leader(0).await;
    assert!(began.elapsed() <= Duration::from_millis(500), "{:?}", began.elapsed());
}

/// For example the command that fences a broker with very many partitions.
#[tokio::test(start_paused = true)]
async fn a_large_command_is_committed_over_a_slow_link() {
    let trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let leader = &trio.up[&trio.leader(0).await].0;
    trio.net.set_bandwidth(1 << 20);
    let large = vec![b'x'; 4 << 20];
    let proposed = tokio::time::timeout(Duration::from_secs(60), leader.propose(large.clone().into()));
    assert!(proposed.await.is_ok_and(|proposed| proposed.is_ok()), "the command was not committed");
    trio.wait_for_agreement(&large).await;
}

/// A member applies committed entries before its own disk has them.
#[tokio::test(start_paused = true)]
async fn a_member_with_a_slow_disk_applies_commits_without_delay() {
    // No regular heartbeat announces the commit.
    let heartbeat = Duration::from_secs(600);
    let election_min = Duration::from_secs(1300);
    let election_max = Duration::from_secs(1400);
    let rare = QuorumSettings { heartbeat, election_min, election_max, ..settings(DiskExecutor::Inline) };
    let mut trio = Trio::start(1, 0, rare).await;
    let leader = trio.leader(0).await;
    let slow = leader % 3 + 1;
    trio.crash(slow).await;
    trio.settings.executor =
        DiskExecutor::Paced(DiskPace::new(|| Box::pin(tokio::time::sleep(Duration::from_millis(80)))));
    trio.boot(slow).await;
    propose(&trio.up[&leader].0, "before").await;
    trio.wait_for_agreement(b"before").await;
    tokio::time::sleep(Duration::from_millis(1000)).await;
    propose(&trio.up[&leader].0, "after").await;
    let decided = Instant::now();
    let applied = &trio.up[&slow].1;
    while applied.commands().len() < 2 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert!(decided.elapsed() <= Duration::from_millis(20), "{:?}", decided.elapsed());
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_of_a_majority_is_confirmed() {
    let trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let first = trio.leader(0).await;
    let lost = trio.up[&first].0.clone();
    let follower = trio.up[&(first % 3 + 1)].0.clone();
    let term = lost.status().borrow().term;
    let unconfirmed = Err(ProposeError::NotLeader { leader: None });
    assert_eq!(lost.confirm(term).await, Ok(()));
    assert_eq!(lost.confirm(term + 1).await, unconfirmed);
    assert_eq!(follower.confirm(term).await, unconfirmed);
    trio.net.cut(first, true, true);
    assert_eq!(lost.confirm(term).await, unconfirmed);
    assert!(lost.status().borrow().is_leader(), "it does not know of its successor yet");
    trio.net.heal();
    let second = trio.up[&trio.leader(0).await].0.clone();
    let term = second.status().borrow().term;
    assert_eq!(second.confirm(term).await, Ok(()));
    second.clone().shutdown().await;
    assert_eq!(second.confirm(term).await, Err(ProposeError::Stopped));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_lags_too_far_receives_a_snapshot() {
    let mut trio = Trio::start(1, 0, frequent_snapshots()).await;
    let leader = trio.leader(0).await;
    let lagging = leader % 3 + 1;
    trio.crash(lagging).await;
    // The snapshot needs more than one chunk.
    for i in 0..60 {
        propose(&trio.up[&leader].0, &format!("{i} {}", "x".repeat(50_000))).await;
    }
    trio.boot(lagging).await;
    let leader = trio.leader(0).await;
    propose(&trio.up[&leader].0, "last").await;
    assert_eq!(trio.wait_for_agreement(b"last").await.len(), 61);
    let names = trio.disks[&lagging].list("/meta".as_ref()).unwrap();
    assert!(names.iter().any(|entry| entry.name.ends_with(".snapshot")), "{names:?}");
    // It restarts from its own disk.
    trio.crash(lagging).await;
    trio.boot(lagging).await;
    assert_eq!(trio.wait_for_agreement(b"last").await.len(), 61);
}

/// Random crashes, cuts and losses. Afterwards all members have the same history, with all acknowledged commands once
/// and in order.
#[tokio::test(start_paused = true)]
async fn acknowledged_commands_survive_random_failures() {
    for seed in 0..12 {
        let settings = if seed % 2 == 0 { frequent_snapshots() } else { settings(DiskExecutor::Inline) };
        let mut trio = Trio::start(seed, 30, settings).await;
        let mut rng = Rng::new(seed);
        let mut acknowledged = Vec::new();
        for round in 0..20 {
            disturb(&mut trio, &mut rng).await;
            acknowledged.extend(work(&trio, round, &mut rng).await);
        }
        trio.net.heal();
        for id in 1..=3 {
            if !trio.up.contains_key(&id) {
                trio.boot(id).await;
            }
        }
        while propose_somewhere(&trio, b"last".to_vec()).await.is_none() {}
        let history = trio.wait_for_agreement(b"last").await;
        let mut rest = history.iter();
        assert!(acknowledged.iter().all(|command| rest.any(|kept| kept == command)), "seed {seed}: lost");
        assert!(!acknowledged.is_empty());
        for id in 1..=3 {
            trio.crash(id).await;
        }
    }
}

async fn disturb(trio: &mut Trio, rng: &mut Rng) {
    let node = 1 + rng.below(3) as u64;
    match rng.below(8) {
        0 if trio.up.contains_key(&node) => trio.crash(node).await,
        0..3 if !trio.up.contains_key(&node) => trio.boot(node).await,
        3 => trio.net.cut(node, true, false),
        4 => trio.net.cut(node, false, true),
        5 => trio.net.cut(node, true, true),
        _ => trio.net.heal(),
    }
    tokio::time::sleep(Duration::from_millis(rng.below(2500) as u64)).await;
}

/// Proposes a few commands in turn. Returns the acknowledged ones.
async fn work(trio: &Trio, round: u64, rng: &mut Rng) -> Vec<Vec<u8>> {
    let mut acknowledged = Vec::new();
    for i in 0..rng.below(8) {
        let command = format!("{round}/{i}").into_bytes();
        acknowledged.extend(propose_somewhere(trio, command).await);
    }
    acknowledged
}

/// Proposes a command to any member that considers itself the leader. Gives up after a while.
async fn propose_somewhere(trio: &Trio, command: Vec<u8>) -> Option<Vec<u8>> {
    let leader = trio.up.values().find(|(quorum, _)| quorum.status().borrow().is_leader());
    if let Some((quorum, _)) = leader {
        let proposed = quorum.propose(command.clone().into());
        if let Ok(Ok(_)) = tokio::time::timeout(Duration::from_secs(5), proposed).await {
            return Some(command);
        }
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
    None
}

#[tokio::test(start_paused = true)]
async fn a_malformed_message_gets_no_response() {
    let trio = Trio::start(1, 0, QuorumSettings { keep_entries: 10, ..settings(DiskExecutor::Inline) }).await;
    let quorum = &trio.up[&1].0;
    for bytes in [&b""[..], b"\x01", b"\x09\x01", b"\x01\x09", b"\x01\x01", b"\x01\x02\xff\xff", &[1; 5000]] {
        assert_eq!(quorum.answer(Bytes::from_static(b"\x01").slice(..0)).await, None);
        assert_eq!(quorum.answer(Bytes::copy_from_slice(bytes)).await, None, "{bytes:?}");
    }
}

/// The election ignores the lease of a leader that is known to have failed.
#[tokio::test(start_paused = true)]
async fn a_dead_leader_is_replaced_before_its_lease_ends() {
    let mut trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let first = trio.leader(0).await;
    propose(&trio.up[&first].0, "before").await;
    // A member without the entry would lose the election.
    trio.wait_for_agreement(b"before").await;
    let term = trio.up[&first].0.status().borrow().term;
    trio.crash(first).await;
    let died = tokio::time::Instant::now();
    let second = &trio.up.values().next().unwrap().0.clone();
    second.replace_leader(term).await;
    wait_for(second, |status| status.leader_ready).await;
    assert!(died.elapsed() < Duration::from_millis(500), "{:?}", died.elapsed());
    // A request for an older term has no effect.
    second.replace_leader(term).await;
    propose(second, "after").await;
    assert_eq!(second.status().borrow().term, term + 1);
    trio.boot(first).await;
    assert_eq!(trio.wait_for_agreement(b"after").await, [&b"before"[..], b"after"]);
}

#[tokio::test(start_paused = true)]
async fn a_silent_leader_is_replaced_after_its_lease_and_an_election_timeout() {
    let trio = Trio::start(1, 0, broker_settings(DiskExecutor::Inline)).await;
    let first = trio.leader(0).await;
    // The last heartbeat was up to 1.5 intervals ago.
    let silence = trio.settings.election_timeout();
    let heartbeat = trio.settings.heartbeat * 3 / 2;
    trio.net.cut(first, true, true);
    let cut = Instant::now();
    trio.leader(first).await;
    let replaced = cut.elapsed();
    assert!(silence <= replaced + heartbeat && replaced < Duration::from_millis(1250), "{replaced:?}");
}

/// The first candidate lacks the last entry. It gets no vote, and has given its own vote to itself.
#[tokio::test(start_paused = true)]
async fn a_split_vote_is_repeated_without_delay() {
    let mut trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let first = trio.leader(0).await;
    let lags = first % 3 + 1;
    let whole = (first + 1) % 3 + 1;
    propose(&trio.up[&first].0, "before").await;
    trio.wait_for_agreement(b"before").await;
    trio.net.cut(lags, true, true);
    propose(&trio.up[&first].0, "after").await;
    let term = trio.up[&first].0.status().borrow().term;
    trio.crash(first).await;
    trio.net.heal();
    let died = Instant::now();
    trio.up[&lags].0.replace_leader(term).await;
    tokio::time::sleep(Duration::from_millis(120)).await;
    trio.up[&whole].0.replace_leader(term).await;
    wait_for(&trio.up[&whole].0, |status| status.leader_ready).await;
    assert!(died.elapsed() < Duration::from_millis(300), "{:?}", died.elapsed());
}

/// Learners receive all entries, and do not count for a majority.
#[tokio::test(start_paused = true)]
async fn a_learner_replicates_without_a_vote() {
    let mut trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let leader = trio.leader(0).await;
    propose(&trio.up[&leader].0, "before").await;
    trio.disks.insert(4, storage::disk::fault::FaultDisk::new(4));
    trio.boot(4).await;
    let learner = trio.up[&4].0.clone();
    let refused = learner.add_learner(5, "node 5".into()).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: None }.into()));
    trio.up[&leader].0.add_learner(4, "node 4".into()).await.unwrap();
    propose(&trio.up[&leader].0, "after").await;
    assert_eq!(trio.wait_for_agreement(b"after").await, [&b"before"[..], b"after"]);
    let status = wait_for(&learner, |status| status.learners.contains_key(&4)).await;
    assert!(!status.voters.contains_key(&4) && status.leader == Some(leader));
    learner.replace_leader(status.term).await;
    assert_eq!(learner.status().borrow().term, status.term);
}
