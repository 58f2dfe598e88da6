//! The indexes of the active segment, of which only the newest entries are in memory.

use storage::log::{LogCheckpoint, LogConfig, LogWriter, Offset};

use super::fixture::*;

/// Each batch gets an entry in both indexes, as 4 KiB of records do by default.
fn fixture() -> Fixture {
    Fixture::new(LogConfig { index_interval_bytes: 0, resume_interval_bytes: 10_000, ..LogConfig::default() })
}

fn fill(log: &mut LogWriter, end: Offset) {
    for offset in log.log_end_offset()..end {
        append(log, batch(1, 1, 10 * offset), 0);
    }
}

fn assert_finds_all(log: &LogWriter) {
    let (reader, end) = (log.reader(), log.log_end_offset());
    for offset in (0..end).step_by(7) {
        let found = reader.offset_for_timestamp(10 * offset, end).unwrap();
        assert_eq!(found.map(|found| found.offset), Some(offset));
    }
    assert!(read_all(log, 0, 300).into_iter().map(|(first, _)| first).eq(0..end));
}

#[test]
fn the_heap_takes_less_than_four_bytes_for_each_index_interval() {
    let [small, large] = [1_000, 10_000].map(|batches| {
        let fixture = fixture();
        let mut log = fixture.open(CRASHED);
        fill(&mut log, batches);
        log.close().unwrap();
        drop(log);
        [CLEAN, CRASHED].map(|start| {
            let before = ALLOCATOR.bytes();
            let _log = fixture.open(start);
            ALLOCATOR.bytes() - before
        })
    });
    assert!(small.iter().zip(large).all(|(small, large)| large - small < 4 * 9_000), "{small:?}, {large:?}");
}

#[test]
fn appends_add_less_than_one_byte_to_the_heap_for_each_index_interval() {
    let fixture = fixture();
    let mut log = fixture.open(CRASHED);
    let [small, large] = [1_000, 10_000].map(|batches| {
        fill(&mut log, batches);
        ALLOCATOR.bytes()
    });
    assert!(large - small < 9_000, "{small}, {large}");
}

#[test]
fn lookups_find_evicted_entries_after_a_crash_a_truncation_and_a_restart() {
    let fixture = fixture();
    let mut log = fixture.open(CRASHED);
    for end in [130, 500, 1_000] {
        fill(&mut log, end);
        sync(&mut log);
        assert_finds_all(&log);
    }
    fill(&mut log, 1_200);
    drop(log);
    let mut log = fixture.open(LogCheckpoint { recovery_point: 1_000, ..CRASHED });
    assert_finds_all(&log);
    fill(&mut log, 1_500);
    log.close().unwrap();
    drop(log);
    let mut log = fixture.open(CLEAN);
    assert_finds_all(&log);
    log.truncate_to(700, at(0)).unwrap();
    fill(&mut log, 1_000);
    assert_finds_all(&log);
    assert!(!log.reader().view().needs_repair());
}

#[test]
fn a_damaged_or_deleted_index_file_hides_no_record() {
    for kind in ["index", "timeindex"] {
        for content in [Some(vec![1; 20_000]), Some(vec![]), None] {
            let fixture = fixture();
            let mut log = fixture.open(CRASHED);
            fill(&mut log, 300);
            let path = fixture.dir.join(format!("{:020}.{kind}", 0));
            content
                .map_or_else(|| std::fs::remove_file(&path), |bytes| std::fs::write(&path, bytes))
                .unwrap();
            fixture.env.files.forget(&path);
            assert_finds_all(&log);
            assert!(log.reader().view().needs_repair());
        }
    }
}
