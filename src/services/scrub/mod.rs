//! Checks of stored data that no client reads: the scrubber in the background, and `drave check` on request.
//!
//! Both only find damaged logs. Their findings start the repair.

pub mod checks;
pub mod identity;
mod passes;
mod progress;
mod walk;

use super::Services;
use checks::RequestedChecks;
use common::concurrent::join_all;
use common::problems::Problem;
use common::seam;
use common::types::Wall;
use futures_util::future::join;
use replication::partition::checkpoint;
use replication::partition::table::PartitionTable;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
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
}

impl Scrubber {
    /// The bytes that the scrubber has read since startup.
    pub fn checked_bytes(&self) -> u64 {
        self.checked_bytes.load(Ordering::Relaxed)
    }

    /// The end of the last complete pass, the oldest of all log directories. `None` if one has had none.
    pub fn last_pass(&self) -> Option<Wall> {
        self.dirs.lock().values().map(|dir| dir.last_pass).min().flatten()
    }

    pub fn problems(&self) -> Vec<Problem> {
        self.dirs.lock().values().flat_map(|dir| dir.slow.iter().chain(&dir.failure)).cloned().collect()
    }
}

/// Scrubs all log directories, and runs the requested checks.
pub async fn run(services: Arc<Services>, dirs: Arc<LogDirs>) {
    let mut scrubs = vec![];
    if services.broker.config.scrub.enabled {
        scrubs.extend(dirs.all().iter().map(|dir| passes::run(services.clone(), dir.clone())));
    }
    join(join_all(scrubs), services.scrubber.checks.run()).await;
}

/// Rewrites damaged checkpoints. At the normal priority, because their other writers wait meanwhile.
async fn check_checkpoints(table: Arc<PartitionTable>, dir: Arc<DirHandle>) -> Result<Vec<Finding>, String> {
    seam::run_blocking(move || checkpoint::check(&table, &dir).map_err(|error| error.to_string())).await
}
