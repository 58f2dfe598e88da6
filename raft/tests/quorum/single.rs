//! A sole voter: durability of acknowledged commands, and failures.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::{Recorder, propose, settings, sole_voter, start, start_leader, wait_for};
use bytes::Bytes;
use raft::{
    DiskExecutor, InitializeError, MAX_COMMAND, ProposeError, QuorumSettings, QuorumState, StartError,
};
use storage::disk::fault::{Errno, Fault, FaultDisk, Op, Rng, When};
use storage::disk::{Disk, RealDisk};

#[tokio::test]
async fn commands_are_applied_in_order_and_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(RealDisk);
    let settings = QuorumSettings::new(1, dir.path().join("meta"));
    let recorder = Recorder::default();
    let quorum = start_leader(settings.clone(), disk.clone(), &recorder).await;
    for i in 0..10 {
        let committed = propose(&quorum, &format!("command {i}")).await;
        assert_eq!(committed.answer, (i + 1).to_string());
        assert_eq!(committed.at.term, 1);
    }
    quorum.shutdown().await;

    let again = Recorder::default();
    let began = Instant::now();
    let quorum = start_leader(settings, disk, &again).await;
    println!("leads after {:?}", began.elapsed());
    assert_eq!(again.commands(), recorder.commands());
    let status = quorum.status().borrow().clone();
    assert_eq!((status.term, status.leader, status.voters), (2, Some(1), sole_voter()));
    quorum.shutdown().await;
}

/// Power fails after a random number of disk writes, several times. All acknowledged commands survive in their order,
/// and no command appears that was not proposed.
#[tokio::test(start_paused = true)]
async fn acknowledged_commands_survive_power_loss() {
    for seed in 0..60 {
        let disk = FaultDisk::new(seed);
        let mut rng = Rng::new(seed);
        let mut acknowledged = Vec::new();
        let mut proposed = Vec::new();
        for life in 0..4 {
            let recorder = Recorder::default();
            live(&disk, &mut rng, life, &recorder, &mut acknowledged, &mut proposed).await;
            disk.crash();
        }
        let recorder = Recorder::default();
        start_leader(small_files(), Arc::new(disk), &recorder).await.shutdown().await;
        let kept = recorder.commands();
        let mut rest = kept.iter();
        assert!(acknowledged.iter().all(|command| rest.any(|kept| kept == command)), "seed {seed}: lost");
        let mut rest = proposed.iter();
        assert!(kept.iter().all(|command| rest.any(|proposed| proposed == command)), "seed {seed}: invented");
    }
}

/// Runs a member until the power fails.
async fn live(
    disk: &FaultDisk,
    rng: &mut Rng,
    life: u64,
    recorder: &Recorder,
    acknowledged: &mut Vec<Vec<u8>>,
    proposed: &mut Vec<Vec<u8>>,
) {
    disk.power_off_after(rng.below(60) as u64);
    let Ok(quorum) = start(small_files(), Arc::new(disk.clone()), recorder).await else { return };
    if quorum.is_empty() {
        // Fails if the power is off already.
        let _gone = quorum.initialize(sole_voter()).await;
    }
    wait_for(&quorum, |status| status.leader_ready || status.state != QuorumState::Running).await;
    for i in 0..40 {
        let command = format!("{life}/{i}/{}", "x".repeat(rng.below(900))).into_bytes();
        proposed.push(command.clone());
        match quorum.propose(command.clone().into()).await {
            Ok(_) => acknowledged.push(command),
            Err(_) => break,
        }
    }
    quorum.shutdown().await;
}

/// Files and snapshots so small that a few commands fill them.
fn small_files() -> QuorumSettings {
    QuorumSettings {
        segment_bytes: 2000,
        snapshot_entries: 10,
        keep_entries: 5,
        ..settings(DiskExecutor::Inline)
    }
}

#[tokio::test(start_paused = true)]
async fn old_files_are_deleted_after_a_snapshot() {
    let by_entries = small_files();
    let by_bytes = QuorumSettings { snapshot_entries: 1_000_000, snapshot_bytes: 2000, ..small_files() };
    let by_kept_bytes = QuorumSettings { keep_entries: 1_000_000, keep_bytes: 500, ..small_files() };
    for (settings, commands) in [(by_entries, 200), (by_bytes, 200), (by_kept_bytes, 1000)] {
        let disk = Arc::new(FaultDisk::new(1));
        let recorder = Recorder::default();
        let quorum = start_leader(settings.clone(), disk.clone(), &recorder).await;
        for i in 0..commands {
            propose(&quorum, &format!("command {i}")).await;
        }
        quorum.shutdown().await;
        let (logs, snapshots) = files(&disk);
        assert!((1..10).contains(&logs) && snapshots == 1, "{logs} log files, {snapshots} snapshots");
        let again = Recorder::default();
        start_leader(settings, disk, &again).await.shutdown().await;
        assert_eq!(again.entries.lock().unwrap()[..], recorder.entries.lock().unwrap()[..]);
    }
}

/// The numbers of log files and snapshots.
fn files(disk: &FaultDisk) -> (usize, usize) {
    let names: Vec<String> = disk.list(Path::new("/meta")).unwrap().into_iter().map(|e| e.name).collect();
    let count = |suffix: &str| names.iter().filter(|name| name.ends_with(suffix)).count();
    (count(".wal"), count(".snapshot"))
}

#[tokio::test(start_paused = true)]
async fn an_idle_sole_voter_writes_nothing() {
    let disk = FaultDisk::new(1);
    let quorum =
        start_leader(settings(DiskExecutor::Inline), Arc::new(disk.clone()), &Recorder::default()).await;
    propose(&quorum, "the last one").await;
    let changes = disk.changes();
    let status = quorum.status().borrow().clone();
    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert_eq!((disk.changes(), quorum.status().borrow().clone()), (changes, status));
    propose(&quorum, "one more").await;
}

#[tokio::test]
async fn a_failing_disk_stops_the_member_with_an_error() {
    for op in [Op::Write, Op::Sync] {
        for executor in [DiskExecutor::Inline, DiskExecutor::Threads] {
            let disk = FaultDisk::new(1);
            let quorum = start_leader(settings(executor), Arc::new(disk.clone()), &Recorder::default()).await;
            propose(&quorum, "good").await;
            // Only one operation fails. Later commands must fail too.
            disk.inject(Fault { op, under: "/meta".into(), when: When::Nth(1), errno: Errno::IO });
            let stopped = Err(ProposeError::Stopped);
            assert_eq!(quorum.propose(Bytes::from_static(b"bad")).await, stopped);
            assert_eq!(quorum.propose(Bytes::from_static(b"after")).await, stopped);
            let status = wait_for(&quorum, |status| status.state != QuorumState::Running).await;
            assert!(matches!(status.state, QuorumState::Failed(_)) && !status.leader_ready, "{status:?}");
        }
    }
}

#[tokio::test]
async fn a_member_whose_directory_was_deleted_acknowledges_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let settings = QuorumSettings::new(1, dir.path().join("meta"));
    let quorum = start_leader(settings, Arc::new(RealDisk), &Recorder::default()).await;
    propose(&quorum, "good").await;
    std::fs::remove_dir_all(dir.path().join("meta")).unwrap();
    assert_eq!(quorum.propose(Bytes::from_static(b"lost")).await, Err(ProposeError::Stopped));
}

/// Both new log files and snapshots can wait.
#[tokio::test(start_paused = true)]
async fn a_shortage_of_descriptors_stops_nothing() {
    let disk = Arc::new(FaultDisk::new(1));
    let recorder = Recorder::default();
    let quorum = start_leader(small_files(), disk.clone(), &recorder).await;
    disk.set_max_open(0);
    for i in 0..100 {
        propose(&quorum, &format!("short {i}")).await;
    }
    disk.heal();
    assert_eq!(files(&disk), (1, 0));
    for i in 0..100 {
        propose(&quorum, &format!("enough {i}")).await;
    }
    assert_eq!(quorum.status().borrow().state, QuorumState::Running);
    quorum.shutdown().await;
    assert!(files(&disk).1 == 1 && files(&disk).0 > 1);
    let again = Recorder::default();
    start_leader(small_files(), disk, &again).await.shutdown().await;
    assert_eq!(again.commands(), recorder.commands());
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_the_state_machine_stops_the_member() {
    let quorum =
        start_leader(settings(DiskExecutor::Inline), Arc::new(FaultDisk::new(1)), &Recorder::default()).await;
    let proposing = quorum.propose(Bytes::from_static(b"panic"));
    assert_eq!(proposing.await, Err(ProposeError::Stopped));
    let status = wait_for(&quorum, |status| status.state != QuorumState::Running).await;
    assert!(matches!(status.state, QuorumState::Failed(_)), "{status:?}");
}

#[tokio::test(start_paused = true)]
async fn a_quorum_is_initialised_once_and_by_one_of_its_voters() {
    let disk = Arc::new(FaultDisk::new(1));
    let quorum = start(settings(DiskExecutor::Inline), disk.clone(), &Recorder::default()).await.unwrap();
    assert!(quorum.is_empty());
    let early = quorum.propose(Bytes::from_static(b"early")).await;
    assert_eq!(early, Err(ProposeError::NotLeader { leader: None }));
    let others = [(2, String::new())].into();
    assert_eq!(quorum.initialize(others).await, Err(InitializeError::NotAVoter(1)));
    quorum.initialize(sole_voter()).await.unwrap();
    assert_eq!(quorum.initialize(sole_voter()).await, Err(InitializeError::NotEmpty));
    assert!(!quorum.is_empty());
    let large = Bytes::from(vec![0; MAX_COMMAND + 1]);
    assert_eq!(quorum.propose(large).await, Err(ProposeError::TooLarge(MAX_COMMAND + 1)));
    quorum.shutdown().await;

    let other = QuorumSettings { node_id: 2, ..settings(DiskExecutor::Inline) };
    let refused = start(other, disk, &Recorder::default()).await.err().expect("another node's log");
    assert!(
        matches!(&refused, StartError::Disk(e) if e.to_string().contains("belongs to node 1")),
        "{refused}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_stopped_member_reports_its_state() {
    let quorum =
        start_leader(settings(DiskExecutor::Inline), Arc::new(FaultDisk::new(1)), &Recorder::default()).await;
    let left = quorum.clone();
    quorum.shutdown().await;
    assert_eq!(
        wait_for(&left, |status| status.state != QuorumState::Running).await.state,
        QuorumState::Stopped
    );
    assert_eq!(left.propose(Bytes::new()).await, Err(ProposeError::Stopped));
    assert_eq!(left.initialize(sole_voter()).await, Err(InitializeError::Stopped));
}

/// A request for a vote by a candidate without a log.
fn ask_for_vote(term: u64) -> Bytes {
    let version = 1;
    let kind = 2;
    let candidate = 9_u64;
    [&[version, kind][..], &term.to_be_bytes(), &candidate.to_be_bytes(), &[0, 0, 0]].concat().into()
}

#[tokio::test(start_paused = true)]
async fn a_request_with_an_implausible_term_is_ignored() {
    let recorder = Recorder::default();
    let quorum = start_leader(small_files(), Arc::new(FaultDisk::new(5)), &recorder).await;
    for term in [u64::MAX, 1 << 62, 1 << 40] {
        assert_eq!(quorum.answer(ask_for_vote(term)).await, None, "{term}");
    }
    assert!(
        quorum.answer(ask_for_vote(1)).await.is_some(),
        "the same request with a plausible term gets a response"
    );
    assert_eq!(propose(&quorum, "next").await.at.term, 1);
}
