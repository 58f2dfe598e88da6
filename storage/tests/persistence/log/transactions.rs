//! Open transactions, markers, and the data for read_committed fetches.

use storage::batch::Outcome::{Abort, Commit};
use storage::log::{CompactionLimits, LogConfig, LogWriter, Offset, OffsetMap, ReadBatch, ReadError};

use super::fixture::*;

/// Producers 1 (aborted at 3), 2 (committed at 4), 1 again (aborted at 8), 3 (open from 9).
fn filled(fixture: &Fixture) -> LogWriter {
    let mut log = fixture.open(CLEAN);
    append(&mut log, from_producer(1, 0, true), 1); // 0
    append(&mut log, from_producer(2, 0, true), 1); // 1
    append(&mut log, from_producer(1, 1, true), 1); // 2
    end_txn(&mut log, 1, Abort); // 3
    end_txn(&mut log, 2, Commit); // 4
    append(&mut log, batch(2, 10, 0), 1); // 5, 6
    append(&mut log, from_producer(1, 2, true), 1); // 7
    end_txn(&mut log, 1, Abort); // 8
    append(&mut log, from_producer(3, 0, true), 1); // 9
    log
}

fn check(log: &mut LogWriter) {
    // range -> (producer, first offset, marker)
    let cases = [
        ((0, 10), vec![(1, 0, 3), (1, 7, 8)]),
        ((0, 3), vec![(1, 0, 3)]),
        ((4, 7), vec![]),
        ((4, 8), vec![(1, 7, 8)]),
        ((9, 10), vec![]),
    ];
    for ((from, below), expected) in cases {
        let found = log.reader().aborted_transactions(from, below).unwrap();
        let found: Vec<_> = found.iter().map(|t| (t.producer_id, t.first_offset, t.last_offset)).collect();
        assert_eq!(found, expected, "{from} to {below}");
    }
    for (watermark, unstable) in [(0, 0), (4, 1), (5, 7), (8, 7), (9, 9), (10, 9)] {
        log.on_high_watermark(watermark);
        let seen = log.view().first_unstable_offset;
        // After a restart all ended transactions up to the snapshot count as replicated.
        assert!(seen == Some(unstable) || seen == Some(9), "{watermark}: {seen:?}");
    }
}

#[test]
fn aborted_transactions_are_found_across_segments_and_restarts() {
    for config in [small(), LogConfig { segment_bytes: 200, ..small() }] {
        let fixture = Fixture::new(config);
        let mut log = filled(&fixture);
        check(&mut log);
        drop(log);
        check(&mut fixture.open(CRASHED));
        fixture.open(CRASHED).close().unwrap();
        check(&mut fixture.open(CLEAN));
        assert_eq!(fixture.open(CLEAN).view().log_end_offset, 10);
    }
}

/// Each batch as `first-last`, with `!` if its transaction was aborted.
fn batches(log: &LogWriter, from: Offset, last: Offset, max_bytes: u64) -> String {
    let read = log.reader().read_batches(from, last, Offset::MAX, max_bytes).unwrap();
    let end = read.batches.last().map_or(0, |batch| batch.end);
    assert_eq!(read.slice.map_or(0, |slice| slice.len), end, "the slice ends with the last batch");
    let name = |batch: &ReadBatch| {
        format!("{}-{}{}", batch.first, batch.last, if batch.is_aborted { "!" } else { "" })
    };
    read.batches.iter().map(name).collect::<Vec<_>>().join(" ")
}

#[test]
fn batches_are_read_with_their_offsets_and_the_outcome_of_their_transactions() {
    let fixture = Fixture::new(small());
    let log = filled(&fixture);
    let all = "0-0! 1-1 2-2! 3-3 4-4 5-6 7-7! 8-8 9-9";
    assert_eq!(batches(&log, 0, Offset::MAX, 10_000), all);
    assert_eq!(batches(&log, 6, 7, 10_000), "5-6 7-7!");
    assert_eq!(batches(&log, 2, 5, 10_000), "2-2! 3-3 4-4 5-6");
    assert_eq!(batches(&log, 2, 5, 1), "2-2!", "at least one");
    assert_eq!(batches(&log, 10, 11, 10_000), "");
}

#[test]
fn the_high_watermark_advances_the_last_stable_offset() {
    let fixture = Fixture::new(small());
    let mut log = filled(&fixture);
    for (watermark, unstable) in [(0, 0), (3, 0), (4, 1), (5, 7), (8, 7), (9, 9), (10, 9)] {
        log.on_high_watermark(watermark);
        assert_eq!(log.view().first_unstable_offset, Some(unstable), "{watermark}");
    }
}

#[test]
fn truncating_a_marker_reopens_its_transaction() {
    let fixture = Fixture::new(small());
    let mut log = filled(&fixture);
    log.truncate_to(8, at(0)).unwrap();
    assert_eq!(log.reader().aborted_transactions(0, 8).unwrap().len(), 1);
    log.on_high_watermark(8);
    assert_eq!(log.view().first_unstable_offset, Some(7));
    end_txn(&mut log, 1, Commit);
    log.on_high_watermark(9);
    assert_eq!(log.view().first_unstable_offset, None);
}

#[test]
fn aborted_transactions_below_the_log_start_are_out_of_range() {
    let fixture = Fixture::new(small());
    let mut log = fixture.open(CLEAN);
    append(&mut log, from_producer(7, 0, true), 1);
    end_txn(&mut log, 7, Abort);
    for nth in 0..10 {
        append(&mut log, batch(2, 100, nth), 1);
    }
    let reader = log.reader();
    let data = reader.read(0, 2, 1 << 20, true).unwrap();
    assert_eq!(reader.aborted_transactions(0, 2).unwrap().len(), 1);
    sync(&mut log);
    log.advance_log_start(8).unwrap();
    assert!(log.retain(at(1), log.log_end_offset()).unwrap().segments > 0);
    assert!(data.slice.unwrap().read().is_ok(), "the reader still has the records");
    let found = reader.aborted_transactions(0, 2);
    assert!(matches!(found, Err(ReadError::OutOfRange { .. })), "{found:?}");
}

#[test]
fn a_read_of_older_batches_ends_where_that_of_new_ones_does() {
    let fixture = Fixture::new(small());
    let log = filled(&fixture);
    let ranges = || (0..10).flat_map(|from| (from..11).map(move |last| (from, last)));
    let read_all = || ranges().map(|(from, last)| batches(&log, from, last, 1 << 20)).collect::<Vec<_>>();
    let new = read_all();
    log.reader().age_records();
    assert_eq!(read_all(), new);
}

/// Producer 1 aborts `count` transactions of one batch. Producer 2 aborts one that spans the middle third of them.
fn many_aborts(fixture: &Fixture, count: i32) -> (LogWriter, Vec<(Offset, Offset)>) {
    let (mut log, mut aborted, mut long_from) = (fixture.open(CLEAN), vec![], 0);
    for sequence in 0..count {
        let first = append(&mut log, from_producer(1, sequence, true), 1).base_offset;
        aborted.push((first, end_txn(&mut log, 1, Abort).base_offset));
        if sequence == count / 3 {
            long_from = append(&mut log, from_producer(2, 0, true), 1).base_offset;
        } else if sequence == 2 * count / 3 {
            aborted.push((long_from, end_txn(&mut log, 2, Abort).base_offset));
        }
        log.on_high_watermark(log.log_end_offset());
    }
    (log, aborted)
}

#[test]
fn a_fetch_among_many_aborts_reads_only_its_part_of_the_index() {
    let fixture = Fixture::new(LogConfig { segment_bytes: 300_000, ..LogConfig::default() });
    let (log, aborted) = many_aborts(&fixture, 3500);
    let reader = log.reader();
    assert_eq!(fixture.logs().len(), 2);
    for from in (0..log.log_end_offset()).step_by(37) {
        let below = from + [1, 2, 700][from as usize % 3];
        let found = reader.aborted_transactions(from, below).unwrap();
        let expected = aborted.iter().copied().filter(|(first, last)| *last >= from && *first < below);
        assert!(found.iter().map(|txn| (txn.first_offset, txn.last_offset)).eq(expected), "from {from}");
    }
    // In the sealed segment, and in the active one.
    for from in [1000, 6000] {
        let peak =
            ALLOCATOR.peak(|| assert_eq!(reader.aborted_transactions(from, from + 1).unwrap().len(), 1));
        assert!(peak < 20_000, "{peak} bytes");
    }
    flip(&fixture.dir.join("00000000000000000000.txnindex"), 500 * 34 + 9);
    assert!(matches!(reader.aborted_transactions(1000, 1001), Err(ReadError::Damaged(_))));
}

#[test]
fn the_memory_of_compaction_does_not_grow_with_the_aborts_of_the_log() {
    let [short, long] = [1000, 5000].map(|count| {
        let fixture = Fixture::new(LogConfig { segment_bytes: 60_000, ..LogConfig::default() });
        let (log, _) = many_aborts(&fixture, count);
        let limits = CompactionLimits { first_dirty: 0, last_stable: log.log_end_offset(), newest: None };
        let segments = log.reader().compactable(limits).unwrap().unwrap();
        let (rules, mut map) = (log.compaction_rules(at(0).wall), OffsetMap::new(1 << 10, 1));
        ALLOCATOR.peak(|| drop(segments.compact(&rules, &mut map, &mut |_| true).unwrap()))
    });
    assert!(long - short < 4000 * 32, "{short} and {long} bytes");
}
