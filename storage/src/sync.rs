//! Locks, atomics and shared values. Under the feature `shuttle` a test controls the order in which threads use them,
//! in this crate and in the crates above it.

#[cfg(not(feature = "shuttle"))]
mod tracked;

#[cfg(not(feature = "shuttle"))]
pub use arc_swap::ArcSwap;
#[cfg(not(feature = "shuttle"))]
pub use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64};
#[cfg(not(feature = "shuttle"))]
pub use tracked::{Mutex, MutexGuard, RwLock, holds_a_lock};

#[cfg(feature = "shuttle")]
pub use shuttle::sync::MutexGuard;
#[cfg(feature = "shuttle")]
pub use shuttle::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64};
#[cfg(feature = "shuttle")]
pub use turns::{ArcSwap, Mutex, RwLock, holds_a_lock};

/// A request thread that waits for longer, for a lock or an isolated disk, hands its other tasks to another thread.
pub const SHORT_WAIT: std::time::Duration = std::time::Duration::from_millis(20);

/// If set, it runs the rest of each wait for a [`Mutex`] after [`SHORT_WAIT`].
pub static LONG_WAIT: std::sync::OnceLock<RunWait> = std::sync::OnceLock::new();

type RunWait = fn(&mut dyn FnMut());

#[cfg(feature = "shuttle")]
mod turns {
    use shuttle::sync::{MutexGuard, RwLockReadGuard, RwLockWriteGuard};
    use std::sync::Arc;

    /// A panic under a lock ends the test.
    const NOT_POISONED: &str = "no thread panicked";

    /// Not needed in these tests.
    pub fn holds_a_lock() -> bool {
        false
    }

    #[derive(Debug, Default)]
    pub struct Mutex<T>(shuttle::sync::Mutex<T>);

    impl<T> Mutex<T> {
        pub const fn new(value: T) -> Mutex<T> {
            Mutex(shuttle::sync::Mutex::new(value))
        }

        pub fn lock(&self) -> MutexGuard<'_, T> {
            self.0.lock().expect(NOT_POISONED)
        }

        pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
            self.0.try_lock().ok()
        }
    }

    #[derive(Debug, Default)]
    pub struct RwLock<T>(shuttle::sync::RwLock<T>);

    impl<T> RwLock<T> {
        pub fn new(value: T) -> RwLock<T> {
            RwLock(shuttle::sync::RwLock::new(value))
        }

        pub fn read(&self) -> RwLockReadGuard<'_, T> {
            self.0.read().expect(NOT_POISONED)
        }

        pub fn write(&self) -> RwLockWriteGuard<'_, T> {
            self.0.write().expect(NOT_POISONED)
        }
    }

    /// A scheduling point for each read and write, as for an atomic.
    #[derive(Debug)]
    pub struct ArcSwap<T>(Mutex<Arc<T>>);

    impl<T> ArcSwap<T> {
        pub fn new(value: Arc<T>) -> ArcSwap<T> {
            ArcSwap(Mutex::new(value))
        }

        pub fn from_pointee(value: T) -> ArcSwap<T> {
            ArcSwap::new(Arc::new(value))
        }

        pub fn load(&self) -> Arc<T> {
            self.load_full()
        }

        pub fn load_full(&self) -> Arc<T> {
            self.0.lock().clone()
        }

        pub fn store(&self, value: Arc<T>) {
            *self.0.lock() = value;
        }
    }
}
