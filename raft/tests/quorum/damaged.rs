//! Members whose log or snapshot is damaged.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft::{DiskExecutor, QuorumSettings, accept_loss, check_files};
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, Open};
use tokio::time::{sleep, timeout};

use crate::common::{Recorder, propose, settings, start, start_leader};
use crate::net::{Trio, frequent_snapshots};

const DIR: &str = "/meta";
const LONG: Duration = Duration::from_secs(30);
/// Simulated time in which snapshots and elections complete.
const SETTLING: Duration = Duration::from_secs(1);

type Harm = fn(&FaultDisk, &Path);

const FLIP: Harm = |disk, path| disk.damage(path, |bytes| *bytes.iter_mut().nth_back(15).unwrap() ^= 1);
const HARMS: [Harm; 6] = [
    FLIP,
    |disk, path| disk.damage(path, |bytes| bytes[5] ^= 2),
    |disk, path| disk.damage(path, |bytes| bytes.fill(0)),
    |disk, path| disk.damage(path, |bytes| bytes.truncate(bytes.len() / 2)),
    |disk, path| disk.make_unreadable(path, 0..1),
    |disk, path| disk.remove(path).unwrap(),
];

fn cases() -> impl Iterator<Item = (&'static str, Harm)> {
    [".wal", ".snapshot"].into_iter().flat_map(|suffix| HARMS.map(|harm| (suffix, harm)))
}

fn files(disk: &FaultDisk) -> Vec<(String, u64)> {
    let entries = disk.list(Path::new(DIR)).unwrap();
    let mut files: Vec<_> = entries.into_iter().map(|entry| (entry.name, entry.len)).collect();
    files.sort();
    files
}

fn newest(disk: &FaultDisk, suffix: &str) -> PathBuf {
    Path::new(DIR).join(files(disk).into_iter().rfind(|(name, _)| name.ends_with(suffix)).unwrap().0)
}

/// Writes enough for a snapshot and a purge, and lets both finish.
async fn fill(quorum: &raft::Quorum) {
    for i in 0..35 {
        propose(quorum, &i.to_string()).await;
    }
    sleep(SETTLING).await;
}

async fn filled_sole_voter(disk: &FaultDisk) -> raft::Quorum {
    let quorum = start_leader(frequent_snapshots(), Arc::new(disk.clone()), &Recorder::default()).await;
    fill(&quorum).await;
    quorum
}

async fn stop_and_damage(trio: &mut Trio, member: u64, suffix: &str, harm: Harm) {
    trio.up.remove(&member).unwrap().0.shutdown().await;
    trio.crash(member).await;
    harm(&trio.disks[&member], &newest(&trio.disks[&member], suffix));
}

async fn wait_for_repair(trio: &Trio, member: u64) {
    let repaired = async {
        while trio.up[&member].0.is_repairing() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(LONG, repaired).await.expect("the member fetches its log");
}

#[tokio::test(start_paused = true)]
async fn a_running_member_repairs_its_files_from_memory() {
    for (suffix, harm) in cases().chain([(".mark", HARMS[2])]) {
        let disk = FaultDisk::new(1);
        let quorum = filled_sole_voter(&disk).await;
        // The second time, the state has not changed since the file was written.
        for _ in 0..2 {
            harm(&disk, &newest(&disk, suffix));
            assert_eq!(quorum.check_files().await.unwrap().len(), 1, "{suffix}");
            assert_eq!(quorum.check_files().await.unwrap(), []);
        }
        propose(&quorum, "last").await;
        quorum.shutdown().await;
        disk.crash();
        let recorder = Recorder::default();
        start_leader(frequent_snapshots(), Arc::new(disk), &recorder).await.shutdown().await;
        assert_eq!(recorder.commands().len(), 36);
    }
}

#[tokio::test(start_paused = true)]
async fn a_repair_on_a_full_disk_is_repeated() {
    let disk = FaultDisk::new(1);
    let quorum = filled_sole_voter(&disk).await;
    FLIP(&disk, &newest(&disk, ".wal"));
    disk.set_capacity(disk.used());
    sleep(Duration::from_secs(400)).await;
    assert!(quorum.file_failure().is_some());
    disk.heal();
    sleep(Duration::from_secs(400)).await;
    assert_eq!((quorum.file_failure(), check_files(&disk, Path::new(DIR)).unwrap()), (None, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_sole_voter_refuses_to_start_and_modifies_nothing() {
    for (suffix, harm) in cases() {
        let disk = FaultDisk::new(1);
        filled_sole_voter(&disk).await.shutdown().await;
        harm(&disk, &newest(&disk, suffix));
        let before = files(&disk);
        assert_ne!(check_files(&disk, Path::new(DIR)).unwrap(), []);
        let started = start(frequent_snapshots(), Arc::new(disk.clone()), &Recorder::default()).await;
        let refusal = started.err().expect("a refusal").to_string();
        assert!(refusal.contains("only voter"), "{refusal}");
        assert_eq!(files(&disk), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_during_the_acceptance_of_a_loss_keeps_the_damaged_file() {
    let dir = Path::new(DIR);
    for changes in 0..10 {
        let disk = FaultDisk::new(changes);
        filled_sole_voter(&disk).await.shutdown().await;
        let log = newest(&disk, ".wal");
        FLIP(&disk, &log);
        let len = |path: &Path| disk.open(path, Open::Read).unwrap().len().unwrap();
        let (before, damaged_len) = (files(&disk), len(&log));
        assert!(accept_loss(&disk, dir, false).unwrap().is_some() && files(&disk) == before);
        disk.power_off_after(changes);
        let is_accepted = accept_loss(&disk, dir, true).is_ok();
        disk.crash();
        let repeated = accept_loss(&disk, dir, true).unwrap();
        assert!(!is_accepted || repeated.is_none(), "{changes}");
        assert_eq!(len(&log.with_extension("wal.damaged")), damaged_len, "{changes}");
        start_leader(frequent_snapshots(), Arc::new(disk.clone()), &Recorder::default())
            .await
            .shutdown()
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_a_snapshot_cannot_be_accepted() {
    for harm in HARMS {
        let disk = FaultDisk::new(1);
        filled_sole_voter(&disk).await.shutdown().await;
        harm(&disk, &newest(&disk, ".snapshot"));
        let before = files(&disk);
        let refusal = accept_loss(&disk, Path::new(DIR), true).unwrap_err().to_string();
        assert!(refusal.contains("from a backup") && files(&disk) == before, "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_fetches_its_log_and_votes_again() {
    for (seed, (suffix, harm)) in (0..).zip(cases()) {
        let mut trio = Trio::start(seed, 0, frequent_snapshots()).await;
        fill(&trio.up[&trio.leader(0).await].0).await;
        let member = seed % 3 + 1;
        stop_and_damage(&mut trio, member, suffix, harm).await;
        trio.boot(member).await;
        assert!(trio.up[&member].0.is_repairing() && !trio.up[&member].0.is_empty());
        wait_for_repair(&trio, member).await;
        let leader = trio.leader(0).await;
        trio.crash(leader).await;
        propose(&trio.up[&timeout(LONG, trio.leader(0)).await.unwrap()].0, "last").await;
        assert_eq!(trio.wait_for_agreement(b"last").await.len(), 36);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_voter_does_not_vote_before_it_has_its_entries_again() {
    let mut trio = Trio::start(1, 0, settings(DiskExecutor::Inline)).await;
    let leader = trio.leader(0).await;
    let (damaged, lags) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    fill(&trio.up[&leader].0).await;
    trio.crash(lags).await;
    propose(&trio.up[&leader].0, "acknowledged").await;
    trio.crash(leader).await;
    stop_and_damage(&mut trio, damaged, ".wal", FLIP).await;
    trio.boot(lags).await;
    for _ in 0..2 {
        trio.crash(damaged).await;
        trio.boot(damaged).await;
        assert!(timeout(LONG, trio.leader(0)).await.is_err(), "a committed entry is lost");
    }
    trio.boot(leader).await;
    wait_for_repair(&trio, damaged).await;
    trio.wait_for_agreement(b"acknowledged").await;
}

#[tokio::test(start_paused = true)]
async fn a_crash_during_the_repair_keeps_the_guard_and_the_term() {
    for changes in 0..30 {
        let mut trio = Trio::start(changes, 0, frequent_snapshots()).await;
        fill(&trio.up[&trio.leader(0).await].0).await;
        let term = trio.up[&1].0.status().borrow().term;
        stop_and_damage(&mut trio, 1, ".wal", HARMS[2]).await;
        let disk = Arc::new(trio.disks[&1].clone());
        disk.power_off_after(changes);
        if let Ok(quorum) = start(frequent_snapshots(), disk.clone(), &Recorder::default()).await {
            quorum.shutdown().await;
        }
        disk.crash();
        let other = QuorumSettings { node_id: 2, ..frequent_snapshots() };
        assert!(start(other, disk.clone(), &Recorder::default()).await.is_err(), "the files are of node 1");
        let quorum = start(frequent_snapshots(), disk, &Recorder::default()).await.unwrap();
        sleep(SETTLING).await;
        assert_eq!((quorum.is_repairing(), quorum.status().borrow().term), (true, term), "{changes}");
        trio.crash(2).await;
        trio.crash(3).await;
        quorum.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_snapshot_is_replaced_before_it_is_sent() {
    let mut trio = Trio::start(1, 0, frequent_snapshots()).await;
    let leader = trio.leader(0).await;
    fill(&trio.up[&leader].0).await;
    FLIP(&trio.disks[&leader], &newest(&trio.disks[&leader], ".snapshot"));
    trio.disks.insert(4, FaultDisk::new(4));
    trio.boot(4).await;
    trio.up[&leader].0.add_learner(4, "node 4".into()).await.unwrap();
    assert_eq!(timeout(LONG, trio.wait_for_agreement(b"34")).await.unwrap().len(), 35);
}
