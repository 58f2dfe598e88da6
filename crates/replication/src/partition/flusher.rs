//! Runs the fsyncs of one log, one at a time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::sync::AtomicU8;
use tokio::sync::{Mutex, OwnedMutexGuard};

const IDLE: u8 = 0;
const RUNNING: u8 = 1;
/// Records were appended after the running sync had begun: it is repeated.
const RUNNING_AND_REQUESTED: u8 = 2;

#[derive(Debug)]
pub(super) struct Flusher {
    state: AtomicU8,
    turn: Arc<Mutex<()>>,
}

impl Flusher {
    pub fn new() -> Flusher {
        Flusher { state: AtomicU8::new(IDLE), turn: Arc::default() }
    }

    /// Returns true if the caller must call [`Flusher::run`] on a thread that may block. Otherwise a running flush
    /// includes the request.
    pub fn request(&self) -> bool {
        let next = |state| Some(if state == IDLE { RUNNING } else { RUNNING_AND_REQUESTED });
        self.state.fetch_update(Ordering::AcqRel, Ordering::Acquire, next) == Ok(IDLE)
    }

    /// Calls `sync` until no request is left.
    pub fn run(&self, sync: impl Fn()) {
        loop {
            sync();
            if self.state.compare_exchange(RUNNING, IDLE, Ordering::AcqRel, Ordering::Acquire).is_ok() {
                return;
            }
            self.state.store(RUNNING, Ordering::Release);
        }
    }

    /// Callers that wait for their own fsync take turns, so that the waiting ones share the next fsync.
    pub async fn turn(&self) -> OwnedMutexGuard<()> {
        self.turn.clone().lock_owned().await
    }
}
