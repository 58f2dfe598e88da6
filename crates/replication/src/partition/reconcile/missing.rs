//! Replicas of restored topics whose directories were removed or emptied, usually to free space.
//!
//! ```text
//!   no log on disk ─► offline ─► the controller makes the replica blank ─► empty log ─► copies the leader's log
//! ```
//! Nothing is created before that decision, so the log is still missing after a restart.

use super::stray::stray_dir;
use super::{LogToOpen, Reconciler};
use crate::partition::table::{OfflinePartition, PartitionSlot};
use common::types::{BrokerEpoch, BrokerId, TopicPartition};
use metadata::MetadataImage;
use metadata::controller::MissingLog;
use metadata::image::TopicsDelta;
use std::collections::BTreeMap;
use std::path::Path;
use storage::checkpoint::{CheckpointError, read_deletion_offsets, read_topic_id};
use storage::disk::Disk;

/// The logs of restored topics that are not open yet.
pub(super) type AwaitedLogs = BTreeMap<TopicPartition, AwaitedLog>;

#[derive(Default)]
pub(super) struct AwaitedLog {
    is_missing: bool,
    /// See [`MissingLog::complete`].
    complete: Vec<(BrokerId, BrokerEpoch)>,
}

impl Reconciler {
    /// Notes the complete replicas of the topics that were restored since the image `last`.
    pub(super) fn note_restored(&mut self, delta: &TopicsDelta, last: &MetadataImage, image: &MetadataImage) {
        let me = self.parts.me;
        let restored = delta.changed.iter().filter_map(|topic| last.topics.restorable_by_id(topic.id));
        for topic in restored.map(|deleted| &deleted.topic) {
            for partition in topic.partitions() {
                let brokers =
                    partition.isr.iter().chain(&partition.elr).filter_map(|id| last.brokers.get(*id));
                let complete = brokers.map(|broker| (broker.id, broker.epoch)).collect();
                let at = TopicPartition { topic: topic.id, partition: partition.index };
                self.awaited.insert(at, AwaitedLog { is_missing: false, complete });
            }
        }
        self.awaited
            .retain(|at, _| image.topics.partition(*at).is_some_and(|found| found.replica_on(me).is_some()));
    }

    /// Removes the logs from `wanted` that would be empty although their replicas can be elected.
    pub(super) fn withhold_missing(&mut self, wanted: &mut Vec<LogToOpen>) {
        wanted.retain(|log| {
            let (name, dir) = (log.name(), log.dir.path().display());
            match self.is_missing(log) {
                Ok(false) => {
                    self.awaited.remove(&log.id());
                    return true;
                }
                Ok(true) => {
                    if !std::mem::replace(&mut self.awaited.entry(log.id()).or_default().is_missing, true) {
                        tracing::error!(
                            partition = %name, %dir,
                            "log of a restored partition is missing; this replica cannot become leader \
                             until it has fetched the records from another replica"
                        );
                    }
                }
                Err(error) => {
                    if let CheckpointError::Io(error) = &error {
                        log.dir.handle_error(error);
                    }
                    tracing::error!(partition = %name, %dir, %error, "directory of a restored partition could not be read; retrying");
                }
            }
            let checkpointed = self.checkpointed(log).marked;
            let offline = OfflinePartition { dir: log.dir.id(), name, checkpointed, is_retryable: true };
            self.parts.table.put([(log.id(), PartitionSlot::Offline(offline))]);
            false
        });
    }

    fn is_missing(&self, log: &LogToOpen) -> Result<bool, CheckpointError> {
        let is_restored = log.topic.restored_in(log.partition.index).is_some();
        if !is_restored || log.partition.blank.contains(&self.parts.me) || !log.dir.is_online() {
            return Ok(false);
        }
        let disk = &*self.parts.env.disk;
        if read_topic_id(disk, &log.path())?.is_some() {
            return Ok(false);
        }
        Ok(!has_log(disk, &stray_dir(&log.dir, &log.name(), log.topic.id))?)
    }

    pub(super) fn missing_logs(&self, image: &MetadataImage) -> Vec<MissingLog> {
        let missing = self.awaited.iter().filter(|(_, log)| log.is_missing).filter_map(|(at, log)| {
            let partition_epoch = image.topics.partition(*at)?.partition_epoch;
            let complete = log.complete.clone();
            Some(MissingLog { topic: at.topic, partition: at.partition, partition_epoch, complete })
        });
        missing.chain(self.parts.table.recopies.take(image, self.parts.me)).collect()
    }
}

/// Whether the directory of a deleted partition has its topic id, and a segment unless the log was empty.
pub(super) fn has_log(disk: &dyn Disk, dir: &Path) -> Result<bool, CheckpointError> {
    if read_topic_id(disk, dir)?.is_none() {
        return Ok(false);
    }
    let was_empty = |[_, high_watermark, log_start, _]: [i64; 4]| high_watermark <= log_start;
    let has_segment = disk.list(dir)?.iter().any(|entry| entry.name.ends_with(".log"));
    Ok(has_segment || read_deletion_offsets(disk, dir).is_ok_and(was_empty))
}
