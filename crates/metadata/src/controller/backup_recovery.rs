//! Elections after replicas were restored from backups, or have lost the tails of their logs.
//!
//! A restored replica leaves the ISR and the ELR. If both end up empty, the metadata cannot tell which log is the most
//! recent, so the logs are compared:
//!
//! ```text
//!   no leader ─► every replica reports its log end ─► highest last leader epoch, then highest end offset, leads
//! ```
//! An administrator's unclean election does not wait for missing replicas. The reports are in the metadata log, so they
//! survive a controller change. That log may come from a backup too: see `outdated_metadata`.

use super::draft::Draft;
use super::isr_policy::{DefaultIsrPolicy, IsrPolicy};
use super::leadership::{can_serve, changed, settle, settle_after};
use super::log_election::{drop_unchecked_reports, wants_log_ends};
use super::replicas::Directories;
use super::{Command, Decision, Inputs, check_epoch};
use crate::change::{Change, LogEnd, LogEndReport, ProducerIdsAllocated};
use crate::image::{Brokers, MetadataImage, PartitionImage};
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, TopicPartition, Uuid};
use serde::{Deserialize, Serialize};

/// Skipped if a replica is missing at the election. It may have records in epochs that restored metadata does not know.
/// If these epochs were reused, it could not find the offset at which its log diverges.
pub(super) const LEADER_EPOCH_GAP: i32 = 10_000;
/// Skipped at a restore. The logs may have producer ids that restored metadata does not know, and would discard the
/// batches of a new producer with such an id as duplicates.
const PRODUCER_ID_GAP: i64 = 10_000_000;

/// The ends of the logs of `broker` in partitions without a leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReportLogEnds {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub logs: Vec<ReportedLog>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedLog {
    pub topic: Uuid,
    pub partition: i32,
    /// The current epoch, which has no leader. Fences a delayed report.
    pub leader_epoch: LeaderEpoch,
    pub end: LogEnd,
}

impl Command for ReportLogEnds {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        let ReportLogEnds { broker, broker_epoch, .. } = *self;
        check_epoch(image, broker, broker_epoch)?;
        let defaults = DefaultIsrPolicy::new(image, inputs.policy);
        let mut directories = Directories::new(image);
        let changes = self.logs.iter().filter_map(|log| {
            let topic = image.topics.by_id(log.topic)?;
            let before = topic.partition(log.partition)?;
            let is_current = wants_log_ends(before) && before.leader_epoch == log.leader_epoch;
            if !is_current || before.recovery.log_end(broker) == Some(log.end) {
                return None;
            }
            let mut requested = PartitionImage::clone(before);
            requested.recovery.reports.retain(|report| report.broker != broker);
            drop_unchecked_reports(&mut requested, broker, log.end);
            requested.recovery.reports.push(LogEndReport { broker, broker_epoch, end: log.end });
            let after = settle(before, requested, &defaults.for_topic(image, &topic.name), &mut directories)?;
            Some(changed(topic.id, after))
        });
        Ok((changes.collect(), ()))
    }
}

/// These logs of a starting broker lack their last records. The replicas count as restored from a backup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReportLostTails {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub partitions: Vec<TopicPartition>,
}

impl Command for ReportLostTails {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        distrust(image, inputs, (self.broker, self.broker_epoch), &self.partitions, |partition, directory| {
            mark_restored(partition, self.broker, &[directory]);
        })
    }
}

/// These logs of a starting broker may lack committed records, as after a power failure, although the other logs in
/// their directories do not.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReportCrashedLogs {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub partitions: Vec<TopicPartition>,
}

impl Command for ReportCrashedLogs {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        distrust(image, inputs, (self.broker, self.broker_epoch), &self.partitions, |_, _| ())
    }
}

/// Removes the replicas of a starting broker from the ELR. `mark` gets each partition, with the replica's directory.
fn distrust(
    image: &MetadataImage,
    inputs: &Inputs<'_>,
    (broker, broker_epoch): (BrokerId, BrokerEpoch),
    partitions: &[TopicPartition],
    mark: impl Fn(&mut PartitionImage, Uuid),
) -> Decision<()> {
    check_epoch(image, broker, broker_epoch)?;
    // The replicas of an unfenced broker may have caught up since the report was sent.
    if image.brokers.is_alive(broker) {
        return Ok((Vec::new(), ()));
    }
    let defaults = DefaultIsrPolicy::new(image, inputs.policy);
    let mut directories = Directories::new(image);
    let changes = partitions.iter().filter_map(|at| {
        let topic = image.topics.by_id(at.topic)?;
        let before = topic.partition(at.partition)?;
        let mut requested = PartitionImage::clone(before);
        mark(&mut requested, before.replica_on(broker)?.directory);
        let policy = defaults.for_topic(image, &topic.name);
        let after = settle_after(before, requested, &policy, &mut directories, Some(broker))?;
        Some(changed(topic.id, after))
    });
    Ok((changes.collect(), ()))
}

pub(super) fn skip_producer_ids(draft: &mut Draft) {
    let next = draft.image().next_producer_id.saturating_add(PRODUCER_ID_GAP);
    draft.add(vec![Change::ProducerIdsAllocated(ProducerIdsAllocated { next })]);
}

/// Marks the replica of `broker` if it is in one of the `restored` directories. Returns whether it is.
pub(super) fn mark_restored(partition: &mut PartitionImage, broker: BrokerId, restored: &[Uuid]) -> bool {
    let is_restored =
        partition.replica_on(broker).is_some_and(|replica| restored.contains(&replica.directory));
    if is_restored && !partition.recovery.restored.contains(&broker) {
        partition.recovery.restored.push(broker);
    }
    is_restored
}

/// Marks the replicas that a reassignment adds, and that have become blank again. Otherwise they would count as never
/// having been in sync.
pub(super) fn mark_failed_copies(before: &PartitionImage, after: &mut PartitionImage) {
    let was_whole = |id: &BrokerId| before.adding.contains(id) && !before.blank.contains(id);
    let failed = Vec::from_iter(after.first_copies().filter(was_whole));
    after.recovery.restored.extend(failed);
}

/// Drops the marks and reports that no longer apply.
pub(super) fn prune(partition: &mut PartitionImage, brokers: &Brokers) {
    let PartitionImage { recovery, replicas, isr, leader, .. } = partition;
    let is_replica = |id: BrokerId| replicas.iter().any(|replica| replica.broker == id);
    recovery.restored.retain(|id| is_replica(*id) && !isr.contains(id));
    recovery.reports.retain(|report| {
        let is_current = brokers.get(report.broker).is_some_and(|broker| broker.epoch == report.broker_epoch);
        leader.is_none() && is_current && is_replica(report.broker)
    });
}

/// The replica to elect by its reported log end. Among equal logs, the order of the replicas decides.
pub(super) fn most_recent(partition: &PartitionImage, policy: &IsrPolicy<'_>) -> Option<BrokerId> {
    let is_forced = policy.blank_election;
    let are_all_blank = partition.replica_brokers().all(|id| partition.blank.contains(&id));
    // A replica gives up its log when the partition moves away.
    let is_in_use = |id| policy.with_logs_in_use.contains(&id) && !partition.blank.contains(&id);
    let may_be_elsewhere = || {
        partition.lacks_logs(policy.min_insync)
            || policy.brokers.awaited().next().is_some() && !partition.replica_brokers().all(is_in_use)
    };
    let is_conclusive =
        || have_all_reported(partition) && partition.elr.is_empty() && !are_all_blank && !may_be_elsewhere();
    if !partition.is_recovering() || (!is_forced && !is_conclusive()) {
        return None;
    }
    let serves = |id: BrokerId| can_serve(partition, id, policy.brokers);
    let compared = partition.recovery.reports.iter().filter(|report| !is_forced || serves(report.broker));
    let best = compared.map(|report| report.end).max()?;
    partition.replica_brokers().find(|id| serves(*id) && partition.recovery.log_end(*id) == Some(best))
}

/// The highest leader epoch that the log of any replica can contain.
pub(super) fn highest_epoch(partition: &PartitionImage) -> LeaderEpoch {
    let reported = partition.recovery.reports.iter().filter_map(|report| report.end.last_epoch);
    let known = reported.fold(partition.leader_epoch, Ord::max);
    if have_all_reported(partition) { known } else { LeaderEpoch(known.0 + LEADER_EPOCH_GAP) }
}

pub(super) fn have_all_reported(partition: &PartitionImage) -> bool {
    partition.replica_brokers().all(|id| partition.recovery.log_end(id).is_some())
}

#[cfg(test)]
mod tests;
