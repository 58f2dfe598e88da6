//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets (KIP-932).
//!
//! The share coordinators have the offsets. The group coordinator knows for which partitions they do, and lets them
//! change the offsets of groups without members.

use super::share::explanation;
use super::{authorize, call, code, text};
use crate::api::authorizer::Authorized;
use crate::api::context::Context;
use crate::api::fetch::session::TopicKey;
use crate::api::metadata::topic_name;
use crate::api::request_merge::{first_of_each, merged};
use crate::api::topics::by_name;
use crate::api::{Api, ApiReply, Handled};
use crate::services::Services;
use crate::services::queues::start_in_queue;
use crate::services::share_groups::share_offsets::{Summaries, UNKNOWN, ends, lag, outcomes, summaries};
use common::types::{
    ErrorCode, GivenUpRange, Offset, PortableProgress, ShareOutcomes, SharePartitionKey, ShareStateSummary,
    TopicPartition, Uuid,
};
use coordinator::group::groups::GroupCoordinator;
use coordinator::group::share::command::*;
use coordinator::group::share::states::ShareGroupStates;
use coordinator::share::counts::ShareCounts;
use coordinator::share::history;
use futures_util::future::join_all;
use host::steps::StepResult;
use indexmap::IndexMap;
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::{MetadataImage, features};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use transport::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use transport::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use transport::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use transport::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use transport::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use transport::messages::*;
use transport::wire::tagged::{
    SHARE_COUNTS, SHARE_GIVEN_UP, SHARE_OUTCOMES, SHARE_PROGRESS, SHARE_RETAINED, encode_numbers,
};

/// The share partitions whose whole states are read at a time.
const CONCURRENT_STATES: usize = 16;
/// For the progress that a client sets in one partition. It bounds the memory of the share coordinator.
const MAX_PROGRESS_BYTES: usize = 64 << 10;

impl Api for DescribeShareGroupOffsetsRequest {
    async fn handle(self, cx: Context) -> Handled<DescribeShareGroupOffsetsResponse> {
        let groups = first_of_each(self.groups, |group| group.group_id.clone());
        if !features::has_share_groups(&cx.image()) {
            let refused =
                groups.into_iter().map(|group| failed(group.group_id, ErrorCode::UnsupportedVersion));
            return Ok(ApiReply::Now(described(refused.collect())));
        }
        let names = groups.iter().map(|group| group.group_id.to_string()).collect();
        let (right, _, denied) = cx.authorize_groups(Operation::Describe, names);
        let client = cx.clone();
        Ok(call(&cx, right, |_| describe_all(client, groups, denied), described).await)
    }
}

fn described(groups: Vec<DescribeShareGroupOffsetsResponseGroup>) -> DescribeShareGroupOffsetsResponse {
    DescribeShareGroupOffsetsResponse::default().with_groups(groups)
}

fn failed(group: GroupId, code: ErrorCode) -> DescribeShareGroupOffsetsResponseGroup {
    DescribeShareGroupOffsetsResponseGroup::default()
        .with_group_id(group)
        .with_error_code(code.code())
        .with_error_message(explanation(code).map(text))
}

async fn describe_all(
    cx: Context,
    groups: Vec<DescribeShareGroupOffsetsRequestGroup>,
    denied: Vec<String>,
) -> Vec<DescribeShareGroupOffsetsResponseGroup> {
    let denied: HashSet<String> = denied.into_iter().collect();
    let groups = groups.into_iter().map(async |group| {
        if denied.contains(group.group_id.as_str()) {
            return failed(group.group_id, ErrorCode::GroupAuthorizationFailed);
        }
        describe(&cx, group).await
    });
    join_all(groups).await
}

/// A topic of the response, with the partitions that it lists.
struct ListedTopic {
    name: TopicName,
    /// Nil if the topic does not exist, or if the client may not describe it.
    id: Uuid,
    partitions: Vec<i32>,
    /// The error of each partition.
    error: Option<ErrorCode>,
}

async fn describe(
    cx: &Context,
    group: DescribeShareGroupOffsetsRequestGroup,
) -> DescribeShareGroupOffsetsResponseGroup {
    let id = group.group_id;
    let found = cx.node.services.groups.query(&id, |machine| machine.share_group_states(&id)).await;
    let states = match found.flatten() {
        Ok(states) => states,
        // Kafka does not tell a group that does not exist from one without offsets.
        Err(ErrorCode::GroupIdNotFound) => Arc::default(),
        Err(code) => return failed(id, code),
    };
    let topics = match group.topics {
        None => all_topics(cx, &states),
        Some(topics) => named_topics(cx, topics),
    };
    let summaries = summaries(&cx.node.services, &id, &states, partitions_of(&topics)).await;
    let ends = ends(&cx.node.services, &summaries).await;
    let counted =
        summaries.keys().copied().filter(|_| group.unknown_tagged_fields.contains_key(&SHARE_COUNTS));
    let counted = Vec::from_iter(counted);
    let counts = cx.node.services.steps.share_counts(&id, counted).await;
    let wants_outcomes = group.unknown_tagged_fields.contains_key(&SHARE_OUTCOMES);
    let outcomes =
        if wants_outcomes { outcomes(&cx.node.services, &id, &summaries).await } else { BTreeMap::new() };
    let indexed =
        summaries.keys().copied().filter(|_| group.unknown_tagged_fields.contains_key(&SHARE_GIVEN_UP));
    let indexed = Vec::from_iter(indexed);
    let given_up = cx.node.services.steps.given_up(&id, indexed).await;
    let mut topics = Vec::from_iter(
        topics
            .into_iter()
            .map(|topic| topic_response(topic, &summaries, &ends, &counts, &outcomes, &given_up)),
    );
    if group.unknown_tagged_fields.contains_key(&SHARE_PROGRESS)
        && let Err(code) = Box::pin(add_progress(cx, &id, &mut topics)).await
    {
        return failed(id, code);
    }
    DescribeShareGroupOffsetsResponseGroup::default().with_group_id(id).with_topics(topics)
}

async fn add_progress(
    cx: &Context,
    group: &str,
    topics: &mut [DescribeShareGroupOffsetsResponseTopic],
) -> Result<(), ErrorCode> {
    for topic in topics {
        let begun = topic.partitions.iter_mut().filter(|it| it.error_code == 0 && it.start_offset >= 0);
        for some in Vec::from_iter(begun).chunks_mut(CONCURRENT_STATES) {
            let reads = some.iter().map(|it| {
                let partition = TopicPartition { topic: topic.topic_id, partition: it.partition_index };
                cx.node.services.share_state.peek(SharePartitionKey { group: group.to_owned(), partition })
            });
            let found = join_all(Vec::from_iter(reads)).await;
            for (partition, found) in some.iter_mut().zip(found) {
                let found = found.ok().flatten().ok_or(ErrorCode::CoordinatorNotAvailable)?;
                let given_up = found.history.iter().flat_map(|it| it.given_up.within(0, Offset::MAX));
                let retained = given_up.filter(GivenUpRange::is_retained).flat_map(|it| [it.first, it.last]);
                let fields = &mut partition.unknown_tagged_fields;
                fields.insert(SHARE_RETAINED, encode_numbers(retained));
                fields.insert(SHARE_PROGRESS, PortableProgress::of(&found.state).encode().into());
            }
        }
    }
    Ok(())
}

/// The topics with offsets that the client may describe.
fn all_topics(cx: &Context, states: &ShareGroupStates) -> Vec<ListedTopic> {
    let image = cx.image();
    let listed = states.initialized.iter().filter_map(|(id, topic)| {
        let name = topic_name(&cx.visible_topic(&image, &TopicKey::Id(*id))?.name);
        let partitions = topic.partitions.iter().copied().collect();
        Some(ListedTopic { name, id: *id, partitions, error: None })
    });
    listed.collect()
}

fn named_topics(cx: &Context, topics: Vec<DescribeShareGroupOffsetsRequestTopic>) -> Vec<ListedTopic> {
    let image = cx.image();
    let partitions = |topic: DescribeShareGroupOffsetsRequestTopic| {
        (topic.topic_name, topic.partitions.into_iter().map(|partition| (partition, ())))
    };
    let listed = merged(topics.into_iter().map(partitions)).into_iter().map(|(name, partitions)| {
        let found = cx.topic(&image, &by_name(&name), Operation::Describe);
        let id = found.map_or(Uuid::nil(), |topic| topic.id);
        // As in Kafka, a topic that does not exist has no offsets, which is not an error.
        let error = found.err().filter(|code| *code != ErrorCode::UnknownTopicOrPartition);
        ListedTopic { name, id, partitions: partitions.into_keys().collect(), error }
    });
    listed.collect()
}

fn partitions_of(topics: &[ListedTopic]) -> Vec<TopicPartition> {
    let listed = topics.iter().flat_map(|topic| {
        let place = |partition: &i32| TopicPartition { topic: topic.id, partition: *partition };
        topic.partitions.iter().map(place)
    });
    listed.collect()
}

fn topic_response(
    topic: ListedTopic,
    summaries: &Summaries,
    ends: &BTreeMap<TopicPartition, Offset>,
    counts: &BTreeMap<TopicPartition, ShareCounts>,
    outcomes: &BTreeMap<TopicPartition, ShareOutcomes>,
    given_up: &BTreeMap<TopicPartition, StepResult<Vec<GivenUpRange>>>,
) -> DescribeShareGroupOffsetsResponseTopic {
    let partition = |partition: i32| {
        let at = TopicPartition { topic: topic.id, partition };
        let mut response = DescribeShareGroupOffsetsResponsePartition::default()
            .with_partition_index(partition)
            .with_start_offset(UNKNOWN);
        if let Some(&ShareCounts { redriven, attempted, given_up }) = counts.get(&at) {
            response
                .unknown_tagged_fields
                .insert(SHARE_COUNTS, encode_numbers([redriven, attempted, given_up]));
        }
        if let Some(outcomes) = outcomes.get(&at) {
            response.unknown_tagged_fields.insert(SHARE_OUTCOMES, encode_numbers(outcomes.numbers()));
        }
        match given_up.get(&at) {
            Some(Ok(ranges)) => {
                response
                    .unknown_tagged_fields
                    .insert(SHARE_GIVEN_UP, history::encode(None, ranges.iter().copied()));
            }
            // Without the field, a mirror would take the partition for one without failed records.
            Some(Err(_)) => return response.with_error_code(ErrorCode::CoordinatorNotAvailable.code()),
            None => {}
        }
        match topic.error.map(Err).or_else(|| summaries.get(&at).copied()) {
            None => response,
            Some(Err(code)) => response.with_error_code(code.code()),
            Some(Ok(summary)) => response
                .with_start_offset(summary.start_offset.unwrap_or(UNKNOWN))
                .with_leader_epoch(summary.leader_epoch.0.max(0))
                .with_lag(lag(&summary, ends.get(&at).copied()))
                .with_error_message(unwritten_dead_letters(&summary)),
        }
    };
    let partitions = topic.partitions.iter().copied().map(partition).collect();
    DescribeShareGroupOffsetsResponseTopic::default()
        .with_topic_name(topic.name)
        .with_topic_id(topic.id)
        .with_partitions(partitions)
}

/// The reason for which the group gets no records of the partition. Clients ignore it, as it comes without an error.
fn unwritten_dead_letters(summary: &ShareStateSummary) -> Option<StrBytes> {
    let count = summary.archiving;
    (count > 0).then(|| text(format!("delivery is blocked until these dead letters are written: {count}")))
}

/// Checks that there are share groups, and the right to one of them.
fn authorize_change(cx: &Context, operation: Operation, group: &GroupId) -> Result<Authorized, ErrorCode> {
    if !features::has_share_groups(&cx.image()) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    authorize(cx, operation, group)
}

impl Api for AlterShareGroupOffsetsRequest {
    async fn handle(self, cx: Context) -> Handled<AlterShareGroupOffsetsResponse> {
        let right = authorize_change(&cx, Operation::Read, &self.group_id)?;
        let image = cx.image();
        if let [topic] = &self.topics[..]
            && topic.partitions.is_empty()
            && image.configs.is_queue_of(&topic.topic_name, &self.group_id)
        {
            // `drave queue create` asks for the offsets that the group lacks in its queue.
            let queue = cx.topic(&image, &by_name(&topic.topic_name), Operation::Read)?.clone();
            let services = cx.node.services.clone();
            let start = async move |_| start_in_queue(&services, &self.group_id, &queue).await;
            let response =
                |reply: AlterShareOffsetsReply| reply.map_or_else(Self::refuse, |()| Default::default());
            return Ok(call(&cx, right, start, response).await);
        }
        let progress = requested_progress(&image, &self.topics)?;
        let offsets = |topic: AlterShareGroupOffsetsRequestTopic| {
            let partitions = topic.partitions.into_iter();
            (
                topic.topic_name,
                partitions.map(|partition| (partition.partition_index, partition.start_offset)),
            )
        };
        let requested = merged(self.topics.into_iter().map(offsets)).into_iter();
        let mut start_offsets = BTreeMap::new();
        let topics = requested.map(|(name, offsets)| altered(&cx, &image, name, offsets, &mut start_offsets));
        let done = AlterShareGroupOffsetsResponse::default().with_responses(topics.collect());
        let alter = AlterShareOffsets { group: self.group_id.to_string(), start_offsets };
        let response = |reply: AlterShareOffsetsReply| reply.map_or_else(Self::refuse, |()| done);
        let services = cx.node.services.clone();
        Ok(call(&cx, right, |_| execute_alter(services, alter, progress), response).await)
    }

    fn refuse(code: ErrorCode) -> AlterShareGroupOffsetsResponse {
        AlterShareGroupOffsetsResponse::default()
            .with_error_code(code.code())
            .with_error_message(explanation(code).map(text))
    }
}

/// The response for a topic whose offsets are changed. Adds those of partitions that exist to `start_offsets`.
fn altered(
    cx: &Context,
    image: &MetadataImage,
    name: TopicName,
    offsets: IndexMap<i32, Offset>,
    start_offsets: &mut BTreeMap<TopicPartition, Option<Offset>>,
) -> AlterShareGroupOffsetsResponseTopic {
    let found = cx.topic(image, &by_name(&name), Operation::Read);
    let partitions = offsets.into_iter().map(|(partition, start)| {
        let exists = found.and_then(|topic| {
            topic.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            Ok(TopicPartition { topic: topic.id, partition })
        });
        start_offsets.extend(exists.map(|at| (at, (start >= 0).then_some(start))));
        AlterShareGroupOffsetsResponsePartition::default()
            .with_partition_index(partition)
            .with_error_code(code(&exists))
    });
    let partitions = partitions.collect();
    AlterShareGroupOffsetsResponseTopic::default()
        .with_topic_name(name)
        .with_topic_id(found.map_or(Uuid::nil(), |topic| topic.id))
        .with_partitions(partitions)
}

/// The values of [`SHARE_PROGRESS`] in a request.
fn requested_progress(
    image: &MetadataImage,
    topics: &[AlterShareGroupOffsetsRequestTopic],
) -> Result<BTreeMap<TopicPartition, PortableProgress>, ErrorCode> {
    let mut found = BTreeMap::new();
    for topic in topics {
        let Some(id) = image.topics.by_name(&topic.topic_name).map(|it| it.id) else { continue };
        for partition in topic.partitions.iter().filter(|it| it.start_offset >= 0) {
            let Some(field) = partition.unknown_tagged_fields.get(&SHARE_PROGRESS) else { continue };
            if field.len() > MAX_PROGRESS_BYTES {
                return Err(ErrorCode::InvalidRequest);
            }
            let progress = PortableProgress::decode(field).ok_or(ErrorCode::InvalidRequest)?;
            found.insert(TopicPartition { topic: id, partition: partition.partition_index }, progress);
        }
    }
    Ok(found)
}

async fn execute_alter(
    services: Arc<Services>,
    alter: AlterShareOffsets,
    mut progress: BTreeMap<TopicPartition, PortableProgress>,
) -> AlterShareOffsetsReply {
    // The user may change only these partitions.
    progress.retain(|at, _| alter.start_offsets.contains_key(at));
    let group = alter.group.clone();
    let altered = services
        .groups
        .execute_with_id(&group, |machine, ticket, now| machine.alter_share_offsets(alter, ticket, now));
    altered.await.flatten()?;
    for (partition, progress) in progress {
        let key = SharePartitionKey { group: group.clone(), partition };
        services.share_state.replace(key, |change| progress.apply_to(&mut change.state)).await?;
    }
    Ok(())
}

impl Api for DeleteShareGroupOffsetsRequest {
    async fn handle(self, cx: Context) -> Handled<DeleteShareGroupOffsetsResponse> {
        let right = authorize_change(&cx, Operation::Delete, &self.group_id)?;
        let image = cx.image();
        let names = first_of_each(self.topics, |topic| topic.topic_name.clone()).into_iter();
        let topics: Vec<_> = names
            .map(|topic| {
                let found = cx.topic(&image, &by_name(&topic.topic_name), Operation::Read);
                (topic.topic_name, found.map(|topic| topic.id))
            })
            .collect();
        let existing = topics.iter().filter_map(|(_, found)| found.ok());
        let delete = DeleteShareOffsets { group: self.group_id.to_string(), topics: existing.collect() };
        let response = |reply| delete_response(topics, reply);
        Ok(call(&cx, right, |groups| execute_delete(groups, delete), response).await)
    }

    fn refuse(code: ErrorCode) -> DeleteShareGroupOffsetsResponse {
        DeleteShareGroupOffsetsResponse::default()
            .with_error_code(code.code())
            .with_error_message(explanation(code).map(text))
    }
}

async fn execute_delete(
    groups: Arc<GroupCoordinator>,
    delete: DeleteShareOffsets,
) -> DeleteShareOffsetsReply {
    let group = delete.group.clone();
    let deleted = groups
        .execute_with_id(&group, |machine, ticket, now| machine.delete_share_offsets(delete, ticket, now));
    deleted.await.flatten()
}

fn delete_response(
    topics: Vec<(TopicName, Result<Uuid, ErrorCode>)>,
    reply: DeleteShareOffsetsReply,
) -> DeleteShareGroupOffsetsResponse {
    let deleted = match reply {
        Ok(deleted) => deleted,
        Err(code) => return DeleteShareGroupOffsetsRequest::refuse(code),
    };
    let topics = topics.into_iter().map(|(name, found)| {
        let response = DeleteShareGroupOffsetsResponseTopic::default().with_topic_name(name);
        match found {
            Ok(id) if deleted.contains(&id) => response.with_topic_id(id),
            Ok(_) => response
                .with_error_code(ErrorCode::UnknownTopicOrPartition.code())
                .with_error_message(Some(text("The group has no offsets for the topic."))),
            Err(code) => response.with_error_code(code.code()),
        }
    });
    DeleteShareGroupOffsetsResponse::default().with_responses(topics.collect())
}
