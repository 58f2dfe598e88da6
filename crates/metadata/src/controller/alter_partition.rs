//! Changes of the ISR by partition leaders (KIP-497, KIP-903).

use super::draft::Draft;
use super::failed_links::{awaits_reports, successor};
use super::isr_policy::DefaultIsrPolicy;
use super::leadership::{changed, settle};
use super::replicas::Directories;
use super::{Command, Decision, Inputs, check_epoch};
use crate::MetadataImage;
use crate::image::{BrokerRegistration, PartitionImage};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Changes the ISRs of partitions that `broker` leads. Each partition has its own result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AlterPartition {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
    pub partitions: Vec<IsrProposal>,
}

/// The ISR that a leader proposes, with the epochs that it knew then.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IsrProposal {
    pub topic: Uuid,
    pub partition: i32,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// Each member with the broker epoch of its last fetch. A member that has restarted since may lack records.
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
}

impl Command for AlterPartition {
    /// For each proposal, in order, the partition epoch in which the proposed ISR is in effect. An error leaves the
    /// partition unchanged, with two exceptions: after NEW_LEADER_ELECTED it has another leader, and after
    /// INVALID_UPDATE_VERSION it may have another ISR than proposed. The image has the current state.
    type Answer = Vec<Result<PartitionEpoch, ErrorCode>>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        check_epoch(image, self.broker, self.epoch)?;
        let mut draft = Draft::new(image);
        let defaults = DefaultIsrPolicy::new(image, inputs.policy);
        let mut directories = Directories::new(image);
        let mut alter =
            |proposal| self.alter(proposal, &mut draft, &defaults, &mut directories, inputs.term_age);
        let answers = self.partitions.iter().map(&mut alter).collect();
        Ok((draft.into_changes(), answers))
    }
}

impl AlterPartition {
    fn alter(
        &self,
        proposal: &IsrProposal,
        draft: &mut Draft,
        defaults: &DefaultIsrPolicy,
        directories: &mut Directories,
        term_age: Duration,
    ) -> Result<PartitionEpoch, ErrorCode> {
        let image = draft.image();
        let topic = image.topics.by_id(proposal.topic).ok_or(ErrorCode::UnknownTopicId)?;
        let before = topic.partition(proposal.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.check_epochs(proposal, before)?;
        self.check_members(proposal, before, image)?;
        let isr: Vec<BrokerId> = before.replica_brokers().filter(|id| proposal.contains(*id)).collect();
        let policy = defaults.for_topic(image, &topic.name);
        let requested = match successor(before, &isr, &policy) {
            Some(next) => PartitionImage { leader: Some(next), ..PartitionImage::clone(before) },
            None if awaits_reports(before, &isr, &policy, term_age) => {
                return Err(ErrorCode::OperationNotAttempted);
            }
            None => PartitionImage { isr: isr.clone(), ..PartitionImage::clone(before) },
        };
        let settled = settle(before, requested, &policy, directories);
        // Also a proposal without changes raises the partition epoch, so that earlier proposals still in flight are
        // refused.
        let after = settled.unwrap_or_else(|| PartitionImage {
            partition_epoch: before.partition_epoch.next(),
            ..PartitionImage::clone(before)
        });
        let answer = match (after.leader == Some(self.broker), after.isr == isr) {
            (true, true) => Ok(after.partition_epoch),
            (true, false) => Err(ErrorCode::InvalidUpdateVersion),
            (false, _) => Err(ErrorCode::NewLeaderElected),
        };
        let change = changed(topic.id, after);
        draft.add(vec![change]);
        answer
    }

    /// Epochs ahead of the image mean that another node is the active controller.
    fn check_epochs(&self, proposal: &IsrProposal, before: &PartitionImage) -> Result<(), ErrorCode> {
        let is_ahead =
            proposal.leader_epoch > before.leader_epoch || proposal.partition_epoch > before.partition_epoch;
        if is_ahead {
            return Err(ErrorCode::NotController);
        }
        if proposal.leader_epoch < before.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if before.leader != Some(self.broker) {
            return Err(ErrorCode::InvalidRequest);
        }
        if proposal.partition_epoch < before.partition_epoch {
            Err(ErrorCode::InvalidUpdateVersion)
        } else {
            Ok(())
        }
    }

    fn check_members(
        &self,
        proposal: &IsrProposal,
        before: &PartitionImage,
        image: &MetadataImage,
    ) -> Result<(), ErrorCode> {
        let members: BTreeSet<BrokerId> = proposal.isr.iter().map(|(id, _)| *id).collect();
        let are_replicas = members.iter().all(|id| before.replica_on(*id).is_some());
        let has_repeats = members.len() != proposal.isr.len();
        if has_repeats || !are_replicas || !members.contains(&self.broker) {
            return Err(ErrorCode::InvalidRequest);
        }
        // A leader in controlled shutdown may still add replicas to the ISR, so that one can take over.
        let may_join =
            |broker: &BrokerRegistration| broker.is_active() || (broker.id == self.broker && !broker.fenced);
        let fits = |(id, epoch): &(BrokerId, BrokerEpoch)| {
            image.brokers.get(*id).is_some_and(|broker| broker.epoch == *epoch && may_join(broker))
        };
        if proposal.isr.iter().all(fits) { Ok(()) } else { Err(ErrorCode::IneligibleReplica) }
    }
}

impl IsrProposal {
    fn contains(&self, broker: BrokerId) -> bool {
        self.isr.iter().any(|(id, _)| *id == broker)
    }
}
