//! Reads the topic ids of the partition directories at startup. A damaged `partition.metadata` is rewritten if the rest
//! of the file identifies the topic, or if no other topic can have left the directory. Otherwise the directory is kept
//! as `-stray`, and its log is lost (`lost_logs`).

use super::Reconciler;
use super::disk_inventory::FoundPartition;
use super::stray::stray_dir;
use common::types::Uuid;
use metadata::MetadataImage;
use metadata::image::TopicImage;
use storage::checkpoint::{closest_topic_id, read_topic_id, write_topic_id};
use storage::dirs::{DirHandle, DirKind, PartitionName};

impl Reconciler {
    pub(super) fn identify(&self, image: &MetadataImage, found: &mut [FoundPartition]) {
        found.iter_mut().for_each(|found| self.read_id(image, found));
        let all = &*found;
        let owners: Vec<_> = all.iter().map(|found| self.only_possible_topic(image, all, found)).collect();
        for (found, owner) in found.iter_mut().zip(owners) {
            if let Some(id) = owner {
                self.rewrite_id(found, id);
            } else if found.is_unidentified {
                tracing::error!(path = %found.path.display(),
                    "partition.metadata is damaged, and the directory may belong to another topic");
            }
        }
    }

    fn read_id(&self, image: &MetadataImage, found: &mut FoundPartition) {
        let disk = &*self.parts.env.disk;
        let is_damaged = match read_topic_id(disk, &found.path) {
            Ok(Some(id)) => {
                found.topic = Some(id);
                let topics = &image.topics;
                if topics.is_kept(id) || topics.is_deleted(id) {
                    return;
                }
                false
            }
            Ok(None) if self.had_topic_id(image, found) => true,
            Err(error) if error.is_damage() => true,
            Ok(None) | Err(_) => return,
        };
        let mut candidates = self.possible_predecessors(image, &found.name);
        candidates.extend(image.topics.by_name(&found.name.topic).map(|topic| topic.id));
        let id = if found.kind == DirKind::Current {
            found.is_unidentified = is_damaged;
            closest_topic_id(disk, &found.path, &candidates)
        } else {
            candidates.into_iter().find(|id| found.path == stray_dir(&found.dir, &found.name, *id))
        };
        if let Some(id) = id {
            self.rewrite_id(found, id);
        }
    }

    /// The topic id is durable before the first record. Only a restore adds checkpoint rows before their log is there.
    fn had_topic_id(&self, image: &MetadataImage, found: &FoundPartition) -> bool {
        let is_restored = image.topics.by_name(&found.name.topic).is_some_and(|topic| topic.was_restored());
        let marked = self.inventory.checkpointed(&found.dir, &found.name).marked;
        found.kind == DirKind::Current && !is_restored && marked.recovery_point.max(marked.high_watermark) > 0
    }

    fn rewrite_id(&self, found: &mut FoundPartition, id: Uuid) {
        (found.topic, found.is_unidentified) = (Some(id), false);
        let path = found.path.display();
        match self.with_free_descriptors(|| found.dir.run(|disk| write_topic_id(disk, &found.path, id))) {
            Ok(()) => {
                tracing::warn!(%path, "rewrote a damaged partition.metadata");
                self.parts.table.repairs().count_rebuilt_file();
            }
            Err(error) => tracing::error!(%path, %error, "damaged partition.metadata could not be rewritten"),
        }
    }

    /// The topic of an unidentified directory. A backup may contain topics that the metadata has forgotten.
    fn only_possible_topic(
        &self,
        image: &MetadataImage,
        all: &[FoundPartition],
        found: &FoundPartition,
    ) -> Option<Uuid> {
        if !found.is_unidentified || self.may_have_predecessor(image, all, &found.name) {
            return None;
        }
        let topic = self.topic_with_log_in(image, &found.dir, &found.name)?;
        let is_backup = topic.partition(found.name.partition)?.recovery.restored.contains(&self.parts.me);
        (!is_backup).then_some(topic.id)
    }

    /// The topic of `name`, if its replica is placed in `dir` and has been in sync since it was placed.
    pub(super) fn topic_with_log_in<'a>(
        &self,
        image: &'a MetadataImage,
        dir: &DirHandle,
        name: &PartitionName,
    ) -> Option<&'a TopicImage> {
        let topic: &TopicImage = image.topics.by_name(&name.topic)?;
        let partition = topic.partition(name.partition)?;
        let is_here = partition.replica_on(self.parts.me)?.directory == dir.id();
        (is_here && !partition.blank.contains(&self.parts.me)).then_some(topic)
    }

    /// Whether a deleted topic may have had the directory `name` when the last process ended. It is ruled out if it had
    /// another name, or if its directory for this partition was found.
    pub(super) fn may_have_predecessor(
        &self,
        image: &MetadataImage,
        found: &[FoundPartition],
        name: &PartitionName,
    ) -> bool {
        self.possible_predecessors(image, name).into_iter().any(|id| {
            let mut own = found.iter().filter(|found| found.topic == Some(id));
            !own.any(|found| found.name.topic != name.topic || found.name == *name)
        })
    }

    /// The deleted topics that may have had `name` on this broker. The image has names only for restorable ones.
    fn possible_predecessors(&self, image: &MetadataImage, name: &PartitionName) -> Vec<Uuid> {
        let me = self.parts.me;
        let restorable = image.topics.restorable().map(|deleted| &deleted.topic).filter_map(|topic| {
            topic.partition(name.partition)?.replica_on(me)?;
            (topic.name == name.topic).then_some(topic.id)
        });
        restorable.chain(image.topics.deletions_of(me)).collect()
    }
}
