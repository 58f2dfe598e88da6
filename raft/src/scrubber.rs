//! Checks the files of a running member, and rewrites damaged ones from its memory.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use storage::log::Finding;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::applier::Applier;
use crate::settings::DiskExecutor;
use crate::snapshot::Snapshots;
use crate::status::{QuorumState, QuorumStatus};
use crate::store::Store;
use crate::types::Types;

type Raft = openraft::Raft<Types, Applier>;

/// Before the first check, and after one that failed.
const SHORT_INTERVAL: Duration = Duration::from_secs(5 * 60);
const INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The shortest time between two checks that a failed read causes.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// openraft ignores the request for a snapshot while it builds one, so the request is repeated.
const SNAPSHOT_ATTEMPTS: usize = 5;
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct WalScrubber {
    raft: Raft,
    store: Store,
    snapshots: Arc<Snapshots>,
    executor: DiskExecutor,
    /// Locked during a check.
    checking: tokio::sync::Mutex<()>,
    /// Why the last check or its repair failed.
    pub failure: Mutex<Option<String>>,
}

impl WalScrubber {
    pub fn new(raft: Raft, store: Store, snapshots: Arc<Snapshots>, executor: DiskExecutor) -> WalScrubber {
        WalScrubber {
            raft,
            store,
            snapshots,
            executor,
            checking: tokio::sync::Mutex::new(()),
            failure: Mutex::new(None),
        }
    }

    /// Runs until the member has stopped.
    pub async fn run(self: Arc<Self>, failed_read: Arc<Notify>, mut status: watch::Receiver<QuorumStatus>) {
        tokio::select! {
            biased;
            _ = status.wait_for(|status| status.state != QuorumState::Running) => {}
            () = self.check_periodically(&failed_read) => {}
        }
    }

    async fn check_periodically(&self, failed_read: &Notify) {
        let mut pause = SHORT_INTERVAL;
        loop {
            let _is_due = timeout(pause, failed_read.notified()).await;
            pause = if self.check().await.is_ok() { INTERVAL } else { SHORT_INTERVAL };
            sleep(MIN_INTERVAL).await;
        }
    }

    /// Returns what was found and repaired.
    pub async fn check(&self) -> io::Result<Vec<Finding>> {
        let _checking = self.checking.lock().await;
        let log = self.check_log().await;
        let snapshot = self.check_snapshot().await;
        let outcome = log.and_then(|log| Ok([log, snapshot?].concat()));
        match &outcome {
            Ok(findings) if findings.is_empty() => {}
            Ok(_) => tracing::info!("repaired the metadata log from memory"),
            Err(error) => tracing::warn!(%error, "failed to check or repair the metadata log"),
        }
        *self.failure.lock() = outcome.as_ref().err().map(io::Error::to_string);
        outcome
    }

    async fn check_log(&self) -> io::Result<Vec<Finding>> {
        let findings = self.store.check(&self.executor).await?;
        findings.iter().for_each(report);
        if let Some(first) = findings.first() {
            self.store.rewrite().await.map_err(|error| unrepaired(first, &error.to_string()))?;
        }
        Ok(findings)
    }

    async fn check_snapshot(&self) -> io::Result<Vec<Finding>> {
        let snapshots = self.snapshots.clone();
        let Some(found) = self.executor.run(move || snapshots.check()).await? else { return Ok(vec![]) };
        report(&found);
        for _ in 0..SNAPSHOT_ATTEMPTS {
            self.raft.trigger().snapshot().await.map_err(|error| unrepaired(&found, &error.to_string()))?;
            if timeout(SNAPSHOT_TIMEOUT, self.snapshots.repaired()).await.is_ok() {
                return Ok(vec![found]);
            }
        }
        Err(unrepaired(&found, "no new snapshot was written"))
    }
}

fn report(found: &Finding) {
    tracing::error!(file = %found.file, cause = %found.cause, "the metadata log is damaged");
}

fn unrepaired(found: &Finding, why: &str) -> io::Error {
    io::Error::other(format!("{} is damaged, and its repair failed: {why}", found.file))
}
