//! The two reads of an ordered group: the keys of the next records, and the records that are heads. Both block.

use super::log::ShareLog;
use super::rebuilt::{BatchCache, DecodedBatch, append, has_holes, offsets_of};
use crate::OffsetRange;
use crate::budget::OrderBudget;
use crate::key_index::HashedKey;
use bytes::Bytes;
use common::types::{ErrorCode, Offset};
use replication::partition::replica::{BatchSelection, Isolation};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use storage::batch::{CursorEntry, Prepared, RawBatch, Record, batches};
use storage::log::ReadBatch;

/// The memory of all indexes, and that of all cached batches. They are apart, so that caches cannot stop a scanner.
const INDEX_BYTES: usize = 192 << 20;
const CACHE_BYTES: usize = 64 << 20;
/// The bytes of one read of the log.
pub const READ_BYTES: usize = 1 << 20;
/// A scan for the next deliveries reads the batches of so many offsets, which then stay in the CPU's cache.
const CACHED_SCAN: Offset = 2_000;
/// The bytes after which a ShareFetch decodes no further batch.
const MAX_DECODED_BYTES: usize = 32 << 20;
/// Heads that are at most so many offsets apart share a read.
const MAX_DISTANCE: Offset = 16;

/// The means that the share groups of a broker have in common.
#[derive(Clone)]
pub(crate) struct OrderResources {
    pub(super) indexes: Arc<OrderBudget>,
    pub(super) caches: Arc<OrderBudget>,
    /// Seeded at random, so that producers cannot make keys collide.
    pub(super) hasher: RandomState,
}

impl Default for OrderResources {
    fn default() -> OrderResources {
        let [indexes, caches] = budgets(config::available_memory()).map(OrderBudget::new);
        OrderResources { indexes, caches, hasher: RandomState::new() }
    }
}

/// The bytes for indexes and for caches on a broker with so much memory.
pub(super) fn budgets(memory: usize) -> [usize; 2] {
    [INDEX_BYTES.min(memory / 4), CACHE_BYTES.min(memory / 8)]
}

/// The keys of consecutive batches.
#[derive(Default)]
pub(crate) struct ScannedKeys {
    pub keys: Vec<(Offset, HashedKey)>,
    /// For the log: why a batch is a barrier.
    pub warning: Option<String>,
}

impl ScannedKeys {
    /// Adds the records of a batch that are among the `wanted` offsets.
    pub fn add(&mut self, batch: RawBatch, wanted: OffsetRange, hasher: &RandomState) {
        let Some(offsets) = offsets_of(&batch).overlap(wanted) else { return };
        let known = self.keys.len();
        let checked = batch.check_crc().map_err(|error| error.to_string());
        let visited = checked.and_then(|()| match CursorEntry::of(batch) {
            CursorEntry::Records(batch) | CursorEntry::Aborted(batch) => {
                let visited = batch.visit_outlines(|record| self.push(record, offsets, hasher));
                visited.map_err(|error| error.to_string())
            }
            // No worker sees them.
            CursorEntry::Marker(..) | CursorEntry::Control(_) | CursorEntry::Unreadable(_) => Ok(()),
        });
        if let Err(error) = visited {
            self.keys.truncate(known);
            self.add_unreadable(offsets, error);
        }
    }

    /// Like [`ScannedKeys::add`], and caches the batch for its deliveries.
    fn add_cached(
        &mut self,
        batch: RawBatch,
        wanted: OffsetRange,
        hasher: &RandomState,
        cache: &mut BatchCache,
    ) {
        let known = self.keys.len();
        let decoded = (!batch.header.attributes.is_control())
            .then(|| DecodedBatch::visiting(&batch, |record| self.push(record, wanted, hasher)));
        match decoded.filter(DecodedBatch::is_readable) {
            Some(decoded) => cache.insert(decoded),
            None => {
                self.keys.truncate(known);
                self.add(batch, wanted, hasher);
            }
        }
    }

    fn push(&mut self, record: &Record<'_>, wanted: OffsetRange, hasher: &RandomState) {
        if (wanted.first..=wanted.last).contains(&record.offset) {
            let key = record.key.map_or(HashedKey::NULL, |key| HashedKey::new(hasher.hash_one(key)));
            self.keys.push((record.offset, key));
        }
    }

    pub(crate) fn add_unreadable(&mut self, offsets: OffsetRange, error: String) {
        self.keys.extend((offsets.first..=offsets.last).map(|offset| (offset, HashedKey::UNREADABLE)));
        self.warning = Some(error);
    }
}

/// The offsets that a scan has covered, the bytes of their batches, and their keys. `None` if the log has no batch.
pub fn read_keys(
    log: &dyn ShareLog,
    wanted: &BatchSelection,
    hasher: &RandomState,
    mut cache: Option<&mut BatchCache>,
) -> Result<Option<(OffsetRange, Bytes, ScannedKeys)>, ErrorCode> {
    let last = if cache.is_some() { wanted.last.min(wanted.first + CACHED_SCAN) } else { wanted.last };
    let (bytes, found) = read(log, &BatchSelection { last, ..*wanted })?;
    let (Some((first, _)), Some((last, _))) = (found.first(), found.last()) else { return Ok(None) };
    // Compaction may have removed more than the wanted offsets.
    let covered = OffsetRange { first: wanted.first, last: last.last.min(wanted.last).max(first.first - 1) };
    let mut scanned = ScannedKeys::default();
    for (listed, batch) in found {
        match &mut cache {
            _ if listed.is_aborted && wanted.isolation == Isolation::ReadCommitted => {}
            Some(cache) => scanned.add_cached(batch, covered, hasher, cache),
            None => scanned.add(batch, covered, hasher),
        }
    }
    Ok(Some((covered, bytes, scanned)))
}

/// The batches for a ShareFetch.
#[derive(Default)]
pub(crate) struct HeadBatches {
    pub bytes: Vec<u8>,
    /// The number of heads, from the first one on, that are in these batches or `missing`.
    pub heads: usize,
    /// Heads that compaction has removed since the scan.
    pub missing: Vec<OffsetRange>,
    decoded_bytes: usize,
    is_full: bool,
}

/// Reads the first heads, as many as `wanted.max_bytes` permits. The offsets of `wanted` are ignored.
pub(crate) fn read_heads(
    log: &dyn ShareLog,
    wanted: &BatchSelection,
    heads: &[Offset],
    cache: &mut BatchCache,
) -> Result<HeadBatches, ErrorCode> {
    let mut found = HeadBatches::default();
    while let Some(&first) = heads.get(found.heads).filter(|_| !found.is_full) {
        let rest = &heads[found.heads..];
        if let Some(batch) = cache.get(first) {
            found.add_decoded(batch, within(rest, batch.offsets()), wanted);
            continue;
        }
        let close = rest.windows(2).take_while(|pair| pair[1] - pair[0] <= MAX_DISTANCE).count();
        match read(log, &BatchSelection { first, last: rest[close], max_bytes: READ_BYTES, ..*wanted }) {
            Ok((_, stored)) if !stored.is_empty() => {
                stored.iter().for_each(|(_, batch)| found.add_stored(batch, heads, wanted, cache));
            }
            // The error recurs when this head is the first one.
            Err(code) if found.heads == 0 => return Err(code),
            Ok(_) | Err(_) => break,
        }
    }
    Ok(found)
}

impl HeadBatches {
    fn add_stored(
        &mut self,
        batch: &RawBatch,
        heads: &[Offset],
        wanted: &BatchSelection,
        cache: &mut BatchCache,
    ) {
        if self.is_full {
            return;
        }
        let offsets = offsets_of(batch);
        while let Some(&head) = heads.get(self.heads).filter(|head| **head < offsets.first) {
            self.missing.push(OffsetRange::single(head));
            self.heads += 1;
        }
        let inside = within(&heads[self.heads..], offsets);
        if inside.len() as i64 == offsets.count() && !has_holes(batch) {
            self.add(&Prepared::from_raw(batch), inside, wanted);
        } else if !inside.is_empty() {
            let decoded = DecodedBatch::new(batch);
            self.add_decoded(&decoded, inside, wanted);
            self.decoded_bytes += decoded.size();
            self.is_full |= self.decoded_bytes >= MAX_DECODED_BYTES;
            cache.insert(decoded);
        }
    }

    /// A removed head must not be acquired: its key would wait for an acknowledgement that librdkafka may not send.
    fn add_decoded(&mut self, batch: &DecodedBatch, heads: &[Offset], wanted: &BatchSelection) {
        let removed = heads.iter().copied().filter(|head| batch.lacks(*head));
        self.missing.extend(removed.map(OffsetRange::single));
        self.add(&batch.with_only(runs(heads)), heads, wanted);
    }

    /// The first batch is taken whatever its size (KIP-74).
    fn add(&mut self, batch: &Prepared, heads: &[Offset], wanted: &BatchSelection) {
        self.is_full = !self.bytes.is_empty() && self.bytes.len() + batch.size() > wanted.max_bytes;
        if !self.is_full {
            append(&mut self.bytes, batch);
            self.heads += heads.len();
        }
    }
}

/// The ranges of consecutive heads.
pub fn runs(heads: &[Offset]) -> impl Iterator<Item = OffsetRange> {
    heads.chunk_by(|a, b| a + 1 == *b).map(|run| OffsetRange { first: run[0], last: run[run.len() - 1] })
}

/// The first heads, up to the end of a batch.
fn within(heads: &[Offset], batch: OffsetRange) -> &[Offset] {
    &heads[..heads.partition_point(|head| *head <= batch.last)]
}

fn read(
    log: &dyn ShareLog,
    wanted: &BatchSelection,
) -> Result<(Bytes, Vec<(ReadBatch, RawBatch)>), ErrorCode> {
    let found = log.read(wanted)?;
    let bytes = found.slice.map(|slice| slice.read()).transpose();
    let bytes = Bytes::from(bytes.map_err(|_| ErrorCode::KafkaStorageError)?.unwrap_or_default());
    let stored: Result<Vec<_>, _> = batches(&bytes).collect();
    let stored = stored.map_err(|_| ErrorCode::CorruptMessage)?;
    Ok((bytes, found.batches.into_iter().zip(stored).collect()))
}
