//! Non-blocking reads, for threads that must not wait for a device.

use std::cell::Cell;
use std::io;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadMode {
    Blocking,
    NonBlocking,
    /// Non-blocking, and a read has been refused.
    Refused,
}

thread_local! {
    static READ_MODE: Cell<ReadMode> = const { Cell::new(ReadMode::Blocking) };
}

/// Runs `work` with non-blocking reads. Reads of a [real file](super::RealDisk) that are not in memory fail at once
/// with `WouldBlock`. Returns `None` if a read failed this way. `work` must then be repeated on a thread that may
/// block.
pub fn without_blocking<T>(work: impl FnOnce() -> T) -> Option<T> {
    /// Restores blocking reads, even if `work` panics.
    struct Restore;

    impl Drop for Restore {
        fn drop(&mut self) {
            READ_MODE.set(ReadMode::Blocking);
        }
    }

    let _restore = Restore;
    READ_MODE.set(ReadMode::NonBlocking);
    let result = work();
    (READ_MODE.get() == ReadMode::NonBlocking).then_some(result)
}

/// Whether a read has been refused, so that the result of [`without_blocking`] will be discarded.
pub fn has_refused_read() -> bool {
    READ_MODE.get() == ReadMode::Refused
}

/// Whether reads may block.
pub fn may_wait() -> bool {
    READ_MODE.get() == ReadMode::Blocking
}

/// Records that a read was refused.
pub(super) fn refuse() {
    READ_MODE.set(ReadMode::Refused);
}

/// Refuses long work like a read that would block.
pub(crate) fn check_may_block() -> io::Result<()> {
    if may_wait() {
        return Ok(());
    }
    refuse();
    Err(io::ErrorKind::WouldBlock.into())
}
