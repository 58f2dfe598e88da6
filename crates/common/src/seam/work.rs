//! Background tasks, blocking work and dedicated threads.

use super::catch_panic;
use super::dedicated::parent_runtime;
use futures_util::FutureExt;
use std::io;
use std::panic::resume_unwind;
use std::time::Duration;
use storage::disk::without_blocking;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinHandle};

/// The result of [`blocking`] or [`background`] work.
pub type BlockingHandle<T> = JoinHandle<T>;

/// `tokio::spawn`. With the box, the compiler builds tokio's task code once for each result type, not for each caller.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}

/// Runs blocking work on a separate thread. It is boxed for the same reason as in [`spawn`].
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BlockingHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    #[cfg(feature = "simulation")]
    if let Some(host) = super::simulation::host() {
        let turn = host.data_turn();
        return tokio::spawn(async move {
            turn.await;
            work()
        });
    }
    // Tasks with a thread of their own share the limit for blocking threads with all others.
    parent_runtime().unwrap_or_else(Handle::current).spawn_blocking(work)
}

/// Like [`blocking`], for long work that nobody waits for. It has a thread with a low priority, so that requests do not
/// wait for the processor.
pub fn background<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BlockingHandle<T> {
    #[cfg(feature = "simulation")]
    if super::simulation::host().is_some() {
        return blocking(work);
    }
    blocking(move || with_low_priority(work))
}

/// Bytes after which background work offers its processor to other threads. The kernel would let it run for
/// milliseconds first, while a request waits.
pub const YIELD_BYTES: usize = 128 << 10;

/// Runs `work` on a new thread, because only root can raise the priority of this one again.
fn with_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    /// The weight of the thread is a tenth of the normal one.
    const NICE: i32 = 10;
    let runtime = Handle::current();
    let mut work = Some(work);
    let mut done = None;
    let run = || {
        // A thread may always lower its own priority.
        let _ = rustix::process::setpriority_process(None, NICE);
        let _runtime = runtime.enter();
        done = work.take().map(|work| work());
    };
    // If there can be no more threads, the work runs here.
    std::thread::scope(|scope| std::thread::Builder::new().spawn_scoped(scope, run).map(drop)).ok();
    match (done, work) {
        (Some(done), _) => done,
        (None, Some(work)) => work(),
        (None, None) => unreachable!("the scope passes panics on"),
    }
}

/// The same for the owner of the state that `work` changes. A panic propagates to the caller.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match blocking(work).await.map_err(JoinError::try_into_panic) {
        Ok(done) => done,
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is shutting down, and this task with it.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Runs `read` on this thread if all files that it reads are in the page cache, otherwise on a separate thread, so
/// that this one never waits for a disk. Returns `input` with the result. `None` after a panic or during shutdown.
pub async fn read_file_data<I: Send + 'static, O: Send + 'static>(
    input: I,
    read: impl Fn(&I) -> O + Send + 'static,
) -> Option<(I, O)> {
    if let Some(output) = without_blocking(|| read(&input)) {
        return Some((input, output));
    }
    let output = blocking(move || {
        let output = catch_panic(|| read(&input))?;
        Some((input, output))
    });
    output.await.ok().flatten()
}

/// Whether callers may use several threads.
pub fn can_block() -> bool {
    #[cfg(feature = "simulation")]
    return super::simulation::host().is_none();
    #[cfg(not(feature = "simulation"))]
    true
}

/// A thread with a runtime of its own, for tasks that must not wait for others.
pub struct Thread {
    /// Receives a value when the thread ends, or an error if it panicked.
    ended: oneshot::Receiver<()>,
}

impl Thread {
    /// Runs `work` to its end, then drops `held`.
    pub fn spawn(
        name: &str,
        work: impl Future<Output = ()> + Send + 'static,
        held: impl Send + 'static,
    ) -> io::Result<Thread> {
        // If no thread can be started for blocking work, tokio lets the work wait for one that exists. Without any, it
        // panics.
        let with_blocking_thread = async move {
            if can_block() {
                blocking(|| ());
            }
            work.await
        };
        Thread::spawn_alone(name, with_blocking_thread, held)
    }

    /// For work whose blocking parts run on another runtime.
    pub(super) fn spawn_alone(
        name: &str,
        work: impl Future<Output = ()> + Send + 'static,
        held: impl Send + 'static,
    ) -> io::Result<Thread> {
        let (end, ended) = oneshot::channel();
        #[cfg(feature = "simulation")]
        if super::simulation::host().is_some() {
            tokio::spawn(async move {
                work.await;
                drop(held);
                let _ = end.send(());
            });
            return Ok(Thread { ended });
        }
        let runtime = Builder::new_current_thread().enable_all().thread_keep_alive(Duration::MAX).build()?;
        std::thread::Builder::new().name(name.into()).spawn(move || {
            runtime.block_on(work);
            drop(runtime);
            drop(held);
            // The receiver may have been dropped.
            let _ = end.send(());
        })?;
        Ok(Thread { ended })
    }

    /// Waits for the end of the thread. False if it panicked.
    pub async fn join(self) -> bool {
        self.ended.await.is_ok()
    }
}
