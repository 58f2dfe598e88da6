//! Keeps codec contexts for later batches. Creating one takes longer than processing a small batch.

use parking_lot::Mutex;

/// Limit for the memory of a pool's idle contexts, whatever the number of threads.
const MAX_IDLE_BYTES: usize = 6 << 20;

pub(super) trait Reusable {
    /// The memory that the context has allocated.
    fn bytes(&self) -> usize;
}

/// Idle contexts, the most recently used last.
pub(super) struct Pool<T>(Mutex<Vec<T>>);

impl<T: Reusable> Pool<T> {
    pub const fn new() -> Pool<T> {
        Pool(Mutex::new(Vec::new()))
    }

    pub fn take(&self, fits: impl Fn(&T) -> bool) -> Option<T> {
        let mut idle = self.0.lock();
        idle.iter().rposition(fits).map(|at| idle.remove(at))
    }

    /// Keeps `context` in place of the least recently used ones, unless it exceeds the limit by itself.
    pub fn put(&self, context: T) {
        let Some(room) = MAX_IDLE_BYTES.checked_sub(context.bytes()) else { return };
        let mut idle = self.0.lock();
        while idle.iter().map(T::bytes).sum::<usize>() > room {
            idle.remove(0);
        }
        idle.push(context);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A context of so many MiB.
    impl Reusable for usize {
        fn bytes(&self) -> usize {
            self << 20
        }
    }

    #[test]
    fn a_pool_keeps_the_latest_contexts_that_fit_its_limit() {
        let pool = Pool::<usize>::new();
        [1, 2, 3, 128, 1].into_iter().for_each(|context| pool.put(context));
        assert_eq!(pool.take(|context| *context == 3), Some(3));
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| pool.take(|_| true))), [1, 2]);
    }
}
