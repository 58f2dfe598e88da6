//! StreamsGroupDescribe (KIP-1071) and StreamsGroupTopologyDescriptionUpdate.

use crate::api::authorizer::Resource;
use crate::api::context::Context;
use crate::api::groups::authorize;
use crate::api::groups::describe::{Description, describe};
use crate::api::{Api, ApiReply, Handled};
use common::types::ErrorCode;
use coordinator::group::machine::GroupMachine;
use coordinator::group::streams::command::*;
use coordinator::group::streams::reported::TaskOffsets;
use coordinator::group::streams::tasks::{TaskId, TaskRole, TaskSet, by_subtopology};
use coordinator::group::streams::topology::{self as model, StreamsTopology};
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::{MetadataImage, features};
use std::sync::Arc;
use transport::messages::streams_group_describe_response::*;
use transport::messages::{
    GroupId, StreamsGroupDescribeRequest, StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse, TopicName,
};
use transport::wire::text;

/// The status of a requested description that the broker does not have.
const NOT_STORED: i8 = 1;

impl Api for StreamsGroupDescribeRequest {
    async fn handle(self, cx: Context) -> Handled<StreamsGroupDescribeResponse> {
        let respond =
            if self.include_topology_description { response_without_descriptions } else { response };
        describe::<StreamsGroupDescription, _>(
            cx,
            self.group_ids,
            self.include_authorized_operations,
            respond,
        )
        .await
    }
}

fn response(groups: Vec<DescribedGroup>) -> StreamsGroupDescribeResponse {
    StreamsGroupDescribeResponse::default().with_groups(groups)
}

fn response_without_descriptions(mut groups: Vec<DescribedGroup>) -> StreamsGroupDescribeResponse {
    for group in groups.iter_mut().filter(|group| group.error_code == 0) {
        group.topology_description_status = NOT_STORED;
    }
    response(groups)
}

/// Kafka stores the descriptions of topologies only with a plugin (KIP-1331), and without one responds like this. No
/// heartbeat asks a client for one.
impl Api for StreamsGroupTopologyDescriptionUpdateRequest {
    async fn handle(self, cx: Context) -> Handled<StreamsGroupTopologyDescriptionUpdateResponse> {
        authorize(&cx, Operation::Read, &self.group_id)?;
        let why = text("This broker does not store topology descriptions.");
        Ok(ApiReply::Now(Self::refuse(ErrorCode::UnsupportedVersion).with_error_message(Some(why))))
    }

    fn refuse(code: ErrorCode) -> StreamsGroupTopologyDescriptionUpdateResponse {
        StreamsGroupTopologyDescriptionUpdateResponse::default().with_error_code(code.code())
    }
}

impl Description for StreamsGroupDescription {
    type Group = DescribedGroup;
    const KIND: &'static str = "streams";

    fn is_enabled(cx: &Context) -> bool {
        features::has_streams_groups(&cx.image())
    }

    fn find(machine: &GroupMachine, group: &str) -> Result<Self, ErrorCode> {
        machine.describe_streams_group(group)
    }

    fn is_visible(&self, cx: &Context, image: &MetadataImage) -> bool {
        let mut topics = self.topology.iter().flat_map(|topology| topology.topics());
        topics.all(|topic| cx.may(image, Operation::Describe, Resource::Topic(topic)))
    }

    fn into_group(self, image: &MetadataImage, id: GroupId, operations: i32) -> DescribedGroup {
        DescribedGroup::default()
            .with_group_id(id)
            .with_group_state(text(self.state))
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.target_epoch)
            .with_topology(self.topology.map(|topology| described_topology(image, &topology)))
            .with_members(self.members.into_iter().map(member).collect())
            .with_authorized_operations(operations)
            .with_assignor_name(Some(text(config::STREAMS_ASSIGNOR)))
    }

    fn failed(id: GroupId, code: i16, message: Option<StrBytes>) -> DescribedGroup {
        DescribedGroup::default().with_group_id(id).with_error_code(code).with_error_message(message)
    }
}

fn described_topology(image: &MetadataImage, topology: &StreamsTopology) -> Topology {
    let names = |names: &[String]| names.iter().map(|name| TopicName(text(name.clone()))).collect();
    let internal =
        |topics: &[model::InternalTopic]| topics.iter().map(|topic| topic_info(image, topic)).collect();
    let subtopologies = topology.subtopologies.iter().map(|subtopology| {
        Subtopology::default()
            .with_subtopology_id(text(&*subtopology.id))
            .with_source_topics(names(&subtopology.sources))
            .with_repartition_sink_topics(names(&subtopology.repartition_sinks))
            .with_state_changelog_topics(internal(&subtopology.changelogs))
            .with_repartition_source_topics(internal(&subtopology.repartition_sources))
    });
    Topology::default().with_epoch(topology.epoch).with_subtopologies(Some(subtopologies.collect()))
}

/// A topic that exists is described with its number of partitions, which the topology may leave open.
fn topic_info(image: &MetadataImage, topic: &model::InternalTopic) -> TopicInfo {
    let found = image.topics.by_name(&topic.name);
    let partitions = found.map_or(topic.partitions, |found| found.partition_count());
    TopicInfo::default()
        .with_name(TopicName(text(topic.name.clone())))
        .with_partitions(partitions)
        .with_replication_factor(topic.replication_factor)
        .with_topic_configs(pairs(topic.configs.iter().map(|(key, value)| (key, value))))
}

fn pairs<'a>(pairs: impl Iterator<Item = (&'a String, &'a String)>) -> Vec<KeyValue> {
    let pair = |(key, value): (&String, &String)| {
        KeyValue::default().with_key(text(key.clone())).with_value(text(value.clone()))
    };
    pairs.map(pair).collect()
}

fn member(described: StreamsMemberDescription) -> Member {
    let StreamsMemberDescription { id, member, epoch, assigned, target, reported } = described;
    let endpoint = member.endpoint.as_ref();
    Member::default()
        .with_member_id(text(id))
        .with_member_epoch(epoch)
        .with_instance_id(member.instance.clone().map(text))
        .with_rack_id(member.rack.clone().map(text))
        .with_client_id(text(member.client_id.clone()))
        .with_client_host(text(member.client_host.clone()))
        .with_topology_epoch(member.topology_epoch)
        .with_process_id(text(member.process.clone()))
        .with_user_endpoint(
            endpoint.map(|at| Endpoint::default().with_host(text(at.host.clone())).with_port(at.port)),
        )
        .with_client_tags(pairs(member.tags.iter()))
        .with_task_offsets(offsets(&reported.offsets))
        .with_task_end_offsets(offsets(&reported.end_offsets))
        .with_assignment(assignment(&assigned))
        .with_target_assignment(assignment(&target))
}

fn offsets(tasks: &TaskOffsets) -> Vec<TaskOffset> {
    let of = |(id, offset): (&TaskId, &i64)| {
        let task = TaskOffset::default().with_subtopology_id(text(&*id.subtopology));
        task.with_partition(id.partition).with_offset(*offset)
    };
    tasks.iter().map(of).collect()
}

fn assignment(tasks: &TaskSet) -> Assignment {
    let ids = |role| {
        let subtopologies = by_subtopology(tasks, role).into_iter();
        let of = |(id, partitions): (Arc<str>, Vec<i32>)| {
            TaskIds::default().with_subtopology_id(text(&*id)).with_partitions(partitions)
        };
        subtopologies.map(of).collect()
    };
    Assignment::default()
        .with_active_tasks(ids(TaskRole::Active))
        .with_standby_tasks(ids(TaskRole::Standby))
        .with_warmup_tasks(ids(TaskRole::Warmup))
}
