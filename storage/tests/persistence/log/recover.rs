//! Recovery of files left by a crash or by another program.

use std::fs;
use std::sync::{Arc, LazyLock};

use storage::disk::fault::FaultDisk;
use storage::log::{LogCheckpoint, LogConfig, LogError, LogWriter};

use super::fixture::*;

/// Twelve batches with one record each, five to a segment. The base offsets are 0, 5 and 10.
fn filled() -> (Fixture, Vec<(i64, i64)>) {
    // Created once and copied, because closing syncs and takes time.
    static FILLED: LazyLock<Fixture> = LazyLock::new(fill);
    let fixture = Fixture::new(FILLED.config.clone());
    fs::create_dir_all(&fixture.dir).unwrap();
    for name in FILLED.names() {
        fs::copy(FILLED.dir.join(&name), fixture.dir.join(&name)).unwrap();
    }
    (fixture, (0..12).map(|n| (n, n)).collect())
}

fn fill() -> Fixture {
    let size = batch(1, 100, 0).size() as u32;
    let config = LogConfig { segment_bytes: 5 * size, index_interval_bytes: 100, ..LogConfig::default() };
    let fixture = Fixture::new(config);
    let mut log = fixture.open(CLEAN);
    for nth in 0..12 {
        append(&mut log, batch(1, 100, nth), 1 + (nth / 4) as i32);
    }
    log.close().unwrap();
    fixture
}

fn segment(fixture: &Fixture, base: i64, kind: &str) -> std::path::PathBuf {
    fixture.dir.join(format!("{base:020}.{kind}"))
}

/// The start after a crash, with unverified data above `recovery_point`.
fn crashed(recovery_point: i64) -> LogCheckpoint {
    LogCheckpoint { recovery_point, ..CRASHED }
}

#[test]
fn corrupt_batches_above_the_recovery_point_are_truncated() {
    let size = batch(1, 100, 0).size() as u64;
    // (segment, byte, recovery point) -> log end
    let cases = [
        ((10, size + 70, 0), 11),     // a record in the last segment
        ((10, 70, 10), 10),           // its first record
        ((10, 8, 10), 10),            // a length
        ((5, 2 * size + 80, 0), 7),   // in the middle: later batches are removed too
        ((5, 2 * size + 80, 10), 12), // below the recovery point nothing is truncated
        ((0, 16, 0), 0),              // the first magic
    ];
    for ((base, at, point), end) in cases {
        let (fixture, all) = filled();
        flip(&segment(&fixture, base, "log"), at);
        let log = fixture.open(crashed(point));
        assert_eq!(log.log_end_offset(), end, "{base} {at} {point}");
        if point == 0 {
            assert_eq!(read_all(&log, 0, 500), all[..end as usize], "{base} {at} {point}");
        }
        let known: Vec<_> = log.epochs().entries().iter().map(|e| e.start_offset).collect();
        assert!(known.iter().all(|start| *start < end), "{known:?}");
    }
}

#[test]
fn a_wrong_epoch_in_the_last_batch_is_damage_even_if_the_recovery_point_is_lost() {
    let (fixture, _) = filled();
    flip(&segment(&fixture, 10, "log"), batch(1, 100, 0).size() as u64 + 14);
    fs::remove_file(segment(&fixture, 10, "index")).unwrap();
    let log = fixture.open(CLEAN);
    assert_eq!((log.view().lost_tail(), log.epochs().latest().unwrap().epoch.0), (Some(11..12), 3));
}

#[test]
fn a_wrong_epoch_in_the_first_batch_of_a_segment_is_damage_above_the_recovery_point() {
    let (fixture, _) = filled();
    flip(&segment(&fixture, 5, "log"), 14);
    let log = fixture.open(LogCheckpoint { written_end: Some(12), ..CRASHED });
    assert_eq!(log.view().damaged_ranges().pop().map(|damaged| damaged.offsets), Some(5..6));
}

#[test]
fn corrupt_batches_below_the_recovery_point_are_reported_not_removed() {
    let size = batch(1, 100, 0).size() as u64;
    // (segment, its index is missing, start)
    let cases = [
        (10, false, crashed(12)),
        (0, true, crashed(12)),
        (0, true, LogCheckpoint { clean: true, ..crashed(12) }),
    ];
    for (base, without_index, start) in cases {
        let (fixture, _) = filled();
        let path = segment(&fixture, base, "log");
        flip(&path, size + 16);
        flip(&path, 16 + if base == 10 { 0 } else { size * 2 });
        if without_index {
            fs::remove_file(segment(&fixture, base, "index")).unwrap();
        }
        let corrupt = fs::read(&path).unwrap();
        let view = fixture.open(start).view();
        let damaged = if base == 10 { 10..12 } else { 1..3 };
        assert_eq!((view.log_end_offset, &view.damaged_ranges()[0].offsets), (12, &damaged));
        assert_eq!(fs::read(&path).unwrap(), corrupt);
    }
}

#[test]
fn after_a_process_crash_only_an_incomplete_last_batch_is_truncated() {
    let size = batch(1, 100, 0).size() as u64;
    let start = LogCheckpoint { written_end: Some(0), ..CRASHED };
    for (base, nth) in [(0, 4), (5, 2), (10, 1)] {
        let (fixture, _) = filled();
        flip(&segment(&fixture, base, "log"), nth as u64 * size + 80);
        let view = fixture.open(start).view();
        assert_eq!(
            (view.log_end_offset, &view.damaged_ranges()[0].offsets),
            (12, &(base + nth..base + nth + 1))
        );
    }
    let (fixture, _) = filled();
    fs::OpenOptions::new()
        .write(true)
        .open(segment(&fixture, 10, "log"))
        .unwrap()
        .set_len(size + 70)
        .unwrap();
    let view = fixture.open(start).view();
    assert_eq!((view.log_end_offset, view.needs_repair()), (11, false));
}

#[test]
fn missing_segments_are_detected_before_the_first_sync() {
    for base in [0, 1, 2] {
        let fixture = Fixture::new(LogConfig { compact: true, ..small() });
        let mut log = fixture.open(CLEAN);
        (0..4).for_each(|nth| _ = append(&mut log, batch(1, 800, nth), 1));
        drop(log);
        fixture.env.files.forget(&fixture.dir);
        fs::remove_file(segment(&fixture, base, "log")).unwrap();
        let view = fixture.open(LogCheckpoint { written_end: Some(0), ..CRASHED }).view();
        assert_eq!((view.log_start_offset, view.log_end_offset), (0, 4));
        assert_eq!(view.damaged_ranges()[0].offsets, base..base + 1);
    }
}

#[test]
fn a_torn_end_is_truncated_before_the_next_append() {
    for torn in [1, 11, 60, 100] {
        let (fixture, all) = filled();
        let path = segment(&fixture, 10, "log");
        let len = fs::metadata(&path).unwrap().len();
        fs::OpenOptions::new().write(true).open(&path).unwrap().set_len(len - torn).unwrap();
        let mut log = fixture.open(crashed(10));
        assert_eq!(read_all(&log, 0, 500), all[..11], "{torn}");
        append(&mut log, batch(1, 100, 0), 9);
        assert_eq!(read_all(&log, 0, 500), all, "{torn}");
        drop(log);
        assert_eq!(read_all(&fixture.open(crashed(0)), 0, 500), all, "{torn}");
    }
}

#[test]
fn a_torn_end_is_truncated_even_after_a_clean_shutdown() {
    for torn in [0, 100] {
        let (fixture, mut all) = filled();
        let path = segment(&fixture, 10, "log");
        let whole = fs::read(&path).unwrap();
        let other = fs::read(segment(&fixture, 5, "log")).unwrap();
        let bytes =
            if torn == 0 { whole[..whole.len() - 1].to_vec() } else { [&whole, &other[..torn]].concat() };
        fs::write(&path, bytes).unwrap();
        let mut log = fixture.open(CLEAN);
        all.truncate(if torn == 0 { 11 } else { 12 });
        let added = append(&mut log, batch(2, 100, 0), 9);
        all.push((added.base_offset, added.last_offset));
        assert_eq!(read_all(&log, 0, 500), all, "{torn}");
    }
}

#[test]
fn indexes_that_do_not_match_the_log_are_rebuilt() {
    let fixture = Fixture::new(LogConfig { index_interval_bytes: 0, ..LogConfig::default() });
    let mut log = fixture.open(CLEAN);
    (0..4).for_each(|nth| _ = append(&mut log, batch(1, 100, nth), 0));
    log.close().unwrap();
    // The second entry has the position of the third.
    let path = segment(&fixture, 0, "index");
    let entries = fs::read(&path).unwrap();
    fs::write(&path, [&entries[..12], &entries[20..24]].concat()).unwrap();
    assert_eq!(read_all(&fixture.open(CLEAN), 0, 10), [(0, 0), (1, 1), (2, 2), (3, 3)]);
}

#[test]
fn batches_with_decreasing_offsets_are_truncated() {
    let fixture = Fixture::new(LogConfig { index_interval_bytes: 1 << 20, ..LogConfig::default() });
    let mut log = fixture.open(CLEAN);
    (0..3).for_each(|nth| _ = append(&mut log, batch(1, 100, nth), 0));
    log.close().unwrap();
    // The CRC does not cover base offsets.
    let path = segment(&fixture, 0, "log");
    let size = batch(1, 100, 0).size() as u64;
    flip(&path, 2 * size);
    let mut log = fixture.open(CRASHED);
    assert_eq!((log.log_end_offset(), fs::metadata(&path).unwrap().len()), (2, 2 * size));
    append(&mut log, batch(1, 10, 0), 0);
    assert_eq!(read_all(&log, 0, 10), [(0, 0), (1, 1), (2, 2)]);
}

#[test]
fn truncated_batches_are_not_restored() {
    // The truncated segment has its old end again, and the segment created by the truncation exists too.
    let (fixture, all) = filled();
    let old = segment(&fixture, 0, "log");
    let new = segment(&fixture, 5, "log");
    fs::write(&old, [fs::read(&old).unwrap(), fs::read(&new).unwrap()].concat()).unwrap();
    assert_eq!(read_all(&fixture.open(crashed(0)), 0, 500), all);
}

#[test]
fn zeros_after_the_last_batch_are_truncated() {
    let (fixture, all) = filled();
    let path = segment(&fixture, 10, "log");
    let len = fs::metadata(&path).unwrap().len();
    fs::OpenOptions::new().write(true).open(&path).unwrap().set_len(len + 5000).unwrap();
    assert_eq!(read_all(&fixture.open(crashed(0)), 0, 500), all);
    assert_eq!(fs::metadata(&path).unwrap().len(), len);
}

#[test]
fn missing_or_corrupt_indexes_are_rebuilt() {
    for start in [CLEAN, crashed(12), crashed(0)] {
        for kind in ["index", "timeindex", "txnindex", "snapshot"] {
            for how in ["missing", "empty", "odd", "garbage"] {
                let (fixture, all) = filled();
                for base in [0, 5, 10] {
                    corrupt_file(&segment(&fixture, base, kind), how);
                }
                let log = fixture.open(start);
                assert_eq!(read_all(&log, 0, 500), all, "{start:?} {kind} {how}");
                for timestamp in 0..12 {
                    let found = log.reader().offset_for_timestamp(timestamp, 12).unwrap();
                    assert_eq!(found.unwrap().offset, timestamp, "{start:?} {kind} {how}");
                }
            }
        }
    }
}

fn corrupt_file(path: &std::path::Path, how: &str) {
    match how {
        "missing" => _ = fs::remove_file(path),
        "empty" => fs::write(path, []).unwrap(),
        "odd" => fs::write(path, [0; 5]).unwrap(),
        _ => fs::write(path, [0xff; 24 * 34]).unwrap(),
    }
}

#[test]
fn records_after_a_gap_are_removed() {
    // The data that a power failure removed, and the expected log end offset for the recovery points 0 and 10.
    for (base, kept, ends) in [(5, Some(0), [5, 12]), (5, None, [5, 12]), (0, Some(0), [0, 12])] {
        for (recovery_point, end) in [0, 10].into_iter().zip(ends) {
            let (fixture, _) = filled();
            match kept {
                Some(len) => fs::write(segment(&fixture, base, "log"), vec![0; len]).unwrap(),
                None => fs::remove_file(segment(&fixture, base, "log")).unwrap(),
            }
            let log = fixture.open(crashed(recovery_point));
            assert_eq!(log.log_end_offset(), end, "{base} {kept:?} {recovery_point}");
        }
    }
}

#[test]
fn empty_segments_of_a_failed_roll_are_ignored() {
    for start in [CLEAN, crashed(0), crashed(12)] {
        let (fixture, all) = filled();
        for base in [2, 11] {
            fs::write(segment(&fixture, base, "log"), []).unwrap();
        }
        let log = fixture.open(start);
        assert_eq!(read_all(&log, 0, 500), all, "{start:?}");
        assert_eq!(fixture.logs().len(), 3, "{start:?}");
    }
}

#[test]
fn leftover_files_are_removed_and_unknown_files_are_kept() {
    let (fixture, all) = filled();
    let leftovers = [
        "00000000000000000003.log.deleted",
        "00000000000000000003.index",
        "00000000000000000005.log.cleaned",
    ];
    let foreign = ["partition.metadata", "00000000000000000007.logs", "notes.log"];
    for name in leftovers.iter().chain(&foreign) {
        fs::write(fixture.dir.join(name), [1, 2, 3]).unwrap();
    }
    let log = fixture.open(CLEAN);
    assert_eq!(read_all(&log, 0, 500), all);
    let names = fixture.names();
    assert!(!names.iter().any(|name| leftovers.contains(&name.as_str())), "{names:?}");
    assert!(foreign.iter().all(|name| names.contains(&name.to_string())), "{names:?}");
}

#[test]
fn a_complete_compaction_replaces_the_original_segments() {
    let (fixture, all) = filled();
    // The compacted form of the first two segments, here with all of their batches.
    let both =
        [fs::read(segment(&fixture, 0, "log")).unwrap(), fs::read(segment(&fixture, 5, "log")).unwrap()]
            .concat();
    fs::write(segment(&fixture, 0, "log.swap"), &both).unwrap();
    let log = fixture.open(CLEAN);
    assert_eq!(read_all(&log, 0, 500), all);
    assert_eq!(fixture.logs(), ["00000000000000000000.log", "00000000000000000010.log"]);
}

#[test]
fn an_incomplete_compaction_is_discarded() {
    let (fixture, all) = filled();
    fs::write(segment(&fixture, 5, "log.swap"), [1; 100]).unwrap();
    fs::write(segment(&fixture, 0, "log.cleaned"), [1; 100]).unwrap();
    assert_eq!(read_all(&fixture.open(CLEAN), 0, 500), all);
}

#[test]
fn the_log_start_offset_applies_after_reopening() {
    let (fixture, all) = filled();
    let log = fixture.open(LogCheckpoint { log_start_offset: 7, ..CLEAN });
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (7, 12));
    assert!(log.reader().read(6, 12, 1, true).is_err());
    assert_eq!(read_all(&log, 7, 500), all[7..]);
    drop(log);
    let beyond = fixture.open(LogCheckpoint { log_start_offset: 20, ..CRASHED });
    assert_eq!((beyond.log_start_offset(), beyond.log_end_offset()), (20, 20));
    assert_eq!(fixture.logs(), ["00000000000000000020.log"]);
}

#[test]
fn old_message_formats_are_refused_and_not_truncated() {
    let fixture = Fixture::new(small());
    fs::create_dir_all(&fixture.dir).unwrap();
    let mut crc = flate2::Crc::new();
    let body = [1u8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 1, b'x'];
    crc.update(&body);
    let mut message = vec![0; 8];
    message.extend_from_slice(&(body.len() as u32 + 4).to_be_bytes());
    message.extend_from_slice(&crc.sum().to_be_bytes());
    message.extend_from_slice(&body);
    let path = segment(&fixture, 0, "log");
    fs::write(&path, &message).unwrap();
    let opened =
        storage::log::LogWriter::open(fixture.env.clone(), fixture.dir.clone(), small(), CRASHED, at(0));
    assert!(matches!(opened, Err(LogError::Unreadable { at: 0, .. })), "{opened:?}");
    assert_eq!(fs::read(&path).unwrap(), message);
}

#[test]
fn leader_epochs_are_restored_from_checkpoint_and_batches() {
    let (fixture, _) = filled();
    let expected = [(1, 0), (2, 4), (3, 8)];
    let stored = [
        "0\n3\n1 0\n2 4\n3 8\n",       // correct
        "0\n1\n1 0\n",                 // written too early
        "0\n3\n1 0\n2 4\n7 11\n",      // from before a truncation
        "0\n4\n1 0\n2 4\n3 8\n4 12\n", // a leader that wrote nothing
    ];
    for text in stored {
        fs::write(fixture.dir.join("leader-epoch-checkpoint"), text).unwrap();
        let log = fixture.open(crashed(3));
        let found: Vec<_> = log.epochs().entries().iter().map(|e| (e.epoch.0, e.start_offset)).collect();
        assert_eq!(found, expected, "{text:?}");
    }
    fs::write(fixture.dir.join("leader-epoch-checkpoint"), "nonsense").unwrap();
    let found: Vec<_> =
        fixture.open(CLEAN).epochs().entries().iter().map(|e| (e.epoch.0, e.start_offset)).collect();
    assert_eq!(found, expected);
}

#[test]
fn recovery_does_not_keep_sealed_segments_open() {
    let disk = FaultDisk::new(1);
    let env = env_on(Arc::new(disk.clone()));
    let open = || LogWriter::open(env.clone(), "/t-0".into(), small(), CRASHED, at(0));
    let mut log = open().unwrap();
    (0..30).for_each(|nth| _ = append(&mut log, batch(1, 800, nth), 1));
    drop(log);
    // The cache holds 8 files, and a rebuild opens 4 at once.
    disk.set_max_open(14);
    assert_eq!(open().unwrap().log_end_offset(), 30);
}

#[test]
fn oversized_snapshots_and_indexes_are_not_read() {
    let (fixture, all) = filled();
    for (base, kind) in [(10, "index"), (10, "timeindex"), (10, "txnindex"), (12, "snapshot")] {
        let path = segment(&fixture, base, kind);
        let file = fs::OpenOptions::new().create(true).truncate(false).write(true).open(&path).unwrap();
        // A multiple of each entry size, without any data.
        file.set_len((8 * 12 * 34) << 30).unwrap();
    }
    assert_eq!(read_all(&fixture.open(CLEAN), 0, 500), all);
}

/// Short-lived producers add up during `producer.id.expiration.ms`.
#[test]
#[ignore = "slow"]
fn a_snapshot_with_millions_of_producers_is_read() {
    let (fixture, _) = filled();
    let mut producers = storage::producers::Producers::default();
    let mut header = from_producer(0, 0, false).header;
    for id in 0..1_500_000 {
        header.producer_id = id;
        producers.apply(&header, None);
    }
    fs::write(segment(&fixture, 12, "snapshot"), producers.encode_snapshot()).unwrap();
    assert_eq!(fixture.open(CLEAN).producers().len(), producers.len());
}

#[test]
fn unneeded_snapshots_are_removed() {
    let (fixture, _) = filled();
    for _ in 0..3 {
        let mut log = fixture.open(CLEAN);
        append(&mut log, batch(1, 10, 0), 3);
        log.close().unwrap();
    }
    drop(fixture.open(CLEAN));
    let names = fixture.names();
    let snapshots: Vec<_> = names.iter().filter_map(|name| name.strip_suffix(".snapshot")).collect();
    assert_eq!(snapshots, ["00000000000000000005", "00000000000000000010", "00000000000000000015"]);
}

/// With a snapshot from before the loss, the next records of its producers would be refused.
#[test]
fn producer_state_is_cleared_if_the_log_ends_below_its_start() {
    let fixture = Fixture::new(LogConfig { segment_bytes: 200, ..LogConfig::default() });
    let mut log = fixture.open(CLEAN);
    for sequence in 0..5 {
        append(&mut log, from_producer(5, sequence, false), 1);
    }
    drop(log);
    let mut log = fixture.open(LogCheckpoint { log_start_offset: 8, ..CRASHED });
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (8, 8));
    append(&mut log, from_producer(5, 8, false), 1);
}
