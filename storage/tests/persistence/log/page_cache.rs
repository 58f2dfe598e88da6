//! Bytes that leave the page cache are verified again, whichever read brings them back.

use std::sync::Arc;

use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, Open, create_dir_durably};
use storage::log::{LogConfig, LogRead, LogReader, LogWriter, Offset, ReadError};

use super::fixture::*;

const DAMAGED: Offset = 100;
const SEGMENT: &str = "/logs/t-0/00000000000000000000.log";

/// Its sparse index makes each lookup scan the headers from the start.
fn log_of(batches: i64, bytes: usize) -> (FaultDisk, LogWriter) {
    let disk = FaultDisk::new(1);
    create_dir_durably(&disk, "/logs".as_ref()).unwrap();
    let config = LogConfig { index_interval_bytes: 1 << 20, ..LogConfig::default() };
    let env = env_on(Arc::new(disk.clone()));
    let mut log = LogWriter::open(env, "/logs/t-0".into(), config, CLEAN, at(0)).unwrap();
    for timestamp in 0..batches {
        append(&mut log, batch(1, bytes, timestamp), 0);
    }
    disk.cache_reads();
    (disk, log)
}

fn damage(disk: &FaultDisk, position: usize) {
    disk.damage(SEGMENT.as_ref(), |bytes| bytes[position] ^= 1);
}

/// Brings a byte into the page cache without the log's knowledge, as the kernel does.
fn cache(disk: &FaultDisk, position: usize) {
    disk.open(SEGMENT.as_ref(), Open::Read).unwrap().read_exact_at(&mut [0], position as u64).unwrap();
}

fn is_refused(log: &LogWriter, offset: Offset) -> bool {
    matches!(log.reader().read(offset, Offset::MAX, 1, true), Err(ReadError::Damaged(_)))
}

#[test]
fn a_scan_of_headers_does_not_hide_damage() {
    let earlier_reads: [fn(&LogReader); 4] = [
        |_| {},
        |reader| drop(reader.read(DAMAGED + 50, Offset::MAX, 1, true)),
        |reader| drop(reader.read(0, DAMAGED + 50, 1, true)),
        |reader| drop(reader.offset_for_timestamp(DAMAGED + 50, Offset::MAX)),
    ];
    for (nth, earlier_read) in earlier_reads.into_iter().enumerate() {
        for is_aged in [true, false] {
            let (disk, log) = log_of(500, 1000);
            if is_aged {
                log.reader().age_records();
            }
            damage(&disk, DAMAGED as usize * batch(1, 1000, 0).size() + 500);
            earlier_read(&log.reader());
            assert!(is_refused(&log, DAMAGED), "read {nth}, aged: {is_aged}");
        }
    }
}

#[test]
fn a_batch_that_is_evicted_right_after_its_append_is_verified() {
    let (disk, log) = log_of(1, 1000);
    damage(&disk, 500);
    assert!(is_refused(&log, 0));
}

#[test]
fn an_append_to_an_evicted_page_does_not_hide_damage() {
    let (disk, mut log) = log_of(1, 1000);
    let last = batch(1, 1000, 0).size() - 1;
    log.reader().age_records();
    damage(&disk, last);
    append(&mut log, batch(1, 1000, 0), 0);
    cache(&disk, last);
    assert!(is_refused(&log, 0));
}

#[test]
fn a_read_of_a_few_new_batches_verifies_those_that_were_evicted() {
    let disk = FaultDisk::new(1);
    create_dir_durably(&disk, "/logs".as_ref()).unwrap();
    let env = env_on(Arc::new(disk.clone()));
    let mut log = LogWriter::open(env, "/logs/t-0".into(), LogConfig::default(), CLEAN, at(0)).unwrap();
    for _ in 0..2 * DAMAGED {
        append(&mut log, batch(1, 10_000, 0), 0);
    }
    disk.cache_reads();
    damage(&disk, DAMAGED as usize * batch(1, 10_000, 0).size() + 9_000);
    let read = |first: Offset| log.reader().read_batches(first, first + 2, Offset::MAX, 50 << 20);
    assert_eq!(Vec::from_iter(read(10).unwrap().batches.iter().map(|batch| batch.first)), [10, 11, 12]);
    assert!(matches!(read(DAMAGED), Err(ReadError::Damaged(_))));
}

/// Reads the whole log, and returns the share of its bytes that bypassed the page cache, in percent.
fn bypassed_percent(log: &LogWriter, read: impl Fn(&LogReader, Offset) -> Result<LogRead, ReadError>) -> u64 {
    let (mut next, mut bypassed) = (0, 0);
    while next < log.log_end_offset() {
        let found = read(&log.reader(), next).unwrap();
        bypassed += found.slice.unwrap().in_memory().map_or(0, |bytes| bytes.len() as u64);
        next = found.end_offset;
    }
    100 * bypassed / (log.log_end_offset() as u64 * batch(1, 10_000, 0).size() as u64)
}

#[test]
fn only_the_second_consumer_of_a_cold_log_brings_it_into_the_page_cache() {
    let (disk, log) = log_of(100, 10_000);
    log.reader().age_records();
    // The second change undoes the first, and the bytes stay evicted.
    for _ in 0..2 {
        disk.damage(SEGMENT.as_ref(), |bytes| bytes.iter_mut().for_each(|byte| *byte ^= 1));
    }
    let follower = |reader: &LogReader, from| reader.read_for_follower(from, Offset::MAX, 250_000, true);
    let consumer = |reader: &LogReader, from| reader.read(from, Offset::MAX, 250_000, true);
    for _ in 0..2 {
        assert!(bypassed_percent(&log, follower) > 90);
    }
    assert!(bypassed_percent(&log, consumer) > 90);
    assert_eq!(bypassed_percent(&log, consumer), 0);
    assert!(disk.open(SEGMENT.as_ref(), Open::Read).unwrap().is_cached(0, 900_000));
}
