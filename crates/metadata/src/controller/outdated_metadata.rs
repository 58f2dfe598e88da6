//! A quorum that resumes from a backup, or without its latest changes, is older than the brokers' logs. Only the logs
//! show where each partition is, and which replica has the most records.
//!
//! ```text
//!   DistrustMetadata ─► each broker restarts ─► ReportLogs ─► RegisterBroker ─► `backup_recovery` compares the logs
//!   no leaders, no      its registration        the replicas  no longer         once all are in use, or no broker is awaited
//!   trusted replicas    was revoked             follow them   awaited
//! ```

use super::backup_recovery::{LEADER_EPOCH_GAP, skip_producer_ids};
use super::draft::Draft;
use super::isr_policy::{DefaultIsrPolicy, IsrPolicy};
use super::leadership::changed;
use super::releases::release;
use super::restore_topics::{TopicToRestore, restore};
use super::{Command, Decision, Inputs};
use crate::change::{BackupRecovery, Change, RestoredMetadata, TopicDeleted};
use crate::features::notes_restores;
use crate::image::{MetadataImage, PartitionImage, ReplicaPlacement};
use common::types::{BrokerId, LeaderEpoch, TopicPartition, Uuid};
use serde::{Deserialize, Serialize};

/// The partitions of one decision, which has to fit into an entry.
const MAX_PARTITIONS: usize = 20_000;

/// Ends all leaderships and registrations, and makes every replica count as restored.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum DistrustMetadata {
    /// The active controller knows that its log is outdated.
    Begin,
    /// This broker knows it. Has no effect if its registration shows that the controller does too.
    ReportedByBroker(BrokerId),
    /// A node without the broker role knows it. Has no effect while brokers are awaited.
    ReportedByController,
    ContinueAt(TopicPartition),
}

impl Command for DistrustMetadata {
    /// The command for the remaining partitions.
    type Answer = Option<DistrustMetadata>;

    fn decide(&self, image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        if self.is_known(image) {
            return Ok((vec![], None));
        }
        let mut draft = Draft::new(image);
        let first = match *self {
            DistrustMetadata::ContinueAt(first) => Some(first),
            _ => {
                draft.add(
                    image.brokers.iter().map(|broker| Change::BrokerRegistered(broker.revoked())).collect(),
                );
                // Their reassignments go on.
                draft.change_balancer(|state| state.moves.clear());
                skip_producer_ids(&mut draft);
                let held = RestoredMetadata { holds_deletions: true, with_logs_in_use: vec![] };
                draft.add(Vec::from_iter(notes_restores(image).then_some(Change::RestoreNoted(held))));
                None
            }
        };
        let topics = image.topics.iter().chain(image.topics.restorable().map(|deleted| &deleted.topic));
        let mut partitions =
            Vec::from_iter(topics.flat_map(|topic| topic.partition_ids().zip(topic.partitions())));
        partitions.retain(|(at, _)| Some(*at) >= first);
        partitions.sort_by_key(|(at, _)| *at);
        let batch = partitions.iter().take(MAX_PARTITIONS);
        draft.add(batch.map(|(at, before)| changed(at.topic, distrusted(before))).collect());
        let rest = partitions.get(MAX_PARTITIONS).map(|(at, _)| DistrustMetadata::ContinueAt(*at));
        Ok((draft.into_changes(), rest))
    }
}

impl DistrustMetadata {
    fn is_known(&self, image: &MetadataImage) -> bool {
        match self {
            DistrustMetadata::Begin | DistrustMetadata::ContinueAt(_) => false,
            DistrustMetadata::ReportedByBroker(id) => image.brokers.get(*id).is_none_or(|it| it.is_revoked()),
            DistrustMetadata::ReportedByController => image.brokers.awaited().next().is_some(),
        }
    }
}

/// An administrator's word that the restored settings may delete records.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfirmSettings;

impl Command for ConfirmSettings {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<()> {
        let confirmed = RestoredMetadata { holds_deletions: false, ..(*image.restored).clone() };
        Ok((Vec::from_iter(image.restored.holds_deletions.then_some(Change::RestoreNoted(confirmed))), ()))
    }
}

/// For a registration with the directories that the broker was using. In a backup, a log may be that of a partition
/// which has moved since.
pub(super) fn note_logs_in_use(image: &MetadataImage, broker: BrokerId) -> Option<Change> {
    let mut restored = (*image.restored).clone();
    restored.with_logs_in_use.push(broker);
    (notes_restores(image) && image.brokers.get(broker)?.is_revoked())
        .then_some(Change::RestoreNoted(restored))
}

/// The epochs skip those that clients and transaction markers may have, even if no record has them.
fn distrusted(before: &PartitionImage) -> PartitionImage {
    let are_all_blank = before.replica_brokers().all(|id| before.blank.contains(&id));
    PartitionImage {
        isr: vec![],
        elr: vec![],
        leader: None,
        last_known_leader: None,
        leader_epoch: LeaderEpoch(before.leader_epoch.0 + LEADER_EPOCH_GAP),
        partition_epoch: before.partition_epoch.next(),
        // The partition may have moved back since.
        released: vec![],
        blank: if are_all_blank { before.blank.clone() } else { vec![] },
        recovery: BackupRecovery { restored: before.replica_brokers().collect(), reports: vec![] },
        ..before.clone()
    }
}

/// The differences between the disks of a broker and the metadata, before the broker registers. Has no effect if it has
/// registered since [`DistrustMetadata`], because it may have begun empty logs by then.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReportLogs {
    pub broker: BrokerId,
    /// Logs without a replica on this broker, or of deleted topics. Each with its log directory.
    pub unexpected: Vec<(TopicPartition, Uuid)>,
    /// Replicas without a log.
    pub missing: Vec<TopicPartition>,
}

impl Command for ReportLogs {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        if image.brokers.get(self.broker).is_some_and(|broker| !broker.is_revoked()) {
            return Ok((vec![], ()));
        }
        let mut draft = Draft::new(image);
        self.unexpected.iter().for_each(|(at, _)| undo_deletion(*at, &mut draft, inputs));
        let defaults = DefaultIsrPolicy::new(image, inputs.policy);
        let found = self.unexpected.iter().map(|(at, directory)| (*at, Some(*directory)));
        for (at, directory) in found.chain(self.missing.iter().map(|at| (*at, None))) {
            let Some(topic) = draft.image().topics.by_id(at.topic) else { continue };
            let Some(before) = topic.partition(at.partition).filter(|it| it.is_recovering()) else {
                continue;
            };
            let mut after = PartitionImage::clone(before);
            note_log(&mut after, self.broker, directory);
            follow_logs(&mut after, &defaults.for_topic(draft.image(), &topic.name));
            if after != **before {
                after.partition_epoch = before.partition_epoch.next();
                draft.add(vec![changed(at.topic, after)]);
            }
        }
        Ok((draft.into_changes(), ()))
    }
}

/// A log of a deleted topic is in use, so the topic may have been restored since the backup. If another topic has its
/// name, the metadata forgets it, and its logs stay as strays.
fn undo_deletion(at: TopicPartition, draft: &mut Draft, inputs: &Inputs<'_>) {
    let Some(deleted) = draft.image().topics.restorable_by_id(at.topic) else { return };
    if !deleted.topic.partition(at.partition).is_some_and(|partition| partition.is_recovering()) {
        return;
    }
    let topic = TopicToRestore { name: deleted.topic.name.clone(), id: Some(at.topic), replaces: false };
    if restore(&topic, draft, inputs).is_err() {
        draft.add(vec![Change::TopicDeleted(TopicDeleted { id: at.topic, held_by: vec![] })]);
    }
}

/// An unlisted log becomes an added replica, and a replica without a log becomes blank.
fn note_log(partition: &mut PartitionImage, broker: BrokerId, directory: Option<Uuid>) {
    match (partition.replica_on(broker).is_some(), directory) {
        (false, Some(directory)) => {
            partition.replicas.push(ReplicaPlacement { broker, directory });
            partition.adding.push(broker);
            partition.recovery.restored.push(broker);
            partition.released.retain(|replica| replica.broker != broker);
        }
        (true, None) if !partition.blank.contains(&broker) => partition.blank.push(broker),
        _ => {}
    }
}

/// An added replica with a log takes the place of an original one without: the partition has moved.
fn follow_logs(partition: &mut PartitionImage, policy: &IsrPolicy<'_>) {
    let target = partition.adding.iter().copied().find(|id| !partition.blank.contains(id));
    let source = partition.settled_replicas().find(|id| partition.blank.contains(id));
    let Some((source, target)) = source.zip(target) else { return };
    partition.recovery.restored.retain(|id| *id != source);
    partition.recovery.reports.retain(|report| report.broker != source);
    if release(partition, &[source], policy).is_ok() {
        partition.adding.retain(|id| *id != target);
    }
}
