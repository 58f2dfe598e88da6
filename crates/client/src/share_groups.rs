//! Share groups (KIP-932): members, start offsets, and changes of them.

use super::cluster::ClusterClient;
use super::coordinators::{GroupOutcomes, LocatedGroup, check, if_present, only};
use super::error::ClientError;
use super::groups::{DEAD, GroupConsumer, id, subject};
use super::outcomes::ItemOutcomes;
use bytes::Bytes;
use common::types::{ErrorCode, NamedPartition, ShareOutcomes};
use std::collections::BTreeMap;
use transport::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use transport::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use transport::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use transport::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use transport::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
};
use transport::messages::share_group_describe_response::{DescribedGroup, Member};
use transport::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ShareGroupDescribeRequest, TopicName,
};
use transport::wire::tagged::{SHARE_OUTCOMES, SHARE_PROGRESS, decode_numbers};
use transport::wire::text;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedShareGroup {
    pub state: String,
    pub coordinator: i32,
    pub epoch: i32,
    /// The group epoch for which the partitions were assigned.
    pub assignment_epoch: i32,
    pub members: Vec<GroupConsumer>,
}

/// How far a share group has come in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharedOffsets {
    /// Every record before it is finished. `None` until a member has read the partition.
    pub start: Option<i64>,
    pub leader_epoch: Option<i32>,
    /// The records that are not finished. `None` if the broker does not know it.
    pub lag: Option<i64>,
    /// The reason for which Drave delivers no records.
    pub problem: Option<String>,
    /// Set if the coordinator could not read the offsets.
    pub error: Option<ErrorCode>,
    /// Only Drave counts them.
    pub outcomes: Option<ShareOutcomes>,
}

impl ClusterClient {
    /// `None` if there is no share group with this name.
    pub async fn share_group(&mut self, group: &str) -> Result<Option<DescribedShareGroup>, ClientError> {
        only(self.describe_share_groups(&[group.to_owned()]).await)
    }

    pub async fn describe_share_groups(
        &mut self,
        groups: &[String],
    ) -> GroupOutcomes<Option<DescribedShareGroup>> {
        if_present(
            self.at_coordinators(groups, async |client, groups| client.describe_shared(groups).await).await,
        )
    }

    async fn describe_shared(
        &mut self,
        groups: &[LocatedGroup],
    ) -> GroupOutcomes<Option<DescribedShareGroup>> {
        let described = self.ask_coordinators(
            groups,
            i16::MAX,
            |names| ShareGroupDescribeRequest::default().with_group_ids(names),
            |response, coordinator| {
                let outcome = |it: &DescribedGroup| {
                    check(&it.group_id, it.error_code, &it.error_message)?;
                    Ok((it.group_state.as_str() != DEAD).then(|| DescribedShareGroup::of(it, coordinator)))
                };
                response.groups.iter().map(|it| (it.group_id.clone(), outcome(it))).collect()
            },
        );
        described.await
    }

    /// The partitions that a share group reads.
    pub async fn shared_offsets(
        &mut self,
        group: &str,
    ) -> Result<BTreeMap<NamedPartition, SharedOffsets>, ClientError> {
        only(self.shared_offsets_of(&[group.to_owned()]).await)
    }

    pub async fn shared_offsets_of(
        &mut self,
        groups: &[String],
    ) -> GroupOutcomes<BTreeMap<NamedPartition, SharedOffsets>> {
        self.at_coordinators(groups, async |client, groups| client.read_shared_offsets(groups).await).await
    }

    /// Likewise, but fails unless the offsets of every partition can be read.
    pub async fn complete_shared_offsets(
        &mut self,
        group: &str,
    ) -> Result<BTreeMap<NamedPartition, SharedOffsets>, ClientError> {
        self.retry(async |client| {
            let located = [(group.to_owned(), client.coordinator_id(group).await?)];
            let offsets = only(client.read_shared_offsets(&located).await)?;
            for ((topic, index), offsets) in &offsets {
                let code = offsets.error.map_or(0, |error| error.code());
                ClientError::check(&format!("partition {topic}-{index}"), code, None)?;
            }
            Ok(offsets)
        })
        .await
    }

    pub(super) async fn read_shared_offsets(
        &mut self,
        groups: &[LocatedGroup],
    ) -> GroupOutcomes<BTreeMap<NamedPartition, SharedOffsets>> {
        let read = self.ask_coordinators(
            groups,
            i16::MAX,
            |names| {
                let asked = |name| {
                    DescribeShareGroupOffsetsRequestGroup::default()
                        .with_group_id(name)
                        .with_topics(None)
                        .with_unknown_tagged_field(SHARE_OUTCOMES, Bytes::new())
                };
                DescribeShareGroupOffsetsRequest::default()
                    .with_groups(names.into_iter().map(asked).collect())
            },
            |response, _| response.groups.iter().map(|it| (it.group_id.clone(), offsets_of(it))).collect(),
        );
        read.await
    }

    /// Sets the start offsets of a share group without members.
    pub async fn set_shared_offsets(
        &mut self,
        group: &str,
        offsets: &BTreeMap<NamedPartition, i64>,
    ) -> Result<(), ClientError> {
        self.set_share_progress(group, offsets, BTreeMap::new()).await
    }

    /// The same for one topic, with the encoded `PortableProgress` of some partitions.
    pub(crate) async fn set_share_progress(
        &mut self,
        group: &str,
        offsets: &BTreeMap<NamedPartition, i64>,
        mut progress: BTreeMap<i32, Vec<u8>>,
    ) -> Result<(), ClientError> {
        let mut topics: BTreeMap<&str, Vec<AlterShareGroupOffsetsRequestPartition>> = BTreeMap::new();
        for ((topic, index), offset) in offsets {
            let mut partition =
                AlterShareGroupOffsetsRequestPartition::default().with_partition_index(*index);
            let beyond = progress.remove(index).map(|bytes| (SHARE_PROGRESS, bytes.into()));
            partition.unknown_tagged_fields.extend(beyond);
            topics.entry(topic).or_default().push(partition.with_start_offset(*offset));
        }
        let topic = |(name, partitions): (&str, Vec<AlterShareGroupOffsetsRequestPartition>)| {
            let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(TopicName(text(name)));
            topic.with_partitions(partitions)
        };
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(id(group))
            .with_topics(topics.into_iter().map(topic).collect());
        self.retry(async |client| {
            let coordinator = client.coordinator(group).await?;
            let response = client.call(coordinator, i16::MAX, &request).await?;
            ClientError::check(&subject(group), response.error_code, response.error_message.as_deref())?;
            let mut outcomes = ItemOutcomes::default();
            for topic in &response.responses {
                for partition in &topic.partitions {
                    let subject =
                        format!("partition {}-{}", topic.topic_name.as_str(), partition.partition_index);
                    outcomes.check(subject, partition.error_code, partition.error_message.as_deref());
                }
            }
            outcomes.finish("moved").map(drop)
        })
        .await
    }

    /// Has the coordinator start a share group in the partitions of its queue in which it has no offset. A coordinator
    /// that does not know the queue yet changes nothing.
    pub async fn start_in_queue(&mut self, group: &str, queue: &str) -> Result<(), ClientError> {
        let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(TopicName(text(queue)));
        let request =
            AlterShareGroupOffsetsRequest::default().with_group_id(id(group)).with_topics(vec![topic]);
        self.retry(async |client| {
            let coordinator = client.coordinator(group).await?;
            let response = client.call(coordinator, i16::MAX, &request).await?;
            ClientError::check(&subject(group), response.error_code, response.error_message.as_deref())
        })
        .await
    }

    /// Deletes the offsets of a share group without members, topic by topic. Returns the errors of single topics.
    pub async fn delete_shared_offsets(
        &mut self,
        group: &str,
        topics: &[String],
    ) -> Result<BTreeMap<String, ClientError>, ClientError> {
        let topic = |name: &String| {
            DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(TopicName(text(name)))
        };
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(id(group))
            .with_topics(topics.iter().map(topic).collect());
        self.retry(async |client| {
            let coordinator = client.coordinator(group).await?;
            let response = client.call(coordinator, i16::MAX, &request).await?;
            ClientError::check(&subject(group), response.error_code, response.error_message.as_deref())?;
            let failure = |topic: &DeletedTopic| {
                let name = topic.topic_name.to_string();
                let subject = format!("topic {name}");
                let checked = ClientError::check(&subject, topic.error_code, topic.error_message.as_deref());
                checked.err().map(|error| (name, error))
            };
            Ok(response.responses.iter().filter_map(failure).collect())
        })
        .await
    }
}

impl DescribedShareGroup {
    fn of(found: &DescribedGroup, coordinator: i32) -> DescribedShareGroup {
        DescribedShareGroup {
            state: found.group_state.to_string(),
            coordinator,
            epoch: found.group_epoch,
            assignment_epoch: found.assignment_epoch,
            members: found.members.iter().map(share_member).collect(),
        }
    }
}

impl SharedOffsets {
    /// Negative numbers stand for unknown ones.
    fn of(partition: &DescribeShareGroupOffsetsResponsePartition) -> SharedOffsets {
        if let Some(error) = ErrorCode::from_code(partition.error_code) {
            return SharedOffsets { error: Some(error), ..SharedOffsets::default() };
        }
        let start = Some(partition.start_offset).filter(|start| *start >= 0);
        let outcomes = partition.unknown_tagged_fields.get(&SHARE_OUTCOMES);
        SharedOffsets {
            outcomes: outcomes
                .and_then(|bytes| ShareOutcomes::from_numbers(&Vec::from_iter(decode_numbers(bytes)))),
            start,
            error: None,
            leader_epoch: start.and(Some(partition.leader_epoch)).filter(|epoch| *epoch >= 0),
            lag: Some(partition.lag).filter(|lag| *lag >= 0),
            problem: partition.error_message.as_ref().map(ToString::to_string),
        }
    }
}

fn offsets_of(
    found: &DescribeShareGroupOffsetsResponseGroup,
) -> Result<BTreeMap<NamedPartition, SharedOffsets>, ClientError> {
    check(&found.group_id, found.error_code, &found.error_message)?;
    let deleted = [ErrorCode::UnknownTopicOrPartition.code(), ErrorCode::UnknownTopicId.code()];
    let mut offsets = BTreeMap::new();
    for topic in &found.topics {
        let known = topic.partitions.iter().filter(|partition| !deleted.contains(&partition.error_code));
        offsets.extend(
            known.map(|it| ((topic.topic_name.to_string(), it.partition_index), SharedOffsets::of(it))),
        );
    }
    Ok(offsets)
}

fn share_member(member: &Member) -> GroupConsumer {
    let topics = member.assignment.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.topic_name.to_string(), *partition))
    });
    GroupConsumer {
        id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        partitions: partitions.collect(),
        epoch: Some(member.member_epoch),
        target: None,
    }
}
