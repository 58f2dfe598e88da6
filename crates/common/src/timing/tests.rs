use super::*;
use storage::batch::{BatchBuilder, Prepared, ProducerFields, RawBatch, records};
use storage::compress::Codec;
use storage::validate::ValidationRules;

const RULES: TimingRules = TimingRules { is_schedule: true, has_ttl: true, target: None };

fn batch(headers: &[(&[u8], &str)]) -> Prepared {
    let producer = ProducerFields { id: 7, epoch: 1, base_sequence: 3 };
    let mut batch = BatchBuilder::new(Codec::Lz4.into()).producer(producer).transactional();
    let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, Some(value.as_bytes()))).collect();
    batch.push(1_000, None, Some(b"value"), &headers);
    batch.finish().unwrap()
}

/// The due time and the time to live of a produced record, once it is stored.
fn stored(rules: &TimingRules, headers: &[(&[u8], &str)]) -> Result<(i64, Option<Duration>), String> {
    let mut batch = batch(headers);
    rules.apply(&mut batch, &ValidationRules::default()).map_err(|error| error.to_string())?;
    let records = records(&RawBatch::first(&batch.to_bytes()).unwrap(), 1 << 20).unwrap();
    let record = records.iter().next().unwrap().unwrap();
    Ok((stored_due(record.timestamp, record.headers).unwrap(), stored_ttl(record.headers)))
}

#[test]
fn every_spelling_of_a_duration_is_stored_in_milliseconds() {
    for hour in ["3600000", "3599999.2", "3.6E6", "1h", "0.5h30m0s", "PT1H", "pt1h"] {
        let times = stored(&RULES, &[(DELAY, hour), (TTL, hour)]);
        assert_eq!(times, Ok((3_601_000, Some(Duration::from_hours(1)))), "{hour}");
    }
    for wrong in ["", "-1", "1M", "PT9223372036854775807S"] {
        assert!(stored(&RULES, &[(DELAY, wrong)]).unwrap_err().contains("is not a duration"), "{wrong}");
    }
}

#[test]
fn a_delay_from_a_timestamp_in_seconds_is_refused() {
    let mistake = |timestamp| TimingMistake::of(timestamp, &[(DELAY, Some(b"5000"))]);
    assert_eq!([1_900_000_000, 1_900_000_000_000].map(mistake), [Some(TimingMistake::Seconds), None]);
}

#[test]
fn a_due_time_in_seconds_is_refused() {
    let due = |value: &str| stored(&RULES, &[(DELIVER_AT, value)]).map(|(due, _)| due);
    for seconds in [1_000_000_000, 1_900_000_000, 100_000_000_000] {
        assert!(due(&seconds.to_string()).unwrap_err().contains("probably in seconds"));
        assert_eq!(due(&acceptable_due(seconds).to_string()), Ok(0));
    }
    for ms in [0, 999_999_999, 100_000_000_001] {
        assert_eq!(due(&ms.to_string()), Ok(ms));
    }
}

#[test]
fn instants_are_unambiguous() {
    for time in ["4102444800000", "4102444800000.0", "2100-01-01 02:00:00+02:00", "2099-12-31T23:59:59.9991Z"]
    {
        assert_eq!(text::instant(time), Some(4_102_444_800_000), "{time}");
    }
    for wrong in
        ["", "1h", "9000w", "4102444800.5", "2100-01-01", "2100-01-01T00:00:00", "2100-02-29T00:00:00Z"]
    {
        assert_eq!(text::instant(wrong), None, "{wrong}");
    }
}

#[test]
fn the_last_header_wins() {
    for headers in
        [&[(DELAY, "2s")][..], &[(DELAY, "soon"), (DELAY, "2000")], &[(DELIVER_AT, "5"), (DELAY, "2000")]]
    {
        assert_eq!(stored(&RULES, headers), Ok((3_000, None)));
    }
    assert_eq!(stored(&RULES, &[(DELAY, "1"), (DELIVER_AT, " 5 ")]), Ok((5, None)));
    assert_eq!(stored(&RULES, &[(TTL, "1"), (TTL, "1m")]), Ok((1_000, Some(Duration::from_mins(1)))));
}

#[test]
fn a_rewrite_changes_nothing_but_the_time() {
    let mut produced = batch(&[(b"trace", "1h"), (DELAY, "1h")]);
    assert!(RULES.apply(&mut produced, &ValidationRules::default()).unwrap().adds_records);
    assert_eq!(produced, batch(&[(b"trace", "1h"), (DELAY, "3600000")]));
}

#[test]
fn only_headers_with_a_meaning_in_the_topic_are_checked() {
    let headers = [(TTL, "long")];
    assert!(stored(&RULES, &headers).unwrap_err().starts_with("header drave.ttl.ms='long' is not"));
    let schedule = TimingRules { has_ttl: false, ..RULES };
    assert_eq!(stored(&schedule, &headers), Ok((1_000, None)));
    let target = TargetRules { validation: ValidationRules::default(), has_ttl: true };
    assert!(stored(&TimingRules { target: Some(target), ..schedule }, &headers).is_err());
}

#[test]
fn the_limit_of_a_target_applies_after_compression() {
    let validation = ValidationRules { max_message_bytes: 1_070, ..ValidationRules::default() };
    let target = TargetRules { validation, has_ttl: false };
    let check = |bytes, codec| target.check(None, Some(&vec![0; bytes]), std::iter::empty(), codec);
    assert_eq!(check(1_000, Codec::None), Ok(()));
    assert_eq!(check(1_001, Codec::None), Err(RecordFault::TooLarge { size: 1_071, limit: 1_070 }));
    assert_eq!(check(10_000, Codec::Gzip), Ok(()));
}
