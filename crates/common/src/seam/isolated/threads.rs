//! The threads that make the disk calls of one directory, and the decision that its disk hangs.

use rustix::io::Errno;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel, sync_channel};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::disk::at_path;
use storage::sync::{Mutex, SHORT_WAIT};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Callers count ticks instead of reading a clock, so that a pause of the whole process does not count.
pub const TICK: Duration = Duration::from_secs(1);
/// A disk hangs if a call waits for so many ticks in which no write or sync ends.
const MAX_SILENT_TICKS: u32 = 30;
/// It also hangs if one call takes so many. Writes to the page cache can succeed long after the device has stopped.
const MAX_CALL_TICKS: u32 = 300;

/// Calls its argument once the disk has responded, before it wakes the caller.
type Job = Box<dyn FnOnce(&dyn Fn()) + Send>;

/// One thread for each concurrent call, so that no append waits behind a sync. They end when this is dropped.
#[derive(Debug)]
pub struct DiskThreads {
    dir: PathBuf,
    tick: Duration,
    /// The thread that was used last is at the end.
    idle: Mutex<Vec<Sender<Assignment>>>,
    /// Starts threads. They would inherit the low priority of some callers.
    starter: Sender<Receiver<Assignment>>,
    /// Writes and syncs that have ended.
    writes: AtomicU64,
    is_abandoned: AtomicBool,
}

struct Assignment {
    job: Job,
    /// The thread adds `queue`, which is its own, to the idle ones of `threads`.
    threads: Weak<DiskThreads>,
    queue: Sender<Assignment>,
}

/// A call that has begun. The result bypasses the channel, whose code would be compiled again for each type.
pub struct PendingCall<T> {
    ended: Receiver<()>,
    result: Arc<Mutex<Option<T>>>,
}

impl DiskThreads {
    pub fn start(dir: PathBuf, tick: Duration) -> io::Result<Arc<DiskThreads>> {
        let (starter, wanted) = channel::<Receiver<Assignment>>();
        let thread = || std::thread::Builder::new().name("disk".into());
        thread().spawn(move || {
            for assignments in wanted {
                if let Err(error) = thread().spawn(move || serve(assignments)) {
                    tracing::warn!(%error, "cannot start a thread for a log directory");
                }
            }
        })?;
        let (idle, writes, is_abandoned) = Default::default();
        Ok(Arc::new(DiskThreads { dir, tick, idle, starter, writes, is_abandoned }))
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::Relaxed)
    }

    /// Fails once the directory is abandoned, with an error that takes it offline.
    pub fn check(&self) -> io::Result<()> {
        if self.is_abandoned() { Err(at_path(&self.dir, Errno::TIMEDOUT)) } else { Ok(()) }
    }

    /// Waits for `call` unless the disk hangs.
    pub fn call<T: Send + 'static>(
        self: &Arc<Self>,
        call: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.wait(&self.begin(call)?)?
    }

    /// The same for a write or a sync. Its end shows that the disk responds.
    pub fn write(self: &Arc<Self>, call: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
        let result = self.call(call);
        self.writes.fetch_add(1, Ordering::Relaxed);
        result
    }

    pub fn begin<T: Send + 'static>(
        self: &Arc<Self>,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<PendingCall<T>> {
        let (end, ended) = sync_channel(1);
        let result = Arc::new(Mutex::new(None));
        let pending = PendingCall { ended, result: result.clone() };
        self.assign(Box::new(move |set_idle: &dyn Fn()| {
            let value = call();
            *result.lock() = Some(value);
            set_idle();
            // The caller may have given up.
            let _ = end.send(());
        }))?;
        Ok(pending)
    }

    fn assign(self: &Arc<Self>, job: Job) -> io::Result<()> {
        self.check()?;
        let idle = self.idle.lock().pop();
        // Without a thread the job is dropped, which ends the wait for it.
        let queue = idle.unwrap_or_else(|| {
            let (queue, assignments) = channel();
            let _ = self.starter.send(assignments);
            queue
        });
        let _ = queue.send(Assignment { job, threads: Arc::downgrade(self), queue: queue.clone() });
        Ok(())
    }

    pub fn wait<T>(&self, call: &PendingCall<T>) -> io::Result<T> {
        self.finish(call, MAX_SILENT_TICKS)
    }

    /// The same for a call that can take minutes on a healthy disk.
    pub(crate) fn wait_long<T>(&self, call: &PendingCall<T>) -> io::Result<T> {
        self.finish(call, MAX_CALL_TICKS)
    }

    /// Waits for a signal from a call that is still running.
    pub(crate) fn wait_for_signal(&self, signal: &Receiver<()>) -> io::Result<()> {
        self.receive(signal, MAX_SILENT_TICKS)
    }

    fn finish<T>(&self, call: &PendingCall<T>, max_silent_ticks: u32) -> io::Result<T> {
        self.receive(&call.ended, max_silent_ticks)?;
        Ok(call.result.lock().take().expect("a call ends once, after it has stored its result"))
    }

    fn receive(&self, response: &Receiver<()>, max_silent_ticks: u32) -> io::Result<()> {
        let mut received = response.recv_timeout(SHORT_WAIT);
        if received.is_err() {
            let mut has_ended = || {
                received = response.recv_timeout(self.tick);
                !matches!(received, Err(RecvTimeoutError::Timeout))
            };
            leave_runtime(&mut || self.watch(&mut has_ended, max_silent_ticks));
            self.check()?;
        }
        received.map_err(|_| at_path(&self.dir, Errno::NOMEM))
    }

    /// Returns once a call has ended or the directory is abandoned. `has_ended` waits for up to one tick.
    fn watch(&self, has_ended: &mut dyn FnMut() -> bool, max_silent_ticks: u32) {
        let mut silent_ticks = 0;
        for _ in 0..MAX_CALL_TICKS {
            let writes = self.writes.load(Ordering::Relaxed);
            if self.is_abandoned() || has_ended() {
                return;
            }
            silent_ticks = if writes == self.writes.load(Ordering::Relaxed) { silent_ticks + 1 } else { 0 };
            if silent_ticks >= max_silent_ticks {
                break;
            }
        }
        if !self.is_abandoned.swap(true, Ordering::Relaxed) {
            tracing::error!("{}: the disk hangs; this log directory goes offline", self.dir.display());
        }
    }
}

fn serve(assignments: Receiver<Assignment>) {
    for Assignment { job, threads, queue } in assignments {
        job(&|| {
            if let Some(threads) = threads.upgrade() {
                threads.idle.lock().push(queue.clone());
            }
        });
    }
}

/// Runs `wait`. If this is a request thread, another one takes over its other tasks.
pub(crate) fn leave_runtime(wait: &mut dyn FnMut()) {
    if Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
        crate::seam::workers::end_turn();
        tokio::task::block_in_place(wait);
    } else {
        wait();
    }
}
