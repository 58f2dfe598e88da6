//! Bytes that leave the page cache are verified again, whichever read brings them back.

use std::sync::Arc;

use storage::disk::create_dir_durably;
use storage::disk::fault::FaultDisk;
use storage::log::{LogConfig, LogReader, LogWriter, Offset, ReadError};

use super::fixture::*;

const DAMAGED: Offset = 100;

/// Its sparse index makes each lookup scan the headers from the start.
fn damaged_log() -> LogWriter {
    let disk = FaultDisk::new(1);
    create_dir_durably(&disk, "/logs".as_ref()).unwrap();
    let config = LogConfig { index_interval_bytes: 1 << 20, ..LogConfig::default() };
    let env = env_on(Arc::new(disk.clone()));
    let mut log = LogWriter::open(env, "/logs/t-0".into(), config, CLEAN, at(0)).unwrap();
    for timestamp in 0..500 {
        append(&mut log, batch(1, 1000, timestamp), 0);
    }
    log.reader().age_records();
    let position = DAMAGED as usize * batch(1, 1000, 0).size() + 500;
    disk.damage("/logs/t-0/00000000000000000000.log".as_ref(), |bytes| bytes[position] ^= 1);
    disk.cache_reads();
    log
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
        let log = damaged_log();
        earlier_read(&log.reader());
        let read = log.reader().read(DAMAGED, Offset::MAX, 1, true);
        assert!(matches!(read, Err(ReadError::Damaged(_))), "{nth}: {read:?}");
    }
}
