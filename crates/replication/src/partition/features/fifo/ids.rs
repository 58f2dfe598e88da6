//! The deduplication ids of the last five minutes, in the order of their records.

use common::types::{Mono, Offset, Uuid};
use hashbrown::HashTable;
use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use storage::batch::Record;
use transport::wire::deduplication::{DEDUPLICATION_ID, MESSAGE_ID, StoredMessage};

/// The ids in all FIFO queues that a broker leads.
#[derive(Debug)]
pub struct FifoIdBudget {
    used: AtomicUsize,
    /// `drave.fifo.broker.max.ids`
    limit: usize,
}

impl FifoIdBudget {
    pub fn new(limit: usize) -> FifoIdBudget {
        FifoIdBudget { used: AtomicUsize::new(0), limit }
    }
}

/// A hash of 128 bits with a secret key: different ids neither have the same one by chance, nor can a sender find any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint([u64; 2]);

#[derive(Debug)]
struct RememberedId {
    fingerprint: Fingerprint,
    original: StoredMessage,
    until: Mono,
}

/// An id takes 48 bytes in `remembered` and 5 in `index`. Both grow by doubling.
#[derive(Debug)]
pub(super) struct RecentIds {
    /// Equal ids count as different if their records have different keys.
    pub is_by_key: bool,
    hasher: RandomState,
    remembered: VecDeque<RememberedId>,
    /// The number of the first remembered id. Numbers wrap around.
    first: u32,
    /// The number of each remembered id.
    index: HashTable<u32>,
    budget: Arc<FifoIdBudget>,
}

impl RecentIds {
    pub fn new(is_by_key: bool, budget: Arc<FifoIdBudget>) -> RecentIds {
        let (remembered, index) = Default::default();
        RecentIds { is_by_key, hasher: RandomState::new(), remembered, first: 0, index, budget }
    }

    pub fn len(&self) -> usize {
        self.remembered.len()
    }

    pub fn first_offset(&self) -> Option<Offset> {
        self.remembered.front().map(|id| id.original.offset)
    }

    pub(crate) fn fits_budget(&self, more: usize) -> bool {
        self.budget.used.load(Relaxed) + more <= self.budget.limit
    }

    /// The fingerprint and the message id of a record. `None` if it lacks one of the two headers.
    pub fn identify(&self, record: &Record<'_>) -> Option<(Fingerprint, Uuid)> {
        let header = |name: &str| record.headers.filter(|(found, _)| *found == name.as_bytes()).last()?.1;
        let scoped = (record.key.filter(|_| self.is_by_key), header(DEDUPLICATION_ID)?);
        let fingerprint = Fingerprint([0u8, 1].map(|half| self.hasher.hash_one((half, scoped))));
        Some((fingerprint, Uuid::try_parse_ascii(header(MESSAGE_ID)?).ok()?))
    }

    pub fn original(&self, fingerprint: Fingerprint) -> Option<StoredMessage> {
        let id_of = |number: &u32| &self.remembered[number.wrapping_sub(self.first) as usize];
        let number = self.index.find(fingerprint.0[0], |number| id_of(number).fingerprint == fingerprint)?;
        Some(id_of(number).original)
    }

    /// An id outlasts `until` if an earlier one does, as after a leader whose clock was ahead.
    pub fn remember(&mut self, fingerprint: Fingerprint, original: StoredMessage, until: Mono) {
        let number = self.first.wrapping_add(self.len() as u32);
        self.remembered.push_back(RememberedId { fingerprint, original, until });
        self.index.insert_unique(fingerprint.0[0], number, hash_of(&self.remembered, self.first));
        self.budget.used.fetch_add(1, Relaxed);
    }

    pub fn expire(&mut self, now: Mono) {
        let before = self.len();
        while let Some(id) = self.remembered.pop_front_if(|id| id.until <= now) {
            if let Ok(entry) = self.index.find_entry(id.fingerprint.0[0], |number| *number == self.first) {
                entry.remove();
            }
            self.first = self.first.wrapping_add(1);
        }
        let left = self.len();
        if left == before {
            return;
        }
        self.budget.used.fetch_sub(before - left, Relaxed);
        if left < self.remembered.capacity() / 4 {
            self.remembered.shrink_to(2 * left);
            self.index.shrink_to(2 * left, hash_of(&self.remembered, self.first));
        }
    }
}

impl Drop for RecentIds {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.len(), Relaxed);
    }
}

fn hash_of(remembered: &VecDeque<RememberedId>, first: u32) -> impl Fn(&u32) -> u64 {
    move |number| remembered[number.wrapping_sub(first) as usize].fingerprint.0[0]
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn ids_expire_in_order_and_return_their_memory_even_when_their_numbers_wrap() {
        let budget = Arc::new(FifoIdBudget::new(1000));
        let mut ids = RecentIds::new(false, budget.clone());
        ids.first = u32::MAX - 500;
        let at = |ms| Mono::default().plus(Duration::from_millis(ms));
        // Many fingerprints have the same first half.
        let fingerprint = |nth: u64| Fingerprint([nth % 100, nth]);
        for nth in 0..1000 {
            ids.remember(fingerprint(nth), StoredMessage { offset: nth as Offset, id: Uuid::nil() }, at(nth));
        }
        assert!(ids.fits_budget(0) && !ids.fits_budget(1));
        ids.expire(at(899));
        let found = (0..1000).filter_map(|nth| Some(ids.original(fingerprint(nth))?.offset));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(900..1000));
        assert!(ids.fits_budget(900) && !ids.fits_budget(901) && ids.remembered.capacity() < 400);
        drop(ids);
        assert_eq!(budget.used.load(Relaxed), 0);
    }
}
