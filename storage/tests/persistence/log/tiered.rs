//! Logs whose first records are only in object storage.

use std::sync::Arc;

use storage::disk::fault::FaultDisk;
use storage::epochs::LeaderEpoch;
use storage::log::{LogCheckpoint, LogConfig, LogError, LogWriter, ReadError, RemoteStart};

use super::fixture::*;

fn open(disk: &FaultDisk, start: LogCheckpoint) -> LogWriter {
    let config = LogConfig { is_tiered: true, segment_bytes: 100, retention_bytes: Some(1), ..small() };
    LogWriter::open(env_on(Arc::new(disk.clone())), "/t-0".into(), config, start, at(0)).unwrap()
}

/// Six durable segments of one record, each in its own epoch. The first `uploaded` ones are removed.
fn tiered(disk: &FaultDisk, uploaded: i64) -> LogWriter {
    let mut log = open(disk, CRASHED);
    (0..6).for_each(|nth| _ = append(&mut log, from_producer(7, nth, false), nth));
    sync(&mut log);
    log.retain_uploaded(at(0), 6, uploaded).unwrap();
    sync(&mut log);
    log
}

fn offsets(log: &LogWriter) -> [i64; 3] {
    [log.log_start_offset(), log.local_log_start_offset(), log.log_end_offset()]
}

/// Cuts the power at each step of `change`. Epochs and producer state must always fit the end of the log.
fn with_power_failures(
    uploaded: i64,
    change: impl Fn(&mut LogWriter) -> Result<(), LogError>,
    is_valid: impl Fn([i64; 3]) -> bool,
) {
    for seed in 0..10 {
        for steps in 0.. {
            let disk = FaultDisk::new(seed * 1000 + steps);
            let mut log = tiered(&disk, uploaded);
            disk.power_off_after(steps);
            let done = change(&mut log).ok().map(|()| offsets(&log));
            drop(log);
            disk.crash();
            let log = open(&disk, CRASHED);
            let found @ [_, _, end] = offsets(&log);
            let case = format!("seed {seed}, {steps} steps: {found:?}");
            assert!(is_valid(found) && done.is_none_or(|done| done == found), "{case}");
            let last = (end > 0).then_some(end as i32 - 1);
            assert_eq!(log.epochs().epoch_at(end - 1), last.map(LeaderEpoch), "{case}");
            assert_eq!(log.producers().get(7).map(|producer| producer.last_sequence()), last, "{case}");
            if done.is_some() {
                break;
            }
        }
    }
}

#[test]
fn local_retention_removes_only_uploaded_segments_and_keeps_the_log_start() {
    let disk = FaultDisk::new(1);
    drop(tiered(&disk, 3));
    disk.crash();
    let mut log = open(&disk, LogCheckpoint { recovery_point: 6, ..CRASHED });
    assert_eq!((offsets(&log), log.epochs().epoch_at(0)), ([0, 3, 6], Some(LeaderEpoch(0))));
    assert!(!log.view().needs_repair());
    assert!(matches!(log.reader().read(2, 6, 100, true), Err(ReadError::NotLocal { local_start: 3 })));

    log.set_config(small());
    assert!(matches!(log.reader().read(2, 6, 100, true), Err(ReadError::OutOfRange { start: 3, .. })));
}

#[test]
fn deleted_records_leave_the_disk_without_an_upload() {
    let mut log = tiered(&FaultDisk::new(1), 0);
    log.advance_log_start(4).unwrap();
    assert_eq!(log.retain(at(0), 6).unwrap().segments, 4);
}

#[test]
fn an_expired_active_segment_is_sealed_for_its_upload() {
    let mut log = tiered(&FaultDisk::new(1), 5);
    let later = at(i64::from(i32::MAX));
    log.retain_uploaded(later, 6, 6).unwrap();
    assert_eq!(log.view().sealed_segments().pop(), Some(5..6));
    assert!(log.retain_uploaded(later, 6, 6).unwrap().awaits_sync);
    sync(&mut log);
    log.retain_uploaded(later, 6, 6).unwrap();
    assert_eq!(offsets(&log), [0, 6, 6]);
}

#[test]
fn a_truncation_of_all_local_records_never_loses_the_remote_ones() {
    with_power_failures(
        3,
        |log| log.truncate_to(3, at(0)).map(drop),
        |[start, local, _]| (start, local) == (0, 3),
    );
}

#[test]
fn a_truncation_among_remote_records_restarts_the_log() {
    assert_eq!(tiered(&FaultDisk::new(1), 3).truncate_to(2, at(0)).unwrap(), 0);
}

#[test]
fn a_follower_skips_remote_records_with_their_state_or_not_at_all() {
    let mut leader = tiered(&FaultDisk::new(1), 0);
    (6..9).for_each(|nth| _ = append(&mut leader, from_producer(7, nth, false), nth));
    let producers = leader.reader().producers_at(8).unwrap();
    let start = RemoteStart { log_start_offset: 0, producers, epochs: leader.epochs().clone() };
    let is_valid = |found: [i64; 3]| found == [0, 8, 8] || matches!(found, [0, 0, ..=6]);
    with_power_failures(0, |log| log.restart_after_remote(&start, at(0)), is_valid);
}

#[test]
fn the_remote_copy_replaces_a_damaged_segment_regardless_of_its_age() {
    let fixture = Fixture::new(LogConfig { is_tiered: true, segment_bytes: 100, ..small() });
    let mut log = fixture.open(CRASHED);
    (0..4).for_each(|nth| _ = append(&mut log, from_producer(7, nth, false), 0));
    sync(&mut log);
    flip(&fixture.dir.join(&fixture.logs()[1]), 65);
    let mut check = log.reader().check(0);
    while check.step().unwrap().is_some() {}
    assert_eq!((log.retain_uploaded(at(0), 4, 1).unwrap().segments, log.view().needs_repair()), (0, true));
    log.retain_uploaded(at(0), 4, 3).unwrap();
    assert_eq!((offsets(&log), log.view().needs_repair()), ([0, 2, 4], false));
}

#[test]
fn segments_that_may_lack_tombstones_leave_the_disk_together() {
    let mut log = tiered(&FaultDisk::new(1), 0);
    log.set_config(LogConfig { compact: true, ..log.config().clone() });
    log.raise_purged_end(3).unwrap();
    assert_eq!(
        [2, 3, 4].map(|uploaded| log.retain_uploaded(at(0), 6, uploaded).unwrap().segments),
        [0, 3, 1]
    );
}

#[test]
fn remote_records_return_to_the_disk_without_a_gap() {
    let whole = tiered(&FaultDisk::new(1), 0);
    let download = |log: &mut LogWriter| -> Result<(), LogError> {
        let mut rewrite = log.reader().rewrite_remote(log.view(), log.config().clone());
        for offset in 0..3 {
            rewrite.push(&whole.reader().read_stored(offset..offset + 1).unwrap().batches.unwrap()[0])?;
        }
        rewrite.finish()?;
        assert!(log.prepend(&rewrite)? && !log.prepend(&rewrite)?);
        assert_eq!(offsets(log), [0, 0, 6]);
        Ok(())
    };
    with_power_failures(3, download, |found| matches!(found, [0, ..=3, 6]));
}

#[test]
fn future_timestamps_keep_records_but_no_uploaded_copy() {
    for (is_tiered, kept_from) in [(true, 2), (false, 0)] {
        let fixture =
            Fixture::new(LogConfig { is_tiered, segment_bytes: 100, retention_ms: Some(60_000), ..small() });
        let mut log = fixture.open(CRASHED);
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        (0..4).for_each(|_| _ = append(&mut log, batch(1, 10, now + 3_600_000), 0));
        sync(&mut log);
        log.retain_uploaded(at(now + 10_000), 4, 2).unwrap();
        assert_eq!(offsets(&log), [0, 0, 4], "the files are too new");
        log.retain_uploaded(at(now + 600_000), 4, 2).unwrap();
        assert_eq!(offsets(&log), [0, kept_from, 4]);
    }
}
