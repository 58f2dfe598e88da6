//! The copies that truncations below the high watermark leave: lists them for `drave status`, and deletes them.

use super::table::PartitionTable;
use common::seam::{self, Clock};
use common::types::{Uuid, Wall};
use futures_util::future::join_all;
use metadata::{Metadata, MetadataImage};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::{DirHandle, LogDirs};
use storage::disk::{Disk, Space};
use storage::log::{CopyState, TruncatedRange};
use storage::sync::Mutex;
use tokio::sync::watch;
use tokio::time::sleep_until;

pub const RETENTION: Duration = Duration::from_secs(7 * 24 * 60 * 60);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct TruncatedRecords {
    /// By the id of the log directory.
    known: Mutex<BTreeMap<Uuid, Vec<TruncatedRange>>>,
    changes: watch::Sender<()>,
}

impl TruncatedRecords {
    pub fn all(&self) -> Vec<TruncatedRange> {
        let known = self.known.lock();
        known.values().flatten().filter(|range| range.state != CopyState::Partial).cloned().collect()
    }

    pub(super) fn may_have_changed(&self) {
        self.changes.send_replace(());
    }

    /// Deletes the copies that are due. Returns whether any range remains. Blocks.
    pub(super) fn sweep(&self, dir: &DirHandle, image: &MetadataImage, now: Wall) -> io::Result<bool> {
        let ranges = dir.run(|disk| sweep(disk, dir, image, now))?;
        let has_ranges = !ranges.is_empty();
        self.known.lock().insert(dir.id(), ranges);
        Ok(has_ranges)
    }
}

fn sweep(
    disk: &dyn Disk,
    dir: &DirHandle,
    image: &MetadataImage,
    now: Wall,
) -> io::Result<Vec<TruncatedRange>> {
    let mut ranges = TruncatedRange::list(disk, dir.path())?;
    let is_due = |range: &mut TruncatedRange| {
        let exists =
            image.topics.by_id(range.topic).is_some() || image.topics.restorable_by_id(range.topic).is_some();
        !exists || now.since(range.time) >= RETENTION
    };
    for range in ranges.extract_if(.., is_due) {
        disk.remove(&range.path)?;
    }
    if is_scarce(dir.space()) {
        for range in ranges.iter_mut().filter(|range| range.state != CopyState::Missing) {
            range.delete_batches(disk)?;
            tracing::warn!(copy = %range.path.display(), "the disk is nearly full: deleted a copy of truncated records");
        }
    }
    Ok(ranges)
}

/// The copies go before producers are rejected.
fn is_scarce(space: &Space) -> bool {
    space.is_low() || space.measured().is_some_and(|measured| space.left() < measured.min_free)
}

/// Runs until it is cancelled. A log directory without copies causes no work.
pub async fn run(table: Arc<PartitionTable>, dirs: Arc<LogDirs>, metadata: Metadata, clock: Clock) {
    // An earlier image may lack topics that exist.
    table.caught_up(1).await;
    join_all(dirs.all().iter().map(|dir| watch_dir(&table, dir, &metadata, clock))).await;
}

async fn watch_dir(table: &Arc<PartitionTable>, dir: &Arc<DirHandle>, metadata: &Metadata, clock: Clock) {
    let mut changes = table.truncated().changes.subscribe();
    while dir.is_online() {
        let (table, dir, image, now) =
            (table.clone(), dir.clone(), metadata.image(), clock.for_expiry(clock.now()).wall);
        let swept = seam::run_blocking(move || table.truncated().sweep(&dir, &image, now)).await;
        sleep_until(clock.next_tick(SWEEP_INTERVAL)).await;
        match swept {
            Ok(true) => {}
            // The table owns the sender.
            Ok(false) => _ = changes.changed().await,
            Err(error) => {
                tracing::warn!(%error, "copies of truncated records could not be checked; retrying")
            }
        }
    }
}
