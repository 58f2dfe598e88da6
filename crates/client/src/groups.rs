//! Consumer groups: their members, committed offsets and recent progress.

use super::cluster::{ClusterClient, Destination};
use super::coordinators::{GroupOutcomes, LocatedGroup, check, if_present, only};
use super::error::ClientError;
use bytes::{Buf, Bytes};
use common::types::ErrorCode;
use common::types::NamedPartition;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup as NewGroup, Member,
};
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DescribeGroupsRequest, GroupId,
    ListGroupsRequest, OffsetFetchRequest, OffsetFetchResponse,
};
use kafka_protocol::protocol::{Decodable, Request, StrBytes};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::slice::from_ref;
use transport::wire::tagged;

/// The newest version about one group.
pub(super) const OFFSET_FETCH: i16 = 7;
/// The first version with several groups (KIP-709).
const OFFSET_FETCH_MANY: i16 = 8;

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
        let requests =
            Vec::from_iter(self.brokers.keys().map(|broker| (*broker, ListGroupsRequest::default())));
        for (&(broker, _), response) in requests.iter().zip(self.call_each(i16::MAX, &requests).await) {
            let response = response?;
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

    /// Fails if the group has neither members nor committed offsets.
    pub async fn group(&mut self, group: &str) -> Result<ConsumerGroup, ClientError> {
        only(self.describe_groups(from_ref(&group.to_owned())).await)
    }

    /// Like [`ClusterClient::group`]. Only a single group comes with its history.
    pub async fn describe_groups(&mut self, groups: &[String]) -> GroupOutcomes<ConsumerGroup> {
        self.at_coordinators(groups, async |client, groups| client.describe_located(groups).await).await
    }

    async fn describe_located(&mut self, groups: &[LocatedGroup]) -> GroupOutcomes<ConsumerGroup> {
        let mut found = self.members(groups).await;
        for (group, streams) in self.describe_streams_groups(&absent(groups, &found)).await {
            found.insert(group, streams.map(|streams| streams.map(|it| it.into_consumers())));
        }
        let described = Vec::from_iter(
            groups.iter().filter(|(group, _)| matches!(found.get(group), Some(Ok(_)))).cloned(),
        );
        let mut offsets = self.all_offsets(&described).await;
        let mut complete = |(group, coordinator): &LocatedGroup| {
            let members = found.remove(group).unwrap_or(Ok(None))?;
            let GroupOffsets { committed, leader_epochs, earlier, stuck_ms, rebalances } =
                offsets.remove(group).transpose()?.unwrap_or_default();
            if members.is_none() && committed.is_empty() {
                check(group, ErrorCode::GroupIdNotFound.code(), &None)?;
            }
            let members = members.unwrap_or_else(ConsumerGroup::dead);
            Ok(ConsumerGroup {
                committed,
                leader_epochs,
                coordinator: *coordinator,
                earlier,
                stuck_ms,
                rebalances,
                ..members
            })
        };
        groups.iter().map(|located| (located.0.clone(), complete(located))).collect()
    }

    /// `None` for a name that is not that of a classic or consumer group.
    pub(super) async fn members(&mut self, groups: &[LocatedGroup]) -> GroupOutcomes<Option<ConsumerGroup>> {
        let classic = self.ask_coordinators(
            groups,
            i16::MAX,
            |names| DescribeGroupsRequest::default().with_groups(names),
            |response, _| {
                response.groups.iter().map(|found| (found.group_id.clone(), classic_group(found))).collect()
            },
        );
        let mut found = classic.await;
        // DescribeGroups does not know the groups with the protocol of KIP-848.
        let others = absent(groups, &found);
        let newer = self.ask_coordinators(
            &others,
            i16::MAX,
            |names| ConsumerGroupDescribeRequest::default().with_group_ids(names),
            |response, _| {
                response.groups.iter().map(|found| (found.group_id.clone(), new_group(found))).collect()
            },
        );
        found.extend(if_present(newer.await));
        found
    }

    async fn all_offsets(&mut self, groups: &[LocatedGroup]) -> GroupOutcomes<GroupOffsets> {
        let takes_many = match groups {
            [(_, first), _, ..] => {
                let newest = self.newest_version(Destination::Broker(*first), OffsetFetchRequest::KEY).await;
                newest.is_ok_and(|newest| newest >= OFFSET_FETCH_MANY)
            }
            _ => false,
        };
        if takes_many {
            let fetched = self.ask_coordinators(
                groups,
                OFFSET_FETCH_MANY,
                |names| {
                    let group =
                        |name| OffsetFetchRequestGroup::default().with_group_id(name).with_topics(None);
                    OffsetFetchRequest::default().with_groups(names.into_iter().map(group).collect())
                },
                |response, _| {
                    response
                        .groups
                        .into_iter()
                        .map(|it| (it.group_id.clone(), GroupOffsets::of_one_among_many(it)))
                        .collect()
                },
            );
            return fetched.await;
        }
        let requests = Vec::from_iter(
            groups.iter().map(|(group, coordinator)| (*coordinator, offset_request(group, None))),
        );
        let responses = self.call_each(OFFSET_FETCH, &requests).await.into_iter().zip(groups);
        responses
            .map(|(response, (group, _))| {
                (group.clone(), response.and_then(|it| GroupOffsets::of(group, it)))
            })
            .collect()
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
        let response =
            self.call(coordinator, OFFSET_FETCH, &offset_request(group, Some(topics.collect()))).await?;
        Ok(GroupOffsets::of(group, response)?.committed)
    }
}

/// The groups that an earlier request has not found.
fn absent(groups: &[LocatedGroup], found: &GroupOutcomes<Option<ConsumerGroup>>) -> Vec<LocatedGroup> {
    groups.iter().filter(|(group, _)| matches!(found.get(group), Some(Ok(None)))).cloned().collect()
}

fn classic_group(found: &DescribedGroup) -> Result<Option<ConsumerGroup>, ClientError> {
    if found.error_code == ErrorCode::GroupIdNotFound.code() || found.group_state.as_str() == DEAD {
        return Ok(None);
    }
    check(&found.group_id, found.error_code, &found.error_message)?;
    Ok(Some(ConsumerGroup {
        state: found.group_state.to_string(),
        protocol_type: found.protocol_type.to_string(),
        assignor: found.protocol_data.to_string(),
        members: found.members.iter().map(classic_member).collect(),
        ..ConsumerGroup::default()
    }))
}

fn new_group(found: &NewGroup) -> Result<Option<ConsumerGroup>, ClientError> {
    check(&found.group_id, found.error_code, &found.error_message)?;
    Ok((found.group_state.as_str() != DEAD).then(|| ConsumerGroup {
        state: found.group_state.to_string(),
        assignor: found.assignor_name.to_string(),
        epochs: Some((found.group_epoch, found.assignment_epoch)),
        members: found.members.iter().map(new_member).collect(),
        ..ConsumerGroup::default()
    }))
}

fn offset_request(group: &str, topics: Option<Vec<OffsetFetchRequestTopic>>) -> OffsetFetchRequest {
    OffsetFetchRequest::default()
        .with_group_id(id(group))
        .with_topics(topics)
        .with_unknown_tagged_field(tagged::REBALANCES, Bytes::new())
}

impl GroupOffsets {
    fn of(group: &str, response: OffsetFetchResponse) -> Result<GroupOffsets, ClientError> {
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

    fn of_one_among_many(found: OffsetFetchResponseGroup) -> Result<GroupOffsets, ClientError> {
        let topics = found.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| {
                OffsetFetchResponsePartition::default()
                    .with_partition_index(it.partition_index)
                    .with_committed_offset(it.committed_offset)
                    .with_committed_leader_epoch(it.committed_leader_epoch)
                    .with_error_code(it.error_code)
            });
            OffsetFetchResponseTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
        });
        let response =
            OffsetFetchResponse::default().with_error_code(found.error_code).with_topics(topics.collect());
        GroupOffsets::of(&found.group_id, response)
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

/// How far a group has read all its partitions at one moment. Only coordinators of Drave record it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProgressSample {
    /// Milliseconds since the epoch.
    pub at: i64,
    /// The sum of the committed offsets, or of the finished records of a share group.
    pub consumed: i64,
    /// The sum of the ends of the partitions.
    pub end: i64,
}

impl ClusterClient {
    /// The growth of a group's lag in records per minute, as the console shows it. `None` if it is unknown.
    pub async fn lag_growth(&mut self, group: &str) -> Option<f64> {
        let Destination::Broker(coordinator) = self.coordinator(group).await.ok()? else { return None };
        let report =
            self.activity_report(coordinator, &json!({ "part": "groups", "group": group })).await.ok()?;
        let topics = report["groups"][group]["topics"].as_object()?;
        topics.values().filter_map(|topic| topic["trend"].as_f64()).reduce(|sum, growth| sum + growth)
    }

    /// A broker's report for the console. Null if it has none.
    pub async fn activity_report(&mut self, broker: i32, query: &Value) -> Result<Value, ClientError> {
        let report = self.activity(broker, query.to_string().into()).await?;
        Ok(report.and_then(|report| serde_json::from_slice(&report).ok()).unwrap_or_default())
    }

    /// The samples of a group, the oldest first.
    pub async fn group_progress(&mut self, group: &str) -> Result<Vec<ProgressSample>, ClientError> {
        let request = OffsetFetchRequest::default()
            .with_group_id(id(group))
            .with_topics(Some(vec![]))
            .with_unknown_tagged_field(tagged::REBALANCES, Bytes::new());
        self.retry(async |client| {
            let coordinator = client.coordinator(group).await?;
            let response = client.call(coordinator, OFFSET_FETCH, &request).await?;
            ClientError::check(&subject(group), response.error_code, None)?;
            let samples = response.unknown_tagged_fields.get(&tagged::PROGRESS);
            Ok(samples.map_or(vec![], |samples| decode(samples)))
        })
        .await
    }
}

fn decode(samples: &[u8]) -> Vec<ProgressSample> {
    let numbers: Vec<i64> = tagged::decode_numbers(samples).collect();
    let sample = |[at, consumed, end]: &[i64; 3]| ProgressSample { at: *at, consumed: *consumed, end: *end };
    numbers.as_chunks().0.iter().map(sample).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_has_three_numbers() {
        let expected = ProgressSample { at: 60_000, consumed: 7, end: 9 };
        assert_eq!(decode(&tagged::encode_numbers([60_000, 7, 9, 120_000])), [expected]);
    }
}
