//! The batches of a share partition: in ascending order, without overlap, and joined if they are alike.

use common::types::{Offset, ShareStateBatch};

/// Whether the batch has offsets. There is always an offset after its last one.
pub fn is_valid(batch: &ShareStateBatch) -> bool {
    0 <= batch.first && batch.first <= batch.last && batch.last < Offset::MAX
}

/// Adds the records of `added`. If a record has a higher delivery count already, it stays as it is: a write that was
/// delayed undoes nothing.
///
/// With equal counts `added` replaces the state. Kafka prefers acknowledged to available records there. If a write
/// failed after it was applied, and its records were released instead, they would be lost.
pub fn merge(batches: &mut Vec<ShareStateBatch>, added: ShareStateBatch) {
    // A neighbour may be alike.
    let from = batches.partition_point(|batch| batch.last + 1 < added.first);
    let to = from + batches[from..].partition_point(|batch| batch.first <= added.last + 1);
    let mut merged = Vec::with_capacity(to - from + 2);
    // The part of `added` from here on is not in `merged` yet.
    let mut rest = added.first;
    for old in &batches[from..to] {
        let in_both = if added.delivery_count >= old.delivery_count { &added } else { old };
        push(&mut merged, old, old.first, old.last.min(added.first - 1));
        push(&mut merged, &added, rest, added.last.min(old.first - 1));
        push(&mut merged, in_both, old.first.max(added.first), old.last.min(added.last));
        push(&mut merged, old, old.first.max(added.last + 1), old.last);
        rest = rest.max(old.last + 1);
    }
    push(&mut merged, &added, rest, added.last);
    batches.splice(from..to, merged);
}

/// Removes the records below `start_offset`.
pub fn remove_below(batches: &mut Vec<ShareStateBatch>, start_offset: Offset) {
    let finished = batches.partition_point(|batch| batch.last < start_offset);
    batches.drain(..finished);
    if let Some(first) = batches.first_mut() {
        first.first = first.first.max(start_offset);
    }
    // A busy time must not cost memory for ever.
    if batches.capacity() > 4 * batches.len() {
        batches.shrink_to(2 * batches.len());
    }
}

/// Appends the part of `batch` from `first` to `last`, which may be empty.
fn push(batches: &mut Vec<ShareStateBatch>, batch: &ShareStateBatch, first: Offset, last: Offset) {
    if first > last {
        return;
    }
    let is_continued = |before: &&mut ShareStateBatch| {
        before.last + 1 == first
            && (before.state, before.delivery_count) == (batch.state, batch.delivery_count)
    };
    match batches.last_mut().filter(is_continued) {
        Some(before) => before.last = last,
        None => batches.push(ShareStateBatch { first, last, ..*batch }),
    }
}
