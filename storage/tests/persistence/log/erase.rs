//! Erasure of the deleted records in the first segment.

use bytes::Bytes;
use storage::batch::{BatchBuilder, BatchHeader, Outcome, Prepared, RawBatch, records};
use storage::compress::Codec;
use storage::log::{LogCheckpoint, LogConfig, LogError, LogWriter, SegmentErasure, erase_below};

use super::fixture::{
    CLEAN, CRASHED, Fixture, append, at, batch, end_txn, from_producer, known_retries, read_all, sync,
};

/// Takes all steps before the installation.
fn written(log: &mut LogWriter) -> Result<Option<SegmentErasure>, LogError> {
    let start = log.log_start_offset();
    log.seal_below(start, at(0))?;
    let Some(mut erasure) = log.reader().erase(start, log.config().clone())? else { return Ok(None) };
    while erasure.step()?.is_some() {}
    Ok(Some(erasure))
}

pub fn erase(log: &mut LogWriter) -> Result<(), LogError> {
    if let Some(erasure) = written(log)? {
        assert!(log.install_erasure(&erasure)?);
        erasure.discard();
    }
    Ok(())
}

fn batch_of(codec: Codec, values: &[&str]) -> Prepared {
    let mut builder = BatchBuilder::new(codec.into());
    values.iter().for_each(|value| builder.push(5, None, Some(value.as_bytes()), &[]));
    builder.finish().unwrap()
}

fn has_text(fixture: &Fixture, text: &str) -> bool {
    let read = |name| std::fs::read(fixture.dir.join(name)).unwrap();
    fixture.names().into_iter().any(|name| String::from_utf8_lossy(&read(name)).contains(text))
}

#[test]
fn a_split_batch_keeps_its_later_records_and_the_time_of_its_header() {
    for codec in Codec::ALL {
        let built = batch_of(codec, &["a", "b", "c"]);
        let late = Prepared::sealed(BatchHeader { max_timestamp: 99, ..built.header }, built.body).unwrap();
        let rest = erase_below(RawBatch::first(&late.to_bytes()).unwrap(), 2).unwrap();
        rest.check_crc().unwrap();
        let kept = records(&rest, 1 << 10).unwrap();
        let kept = Vec::from_iter(kept.iter().flatten().map(|it| (it.offset, it.timestamp, it.value)));
        assert_eq!((kept, rest.header.max_timestamp), (vec![(2, 5, Some(&b"c"[..]))], 99));
    }
}

#[test]
fn no_file_keeps_an_erased_record_and_a_new_follower_gets_the_others() {
    let fixture = Fixture::new(LogConfig::default());
    let mut log = fixture.open(CLEAN);
    for values in [["secret", "secret"], ["secret", "kept"], ["kept", "kept"]] {
        append(&mut log, batch_of(Codec::None, &values), 1);
    }
    log.advance_log_start(3).unwrap();
    assert!(log.reader().stores_records_below(3).unwrap());
    erase(&mut log).unwrap();
    assert!(!has_text(&fixture, "secret") && has_text(&fixture, "kept"));
    drop(log);

    let start = LogCheckpoint { log_start_offset: 3, ..CRASHED };
    let log = fixture.open(start);
    assert_eq!([3, 4].map(|offset| log.reader().stores_records_below(offset).unwrap()), [false, true]);
    let fetched = Bytes::from(log.reader().read(3, 6, 1 << 20, true).unwrap().slice.unwrap().read().unwrap());
    let other = Fixture::new(LogConfig::default());
    let mut follower = other.open(start);
    follower.inherit_purged_end(&fetched, 6).unwrap();
    follower.append_as_follower(&fetched, at(0)).unwrap();
    assert_eq!((read_all(&follower, 3, 1 << 20), follower.purged_end()), (vec![(2, 3), (4, 5)], 0));
}

#[test]
fn erased_batches_still_determine_the_producer_state() {
    let fixture = Fixture::new(LogConfig::default());
    let mut log = fixture.open(CLEAN);
    append(&mut log, from_producer(7, 0, true), 1);
    end_txn(&mut log, 7, Outcome::Abort);
    append(&mut log, from_producer(8, 0, true), 1);
    (0..2).for_each(|_| _ = append(&mut log, batch(1, 10, 0), 1));
    let retries = known_retries(&log);
    log.advance_log_start(3).unwrap();
    erase(&mut log).unwrap();
    log.truncate_to(4, at(0)).unwrap();
    assert_eq!((known_retries(&log), log.producers().first_open()), (retries, Some(2)));
}

#[test]
fn an_erasure_does_not_bring_back_truncated_batches() {
    let fixture = Fixture::new(LogConfig::default());
    let mut log = fixture.open(CLEAN);
    (0..3).for_each(|_| _ = append(&mut log, batch(1, 10, 0), 1));
    sync(&mut log);
    log.advance_log_start(1).unwrap();
    let erasure = written(&mut log).unwrap().unwrap();
    log.truncate_to(2, at(0)).unwrap();
    assert!(!log.install_erasure(&erasure).unwrap());
    erasure.discard();
    assert_eq!(read_all(&log, 1, 1 << 20), [(1, 1)]);
    assert!(fixture.names().iter().all(|name| !name.contains("erased")));
}
