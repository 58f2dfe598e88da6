//! Runs requests on threads of their own, because they may search long logs. Each user has a share of the threads.

use super::error::ConsoleError;
use common::seam;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;
use transport::wire::ClientInfo;

const MAX_WORKERS: usize = 24;
const MAX_WORKERS_PER_USER: usize = 3;
/// Less than the time after which the connection closes.
pub const TIMEOUT: Duration = Duration::from_secs(25);

pub struct ConsoleWorkers {
    all: Arc<Semaphore>,
    /// Only users with requests in progress.
    shares: Mutex<HashMap<String, Weak<Semaphore>>>,
}

impl Default for ConsoleWorkers {
    fn default() -> ConsoleWorkers {
        ConsoleWorkers { all: Arc::new(Semaphore::new(MAX_WORKERS)), shares: Mutex::default() }
    }
}

impl ConsoleWorkers {
    /// Runs work that changes nothing. It ends when the returned future is dropped.
    pub async fn read<T: Send + 'static>(
        &self,
        client: &ClientInfo,
        work: impl AsyncFnOnce() -> Result<T, ConsoleError> + Send + 'static,
    ) -> Result<T, ConsoleError> {
        let (_is_wanted, abandoned) = oneshot::channel::<()>();
        let cancellable = async move || {
            tokio::select! {
                outcome = timeout(TIMEOUT, work()) => outcome.unwrap_or(Err(ConsoleError::Slow)),
                _ = abandoned => Err(ConsoleError::Slow),
            }
        };
        self.run(client, cancellable).await
    }

    /// Once begun, the work continues even if the browser has gone. It must limit its own time.
    pub async fn run<T: Send + 'static>(
        &self,
        client: &ClientInfo,
        work: impl AsyncFnOnce() -> Result<T, ConsoleError> + Send + 'static,
    ) -> Result<T, ConsoleError> {
        let permits =
            timeout(TIMEOUT, self.acquire(client)).await.ok().flatten().ok_or(ConsoleError::Busy)?;
        let (sender, done) = oneshot::channel();
        spawn(async move || {
            let _ = sender.send(work().await);
            drop(permits);
        })?;
        done.await.unwrap_or(Err(ConsoleError::Bug))
    }

    async fn acquire(&self, client: &ClientInfo) -> Option<[OwnedSemaphorePermit; 2]> {
        let own = self.share_of(client).acquire_owned().await.ok()?;
        Some([own, self.all.clone().acquire_owned().await.ok()?])
    }

    fn share_of(&self, client: &ClientInfo) -> Arc<Semaphore> {
        // Everyone who logs in with the key has the same principal.
        let user = match &*client.principal() {
            "User:ANONYMOUS" => client.id.to_string(),
            name => name.to_owned(),
        };
        let mut shares = self.shares.lock();
        shares.retain(|_, share| share.strong_count() > 0);
        let known = shares.entry(user).or_default();
        let share = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(MAX_WORKERS_PER_USER)));
        *known = Arc::downgrade(&share);
        share
    }
}

/// Does not use the threads for blocking work: each of them would keep the memory of its last response.
#[expect(clippy::disallowed_methods, reason = "simulated nodes have no console")]
pub fn spawn(work: impl AsyncFnOnce() + Send + 'static) -> Result<(), ConsoleError> {
    let runtime = Handle::current();
    let thread = std::thread::Builder::new().name("console".into());
    let spawned = thread.spawn(move || seam::catch_panic(move || runtime.block_on(work())));
    spawned.map(drop).map_err(|_| ConsoleError::Busy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use std::future::pending;

    #[tokio::test]
    async fn endless_searches_block_only_their_user_and_end_with_their_page() {
        let workers = ConsoleWorkers::default();
        let [busy, other] = [1, 2].map(|id| ClientInfo::new(id, ([127, 0, 0, 1], 1).into(), "C".into()));
        let mut searches =
            join_all((0..MAX_WORKERS).map(|_| workers.read::<()>(&busy, async || pending().await)));
        assert!((&mut searches).now_or_never().is_none());
        assert_eq!(workers.all.available_permits(), MAX_WORKERS - MAX_WORKERS_PER_USER);
        assert_eq!(workers.read(&other, async || Ok(7)).await.unwrap(), 7);
        drop(searches);
        assert!(timeout(TIMEOUT / 2, workers.all.acquire_many(MAX_WORKERS as u32)).await.is_ok());
    }
}
