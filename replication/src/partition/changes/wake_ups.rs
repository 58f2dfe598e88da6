//! Wake-ups that wait until a lock is released.

use super::{ChangeNotifier, LatestBatch};
use std::sync::Arc;
use std::task::Waker;

/// The readers and waiters that a change concerns. They are woken when this is dropped.
#[derive(Debug, Default)]
pub struct WakeUps(Vec<WakeUp>);

#[derive(Debug)]
pub(super) enum WakeUp {
    Reader(Arc<ChangeNotifier>),
    Waiter(Waker),
}

impl WakeUps {
    pub fn add(&mut self, mut more: WakeUps) {
        if self.0.is_empty() {
            std::mem::swap(self, &mut more);
        } else {
            self.0.append(&mut more.0);
        }
    }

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
