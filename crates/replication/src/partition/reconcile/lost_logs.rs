//! Partition directories that disappeared while the broker was stopped. Only the checkpoints show that they had
//! records. The replica starts empty, so the records are lost if it leads before it has fetched them again.

use super::Reconciler;
use super::disk_inventory::FoundPartition;
use super::moves::placed_dir;
use crate::partition::data_loss::DataLoss;
use crate::partition::replica::Replica;
use common::types::{Now, TopicPartition, Uuid};
use metadata::MetadataImage;
use metadata::image::PartitionImage;
use storage::dirs::PartitionName;

impl Reconciler {
    /// The checkpoints of `dir` have a row for `name`, but `dir` has no such log.
    pub(super) fn note_lost_log(
        &self,
        image: &MetadataImage,
        found: &[FoundPartition],
        dir: Uuid,
        name: &PartitionName,
    ) {
        let Some(dir) = self.parts.dirs.by_id(dir).filter(|dir| dir.is_online()) else { return };
        let Some(topic) = image.topics.by_name(&name.topic) else { return };
        let marked = self.inventory.checkpointed(dir, name).marked;
        let offsets = marked.log_start..marked.high_watermark;
        if offsets.is_empty() || placed_dir(image, self.parts.me, None, name) != Some(dir.id()) {
            return;
        }
        // Rows have no topic id. After a crash they can belong to a log that was just renamed for removal.
        if found.iter().any(|other| other.name == *name) {
            return;
        }
        tracing::warn!(partition = %name, dir = %dir.path().display(), ?offsets,
            "partition directory is missing; its records are lost unless another replica has them");
        let id = TopicPartition { topic: topic.id, partition: name.partition };
        self.parts.table.data_losses().note_missing(id, offsets);
    }

    /// Must precede the new role: a leader reuses the lost offsets.
    pub(super) fn report_lost_log(&self, replica: &Replica, partition: &PartitionImage, now: Now) {
        let losses = self.parts.table.data_losses();
        if partition.leader == Some(self.parts.me)
            && let Some(missing) = losses.take_missing(replica.id())
        {
            let offsets = missing.start.max(replica.published_offsets().log_end)..missing.end;
            if !offsets.is_empty() {
                losses.record(&replica.dir(), DataLoss { partition: replica.id(), offsets, time: now.wall });
            }
        }
    }
}
