//! Wake-ups that wait until a lock is released.

use super::{ChangeNotifier, LatestBatch};
use smallvec::SmallVec;
use std::sync::Arc;
use std::task::Waker;

/// The readers and waiters that a change concerns. They are woken when this is dropped. The streams of two followers
/// take no allocation.
#[derive(Debug, Default)]
pub struct WakeUps(SmallVec<[WakeUp; 2]>);

#[derive(Debug)]
pub(super) enum WakeUp {
    Reader(Arc<ChangeNotifier>),
    Waiter(Waker),
}

impl WakeUps {
    pub(super) fn push(&mut self, wake_up: WakeUp) {
        self.0.push(wake_up);
    }

    /// Runs the readers that allow it on this thread, and wakes the others. The partition must not be locked.
    pub fn run_inline(mut self, latest: Option<LatestBatch<'_>>) {
        self.0.retain(|wake_up| !matches!(wake_up, WakeUp::Reader(reader) if reader.read_inline(latest)));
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
