//! Recovery from a point within a segment.

use std::fs;

use storage::batch::Outcome::Abort;
use storage::epochs::LeaderEpoch;
use storage::log::{Append, LogCheckpoint, LogConfig, RESUME_POINTS};
use storage::producers::AppendOrigin;
use storage::time::Wall;

use super::fixture::*;

const LOG: &str = "00000000000000000000.log";

/// Twelve offsets with a resume point after every third, each within a transaction that is then aborted.
fn crashed_log() -> Fixture {
    let fixture = Fixture::new(LogConfig { resume_interval_bytes: 1, segment_bytes: 1 << 20, ..small() });
    let mut log = fixture.open(CLEAN);
    for round in 0..4 {
        end_txn(&mut log, 7, Abort);
        append(&mut log, batch(1, 100, [5, 9, 2, 3][round as usize]), 1);
        append(&mut log, from_producer(7, round, true), 1);
        sync(&mut log);
    }
    fixture
}

/// The indexes, the producer snapshot and the epochs that result from a recovery.
fn recovered_files(fixture: &Fixture, recovery_point: i64) -> Vec<(Vec<u8>, String)> {
    let mut log = fixture.open(LogCheckpoint { recovery_point, ..CRASHED });
    // The latest timestamp of a resume point is listed only once it is verified.
    log.view().verify_expired(&LogConfig::default(), Wall::from_unix_ms(i64::MAX));
    log.close().unwrap();
    let names = fixture.names().into_iter().filter(|name| name != RESUME_POINTS);
    names.map(|name| (fs::read(fixture.dir.join(&name)).unwrap(), name)).collect()
}

#[test]
fn a_resumed_recovery_has_the_result_of_a_full_scan() {
    let scanned = recovered_files(&crashed_log(), 0);
    for recovery_point in [2, 3, 7, 12] {
        assert_eq!(recovered_files(&crashed_log(), recovery_point), scanned, "{recovery_point}");
    }
    for damaged_byte in [0, 5, 40, 200, 400] {
        let fixture = crashed_log();
        flip(&fixture.dir.join(RESUME_POINTS), damaged_byte);
        assert_eq!(recovered_files(&fixture, 12), scanned, "{damaged_byte}");
    }
}

#[test]
fn batches_before_the_resume_point_are_verified_by_their_first_read() {
    let fixture = crashed_log();
    flip(&fixture.dir.join(LOG), 70);
    for _crash in 0..2 {
        let log = fixture.open(LogCheckpoint { recovery_point: 10, ..CRASHED });
        assert_eq!((log.log_end_offset(), log.view().needs_repair()), (12, false));
        assert!(log.reader().read(0, 12, 1000, true).is_err());
    }
}

#[test]
fn a_truncation_restores_the_producers_without_the_batches_before_the_resume_point() {
    for end in 6..12 {
        let (resumed, scanned) = (crashed_log(), crashed_log());
        flip(&resumed.dir.join(LOG), 70);
        fs::remove_file(scanned.dir.join(RESUME_POINTS)).unwrap();
        let [resumed, scanned] = [resumed, scanned].map(|fixture| {
            let mut log = fixture.open(LogCheckpoint { recovery_point: 12, ..CRASHED });
            assert_eq!(log.truncate_to(end, at(0)).unwrap(), end);
            assert!(!log.view().needs_repair(), "{end}");
            log.producers().encode_complete_snapshot()
        });
        assert_eq!(resumed, scanned, "{end}");
    }
}

#[test]
fn a_truncation_keeps_the_retries_and_unreplicated_markers_before_the_resume_point() {
    let fixture = Fixture::new(LogConfig { resume_interval_bytes: 1, segment_bytes: 1 << 20, ..small() });
    let mut log = fixture.open(CLEAN);
    append(&mut log, from_producer(8, 0, true), 1);
    end_txn(&mut log, 8, Abort);
    for sequence in 0..5 {
        append(&mut log, from_producer(7, sequence, false), 1);
        sync(&mut log);
    }
    log.truncate_to(6, at(0)).unwrap();
    assert_eq!(log.producers().first_unstable(), Some(0));
    for sequence in 0..5 {
        let mut retry = from_producer(7, sequence, false);
        let result = log.append(&mut retry, AppendOrigin::Client, LeaderEpoch(2), at(0)).unwrap();
        assert_eq!(matches!(result, Append::Duplicate(_)), sequence < 4, "{sequence}");
    }
}

#[test]
fn a_restart_and_a_crash_keep_the_five_batches_of_a_producer() {
    let crashed = LogCheckpoint { recovery_point: 6, ..CRASHED };
    for (segment_bytes, start) in [(1 << 20, CLEAN), (1 << 20, crashed), (200, CLEAN), (200, crashed)] {
        let fixture = Fixture::new(LogConfig { resume_interval_bytes: 1, segment_bytes, ..small() });
        let mut log = fixture.open(CLEAN);
        (0..6).for_each(|sequence| _ = append(&mut log, from_producer(7, sequence, false), 1));
        sync(&mut log);
        if start.clean {
            log.close().unwrap();
        }
        drop(log);
        assert_eq!(known_retries(&fixture.open(start)), [1, 2, 3, 4, 5], "{segment_bytes}, {start:?}");
    }
}

#[test]
fn resume_points_do_not_outlive_their_batches() {
    let truncated = crashed_log();
    truncated.open(LogCheckpoint { recovery_point: 12, ..CRASHED }).truncate_to(0, at(0)).unwrap();
    let torn = crashed_log();
    flip(&torn.dir.join(LOG), 70);
    assert_eq!(torn.open(CRASHED).log_end_offset(), 0);
    for fixture in [truncated, torn] {
        assert!(!fixture.dir.join(RESUME_POINTS).exists());
    }
}
