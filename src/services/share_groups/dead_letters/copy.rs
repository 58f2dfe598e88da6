//! The copy of a record in its dead letter, from which a redrive restores it.

use bytes::Bytes;
use client::letter_headers::{copied_fields, own_text};
use common::types::{LeaderEpoch, Offset, SharePartitionKey};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use storage::batch::{BatchBuilder, BatchCursor, CursorEntry, Record};
use storage::compress::Compression;

/// The most restored bytes, beside the last record. The dead letters may be compressed.
const RESTORED_BYTES: usize = 1 << 20;

/// A batch for each wanted record, by its offset and that of its dead letter, up to the first one that `letters` lack.
/// `None` if they are damaged.
///
/// Batches from after the leader epoch `epoch` are ignored. A producer can forge all headers, but not the epoch.
pub fn restore(
    key: &SharePartitionKey,
    letters: &Bytes,
    epoch: LeaderEpoch,
    wanted: &[(Offset, Offset)],
) -> Option<Vec<Bytes>> {
    let originals: BTreeMap<_, _> = wanted.iter().map(|(offset, letter)| (*letter, *offset)).collect();
    let (mut restored, mut bytes) = (BTreeMap::new(), 0);
    let first = wanted.first()?.1;
    for entry in BatchCursor::new(letters, 0) {
        let entry = entry.ok()?;
        let is_full = bytes >= RESTORED_BYTES && entry.header().base_offset > first;
        if is_full || entry.header().partition_leader_epoch > epoch {
            break;
        }
        let keep_wanted = |letter: &Record<'_>| {
            if (bytes < RESTORED_BYTES || letter.offset == first)
                && let Some(offset) = originals.get(&letter.offset)
                && let Some(record) = original(key, *offset, letter)
            {
                bytes += record.len();
                restored.insert(*offset, record);
            }
        };
        match entry {
            CursorEntry::Records(batch) => batch.visit(keep_wanted).ok()?,
            // The broker writes dead letters as ordinary records, outside of transactions.
            CursorEntry::Aborted(_) | CursorEntry::Marker(..) | CursorEntry::Control(_) => {}
            // A missing dead letter counts as deleted, so the read must fail instead.
            CursorEntry::Unreadable(_) => return None,
        }
    }
    Some(wanted.iter().map_while(|(offset, _)| restored.remove(offset)).collect())
}

/// The text of a header that the broker writes.
pub fn own_header<'a>(letter: &Record<'a>, wanted: &str) -> Option<&'a str> {
    own_text(letter.headers, wanted)
}

/// The offset of the record that a dead letter names. `None` if it is of another group or partition index.
pub fn named_record(key: &SharePartitionKey, letter: &Record<'_>) -> Option<Offset> {
    // The topic id is that of the cluster in which the record failed, which may be the source of a mirror.
    let is_same = own_header(letter, "group")? == key.group
        && own_header(letter, "partition")?.parse() == Ok(key.partition.partition);
    own_header(letter, "offset").filter(|_| is_same)?.parse().ok()
}

pub(crate) fn record_hash(hasher: &RandomState, record: &Record<'_>) -> u64 {
    hasher.hash_one((record.timestamp, record.key, record.value, Vec::from_iter(record.headers)))
}

/// The [`record_hash`] of the record in a dead letter. `None` if it contains none.
pub(crate) fn content_hash(hasher: &RandomState, letter: &Record<'_>) -> Option<u64> {
    let (timestamp, headers) = copied_fields(letter.headers)?;
    Some(hasher.hash_one((timestamp, letter.key, letter.value, headers)))
}

/// `None` if the dead letter does not contain this record.
fn original(key: &SharePartitionKey, offset: Offset, letter: &Record<'_>) -> Option<Bytes> {
    named_record(key, letter).filter(|named| *named == offset)?;
    let (timestamp, headers) = copied_fields(letter.headers)?;
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(timestamp, letter.key, letter.value, &headers);
    let mut batch = batch.finish().ok()?;
    batch.assign(offset, LeaderEpoch::NONE);
    Some(batch.to_bytes())
}
