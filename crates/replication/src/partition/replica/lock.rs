//! The lock of a replica. Readers that a change concerns are woken after it was released: they would wait for it.

use super::Inner;
use crate::partition::changes::WakeUps;
use std::ops::{Deref, DerefMut};
use storage::sync::{Mutex, MutexGuard};

#[derive(Debug)]
pub(super) struct ReplicaLock(Mutex<Inner>);

/// The state of the replica while it is locked.
pub(super) struct Locked<'a> {
    /// Dropped before `wake_ups`.
    inner: MutexGuard<'a, Inner>,
    wake_ups: WakeUps,
}

impl ReplicaLock {
    pub fn new(inner: Inner) -> ReplicaLock {
        ReplicaLock(Mutex::new(inner))
    }

    pub fn lock(&self) -> Locked<'_> {
        Locked { inner: self.0.lock(), wake_ups: WakeUps::default() }
    }
}

impl Locked<'_> {
    /// Releases the lock, and leaves the wake-ups to the caller.
    pub fn unlock(mut self) -> WakeUps {
        std::mem::take(&mut self.inner.wake_ups)
    }
}

impl Deref for Locked<'_> {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.inner
    }
}

impl DerefMut for Locked<'_> {
    fn deref_mut(&mut self) -> &mut Inner {
        &mut self.inner
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        self.wake_ups = std::mem::take(&mut self.inner.wake_ups);
    }
}
