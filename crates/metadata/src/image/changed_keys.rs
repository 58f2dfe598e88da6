//! The keys that the last changes of an image have touched, so that its consumers need not compare everything.

use rpds::ListSync;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

/// At least so many changes are remembered. A consumer that is further behind compares all keys.
const KEPT: usize = 1024;
/// The number of the empty state, with which every image begins.
const EMPTY: u64 = 0;

/// Numbers are unique in the process, so an image is never mistaken for the ancestor of an unrelated one.
static LAST_NUMBER: AtomicU64 = AtomicU64::new(EMPTY);

/// Two generations of numbered changes, the newest first. They are no part of the state: all values are equal.
#[derive(Clone)]
pub(super) struct ChangedKeys<K> {
    recent: ListSync<(u64, K)>,
    earlier: ListSync<(u64, K)>,
    /// The number of the last forgotten change.
    forgotten: u64,
}

impl<K: Clone> ChangedKeys<K> {
    pub fn push(&mut self, key: K) {
        if self.recent.len() == KEPT {
            self.forgotten = self.earlier.first().map_or(self.forgotten, |(number, _)| *number);
            self.earlier = std::mem::take(&mut self.recent);
        }
        self.recent.push_front_mut((LAST_NUMBER.fetch_add(1, Ordering::Relaxed) + 1, key));
    }

    /// The keys that may have changed, with repetitions. `None` if `older` is too old, or no ancestor.
    pub fn since(&self, older: &ChangedKeys<K>) -> Option<Vec<&K>> {
        let last = older.recent.first().map_or(EMPTY, |(number, _)| *number);
        let mut keys = vec![];
        for (number, key) in self.recent.iter().chain(&self.earlier) {
            if *number == last {
                return Some(keys);
            }
            keys.push(key);
        }
        (self.forgotten == last).then_some(keys)
    }
}

impl<K> Default for ChangedKeys<K> {
    fn default() -> Self {
        ChangedKeys { recent: ListSync::new_sync(), earlier: ListSync::new_sync(), forgotten: EMPTY }
    }
}

impl<K> PartialEq for ChangedKeys<K> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<K> fmt::Debug for ChangedKeys<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(older: &ChangedKeys<usize>, changes: usize) -> ChangedKeys<usize> {
        let mut newer = older.clone();
        (0..changes).for_each(|key| newer.push(key));
        newer
    }

    #[test]
    fn an_image_knows_its_changes_since_a_recent_ancestor() {
        for size in [0, 1, KEPT - 1, KEPT, 2 * KEPT, 10 * KEPT + 1] {
            let older = after(&ChangedKeys::default(), size);
            for changes in [0, 1, KEPT] {
                assert_eq!(after(&older, changes).since(&older).map(|keys| keys.len()), Some(changes));
            }
            assert_eq!(after(&older, 2 * KEPT + 1).since(&older), None);
            assert_eq!(after(&older, 2).since(&after(&older, 1)), None, "a sibling");
        }
    }
}
