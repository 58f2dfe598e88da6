//! The incomplete records of a partition by key, for `drave.share.order=key`.
//!
//! The *head* of a key is its lowest incomplete offset. The index is derived from the log and the delivery states, and
//! is never stored. Keys with the same hash share a queue, which only reduces parallelism.

use crate::budget::{OrderBudget, Reservation};
use crate::delivery::Delivery;
use crate::offsets::OffsetRange;
use crate::paged_map::{PagedMap, PagedSet};
use crate::ranges::{MAX_RANGES, RANGE_BYTES, RangeTree};
use common::types::{Mono, Offset};
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

/// The typical memory for one record, in B-trees and a hash table that are half full. A record that is far from all
/// others takes twice as much.
const RECORD_BYTES: usize = 96;
/// The records that a partition may index even if others have used up the budget.
const GUARANTEED_RECORDS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct HashedKey(u64);

impl HashedKey {
    /// A record without a key neither waits nor blocks.
    pub const NULL: HashedKey = HashedKey(0);
    /// A record of an unreadable batch may have any key, so it is a barrier for all of them.
    pub const UNREADABLE: HashedKey = HashedKey(1);

    pub fn new(hash: u64) -> HashedKey {
        HashedKey(hash.max(2))
    }
}

/// Spreads the bits of a [`HashedKey`], which producers cannot choose.
#[derive(Default)]
struct KeyHasher(u64);

impl Hasher for KeyHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u64(&mut self, value: u64) {
        self.0 = (self.0 ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[derive(Clone, Copy)]
struct IndexedRecord {
    key: HashedKey,
    /// A member holds the record, and it has a key.
    is_locked: bool,
}

/// The indexed records of one key.
#[derive(Clone, Copy)]
struct KeyQueue {
    head: Offset,
    /// The number of records behind the head.
    behind: u32,
    /// The number of locked records. After a redrive, they need not include the head.
    locked: u32,
}

/// The state of an ordered group's look-ahead in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LookAheadUsage {
    /// The indexed records.
    pub records: usize,
    /// `drave.share.order.lookahead`
    pub lookahead: usize,
    /// The broker's budget is the lower bound.
    pub lacks_memory: bool,
}

pub(crate) struct KeyIndex {
    /// `drave.share.order.lookahead`
    pub lookahead: usize,
    /// Every record below it that can still be delivered is indexed. Only these records are delivered.
    pub scanned: Offset,
    /// The time of the next scan after a failed one. `Mono::MIN`: at once.
    pub retry_at: Mono,
    records: PagedMap<IndexedRecord>,
    queues: HashMap<HashedKey, KeyQueue, BuildHasherDefault<KeyHasher>>,
    /// The records behind a head.
    blocked: BTreeSet<(HashedKey, Offset)>,
    /// The number of locked records in all queues.
    locked: usize,
    /// The heads that can be acquired: for their first attempt, and for a later one.
    untried: PagedSet,
    retries: PagedSet,
    memory: Reservation,
}

impl KeyIndex {
    pub fn new(start: Offset, lookahead: usize, budget: &Arc<OrderBudget>) -> KeyIndex {
        KeyIndex {
            lookahead,
            scanned: start,
            retry_at: Mono::MIN,
            records: PagedMap::default(),
            queues: HashMap::default(),
            blocked: BTreeSet::new(),
            locked: 0,
            untried: PagedSet::default(),
            retries: PagedSet::default(),
            memory: Reservation::new(budget),
        }
    }

    /// An empty index with the same bounds.
    #[cfg(test)]
    pub fn restarted(&self, start: Offset) -> KeyIndex {
        KeyIndex::new(start, self.lookahead, self.memory.budget())
    }

    pub fn blocked(&self) -> usize {
        self.blocked.len()
    }

    pub fn available(&self) -> usize {
        self.untried.len() + self.retries.len()
    }

    /// Whether no scanned record is incomplete. No bound stops the scanner then.
    pub fn is_drained(&self) -> bool {
        !self.has_record_below(self.scanned)
    }

    fn has_record_below(&self, end: Offset) -> bool {
        self.records.first().is_some_and(|first| first < end)
    }

    /// The records that the next scan may add. A scan overshoots the lookahead by a sixteenth, so that a full index
    /// does not decode a batch for every record that completes.
    pub fn room(&self) -> usize {
        let (count, limit) = (self.records.len(), self.affordable().min(self.capacity()));
        let room = if count < limit - limit / 17 { limit - count } else { 0 };
        room.max(self.is_drained().into())
    }

    /// The most records that the look-ahead permits.
    pub fn capacity(&self) -> usize {
        self.lookahead + self.lookahead / 16
    }

    /// The most records that the broker's budget permits at the moment.
    fn affordable(&self) -> usize {
        (self.records.len() + self.memory.room() / RECORD_BYTES).max(GUARANTEED_RECORDS)
    }

    /// Call this after a series of insertions. The ranges that an unordered group could not have count towards the
    /// budget too.
    pub(crate) fn reserve_memory(&mut self, ranges: &RangeTree) {
        let of_ranges = ranges.count().saturating_sub(MAX_RANGES) * RANGE_BYTES;
        self.memory.resize(self.records.len().max(2 * self.records.pages()) * RECORD_BYTES + of_ranges);
    }

    pub fn usage(&self) -> LookAheadUsage {
        LookAheadUsage {
            records: self.records.len(),
            lookahead: self.lookahead,
            lacks_memory: self.affordable() < self.capacity(),
        }
    }

    /// `None` for a record without a key.
    pub fn head_of(&self, key: HashedKey) -> Option<Offset> {
        self.queues.get(&key).map(|queue| queue.head)
    }

    /// The records that may be acquired, in ascending order.
    pub(crate) fn heads_from(&self, first: Offset, with_retries: bool) -> impl Iterator<Item = Offset> {
        let among = OffsetRange { first, last: self.deliverable_end().saturating_sub(1) };
        let mut untried = self.untried.offsets(among).peekable();
        let mut retries = self.retries.offsets(among).take_while(move |_| with_retries).peekable();
        std::iter::from_fn(move || {
            let next_untried = untried.peek().copied().unwrap_or(Offset::MAX);
            retries.next_if(|retry| *retry < next_untried).or_else(|| untried.next())
        })
    }

    pub(crate) fn has_untried(&self) -> bool {
        self.untried.first().is_some_and(|head| head < self.deliverable_end())
    }

    pub(crate) fn has_retries(&self) -> bool {
        self.retries.first().is_some_and(|head| head < self.deliverable_end())
    }

    pub(crate) fn are_heads(&self, offsets: OffsetRange) -> bool {
        let count = |heads: &PagedSet| heads.offsets(offsets).count() as i64;
        offsets.last < self.deliverable_end()
            && count(&self.untried) + count(&self.retries) == offsets.count()
    }

    /// A barrier is delivered alone, after all earlier records.
    fn deliverable_end(&self) -> Offset {
        let Some(barriers) = self.queues.get(&HashedKey::UNREADABLE) else { return self.scanned };
        if barriers.locked > 0 {
            return Offset::MIN;
        }
        let is_due = !self.has_record_below(barriers.head) && self.locked == 0;
        self.scanned.min(barriers.head + Offset::from(is_due))
    }

    /// The head with the most records behind it, and their number. Visits all keys.
    pub(crate) fn longest_queue(&self) -> Option<(Offset, usize)> {
        let has_barrier = self.queues.contains_key(&HashedKey::UNREADABLE);
        if has_barrier || self.blocked.is_empty() {
            return Some((self.records.first()?, if has_barrier { self.records.len() - 1 } else { 0 }));
        }
        let queues = self.queues.values().map(|queue| (queue.head, queue.behind as usize));
        queues.max_by_key(|(head, behind)| (*behind, -head))
    }

    pub fn insert(&mut self, offset: Offset, key: HashedKey, delivery: Delivery) {
        let record = IndexedRecord { key, is_locked: key != HashedKey::NULL && delivery.member.is_some() };
        if delivery == Delivery::FINISHED || !self.records.insert(offset, record) {
            return;
        }
        if key == HashedKey::NULL {
            return self.set_available(offset, Some(delivery));
        }
        self.locked += usize::from(record.is_locked);
        let queue = self.queues.entry(key).or_insert(KeyQueue { head: offset, behind: 0, locked: 0 });
        let earlier = queue.head;
        queue.head = earlier.min(offset);
        queue.behind += u32::from(earlier != offset);
        queue.locked += u32::from(record.is_locked);
        let is_free = queue.head == offset && queue.locked == 0;
        if earlier != offset {
            self.blocked.insert((key, earlier.max(offset)));
        }
        if earlier > offset || record.is_locked {
            self.set_available(earlier, None);
        }
        if is_free {
            self.set_available(offset, Some(delivery));
        }
    }

    /// Follows a change that `ranges` already contains. A record leaves only once its end is written, because a failed
    /// write undoes an acceptance.
    pub fn changed(&mut self, offsets: OffsetRange, from: Delivery, to: Delivery, ranges: &RangeTree) {
        let aspects = |of: Delivery| (of.is_acquirable(), of.member.is_some(), of == Delivery::FINISHED);
        if aspects(from) == aspects(to) {
            return;
        }
        let (mut next, mut unindexed) = (offsets.first, None);
        while next <= offsets.last {
            let found = self.records.next_mut(next).filter(|(offset, _)| *offset <= offsets.last);
            if found.as_ref().is_none_or(|(offset, _)| *offset > next) {
                unindexed.get_or_insert(next);
            }
            let Some((offset, record)) = found else { break };
            if to == Delivery::FINISHED {
                self.remove(offset, ranges);
            } else {
                let earlier = *record;
                record.is_locked = record.key != HashedKey::NULL && to.member.is_some();
                self.update(offset, earlier, to, ranges);
            }
            next = offset + 1;
        }
        if let Some(first) = unindexed.filter(|first| *first < self.scanned)
            && to.member.is_none()
            && !to.has_ended()
        {
            self.rewind(first, ranges);
        }
        self.reserve_memory(ranges);
    }

    pub fn start_moved(&mut self, ranges: &RangeTree) {
        while let Some(offset) = self.records.first().filter(|first| *first < ranges.start()) {
            self.remove(offset, ranges);
        }
        self.reserve_memory(ranges);
        self.scanned = self.scanned.max(ranges.start());
    }

    /// Scans again from a redriven record, whose key is unknown. Locked records stay, and keep blocking their keys.
    fn rewind(&mut self, first: Offset, ranges: &RangeTree) {
        self.scanned = first;
        let unlocked = self.records.iter_from(first).filter(|(_, record)| !record.is_locked);
        for offset in Vec::from_iter(unlocked.map(|(offset, _)| offset)).into_iter().rev() {
            self.remove(offset, ranges);
        }
    }

    fn remove(&mut self, offset: Offset, ranges: &RangeTree) {
        let Some(IndexedRecord { key, is_locked }) = self.records.remove(offset) else { return };
        if !is_locked {
            self.set_available(offset, None);
        }
        let Entry::Occupied(mut entry) = self.queues.entry(key) else { return };
        self.locked -= usize::from(is_locked);
        if entry.get().behind == 0 {
            entry.remove();
            // The budget no longer counts the memory of keys that have left.
            if self.queues.capacity() > 4 * self.queues.len() + GUARANTEED_RECORDS {
                self.queues.shrink_to(2 * self.queues.len());
            }
            return;
        }
        let queue = entry.get_mut();
        queue.behind -= 1;
        queue.locked -= u32::from(is_locked);
        if queue.head == offset {
            queue.head = self.blocked.range((key, offset)..).next().map_or(offset, |(_, next)| *next);
        }
        let queue = *queue;
        self.blocked.remove(&(key, offset.max(queue.head)));
        self.set_available(queue.head, (queue.locked == 0).then(|| ranges.get(queue.head).delivery));
    }

    /// `earlier` is the record before its change to `delivery`.
    fn update(&mut self, offset: Offset, earlier: IndexedRecord, delivery: Delivery, ranges: &RangeTree) {
        let Some(queue) = self.queues.get_mut(&earlier.key) else {
            return self.set_available(offset, Some(delivery));
        };
        let is_locked = delivery.member.is_some();
        queue.locked = queue.locked + u32::from(is_locked) - u32::from(earlier.is_locked);
        self.locked = self.locked + usize::from(is_locked) - usize::from(earlier.is_locked);
        let KeyQueue { head, locked, .. } = *queue;
        let of_head = || if head == offset { delivery } else { ranges.get(head).delivery };
        self.set_available(head, (locked == 0).then(of_head));
    }

    /// `delivery` is `None` if the record waits for another one, or leaves the index.
    fn set_available(&mut self, offset: Offset, delivery: Option<Delivery>) {
        let count = delivery.filter(|delivery| delivery.is_acquirable()).map(|delivery| delivery.count);
        include(&mut self.untried, offset, count == Some(0));
        include(&mut self.retries, offset, count > Some(0));
    }
}

fn include(set: &mut PagedSet, offset: Offset, is_included: bool) {
    if is_included {
        set.insert(offset, ());
    } else if set.len() > 0 {
        set.remove(offset);
    }
}
