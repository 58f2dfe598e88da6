//! Locks that track whether the current thread holds any. A panic under such a lock leaves the guarded data half
//! changed, and these locks are not poisoned.

use super::{LONG_WAIT, SHORT_WAIT};
use parking_lot::lock_api;
use std::cell::Cell;

pub type Mutex<T> = lock_api::Mutex<RawMutex, T>;
pub type MutexGuard<'a, T> = lock_api::MutexGuard<'a, RawMutex, T>;
/// Only exclusive holders count.
pub type RwLock<T> = lock_api::RwLock<RawRwLock, T>;

thread_local! {
    static HELD: Cell<usize> = const { Cell::new(0) };
}

/// Whether this thread may be changing shared data.
pub fn holds_a_lock() -> bool {
    HELD.get() > 0
}

#[inline]
fn acquired() {
    HELD.set(HELD.get() + 1);
}

#[inline]
fn released() {
    HELD.set(HELD.get() - 1);
}

pub struct RawMutex(parking_lot::RawMutex);

impl RawMutex {
    #[cold]
    fn lock_contended(&self) -> <parking_lot::RawMutex as lock_api::RawMutex>::Guard {
        let lock = || lock_api::RawMutex::lock(&self.0);
        let Some(long_wait) = LONG_WAIT.get() else { return lock() };
        let mut guard = lock_api::RawMutexTimed::try_lock_for(&self.0, SHORT_WAIT);
        if guard.is_none() {
            long_wait(&mut || guard = Some(lock()));
        }
        guard.unwrap_or_else(lock)
    }
}

// SAFETY: parking_lot's lock provides the exclusion. This wrapper does not change when it is acquired and released.
unsafe impl lock_api::RawMutex for RawMutex {
    const INIT: RawMutex = RawMutex(parking_lot::RawMutex::INIT);

    type Guard = <parking_lot::RawMutex as lock_api::RawMutex>::Guard;

    #[inline]
    fn lock(&self) -> Self::Guard {
        let guard = self.0.try_lock().unwrap_or_else(|| self.lock_contended());
        acquired();
        guard
    }

    #[inline]
    fn try_lock(&self) -> Option<Self::Guard> {
        self.0.try_lock().inspect(|_| acquired())
    }

    #[inline]
    unsafe fn unlock(&self, guard: Self::Guard) {
        released();
        // SAFETY: the caller holds the lock.
        unsafe { self.0.unlock(guard) }
    }

    fn is_locked(&self) -> bool {
        self.0.is_locked()
    }
}

pub struct RawRwLock(parking_lot::RawRwLock);

// SAFETY: as above.
unsafe impl lock_api::RawRwLock for RawRwLock {
    const INIT: RawRwLock = RawRwLock(parking_lot::RawRwLock::INIT);

    type SharedGuard = <parking_lot::RawRwLock as lock_api::RawRwLock>::SharedGuard;
    type ExclusiveGuard = <parking_lot::RawRwLock as lock_api::RawRwLock>::ExclusiveGuard;

    #[inline]
    fn lock_shared(&self) -> Self::SharedGuard {
        self.0.lock_shared()
    }

    #[inline]
    fn try_lock_shared(&self) -> Option<Self::SharedGuard> {
        self.0.try_lock_shared()
    }

    #[inline]
    unsafe fn unlock_shared(&self, guard: Self::SharedGuard) {
        // SAFETY: the caller holds the lock.
        unsafe { self.0.unlock_shared(guard) }
    }

    #[inline]
    fn lock_exclusive(&self) -> Self::ExclusiveGuard {
        let guard = self.0.lock_exclusive();
        acquired();
        guard
    }

    #[inline]
    fn try_lock_exclusive(&self) -> Option<Self::ExclusiveGuard> {
        self.0.try_lock_exclusive().inspect(|_| acquired())
    }

    #[inline]
    unsafe fn unlock_exclusive(&self, guard: Self::ExclusiveGuard) {
        released();
        // SAFETY: the caller holds the lock.
        unsafe { self.0.unlock_exclusive(guard) }
    }

    fn is_locked(&self) -> bool {
        self.0.is_locked()
    }

    fn is_locked_exclusive(&self) -> bool {
        self.0.is_locked_exclusive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_track_whether_they_hold_a_lock() {
        let mutex = Mutex::new(1);
        let lock = RwLock::new(2);
        assert!(!holds_a_lock());
        let held = mutex.lock();
        assert!(holds_a_lock() && mutex.try_lock().is_none());
        assert!(!std::thread::scope(|scope| scope.spawn(holds_a_lock).join().unwrap()));
        let written = lock.write();
        drop(held);
        assert!(holds_a_lock() && lock.try_write().is_none());
        drop(written);
        let _read = lock.read();
        assert!(!holds_a_lock());
    }
}
