//! Batches with only some of their records. Members that acquire records a few at a time would otherwise have the
//! stored batch read, decoded and sent again for each poll.

use crate::OffsetRange;
use crate::budget::{OrderBudget, Reservation};
use crate::offsets::overlaps;
use bytes::Bytes;
use common::types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use storage::batch::{BatchHeader, Prepared, RawBatch, Record, records};
use storage::compress::Codec;
use storage::disk::FileSlice;
use storage::log::BatchRead;
use storage::varint::{bytes_of, zigzag};

/// A batch with more uncompressed bytes is sent as it is stored.
const MAX_DECODED_BYTES: usize = 32 << 20;
/// The most cached bytes of one share partition, unless they are a single batch.
const MAX_CACHED_BYTES: usize = 8 << 20;
/// So many cached bytes are copied faster than a thread for blocking work wakes up.
const QUICK_BYTES: usize = 256 << 10;

pub(crate) struct DecodedBatch {
    stored: RawBatch,
    /// `None` if the batch is too large, or damaged: a new CRC would hide that from the client.
    records: Option<IndexedRecords>,
}

struct IndexedRecords {
    data: Bytes,
    /// The offset delta of each record, in ascending order, and its position in `data`.
    positions: Vec<(u32, u32)>,
}

impl IndexedRecords {
    fn of(stored: &RawBatch, mut visit: impl FnMut(&Record<'_>)) -> Option<IndexedRecords> {
        stored.check_crc().ok()?;
        let records = records(stored, MAX_DECODED_BYTES).ok()?;
        let (data, mut positions) = (records.data().clone(), vec![]);
        let mut rest = &data[..];
        for record in &records {
            let record = record.ok()?;
            let delta = u32::try_from(record.offset.wrapping_sub(stored.header.base_offset)).ok()?;
            positions.push((delta, (data.len() - rest.len()) as u32));
            let length = zigzag(i32::BITS, bytes_of(&mut rest)).ok()?;
            rest = rest.get(length as usize..)?;
            visit(&record);
        }
        positions.is_sorted().then_some(IndexedRecords { data, positions })
    }

    /// The numbers of the records at these offsets, in a batch that begins at `base`.
    fn among(&self, base: Offset, offsets: OffsetRange) -> Range<usize> {
        let offset = |(delta, _): &(u32, u32)| base + Offset::from(*delta);
        let count_below = |end: Offset| {
            // Without holes, the number of a record is its offset delta.
            let guess = end.saturating_sub(base).clamp(0, self.positions.len() as Offset) as usize;
            let (below, rest) = self.positions.split_at(guess);
            let is_right = below.last().is_none_or(|it| offset(it) < end)
                && rest.first().is_none_or(|it| offset(it) >= end);
            if is_right { guess } else { self.positions.partition_point(|record| offset(record) < end) }
        };
        count_below(offsets.first)..count_below(offsets.last.saturating_add(1))
    }

    fn bytes(&self, numbers: Range<usize>) -> &[u8] {
        let position = |number: usize| self.positions.get(number).map_or(self.data.len(), |it| it.1 as usize);
        &self.data[position(numbers.start)..position(numbers.end)]
    }
}

impl DecodedBatch {
    pub fn new(stored: &RawBatch) -> DecodedBatch {
        DecodedBatch::visiting(stored, |_| {})
    }

    /// Also calls `visit` with each record, even if the batch then turns out to be unreadable.
    pub(crate) fn visiting(stored: &RawBatch, visit: impl FnMut(&Record<'_>)) -> DecodedBatch {
        // A copy, so that a cached batch does not keep the other batches of its read in memory.
        let stored = RawBatch { header: stored.header, bytes: Bytes::copy_from_slice(&stored.bytes) };
        DecodedBatch { records: IndexedRecords::of(&stored, visit), stored }
    }

    pub fn is_readable(&self) -> bool {
        self.records.is_some()
    }

    pub fn offsets(&self) -> OffsetRange {
        offsets_of(&self.stored)
    }

    pub fn size(&self) -> usize {
        let is_compressed = self.stored.header.attributes.codec() != Some(Codec::None);
        let decoded = self.records.as_ref().map_or(0, |IndexedRecords { data, positions }| {
            size_of_val(&positions[..]) + if is_compressed { data.len() } else { 0 }
        });
        self.stored.bytes.len() + decoded
    }

    /// Whether compaction has removed the record from this batch.
    pub fn lacks(&self, offset: Offset) -> bool {
        let (base, offsets) = (self.stored.header.base_offset, OffsetRange::single(offset));
        has_holes(&self.stored) && self.records.as_ref().is_some_and(|it| it.among(base, offsets).is_empty())
    }

    /// The wanted records, which are in ascending order. The stored batch serves instead if it costs little more to
    /// send and to decode.
    pub(crate) fn with_only(&self, wanted: impl Iterator<Item = OffsetRange>) -> Prepared {
        self.rebuild(wanted).unwrap_or_else(|| Prepared::from_raw(&self.stored))
    }

    /// The records are copied as they are, because the header keeps its base offset and base timestamp.
    fn rebuild(&self, wanted: impl Iterator<Item = OffsetRange>) -> Option<Prepared> {
        let (records, header) = (self.records.as_ref()?, self.stored.header);
        let (mut parts, mut count) = (vec![], 0);
        for numbers in wanted.map(|offsets| records.among(header.base_offset, offsets)) {
            count += numbers.len() as i32;
            parts.push(records.bytes(numbers));
        }
        let size: usize = parts.iter().map(|part| part.len()).sum();
        if count == 0 || 2 * size >= self.stored.bytes.len() && 4 * size >= records.data.len() {
            return None;
        }
        let header = BatchHeader { attributes: header.attributes.with_codec(Codec::None), count, ..header };
        Prepared::sealed(header, parts.concat().into()).ok()
    }
}

pub fn offsets_of(batch: &RawBatch) -> OffsetRange {
    OffsetRange { first: batch.header.base_offset, last: batch.header.last_offset() }
}

pub(crate) fn has_holes(batch: &RawBatch) -> bool {
    i64::from(batch.header.count) < offsets_of(batch).count()
}

pub fn append(bytes: &mut Vec<u8>, batch: &Prepared) {
    bytes.extend_from_slice(&batch.head());
    bytes.extend_from_slice(&batch.body);
}

/// The offsets of each batch of a read, and its position in the slice.
fn places(read: &BatchRead) -> impl Iterator<Item = (OffsetRange, Range<usize>)> {
    read.batches.iter().scan(0, |start, batch| {
        let offsets = OffsetRange { first: batch.first, last: batch.last };
        Some((offsets, std::mem::replace(start, batch.end)..batch.end))
    })
}

/// The batches of one share partition that have more records to deliver.
pub(crate) struct BatchCache {
    by_last_offset: BTreeMap<Offset, DecodedBatch>,
    memory: Reservation,
}

impl BatchCache {
    pub fn new(budget: &Arc<OrderBudget>) -> BatchCache {
        BatchCache { by_last_offset: BTreeMap::new(), memory: Reservation::new(budget) }
    }

    pub fn get(&self, offset: Offset) -> Option<&DecodedBatch> {
        let (_, batch) = self.by_last_offset.range(offset..).next()?;
        Some(batch).filter(|batch| batch.offsets().first <= offset)
    }

    /// Whether these records are cached, and so few that the thread of a request may copy them.
    pub fn is_quick(&self, wanted: impl Iterator<Item = OffsetRange>) -> bool {
        let mut size = 0;
        for offsets in wanted {
            let mut rest = Some(offsets);
            while let Some(offsets) = rest {
                let Some(batch) = self.get(offsets.first) else { return false };
                let Some(records) = &batch.records else { return false };
                size += records.bytes(records.among(batch.offsets().first, offsets)).len();
                rest = offsets.starting_at(batch.offsets().last + 1);
            }
        }
        size <= QUICK_BYTES
    }

    /// The batches of a read, reduced to the `wanted` records, which are in ascending order. `None` if the log cannot
    /// be read. Blocks unless [`BatchCache::is_quick`].
    pub fn excerpt(&mut self, read: &BatchRead, wanted: &[OffsetRange]) -> Option<Bytes> {
        let (slice, mut bytes) = (read.slice.as_ref()?, vec![]);
        for (offsets, place) in places(read) {
            let inside = || overlaps(wanted, offsets);
            let count: i64 = inside().map(OffsetRange::count).sum();
            if count == 0 {
                continue;
            }
            if let Some(batch) = self.get(offsets.first) {
                append(&mut bytes, &batch.with_only(inside()));
                continue;
            }
            let part = FileSlice { at: slice.at + place.start as u64, len: place.len(), ..slice.clone() };
            let stored = RawBatch::first(&part.read().ok()?.into()).ok()?;
            if count == offsets.count() {
                bytes.extend_from_slice(&stored.bytes);
            } else {
                let batch = DecodedBatch::new(&stored);
                append(&mut bytes, &batch.with_only(inside()));
                self.insert(batch);
            }
        }
        Some(bytes.into())
    }

    /// Evicts the lowest batches to make room: deliveries move upwards.
    pub fn insert(&mut self, batch: DecodedBatch) {
        let (last, size) = (batch.offsets().last, batch.size());
        self.remove(last);
        let limit = MAX_CACHED_BYTES.max(size).min(self.memory.bytes() + self.memory.room());
        if size > limit {
            return;
        }
        while self.memory.bytes() + size > limit
            && let Some(&lowest) = self.by_last_offset.keys().next()
        {
            self.remove(lowest);
        }
        self.memory.resize(self.memory.bytes() + size);
        self.by_last_offset.insert(last, batch);
    }

    /// Whether other partitions may lack room for their batches.
    pub(crate) fn is_budget_short(&self) -> bool {
        self.memory.room() < MAX_CACHED_BYTES
    }

    pub fn remove_below(&mut self, start: Offset) {
        while let Some((&last, _)) = self.by_last_offset.range(..start).next() {
            self.remove(last);
        }
    }

    /// Evicts the batches of a read that compaction has rewritten.
    pub(crate) fn remove_changed(&mut self, read: &BatchRead) {
        for (OffsetRange { last, .. }, place) in places(read) {
            if self.by_last_offset.get(&last).is_some_and(|batch| batch.stored.bytes.len() != place.len()) {
                self.remove(last);
            }
        }
    }

    fn remove(&mut self, last: Offset) {
        if let Some(batch) = self.by_last_offset.remove(&last) {
            self.memory.resize(self.memory.bytes() - batch.size());
        }
    }
}
