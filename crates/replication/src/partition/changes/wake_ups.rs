//! Wake-ups that wait until a lock is released.

use super::ChangeNotifier;
use smallvec::SmallVec;
use std::sync::Arc;
use std::task::Waker;

/// Bounds the search for duplicates, which only cost time.
const COMPARED: usize = 16;

/// The readers and waiters that a change concerns. They are woken when this is dropped. The streams of two followers
/// take no allocation.
#[derive(Debug, Default)]
pub struct WakeUps(SmallVec<[WakeUp; 2]>);

#[derive(Debug)]
pub(super) enum WakeUp {
    Reader(Arc<ChangeNotifier>),
    Waiter(Waker),
}

impl WakeUp {
    fn is_same_reader(&self, other: &WakeUp) -> bool {
        matches!((self, other), (WakeUp::Reader(a), WakeUp::Reader(b)) if Arc::ptr_eq(a, b))
    }
}

impl WakeUps {
    pub(super) fn push(&mut self, wake_up: WakeUp) {
        self.0.push(wake_up);
    }

    /// Adds those of another partition, so that a reader of both finds both changes at once.
    pub fn merge(&mut self, mut other: WakeUps) {
        for wake_up in other.0.drain(..) {
            if !self.0.iter().rev().take(COMPARED).any(|known| known.is_same_reader(&wake_up)) {
                self.0.push(wake_up);
            }
        }
    }

    /// Runs the readers that allow it on this thread, and wakes the others. The partition must not be locked.
    pub(crate) fn run_inline(mut self) {
        self.0.retain(|wake_up| !matches!(wake_up, WakeUp::Reader(reader) if reader.read_inline()));
    }
}

impl Drop for WakeUps {
    fn drop(&mut self) {
        for wake_up in &self.0 {
            match wake_up {
                WakeUp::Reader(reader) => reader.wake(),
                WakeUp::Waiter(waker) => waker.wake_by_ref(),
            }
        }
    }
}
