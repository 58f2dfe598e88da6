//! The copies that truncations leave: lists them for `drave status`, and deletes them.

use super::deletion::directories::{empty_truncated, remove_truncated};
use super::table::PartitionTable;
use common::seam::{self, Clock};
use common::types::{TopicPartition, Uuid, Wall};
use futures_util::future::join_all;
use metadata::{Metadata, MetadataImage};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::{DirHandle, LogDirs};
use storage::disk::Space;
use storage::log::{CopyKind, CopyState, TruncatedRange};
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
    /// The truncations of committed records.
    pub fn all(&self) -> Vec<TruncatedRange> {
        self.select(|range| range.kind == CopyKind::Reported)
    }

    /// The truncations to report. After a crash, a replica does not know which of its last records were committed. It
    /// can lose committed ones only by an unclean election.
    pub fn reportable(&self, image: &MetadataImage) -> Vec<TruncatedRange> {
        self.select(|range| match range.kind {
            CopyKind::Reported => true,
            CopyKind::Precaution => was_unclean(image, range.topic),
            CopyKind::Recopy => false,
        })
    }

    fn select(&self, is_wanted: impl Fn(&&TruncatedRange) -> bool) -> Vec<TruncatedRange> {
        let known = self.known.lock();
        let reported = known.values().flatten().filter(is_wanted);
        reported.filter(|range| range.state != CopyState::Partial).cloned().collect()
    }

    /// Whether the known copies need a look at the disk. An operator may have deleted a reported one, and a recopy may
    /// have ended.
    pub(super) fn needs_sweep(&self, dir: &DirHandle, image: &MetadataImage, now: Wall) -> bool {
        let needs_sweep = |range: &TruncatedRange| {
            range.kind != CopyKind::Precaution || was_unclean(image, range.topic) || is_due(range, image, now)
        };
        is_scarce(dir.space())
            || self.known.lock().get(&dir.id()).is_none_or(|ranges| ranges.iter().any(needs_sweep))
    }

    pub(super) fn may_have_changed(&self) {
        self.changes.send_replace(());
    }
}

/// Deletes the copies that are due or replaced. Returns whether any range remains. Blocks.
pub(super) fn sweep(
    table: &PartitionTable,
    dir: &DirHandle,
    image: &MetadataImage,
    now: Wall,
) -> io::Result<bool> {
    let mut ranges = dir.run(|disk| TruncatedRange::list(disk, dir.path()))?;
    for range in ranges.extract_if(.., |range| is_due(range, image, now) || is_replaced(range, table)) {
        dir.run(|disk| remove_truncated(disk, &range))?;
    }
    if is_scarce(dir.space()) {
        for range in ranges.iter_mut().filter(|range| range.state != CopyState::Missing) {
            dir.run(|disk| empty_truncated(disk, range))?;
            tracing::warn!(copy = %range.path.display(), "the disk is nearly full: deleted a copy of truncated records");
        }
    }
    let has_ranges = !ranges.is_empty();
    table.truncated().known.lock().insert(dir.id(), ranges);
    Ok(has_ranges)
}

fn was_unclean(image: &MetadataImage, topic: Uuid) -> bool {
    image.topics.by_id(topic).is_some_and(|topic| topic.last_unclean_election().is_some())
}

fn is_replaced(range: &TruncatedRange, table: &PartitionTable) -> bool {
    let at = TopicPartition { topic: range.topic, partition: range.partition };
    range.kind == CopyKind::Recopy
        && table.get(at).is_ok_and(|replica| replica.has_recopied(range.offsets.end))
}

fn is_due(range: &TruncatedRange, image: &MetadataImage, now: Wall) -> bool {
    let exists =
        image.topics.by_id(range.topic).is_some() || image.topics.restorable_by_id(range.topic).is_some();
    !exists || now.since(range.time) >= RETENTION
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
        let has_changed = changes.borrow_and_update().has_changed();
        let swept = if has_changed || table.truncated().needs_sweep(&dir, &image, now) {
            seam::run_blocking(move || sweep(&table, &dir, &image, now)).await
        } else {
            Ok(true)
        };
        sleep_until(clock.next_tick(SWEEP_INTERVAL)).await;
        match swept {
            Ok(true) => continue,
            // The table owns the sender.
            Ok(false) => _ = changes.changed().await,
            Err(error) => {
                tracing::warn!(%error, "copies of truncated records could not be checked; retrying")
            }
        }
        changes.mark_changed();
    }
}
