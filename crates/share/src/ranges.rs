//! Consecutive records with the same delivery, in a B-tree by offset.
//!
//! The ranges cover all offsets from the start offset on. Each ends where the next one begins, so they can neither
//! overlap nor leave a gap. Neighbours always differ. The last range has no end: its records were never delivered.
//!
//! Each node has a summary of the ranges below it, by which a search finds the next available record, ended lock or
//! change without a look at the others.

use crate::delivery::{Delivery, DeliverySummary};
use crate::offsets::OffsetRange;
use common::types::Offset;
use std::mem;

/// The ranges from which on an unordered group creates no more: enough for 10,000 failing records between others that
/// succeed. A redrive needs room below its own limit.
pub const MAX_RANGES: usize = 22_000;
/// The typical memory for one range.
pub(crate) const RANGE_BYTES: usize = 40;
/// The entries of a full node. More entries take longer to summarize, fewer take more memory.
const ENTRIES: usize = 16;
/// The entries for which a node gets memory at a time.
const GROWTH: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeliveryRange {
    pub offsets: OffsetRange,
    pub delivery: Delivery,
}

pub(crate) struct RangeTree {
    root: Node,
    count: usize,
}

/// All leaves have the same depth.
struct Node {
    first: Offset,
    summary: DeliverySummary,
    entries: Entries,
}

enum Entries {
    Leaves(Vec<Leaf>),
    Nodes(Vec<Node>),
}

struct Leaf {
    first: Offset,
    delivery: Delivery,
}

trait Entry {
    fn first(&self) -> Offset;
    fn summary(&self) -> DeliverySummary;
}

impl Entry for Leaf {
    fn first(&self) -> Offset {
        self.first
    }

    fn summary(&self) -> DeliverySummary {
        self.delivery.summary()
    }
}

impl Entry for Node {
    fn first(&self) -> Offset {
        self.first
    }

    fn summary(&self) -> DeliverySummary {
        self.summary
    }
}

impl RangeTree {
    pub fn new(start: Offset) -> RangeTree {
        let last = Leaf { first: start, delivery: Delivery::UNDELIVERED };
        RangeTree { root: Node::new(Entries::Leaves(vec![last])), count: 1 }
    }

    /// The number of ranges.
    pub fn count(&self) -> usize {
        self.count
    }

    pub fn start(&self) -> Offset {
        self.root.first
    }

    /// The first offset of the range without an end.
    pub fn end(&self) -> Offset {
        self.get(Offset::MAX).offsets.first
    }

    pub fn summary(&self) -> DeliverySummary {
        self.root.summary
    }

    /// The range that contains `offset`, which is not below the start.
    pub fn get(&self, offset: Offset) -> DeliveryRange {
        let (mut node, mut last) = (&self.root, Offset::MAX);
        loop {
            match &node.entries {
                Entries::Leaves(leaves) => {
                    let at = position(leaves, offset);
                    return leaves[at].range(last_offset(leaves, at, last));
                }
                Entries::Nodes(nodes) => {
                    let at = position(nodes, offset);
                    last = last_offset(nodes, at, last);
                    node = &nodes[at];
                }
            }
        }
    }

    /// All ranges, in order.
    pub fn iter(&self) -> impl Iterator<Item = DeliveryRange> {
        let next =
            move |range: &DeliveryRange| range.offsets.last.checked_add(1).map(|first| self.get(first));
        std::iter::successors(Some(self.get(self.start())), next)
    }

    /// The first range with an offset from `from` on whose summary is `wanted`.
    pub fn next(&self, from: Offset, wanted: impl Fn(DeliverySummary) -> bool) -> Option<DeliveryRange> {
        self.root.next(from, Offset::MAX, &wanted)
    }

    /// Changes all or some records of one range.
    pub fn set(&mut self, offsets: OffsetRange, delivery: Delivery) {
        let whole = self.get(offsets.first);
        if whole.delivery == delivery {
            return;
        }
        let OffsetRange { first, last } = offsets;
        if last < whole.offsets.last {
            self.count += 1;
            self.put(last + 1, whole.delivery);
        } else if self.get(last + 1).delivery == delivery {
            self.remove(last + 1);
        }
        let has_neighbour = first == whole.offsets.first && first > self.start();
        if has_neighbour && self.get(first - 1).delivery == delivery {
            self.remove(first);
        } else {
            self.count += usize::from(first > whole.offsets.first);
            self.put(first, delivery);
        }
    }

    /// Removes and returns the first range, or its part below `start`. `None` if there is nothing below `start`.
    pub fn remove_below(&mut self, start: Offset) -> Option<DeliveryRange> {
        let first = self.start();
        if first >= start {
            return None;
        }
        let mut range = self.get(first);
        if range.offsets.last >= start {
            self.count += 1;
            self.put(start, range.delivery);
            range.offsets.last = start - 1;
        }
        self.remove(first);
        Some(range)
    }

    /// Lets a range begin at `first`, or changes the one that does.
    fn put(&mut self, first: Offset, delivery: Delivery) {
        if let Some(right) = self.root.put(Leaf { first, delivery }) {
            let left = mem::replace(&mut self.root, Node::new(Entries::Nodes(vec![])));
            self.root = Node::new(Entries::Nodes(vec![left, right]));
        }
    }

    /// Removes the range that begins at `first`. The one before it now ends where the removed one did.
    fn remove(&mut self, first: Offset) {
        self.count -= 1;
        self.root.remove(first);
        while let Entries::Nodes(nodes) = &mut self.root.entries
            && nodes.len() == 1
        {
            let only = nodes.remove(0);
            self.root = only;
        }
    }
}

impl Leaf {
    fn range(&self, last: Offset) -> DeliveryRange {
        DeliveryRange { offsets: OffsetRange { first: self.first, last }, delivery: self.delivery }
    }
}

impl Node {
    fn new(entries: Entries) -> Node {
        let mut node = Node { first: 0, summary: DeliverySummary::NONE, entries };
        node.summarize();
        node
    }

    fn summarize(&mut self) {
        (self.first, self.summary) = match &self.entries {
            Entries::Leaves(leaves) => summarized(leaves),
            Entries::Nodes(nodes) => summarized(nodes),
        };
    }

    fn len(&self) -> usize {
        match &self.entries {
            Entries::Leaves(leaves) => leaves.len(),
            Entries::Nodes(nodes) => nodes.len(),
        }
    }

    /// `last` is the last offset below this node.
    fn next<W: Fn(DeliverySummary) -> bool>(
        &self,
        from: Offset,
        last: Offset,
        wanted: &W,
    ) -> Option<DeliveryRange> {
        match &self.entries {
            Entries::Leaves(leaves) => {
                let at = matching(leaves, from, wanted).next()?;
                Some(leaves[at].range(last_offset(leaves, at, last)))
            }
            Entries::Nodes(nodes) => matching(nodes, from, wanted)
                .find_map(|at| nodes[at].next(from, last_offset(nodes, at, last), wanted)),
        }
    }

    /// Returns the right part if the node was split.
    fn put(&mut self, leaf: Leaf) -> Option<Node> {
        let (right, change) = match &mut self.entries {
            Entries::Leaves(leaves) => {
                let (at, new) = (position(leaves, leaf.first), leaf.summary());
                if leaves[at].first == leaf.first {
                    (None, (mem::replace(&mut leaves[at], leaf).summary(), new))
                } else {
                    (insert(leaves, at + 1, leaf).map(Entries::Leaves), (DeliverySummary::NONE, new))
                }
            }
            Entries::Nodes(nodes) => {
                let at = position(nodes, leaf.first);
                let (old, split) = (nodes[at].summary, nodes[at].put(leaf));
                let new = split.iter().fold(nodes[at].summary, |new, right| new.and(right.summary));
                (split.and_then(|right| insert(nodes, at + 1, right)).map(Entries::Nodes), (old, new))
            }
        };
        if right.is_some() {
            self.summarize();
        } else {
            self.entry_changed(change.0, change.1);
        }
        right.map(Node::new)
    }

    /// Visits the other entries only if the summary may have lost something.
    fn entry_changed(&mut self, old: DeliverySummary, new: DeliverySummary) {
        if old == DeliverySummary::NONE {
            self.summary = self.summary.and(new);
        } else if old != new {
            self.summarize();
        }
    }

    fn remove(&mut self, first: Offset) {
        let (old, new) = match &mut self.entries {
            Entries::Leaves(leaves) => {
                (leaves.remove(position(leaves, first)).summary(), DeliverySummary::NONE)
            }
            Entries::Nodes(nodes) => {
                let at = position(nodes, first);
                let old = nodes[at].summary;
                nodes[at].remove(first);
                let new = nodes[at].summary;
                join(nodes, at);
                (old, new)
            }
        };
        if first == self.first {
            self.summarize();
        } else {
            self.entry_changed(old, new);
        }
    }

    fn append(&mut self, right: Node) {
        match (&mut self.entries, right.entries) {
            (Entries::Leaves(left), Entries::Leaves(mut right)) => left.append(&mut right),
            (Entries::Nodes(left), Entries::Nodes(mut right)) => left.append(&mut right),
            _ => unreachable!("all leaves have the same depth"),
        }
        self.summarize();
    }
}

fn summarized<E: Entry>(entries: &[E]) -> (Offset, DeliverySummary) {
    let first = entries.first().map_or(Offset::MAX, E::first);
    (first, entries.iter().map(E::summary).fold(DeliverySummary::NONE, DeliverySummary::and))
}

/// The entry that contains `offset`.
fn position<E: Entry>(entries: &[E], offset: Offset) -> usize {
    // For so few entries, independent comparisons take less time than a binary search.
    entries.iter().filter(|entry| entry.first() <= offset).count().saturating_sub(1)
}

/// The last offset of an entry. `last` is that of all entries.
fn last_offset<E: Entry>(entries: &[E], at: usize, last: Offset) -> Offset {
    entries.get(at + 1).map_or(last, |next| next.first() - 1)
}

/// The entries with offsets from `from` on whose summary is `wanted`.
fn matching<E: Entry>(
    entries: &[E],
    from: Offset,
    wanted: impl Fn(DeliverySummary) -> bool,
) -> impl Iterator<Item = usize> {
    (position(entries, from)..entries.len()).filter(move |at| wanted(entries[*at].summary()))
}

/// Inserts an entry. Returns the right part of the entries if there was no room.
fn insert<T>(entries: &mut Vec<T>, at: usize, entry: T) -> Option<Vec<T>> {
    if entries.len() < ENTRIES {
        if entries.len() == entries.capacity() {
            entries.reserve_exact(GROWTH);
        }
        entries.insert(at, entry);
        return None;
    }
    // Records are often acquired and acknowledged in order, so that new ranges begin at one end of a node. The part
    // that gets no more of them stays full.
    let is_at_end = at == 1 || at >= ENTRIES - 1;
    let split = if is_at_end { at } else { ENTRIES / 2 };
    let mut right = Vec::with_capacity(ENTRIES - split + GROWTH);
    right.extend(entries.drain(split..));
    entries.shrink_to(split + GROWTH);
    if at > ENTRIES / 2 {
        right.insert(at - split, entry);
    } else {
        entries.insert(at, entry);
    }
    Some(right)
}

/// Removes the node at `at` if it is empty, or joins it with a neighbour if both have few entries.
fn join(nodes: &mut Vec<Node>, at: usize) {
    if nodes[at].len() == 0 {
        nodes.remove(at);
        return;
    }
    let left = if at + 1 < nodes.len() { at } else { at.saturating_sub(1) };
    if left + 1 < nodes.len() && nodes[left].len() + nodes[left + 1].len() <= ENTRIES * 3 / 4 {
        let right = nodes.remove(left + 1);
        nodes[left].append(right);
    }
}
