//! Failure of single logs in a working directory. Other replicas take over their partitions.

use super::draft::Draft;
use super::isr_policy::{DefaultIsrPolicy, IsrPolicy};
use super::leadership::{changed, fail_over};
use super::replicas::Directories;
use super::{Command, Decision, Inputs, check_epoch};
use crate::MetadataImage;
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, TopicPartition, Uuid};
use serde::{Deserialize, Serialize};

/// `broker` leads these partitions, but cannot use their logs. It remains the leader if no other replica may be
/// elected: no record is lost once its log is usable again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LogsFailed {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub logs: Vec<FailedLog>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedLog {
    pub topic: Uuid,
    pub partition: i32,
    /// The leader epoch in which the log failed.
    pub leader_epoch: LeaderEpoch,
    /// Whether the failure is temporary, such as a lack of file descriptors. Then no unclean leader is elected.
    pub waits: bool,
}

impl Command for LogsFailed {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        check_epoch(image, self.broker, self.broker_epoch)?;
        let mut draft = Draft::new(image);
        let defaults = DefaultIsrPolicy::new(image, inputs.policy);
        let mut directories = Directories::new(image);
        for log in &self.logs {
            let image = draft.image();
            let at = TopicPartition { topic: log.topic, partition: log.partition };
            let (Some(topic), Some(before)) = (image.topics.by_id(log.topic), image.topics.partition(at))
            else {
                continue;
            };
            if before.leader != Some(self.broker) || before.leader_epoch != log.leader_epoch {
                continue;
            }
            let policy = defaults.for_topic(image, &topic.name);
            let policy = IsrPolicy { unclean_election: policy.unclean_election && !log.waits, ..policy };
            let after = fail_over(before, self.broker, log.waits, &policy, &mut directories);
            let change = after.map(|after| changed(topic.id, after));
            draft.add(change.into_iter().collect());
        }
        Ok((draft.into_changes(), ()))
    }
}
