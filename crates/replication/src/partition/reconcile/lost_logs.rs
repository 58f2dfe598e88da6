//! Partition directories that disappeared while the broker was stopped. Only the checkpoints show that they had
//! records. Such a log is opened with a recovery point at its former end, so that all its offsets are a lost tail.
//!
//! Checkpoint rows have no topic id. Those that may belong to an earlier log of the same name are dropped instead.

use super::disk_inventory::FoundPartition;
use super::{Reconciler, is_settled};
use crate::partition::checkpoint;
use crate::partition::replica::CheckpointValues;
use crate::partition::table::{OfflinePartition, PartitionSlot};
use common::types::{TopicPartition, Uuid};
use metadata::MetadataImage;
use storage::dirs::{DirKind, PartitionName};

impl Reconciler {
    /// Keeps the checkpoint rows of lost logs, and marks all other rows without a log as stale.
    pub(super) fn sort_rows_without_log(&mut self, image: &MetadataImage, found: &[FoundPartition]) {
        let mut lost = vec![];
        for (dir, name) in self.inventory.rows_without_log(found) {
            match self.lost_log(image, found, dir, &name) {
                Some(log) => lost.push(log),
                None => self.mark_rows_stale(dir, name),
            }
        }
        // Once the directories exist again, only the recovery points show the loss.
        for dir in self.parts.dirs.all() {
            let here: Vec<_> = lost.iter().map(|(_, log)| log).filter(|log| log.dir == dir.id()).collect();
            if !here.is_empty() {
                let added =
                    self.with_free_descriptors(|| checkpoint::add_rows(&self.parts.table, dir, &here));
                // After a temporary error, `lower_recovery_points` writes them.
                is_settled(added, dir);
            }
        }
        self.parts.table.put(lost.into_iter().map(|(id, log)| (id, PartitionSlot::Offline(log))));
    }

    fn lost_log(
        &self,
        image: &MetadataImage,
        found: &[FoundPartition],
        dir: Uuid,
        name: &PartitionName,
    ) -> Option<(TopicPartition, OfflinePartition)> {
        let dir = self.parts.dirs.by_id(dir).filter(|dir| dir.is_online())?;
        let topic = self.topic_with_log_in(image, dir, name)?;
        let marked = self.inventory.checkpointed(dir, name).marked;
        let offsets = marked.log_start..marked.high_watermark.max(marked.recovery_point);
        // The log of a restored topic returns (`stray`), or its replica becomes blank (`missing`).
        if offsets.is_empty() || topic.restored_in(name.partition).is_some() {
            return None;
        }
        if self.may_be_stale(image, found, dir.id(), name) {
            tracing::warn!(partition = %name, dir = %dir.path().display(), ?offsets,
                "checkpointed offsets may belong to an earlier log of this name; the replica starts empty");
            return None;
        }
        tracing::warn!(partition = %name, dir = %dir.path().display(), ?offsets,
            "partition directory is missing; its records are lost unless another replica has them");
        let checkpointed = CheckpointValues { recovery_point: offsets.end, compacted_end: 0, ..marked };
        let log = OfflinePartition { dir: dir.id(), name: name.clone(), checkpointed, is_retryable: true };
        Some((TopicPartition { topic: topic.id, partition: name.partition }, log))
    }

    /// Whether the rows of `name` may belong to a deleted topic, to a copy, or to a log that was renamed for removal
    /// just before a crash.
    fn may_be_stale(
        &self,
        image: &MetadataImage,
        found: &[FoundPartition],
        dir: Uuid,
        name: &PartitionName,
    ) -> bool {
        let others: Vec<_> =
            found.iter().filter(|other| other.name == *name && other.dir.id() == dir).collect();
        if others.iter().any(|other| other.is_unidentified) {
            return false;
        }
        // A stray directory without a topic id was unidentified at an earlier start.
        others.iter().any(|other| other.kind != DirKind::Stray || other.topic.is_some())
            || self.may_have_predecessor(image, found, name)
    }
}
