//! The leader epoch history of a quiet log, in which no further append repairs what a restart has left.

use std::path::Path;
use std::sync::Arc;

use storage::checkpoint::{read_epochs, write_epochs};
use storage::disk::fault::FaultDisk;
use storage::epochs::{EpochEntry, LeaderEpoch};
use storage::log::{LogCheckpoint, LogWriter, Offset, check_partition_dir};

use super::fixture::*;

const DIR: &str = "/t-0";
const FILE: &str = "leader-epoch-checkpoint";

type Entries = Vec<(i32, Offset)>;

fn open(disk: &FaultDisk, start: LogCheckpoint) -> LogWriter {
    LogWriter::open(env_on(Arc::new(disk.clone())), DIR.into(), small(), start, at(0)).unwrap()
}

fn stopped_at(recovery_point: Offset) -> LogCheckpoint {
    LogCheckpoint { recovery_point, ..CLEAN }
}

/// A closed log with one batch for each of these epochs, six to a segment.
fn closed(epochs: &[i32]) -> FaultDisk {
    let disk = FaultDisk::new(1);
    let mut log = open(&disk, CLEAN);
    epochs.iter().for_each(|epoch| _ = append(&mut log, batch(1, 90, 0), *epoch));
    log.close().unwrap();
    disk
}

fn pairs(entries: &[EpochEntry]) -> Entries {
    entries.iter().map(|entry| (entry.epoch.0, entry.start_offset)).collect()
}

fn stored(disk: &FaultDisk) -> Entries {
    pairs(&read_epochs(disk, Path::new(DIR)).unwrap())
}

fn store(disk: &FaultDisk, entries: &[(i32, Offset)]) {
    let entry = |&(epoch, start_offset)| EpochEntry { epoch: LeaderEpoch(epoch), start_offset };
    write_epochs(disk, Path::new(DIR), &Vec::from_iter(entries.iter().map(entry))).unwrap();
}

fn offline_findings(disk: &FaultDisk, end: Offset) -> Vec<String> {
    let found = check_partition_dir(Arc::new(disk.clone()), Path::new(DIR), stopped_at(end), &mut |_| {});
    found.unwrap().into_iter().map(|finding| finding.file).collect()
}

#[test]
fn the_epoch_of_a_leader_that_wrote_nothing_does_not_outlast_a_restart() {
    for is_of_earlier_release in [false, true] {
        let disk = closed(&[1, 1]);
        let mut log = open(&disk, stopped_at(2));
        log.begin_epoch(LeaderEpoch(2));
        log.close().unwrap();
        if is_of_earlier_release {
            store(&disk, &[(1, 0), (2, 2)]);
        }
        let mut log = open(&disk, stopped_at(2));
        append(&mut log, batch(1, 90, 0), 1);
        log.close().unwrap();
        assert_eq!(stored(&disk), [(1, 0)]);
    }
}

#[test]
fn an_idle_leader_starts_and_stops_without_a_write() {
    let disk = closed(&[1, 1]);
    // The call that would create a missing directory counts as a change.
    let before = disk.changes() + 1;
    let mut log = open(&disk, stopped_at(2));
    log.begin_epoch(LeaderEpoch(2));
    log.close().unwrap();
    assert_eq!(disk.changes(), before);

    store(&disk, &[(1, 0), (2, 2)]);
    let before = disk.changes() + 1;
    drop(open(&disk, stopped_at(2)));
    assert_eq!(disk.changes(), before, "nor does the first start after an upgrade write");
}

#[test]
fn a_truncation_is_stored_even_if_an_earlier_sync_ends_after_it() {
    let disk = closed(&[1, 2]);
    let mut log = open(&disk, stopped_at(2));
    append(&mut log, batch(1, 90, 0), 3);
    let earlier = log.unsynced().unwrap().unwrap();
    log.truncate_to(1, at(0)).unwrap();
    log.synced(earlier.sync().unwrap());
    disk.crash();
    assert_eq!(stored(&disk), [(1, 0)]);
}

#[test]
fn a_log_that_starts_again_recalls_no_epoch_of_its_former_records() {
    for changes in 0.. {
        let disk = closed(&[1, 1]);
        let mut log = open(&disk, stopped_at(2));
        disk.power_off_after(changes);
        let is_done = log.truncate_fully_and_start_at(9, at(0)).is_ok();
        disk.crash();
        let log = open(&disk, CRASHED);
        assert!(log.log_end_offset() < 9 || log.epochs().entries().is_empty(), "after {changes} changes");
        if is_done {
            break;
        }
    }
    let disk = closed(&[1, 1]);
    let log = open(&disk, LogCheckpoint { log_start_offset: 9, ..CRASHED });
    assert_eq!((pairs(log.epochs().entries()), stored(&disk)), (vec![], vec![]));
}

#[test]
fn the_next_start_corrects_the_last_epoch() {
    for (first_wrong, has_empty_segment) in [(8, false), (6, false), (3, false), (8, true)] {
        let disk = closed(&[1; 9]);
        if has_empty_segment {
            let mut log = open(&disk, stopped_at(9));
            append(&mut log, batch(1, 90, 0), 1);
            log.truncate_to(9, at(0)).unwrap();
            log.close().unwrap();
        }
        store(&disk, &[(1, 0), (2, first_wrong)]);
        assert_eq!(offline_findings(&disk, 9)[0], FILE, "from {first_wrong}");
        let log = open(&disk, stopped_at(9));
        assert_eq!((pairs(log.epochs().entries()), stored(&disk)), (vec![(1, 0)], vec![(1, 0)]));
        assert_eq!((read_all(&log, 0, 500).len(), log.view().damaged_ranges()), (9, vec![]));
    }
}

/// The history says that epoch 2 began at offset 2, but epoch 1 continued up to offset 4.
fn wrong_in_a_sealed_segment() -> (FaultDisk, LogWriter) {
    let disk = closed(&[1, 1, 1, 1, 5, 5, 5, 5]);
    store(&disk, &[(1, 0), (2, 2), (5, 4)]);
    let log = open(&disk, stopped_at(8));
    (disk, log)
}

#[test]
fn a_check_reports_and_corrects_an_earlier_epoch() {
    let (disk, mut log) = wrong_in_a_sealed_segment();
    let mut check = log.reader().check(0);
    while check.step().unwrap().is_some() {}
    assert_eq!(Vec::from_iter(check.findings().iter().map(|finding| &*finding.file)), [FILE]);
    assert!(log.correct_epochs(check.wrong_epochs()).unwrap());
    assert_eq!((stored(&disk), log.view().needs_repair()), (vec![(1, 0), (5, 4)], false));
}

#[test]
fn the_end_of_an_epoch_is_verified_before_another_replica_relies_on_it() {
    // The other replica ends within the epoch, with it, or has more records of it.
    for end in [3, 4, 7] {
        let (disk, mut log) = wrong_in_a_sealed_segment();
        let wrong = log.reader().check_epoch(LeaderEpoch(1), end).unwrap();
        assert!(log.correct_epochs(&wrong).unwrap());
        assert_eq!(stored(&disk), [(1, 0), (5, 4)], "{end}");
    }
}

#[test]
fn a_lone_epoch_is_damage_unless_another_replica_has_it_too() {
    let disk = closed(&[1, 1, 3, 5, 5, 5, 5, 5]);
    store(&disk, &[(1, 0), (2, 2), (5, 3)]);
    assert_eq!(offline_findings(&disk, 8), ["00000000000000000000.log"]);
    let mut log = open(&disk, stopped_at(8));
    assert!(log.reader().check_epoch(LeaderEpoch(1), 3).unwrap().is_empty());
    let wrong = log.reader().check_epoch(LeaderEpoch(3), 3).unwrap();
    assert!(log.correct_epochs(&wrong).unwrap());
    assert_eq!(stored(&disk), [(1, 0), (3, 2), (5, 3)]);
}

#[test]
fn a_batch_that_the_next_one_contradicts_is_damage_even_with_the_previous_epoch() {
    let disk = closed(&[2, 2, 3, 3]);
    let third = 2 * batch(1, 90, 0).size();
    disk.damage(&Path::new(DIR).join("00000000000000000000.log"), |file| file[third + 15] ^= 1);
    assert_eq!(offline_findings(&disk, 4), ["00000000000000000000.log"]);
}
