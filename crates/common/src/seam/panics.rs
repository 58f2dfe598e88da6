//! Panics: a contained one fails a request, any other one ends the process.
//!
//! A panic can leave shared state half changed, or end a background task on a node that still answers requests. So the
//! process survives it only where that is known to be harmless: see [`catch_panic`].

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};
use storage::sync::holds_a_lock;

/// The end of each message about a bug. Packages include the file that it names.
pub const PLEASE_REPORT: &str = "please report it to the supplier of this build (see .github/SECURITY.md)";

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// Installs a panic hook: a panic that is not contained calls `report` and ends the process.
pub fn end_process_on_panic(report: fn(&PanicHookInfo)) {
    panic::set_hook(Box::new(move |info| {
        if IS_CONTAINED.get() && !holds_a_lock() {
            let place = info.location();
            let text = info.payload_as_str();
            return tracing::error!(
                place = place.map(tracing::field::display),
                text,
                "a request was dropped because of a bug; {PLEASE_REPORT}"
            );
        }
        report(info);
        // No running task can be relied on for an orderly shutdown.
        std::process::abort();
    }));
}

/// Runs `work`, and returns `None` if it panics. It must change shared state only under locks: the state is consistent
/// if it holds none at the panic. Otherwise the process ends.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Option<T> {
    let before = IS_CONTAINED.replace(true);
    let done = catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(before);
    done.ok()
}

/// A task that ends if it panics, under the conditions of [`catch_panic`].
pub struct CatchPanic<F>(pub Pin<Box<F>>);

impl<F: Future<Output = ()>> Future for CatchPanic<F> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        catch_panic(|| self.0.as_mut().poll(cx)).unwrap_or(Poll::Ready(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;
    use storage::sync::Mutex;

    /// The case that a child process of the test runs.
    const CASE: &str = "DRAVE_TEST_PANICS";
    const REPORT: &str = "reported panic";

    /// Runs a case in a child process. Returns whether the process survived, and whether it reported the panic.
    fn run(case: &str) -> (bool, bool) {
        let mut process = Command::new(std::env::current_exe().unwrap());
        process
            .args(["--exact", "seam::panics::tests::a_process_that_panics", "--nocapture"])
            .env(CASE, case);
        let output = process.output().unwrap();
        let is_reported = String::from_utf8_lossy(&output.stderr).contains(REPORT);
        (output.status.success(), is_reported)
    }

    #[test]
    fn only_contained_panics_without_a_lock_are_survived() {
        for survived in ["contained", "task", "unlocked"] {
            assert_eq!(run(survived), (true, false), "{survived}");
        }
        for ended in ["alone", "locked", "thread"] {
            assert_eq!(run(ended), (false, true), "{ended}");
        }
    }

    /// Runs only in a child process.
    #[tokio::test]
    async fn a_process_that_panics() {
        let Ok(case) = std::env::var(CASE) else { return };
        end_process_on_panic(|_| eprintln!("{REPORT}"));
        let lock = Mutex::new(());
        let locked = || {
            let _held = lock.lock();
            panic!("{case}");
        };
        match &*case {
            "contained" => assert_eq!(catch_panic(|| panic!("{case}")), None::<()>),
            "task" => CatchPanic(Box::pin(async { panic!("a task") })).await,
            "unlocked" => {
                drop(lock.lock());
                assert_eq!(catch_panic(|| panic!("{case}")), None::<()>);
            }
            "locked" => _ = catch_panic(locked),
            "thread" => _ = std::thread::spawn(|| panic!("a thread")).join(),
            _ => panic!("{case}"),
        }
    }
}
