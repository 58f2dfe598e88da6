//! The keys of batches, and batches with only some of their records.

use crate::OffsetRange;
use crate::budget::OrderBudget;
use crate::key_index::HashedKey;
use crate::leader::keyed_reads::{ScannedKeys, budgets};
use crate::leader::rebuilt::{BatchCache, DecodedBatch};
use bytes::Bytes;
use common::types::{LeaderEpoch, Offset};
use std::hash::RandomState;
use std::io::IoSlice;
use std::path::Path;
use storage::batch::{BatchBuilder, RawBatch, records};
use storage::compress::Codec;
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, FileSlice, Open};
use storage::log::BatchRead;

const ALL: OffsetRange = OffsetRange::ALL;

/// Four records, with the keys `a`, none, the empty one and `a`.
fn stored(first: Offset) -> RawBatch {
    compressed(first, Codec::None)
}

fn compressed(first: Offset, codec: Codec) -> RawBatch {
    let mut batch = BatchBuilder::new(codec.into());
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

fn with_only(batch: &RawBatch, offsets: &[Offset]) -> Bytes {
    DecodedBatch::new(batch).with_only(offsets.iter().copied().map(OffsetRange::single)).to_bytes()
}

fn read_of(batches: &[RawBatch]) -> BatchRead {
    let bytes = Vec::from_iter(batches.iter().flat_map(|batch| batch.bytes.to_vec()));
    let file = FaultDisk::new(1).open(Path::new("/log"), Open::Create).unwrap();
    file.write_at(&[IoSlice::new(&bytes)], 0).unwrap();
    BatchRead::of(FileSlice { file, at: 0, len: bytes.len() }, Offset::MAX, &[]).unwrap()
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
    assert!(is_part_of(&with_only(&batch, &[12]), &batch, &[12]));
    assert_eq!(with_only(&batch, &[10, 11, 13]), batch.bytes);
    let damaged = damaged(&batch);
    assert_eq!(with_only(&damaged, &[10]), damaged.bytes);
}

#[test]
fn a_small_part_of_a_compressed_batch_is_rebuilt_even_if_that_is_larger() {
    let batch = compressed(10, Codec::Zstd);
    assert!(is_part_of(&with_only(&batch, &[12]), &batch, &[12]));
    assert_eq!(with_only(&batch, &[11, 12]), batch.bytes);
}

#[test]
fn records_that_compaction_has_removed_from_a_batch_are_found() {
    let compacted = RawBatch::first(&with_only(&stored(10), &[12])).unwrap();
    let lacking = |batch: &RawBatch| [10, 12, 13].map(|offset| DecodedBatch::new(batch).lacks(offset));
    assert_eq!((lacking(&compacted), lacking(&stored(10))), ([true, false, true], [false; 3]));
    assert_eq!(lacking(&damaged(&compacted)), [false; 3], "its records are unknown");
}

#[test]
fn a_batch_is_read_once_for_all_its_parts_unless_compaction_rewrites_it() {
    let mut cache = BatchCache::new(&OrderBudget::new(usize::MAX));
    let read = read_of(&[stored(0), stored(4)]);
    let [fifth, sixth] = [5, 6].map(|offset| [OffsetRange::single(offset)]);
    assert!(is_part_of(&cache.excerpt(&read, &fifth).unwrap(), &stored(4), &[5]));

    let unreadable = BatchRead { slice: read_of(&[]).slice, ..read };
    cache.remove_changed(&unreadable);
    assert!(cache.is_quick(sixth.into_iter()));
    assert!(is_part_of(&cache.excerpt(&unreadable, &sixth).unwrap(), &stored(4), &[6]));

    cache.remove_changed(&read_of(&[RawBatch::first(&with_only(&stored(4), &[7])).unwrap()]));
    assert!(!cache.is_quick(sixth.into_iter()));
}

#[test]
fn a_run_of_records_is_quick_only_if_all_its_batches_are_cached() {
    let mut cache = BatchCache::new(&OrderBudget::new(usize::MAX));
    [0, 4, 12].into_iter().for_each(|first| cache.insert(DecodedBatch::new(&stored(first))));
    let is_quick = |last| cache.is_quick([OffsetRange { first: 2, last }].into_iter());
    assert_eq!([3, 7, 8, 13].map(is_quick), [true, true, false, false]);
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

#[test]
fn the_budgets_follow_a_small_memory_limit() {
    assert_eq!([256 << 20, 4 << 30].map(budgets), [[64 << 20, 32 << 20], [192 << 20, 64 << 20]]);
}
