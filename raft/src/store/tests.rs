//! Tests of the log: openraft's own suite, crashes and damage.

use std::path::Path;
use std::sync::Arc;

use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogReader, RaftLogStorage};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, StorageError};
use storage::disk::fault::{Errno, Fault, FaultDisk, Op, Rng, When};
use storage::disk::{Disk, Open, RealDisk, ReservingDisk};

use super::record::WalRecord;
use super::state::WalState;
use super::{IOFlushed, Store, mark, recover};
use crate::applier::Applier;
use crate::damage::ReadFrom;
use crate::machine::{FrozenState, LogPosition, RestoreError, StateMachine};
use crate::settings::{DiskExecutor, DiskPace, QuorumSettings};
use crate::snapshot::Snapshots;
use crate::types::{Entry, LogId, OpaqueCommand, Types, Vote};

/// A state machine without state.
struct Stateless;

impl StateMachine for Stateless {
    fn apply(&mut self, _at: LogPosition, _command: &[u8]) -> bytes::Bytes {
        bytes::Bytes::new()
    }

    fn freeze(&self) -> FrozenState {
        Box::new(|out| out.write_all(b"nothing"))
    }

    fn restore(&mut self, _at: LogPosition, _snapshot: &[u8]) -> Result<(), RestoreError> {
        Ok(())
    }
}

/// New stores on the real disk or on a simulated one, for openraft's suite.
struct NewStores(DiskExecutor, bool);

impl StoreBuilder<Types, Store, Applier, tempfile::TempDir> for NewStores {
    async fn build(&self) -> Result<(tempfile::TempDir, Store, Applier), StorageError<Types>> {
        let dir = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = if self.1 { Arc::new(RealDisk) } else { Arc::new(FaultDisk::new(1)) };
        let settings = QuorumSettings { executor: self.0.clone(), ..QuorumSettings::new(1, dir.path()) };
        let store = Store::open(disk.clone(), &settings).unwrap();
        let snapshots = Arc::new(Snapshots::open(disk, dir.path(), None).unwrap());
        Ok((dir, store, Applier::new(Box::new(Stateless), snapshots, self.0.clone())))
    }
}

#[tokio::test(start_paused = true)]
async fn the_store_passes_the_suite_of_openraft() {
    Suite::test_all(NewStores(DiskExecutor::Threads, true)).await.unwrap();
    Suite::test_all(NewStores(DiskExecutor::Inline, false)).await.unwrap();
    let pace = DiskPace::new(|| Box::pin(tokio::task::yield_now()));
    Suite::test_all(NewStores(DiskExecutor::Paced(pace), false)).await.unwrap();
}

fn settings(executor: DiskExecutor) -> QuorumSettings {
    QuorumSettings { executor, segment_bytes: 600, ..QuorumSettings::new(7, "/log") }
}

fn entry(term: u64, index: u64, len: usize) -> Entry {
    let payload = EntryPayload::Normal(OpaqueCommand(vec![index as u8; len].into()));
    <Entry as RaftEntry>::new(LogId::new(term.into(), index), payload)
}

fn vote(term: u64) -> Vote {
    Vote::new(term, 7)
}

impl Store {
    /// Opens a log that has no snapshot.
    fn open(disk: Arc<dyn Disk>, settings: &QuorumSettings) -> std::io::Result<Store> {
        recover::create_dir(&*disk, &settings.dir)?;
        let log = recover::read(&*disk, &settings.dir, Some(settings.node_id), ReadFrom::PageCache)?;
        log.check_end(&settings.dir)?;
        Store::start(disk, settings, log, false)
    }

    fn snapshot_of_state(&self) -> WalState {
        let state = self.shared.state.lock();
        WalState {
            vote: state.vote,
            committed: state.committed,
            purged: state.purged,
            entries: state.entries.clone(),
            weight: state.weight,
        }
    }
}

/// Random records that openraft may write in this `state`.
fn some_record(state: &WalState, term: u64, rng: &mut Rng) -> Vec<WalRecord> {
    let next = state.last().map_or(0, |id| id.index + 1);
    let first = state.purged.map_or(0, |id| id.index + 1);
    let existing =
        (next > first).then(|| state.entries[&(first + rng.below((next - first) as usize) as u64)].log_id);
    match (rng.below(10), existing) {
        (0 | 1, _) => vec![WalRecord::Vote(vote(term))],
        (2, Some(id)) => vec![WalRecord::Truncate(Some(id))],
        (3, Some(id)) => vec![WalRecord::Purge(id)],
        (4, Some(id)) => vec![WalRecord::Committed(id)],
        _ => (0..1 + rng.below(4) as u64)
            .map(|i| WalRecord::Entry(entry(term, next + i, rng.below(200))))
            .collect(),
    }
}

/// Calls the store as openraft does. Returns whether all records so far are acknowledged.
async fn write_records(store: &mut Store, records: &[WalRecord], wait: bool) -> bool {
    match &records[0] {
        WalRecord::Vote(vote) => store.save_vote(vote).await.is_ok(),
        WalRecord::Truncate(after) => store.truncate_after(*after).await.is_ok(),
        WalRecord::Purge(upto) => store.purge(*upto).await.is_err(),
        WalRecord::Committed(upto) => store.save_committed(Some(*upto)).await.is_err(),
        WalRecord::Head(_) => unreachable!("never written alone"),
        WalRecord::Entry(_) => {
            let entries = records.iter().map(|record| match record {
                WalRecord::Entry(entry) => entry.clone(),
                other => unreachable!("{other:?} among entries"),
            });
            let (sender, receiver) = Types::oneshot();
            store.append(entries.collect::<Vec<_>>(), IOFlushed::signal(sender)).await.unwrap();
            wait && receiver.await.unwrap().is_ok()
        }
    }
}

/// After a crash the log has a prefix of the records, with at least the acknowledged ones.
#[tokio::test]
async fn a_crash_preserves_all_acknowledged_records() {
    for seed in 0..400 {
        let disk = FaultDisk::new(seed);
        let mut rng = Rng::new(seed);
        let executor = if seed % 4 == 0 { DiskExecutor::Threads } else { DiskExecutor::Inline };
        let mut possible = vec![WalState::default()];
        for term in 1..6 {
            disk.power_off_after(rng.below(120) as u64);
            if let Ok(store) = Store::open(Arc::new(disk.clone()), &settings(executor.clone())) {
                let found = store.snapshot_of_state();
                assert_found(&possible, &found, seed);
                possible = write_until_crash(store, found, term, &mut rng).await;
            }
            disk.crash();
        }
        let store = Store::open(Arc::new(disk), &settings(executor.clone())).unwrap();
        assert_found(&possible, &store.snapshot_of_state(), seed);
    }
}

/// Writes random records until the power fails. Returns the states that the log may have afterwards.
async fn write_until_crash(mut store: Store, mut state: WalState, term: u64, rng: &mut Rng) -> Vec<WalState> {
    let mut possible = vec![copy(&state)];
    for _ in 0..40 {
        let records = some_record(&state, term, rng);
        for record in &records {
            state.apply(record.clone());
            possible.push(copy(&state));
        }
        if write_records(&mut store, &records, rng.one_in(2)).await {
            possible = vec![copy(&state)];
        }
        if rng.one_in(10) {
            let _power_is_gone = store.rewrite().await;
        }
    }
    // The writer's thread must be idle before the crash.
    let _power_is_gone = store.close().await;
    possible
}

fn copy(state: &WalState) -> WalState {
    let WalState { vote, committed, purged, entries, weight } = state;
    WalState {
        vote: *vote,
        committed: *committed,
        purged: *purged,
        entries: entries.clone(),
        weight: *weight,
    }
}

/// The commit point is written with the next records, so it may be older or newer than the rest.
fn assert_found(possible: &[WalState], found: &WalState, seed: u64) {
    let same = |state: &WalState| *state == WalState { committed: state.committed, ..copy(found) };
    assert!(possible.iter().any(same), "seed {seed}: found {found:?}");
    assert!(
        possible.iter().any(|state| state.committed == found.committed),
        "seed {seed}: unknown commit point {found:?}"
    );
}

/// A log of three files. The last one has two frames.
async fn three_files(disk: &FaultDisk) -> WalState {
    let mut store = Store::open(Arc::new(disk.clone()), &settings(DiskExecutor::Inline)).unwrap();
    for index in 0..8 {
        assert!(write_records(&mut store, &[WalRecord::Entry(entry(1, index, 200))], true).await);
    }
    assert_eq!(disk.list(Path::new("/log")).unwrap().len(), 4, "with the mark");
    store.snapshot_of_state()
}

fn reopen(disk: &FaultDisk) -> Result<WalState, String> {
    let store = Store::open(Arc::new(disk.clone()), &settings(DiskExecutor::Inline));
    store.map(|store| store.snapshot_of_state()).map_err(|e| e.to_string())
}

/// The mark never covers a torn frame.
fn remove_mark(disk: &FaultDisk) {
    disk.remove(&Path::new("/log").join(mark::FILE)).unwrap();
}

fn file(disk: &FaultDisk, number: u64) -> Arc<dyn storage::disk::File> {
    disk.open(&super::wal::path(Path::new("/log"), number), Open::Write).unwrap()
}

#[tokio::test]
async fn damage_before_the_last_frame_is_an_error_with_the_file_name() {
    for number in 1..=3 {
        for at in [0, 5, 9, 15, 30, 100] {
            let disk = FaultDisk::new(1);
            three_files(&disk).await;
            let mut byte = [0];
            file(&disk, number).read_exact_at(&mut byte, at).unwrap();
            file(&disk, number).write_at(&[std::io::IoSlice::new(&[byte[0] ^ 1])], at).unwrap();
            let e = reopen(&disk).unwrap_err();
            assert!(
                e.contains(&format!("{number:020}.wal")) && e.contains("corrupt"),
                "{number} at {at}: {e}"
            );
        }
    }
}

#[tokio::test]
async fn a_torn_end_is_truncated_and_overwritten() {
    let disk = FaultDisk::new(1);
    let mut whole = three_files(&disk).await;
    let len = file(&disk, 3).len().unwrap();
    for cut in [1, 50, 230] {
        let disk = FaultDisk::new(1);
        three_files(&disk).await;
        file(&disk, 3).set_len(len - cut).unwrap();
        assert!(reopen(&disk).unwrap_err().contains("frame 8 was flushed"));
        remove_mark(&disk);
        let mut found = reopen(&disk).unwrap();
        assert_eq!(found.entries.len(), 7, "{cut}");
        let mut store = Store::open(Arc::new(disk.clone()), &settings(DiskExecutor::Inline)).unwrap();
        assert!(write_records(&mut store, &[WalRecord::Entry(entry(2, 7, 10))], true).await);
        found.apply(WalRecord::Entry(entry(2, 7, 10)));
        assert_eq!(reopen(&disk).unwrap(), found);
    }
    // Zeros behind the end, as in a file that grew before a crash.
    file(&disk, 3).set_len(len + 4096).unwrap();
    assert_eq!(reopen(&disk).unwrap(), whole);
    assert_eq!(file(&disk, 3).len().unwrap(), len);
    whole.apply(WalRecord::Vote(vote(3)));
    let mut store = Store::open(Arc::new(disk.clone()), &settings(DiskExecutor::Inline)).unwrap();
    store.save_vote(&vote(3)).await.unwrap();
    assert_eq!(reopen(&disk).unwrap(), whole);
}

/// Without free descriptors the log stays in its old file, which may then end in a torn write.
#[tokio::test]
async fn a_file_that_could_not_be_created_leaves_no_trace() {
    let disk = FaultDisk::new(1);
    let mut store = Store::open(Arc::new(disk.clone()), &settings(DiskExecutor::Inline)).unwrap();
    assert!(write_records(&mut store, &[WalRecord::Entry(entry(1, 0, 600))], true).await);
    disk.inject(Fault { op: Op::SyncDir, under: "/log".into(), when: When::Nth(1), errno: Errno::MFILE });
    assert!(write_records(&mut store, &[WalRecord::Entry(entry(1, 1, 10))], true).await);
    file(&disk, 1).set_len(file(&disk, 1).len().unwrap() - 1).unwrap();
    remove_mark(&disk);
    assert_eq!(reopen(&disk).map(|state| state.entries.len()), Ok(1), "the torn write is gone");
}

#[tokio::test]
async fn many_entries_fit_into_the_reserve_of_a_full_disk() {
    let disk = FaultDisk::new(1);
    disk.create_dir(Path::new("/log")).unwrap();
    let reserving = Arc::new(ReservingDisk::new(Arc::new(disk.clone()), ["/log".into()]));
    reserving.refill();
    let mut store = Store::open(reserving, &settings(DiskExecutor::Inline)).unwrap();
    disk.set_capacity(disk.used());
    let entries: Vec<_> = (0..50).map(|index| WalRecord::Entry(entry(1, index, 10_000))).collect();
    assert!(write_records(&mut store, &entries, true).await);
    drop(store);
    disk.heal();
    assert_eq!(reopen(&disk).map(|state| state.entries.len()), Ok(50));
}

#[tokio::test]
async fn a_missing_file_is_an_error() {
    for number in 1..=2 {
        let disk = FaultDisk::new(1);
        three_files(&disk).await;
        disk.remove(&super::wal::path(Path::new("/log"), number)).unwrap();
        let e = reopen(&disk).unwrap_err();
        assert!(e.contains("entry 0 is missing"), "{number}: {e}");
    }
}

/// The kernel counts the pages of a failed fsync as clean. The frame is readable, but may never reach the disk.
#[tokio::test]
async fn records_of_a_failed_sync_become_durable_on_recovery() {
    for seed in 0..20 {
        let disk = FaultDisk::new(seed);
        let mut store = Store::open(Arc::new(disk.clone()), &settings(DiskExecutor::Inline)).unwrap();
        assert!(write_records(&mut store, &[WalRecord::Entry(entry(1, 0, 10))], true).await);
        disk.inject(Fault { op: Op::Sync, under: "/log".into(), when: When::Nth(1), errno: Errno::IO });
        assert!(!write_records(&mut store, &[WalRecord::Entry(entry(1, 1, 10))], true).await);
        assert!(
            !write_records(&mut store, &[WalRecord::Entry(entry(1, 2, 10))], true).await,
            "nothing is written after it"
        );
        drop(store);
        disk.heal();
        let found = reopen(&disk).unwrap();
        disk.crash();
        assert_eq!(reopen(&disk).unwrap(), found);
    }
}

#[tokio::test]
async fn entries_for_a_message_are_bounded_but_never_empty() {
    let mut store = Store::open(Arc::new(FaultDisk::new(1)), &settings(DiskExecutor::Inline)).unwrap();
    for (index, len) in [10, 2 << 20, 600_000, 300_000, 300_000].into_iter().enumerate() {
        assert!(write_records(&mut store, &[WalRecord::Entry(entry(1, index as u64, len))], true).await);
    }
    let mut counts = Vec::new();
    let mut next = 0;
    while next < 5 {
        let got = store.limited_get_log_entries(next, 5).await.unwrap();
        counts.push(got.len());
        next += got.len() as u64;
    }
    assert_eq!(counts, [1, 1, 2, 1]);
}
