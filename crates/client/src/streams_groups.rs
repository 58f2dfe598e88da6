//! Streams groups (KIP-1071): the threads of an application, and their tasks.

use super::cluster::ClusterClient;
use super::coordinators::{GroupOutcomes, LocatedGroup, check, if_present, only};
use super::error::ClientError;
use super::groups::{ConsumerGroup, DEAD, GroupConsumer};
use common::types::NamedPartition;
use std::collections::{BTreeMap, BTreeSet};
use transport::messages::StreamsGroupDescribeRequest;
use transport::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Member, Subtopology, TaskIds,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedStreamsGroup {
    pub state: String,
    pub coordinator: i32,
    pub epoch: i32,
    /// The group epoch for which the tasks were assigned.
    pub assignment_epoch: i32,
    pub topology_epoch: i32,
    /// The topics that the application reads, without its own.
    pub source_topics: BTreeSet<String>,
    /// The topics that were created for the application.
    pub internal_topics: BTreeSet<String>,
    pub members: Vec<StreamsThread>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsThread {
    /// It reads the partitions of the active tasks.
    pub consumer: GroupConsumer,
    /// The threads of a process share its state.
    pub process: String,
    pub is_classic: bool,
    pub tasks: ThreadTasks,
    /// The tasks that the coordinator has chosen for it.
    pub target: ThreadTasks,
}

/// The partitions of a thread's tasks, by subtopology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ThreadTasks {
    pub active: BTreeMap<String, Vec<i32>>,
    pub standby: BTreeMap<String, Vec<i32>>,
    pub warmup: BTreeMap<String, Vec<i32>>,
}

impl ClusterClient {
    /// `None` if there is no streams group with this name.
    pub async fn streams_group(&mut self, group: &str) -> Result<Option<DescribedStreamsGroup>, ClientError> {
        let groups = [group.to_owned()];
        only(
            self.at_coordinators(&groups, async |client, groups| {
                client.describe_streams_groups(groups).await
            })
            .await,
        )
    }

    pub(super) async fn describe_streams_groups(
        &mut self,
        groups: &[LocatedGroup],
    ) -> GroupOutcomes<Option<DescribedStreamsGroup>> {
        let described = self.ask_coordinators(
            groups,
            i16::MAX,
            |names| StreamsGroupDescribeRequest::default().with_group_ids(names),
            |response, coordinator| {
                let outcome = |it: &DescribedGroup| {
                    check(&it.group_id, it.error_code, &it.error_message)?;
                    Ok((it.group_state.as_str() != DEAD).then(|| DescribedStreamsGroup::of(it, coordinator)))
                };
                response.groups.iter().map(|it| (it.group_id.clone(), outcome(it))).collect()
            },
        );
        if_present(described.await)
    }
}

impl DescribedStreamsGroup {
    fn of(found: &DescribedGroup, coordinator: i32) -> DescribedStreamsGroup {
        let topology = found.topology.as_ref();
        let subtopologies: &[Subtopology] =
            topology.and_then(|topology| topology.subtopologies.as_deref()).unwrap_or_default();
        let sources = subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics);
        let source_topics: BTreeSet<String> = sources.map(|topic| topic.to_string()).collect();
        let internal = subtopologies.iter().flat_map(|subtopology| {
            subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
        });
        // A table can be its own changelog.
        let internal =
            internal.map(|topic| topic.name.to_string()).filter(|name| !source_topics.contains(name));
        let internal_topics = internal.collect();
        DescribedStreamsGroup {
            state: found.group_state.to_string(),
            coordinator,
            epoch: found.group_epoch,
            assignment_epoch: found.assignment_epoch,
            topology_epoch: topology.map_or(-1, |topology| topology.epoch),
            source_topics,
            internal_topics,
            members: found.members.iter().map(|member| thread(member, subtopologies)).collect(),
        }
    }

    /// The threads as consumers.
    pub(super) fn into_consumers(self) -> ConsumerGroup {
        ConsumerGroup {
            state: self.state,
            protocol_type: "streams".to_owned(),
            epochs: Some((self.epoch, self.assignment_epoch)),
            members: self.members.into_iter().map(|member| member.consumer).collect(),
            ..ConsumerGroup::default()
        }
    }
}

fn thread(member: &Member, subtopologies: &[Subtopology]) -> StreamsThread {
    let [tasks, target] = [&member.assignment, &member.target_assignment].map(ThreadTasks::of);
    let consumer = GroupConsumer {
        id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        partitions: partitions(&tasks.active, subtopologies),
        epoch: Some(member.member_epoch),
        target: Some(partitions(&target.active, subtopologies)),
    };
    StreamsThread {
        consumer,
        process: member.process_id.to_string(),
        is_classic: member.is_classic,
        tasks,
        target,
    }
}

impl ThreadTasks {
    fn of(assignment: &Assignment) -> ThreadTasks {
        let by_subtopology = |tasks: &[TaskIds]| {
            let tasks =
                tasks.iter().map(|tasks| (tasks.subtopology_id.to_string(), tasks.partitions.clone()));
            tasks.collect()
        };
        ThreadTasks {
            active: by_subtopology(&assignment.active_tasks),
            standby: by_subtopology(&assignment.standby_tasks),
            warmup: by_subtopology(&assignment.warmup_tasks),
        }
    }
}

/// The partitions that these tasks read.
fn partitions(tasks: &BTreeMap<String, Vec<i32>>, subtopologies: &[Subtopology]) -> Vec<NamedPartition> {
    let mut read = BTreeSet::new();
    for subtopology in subtopologies {
        let tasks = tasks.get(subtopology.subtopology_id.as_str());
        let internal = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
        for topic in subtopology.source_topics.iter().chain(internal) {
            read.extend(tasks.into_iter().flatten().map(|partition| (topic.to_string(), *partition)));
        }
    }
    read.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use transport::messages::TopicName;
    use transport::messages::streams_group_describe_response::{TopicInfo, Topology};
    use transport::wire::text;

    #[test]
    fn a_thread_reads_the_partitions_of_its_active_tasks() {
        let name = |name: &str| TopicName(text(name));
        let info = |topic: &str| vec![TopicInfo::default().with_name(name(topic))];
        let splits =
            Subtopology::default().with_subtopology_id(text("0")).with_source_topics(vec![name("lines")]);
        let counts = Subtopology::default()
            .with_subtopology_id(text("1"))
            .with_repartition_source_topics(info("words"))
            .with_state_changelog_topics(info("counts"));
        let topology = Topology::default().with_epoch(2).with_subtopologies(Some(vec![splits, counts]));
        let tasks = |id: &str, partitions| {
            TaskIds::default().with_subtopology_id(text(id)).with_partitions(partitions)
        };
        let assignment = Assignment::default()
            .with_active_tasks(vec![tasks("0", vec![1]), tasks("1", vec![0, 2])])
            .with_standby_tasks(vec![tasks("1", vec![1])]);
        let members = vec![Member::default().with_assignment(assignment)];
        let group = DescribedGroup::default().with_topology(Some(topology)).with_members(members);
        let found = DescribedStreamsGroup::of(&group, 1);
        let places = [("lines", 1), ("words", 0), ("words", 2)].map(|(topic, at)| (topic.to_owned(), at));
        assert_eq!(found.members[0].consumer.partitions, places);
        assert_eq!(found.internal_topics, ["counts", "words"].map(str::to_owned).into());
        assert_eq!((found.topology_epoch, found.source_topics.len()), (2, 1));
    }
}
