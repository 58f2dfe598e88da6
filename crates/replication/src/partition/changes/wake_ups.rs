//! Wake-ups that wait until a lock is released.

use super::ChangeNotifier;
use crate::partition::committer::Committer;
use smallvec::SmallVec;
use std::sync::Arc;
use std::task::Waker;

/// Bounds the search for duplicates, which only cost time.
const COMPARED: usize = 16;

/// The readers and waiters that a change concerns. They are woken when this is dropped. The committer and the
/// streams of two followers take no allocation.
#[derive(Debug, Default)]
pub struct WakeUps(SmallVec<WakeUp, 3>);

#[derive(Debug)]
pub(super) enum WakeUp {
    Reader(Arc<ChangeNotifier>),
    Waiter(Waker),
    Committer(Arc<Committer>),
}

impl WakeUp {
    fn is_same_reader(&self, other: &WakeUp) -> bool {
        match (self, other) {
            (WakeUp::Reader(a), WakeUp::Reader(b)) => Arc::ptr_eq(a, b),
            (WakeUp::Committer(a), WakeUp::Committer(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }
}

impl WakeUps {
    pub(super) fn push(&mut self, wake_up: WakeUp) {
        self.0.push(wake_up);
    }

    pub(in crate::partition) fn add_committer(&mut self, committer: Arc<Committer>) {
        self.0.push(WakeUp::Committer(committer));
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
                WakeUp::Committer(committer) => committer.wake(),
            }
        }
    }
}
