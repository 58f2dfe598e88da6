//! A compacted log is not recovered, or cut, as if it were complete.

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;

use storage::batch::{BatchBuilder, Outcome, Prepared};
use storage::compress::Compression;
use storage::disk::Disk;
use storage::disk::fault::FaultDisk;
use storage::epochs::LeaderEpoch;
use storage::log::{CompactionLimits, LogCheckpoint, LogConfig, LogWriter, Offset, OffsetMap};

use super::fixture::*;

const DIR: &str = "/t-0";

/// Segments of three batches.
fn open(disk: &FaultDisk, start: LogCheckpoint) -> LogWriter {
    let config = LogConfig {
        segment_bytes: 230,
        compact: true,
        delete: false,
        delete_retention_ms: 0,
        producer_id_expiration_ms: 0,
        ..LogConfig::default()
    };
    LogWriter::open(env_on(Arc::new(disk.clone())), DIR.into(), config, start, at(0)).unwrap()
}

fn keyed(key: u8) -> Prepared {
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.push(1, Some(&[key]), Some(b"v"), &[]);
    builder.finish().unwrap()
}

fn put(log: &mut LogWriter, keys: &[u8], epoch: i32) {
    keys.iter().for_each(|key| _ = append(log, keyed(*key), epoch));
}

fn compact_from(log: &mut LogWriter, first_dirty: Offset) {
    sync(log);
    let last_stable = log.log_end_offset();
    log.on_high_watermark(last_stable);
    let found = log.reader().compactable(CompactionLimits { first_dirty, last_stable, newest: None });
    let rules = log.compaction_rules(at(1000).wall);
    let round = found.unwrap().unwrap().compact(&rules, &mut OffsetMap::new(1 << 12, 0), &mut |_| true);
    let log = RefCell::new(log);
    assert!(round.unwrap().install(&|work| work(&mut log.borrow_mut())).unwrap());
}

/// The process is killed before its checkpoints have passed `checkpointed`.
fn killed_at(checkpointed: Offset) -> LogCheckpoint {
    LogCheckpoint { recovery_point: checkpointed, written_end: Some(checkpointed), ..CRASHED }
}

#[test]
fn recovery_keeps_an_epoch_whose_batches_are_compacted_away() {
    let disk = FaultDisk::new(1);
    let mut log = open(&disk, CLEAN);
    [(1, 1), (2, 2), (2, 3), (3, 3)].iter().for_each(|(key, epoch)| put(&mut log, &[*key], *epoch));
    compact_from(&mut log, 0);
    assert_eq!(read_all(&log, 0, 500), [(0, 0), (2, 2), (3, 3)]);
    let log = open(&disk, killed_at(0));
    assert_eq!(log.view().end_offset_for_epoch(LeaderEpoch(1)), Some((LeaderEpoch(1), 1)));
}

#[test]
fn a_gap_before_the_last_batch_is_no_damage() {
    let disk = FaultDisk::new(1);
    let mut log = open(&disk, CLEAN);
    put(&mut log, &[1, 2, 2, 9], 1);
    log.truncate_to(3, at(0)).unwrap();
    compact_from(&mut log, 0);
    let log = open(&disk, killed_at(2));
    assert_eq!((read_all(&log, 0, 500), log.view().needs_repair()), (vec![(0, 0), (2, 2)], false));
}

#[test]
fn a_gap_before_the_last_batch_is_no_damage_if_a_power_failure_has_lost_the_next_segment() {
    let disk = FaultDisk::new(1);
    let mut log = open(&disk, CLEAN);
    put(&mut log, &[1, 2, 2, 9], 1);
    compact_from(&mut log, 0);
    disk.remove(&Path::new(DIR).join("00000000000000000003.log")).unwrap();
    let log = open(&disk, LogCheckpoint { recovery_point: 2, ..CRASHED });
    assert_eq!((read_all(&log, 0, 500), log.view().needs_repair()), (vec![(0, 0), (2, 2)], false));
}

/// A transaction spans the first two segments. Compaction removes its marker, but not the snapshot before it.
fn without_marker(disk: &FaultDisk, before_compaction: impl FnOnce(&mut LogWriter)) {
    let mut log = open(disk, CLEAN);
    append(&mut log, from_producer(7, 0, true), 1);
    put(&mut log, &[1, 2], 1);
    end_txn(&mut log, 7, Outcome::Commit);
    put(&mut log, &[3, 4, 5], 1);
    before_compaction(&mut log);
    // The producer expires at the second check.
    (0..2).for_each(|_| _ = log.retain(at(1000), 0).unwrap());
    (0..3).for_each(|_| compact_from(&mut log, 0));
    assert!(!read_all(&log, 0, 500).contains(&(3, 3)), "the marker is gone");
}

#[test]
fn recovery_does_not_reopen_a_transaction_whose_marker_is_compacted_away() {
    for checkpointed in 0..7 {
        let disk = FaultDisk::new(1);
        without_marker(&disk, |_| {});
        assert_eq!(open(&disk, killed_at(checkpointed)).producers().first_open(), None, "{checkpointed}");
    }
}

#[test]
fn the_segment_after_a_truncation_has_its_snapshot() {
    let disk = FaultDisk::new(1);
    without_marker(&disk, |log| assert_eq!(log.truncate_to(5, at(0)).unwrap(), 5));
    disk.crash();
    assert_eq!(open(&disk, LogCheckpoint { recovery_point: 5, ..CRASHED }).producers().first_open(), None);
}

/// The log could otherwise grow to that offset again, and take the lost batches for its own.
#[test]
fn the_snapshot_of_lost_batches_does_not_return_after_a_second_power_failure() {
    let file = |name| Path::new(DIR).join(format!("00000000000000000003.{name}"));
    for seed in 0..20 {
        let disk = FaultDisk::new(seed);
        let mut log = open(&disk, CLEAN);
        put(&mut log, &[1, 2, 3, 4], 1);
        sync(&mut log);
        let lost = Path::new(DIR).join("00000000000000000006.snapshot");
        disk.rename(&file("snapshot"), &lost).unwrap();
        disk.remove(&file("log")).unwrap();
        disk.sync_dir(Path::new(DIR)).unwrap();
        assert_eq!(open(&disk, CRASHED).log_end_offset(), 3);
        disk.crash();
        assert!(disk.remove(&lost).is_err(), "seed {seed}");
    }
}

#[test]
fn the_cleaner_end_outlasts_a_crash_and_every_truncation_that_leaves_records() {
    let disk = FaultDisk::new(1);
    let mut log = open(&disk, CLEAN);
    put(&mut log, &[1, 2, 1, 3], 1);
    compact_from(&mut log, 0);
    disk.crash();
    let mut log = open(&disk, CRASHED);
    assert_eq!((log.cleaner_end(0), log.is_unfinished_copy()), (3, false));
    log.truncate_to(2, at(0)).unwrap();
    assert_eq!((log.cleaner_end(0), log.is_unfinished_copy()), (3, true));
    log.truncate_to(0, at(0)).unwrap();
    disk.crash();
    assert_eq!(open(&disk, CRASHED).cleaner_end(0), 0);
}

#[test]
fn a_log_that_an_earlier_release_has_compacted_gets_one_more_round() {
    let disk = FaultDisk::new(1);
    let reopen = || {
        let mut log = open(&disk, killed_at(0));
        log.set_compacted_end(3);
        log
    };
    let mut log = open(&disk, CLEAN);
    put(&mut log, &[1, 2, 1, 3], 1);
    compact_from(&mut log, 0);
    assert_eq!(reopen().overdue_from(), None);
    disk.remove(&Path::new(DIR).join("drave-cleaner-end")).unwrap();
    let mut log = reopen();
    let first_dirty = log.overdue_from().unwrap();
    compact_from(&mut log, first_dirty);
    assert_eq!((log.overdue_from(), reopen().overdue_from()), (None, None));
    log.set_compacted_end(4);
    assert!(log.overdue_from().is_some(), "it has compacted the log again after a downgrade");
}

#[test]
fn a_finished_copy_of_a_compacted_log_gets_a_round_of_its_own() {
    let mut log = open(&FaultDisk::new(1), CLEAN);
    for offset in [1, 3] {
        assert_eq!(log.overdue_from(), None);
        let mut batch = keyed(offset as u8);
        batch.assign(offset, LeaderEpoch(1));
        log.inherit_purged_end(&batch.to_bytes(), 4).unwrap();
        log.append_as_follower(&batch.to_bytes(), at(0)).unwrap();
    }
    log.seal_copied_batches(at(0)).unwrap();
    let first_dirty = log.overdue_from().unwrap();
    compact_from(&mut log, first_dirty);
    assert_eq!(log.overdue_from(), None);
}
