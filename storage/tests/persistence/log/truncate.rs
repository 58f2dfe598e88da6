//! Truncation of the log, its log start offset, and concurrent readers.

use std::sync::Arc;

use storage::disk::create_dir_durably;
use storage::disk::fault::FaultDisk;
use storage::log::{LogCheckpoint, LogConfig, LogWriter};

use super::fixture::*;

/// Batches of two records, three to a segment. The base offsets are 0, 6 and 12.
fn filled() -> (Fixture, LogWriter) {
    let size = batch(2, 50, 0).size() as u32;
    let fixture =
        Fixture::new(LogConfig { segment_bytes: 3 * size, index_interval_bytes: 0, ..LogConfig::default() });
    let mut log = fixture.open(CLEAN);
    for nth in 0..8 {
        append(&mut log, batch(2, 50, 10 * nth), 1 + nth as i32 / 3);
    }
    (fixture, log)
}

#[test]
fn truncation_removes_exactly_the_batches_above_the_offset() {
    // truncation offset -> (remaining batches, segments)
    let cases = [
        (16, 8, vec![0, 6, 12]),
        (14, 7, vec![0, 6, 12, 14]),
        (13, 6, vec![0, 6, 12]),
        (12, 6, vec![0, 6, 12]),
        (9, 4, vec![0, 6, 8]),
        (6, 3, vec![0, 6]),
        (2, 1, vec![0, 2]),
        (0, 0, vec![0]),
    ];
    for (offset, left, bases) in cases {
        for reopened in [false, true] {
            let (fixture, mut log) = filled();
            if reopened {
                log.close().unwrap();
                log = fixture.open(CLEAN);
            }
            assert_eq!(log.truncate_to(offset, at(0)).unwrap(), 2 * left);
            let expected: Vec<(i64, i64)> = (0..left).map(|n| (2 * n, 2 * n + 1)).collect();
            assert_eq!(log.log_end_offset(), 2 * left, "{offset}");
            assert_eq!(read_all(&log, 0, 1 << 20), expected, "{offset}");
            assert_eq!(
                fixture.logs(),
                bases.iter().map(|b| format!("{b:020}.log")).collect::<Vec<_>>(),
                "{offset}"
            );
            assert!(log.epochs().entries().iter().all(|e| e.start_offset < offset), "{offset}");
            check_after(&fixture, log, &expected);
        }
    }
}

/// Checks that the log accepts appends and is unchanged after reopening.
fn check_after(fixture: &Fixture, mut log: LogWriter, expected: &[(i64, i64)]) {
    let added = append(&mut log, batch(1, 30, 1000), 9);
    let expected: Vec<_> = expected.iter().copied().chain([(added.base_offset, added.last_offset)]).collect();
    assert_eq!(read_all(&log, 0, 200), expected);
    let end = log.log_end_offset();
    drop(log);
    for recovery_point in [0, end - 1, end] {
        let mut log = fixture.open(LogCheckpoint { recovery_point, ..CRASHED });
        assert_eq!(read_all(&log, 0, 200), expected, "{recovery_point}");
        assert_eq!(log.epochs().latest().map(|e| e.epoch.0), Some(9));
        // A higher recovery point requires the epochs in their checkpoint.
        sync(&mut log);
    }
}

#[test]
fn readers_of_truncated_files_never_see_new_batches() {
    let (_fixture, mut log) = filled();
    let reader = log.reader();
    let whole = reader.read(12, 16, 1 << 20, true).unwrap().slice.unwrap();
    let removed = reader.read(6, 12, 1 << 20, true).unwrap().slice.unwrap();
    let before = removed.read().unwrap();
    log.truncate_to(14, at(0)).unwrap();
    append(&mut log, batch(2, 50, 0), 9);
    assert!(whole.read().is_err(), "the truncated batch must be missing, not replaced");
    log.truncate_to(6, at(0)).unwrap();
    append(&mut log, batch(2, 50, 0), 9);
    assert_eq!(removed.read().unwrap(), before);
    assert_eq!(read_all(&log, 0, 1 << 20).len(), 4);
}

#[test]
fn reads_with_an_outdated_view_are_repeated() {
    let (fixture, mut log) = filled();
    let reader = log.reader();
    log.truncate_fully_and_start_at(100, at(0)).unwrap();
    log.take_old_files(at(1_000_000)).unlink().unwrap();
    assert!(reader.read(6, 12, 10, true).is_err());
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (100, 100));
    assert_eq!(fixture.logs(), ["00000000000000000100.log"]);
    append(&mut log, batch(2, 50, 0), 9);
    assert_eq!(read_all(&log, 100, 10), [(100, 101)]);
}

#[test]
fn truncation_restores_the_producer_state_at_the_offset() {
    let (_fixture, mut log) = filled();
    append(&mut log, from_producer(5, 0, false), 3);
    let cut = append(&mut log, from_producer(5, 1, false), 3).base_offset;
    append(&mut log, from_producer(6, 0, true), 3);
    log.truncate_to(cut, at(0)).unwrap();
    assert_eq!(log.producers().get(5).map(|p| p.last_sequence()), Some(0));
    assert!(log.producers().get(6).is_none());
    assert_eq!(log.view().first_unstable_offset, None);
    append(&mut log, from_producer(5, 1, false), 4);
}

/// The removed records may exist in no other log. If producer state survived, a retry would count as a duplicate, and
/// its records would be acknowledged but lost.
#[test]
fn full_truncation_clears_producers_despite_a_power_failure() {
    for seed in 0..8 {
        let done = (0..100).find(|changes| truncates_fully(seed, *changes));
        assert!(done.is_some());
    }
}

/// Truncates the log fully on a disk that loses power after `changes` modifying calls. Returns whether the truncation
/// completed.
fn truncates_fully(seed: u64, changes: u64) -> bool {
    let disk = FaultDisk::new(seed);
    create_dir_durably(&disk, "/logs".as_ref()).unwrap();
    let config = LogConfig { segment_bytes: 200, ..LogConfig::default() };
    let open = |start| {
        let env = env_on(Arc::new(disk.clone()));
        LogWriter::open(env, "/logs/t-0".into(), config.clone(), start, at(0)).unwrap()
    };
    let mut log = open(CLEAN);
    for sequence in 0..5 {
        append(&mut log, from_producer(5, sequence, false), 3);
    }
    log.close().unwrap();
    disk.power_off_after(changes);
    let done = log.truncate_fully_and_start_at(100, at(0)).is_ok();
    assert!(!done || log.producers().is_empty() && log.epochs().latest().is_none());
    drop(log);
    disk.crash();
    let log = open(CRASHED);
    let has_records = (1..100).contains(&log.log_end_offset());
    assert_eq!(log.producers().is_empty(), !has_records, "after {changes} changes, seed {seed}");
    done
}

#[test]
fn records_below_the_log_start_offset_are_not_readable() {
    let (_fixture, mut log) = filled();
    log.advance_log_start(7).unwrap();
    log.advance_log_start(3).unwrap();
    assert_eq!(log.log_start_offset(), 7);
    assert!(log.reader().read(6, 16, 10, true).is_err());
    // Reads return the whole batch, and the client skips the records below the start.
    assert_eq!(read_all(&log, 7, 1 << 20)[0], (6, 7));
    assert_eq!(log.epochs().earliest().map(|e| (e.epoch.0, e.start_offset)), Some((2, 6)));
    assert!(log.advance_log_start(17).is_err());
}

#[test]
fn followers_accept_a_log_start_offset_within_a_batch() {
    let (_leader, leader) = filled();
    let sent = bytes::Bytes::from(
        leader.reader().read(6, 12, 1 << 20, true).unwrap().slice.unwrap().read().unwrap(),
    );
    let fixture = Fixture::new(LogConfig::default());
    let mut log = fixture.open(CLEAN);
    log.truncate_fully_and_start_at(7, at(0)).unwrap();
    log.append_as_follower(&sent, at(0)).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (7, 12));
    assert_eq!(read_all(&log, 7, 1 << 20), [(6, 7), (8, 9), (10, 11)]);
    assert!(log.append_as_follower(&sent, at(0)).is_err());
    log.close().unwrap();
    let log = fixture.open(LogCheckpoint { log_start_offset: 7, ..CLEAN });
    assert_eq!(read_all(&log, 7, 1 << 20), [(6, 7), (8, 9), (10, 11)]);
}

#[test]
fn an_emptied_log_does_not_miss_a_segment_that_was_truncated_before_a_crash() {
    let fixture = Fixture::new(small());
    let mut log = fixture.open(CLEAN);
    (0..20).for_each(|_| _ = append(&mut log, batch(1, 90, 0), 1));
    sync(&mut log);
    // No sync follows, so the segment list keeps the segment at 12.
    log.truncate_to(6, at(0)).unwrap();
    let mut log = fixture.open(CRASHED);
    log.truncate_fully_and_start_at(40, at(0)).unwrap();

    let log = fixture.open(CRASHED);
    assert_eq!((log.log_start_offset(), log.view().damaged_ranges()), (40, vec![]));
}

#[test]
fn a_log_that_recovery_has_emptied_does_not_miss_its_former_first_segment() {
    let fixture = Fixture::new(small());
    let start = LogCheckpoint { log_start_offset: 3, ..CRASHED };
    let mut log = fixture.open(CLEAN);
    for _ in 0..2 {
        (0..20).for_each(|_| _ = append(&mut log, batch(1, 90, 0), 1));
        // A power failure empties the first segment. The segment list keeps the one at 0 both times.
        std::fs::write(fixture.dir.join(&fixture.logs()[0]), []).unwrap();
        log = fixture.open(start);
        assert_eq!((log.log_end_offset(), log.view().damaged_ranges()), (3, vec![]));
    }
}
