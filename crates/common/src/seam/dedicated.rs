//! Tasks with a thread of their own. They may wait in system calls without delaying other tasks.

use super::Thread;
use std::cell::{Cell, OnceCell};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

thread_local! {
    /// On a dedicated thread: the runtime that has started it.
    static PARENT: OnceCell<Handle> = const { OnceCell::new() };
    static IS_SHARED: Cell<bool> = const { Cell::new(false) };
}

/// Spawns a task on a thread of its own. Like any task, it ends with the present runtime. It is an ordinary task if
/// that runtime has only one thread, as in simulations, or if the process cannot start another one.
pub fn spawn_dedicated(name: &'static str, work: impl Future<Output = ()> + Send + 'static) {
    super::spawn(run_dedicated(name, work));
}

/// Runs `work` on a new thread until it ends, or this future is dropped.
pub async fn run_dedicated<F: Future<Output = ()> + Send + 'static>(name: &'static str, work: F) {
    let parent = Handle::current();
    if parent.runtime_flavor() == RuntimeFlavor::CurrentThread {
        return work.await;
    }
    // The work is handed over once the thread exists.
    let (handover, handed_over) = oneshot::channel::<F>();
    let (_running, dropped) = oneshot::channel::<()>();
    let on_thread = async move {
        PARENT.with(|cell| _ = cell.set(parent));
        let Ok(work) = handed_over.await else { return };
        tokio::select! {
            biased;
            () = work => {}
            _ = dropped => {}
        }
    };
    match Thread::spawn_alone(name, on_thread, ()) {
        Ok(thread) => {
            // The thread waits for it.
            let _ = handover.send(work);
            thread.join().await;
        }
        Err(error) => {
            tracing::warn!(
                %error,
                "cannot start a dedicated thread for a {name}; running it on the request threads instead"
            );
            work.await;
        }
    }
}

/// The threads for one kind of transfer: half as many as serve requests, and at least one.
pub fn transfer_threads() -> usize {
    (parent_runtime().unwrap_or_else(Handle::current).metrics().num_workers() / 2).max(1)
}

/// Declares that other tasks run on this dedicated thread too.
pub(super) fn share_this_thread() {
    IS_SHARED.set(true);
}

/// Whether the present task may wait in a system call without delaying another one.
pub(super) fn has_own_thread() -> bool {
    parent_runtime().is_some() && !IS_SHARED.get()
}

/// The runtime that has spawned the present thread, if that is a dedicated one.
pub(super) fn parent_runtime() -> Option<Handle> {
    PARENT.with(|parent| parent.get().cloned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seam::blocking;
    use crate::testing::hang_limit;
    use std::future::pending;
    use std::sync::mpsc;
    use tokio::runtime::{Builder, Runtime};

    fn one_worker() -> Runtime {
        Builder::new_multi_thread().worker_threads(1).thread_name("parent").build().unwrap()
    }

    fn thread_name() -> String {
        std::thread::current().name().unwrap_or_default().to_owned()
    }

    #[test]
    fn other_tasks_run_while_a_dedicated_one_blocks() {
        let runtime = one_worker();
        let (blocks, is_blocking) = mpsc::channel();
        let (release, released) = mpsc::channel();
        let (end, ended) = mpsc::channel();
        let _entered = runtime.enter();
        spawn_dedicated("test", async move {
            blocks.send(()).unwrap();
            end.send(released.recv_timeout(hang_limit())).unwrap();
        });
        is_blocking.recv_timeout(hang_limit()).unwrap();
        runtime.spawn(async move { release.send(()).unwrap() });
        assert_eq!(ended.recv().unwrap(), Ok(()));
    }

    #[test]
    fn blocking_work_runs_on_the_threads_of_the_parent() {
        let runtime = one_worker();
        let (report, names) = mpsc::channel();
        let _entered = runtime.enter();
        spawn_dedicated("test", async move {
            report.send([thread_name(), blocking(thread_name).await.unwrap()]).unwrap();
        });
        assert_eq!(names.recv_timeout(hang_limit()).unwrap(), ["test", "parent"]);
    }

    #[test]
    fn a_dedicated_task_ends_with_its_runtime() {
        let runtime = one_worker();
        let (running, is_running) = mpsc::channel();
        runtime.block_on(async {
            spawn_dedicated("test", async move {
                running.send(()).unwrap();
                pending::<()>().await;
            });
        });
        is_running.recv_timeout(hang_limit()).unwrap();
        drop(runtime);
        assert_eq!(is_running.recv_timeout(hang_limit()), Err(mpsc::RecvTimeoutError::Disconnected));
    }

    #[tokio::test]
    async fn a_runtime_with_one_thread_runs_the_task_itself() {
        let (report, is_dedicated) = oneshot::channel();
        spawn_dedicated("test", async move { report.send(parent_runtime().is_some()).unwrap() });
        assert!(!is_dedicated.await.unwrap());
    }
}
