//! The copy of a record in its dead letter, from which a redrive restores it.
//!
//! The headers of the record follow those of the dead letter. Names that have a meaning in the dead-letter topic get a
//! prefix, so that a producer cannot set them.

use bytes::Bytes;
use common::btree::IntoBTree;
use common::types::{LeaderEpoch, Offset, SharePartitionKey};
use std::collections::BTreeMap;
use storage::batch::{BatchBuilder, BatchCursor, CursorEntry, Record};
use storage::compress::Compression;

/// The prefix of the headers that the broker writes.
pub const OWN: &str = "__dlq.errors.";
/// The name of the header of a dead letter that contains its record.
pub const COPY: &str = "copy";
pub const TIMESTAMP: &str = "timestamp";
const ESCAPE: &[u8] = b"__dlq.original.";
/// The most restored bytes, beside the last record. The dead letters may be compressed.
const RESTORED_BYTES: usize = 1 << 20;

/// The name in a dead letter for a header of its record.
pub fn escaped(name: &[u8]) -> Vec<u8> {
    let is_reserved = name.starts_with(b"__dlq.") || name.starts_with(b"drave.");
    if is_reserved { [ESCAPE, name].concat() } else { name.to_vec() }
}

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
    let originals: BTreeMap<_, _> = wanted.iter().map(|(offset, letter)| (*letter, *offset)).into_btree();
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

/// `None` if the dead letter does not contain this record.
fn original(key: &SharePartitionKey, offset: Offset, letter: &Record<'_>) -> Option<Bytes> {
    let own = |wanted: &str| {
        let is_wanted = |name: &[u8]| name.strip_prefix(OWN.as_bytes()) == Some(wanted.as_bytes());
        std::str::from_utf8(letter.headers.into_iter().find(|(name, _)| is_wanted(name))?.1?).ok()
    };
    // The topic id is that of the cluster in which the record failed, which may be the source of a mirror.
    let is_same = own("group")? == key.group
        && own("partition")?.parse() == Ok(key.partition.partition)
        && own("offset")?.parse() == Ok(offset);
    own(COPY).filter(|_| is_same)?;
    let headers = letter.headers.filter(|(name, _)| !name.starts_with(OWN.as_bytes()));
    let headers: Vec<_> =
        headers.map(|(name, value)| (name.strip_prefix(ESCAPE).unwrap_or(name), value)).collect();
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(own(TIMESTAMP)?.parse().ok()?, letter.key, letter.value, &headers);
    let mut batch = batch.finish().ok()?;
    batch.assign(offset, LeaderEpoch::NONE);
    Some(batch.to_bytes())
}
