//! Validation of produced batches: refused, changed and unchanged ones.

use crate::common::{Rec, build, seal};
use bytes::Bytes;
use storage::batch::{BatchError, BatchHeader, RawBatch, RecordError, TimestampType, records};
use storage::compress::{Codec, Compression};
use storage::time::Wall;
use storage::validate::{InvalidRecords, ValidationRules, validate};

const NOW: i64 = 1_700_000_000_000;

fn rec(timestamp: i64, key: Option<&str>) -> Rec {
    let key = key.map(|key| key.as_bytes().to_vec());
    Rec { timestamp, key, value: Some(b"value".to_vec()), ..Rec::default() }
}

fn three(codec: Codec) -> Bytes {
    build(codec, &[rec(NOW, Some("a")), rec(NOW + 9, None), rec(NOW - 5, Some("c"))])
}

fn check(bytes: &Bytes, rules: &ValidationRules) -> Result<Bytes, InvalidRecords> {
    validate(bytes, rules, Wall::from_unix_ms(NOW)).map(|prepared| prepared.to_bytes())
}

/// Changes header fields and sets the correct CRC.
fn with(bytes: &Bytes, change: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let mut header = BatchHeader::parse(bytes).expect("a header");
    change(&mut header);
    seal([&header.encode()[..], &bytes[61..]].concat())
}

#[test]
fn invalid_header_fields_are_refused() {
    let good = three(Codec::None);
    type Change = fn(&mut BatchHeader);
    let cases: [(Change, &str); 10] = [
        (|h| h.base_offset = 1, "base offset"),
        (|h| h.count = 2, "count"),
        (|h| h.count = 0, "count"),
        (|h| (h.count, h.last_offset_delta) = (0, -1), "count"),
        (|h| (h.count, h.last_offset_delta) = (i32::MIN, i32::MAX), "count"),
        (|h| h.last_offset_delta = 5, "count"),
        (|h| h.attributes = h.attributes.with_control(true), "control"),
        (|h| (h.producer_id, h.producer_epoch, h.base_sequence) = (1, 0, -1), "sequence"),
        (|h| (h.producer_id, h.producer_epoch, h.base_sequence) = (1, -1, 0), "sequence"),
        (|h| h.attributes = h.attributes.with_transactional(true), "transactional"),
    ];
    for (nth, (change, what)) in cases.into_iter().enumerate() {
        match check(&with(&good, change), &ValidationRules::default()) {
            Err(InvalidRecords::Header(why)) => assert!(why.contains(what), "case {nth}: {why}"),
            other => panic!("case {nth}: {other:?}"),
        }
    }
}

#[test]
fn records_must_be_exactly_one_batch() {
    let good = three(Codec::None);
    let twice: Bytes = [&good[..], &good[..]].concat().into();
    let trailing: Bytes = [&good[..], &[0]].concat().into();
    for bytes in [Bytes::new(), good.slice(..60), good.slice(..good.len() - 1), twice, trailing] {
        assert_eq!(check(&bytes, &ValidationRules::default()), Err(InvalidRecords::BatchCount));
    }
    let mut old = good.to_vec();
    old[16] = 1;
    assert_eq!(check(&old.into(), &ValidationRules::default()), Err(InvalidRecords::Magic(1)));
}

#[test]
fn corrupt_batches_are_distinguished_from_invalid_ones() {
    let good = three(Codec::None);
    let refused = |bytes: Vec<u8>| check(&bytes.into(), &ValidationRules::default()).expect_err("refused");
    let short = with(&good, |h| h.length = 48);
    assert_eq!(refused(short.to_vec()), InvalidRecords::Corrupt(BatchError::Length(48)));
    for magic in [3, -1] {
        let mut bytes = good.to_vec();
        bytes[16] = magic as u8;
        assert_eq!(refused(bytes), InvalidRecords::Corrupt(BatchError::Magic(magic)));
    }
    // The control bit, the last offset delta, and a record: bytes that the CRC covers, regardless of their meaning.
    for (at, bit) in [(22, 0x20), (26, 4), (70, 1)] {
        let mut bytes = good.to_vec();
        bytes[at] ^= bit;
        let why = refused(bytes);
        assert!(matches!(why, InvalidRecords::Corrupt(BatchError::Crc { .. })), "byte {at}: {why:?}");
    }
}

#[test]
fn record_counts_are_checked_with_every_codec() {
    for codec in Codec::ALL {
        let good = three(codec);
        let counted = |n: i32| with(&good, |h| (h.count, h.last_offset_delta) = (n, n - 1));
        assert_eq!(
            check(&good, &ValidationRules::default()).as_ref(),
            Ok(&good),
            "{codec:?} must be unchanged"
        );
        let more = check(&counted(4), &ValidationRules::default());
        assert_eq!(more, Err(InvalidRecords::Records(RecordError::Short)), "{codec:?}");
        let fewer = check(&counted(2), &ValidationRules::default());
        assert!(
            matches!(fewer, Err(InvalidRecords::Records(RecordError::Trailing(_)))),
            "{codec:?}: {fewer:?}"
        );
    }
}

#[test]
fn the_size_limit_applies_to_the_whole_batch() {
    let good = three(Codec::None);
    let limit = |bytes| ValidationRules { max_message_bytes: bytes, ..ValidationRules::default() };
    assert!(check(&good, &limit(good.len())).is_ok());
    let size = good.len();
    let limit_bytes = good.len() - 1;
    let refused = check(&good, &limit(limit_bytes));
    assert_eq!(refused, Err(InvalidRecords::TooLarge { size, limit: limit_bytes }));
}

#[test]
fn compacted_topics_refuse_records_without_a_key() {
    for codec in Codec::ALL {
        let refused =
            check(&three(codec), &ValidationRules { compacted: true, ..ValidationRules::default() });
        assert_eq!(refused, Err(InvalidRecords::NoKeys { at: vec![1] }), "{codec:?}");
    }
}

#[test]
fn timestamps_must_be_within_the_configured_range() {
    let hour = 3_600_000;
    let bounds = |before, after| ValidationRules {
        before_max_ms: before,
        after_max_ms: after,
        ..ValidationRules::default()
    };
    let cases = [
        (NOW + hour, ValidationRules::default(), true),
        (NOW + hour + 1, ValidationRules::default(), false),
        (0, ValidationRules::default(), true),
        (-1, bounds(0, 0), true), // no timestamp
        (NOW - 10, bounds(10, 0), true),
        (NOW - 11, bounds(10, 0), false),
        (NOW + 1, bounds(10, 0), false),
        (i64::MAX, bounds(i64::MAX, i64::MAX), true),
        (i64::MIN, bounds(10, i64::MAX), false),
    ];
    for (timestamp, rules, accepted) in cases {
        for codec in Codec::ALL {
            let result = check(&build(codec, &[rec(NOW, None), rec(timestamp, None)]), &rules);
            let expected = if accepted { None } else { Some(InvalidRecords::Timestamps { at: vec![1] }) };
            assert_eq!(result.err(), expected, "{timestamp} {codec:?}");
        }
    }
}

#[test]
fn log_append_time_replaces_timestamps_without_changing_records() {
    let rules = ValidationRules {
        timestamp_type: TimestampType::LogAppendTime,
        after_max_ms: 0,
        ..ValidationRules::default()
    };
    for codec in Codec::ALL {
        let stamped = check(&three(codec), &rules).expect("valid");
        let batch = RawBatch::first(&stamped).expect("a batch");
        batch.check_crc().expect("a new CRC");
        assert_eq!(batch.header.attributes.timestamp_type(), TimestampType::LogAppendTime);
        assert_eq!(batch.header.max_timestamp, NOW);
        let open = records(&batch, 1 << 20).expect("records");
        assert!(open.iter().all(|record| record.expect("readable").timestamp == NOW));
        assert_eq!(stamped.slice(61..), three(codec).slice(61..), "the records are the client's own bytes");
    }
}

/// As in Kafka, the stored batch has CreateTime and the timestamp that the producer claimed.
#[test]
fn produced_log_append_time_becomes_create_time() {
    let append_time =
        ValidationRules { timestamp_type: TimestampType::LogAppendTime, ..ValidationRules::default() };
    for codec in Codec::ALL {
        let kept = with(&three(codec), |h| h.max_timestamp = NOW + 1);
        let stamped = with_append_time(codec, NOW + 1);
        assert_eq!(check(&stamped, &ValidationRules::default()), Ok(kept), "{codec:?}");
        for (time, rules) in [
            (-1, ValidationRules::default()),
            (NOW + 3_600_001, ValidationRules::default()),
            (NOW, append_time),
        ] {
            let refused = check(&with_append_time(codec, time), &rules);
            assert_eq!(refused, Err(InvalidRecords::Timestamps { at: vec![0, 1, 2] }), "{codec:?} {time}");
        }
        for to in Codec::ALL.into_iter().filter(|to| *to != codec) {
            let rules = ValidationRules { compression: Some(to.into()), ..ValidationRules::default() };
            let written =
                build(to, &["a", "", "c"].map(|key| rec(NOW + 1, Some(key).filter(|key| !key.is_empty()))));
            assert_eq!(check(&stamped, &rules), Ok(written), "{codec:?} to {to:?}");
        }
    }
}

/// A batch whose producer claims that it was appended at `time`.
fn with_append_time(codec: Codec, time: i64) -> Bytes {
    with(&three(codec), |h| {
        h.attributes = h.attributes.with_timestamp_type(TimestampType::LogAppendTime);
        h.max_timestamp = time;
    })
}

#[test]
fn wrong_max_timestamps_are_corrected() {
    for codec in Codec::ALL {
        let good = three(codec);
        let lying = with(&good, |h| h.max_timestamp = NOW + 1_000_000);
        assert_eq!(check(&lying, &ValidationRules::default()), Ok(good), "{codec:?}");
    }
}

#[test]
fn batches_are_recompressed_with_the_topics_codec() {
    for from in Codec::ALL {
        for to in Codec::ALL {
            let compression = Some(Compression { codec: to, level: Some(1) });
            let recoded = check(&three(from), &ValidationRules { compression, ..ValidationRules::default() })
                .expect("valid");
            let header = BatchHeader::parse(&recoded).expect("a header");
            assert_eq!(header.attributes.codec(), Some(to));
            if to == Codec::None {
                assert_eq!(recoded, three(Codec::None), "from {from:?}");
            }
            if from == to {
                assert_eq!(recoded, three(from), "not compressed again");
            }
        }
    }
}

#[test]
fn wrong_offset_deltas_are_reassigned() {
    // Three equal records, all of them at delta 0.
    let record = &build(Codec::None, &[rec(NOW, Some("k"))])[61..];
    let body = record.repeat(3);
    let right = build(Codec::None, &[rec(NOW, Some("k")), rec(NOW, Some("k")), rec(NOW, Some("k"))]);
    let wrong = seal([&right[..61], &body].concat());
    assert_ne!(wrong, right);
    assert_eq!(check(&wrong, &ValidationRules::default()), Ok(right));
}

#[test]
fn unknown_codecs_are_refused() {
    for id in 5..8 {
        let bytes = with(&three(Codec::None), |h| h.attributes.0 |= id);
        assert_eq!(
            check(&bytes, &ValidationRules::default()),
            Err(InvalidRecords::Records(RecordError::Codec(id)))
        );
    }
}

#[test]
fn the_number_of_reported_records_is_limited() {
    let recs = vec![rec(NOW, None); 3000];
    let refused =
        check(&build(Codec::Zstd, &recs), &ValidationRules { compacted: true, ..ValidationRules::default() });
    assert!(matches!(refused, Err(InvalidRecords::NoKeys { at }) if at.len() == 1000));
}

#[test]
fn a_batch_with_an_expired_record_counts_from_its_arrival() {
    let times = |retention_ms, timestamps: &[i64]| {
        let batch = build(Codec::None, &Vec::from_iter(timestamps.iter().map(|at| rec(*at, None))));
        let rules = ValidationRules { retention_ms, ..ValidationRules::default() };
        let bytes = check(&batch, &rules).expect("a valid batch");
        let stored = RawBatch { header: BatchHeader::parse(&bytes).expect("a header"), bytes };
        stored.check_crc().expect("a correct CRC");
        assert_eq!(stored.bytes[61..], batch[61..], "the records keep their timestamps");
        stored.header.max_timestamp
    };
    assert_eq!(times(Some(1_000), &[NOW / 1_000]), NOW, "seconds");
    assert_eq!(times(Some(1_000), &[NOW - 1_001, NOW - 900]), NOW);
    assert_eq!(times(Some(1_000), &[NOW - 1_001, NOW + 5]), NOW + 5);
    assert_eq!(times(Some(1_000), &[NOW - 1_000, NOW - 900]), NOW - 900);
    assert_eq!(times(Some(1_000), &[-1]), -1);
    assert_eq!(times(None, &[5]), 5);
}
