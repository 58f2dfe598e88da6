//! Opens a partition directory that Apache Kafka wrote and closed (see `../golden/README.md`).

use std::fs;
use std::path::{Path, PathBuf};

use storage::log::{LogCheckpoint, LogConfig};
use storage::producers::Producers;

use super::fixture::*;

const END: i64 = 131;

fn golden() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/partition")
}

/// A copy of the directory, with the configuration that it was written with.
fn copied() -> Fixture {
    let fixture = Fixture::new(LogConfig { index_interval_bytes: 200, ..LogConfig::default() });
    fs::create_dir_all(&fixture.dir).unwrap();
    for entry in fs::read_dir(golden()).unwrap() {
        let path = entry.unwrap().path();
        fs::copy(&path, fixture.dir.join(path.file_name().unwrap())).unwrap();
    }
    fixture
}

fn starts() -> [LogCheckpoint; 3] {
    [CLEAN, CRASHED, LogCheckpoint { recovery_point: END, ..CRASHED }]
}

#[test]
fn logs_written_by_kafka_are_readable() {
    for start in starts() {
        let fixture = copied();
        let log = fixture.open(start);
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (0, END), "{start:?}");
        let mut at = 0;
        for (base, last) in read_all(&log, 0, 700) {
            assert_eq!(base, at, "{start:?}");
            at = last + 1;
        }
        assert_eq!(at, END);
        assert_eq!(log.epochs().latest().map(|e| (e.epoch.0, e.start_offset)), Some((0, 0)));
        let open = log.producers().get(5).and_then(|producer| producer.txn_first_offset);
        assert_eq!(open, Some(129), "{start:?}");
        assert!(!log.reader().aborted_transactions(0, END).unwrap().is_empty(), "{start:?}");
    }
}

#[test]
fn closing_a_log_of_kafka_preserves_its_files() {
    for start in starts() {
        let fixture = copied();
        let mut log = fixture.open(start);
        log.close().unwrap();
        for name in fixture.names().into_iter().filter(|name| name != storage::log::SEGMENT_LIST) {
            let mut ours = fs::read(fixture.dir.join(&name)).unwrap();
            if name == "leader-epoch-checkpoint" {
                // Without the checksum.
                ours = [ours.trim_ascii_end(), b"\n"].concat();
            }
            if name.ends_with(".snapshot") {
                // Without the earlier batches, which follow Kafka's entries.
                ours = Producers::decode_snapshot(&ours, END).unwrap().encode_snapshot();
            }
            let theirs = fs::read(golden().join(&name));
            assert_eq!(ours, theirs.unwrap(), "{name} after {start:?}");
        }
    }
}
