//! Commits and deletes the offsets of groups, and deletes groups.

use super::cluster::{ClusterClient, Destination};
use super::coordinators::{GroupOutcomes, LocatedGroup, only};
use super::error::ClientError;
use super::groups::{id, subject};
use super::outcomes::ItemOutcomes;
use bytes::Bytes;
use common::types::{ErrorCode, NamedPartition};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{
    DeleteGroupsRequest, ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::slice::from_ref;
use std::time::Duration;
use transport::wire::tagged;

/// The newest version that names topics.
const OFFSET_COMMIT: i16 = 8;
/// The last version in which a client chooses the time after which offsets expire.
const OFFSET_COMMIT_WITH_RETENTION: i16 = 4;
/// 100 years. Kafka adds it to the present time, so that the largest number would overflow.
const FOR_GOOD_MS: i64 = 100 * 365 * 24 * 60 * 60 * 1000;

/// A group without members whose offsets no queue, mirror or transaction needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbandonedGroup {
    pub group: String,
    pub coordinator: i32,
    /// The time since its last commit, or since its last member left.
    pub unused_for: Duration,
    pub offsets: i64,
    /// Its commits span at least half a day.
    pub is_long_standing: bool,
}

impl ClusterClient {
    /// Commits offsets for a group without members.
    pub async fn commit(
        &mut self,
        group: &str,
        offsets: &BTreeMap<NamedPartition, i64>,
    ) -> Result<(), ClientError> {
        self.send_commit(group, &commit_request(group, offsets)).await
    }

    /// Likewise, for offsets that do not expire, however long the group is idle.
    pub async fn commit_for_good(
        &mut self,
        group: &str,
        offsets: &BTreeMap<NamedPartition, i64>,
    ) -> Result<(), ClientError> {
        let request = commit_request(group, offsets).with_retention_time_ms(FOR_GOOD_MS);
        self.send_commit(group, &request).await
    }

    pub(super) async fn send_commit(
        &mut self,
        group: &str,
        request: &OffsetCommitRequest,
    ) -> Result<(), ClientError> {
        let has_retention = request.retention_time_ms >= 0;
        let version = if has_retention { OFFSET_COMMIT_WITH_RETENTION } else { OFFSET_COMMIT };
        self.retry(async |client| {
            let coordinator = client.coordinator(group).await?;
            let response = client.call(coordinator, version, request).await?;
            let mut outcomes = ItemOutcomes::default();
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let name = format!("partition {}-{}", topic.name.as_str(), partition.partition_index);
                    let is_missing = partition.error_code == ErrorCode::UnknownTopicOrPartition.code();
                    let subject = if is_missing { name.clone() } else { subject(group) };
                    outcomes.add(name, ClientError::check(&subject, partition.error_code, None));
                }
            }
            outcomes.finish("committed").map(drop)
        })
        .await
    }

    /// Deletes committed offsets. Returns the errors of single partitions.
    pub async fn delete_offsets(
        &mut self,
        group: &str,
        partitions: &[NamedPartition],
    ) -> Result<BTreeMap<NamedPartition, ClientError>, ClientError> {
        let mut topics: BTreeMap<&str, Vec<OffsetDeleteRequestPartition>> = BTreeMap::new();
        for (topic, partition) in partitions {
            let partition = OffsetDeleteRequestPartition::default().with_partition_index(*partition);
            topics.entry(topic).or_default().push(partition);
        }
        let topic = |(name, partitions): (&str, Vec<OffsetDeleteRequestPartition>)| {
            let name = TopicName(StrBytes::from_string(name.to_owned()));
            OffsetDeleteRequestTopic::default().with_name(name).with_partitions(partitions)
        };
        let request = OffsetDeleteRequest::default()
            .with_group_id(id(group))
            .with_topics(topics.into_iter().map(topic).collect());
        let coordinator = self.coordinator(group).await?;
        let response = self.call(coordinator, i16::MAX, &request).await?;
        ClientError::check(&subject(group), response.error_code, None)?;
        let mut errors = BTreeMap::new();
        for topic in response.topics {
            for partition in topic.partitions {
                let place = (topic.name.to_string(), partition.partition_index);
                let of = format!("partition {}-{}", place.0, place.1);
                errors.extend(
                    ClientError::check(&of, partition.error_code, None).err().map(|error| (place, error)),
                );
            }
        }
        Ok(errors)
    }

    /// The abandoned groups of all brokers, by coordinator and name.
    pub async fn abandoned_groups(&mut self) -> Result<Vec<AbandonedGroup>, ClientError> {
        let request = ListGroupsRequest::default().with_unknown_tagged_field(tagged::UNUSED, Bytes::new());
        let mut groups = vec![];
        for coordinator in self.brokers.keys().copied().collect::<Vec<_>>() {
            let address = format!("broker {coordinator}");
            let response = self.call(Destination::Broker(coordinator), i16::MAX, &request).await?;
            ClientError::check(&address, response.error_code, None)?;
            if !response.unknown_tagged_fields.contains_key(&tagged::UNUSED) {
                let api = "this command, which needs Drave 0.7.0 or later".into();
                return Err(ClientError::Unsupported { address, api });
            }
            groups.extend(response.groups.iter().filter_map(|listed| {
                let mut numbers = tagged::decode_numbers(listed.unknown_tagged_fields.get(&tagged::UNUSED)?);
                let unused_for = Duration::from_millis(numbers.next()?.try_into().ok()?);
                let group = listed.group_id.to_string();
                let (offsets, is_long_standing) = (numbers.next()?, numbers.next()? != 0);
                Some(AbandonedGroup { group, coordinator, unused_for, offsets, is_long_standing })
            }));
        }
        groups.sort_by(|a, b| (a.coordinator, &a.group).cmp(&(b.coordinator, &b.group)));
        Ok(groups)
    }

    /// Deletes those of one coordinator's groups that are still abandoned and unused for this time. Returns the number
    /// of the groups that it spares.
    ///
    /// The request goes to the broker that has listed the groups, because another one might ignore the condition.
    pub async fn prune_groups(
        &mut self,
        groups: &[AbandonedGroup],
        unused_for: Duration,
        outcomes: &mut ItemOutcomes,
    ) -> Result<usize, ClientError> {
        let Some(first) = groups.first() else { return Ok(0) };
        let ms = i64::try_from(unused_for.as_millis()).unwrap_or(i64::MAX);
        let request = DeleteGroupsRequest::default()
            .with_groups_names(groups.iter().map(|it| id(&it.group)).collect())
            .with_unknown_tagged_field(tagged::UNUSED, tagged::encode_numbers([ms]));
        let mut spared = 0;
        for result in self.call(Destination::Broker(first.coordinator), i16::MAX, &request).await?.results {
            match ErrorCode::from_code(result.error_code) {
                Some(ErrorCode::NonEmptyGroup) => spared += 1,
                // It has expired meanwhile.
                Some(ErrorCode::GroupIdNotFound) => outcomes.add(subject(&result.group_id), Ok(())),
                _ => outcomes.check(subject(&result.group_id), result.error_code, None),
            }
        }
        Ok(spared)
    }

    pub async fn delete_groups(&mut self, groups: &[String]) -> GroupOutcomes<()> {
        self.at_coordinators(groups, async |client, groups| client.delete_located(groups).await).await
    }

    pub async fn delete_group(&mut self, group: &str) -> Result<(), ClientError> {
        only(self.delete_groups(from_ref(&group.to_owned())).await)
    }

    async fn delete_located(&mut self, groups: &[LocatedGroup]) -> GroupOutcomes<()> {
        let deleted = self.ask_coordinators(
            groups,
            i16::MAX,
            |names| DeleteGroupsRequest::default().with_groups_names(names),
            |response, _| {
                response
                    .results
                    .iter()
                    .map(|it| (it.group_id.clone(), deletion(&it.group_id, it.error_code)))
                    .collect()
            },
        );
        deleted.await
    }
}

fn deletion(group: &str, code: i16) -> Result<(), ClientError> {
    let message = (code == ErrorCode::NonEmptyGroup.code()).then_some("it has active members");
    ClientError::check(&subject(group), code, message)
}

/// A commit without a member.
pub(super) fn commit_request(group: &str, offsets: &BTreeMap<NamedPartition, i64>) -> OffsetCommitRequest {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for ((topic, partition), offset) in offsets {
        let partition = OffsetCommitRequestPartition::default().with_partition_index(*partition);
        topics.entry(topic).or_default().push(partition.with_committed_offset(*offset));
    }
    let topic = |(name, partitions): (&str, Vec<OffsetCommitRequestPartition>)| {
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        OffsetCommitRequestTopic::default().with_name(name).with_partitions(partitions)
    };
    OffsetCommitRequest::default()
        .with_group_id(id(group))
        .with_topics(topics.into_iter().map(topic).collect())
}
