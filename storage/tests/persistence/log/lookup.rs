//! Lookups by timestamp and by offset.

use storage::batch::{BatchBuilder, Prepared};
use storage::compress::{Codec, Compression};
use storage::epochs::LeaderEpoch;
use storage::log::{LogConfig, Offset, ReadEnd, TimestampedOffset};

use super::fixture::*;

/// A batch with one record for each timestamp.
fn stamped(codec: Codec, timestamps: &[i64]) -> Prepared {
    let mut builder = BatchBuilder::new(Compression { codec, level: None });
    timestamps.iter().for_each(|ts| builder.push(*ts, None, Some(&[7; 40]), &[]));
    builder.finish().unwrap()
}

#[test]
fn lookups_find_the_first_record_at_or_after_a_timestamp() {
    // Deliberately out of order. Record n has the nth timestamp.
    let batches: [&[i64]; 6] = [&[10, 30, 20], &[5], &[30, 31], &[25, 40, 35], &[1], &[40, 39]];
    let all: Vec<i64> = batches.concat();
    let cases =
        [(Codec::None, 10_000, 0), (Codec::Lz4, 250, 0), (Codec::Zstd, 250, 0), (Codec::None, 600, 200)];
    for (codec, segment_bytes, index_interval_bytes) in cases {
        let config = LogConfig { segment_bytes, index_interval_bytes, ..LogConfig::default() };
        let fixture = Fixture::new(config);
        let mut log = fixture.open(CLEAN);
        for batch in batches {
            append(&mut log, stamped(codec, batch), 4);
        }
        for reopened in [false, true] {
            if reopened {
                log.close().unwrap();
                log = fixture.open(CLEAN);
            }
            for start in [0, 2, 7] {
                log.advance_log_start(start.max(log.log_start_offset())).unwrap();
                for timestamp in 0..42 {
                    for below in [0, 3, 8, 12] {
                        let expected =
                            (log.log_start_offset()..below).find(|n| all[*n as usize] >= timestamp);
                        let found = log.reader().offset_for_timestamp(timestamp, below).unwrap();
                        assert_eq!(found.map(|f| f.offset), expected, "{timestamp} {start} {below}");
                    }
                }
                let latest = log.reader().offset_of_max_timestamp(12).unwrap();
                assert_eq!(
                    latest,
                    Some(TimestampedOffset { timestamp: 40, offset: 7, leader_epoch: LeaderEpoch(4) })
                );
            }
        }
    }
}

#[test]
fn timestamp_lookups_in_an_empty_log_find_nothing() {
    let fixture = Fixture::new(small());
    let log = fixture.open(CLEAN);
    assert_eq!(log.reader().offset_for_timestamp(0, 10).unwrap(), None);
    assert_eq!(log.reader().offset_of_max_timestamp(10).unwrap(), None);
}

#[test]
fn lookups_stop_decompressing_at_the_found_record() {
    let fixture = Fixture::new(LogConfig::default());
    let mut log = fixture.open(CLEAN);
    let batch = stamped(Codec::Gzip, &[5; 4000]);
    // Decompressing the whole batch would fail at the checksum of gzip.
    let mut body = batch.body.to_vec();
    body[batch.body.len() - 5] ^= 1;
    append(&mut log, Prepared::sealed(batch.header, body.into()).unwrap(), 4);
    let found = log.reader().offset_for_timestamp(5, 4000).unwrap();
    assert_eq!(found.map(|found| found.offset), Some(0));
}

#[test]
fn reads_report_the_reason_for_their_end() {
    let fixture = Fixture::new(small());
    let mut log = fixture.open(CLEAN);
    while fixture.logs().len() < 3 {
        append(&mut log, batch(1, 100, 1), 0);
    }
    let bases: Vec<Offset> =
        fixture.logs().iter().map(|name| name.trim_end_matches(".log").parse().unwrap()).collect();
    let second = bases[1];
    let last = bases[2];
    let stop = |from, below, max| log.reader().read(from, below, max, false).unwrap().stop;
    for below in [second + 1, Offset::MAX] {
        assert_eq!((stop(0, below, 10_000), stop(0, below, 1)), (ReadEnd::Segment, ReadEnd::Segment));
    }
    assert_eq!((stop(0, second, 10_000), stop(last, Offset::MAX, 10_000)), (ReadEnd::Range, ReadEnd::Range));
    assert_eq!((stop(0, second, 300), stop(0, second, 1)), (ReadEnd::Bytes, ReadEnd::Bytes));
    assert_eq!(stop(log.log_end_offset(), Offset::MAX, 1), ReadEnd::Range);
}
