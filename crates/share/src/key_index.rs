//! The incomplete records of a partition by key, for `drave.share.order=key`.
//!
//! The *head* of a key is its lowest incomplete offset. The index is derived from the log and the delivery states, and
//! is never stored. Keys with the same hash share a queue, which only reduces parallelism.

use crate::budget::{OrderBudget, Reservation};
use crate::delivery::Delivery;
use crate::offsets::OffsetRange;
use crate::ranges::RangeTree;
use common::types::{Mono, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The memory for one record, in B-trees whose nodes are half full.
const RECORD_BYTES: usize = 96;
/// The records that a partition may index even if others have used up the budget.
const GUARANTEED_RECORDS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HashedKey(u64);

impl HashedKey {
    /// A record without a key neither waits nor blocks.
    pub const NULL: HashedKey = HashedKey(0);
    /// A record of an unreadable batch may have any key, so it is a barrier for all of them.
    pub const UNREADABLE: HashedKey = HashedKey(1);

    pub fn new(hash: u64) -> HashedKey {
        HashedKey(hash.max(2))
    }
}

type OffsetsByKey = BTreeSet<(HashedKey, Offset)>;

pub struct KeyIndex {
    /// `drave.share.order.lookahead`
    pub lookahead: usize,
    /// Every record below it that can still be delivered is indexed. Only these records are delivered.
    pub scanned: Offset,
    /// The time of the next scan after a failed one. `Mono::MIN`: at once.
    pub retry_at: Mono,
    keys: BTreeMap<Offset, HashedKey>,
    /// The records that have a key.
    queues: OffsetsByKey,
    /// The keyed records that a member holds. After a redrive, they need not be heads.
    locked: OffsetsByKey,
    /// The heads that can be acquired: for their first attempt, and for a later one.
    untried: BTreeSet<Offset>,
    retries: BTreeSet<Offset>,
    /// The records behind a head.
    blocked: usize,
    memory: Reservation,
}

impl KeyIndex {
    pub fn new(start: Offset, lookahead: usize, budget: &Arc<OrderBudget>) -> KeyIndex {
        KeyIndex {
            lookahead,
            scanned: start,
            retry_at: Mono::MIN,
            keys: BTreeMap::new(),
            queues: BTreeSet::new(),
            locked: BTreeSet::new(),
            untried: BTreeSet::new(),
            retries: BTreeSet::new(),
            blocked: 0,
            memory: Reservation::new(budget),
        }
    }

    /// An empty index with the same bounds.
    pub fn restarted(&self, start: Offset) -> KeyIndex {
        KeyIndex::new(start, self.lookahead, self.memory.budget())
    }

    pub fn blocked(&self) -> usize {
        self.blocked
    }

    pub fn available(&self) -> usize {
        self.untried.len() + self.retries.len()
    }

    /// Whether no scanned record is incomplete. No bound stops the scanner then.
    pub fn is_drained(&self) -> bool {
        self.keys.range(..self.scanned).next().is_none()
    }

    /// The records that the next scan may add. A scan overshoots the lookahead by a sixteenth, so that a full index
    /// does not decode a batch for every record that completes.
    pub fn room(&self) -> usize {
        let count = self.keys.len();
        let affordable = (count + self.memory.room() / RECORD_BYTES).max(GUARANTEED_RECORDS);
        let limit = affordable.min(self.lookahead + self.lookahead / 16);
        let room = if count < limit - limit / 17 { limit - count } else { 0 };
        room.max(self.is_drained().into())
    }

    /// The records that may be acquired, in ascending order.
    pub fn heads_from(&self, first: Offset, with_retries: bool) -> impl Iterator<Item = Offset> {
        let end = self.deliverable_end().max(first);
        let mut untried = self.untried.range(first..end).copied().peekable();
        let mut retries =
            self.retries.range(first..if with_retries { end } else { first }).copied().peekable();
        std::iter::from_fn(move || {
            let next_untried = untried.peek().copied().unwrap_or(Offset::MAX);
            retries.next_if(|retry| *retry < next_untried).or_else(|| untried.next())
        })
    }

    pub fn has_untried(&self) -> bool {
        self.untried.first().is_some_and(|head| *head < self.deliverable_end())
    }

    pub fn has_retries(&self) -> bool {
        self.retries.first().is_some_and(|head| *head < self.deliverable_end())
    }

    pub fn are_heads(&self, offsets: OffsetRange) -> bool {
        let count = |heads: &BTreeSet<Offset>| heads.range(offsets.first..=offsets.last).count() as i64;
        offsets.last < self.deliverable_end()
            && count(&self.untried) + count(&self.retries) == offsets.count()
    }

    /// A barrier is delivered alone, after all earlier records.
    fn deliverable_end(&self) -> Offset {
        let Some(barrier) = first_of(&self.queues, HashedKey::UNREADABLE) else { return self.scanned };
        if first_of(&self.locked, HashedKey::UNREADABLE).is_some() {
            return Offset::MIN;
        }
        let is_due = self.keys.range(..barrier).next().is_none() && self.locked.is_empty();
        self.scanned.min(barrier + Offset::from(is_due))
    }

    /// The head with the most records behind it, and their number. Visits all records.
    pub fn longest_queue(&self) -> Option<(Offset, usize)> {
        if first_of(&self.queues, HashedKey::UNREADABLE).is_some() || self.blocked == 0 {
            return self.keys.first_key_value().map(|(oldest, _)| (*oldest, self.keys.len() - 1));
        }
        let records = Vec::from_iter(&self.queues);
        let queues = records.chunk_by(|a, b| a.0 == b.0).map(|queue| (queue[0].1, queue.len() - 1));
        queues.max_by_key(|(head, behind)| (*behind, -head))
    }

    pub fn insert(&mut self, offset: Offset, key: HashedKey, ranges: &RangeTree) {
        let delivery = ranges.get(offset).delivery;
        if delivery == Delivery::FINISHED || self.keys.contains_key(&offset) {
            return;
        }
        self.keys.insert(offset, key);
        self.memory.resize(self.keys.len() * RECORD_BYTES);
        if key != HashedKey::NULL {
            if let Some(head) = first_of(&self.queues, key) {
                self.blocked += 1;
                self.set_available(head, None);
            }
            self.queues.insert((key, offset));
        }
        self.update(offset, key, delivery, ranges);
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
            let found = self.keys.range(next..=offsets.last).next().map(|(offset, key)| (*offset, *key));
            if found.is_none_or(|(offset, _)| offset > next) {
                unindexed.get_or_insert(next);
            }
            let Some((offset, key)) = found else { break };
            if to == Delivery::FINISHED {
                self.remove(offset, ranges);
            } else {
                self.update(offset, key, to, ranges);
            }
            next = offset + 1;
        }
        if let Some(first) = unindexed.filter(|first| *first < self.scanned)
            && to.member.is_none()
            && !to.has_ended()
        {
            self.rewind(first, ranges);
        }
    }

    pub fn start_moved(&mut self, ranges: &RangeTree) {
        while let Some((&offset, _)) = self.keys.range(..ranges.start()).next() {
            self.remove(offset, ranges);
        }
        self.scanned = self.scanned.max(ranges.start());
    }

    /// Scans again from a redriven record, whose key is unknown. Locked records stay, and keep blocking their keys.
    fn rewind(&mut self, first: Offset, ranges: &RangeTree) {
        self.scanned = first;
        let later = self.keys.range(first..).rev();
        let unlocked = later.filter(|(offset, key)| !self.locked.contains(&(**key, **offset)));
        for offset in Vec::from_iter(unlocked.map(|(offset, _)| *offset)) {
            self.remove(offset, ranges);
        }
    }

    fn remove(&mut self, offset: Offset, ranges: &RangeTree) {
        let Some(key) = self.keys.remove(&offset) else { return };
        self.memory.resize(self.keys.len() * RECORD_BYTES);
        self.set_available(offset, None);
        self.locked.remove(&(key, offset));
        if self.queues.remove(&(key, offset)) && first_of(&self.queues, key).is_some() {
            self.blocked -= 1;
            self.update_head(key, ranges);
        }
    }

    fn update(&mut self, offset: Offset, key: HashedKey, delivery: Delivery, ranges: &RangeTree) {
        if key == HashedKey::NULL {
            return self.set_available(offset, Some(delivery));
        }
        include(&mut self.locked, (key, offset), delivery.member.is_some());
        self.update_head(key, ranges);
    }

    fn update_head(&mut self, key: HashedKey, ranges: &RangeTree) {
        let Some(head) = first_of(&self.queues, key) else { return };
        let is_free = first_of(&self.locked, key).is_none();
        self.set_available(head, is_free.then(|| ranges.get(head).delivery));
    }

    /// `delivery` is `None` if the record waits for another one, or leaves the index.
    fn set_available(&mut self, offset: Offset, delivery: Option<Delivery>) {
        let count = delivery.filter(|delivery| delivery.is_acquirable()).map(|delivery| delivery.count);
        include(&mut self.untried, offset, count == Some(0));
        include(&mut self.retries, offset, count > Some(0));
    }
}

fn first_of(records: &OffsetsByKey, key: HashedKey) -> Option<Offset> {
    records.range((key, Offset::MIN)..=(key, Offset::MAX)).next().map(|(_, offset)| *offset)
}

fn include<T: Ord>(set: &mut BTreeSet<T>, item: T, is_included: bool) {
    if is_included {
        set.insert(item);
    } else {
        set.remove(&item);
    }
}
