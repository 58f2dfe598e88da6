//! Producers that have expired do not return from their batches, and all others do.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use storage::batch::{BatchBuilder, Outcome, Prepared, ProducerFields};
use storage::compress::Compression;
use storage::disk::Disk;
use storage::disk::fault::FaultDisk;
use storage::log::{
    CompactionLimits, LogCheckpoint, LogConfig, LogWriter, Offset, OffsetMap, ReplicaCheckpoint,
};
use storage::producers::LONG_LIVED_PRODUCER;

use super::fixture::*;

const FILE: &str = "/t-0/09223372036854775807.expiry.deleted";
/// The timestamps of all records have expired by then.
const NOW: i64 = 1000;

fn config() -> LogConfig {
    LogConfig { producer_id_expiration_ms: 100, retention_ms: None, ..LogConfig::default() }
}

fn open_at(disk: &FaultDisk, start: LogCheckpoint, high_watermark: Offset) -> LogWriter {
    let replica = Some(ReplicaCheckpoint { topic: uuid::Uuid::nil(), partition: 0, high_watermark });
    let env = env_on(Arc::new(disk.clone()));
    LogWriter::open_replica(env, "/t-0".into(), config(), start, replica, at(NOW)).unwrap()
}

fn open(disk: &FaultDisk) -> LogWriter {
    open_at(disk, CRASHED, 0)
}

fn write(log: &mut LogWriter, ids: Range<i64>) {
    ids.for_each(|id| _ = append(log, from_producer(id, 0, false), 1));
}

fn check(log: &mut LogWriter) {
    log.retain(at(NOW), 0).unwrap();
}

fn known(log: &LogWriter) -> Vec<i64> {
    assert_eq!(log.view().producer_count(), log.producers().len());
    log.producers().iter().map(|(id, _)| id).collect()
}

/// A synced log of `count` producers that have expired.
fn after_expiry(disk: &FaultDisk, count: i64) -> LogWriter {
    let mut log = open(disk);
    write(&mut log, 0..count);
    (0..2).for_each(|_| check(&mut log));
    sync(&mut log);
    log
}

/// The peaks at two sizes may differ by the buffer for the batches, but not by a producer's state for each of them.
#[track_caller]
fn assert_bounded(peak: impl Fn(i64) -> isize) {
    let [small, large] = [3_000, 30_000].map(peak);
    assert!(large - small < 27_000 * 20, "{small} and {large} bytes");
}

fn killed(log: LogWriter) -> LogCheckpoint {
    let end = log.log_end_offset();
    LogCheckpoint { recovery_point: end, written_end: Some(end), ..CRASHED }
}

#[test]
fn recovery_takes_no_memory_for_expired_producers() {
    assert_bounded(|count| {
        let disk = FaultDisk::new(1);
        let start = killed(after_expiry(&disk, count));
        ALLOCATOR.peak(|| assert_eq!(known(&open_at(&disk, start, 0)), [0; 0]))
    });
}

#[test]
fn recovery_without_the_file_keeps_only_the_last_writers_of_old_records() {
    assert_bounded(|count| {
        let disk = FaultDisk::new(1);
        let start = killed(after_expiry(&disk, count));
        disk.damage(FILE.as_ref(), |bytes| bytes[3] ^= 1);
        ALLOCATOR.peak(|| {
            let log = open_at(&disk, start, 0);
            assert!((count - 1000..count).all(|id| log.producers().get(id).is_some()));
        })
    });
}

#[test]
fn recovery_takes_no_memory_for_replicated_transactions() {
    let [small, large] = [3_000, 30_000].map(|count| {
        let disk = FaultDisk::new(1);
        let mut log = open(&disk);
        for sequence in 0..count {
            append(&mut log, from_producer(7, sequence, true), 1);
            end_txn(&mut log, 7, Outcome::Commit);
        }
        sync(&mut log);
        let (last, start) = (log.log_end_offset() - 2, killed(log));
        let before = ALLOCATOR.bytes();
        let mut log = open_at(&disk, start, last);
        let bytes = ALLOCATOR.bytes() - before;
        log.on_high_watermark(last);
        assert_eq!(log.producers().first_unstable(), Some(last));
        bytes
    });
    assert!(large - small < 27_000 * 4, "{small} and {large} bytes");
}

#[test]
fn recovery_keeps_all_writers_of_old_records_that_had_not_expired() {
    for expired in [0, 3000] {
        let disk = FaultDisk::new(1);
        let mut log = after_expiry(&disk, expired);
        write(&mut log, 10_000..15_000);
        check(&mut log);
        write(&mut log, 15_000..20_000);
        let before = log.producers().encode_complete_snapshot();
        drop(log);
        let log = open(&disk);
        assert!(known(&log).into_iter().eq(10_000..20_000), "after {expired}");
        assert!(log.producers().encode_complete_snapshot() == before, "after {expired}");
    }
}

#[test]
fn recovery_keeps_open_transactions_and_long_lived_producers() {
    for has_file in [true, false] {
        let disk = FaultDisk::new(1);
        let mut log = open(&disk);
        append(&mut log, from_producer(1, 0, true), 1);
        append(&mut log, from_producer(LONG_LIVED_PRODUCER, 0, false), 1);
        write(&mut log, 10..5000);
        (0..2).for_each(|_| check(&mut log));
        assert_eq!(known(&log), [1, LONG_LIVED_PRODUCER]);
        drop(log);
        if !has_file {
            disk.remove(FILE.as_ref()).unwrap();
        }
        let log = open(&disk);
        assert_eq!(log.producers().first_open(), Some(0));
        assert!(log.producers().get(LONG_LIVED_PRODUCER).is_some() && log.producers().get(10).is_none());
    }
}

#[test]
fn a_truncation_revives_no_producer_and_the_next_writers_survive_a_power_failure() {
    let disk = FaultDisk::new(1);
    let mut log = after_expiry(&disk, 20);
    log.truncate_to(10, at(NOW)).unwrap();
    assert_eq!(known(&log), [0; 0]);
    write(&mut log, 100..102);
    sync(&mut log);
    drop(log);
    disk.crash();
    assert_eq!(known(&open(&disk)), [100, 101]);
}

#[test]
fn writers_at_the_offsets_of_lost_batches_have_not_expired() {
    let disk = FaultDisk::new(1);
    drop(after_expiry(&disk, 20));
    disk.damage("/t-0/00000000000000000000.log".as_ref(), |bytes| bytes.truncate(bytes.len() / 2));
    write(&mut open(&disk), 100..102);
    assert_eq!(known(&open(&disk)), [100, 101]);
}

#[test]
fn compaction_takes_no_memory_for_expired_producers() {
    assert_bounded(|count| {
        let fixture = Fixture::new(config());
        let mut log = fixture.open(CRASHED);
        for id in 0..count {
            append(&mut log, keyed_from_producer(id), 1);
        }
        (0..2).for_each(|_| check(&mut log));
        log.set_config(LogConfig { segment_bytes: 100, ..config() });
        write(&mut log, 0..1);
        log.set_config(config());
        let limits = CompactionLimits { first_dirty: 0, last_stable: count, newest: None };
        let round = log.reader().compactable(limits).unwrap().unwrap();
        // The map is full after the first key, so all batches stay.
        let (rules, mut map) = (log.compaction_rules(at(NOW).wall), OffsetMap::new(0, 0));
        ALLOCATOR.peak(|| drop(round.compact(&rules, &mut map, &mut |_| true).unwrap()))
    });
}

fn keyed_from_producer(id: i64) -> Prepared {
    let producer = ProducerFields { id, epoch: 0, base_sequence: 0 };
    let mut builder = BatchBuilder::new(Compression::NONE).producer(producer);
    builder.push(1, Some(&id.to_be_bytes()), Some(b"v"), &[]);
    builder.finish().unwrap()
}

#[test]
fn a_copy_of_a_history_keeps_only_its_last_producers() {
    let (leader, disk) = (after_expiry(&FaultDisk::new(1), 40_000), FaultDisk::new(2));
    let mut log = open(&disk);
    while let Some(slice) = leader.reader().read(log.log_end_offset(), 40_000, 50_000, true).unwrap().slice {
        log.append_as_follower(&Bytes::from(slice.read().unwrap()), at(NOW)).unwrap();
        log.forget_historic_producers(at(NOW).wall);
        assert!(log.producers().len() <= 12_500);
    }
    let before = known(&log);
    assert!(before.ends_with(&Vec::from_iter(30_000..40_000)));
    drop(log);
    assert!(known(&open(&disk)) == before);
}

#[test]
fn runs_between_the_periodic_ones_expire_no_producer() {
    let mut log = open(&FaultDisk::new(1));
    write(&mut log, 0..1);
    (0..3).for_each(|_| _ = log.remove_due(at(NOW), 0, 0).unwrap());
    assert_eq!(known(&log), [0]);
}
