//! Reads verify large batches without loading them.

use storage::log::{LogCheckpoint, LogConfig, LogWriter, ReadError};

use super::fixture::*;

/// Three batches of `bytes` each, which this process has not verified.
fn reopened(bytes: usize, damage: impl FnOnce(&Fixture)) -> (Fixture, LogWriter) {
    let fixture = Fixture::new(LogConfig::default());
    let mut log = fixture.open(CLEAN);
    (0..3).for_each(|_| _ = append(&mut log, batch(1, bytes, 0), 1));
    log.close().unwrap();
    drop(log);
    damage(&fixture);
    let log = fixture.open(LogCheckpoint { recovery_point: 3, ..CLEAN });
    (fixture, log)
}

#[test]
fn the_memory_of_a_read_does_not_depend_on_the_size_of_the_batch() {
    for bytes in [1_100_000, 11_000_000] {
        let (_fixture, log) = reopened(bytes, |_| {});
        for offset in [1, 0, 2] {
            let peak = ALLOCATOR.peak(|| {
                let read = log.reader().read(offset, 3, 1000, true).unwrap();
                assert_eq!((read.end_offset, read.slice.unwrap().len / bytes), (offset + 1, 1));
            });
            assert!(peak < 300_000, "{peak} bytes for a batch of {bytes}");
        }
    }
}

#[test]
fn a_read_detects_damage_in_any_part_of_a_large_batch() {
    const BYTES: usize = 1_100_000;
    let size = batch(1, BYTES, 0).size() as u64;
    // The base offset, the leader epoch, and two bytes that the CRC covers.
    for at in [7, 15, 100, size - 1] {
        let damage = |fixture: &Fixture| flip(&fixture.dir.join(&fixture.logs()[0]), size + at);
        let (_fixture, log) = reopened(BYTES, damage);
        assert!(matches!(log.reader().read(1, 3, 1000, true), Err(ReadError::Damaged(_))), "byte {at}");
    }
}
