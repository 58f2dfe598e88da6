//! Copies of the latest small writes to a segment, which spare each follower and consumer a system call.
//!
//! A copy cannot become stale, because the written bytes of a segment never change.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use crate::disk::FileSlice;
use crate::sync::Mutex;

/// Limit for the copies of all logs, including those that only unsent responses refer to.
const BUDGET_BYTES: usize = 8 << 20;
/// The memory of a copy besides its bytes.
const COPY_OVERHEAD: usize = 160;
/// Longer ranges are sent with sendfile.
const MAX_COPY_BYTES: usize = 8 << 10;
/// A reader that lags further shares one system call among many batches.
const MAX_COPIES: usize = 8;

/// The bytes in use.
#[derive(Clone, Debug, Default)]
pub(crate) struct TailBudget(Arc<AtomicUsize>);

/// Returns its memory to the budget when it is dropped.
struct ChargedCopy {
    bytes: Vec<u8>,
    budget: TailBudget,
}

#[derive(Debug, Default)]
pub(crate) struct TailCache(Mutex<Tail>);

#[derive(Debug, Default)]
struct Tail {
    /// Adjacent ranges, each with its position in the file.
    copies: VecDeque<(u64, FileSlice)>,
    /// The number of further writes to copy. Each short read renews it, so a log without readers copies nothing.
    credit: usize,
}

impl TailBudget {
    /// Joins `parts`, which have `len` bytes. `None` if the budget is exhausted.
    fn copy<'a>(&self, parts: impl Iterator<Item = &'a [u8]>, len: usize) -> Option<FileSlice> {
        let charge = |used| Some(used + len + COPY_OVERHEAD).filter(|used| *used <= BUDGET_BYTES);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, charge).ok()?;
        let mut bytes = Vec::with_capacity(len);
        parts.for_each(|part| bytes.extend_from_slice(part));
        debug_assert_eq!(bytes.len(), len);
        Some(FileSlice::copied(Bytes::from_owner(ChargedCopy { bytes, budget: self.clone() })))
    }
}

impl AsRef<[u8]> for ChargedCopy {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for ChargedCopy {
    fn drop(&mut self) {
        self.budget.0.fetch_sub(self.bytes.len() + COPY_OVERHEAD, Ordering::Relaxed);
    }
}

impl TailCache {
    /// Must be called after each successful write, which begins at the position `at`.
    pub fn push(&self, at: u64, parts: &[IoSlice<'_>], budget: &TailBudget) {
        let mut tail = self.0.lock();
        let len = parts.iter().map(|part| part.len()).sum();
        if tail.credit == 0 || len > MAX_COPY_BYTES {
            return tail.copies.clear();
        }
        tail.credit -= 1;
        if tail.copies.len() == MAX_COPIES {
            tail.copies.pop_front();
        }
        match budget.copy(parts.iter().map(|part| &**part), len) {
            Some(copy) => tail.copies.push_back((at, copy)),
            None => tail.copies.clear(),
        }
    }

    /// `None` if the bytes have to be read from the file.
    pub fn get(&self, range: Range<u64>, budget: &TailBudget) -> Option<FileSlice> {
        let len = Some((range.end - range.start) as usize).filter(|len| *len <= MAX_COPY_BYTES)?;
        let mut tail = self.0.lock();
        tail.credit = MAX_COPIES;
        let first = tail.copies.iter().rposition(|(at, _)| *at == range.start)?;
        let last = tail.copies.iter().rposition(|(at, copy)| at + copy.len as u64 == range.end)?;
        if first == last {
            return Some(tail.copies[first].1.clone());
        }
        let parts = tail.copies.range(first..=last).filter_map(|(_, copy)| copy.file.memory());
        budget.copy(parts.map(|part| &part[..]), len)
    }

    pub fn clear(&self) {
        self.0.lock().copies = VecDeque::new();
    }
}

#[cfg(all(test, not(feature = "shuttle")))]
mod tests {
    use super::*;
    use crate::disk::fault::Rng;

    #[test]
    fn a_cached_range_has_the_bytes_of_the_file() {
        let (cache, budget, mut rng) = (TailCache::default(), TailBudget::default(), Rng::new(1));
        let (mut file, mut boundaries, mut hits) = (vec![], vec![0], 0);
        for write in 0..2_000 {
            let bytes =
                vec![write as u8; if rng.one_in(20) { MAX_COPY_BYTES + 1 } else { 2 + rng.below(900) }];
            cache.push(file.len() as u64, &[IoSlice::new(&bytes[..1]), IoSlice::new(&bytes[1..])], &budget);
            file.extend(bytes);
            boundaries.insert(0, file.len());
            let first = 1 + rng.below(write.min(10));
            let (start, end) = (boundaries[first], boundaries[rng.below(first)]);
            if rng.one_in(3)
                && let Some(found) = cache.get(start as u64..end as u64, &budget)
            {
                assert_eq!(found.read().unwrap(), file[start..end]);
                hits += 1;
            }
        }
        assert!(hits > 200, "{hits}");
        cache.clear();
        assert_eq!(budget.0.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn only_logs_with_readers_use_the_budget_and_unsent_responses_count_towards_it() {
        let (cache, budget) = (TailCache::default(), TailBudget::default());
        let mut reads = (0..).step_by(MAX_COPY_BYTES).map(|at| {
            cache.push(at, &[IoSlice::new(&[7; MAX_COPY_BYTES])], &budget);
            cache.get(at..at + MAX_COPY_BYTES as u64, &budget)
        });
        assert!(reads.next().unwrap().is_none(), "nobody had read before");
        let unsent: Vec<_> = reads.by_ref().map_while(|found| found).collect();
        assert_eq!(unsent.len(), BUDGET_BYTES / (MAX_COPY_BYTES + COPY_OVERHEAD));
        drop(unsent);
        assert!(reads.next().unwrap().is_some());
    }
}
