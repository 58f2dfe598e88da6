//! ShareGroupDescribe (KIP-932).

use super::describe::{Description, assigned_topics, describe, may_see};
use super::text;
use crate::api::context::Context;
use crate::api::{Api, Handled};
use common::types::ErrorCode;
use coordinator::group::consumer::records::PartitionSet;
use coordinator::group::machine::GroupMachine;
use coordinator::group::share::SIMPLE;
use coordinator::group::share::command::*;
use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::{MetadataImage, features};

impl Api for ShareGroupDescribeRequest {
    async fn handle(self, cx: Context) -> Handled<ShareGroupDescribeResponse> {
        let response = |groups| ShareGroupDescribeResponse::default().with_groups(groups);
        describe::<ShareGroupDescription, _>(cx, self.group_ids, self.include_authorized_operations, response)
            .await
    }
}

impl Description for ShareGroupDescription {
    type Group = DescribedGroup;
    const KIND: &'static str = "share";

    fn is_enabled(cx: &Context) -> bool {
        features::has_share_groups(&cx.image())
    }

    fn find(machine: &GroupMachine, group: &str) -> Result<Self, ErrorCode> {
        machine.describe_share_group(group)
    }

    fn is_visible(&self, cx: &Context, image: &MetadataImage) -> bool {
        may_see(cx, image, self.members.iter().map(|member| &member.assigned))
    }

    fn into_group(self, image: &MetadataImage, id: GroupId, operations: i32) -> DescribedGroup {
        DescribedGroup::default()
            .with_group_id(id)
            .with_group_state(text(self.state))
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.target_epoch)
            .with_assignor_name(text(SIMPLE))
            .with_members(self.members.into_iter().map(|described| member(image, described)).collect())
            .with_authorized_operations(operations)
    }

    fn failed(id: GroupId, code: i16, message: Option<StrBytes>) -> DescribedGroup {
        DescribedGroup::default().with_group_id(id).with_error_code(code).with_error_message(message)
    }
}

fn member(image: &MetadataImage, described: ShareMemberDescription) -> Member {
    let ShareMemberDescription { id, member, epoch, assigned } = described;
    let topics = member.topics.iter().map(|topic| TopicName(text(topic.clone())));
    Member::default()
        .with_member_id(text(id))
        .with_rack_id(member.rack.clone().map(text))
        .with_member_epoch(epoch)
        .with_client_id(text(member.client_id.clone()))
        .with_client_host(text(member.client_host.clone()))
        .with_subscribed_topic_names(topics.collect())
        .with_assignment(assignment(image, assigned))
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

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{TopicPartition, Uuid};
    use coordinator::group::share::records::ShareGroupMember;
    use metadata::change::{Change, TopicCreated};

    #[test]
    fn members_are_described_with_their_topics_by_name() {
        let [known, unknown] = [1, 2].map(Uuid::from_u128);
        let mut image = MetadataImage::default();
        image.apply_all(&[Change::TopicCreated(TopicCreated { id: known, name: "t".to_owned() })]).unwrap();
        let at = |topic, partition| TopicPartition { topic, partition };
        let member = ShareGroupMember { topics: ["t".to_owned()].into(), ..ShareGroupMember::default() };
        let assigned = [at(known, 1), at(unknown, 0)].into();
        let member = ShareMemberDescription { id: "m".to_owned(), member: member.into(), epoch: 3, assigned };
        let found =
            ShareGroupDescription { state: "Stable", epoch: 4, target_epoch: 3, members: vec![member] };
        let group = found.into_group(&image, GroupId(text("g")), 0);
        assert_eq!((&*group.group_state, &*group.assignor_name), ("Stable", "simple"));
        assert_eq!((group.group_epoch, group.assignment_epoch), (4, 3));
        let topics = &group.members[0].assignment.topic_partitions;
        assert_eq!((topics.len(), &**topics[0].topic_name, &topics[0].partitions), (1, "t", &vec![1]));
    }
}
