//! The cursor tells the kinds of batches apart, and makes progress whatever it is given.

use crate::common::{ALLOCATOR, Rec, build, codec, recs};
use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use storage::batch::{
    BatchBuilder, BatchCursor, BatchHeader, CursorEntry, CursorError, EndTxn, HEADER_LEN, Outcome,
};
use storage::compress::{Codec, Compression};
use storage::epochs::LeaderEpoch;

fn marker() -> Vec<u8> {
    let marker = EndTxn { outcome: Outcome::Abort, coordinator_epoch: LeaderEpoch(0) };
    marker.batch(7, 0, 0).expect("a batch").to_bytes().into()
}

/// The batches begin at offsets 0, 100, 200 and so on.
fn log(batches: &[&[u8]]) -> Vec<u8> {
    batches
        .iter()
        .zip(0_i64..)
        .flat_map(|(batch, nth)| [&(100 * nth).to_be_bytes(), &batch[8..]].concat())
        .collect()
}

/// The kind of an entry, once its records were visited.
fn kind(entry: CursorEntry) -> &'static str {
    let (kind, batch) = match entry {
        CursorEntry::Records(batch) => ("records", batch),
        CursorEntry::Aborted(batch) => ("aborted", batch),
        CursorEntry::Control(batch) => ("control", batch),
        CursorEntry::Marker(..) => return "marker",
        CursorEntry::Unreadable(_) => return "unreadable",
    };
    batch.visit(|_| ()).and(batch.visit_outlines(|_| ())).map_or("malformed", |()| kind)
}

#[test]
fn the_cursor_continues_after_each_kind_of_batch() {
    let data = build(Codec::None, &[Rec::default()]);
    let emptied = BatchBuilder::new(Compression::NONE).transactional().control();
    let header = BatchHeader::parse(&marker()).unwrap();
    let emptied = emptied.finish_as(&header).unwrap().to_bytes();
    // The length of the first record is -1.
    let damaged = |batch: &[u8]| [&batch[..HEADER_LEN], &[1], &batch[HEADER_LEN + 1..]].concat();
    let log = log(&[&damaged(&data), &damaged(&marker()), &data, &marker(), &emptied, &data]);
    let mut cursor = BatchCursor::new(&log.into(), 0).with_aborted(vec![200]);
    let kinds = Vec::from_iter(cursor.by_ref().map(|entry| kind(entry.unwrap())));
    assert_eq!(kinds, ["malformed", "unreadable", "aborted", "marker", "control", "records"]);
    assert_eq!(cursor.position(), 501);
}

#[test]
fn a_batch_that_does_not_advance_the_cursor_ends_it() {
    let mut cursor = BatchCursor::new(&log(&[&marker(), &marker()]).into(), 1);
    assert_eq!(cursor.next().unwrap().unwrap_err(), CursorError::Offsets { position: 1, first: 0, last: 0 });
    assert!(cursor.next().is_none());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn a_damaged_log_is_read_with_progress_in_bounded_memory(
        codec in codec(),
        recs in recs(),
        damage in vec(any::<(Index, u8, bool)>(), 0..6),
        cut in any::<Option<Index>>(),
    ) {
        let mut log = log(&[&marker(), &build(codec, &recs), &marker()]);
        for (place, byte, is_in_headers) in damage {
            let len = if is_in_headers { marker().len() + HEADER_LEN } else { log.len() };
            log[place.index(len)] = byte;
        }
        log.truncate(cut.map_or(log.len(), |cut| cut.index(log.len())));
        let log = Bytes::from(log);
        let largest = ALLOCATOR.largest_allocation(|| {
            let (mut cursor, mut position, mut read) = (BatchCursor::new(&log, 0), 0, 0);
            while let Some(entry) = cursor.next() {
                let Ok(entry) = entry else { return assert!(cursor.next().is_none()) };
                assert!(cursor.position() > position);
                (position, read) = (cursor.position(), read + entry.header().size());
                kind(entry);
            }
            assert_eq!(read, log.len(), "bytes were skipped without an error");
        });
        prop_assert!(largest <= 16 << 20, "{largest} bytes");
    }
}
