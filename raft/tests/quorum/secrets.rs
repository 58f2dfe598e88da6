//! Secrets that the state machine has dropped leave the files of all members.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raft::{DiskExecutor, Quorum, QuorumSettings};
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, Open};
use tokio::time::sleep;

use crate::common::{FORGET, Recorder, SECRET, propose, settings, start_leader};
use crate::net::{Trio, broker_settings};

/// Simulated time in which a member catches up and erases.
const SETTLING: Duration = Duration::from_secs(20);

fn has_secret(disk: &FaultDisk) -> bool {
    let dir = Path::new("/meta");
    disk.list(dir).unwrap().iter().any(|entry| {
        let mut bytes = vec![0; entry.len as usize];
        disk.open(&dir.join(&entry.name), Open::Read).unwrap().read_exact_at(&mut bytes, 0).unwrap();
        bytes.windows(SECRET.len()).any(|part| part == SECRET.as_bytes())
    })
}

async fn sole_voter(disk: &FaultDisk, recorder: &Recorder) -> Quorum {
    let settings = QuorumSettings { segment_bytes: 300, ..settings(DiskExecutor::Inline) };
    start_leader(settings, Arc::new(disk.clone()), recorder).await
}

/// The secret is in the log and in a snapshot.
async fn voter_with_secret(disk: &FaultDisk, recorder: &Recorder) -> Quorum {
    let quorum = sole_voter(disk, recorder).await;
    for command in ["before", SECRET, "after"] {
        propose(&quorum, command).await;
    }
    quorum.take_snapshot().await;
    sleep(SETTLING).await;
    assert!(has_secret(disk));
    quorum
}

#[tokio::test(start_paused = true)]
async fn an_erasure_is_completed_after_a_power_failure_at_any_point() {
    for changes in 0.. {
        let disk = FaultDisk::new(changes);
        let quorum = voter_with_secret(&disk, &Recorder::default()).await;
        let before = disk.changes();
        disk.power_off_after(changes);
        let is_committed = quorum.propose(FORGET.into()).await.is_ok();
        sleep(SETTLING).await;
        let is_complete = disk.changes() - before < changes;
        quorum.shutdown().await;
        disk.crash();
        let recorder = Recorder::default();
        let _quorum = sole_voter(&disk, &recorder).await;
        sleep(SETTLING).await;
        let commands = recorder.commands();
        let is_dropped = commands == ["before", "after", FORGET].map(Vec::from);
        assert!(is_dropped || !is_committed && commands.len() == 3, "{changes}: {commands:?}");
        assert_eq!(has_secret(&disk), !is_dropped, "after {changes} changes");
        if is_complete {
            return assert!(is_dropped);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_an_earlier_release_left_behind_its_snapshot_is_erased() {
    let disk = FaultDisk::new(1);
    let quorum = voter_with_secret(&disk, &Recorder { erases_nothing: true, ..Recorder::default() }).await;
    propose(&quorum, FORGET).await;
    quorum.take_snapshot().await;
    sleep(SETTLING).await;
    quorum.shutdown().await;
    assert!(has_secret(&disk));
    let _quorum = sole_voter(&disk, &Recorder::default()).await;
    sleep(SETTLING).await;
    assert!(!has_secret(&disk));
}

#[tokio::test(start_paused = true)]
async fn damaged_files_stay_until_a_secret_is_dropped() {
    let disk = FaultDisk::new(1);
    voter_with_secret(&disk, &Recorder::default()).await.shutdown().await;
    let damaged = Path::new("/meta/00000000000000000001.wal.damaged");
    storage::disk::replace_file(&disk, damaged, SECRET.as_bytes()).unwrap();
    let quorum = sole_voter(&disk, &Recorder::default()).await;
    sleep(SETTLING).await;
    assert!(disk.open(damaged, Open::Read).is_ok());
    propose(&quorum, FORGET).await;
    sleep(SETTLING).await;
    assert!(!has_secret(&disk));
}

#[tokio::test(start_paused = true)]
async fn an_erasure_on_a_full_disk_is_reported_and_repeated() {
    let disk = FaultDisk::new(1);
    let quorum = voter_with_secret(&disk, &Recorder::default()).await;
    propose(&quorum, &"large".repeat(1000)).await;
    disk.set_capacity(disk.used() + 1000);
    propose(&quorum, FORGET).await;
    sleep(SETTLING).await;
    assert!(quorum.erasure_failure().is_some() && has_secret(&disk));
    disk.heal();
    sleep(SETTLING).await;
    assert!(quorum.erasure_failure().is_none() && !has_secret(&disk));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_down_delays_nobody_and_erases_when_it_returns() {
    for seed in 0..5 {
        let mut trio = Trio::start(seed, 0, broker_settings(DiskExecutor::Inline)).await;
        let leader = trio.leader(0).await;
        propose(&trio.up[&leader].0, SECRET).await;
        trio.wait_for_agreement(SECRET.as_bytes()).await;
        let absent = leader % 3 + 1;
        trio.crash(absent).await;
        propose(&trio.up[&leader].0, FORGET).await;
        sleep(SETTLING).await;
        trio.disks.iter().for_each(|(id, disk)| assert_eq!(has_secret(disk), *id == absent, "member {id}"));
        trio.boot(absent).await;
        sleep(SETTLING).await;
        assert!(!has_secret(&trio.disks[&absent]));
        propose(&trio.up[&trio.leader(0).await].0, "next").await;
        trio.wait_for_agreement(b"next").await;
    }
}
