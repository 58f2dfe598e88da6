//! ConsumerGroupDescribe (KIP-848).

use super::describe::{Description, assigned_topics, describe, may_see};
use super::text;
use crate::api::context::Context;
use crate::api::{Api, Handled};
use common::types::ErrorCode;
use coordinator::group::command::*;
use coordinator::group::consumer::records::PartitionSet;
use coordinator::group::machine::GroupMachine;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;

const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

impl Api for ConsumerGroupDescribeRequest {
    async fn handle(self, cx: Context) -> Handled<ConsumerGroupDescribeResponse> {
        let response = |groups| ConsumerGroupDescribeResponse::default().with_groups(groups);
        describe::<ConsumerGroupDescription, _>(
            cx,
            self.group_ids,
            self.include_authorized_operations,
            response,
        )
        .await
    }
}

impl Description for ConsumerGroupDescription {
    type Group = DescribedGroup;
    const KIND: &'static str = "consumer";

    fn is_enabled(cx: &Context) -> bool {
        super::consumer::is_enabled(cx, &cx.image())
    }

    fn find(machine: &GroupMachine, group: &str) -> Result<Self, ErrorCode> {
        machine.describe_consumer_group(group)
    }

    fn is_visible(&self, cx: &Context, image: &MetadataImage) -> bool {
        may_see(cx, image, self.members.iter().flat_map(|member| [&member.assigned, &member.target]))
    }

    fn into_group(self, image: &MetadataImage, id: GroupId, operations: i32) -> DescribedGroup {
        DescribedGroup::default()
            .with_group_id(id)
            .with_group_state(text(self.state))
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.target_epoch)
            .with_assignor_name(text(self.assignor))
            .with_members(self.members.into_iter().map(|described| member(image, described)).collect())
            .with_authorized_operations(operations)
    }

    fn failed(id: GroupId, code: i16, message: Option<StrBytes>) -> DescribedGroup {
        DescribedGroup::default().with_group_id(id).with_error_code(code).with_error_message(message)
    }
}

fn member(image: &MetadataImage, described: ConsumerMemberDescription) -> Member {
    let ConsumerMemberDescription { id, member, epoch, assigned, target } = described;
    let kind = if member.classic.is_some() { CLASSIC_MEMBER } else { CONSUMER_MEMBER };
    Member::default()
        .with_member_id(text(id))
        .with_instance_id(member.instance.clone().map(text))
        .with_rack_id(member.rack.clone().map(text))
        .with_member_epoch(epoch)
        .with_client_id(text(member.client_id.clone()))
        .with_client_host(text(member.client_host.clone()))
        .with_subscribed_topic_names(
            member.topics.iter().map(|topic| TopicName(text(topic.clone()))).collect(),
        )
        .with_subscribed_topic_regex(Some(text(member.regex.clone())))
        .with_assignment(assignment(image, assigned))
        .with_target_assignment(assignment(image, target))
        .with_member_type(kind)
}

fn assignment(image: &MetadataImage, partitions: PartitionSet) -> Assignment {
    let topics = assigned_topics(image, partitions).map(|topic| {
        TopicPartitions::default()
            .with_topic_id(topic.id)
            .with_topic_name(topic.name)
            .with_partitions(topic.partitions)
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
