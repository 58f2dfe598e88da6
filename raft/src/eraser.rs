//! Removes secrets that the state machine has dropped from the files of this member.
//!
//! ```text
//!   a secret is dropped ─► delete damaged files ─► snapshot ─► purge the log up to it ─► rewrite the log
//! ```
//!
//! The progress is not stored. After a crash, the member either applies the command that dropped the secret again, or
//! restores a later snapshot and then finds the secret in its log. The same holds for the files of earlier releases.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::applier::Applier;
use crate::machine::CommandFilter;
use crate::settings::DiskExecutor;
use crate::status::{QuorumState, QuorumStatus};
use crate::store::Store;
use crate::types::{LogId, Types};

type Raft = openraft::Raft<Types, Applier>;

const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const REPAIR_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// openraft ignores the request for a snapshot while it builds one, so the request is repeated.
const SNAPSHOT_ATTEMPTS: usize = 5;
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3);
/// A leader postpones a purge while it sends the entries to another member.
const PURGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The reports of the state machine since the start.
#[derive(Clone, Default)]
pub(crate) struct DroppedSecrets {
    /// The index of the last command or snapshot that dropped a secret.
    pub dropped_at: Option<u64>,
    /// The index of the last restored snapshot, and the commands with a secret that it lacks.
    pub restored: Option<(u64, CommandFilter)>,
}

pub(crate) struct SecretEraser {
    raft: Raft,
    store: Store,
    executor: DiskExecutor,
    /// Why the last attempt failed.
    pub failure: Mutex<Option<String>>,
}

impl SecretEraser {
    pub fn new(raft: Raft, store: Store, executor: DiskExecutor) -> SecretEraser {
        SecretEraser { raft, store, executor, failure: Mutex::new(None) }
    }

    /// Runs until the member has stopped.
    pub async fn run(
        self: Arc<Self>,
        dropped: watch::Receiver<DroppedSecrets>,
        mut status: watch::Receiver<QuorumStatus>,
    ) {
        tokio::select! {
            biased;
            _ = status.wait_for(|status| status.state != QuorumState::Running) => {}
            () = self.follow(dropped) => {}
        }
    }

    async fn follow(&self, mut dropped: watch::Receiver<DroppedSecrets>) {
        let mut clean_upto = None;
        loop {
            let newest = dropped.borrow_and_update().clone();
            match self.clean(newest, clean_upto).await {
                Ok(upto) => {
                    clean_upto = upto;
                    *self.failure.lock() = None;
                    if dropped.changed().await.is_err() {
                        return;
                    }
                }
                Err(error) => {
                    if self.failure.lock().replace(error.to_string()).is_none() {
                        tracing::warn!(%error, "failed to erase old credentials from the metadata log; retrying");
                    }
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Returns the index up to which the files contain no dropped secret, like `clean_upto` before.
    async fn clean(&self, dropped: DroppedSecrets, clean_upto: Option<u64>) -> io::Result<Option<u64>> {
        let (mut wanted, mut checked) = (dropped.dropped_at, clean_upto);
        if let Some((index, filter)) =
            dropped.restored.filter(|(index, _)| Some(*index) > clean_upto.max(wanted))
        {
            checked = Some(index);
            if self.store.has_in_files(index, filter, &self.executor).await? {
                wanted = Some(index);
            }
        }
        if let Some(index) = wanted.filter(|index| Some(*index) > clean_upto) {
            self.erase(index).await?;
        }
        Ok(checked.max(wanted))
    }

    /// Removes all commands up to `index`, and all snapshots before it.
    async fn erase(&self, index: u64) -> io::Result<()> {
        // The damaged files stay until the log has been fetched again.
        while self.store.is_repairing() {
            sleep(REPAIR_POLL_INTERVAL).await;
        }
        self.store.remove_damaged_files().await?;
        self.take_snapshot(index).await?;
        self.raft.trigger().purge_log(index).await.map_err(io::Error::other)?;
        let wait = self.raft.wait(Some(PURGE_TIMEOUT));
        let purged = wait.metrics(|metrics| covers(metrics.purged, index), "purge").await;
        purged.map_err(|_| io::Error::other("the entries are still being sent to another node"))?;
        self.store.rewrite().await?;
        tracing::info!("erased old credentials from the metadata log");
        Ok(())
    }

    async fn take_snapshot(&self, index: u64) -> io::Result<()> {
        for _ in 0..SNAPSHOT_ATTEMPTS {
            self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
            let wait = self.raft.wait(Some(SNAPSHOT_TIMEOUT));
            if wait.metrics(|metrics| covers(metrics.snapshot, index), "snapshot").await.is_ok() {
                return Ok(());
            }
        }
        Err(io::Error::other("no new snapshot was written"))
    }
}

fn covers(last: Option<LogId>, index: u64) -> bool {
    last.is_some_and(|last| last.index >= index)
}
