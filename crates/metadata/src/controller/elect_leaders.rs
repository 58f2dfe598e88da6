//! Requested elections of preferred or unclean leaders.

use super::draft::Draft;
use super::failed_links::is_reachable_by_isr;
use super::isr_policy::{DefaultIsrPolicy, IsrPolicy};
use super::leadership::{can_serve, changed, settle};
use super::replicas::Directories;
use super::{Command, Decision, Inputs};
use crate::MetadataImage;
use crate::image::PartitionImage;
use common::types::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

/// Elects preferred leaders, or unclean leaders for partitions without one. Each partition has its own result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ElectLeaders {
    pub unclean: bool,
    /// Topic and partition. `None` for all partitions.
    pub partitions: Option<Vec<(String, i32)>>,
}

impl Command for ElectLeaders {
    /// The result for each requested partition. If all were requested, those without a need for an election are
    /// omitted.
    type Answer = Vec<(String, i32, Result<(), ErrorCode>)>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let mut election = Election::new(image, inputs, self.unclean);
        let answers = match &self.partitions {
            Some(partitions) => {
                let elect =
                    |(topic, index): &(String, i32)| (topic.clone(), *index, election.elect(topic, *index));
                partitions.iter().map(elect).collect()
            }
            None => election.elect_all(image),
        };
        Ok((election.draft.into_changes(), answers))
    }
}

/// State while a command elects leaders.
struct Election {
    draft: Draft,
    directories: Directories,
    defaults: DefaultIsrPolicy,
    unclean: bool,
}

impl Election {
    fn new(image: &MetadataImage, inputs: &Inputs<'_>, unclean: bool) -> Election {
        let draft = Draft::new(image);
        let directories = Directories::new(image);
        Election { draft, directories, defaults: DefaultIsrPolicy::new(image, inputs.policy), unclean }
    }

    fn elect_all(&mut self, image: &MetadataImage) -> Vec<(String, i32, Result<(), ErrorCode>)> {
        let results =
            all_partitions(image).map(|(topic, index)| (topic.clone(), index, self.elect(topic, index)));
        results.filter(|(_, _, result)| *result != Err(ErrorCode::ElectionNotNeeded)).collect()
    }

    fn elect(&mut self, topic: &str, index: i32) -> Result<(), ErrorCode> {
        let image = self.draft.image();
        let topic = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let before = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let policy = self.defaults.for_topic(image, &topic.name);
        let after = if self.unclean {
            elect_unclean(before, policy, &mut self.directories)?
        } else {
            elect_preferred(before, policy, &mut self.directories)?
        };
        let change = changed(topic.id, after);
        self.draft.add(vec![change]);
        Ok(())
    }
}

fn all_partitions(image: &MetadataImage) -> impl Iterator<Item = (&String, i32)> {
    let indexes = |topic: &crate::image::TopicImage| 0..topic.partition_count();
    image.topics.iter().flat_map(move |topic| indexes(topic).map(|index| (&topic.name, index)))
}

/// Elects the first replica, if it is in sync and reachable.
fn elect_preferred(
    before: &PartitionImage,
    policy: IsrPolicy<'_>,
    directories: &mut Directories,
) -> Result<PartitionImage, ErrorCode> {
    let preferred: Option<BrokerId> = before.replica_brokers().next();
    if before.leader == preferred {
        return Err(ErrorCode::ElectionNotNeeded);
    }
    let in_sync = |id: &BrokerId| before.isr.contains(id) && can_serve(before, *id, policy.brokers);
    let is_reachable = |id: &BrokerId| is_reachable_by_isr(before, *id, policy.brokers);
    let leader =
        preferred.filter(in_sync).filter(is_reachable).ok_or(ErrorCode::PreferredLeaderNotAvailable)?;
    let requested = PartitionImage { leader: Some(leader), ..before.clone() };
    settle(before, requested, &policy, directories).ok_or(ErrorCode::PreferredLeaderNotAvailable)
}

/// Elects any replica if there is no leader. One that may be empty comes last.
fn elect_unclean(
    before: &PartitionImage,
    policy: IsrPolicy<'_>,
    directories: &mut Directories,
) -> Result<PartitionImage, ErrorCode> {
    if before.leader.is_some() {
        return Err(ErrorCode::ElectionNotNeeded);
    }
    let policy = IsrPolicy { unclean_election: true, blank_election: true, ..policy };
    settle(before, before.clone(), &policy, directories).ok_or(ErrorCode::EligibleLeadersNotAvailable)
}
