//! Consumer groups: members, committed offsets, and changes of them.

use super::acls::{AclOperation, AclTarget};
use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::outcomes::ItemOutcomes;
use bytes::{Buf, Bytes};
use common::types::ErrorCode;
use common::types::NamedPartition;
use kafka_protocol::messages::consumer_group_describe_response::{Assignment, Member};
use kafka_protocol::messages::describe_groups_response::DescribedGroupMember;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DeleteGroupsRequest, DescribeGroupsRequest,
    FindCoordinatorRequest, GroupId, ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest,
    OffsetFetchRequest, TopicName,
};
use kafka_protocol::protocol::{Decodable, StrBytes};
use std::collections::BTreeMap;
use std::time::Duration;
use transport::wire::tagged;

/// The newest versions that name groups and topics one by one.
const FIND_COORDINATOR: i16 = 3;
pub(super) const OFFSET_FETCH: i16 = 7;
const OFFSET_COMMIT: i16 = 8;
/// The last version in which a client chooses the time after which offsets expire.
const OFFSET_COMMIT_WITH_RETENTION: i16 = 4;
/// 100 years. Kafka adds it to the present time, so that the largest number would overflow.
const FOR_GOOD_MS: i64 = 100 * 365 * 24 * 60 * 60 * 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatedGroup {
    pub group: String,
    /// Empty if the broker does not tell it.
    pub state: String,
    pub coordinator: i32,
    /// `consumer`, `connect`, `share` … Empty for a group that has only offsets.
    pub protocol: String,
    /// `classic`, `consumer`, `share` … Empty if the broker does not tell it.
    pub kind: String,
}

impl CoordinatedGroup {
    /// Whether its members are consumers, or it has only offsets.
    pub fn is_of_consumers(&self) -> bool {
        let is_known = ["", "classic", "consumer"].iter().any(|kind| self.kind.eq_ignore_ascii_case(kind));
        is_known && ["", "consumer"].contains(&&*self.protocol)
    }
}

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

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerGroup {
    pub state: String,
    /// `consumer`, the type of another program such as `connect`, or empty if there were never members.
    pub protocol_type: String,
    /// The strategy that assigns partitions; empty without members.
    pub assignor: String,
    /// The broker that coordinates the group.
    pub coordinator: i32,
    pub members: Vec<GroupConsumer>,
    pub committed: BTreeMap<NamedPartition, i64>,
    /// The leader epochs of the committed offsets, -1 if the consumer did not know them.
    pub leader_epochs: BTreeMap<NamedPartition, i32>,
    /// The epochs of the group and of its target assignment. Only the consumer protocol has them.
    pub epochs: Option<(i32, i32)>,
    /// Earlier committed offsets. Brokers of Kafka do not tell them.
    pub earlier: BTreeMap<NamedPartition, EarlierOffset>,
    /// The milliseconds for which stuck consumers have stood at their committed offsets. Likewise.
    pub stuck_ms: BTreeMap<NamedPartition, u64>,
    /// The last rebalances, the newest first. Brokers of Kafka do not tell them.
    pub rebalances: Vec<ListedRebalance>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EarlierOffset {
    pub offset: i64,
    /// The time since its commit in milliseconds.
    pub age_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedRebalance {
    pub age_ms: u64,
    pub reason: String,
}

/// The committed offsets of a group, and its history.
#[derive(Default)]
struct GroupOffsets {
    committed: BTreeMap<NamedPartition, i64>,
    leader_epochs: BTreeMap<NamedPartition, i32>,
    earlier: BTreeMap<NamedPartition, EarlierOffset>,
    stuck_ms: BTreeMap<NamedPartition, u64>,
    rebalances: Vec<ListedRebalance>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConsumer {
    pub id: String,
    pub client_id: String,
    pub host: String,
    pub partitions: Vec<NamedPartition>,
    /// The epoch of the member. The classic protocol has none.
    pub epoch: Option<i32>,
    /// The partitions that the coordinator has chosen for it. Only in groups of the consumer protocol.
    pub target: Option<Vec<NamedPartition>>,
}

/// The state of a group that does not exist.
pub(super) const DEAD: &str = "Dead";

impl ConsumerGroup {
    fn dead() -> ConsumerGroup {
        ConsumerGroup { state: DEAD.into(), ..ConsumerGroup::default() }
    }
}

impl ClusterClient {
    /// The groups of all brokers, by name.
    pub async fn groups(&mut self) -> Result<Vec<CoordinatedGroup>, ClientError> {
        let mut groups = vec![];
        for broker in self.brokers.keys().copied().collect::<Vec<_>>() {
            let response =
                self.call(Destination::Broker(broker), i16::MAX, &ListGroupsRequest::default()).await?;
            ClientError::check(&format!("broker {broker}"), response.error_code, None)?;
            groups.extend(response.groups.iter().map(|group| CoordinatedGroup {
                group: group.group_id.to_string(),
                state: group.group_state.to_string(),
                coordinator: broker,
                protocol: group.protocol_type.to_string(),
                kind: group.group_type.to_string(),
            }));
        }
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        Ok(groups)
    }

    pub async fn share_groups(&mut self) -> Result<Vec<CoordinatedGroup>, ClientError> {
        let mut groups = self.groups().await?;
        groups.retain(CoordinatedGroup::is_share);
        Ok(groups)
    }

    pub async fn streams_groups(&mut self) -> Result<Vec<CoordinatedGroup>, ClientError> {
        let mut groups = self.groups().await?;
        groups.retain(|group| group.kind.eq_ignore_ascii_case("streams"));
        Ok(groups)
    }

    /// The groups of consumers. Kafka Connect, for example, has others.
    pub async fn consumer_groups(&mut self) -> Result<Vec<CoordinatedGroup>, ClientError> {
        let mut groups = self.groups().await?;
        groups.retain(CoordinatedGroup::is_of_consumers);
        Ok(groups)
    }

    pub(super) async fn coordinator(&mut self, group: &str) -> Result<Destination, ClientError> {
        self.coordinator_id(group).await.map(Destination::Broker)
    }

    pub(super) async fn coordinator_id(&mut self, group: &str) -> Result<i32, ClientError> {
        self.require(AclOperation::Describe, AclTarget::Group, &[group.to_owned()]).await?;
        let request = FindCoordinatorRequest::default().with_key(StrBytes::from_string(group.to_owned()));
        let response = self.call(Destination::Any, FIND_COORDINATOR, &request).await?;
        ClientError::check(&subject(group), response.error_code, response.error_message.as_deref())?;
        Ok(response.node_id.0)
    }

    /// Fails if the group has neither members nor committed offsets.
    pub async fn group(&mut self, group: &str) -> Result<ConsumerGroup, ClientError> {
        self.retry(async |client| client.describe_group(group).await).await
    }

    async fn describe_group(&mut self, group: &str) -> Result<ConsumerGroup, ClientError> {
        let coordinator = self.coordinator_id(group).await?;
        let mut found = self.members(Destination::Broker(coordinator), group).await?;
        if found.state == DEAD
            && let Some(streams) = self.describe_streams_group(coordinator, group).await?
        {
            found = streams.into_consumers();
        }
        let offsets = self.group_offsets(Destination::Broker(coordinator), group, None).await?;
        let GroupOffsets { committed, leader_epochs, earlier, stuck_ms, rebalances } = offsets;
        if found.state == DEAD && committed.is_empty() {
            ClientError::check(&subject(group), ErrorCode::GroupIdNotFound.code(), None)?;
        }
        Ok(ConsumerGroup { committed, leader_epochs, coordinator, earlier, stuck_ms, rebalances, ..found })
    }

    pub(super) async fn members(
        &mut self,
        coordinator: Destination,
        group: &str,
    ) -> Result<ConsumerGroup, ClientError> {
        let request = DescribeGroupsRequest::default().with_groups(vec![id(group)]);
        let response = self.call(coordinator, i16::MAX, &request).await?;
        let Some(found) = response.groups.into_iter().next() else { return Ok(ConsumerGroup::dead()) };
        if found.error_code == ErrorCode::GroupIdNotFound.code() || found.group_state.as_str() == DEAD {
            return self.new_members(coordinator, group).await;
        }
        ClientError::check(&subject(group), found.error_code, found.error_message.as_deref())?;
        Ok(ConsumerGroup {
            state: found.group_state.to_string(),
            protocol_type: found.protocol_type.to_string(),
            assignor: found.protocol_data.to_string(),
            members: found.members.iter().map(classic_member).collect(),
            ..ConsumerGroup::default()
        })
    }

    /// The members of a group with the protocol of KIP-848. DescribeGroups does not know them.
    async fn new_members(
        &mut self,
        coordinator: Destination,
        group: &str,
    ) -> Result<ConsumerGroup, ClientError> {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![id(group)]);
        let response = match self.call(coordinator, i16::MAX, &request).await {
            Ok(response) => response,
            Err(ClientError::Unsupported { .. }) => return Ok(ConsumerGroup::dead()),
            Err(error) => return Err(error),
        };
        let absent = [ErrorCode::GroupIdNotFound.code(), ErrorCode::UnsupportedVersion.code()];
        let Some(found) = response.groups.into_iter().find(|group| !absent.contains(&group.error_code))
        else {
            return Ok(ConsumerGroup::dead());
        };
        ClientError::check(&subject(group), found.error_code, found.error_message.as_deref())?;
        Ok(ConsumerGroup {
            state: found.group_state.to_string(),
            assignor: found.assignor_name.to_string(),
            epochs: Some((found.group_epoch, found.assignment_epoch)),
            members: found.members.iter().map(new_member).collect(),
            ..ConsumerGroup::default()
        })
    }

    pub(super) async fn committed(
        &mut self,
        coordinator: Destination,
        group: &str,
        places: impl Iterator<Item = &NamedPartition>,
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        // A queue returns an offset even without a commit, but only for partitions that the request names.
        let mut topics = BTreeMap::<&String, Vec<i32>>::new();
        places.for_each(|(topic, partition)| topics.entry(topic).or_default().push(*partition));
        let topics = topics.into_iter().map(|(name, partitions)| {
            OffsetFetchRequestTopic::default()
                .with_name(transport::wire::text(name.clone()).into())
                .with_partition_indexes(partitions)
        });
        let topics = Some(topics.collect());
        Ok(self.group_offsets(coordinator, group, topics).await?.committed)
    }

    async fn group_offsets(
        &mut self,
        coordinator: Destination,
        group: &str,
        topics: Option<Vec<OffsetFetchRequestTopic>>,
    ) -> Result<GroupOffsets, ClientError> {
        let request = OffsetFetchRequest::default()
            .with_group_id(id(group))
            .with_topics(topics)
            .with_unknown_tagged_field(tagged::REBALANCES, Bytes::new());
        let response = self.call(coordinator, OFFSET_FETCH, &request).await?;
        ClientError::check(&subject(group), response.error_code, None)?;
        let rebalances = response.unknown_tagged_fields.get(&tagged::REBALANCES);
        let mut offsets = GroupOffsets {
            rebalances: rebalances.map_or(vec![], |lines| listed_rebalances(lines)),
            ..GroupOffsets::default()
        };
        for topic in response.topics {
            for partition in &topic.partitions {
                ClientError::check(&format!("topic {}", topic.name.as_str()), partition.error_code, None)?;
            }
            for partition in topic.partitions.iter().filter(|partition| partition.committed_offset >= 0) {
                let place = (topic.name.to_string(), partition.partition_index);
                offsets.committed.insert(place.clone(), partition.committed_offset);
                offsets.leader_epochs.insert(place.clone(), partition.committed_leader_epoch);
                let stuck = partition.unknown_tagged_fields.get(&tagged::STUCK_MS);
                let stuck = stuck.and_then(|numbers| tagged::decode_numbers(numbers).next());
                offsets.stuck_ms.extend(stuck.map(|ms| (place.clone(), ms.unsigned_abs())));
                let earlier = partition.unknown_tagged_fields.get(&tagged::EARLIER_COMMIT);
                let earlier = earlier.map(|numbers| tagged::decode_numbers(numbers).collect::<Vec<_>>());
                if let Some([offset, age_ms]) = earlier.as_deref() {
                    offsets.earlier.insert(place, EarlierOffset { offset: *offset, age_ms: *age_ms });
                }
            }
        }
        Ok(offsets)
    }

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

    pub async fn delete_group(&mut self, group: &str) -> Result<(), ClientError> {
        let coordinator = self.coordinator(group).await?;
        let request = DeleteGroupsRequest::default().with_groups_names(vec![id(group)]);
        let response = self.call(coordinator, i16::MAX, &request).await?;
        response.results.iter().try_for_each(|result| {
            let message =
                (result.error_code == ErrorCode::NonEmptyGroup.code()).then_some("it has active members");
            ClientError::check(&subject(group), result.error_code, message)
        })
    }
}

fn listed_rebalances(lines: &[u8]) -> Vec<ListedRebalance> {
    let lines = String::from_utf8_lossy(lines);
    let rebalance = |line: &str| {
        let (age_ms, reason) = line.split_once('\t')?;
        Some(ListedRebalance { age_ms: age_ms.parse().ok()?, reason: reason.to_owned() })
    };
    lines.lines().filter_map(rebalance).collect()
}

fn classic_member(member: &DescribedGroupMember) -> GroupConsumer {
    GroupConsumer {
        id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        partitions: assigned(member.member_assignment.clone()),
        epoch: None,
        target: None,
    }
}

/// A member with the protocol of KIP-848.
fn new_member(member: &Member) -> GroupConsumer {
    GroupConsumer {
        id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        partitions: partitions(&member.assignment),
        epoch: Some(member.member_epoch),
        target: Some(partitions(&member.target_assignment)),
    }
}

fn partitions(assignment: &Assignment) -> Vec<NamedPartition> {
    let topics = assignment.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.topic_name.to_string(), *partition))
    });
    partitions.collect()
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

pub(super) fn subject(group: &str) -> String {
    format!("group {group}")
}

pub(super) fn id(group: &str) -> GroupId {
    GroupId(StrBytes::from_string(group.to_owned()))
}

/// The partitions in the assignment of a consumer. Other members than consumers have formats of their own.
pub(super) fn assigned(mut assignment: Bytes) -> Vec<NamedPartition> {
    let Ok(version) = assignment.try_get_i16() else { return vec![] };
    let Ok(assignment) = ConsumerProtocolAssignment::decode(&mut assignment, version.clamp(0, 3)) else {
        return vec![];
    };
    let topics = assignment.assigned_partitions.iter();
    topics
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic.to_string(), *partition)))
        .collect()
}
