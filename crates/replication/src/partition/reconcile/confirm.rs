//! Reports to the controller: deleted topics and released replicas that are no longer on disk here, and partitions that
//! this broker leads but cannot write.

use super::Reconciler;
use common::types::{LeaderEpoch, Mono, TopicPartition, Uuid};
use metadata::MetadataImage;
use metadata::controller::{ElectionWait, FailedLog, MissingLog, Released, ReportedLog};
use metadata::image::TopicsDelta;
use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

/// Minimum time between two reports of retryable log failures.
const RETRYABLE_FAILURE_INTERVAL: Duration = Duration::from_secs(1);

/// The reports of this broker after it applied an image.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Confirmations {
    /// Deleted topics without a directory left here.
    pub topics: Vec<Uuid>,
    /// Released replicas without a directory left here.
    pub replicas: Vec<Released>,
    /// Failed logs in working directories, and logs in full ones: another replica should lead.
    pub failed: Vec<FailedLog>,
    /// Logs of restored topics that are gone, and logs that have to be copied again.
    pub missing: Vec<MissingLog>,
    /// Log ends that the controller needs for elections.
    pub log_ends: Vec<ReportedLog>,
    /// Elections that need not wait for other replicas any longer.
    pub overdue: Vec<(TopicPartition, LeaderEpoch, ElectionWait)>,
}

/// The state behind the [`Confirmations`].
#[derive(Default)]
pub(super) struct ConfirmationState {
    /// Topics with a directory that could not be removed. They are not confirmed as deleted.
    pub not_removed: HashSet<Uuid>,
    /// Replicas released from this broker, as of the last image.
    released: BTreeSet<Released>,
    /// When retryable log failures were last reported.
    last_retryable_report: Option<Mono>,
}

impl Reconciler {
    /// Notes the replicas that the image lists as released from this broker.
    pub(super) fn note_released(&mut self, delta: &TopicsDelta) {
        let me = self.parts.me;
        let known = &mut self.confirmation.released;
        let touched =
            HashSet::<Uuid>::from_iter(delta.changed.iter().map(|topic| topic.id).chain(delta.gone.clone()));
        known.retain(|released| !touched.contains(&released.topic));
        for topic in &delta.changed {
            for partition in topic.partitions() {
                let here = partition.released.iter().filter(|replica| replica.broker == me);
                known.extend(here.map(|replica| Released {
                    topic: topic.id,
                    partition: partition.index,
                    directory: replica.directory,
                }));
            }
        }
    }

    pub(super) fn confirmations(&mut self, image: &MetadataImage, now: Mono) -> Confirmations {
        Confirmations {
            topics: self.gone_topics(image),
            replicas: self.gone_replicas(),
            failed: self.failed_logs(image, now),
            missing: self.missing_logs(image),
            log_ends: self.log_ends(image, now),
            overdue: self.overdue_elections(image, now),
        }
    }

    /// Failed logs of partitions led by this broker. Logs in failed directories are left out: heartbeats report the
    /// directory. Retryable failures are rate-limited: where no replica can open its log, leadership would move on with
    /// every image.
    fn failed_logs(&mut self, image: &MetadataImage, now: Mono) -> Vec<FailedLog> {
        let offline =
            self.parts.table.offline().into_iter().filter(|(_, log)| !self.may_hold_data_offline(log.dir));
        let led = offline.filter_map(|(at, log)| {
            let partition = image.topics.partition(at)?;
            let leader_epoch = partition.leader_epoch;
            let waits = log.is_retryable;
            let failed = FailedLog { topic: at.topic, partition: at.partition, leader_epoch, waits };
            (partition.leader == Some(self.parts.me)).then_some(failed)
        });
        let mut led: Vec<FailedLog> = led.chain(self.logs_without_space(image)).collect();
        let last_report = &mut self.confirmation.last_retryable_report;
        if last_report.is_some_and(|last| now.since(last) < RETRYABLE_FAILURE_INTERVAL) {
            led.retain(|log| !log.waits);
        } else if led.iter().any(|log| log.waits) {
            *last_report = Some(now);
        }
        led
    }

    /// The logs in full directories that this broker leads, if another replica is in sync.
    fn logs_without_space(&self, image: &MetadataImage) -> Vec<FailedLog> {
        if self.parts.dirs.all().iter().all(|dir| !dir.space().is_full()) {
            return vec![];
        }
        let full = self.parts.table.all().into_iter().filter(|replica| !replica.has_space());
        let led = full.filter_map(|replica| {
            let TopicPartition { topic, partition } = replica.id();
            let led = image.topics.partition(replica.id())?;
            let can_move = led.leader == Some(self.parts.me) && led.isr.len() > 1;
            can_move.then_some(FailedLog { topic, partition, leader_epoch: led.leader_epoch, waits: true })
        });
        led.collect()
    }

    /// After a confirmation, the image no longer shows that checkpoint rows belong to a removed log.
    pub(super) fn has_removals_to_confirm(&self) -> bool {
        !self.confirmation.released.is_empty()
            || self.last_image.topics.deletions_of(self.parts.me).next().is_some()
    }

    /// None while a directory is offline: it may hold a replica of a deleted topic.
    fn gone_topics(&self, image: &MetadataImage) -> Vec<Uuid> {
        let dirs = &self.parts.dirs;
        if !dirs.broken_at_start().is_empty() || dirs.all().iter().any(|dir| !dir.is_online()) {
            return vec![];
        }
        // Without the pending deletion, the next start would take these rows for those of a lost log.
        if !self.disk_work.stale_rows.is_empty() {
            return vec![];
        }
        let not_removed = &self.confirmation.not_removed;
        image.topics.deletions_of(self.parts.me).filter(|id| !not_removed.contains(id)).collect()
    }

    fn gone_replicas(&self) -> Vec<Released> {
        let ConfirmationState { not_removed, released, .. } = &self.confirmation;
        let is_gone = |released: &&Released| {
            !not_removed.contains(&released.topic) && !self.may_hold_data_offline(released.directory)
        };
        released.iter().filter(is_gone).cloned().collect()
    }

    /// Whether a log directory is offline but may hold data of this broker. A directory that is no longer in `log.dirs`
    /// holds none: if it is configured again, its partitions are kept as `-stray`.
    pub(super) fn may_hold_data_offline(&self, dir: Uuid) -> bool {
        match self.parts.dirs.by_id(dir) {
            Some(dir) => !dir.is_online(),
            None => !dir.is_nil() && !self.parts.dirs.broken_at_start().is_empty(),
        }
    }
}
