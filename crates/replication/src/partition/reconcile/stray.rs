//! Directories of deleted topics that can be restored. They wait under another name, so that a new topic can have the
//! old one:
//!
//! ```text
//!   orders-0 ── deleted ──► orders-0.<topic id>-stray ── restored ──► orders-0
//!                                        └── the time to restore it is over ──► orders-0.<random id>-delete
//! ```
//! Earlier releases and Apache Kafka leave directories with this suffix alone.

use super::disk_inventory::FoundPartition;
use super::missing::has_log;
use super::removal::RemovedPartition;
use super::{LogToOpen, Reconciler};
use crate::partition::checkpoint;
use crate::partition::deletion::directories::Removal;
use crate::partition::parallel::{self, SYNCING_THREADS};
use crate::partition::replica::{CheckpointValues, Replica};
use crate::partition::table::{OfflinePartition, PartitionSlot};
use common::types::{TopicPartition, Uuid};
use metadata::MetadataImage;
use metadata::image::TopicsImage;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::checkpoint::{
    read_deletion_offsets, read_topic_id, remove_deletion_offsets, write_deletion_offsets,
};
use storage::dirs::{DirHandle, DirKind, PartitionName};
use storage::disk::Disk;

/// A log on its way back to its place.
struct ReturningLog {
    at: TopicPartition,
    from: PathBuf,
    offline: OfflinePartition,
}

impl Reconciler {
    /// The reason to remove a partition from the log directory `dir`, where the image does not place it.
    pub(super) fn removal_from(&self, dir: Uuid, at: TopicPartition, topics: &TopicsImage) -> Removal {
        Removal::of(at, self.parts.me, dir, topics, &|placed| self.may_hold_data_offline(placed))
    }

    /// Queues the directories of topics that could be restored in the image `last`, and are deleted for good now.
    pub(super) fn remove_expired(&mut self, last: &MetadataImage, image: &MetadataImage) {
        let lost = image.topics.lost_since(&last.topics).into_iter().map(|(_, id)| id);
        for deleted in
            lost.filter(|id| image.topics.is_deleted(*id)).flat_map(|id| last.topics.restorable_by_id(id))
        {
            for partition in deleted.topic.partitions() {
                let Some(replica) = partition.replica_on(self.parts.me) else { continue };
                let offline = OfflinePartition {
                    dir: replica.directory,
                    name: PartitionName { topic: deleted.topic.name.clone(), partition: partition.index },
                    checkpointed: CheckpointValues::default(),
                    is_retryable: false,
                };
                self.disk_work.removals.push_back(RemovedPartition {
                    topic: deleted.topic.id,
                    slot: PartitionSlot::Offline(offline),
                    removal: Removal::Expiry,
                });
            }
        }
    }

    /// Syncs and closes the logs of a batch that may return, so that a later power failure costs no records.
    pub(super) fn close_restorable(&self, batch: &[RemovedPartition]) {
        let logs = batch.iter().filter(|removed| removed.removal == Removal::RestorableStray);
        let logs: Vec<&Arc<Replica>> = logs.filter_map(|removed| removed.open_log()).collect();
        parallel::map(&logs, SYNCING_THREADS, |replica| {
            if let Err(error) = replica.close() {
                tracing::warn!(
                    partition = %replica.name(), %error,
                    "log of a deleted topic could not be flushed"
                );
            }
            self.keep_offsets(&replica.dir(), &replica.path(), replica.marked());
        });
    }

    /// Writes the offsets of a log, whose rows in the checkpoints are removed next, to its own directory.
    pub(super) fn keep_offsets(&self, dir: &DirHandle, partition_dir: &Path, marked: CheckpointValues) {
        let CheckpointValues { recovery_point, high_watermark, log_start, compacted_end } = marked;
        let offsets = [recovery_point, high_watermark, log_start, compacted_end];
        let write = || dir.run(|disk| write_deletion_offsets(disk, partition_dir, offsets));
        if let Err(error) = self.with_free_descriptors(write) {
            let path = partition_dir.display();
            tracing::warn!(%path, %error, "offsets of a deleted partition could not be written; a restore may return deleted records");
        }
    }

    /// Returns the logs of restored topics among `wanted` to their places. After an error, those of the log directory
    /// stay offline until the next attempt: empty logs in their places could replace those of other brokers.
    pub(super) fn bring_back(&self, wanted: &mut Vec<LogToOpen>) {
        for dir in self.parts.dirs.all() {
            let here = wanted.iter().filter(|log| log.dir.id() == dir.id());
            let returning: Vec<ReturningLog> = here.filter_map(|log| self.returning(log)).collect();
            if returning.is_empty() {
                continue;
            }
            let slots = returning.iter().map(|log| (log.at, PartitionSlot::Offline(log.offline.clone())));
            self.parts.table.put(slots);
            if let Err(error) = self.return_to(dir, &returning) {
                tracing::error!(
                    dir = %dir.path().display(), %error,
                    "directories of restored partitions could not be moved back; retrying"
                );
                wanted.retain(|log| returning.iter().all(|failed| failed.at != log.id()));
            }
        }
    }

    /// `None` if the log is in its place, or a blank replica has none.
    fn returning(&self, log: &LogToOpen) -> Option<ReturningLog> {
        // Outdated metadata does not know that the topic was deleted.
        if !log.topic.was_restored() && !log.partition.recovery.restored.contains(&self.parts.me) {
            return None;
        }
        let disk = &*self.parts.env.disk;
        let from = stray_dir(&log.dir, &log.name(), log.topic.id);
        let is_taken = || !matches!(read_topic_id(disk, &log.path()), Ok(None));
        if self.has_stale_rows(log) || !disk.has_dir(&from) || disk.has_dir(&log.path()) && is_taken() {
            return None;
        }
        let mut checkpointed = kept_offsets(disk, &from);
        if matches!(has_log(disk, &from), Ok(false)) {
            // The replica is blank by now, and starts empty.
            checkpointed =
                CheckpointValues { log_start: checkpointed.log_start, ..CheckpointValues::default() };
        }
        let dir = log.dir.id();
        let offline = OfflinePartition { dir, name: log.name(), checkpointed, is_retryable: true };
        Some(ReturningLog { at: log.id(), from, offline })
    }

    /// Adds the rows of the checkpoints first. Without a log, the next start ignores them.
    fn return_to(&self, dir: &DirHandle, returning: &[ReturningLog]) -> io::Result<()> {
        // A log that became stray at startup has not been recovered, and may end below its high watermark.
        dir.unmark_recovered()?;
        let logs: Vec<&OfflinePartition> = returning.iter().map(|log| &log.offline).collect();
        self.with_free_descriptors(|| checkpoint::add_rows(&self.parts.table, dir, &logs))?;
        let place = |log: &ReturningLog| dir.path().join(log.offline.name.to_string());
        for log in returning {
            // A directory without a topic id: the creation of a newer topic with this name was interrupted.
            if self.parts.env.disk.has_dir(&place(log)) {
                let stray = dir.path().join(log.offline.name.suffixed(DirKind::Stray, Uuid::new_v4()));
                dir.run(|disk| disk.rename(&place(log), &stray))?;
            }
            dir.run(|disk| disk.rename(&log.from, &place(log)))?;
        }
        self.with_free_descriptors(|| dir.run(|disk| disk.sync_dir(dir.path())))?;
        let disk = &*self.parts.env.disk;
        returning.iter().for_each(|log| remove_deletion_offsets(disk, &place(log)));
        Ok(())
    }
}

/// The directory in which a log waits for the restore of its topic.
pub(super) fn stray_dir(dir: &DirHandle, name: &PartitionName, topic: Uuid) -> PathBuf {
    dir.path().join(name.suffixed(DirKind::Stray, topic))
}

/// Whether the directory has waited for the restore of the topic `id`, which was deleted for good.
pub(super) fn is_expired(found: &FoundPartition, id: Uuid, topics: &TopicsImage) -> bool {
    topics.is_deleted(id) && found.path == stray_dir(&found.dir, &found.name, id)
}

/// Whether the directory can return with the topic `id`.
pub(super) fn awaits_restore(found: &FoundPartition, id: Uuid, topics: &TopicsImage) -> bool {
    topics.is_kept(id) && found.path == stray_dir(&found.dir, &found.name, id)
}

fn kept_offsets(disk: &dyn Disk, partition_dir: &Path) -> CheckpointValues {
    match read_deletion_offsets(disk, partition_dir) {
        Ok([recovery_point, high_watermark, log_start, compacted_end]) => {
            CheckpointValues { recovery_point, high_watermark, log_start, compacted_end }
        }
        Err(error) => {
            let path = partition_dir.display();
            tracing::warn!(%path, %error, "offsets of a restored partition are unknown; recovering its log without them");
            CheckpointValues::default()
        }
    }
}
