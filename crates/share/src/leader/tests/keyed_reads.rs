//! The keys of batches, and batches with only some of their records.

use crate::leader::keyed_reads::ScannedKeys;
use crate::leader::rebuilt::{BatchCache, DecodedBatch, with_only_acquired};
use crate::{AcquiredRange, HashedKey, OffsetRange, OrderBudget};
use bytes::Bytes;
use common::types::{LeaderEpoch, Offset};
use std::hash::RandomState;
use std::io::IoSlice;
use std::path::Path;
use storage::batch::{BatchBuilder, RawBatch, records};
use storage::compress::Compression;
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, FileSlice, Open};

const ALL: OffsetRange = OffsetRange { first: 0, last: Offset::MAX };

/// Four records, with the keys `a`, none, the empty one and `a`.
fn stored(first: Offset) -> RawBatch {
    let mut batch = BatchBuilder::new(Compression::NONE);
    for (timestamp, key) in [(90, Some(&b"a"[..])), (20, None), (70, Some(b"")), (40, Some(b"a"))] {
        batch.push(timestamp, key, Some(&[7; 1_000]), &[(b"type", Some(b"mail"))]);
    }
    let mut batch = batch.finish().unwrap();
    batch.assign(first, LeaderEpoch(3));
    RawBatch::first(&batch.to_bytes()).unwrap()
}

fn damaged(batch: &RawBatch) -> RawBatch {
    let mut bytes = batch.bytes.to_vec();
    bytes[500] ^= 1;
    RawBatch::first(&bytes.into()).unwrap()
}

fn is_part_of(rebuilt: &Bytes, whole: &RawBatch, offsets: &[Offset]) -> bool {
    let rebuilt = RawBatch::first(rebuilt).unwrap();
    let [own, all] = [&rebuilt, whole].map(|batch| records(batch, 1 << 20).unwrap());
    let wanted = all.iter().filter(|record| offsets.contains(&record.as_ref().unwrap().offset));
    rebuilt.check_crc().is_ok() && own.iter().eq(wanted)
}

#[test]
fn only_a_null_key_is_no_key_and_a_damaged_batch_may_have_any() {
    let (mut scanned, hasher) = (ScannedKeys::default(), RandomState::new());
    scanned.add(stored(0), ALL, &hasher);
    scanned.add(damaged(&stored(4)), OffsetRange { last: 5, ..ALL }, &hasher);
    let keys = Vec::from_iter(scanned.keys.iter().map(|(_, key)| *key));
    assert_eq!(
        keys,
        [keys[0], HashedKey::NULL, keys[2], keys[0], HashedKey::UNREADABLE, HashedKey::UNREADABLE]
    );
    assert!(![keys[0], HashedKey::NULL].contains(&keys[2]) && scanned.warning.is_some());
}

#[test]
fn a_batch_is_rebuilt_if_that_halves_its_size() {
    let batch = stored(10);
    let decoded = DecodedBatch::new(&batch);
    assert!(is_part_of(&decoded.with_only(|offset| offset == 12), &batch, &[12]));
    assert_eq!(decoded.with_only(|offset| offset != 12), batch.bytes);
    let damaged = damaged(&batch);
    assert_eq!(DecodedBatch::new(&damaged).with_only(|offset| offset == 10), damaged.bytes);
}

#[test]
fn records_that_compaction_has_removed_from_a_batch_are_found() {
    let whole = DecodedBatch::new(&stored(10));
    let compacted = RawBatch::first(&whole.with_only(|offset| offset == 12)).unwrap();
    assert_eq!(DecodedBatch::new(&compacted).removed(&[10, 12, 13]), [10, 13]);
    assert!(whole.removed(&[10, 12, 13]).is_empty());
    assert!(DecodedBatch::new(&damaged(&compacted)).removed(&[10]).is_empty(), "its records are unknown");
}

#[test]
fn batches_without_an_acquired_record_are_left_out() {
    let bytes = [0, 4].map(|first| stored(first).bytes).concat();
    let file = FaultDisk::new(1).open(Path::new("/log"), Open::Create).unwrap();
    file.write_at(&[IoSlice::new(&bytes)], 0).unwrap();
    let acquired = [AcquiredRange { offsets: OffsetRange::single(5), delivery_count: 2 }];
    let rebuilt = with_only_acquired(&FileSlice { file, at: 0, len: bytes.len() }, &acquired).unwrap();
    assert!(is_part_of(&rebuilt, &stored(4), &[5]));
}

#[test]
fn a_cache_keeps_its_highest_batches_within_the_budget() {
    let decoded = |first| DecodedBatch::new(&stored(first));
    let budget = OrderBudget::new(2 * decoded(0).size());
    let [mut cache, mut other] = [(); 2].map(|()| BatchCache::new(&budget));
    [0, 4, 12].into_iter().for_each(|first| cache.insert(decoded(first)));
    assert_eq!([3, 4, 9, 15].map(|offset| cache.get(offset).is_some()), [false, true, false, true]);
    other.insert(decoded(0));
    assert!(other.get(0).is_none());
    cache.remove_below(8);
    other.insert(decoded(0));
    assert!(other.get(0).is_some());
}
