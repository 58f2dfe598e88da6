//! Members whose disks were restored from a backup: their logs lack entries that they have acknowledged.

use std::io::IoSlice;
use std::path::Path;
use std::time::Duration;

use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, Open};
use tokio::time::timeout;

use crate::common::{propose, settings};
use crate::net::{Trio, broker_settings, frequent_snapshots};
use raft::{DiskExecutor, LeaderLog, QuorumSettings};

const DIR: &str = "/meta";
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// Copies the metadata directory to another disk.
fn backup(disk: &FaultDisk) -> FaultDisk {
    let copy = FaultDisk::new(9);
    let dir = Path::new(DIR);
    copy.create_dir(dir).unwrap();
    copy.sync_dir(Path::new("/")).unwrap();
    for entry in disk.list(dir).unwrap() {
        let path = dir.join(entry.name);
        let mut bytes = vec![0; entry.len as usize];
        disk.open(&path, Open::Read).unwrap().read_exact_at(&mut bytes, 0).unwrap();
        let file = copy.open(&path, Open::CreateNew).unwrap();
        file.write_at(&[IoSlice::new(&bytes)], 0).unwrap();
        file.sync().unwrap();
    }
    copy.sync_dir(dir).unwrap();
    copy
}

/// Restarts a member from a backup that lacks `entries` commands.
async fn restore(trio: &mut Trio, leader: u64, member: u64, entries: usize) {
    trio.crash(member).await;
    let copy = backup(&trio.disks[&member]);
    trio.boot(member).await;
    for i in 0..entries {
        propose(&trio.up[&leader].0, &format!("after the backup {i}")).await;
    }
    trio.wait_for_agreement(format!("after the backup {}", entries - 1).as_bytes()).await;
    trio.crash(member).await;
    trio.disks.insert(member, copy);
    trio.boot(member).await;
}

async fn catches_up(settings: QuorumSettings, with_vote: bool) {
    let mut trio = Trio::start(1, 0, settings).await;
    let leader = trio.leader(0).await;
    let member = if with_vote { leader % 3 + 1 } else { 4 };
    if !with_vote {
        trio.disks.insert(member, FaultDisk::new(4));
        trio.boot(member).await;
        trio.up[&leader].0.add_learner(member, "node 4".into()).await.unwrap();
    }
    propose(&trio.up[&leader].0, "before the backup").await;
    trio.wait_for_agreement(b"before the backup").await;
    let term = trio.up[&leader].0.status().borrow().term;
    restore(&mut trio, leader, member, 40).await;
    let caught_up = timeout(CATCH_UP_TIMEOUT, trio.wait_for_agreement(b"after the backup 39")).await;
    assert_eq!(caught_up.expect("the restored member catches up").len(), 41);
    propose(&trio.up[&leader].0, "last").await;
    trio.wait_for_agreement(b"last").await;
    assert_eq!(trio.up[&leader].0.status().borrow().term, term, "there was no election");
}

#[tokio::test(start_paused = true)]
async fn a_restored_learner_catches_up() {
    catches_up(settings(DiskExecutor::Inline), false).await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_voter_catches_up() {
    catches_up(settings(DiskExecutor::Inline), true).await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_member_catches_up_with_a_snapshot() {
    catches_up(frequent_snapshots(), false).await;
    catches_up(frequent_snapshots(), true).await;
}

/// The entry is then only on the old leader, which is down.
#[tokio::test(start_paused = true)]
async fn a_restored_voter_rejects_candidates_without_committed_entries() {
    let mut trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let leader = trio.leader(0).await;
    let restored = leader % 3 + 1;
    let lags = (leader + 1) % 3 + 1;
    propose(&trio.up[&leader].0, "before the backup").await;
    trio.wait_for_agreement(b"before the backup").await;
    trio.crash(restored).await;
    let copy = backup(&trio.disks[&restored]);
    trio.boot(restored).await;
    trio.net.cut(lags, true, true);
    let large = "x".repeat(200_000);
    propose(&trio.up[&leader].0, &large).await;
    trio.crash(restored).await;
    trio.disks.insert(restored, copy);
    // Heartbeats arrive, the large entry does not.
    trio.net.set_bandwidth(10_000);
    trio.boot(restored).await;
    tokio::time::sleep(Duration::from_millis(1000)).await;
    trio.crash(leader).await;
    trio.net.heal();
    assert!(timeout(Duration::from_secs(30), trio.leader(0)).await.is_err(), "a committed entry is lost");
    trio.net.set_bandwidth(u32::MAX);
    trio.boot(leader).await;
    let next = trio.leader(0).await;
    propose(&trio.up[&next].0, "last").await;
    assert_eq!(trio.wait_for_agreement(b"last").await, [b"before the backup", large.as_bytes(), b"last"]);
}

/// The member with the newest entry starts last.
#[tokio::test(start_paused = true)]
async fn committed_entries_survive_a_restored_voter_after_a_full_restart() {
    let mut trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let leader = trio.leader(0).await;
    let restored = leader % 3 + 1;
    let lags = (leader + 1) % 3 + 1;
    propose(&trio.up[&leader].0, "before the backup").await;
    trio.wait_for_agreement(b"before the backup").await;
    trio.crash(restored).await;
    let copy = backup(&trio.disks[&restored]);
    trio.boot(restored).await;
    trio.crash(lags).await;
    propose(&trio.up[&leader].0, "after the backup").await;
    trio.crash(restored).await;
    trio.crash(leader).await;
    trio.disks.insert(restored, copy);
    trio.boot(restored).await;
    trio.boot(lags).await;
    tokio::time::sleep(Duration::from_millis(2500)).await;
    trio.boot(leader).await;
    let next = trio.leader(0).await;
    propose(&trio.up[&next].0, "last").await;
    assert_eq!(
        trio.wait_for_agreement(b"last").await,
        [&b"before the backup"[..], b"after the backup", b"last"]
    );
}

/// One of three members is lost. The others wait for it, but not long.
#[tokio::test(start_paused = true)]
async fn a_majority_elects_a_leader_without_the_third_member() {
    let mut trio = Trio::start(1, 0, broker_settings(DiskExecutor::Inline)).await;
    let leader = trio.leader(0).await;
    propose(&trio.up[&leader].0, "before").await;
    for id in 1..=3 {
        trio.crash(id).await;
    }
    for id in (1..=3).filter(|id| *id != leader) {
        trio.boot(id).await;
    }
    let elected = timeout(Duration::from_millis(5500), trio.leader(0)).await;
    propose(&trio.up[&elected.expect("a leader")].0, "after").await;
}

/// A learner has applied 40 entries that the backups of all voters lack. The voters are stopped.
async fn restored_beside_a_learner(settings: QuorumSettings) -> Trio {
    let mut trio = Trio::start(1, 0, settings).await;
    let leader = trio.leader(0).await;
    propose(&trio.up[&leader].0, "before the backup").await;
    trio.disks.insert(4, FaultDisk::new(4));
    trio.boot(4).await;
    trio.up[&leader].0.add_learner(4, "node 4".into()).await.unwrap();
    trio.wait_for_agreement(b"before the backup").await;
    let copies = [1, 2, 3].map(|id| (id, backup(&trio.disks[&id])));
    for i in 0..40 {
        propose(&trio.up[&leader].0, &format!("lost {i}")).await;
    }
    trio.wait_for_agreement(b"lost 39").await;
    for id in 1..=3 {
        trio.crash(id).await;
    }
    trio.disks.extend(copies);
    trio
}

/// Returns the leader once it may lead its outdated log.
async fn resume(trio: &mut Trio) -> u64 {
    for id in 1..=3 {
        trio.boot(id).await;
        trio.up[&id].0.doubt_log(Duration::ZERO);
    }
    loop {
        tokio::time::sleep(Duration::from_millis(10)).await;
        let Some(leader) = (1..=3).find(|id| trio.up[id].0.status().borrow().leader_ready) else { continue };
        match trio.up[&leader].0.check_leader_log().await {
            LeaderLog::Outdated => return leader,
            log => assert_eq!(log, LeaderLog::NeedsNewTerm),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_learner_sets_aside_the_entries_that_restored_voters_lack() {
    for new_entries in [0, 60] {
        let mut trio = restored_beside_a_learner(settings(DiskExecutor::Inline)).await;
        trio.crash(4).await;
        let leader = resume(&mut trio).await;
        for _ in 0..new_entries {
            propose(&trio.up[&leader].0, "new").await;
        }
        trio.boot(4).await;
        tokio::select! {
            biased;
            () = trio.up[&4].0.agreement() => panic!("the learner takes its entries for those of the quorum"),
            noticed = timeout(CATCH_UP_TIMEOUT, trio.up[&4].0.divergence()) => noticed.expect("the learner notices"),
        }
        trio.crash(4).await;
        trio.boot(4).await;
        timeout(CATCH_UP_TIMEOUT, trio.up[&4].0.agreement()).await.expect("the learner follows");
        propose(&trio.up[&leader].0, "last").await;
        assert_eq!(trio.wait_for_agreement(b"last").await.len(), new_entries + 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_learner_notices_a_restore_that_the_voters_do_not_know_of() {
    let mut trio = restored_beside_a_learner(settings(DiskExecutor::Inline)).await;
    for id in 1..=3 {
        trio.boot(id).await;
    }
    timeout(Duration::from_secs(10), trio.up[&4].0.divergence()).await.expect("the learner notices");
}

#[tokio::test(start_paused = true)]
async fn a_restored_leader_beside_intact_voters_lacks_nothing() {
    let trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let leader = trio.leader(0).await;
    trio.up[&leader].0.doubt_log(Duration::ZERO);
    assert_eq!(trio.up[&leader].0.check_leader_log().await, LeaderLog::Complete);
    trio.up[&(leader % 3 + 1)].0.doubt_log(Duration::ZERO);
    assert_eq!(trio.up[&leader].0.check_leader_log().await, LeaderLog::NeedsNewTerm);
}
