//! Checks of stored data that no client reads: the scrubber in the background, one pass after an upgrade, and
//! `drave check` on request.
//!
//! They only find damaged logs. Their findings start the repair.

mod after_upgrade;
pub mod checks;
pub mod identity;
mod passes;
mod progress;
mod upgrade_progress;
mod walk;

use super::Services;
use checks::RequestedChecks;
use common::problems::Problem;
use common::seam;
use common::types::Wall;
use futures_util::future::join;
use futures_util::future::join_all;
use replication::partition::checkpoint;
use replication::partition::table::PartitionTable;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use storage::dirs::{DirHandle, LogDirs};
use storage::log::Finding;
use storage::sync::Mutex;

#[derive(Default)]
pub struct Scrubber {
    pub checks: RequestedChecks,
    checked_bytes: AtomicU64,
    dirs: Mutex<BTreeMap<PathBuf, DirStatus>>,
}

#[derive(Default)]
struct DirStatus {
    last_pass: Option<Wall>,
    slow: Option<Problem>,
    /// Lasts until a pass ends without a failure.
    failure: Option<Problem>,
    /// The progress of the check after an upgrade.
    upgrade: Option<Problem>,
}

impl Scrubber {
    /// The bytes that the scrubber has read since startup.
    pub fn checked_bytes(&self) -> u64 {
        self.checked_bytes.load(Ordering::Relaxed)
    }

    /// The end of the last complete pass, the oldest of all log directories. `None` if one has had none.
    pub(crate) fn last_pass(&self) -> Option<Wall> {
        self.dirs.lock().values().map(|dir| dir.last_pass).min().flatten()
    }

    pub fn problems(&self) -> Vec<Problem> {
        self.dirs.lock().values().flat_map(|dir| dir.slow.iter().chain(&dir.failure)).cloned().collect()
    }

    pub(crate) fn upgrade_checks(&self) -> Vec<Problem> {
        self.dirs.lock().values().filter_map(|dir| dir.upgrade.clone()).collect()
    }

    fn update(&self, dir: &DirHandle, change: impl FnOnce(&mut DirStatus)) {
        change(self.dirs.lock().entry(dir.path().to_owned()).or_default());
    }
}

/// Scrubs all log directories, and runs the requested checks.
pub async fn run(services: Arc<Services>, dirs: Arc<LogDirs>) {
    let scrubs: Vec<_> =
        (0..).zip(dirs.all()).map(|(nth, dir)| scrub(services.clone(), dir.clone(), nth)).collect();
    join(join_all(scrubs), services.scrubber.checks.run()).await;
}

async fn scrub(services: Arc<Services>, dir: Arc<DirHandle>, nth: u32) {
    /// A node keeps the threads that it has needed at the same time, so the directories begin one after the other.
    const STAGGER: Duration = Duration::from_millis(100);
    if nth > 0 {
        tokio::time::sleep(STAGGER * nth).await;
    }
    let upgrade_check = after_upgrade::run(services.clone(), dir.clone());
    if services.broker.config.scrub.enabled {
        passes::run(services, dir, upgrade_check).await;
    } else {
        upgrade_check.await;
    }
}

/// Rewrites damaged checkpoints. At the normal priority, because their other writers wait meanwhile.
async fn check_checkpoints(table: Arc<PartitionTable>, dir: Arc<DirHandle>) -> Result<Vec<Finding>, String> {
    seam::run_blocking(move || checkpoint::check(&table, &dir).map_err(|error| error.to_string())).await
}
