//! StreamsGroupDescribe, and the endpoints of an application (KIP-67).

use super::StreamsProtocolGroup;
use super::command::*;
use super::records::UserEndpoint;
use super::tasks::{Task, TaskId, TaskRole, TaskSet};
use crate::group::any::Group;
use crate::group::consumer::records::FIRST_EPOCH;
use crate::group::membership::MemberRules;
use metadata::MetadataImage;
use metadata::image::TopicImage;
use std::collections::BTreeMap;
use std::sync::Arc;

impl StreamsProtocolGroup {
    pub fn describe(&self) -> StreamsGroupDescription {
        let members = self.members.iter().map(|(id, member)| StreamsMemberDescription {
            id: id.clone(),
            member: member.clone(),
            epoch: self.current(id).epoch,
            assigned: self.held(id),
            target: (*self.target(id)).clone(),
            reported: self.volatile.reports.of(id).cloned().unwrap_or_default(),
        });
        StreamsGroupDescription {
            state: self.state(),
            epoch: self.epoch.epoch,
            target_epoch: self.target_epoch.max(FIRST_EPOCH),
            topology: self.topology.clone(),
            members: members.collect(),
        }
    }

    /// The partitions of the tasks at each endpoint. The threads of a process share one: a client keeps only the last
    /// entry of an endpoint.
    pub(super) fn endpoints(&self, image: &MetadataImage) -> Vec<EndpointPartitions> {
        let subtopologies = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        let inputs = subtopologies.map(|subtopology| {
            let topics = subtopology.inputs().filter_map(|name| image.topics.by_name(name));
            (&*subtopology.id, topics.collect())
        });
        let inputs: Inputs<'_> = inputs.collect();
        let mut endpoints: BTreeMap<&UserEndpoint, TaskSet> = BTreeMap::new();
        for (id, member) in &self.members {
            if let Some(endpoint) = &member.endpoint {
                endpoints.entry(endpoint).or_default().extend(self.current(id).assigned.keys().cloned());
            }
        }
        let endpoints = endpoints.into_iter().map(|(endpoint, tasks)| {
            let partitions = |role| partitions(tasks.iter(), role, &inputs);
            let (active, standby) = (partitions(TaskRole::Active), partitions(TaskRole::Standby));
            EndpointPartitions { endpoint: endpoint.clone(), active, standby }
        });
        endpoints.collect()
    }
}

/// The topics that each subtopology reads.
type Inputs<'a> = BTreeMap<&'a str, Vec<&'a Arc<TopicImage>>>;

/// The partitions that the tasks with this role read, by topic.
fn partitions<'a>(
    tasks: impl Iterator<Item = &'a Task>,
    role: TaskRole,
    inputs: &Inputs<'_>,
) -> BTreeMap<String, Vec<i32>> {
    let mut partitions: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for TaskId { subtopology, partition } in tasks.filter(|task| task.role == role).map(|task| &task.id) {
        let topics = inputs.get(&**subtopology).into_iter().flatten();
        // Topics with fewer partitions than others have none for the last tasks.
        for topic in topics.filter(|topic| *partition < topic.partition_count()) {
            partitions.entry(topic.name.clone()).or_default().push(*partition);
        }
    }
    partitions
}
