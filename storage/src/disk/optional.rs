//! System calls that a kernel, a sandbox or a file system may not support. Each has a plain call as its fallback.

use std::sync::atomic::{AtomicBool, Ordering};

use rustix::io::Errno;

/// An optional call on one open file. Once it turns out to be unsupported, it is not made again.
#[derive(Debug, Default)]
pub(super) struct Optional {
    is_unsupported: AtomicBool,
}

impl Optional {
    /// Runs `call`. Returns `None` if it is unsupported. The fallback then shows whether the disk works.
    pub fn call<T>(&self, call: impl FnOnce() -> Result<T, Errno>) -> Option<Result<T, Errno>> {
        if self.is_unsupported() {
            return None;
        }
        let result = call();
        if result.as_ref().is_err_and(|errno| is_unsupported(*errno)) {
            self.set_unsupported();
            return None;
        }
        Some(result)
    }

    pub fn is_unsupported(&self) -> bool {
        self.is_unsupported.load(Ordering::Relaxed)
    }

    pub(crate) fn set_unsupported(&self) {
        self.is_unsupported.store(true, Ordering::Relaxed);
    }
}

/// Whether `errno` from an optional call means that the call is unsupported. Seccomp filters return EPERM or ENOSYS for
/// unknown calls, file systems EINVAL or EOPNOTSUPP. From plain calls these errors have other meanings.
pub fn is_unsupported(errno: Errno) -> bool {
    [Errno::NOSYS, Errno::PERM, Errno::INVAL, Errno::OPNOTSUPP].contains(&errno)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_calls_are_made_once() {
        for errno in [Errno::NOSYS, Errno::PERM, Errno::INVAL, Errno::OPNOTSUPP] {
            let optional = Optional::default();
            let mut calls = 0;
            for _ in 0..3 {
                let done = optional.call(|| {
                    calls += 1;
                    Err::<(), _>(errno)
                });
                assert_eq!(done, None);
            }
            assert_eq!(calls, 1, "{errno}");
        }
    }

    #[test]
    fn disk_errors_are_returned() {
        let optional = Optional::default();
        for errno in [Errno::IO, Errno::ROFS, Errno::NOSPC, Errno::AGAIN] {
            assert_eq!(optional.call(|| Err::<(), _>(errno)), Some(Err(errno)));
        }
        assert_eq!(optional.call(|| Ok(7)), Some(Ok(7)));
    }
}
