//! Replicas of restored topics whose logs are gone. Their brokers create empty logs only once the replicas are blank:
//! if one were elected, the other replicas would truncate their logs to match it.

use super::draft::Draft;
use super::isr_policy::{DefaultIsrPolicy, IsrPolicy};
use super::leadership::{changed, settle};
use super::replicas::Directories;
use super::{Command, Decision, Inputs, check_epoch};
use crate::image::{MetadataImage, PartitionImage};
use common::types::{BrokerEpoch, BrokerId, PartitionEpoch, Uuid};
use serde::{Deserialize, Serialize};

/// `broker` has lost these logs. Its replicas become blank, even if that leaves a partition without a leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LogsMissing {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub logs: Vec<MissingLog>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingLog {
    pub topic: Uuid,
    pub partition: i32,
    /// Fences a delayed report: the replica may have caught up since.
    pub partition_epoch: PartitionEpoch,
    /// ISR and ELR before the restore, with their broker epochs. Empty if the broker was not running then.
    pub complete: Vec<(BrokerId, BrokerEpoch)>,
}

impl Command for LogsMissing {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        check_epoch(image, self.broker, self.broker_epoch)?;
        let mut draft = Draft::new(image);
        let defaults = DefaultIsrPolicy::new(image, inputs.policy);
        let mut directories = Directories::new(image);
        for log in &self.logs {
            let Some(topic) = draft.image().topics.by_id(log.topic) else { continue };
            let Some(before) = topic.partition(log.partition) else { continue };
            let is_trusted = before.replica_on(self.broker).is_some() && !before.blank.contains(&self.broker);
            if is_trusted && before.partition_epoch == log.partition_epoch {
                let policy = defaults.for_topic(image, &topic.name);
                let after = self.without_log(log, before, &policy, &mut directories);
                draft.add(vec![changed(log.topic, after)]);
            }
        }
        Ok((draft.into_changes(), ()))
    }
}

impl LogsMissing {
    fn without_log(
        &self,
        log: &MissingLog,
        before: &PartitionImage,
        policy: &IsrPolicy<'_>,
        directories: &mut Directories,
    ) -> PartitionImage {
        let mut after = before.clone();
        after.isr.retain(|id| *id != self.broker);
        after.elr.retain(|id| *id != self.broker);
        after.blank.push(self.broker);
        if before.isr == [self.broker] {
            // Nothing was committed since the restore, or this replica would have a log. So replicas that have left the
            // ISR only because their brokers are down still have every record.
            let is_complete = |id: &BrokerId| {
                let broker = policy.brokers.get(*id).filter(|_| !after.blank.contains(id));
                broker.is_some_and(|broker| log.complete.contains(&(*id, broker.epoch)))
            };
            after.elr =
                before.replica_brokers().filter(|id| before.elr.contains(id) || is_complete(id)).collect();
        }
        let settled = settle(&after, after.clone(), policy, directories);
        PartitionImage { partition_epoch: before.partition_epoch.next(), ..settled.unwrap_or(after) }
    }
}
