//! OffsetCommit, OffsetFetch and OffsetDelete.

use super::displaced_offsets::with_displaced;
use super::find_coordinator::loaded_if_elected;
use super::history::{read_history, with_history};
use super::leadership::read_as_coordinator;
use super::offset_topic_ids::RequestedIds;
use super::offset_turns::{GROUPS_PER_TURN, respond_in_turns};
use super::queue_commits::reset_invalid_offsets;
use super::start_offsets::{know_partitions, within_logs};
use super::{authorize, call, code, code_of, in_order, name_of, string, text};
use crate::api::authorizer::Resource;
use crate::api::context::{BrokerContext, Context};
use crate::api::fetch::session::TopicKey;
use crate::api::request_merge::{MergedTopics, first_of_each, merged};
use crate::api::topics::by_name;
use crate::api::{Api, ApiReply, Handled};
use common::types::{ErrorCode, LeaderEpoch, Uuid};
use coordinator::group::command::*;
use coordinator::group::groups::GroupCoordinator;
use host::metadata_wait::catch_up;
use indexmap::IndexMap;
use metadata::MetadataImage;
use metadata::change::Operation;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use transport::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use transport::messages::offset_commit_response::*;
use transport::messages::offset_delete_request::OffsetDeleteRequestTopic;
use transport::messages::offset_delete_response::*;
use transport::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use transport::messages::offset_fetch_response::*;
use transport::messages::*;
use transport::wire::tagged;

/// First version of OffsetCommit and OffsetFetch with topic ids instead of names.
const TOPIC_IDS_SINCE: i16 = 10;
/// First version of OffsetCommit with GROUP_ID_NOT_FOUND.
const COMMIT_GROUP_NOT_FOUND_SINCE: i16 = 9;
/// The versions of OffsetCommit with a retention time.
const COMMIT_RETENTION: std::ops::RangeInclusive<i16> = 2..=4;
/// First version of OffsetFetch with a top-level error code.
const FETCH_TOP_LEVEL_ERROR_SINCE: i16 = 2;
/// First version of OffsetFetch with several groups.
const FETCH_BATCH_SINCE: i16 = 8;

impl Api for OffsetCommitRequest {
    async fn handle(self, cx: Context) -> Handled<OffsetCommitResponse> {
        let version = cx.version();
        let image = cx.image();
        let partitions = |topic: OffsetCommitRequestTopic| {
            let key = if version >= TOPIC_IDS_SINCE {
                TopicKey::Id(topic.topic_id)
            } else {
                TopicKey::Name(topic.name)
            };
            (key, topic.partitions.into_iter().map(|partition| (partition.partition_index, partition)))
        };
        let requested = merged(self.topics.into_iter().map(partitions));
        let ids = requested.keys().map(id_of).collect();
        let right = match authorize(&cx, Operation::Read, &self.group_id) {
            Ok(right) => right,
            Err(code) => return Ok(ApiReply::Now(commit_response(ids, all_failed(&requested, code)))),
        };
        let results = validated(&cx, &image, &requested);
        let accepted = requested.iter().zip(&results);
        let retention = self.retention_time_ms;
        let mut commit = CommitOffsets {
            group: self.group_id.to_string(),
            member: string(&self.member_id),
            instance: self.group_instance_id.as_ref().map(string),
            generation: self.generation_id_or_member_epoch,
            knows_member_epoch: version >= COMMIT_GROUP_NOT_FOUND_SINCE,
            retention: (COMMIT_RETENTION.contains(&version) && retention >= 0)
                .then(|| Duration::from_millis(retention as u64)),
            topics: accepted
                .filter_map(|((_, partitions), result)| commit_topic(&image, partitions, result))
                .collect(),
        };
        // The connection waits, so that a later commit cannot overtake this one.
        if let Err(code) = reset_invalid_offsets(&cx.node, &mut commit).await {
            return Ok(ApiReply::Now(commit_response(ids, with_reply(results, Err(code)))));
        }
        let topics: Vec<_> = commit.topics.iter().map(|topic| (topic.name.clone(), topic.id)).collect();
        let node = cx.node.clone();
        let response = move |reply| commit_response(ids, commit_results(&node, topics, results, reply));
        Ok(call(&cx, right, |groups| async move { groups.commit(commit).await }, response).await)
    }
}

/// The topic id, or nil if the client names the topic.
pub(super) fn id_of(key: &TopicKey) -> Uuid {
    match key {
        TopicKey::Name(_) => Uuid::nil(),
        TopicKey::Id(id) => *id,
    }
}

/// The name that the client gives, or an empty one if it gives an id.
fn given_name(key: &TopicKey) -> String {
    match key {
        TopicKey::Name(name) => name_of(name),
        TopicKey::Id(_) => String::new(),
    }
}

/// The same error for each requested partition.
pub(super) fn all_failed<T>(requested: &MergedTopics<TopicKey, T>, code: ErrorCode) -> Vec<TopicResult> {
    let result = |(key, partitions): (&TopicKey, &IndexMap<i32, T>)| TopicResult {
        name: given_name(key),
        partitions: partitions.keys().map(|index| (*index, Some(code))).collect(),
    };
    requested.iter().map(result).collect()
}

/// A result for each requested partition, in the order of the request: the error if it does not exist, else no error
/// yet.
pub(super) fn validated<T>(
    cx: &Context,
    image: &MetadataImage,
    requested: &MergedTopics<TopicKey, T>,
) -> Vec<TopicResult> {
    let results = requested.iter().map(|(key, partitions)| {
        let found = cx.topic(image, key, Operation::Read);
        let error = |index: i32| match &found {
            Ok(topic) => {
                (!(0..topic.partition_count()).contains(&index)).then_some(ErrorCode::UnknownTopicOrPartition)
            }
            Err(error) => Some(*error),
        };
        let partitions = partitions.keys().map(|&index| (index, error(index))).collect();
        let name = found.map_or_else(|_| given_name(key), |topic| topic.name.clone());
        TopicResult { name, partitions }
    });
    results.collect()
}

/// The valid partitions of a topic in an OffsetCommit; `None` if the topic does not exist.
pub(super) fn commit_topic(
    image: &MetadataImage,
    partitions: &IndexMap<i32, OffsetCommitRequestPartition>,
    result: &TopicResult,
) -> Option<CommitTopic> {
    let is_permitted = result.partitions.iter().any(|(_, error)| error.is_none());
    let id = image.topics.by_name(&result.name).filter(|_| is_permitted)?.id;
    let accepted = partitions.values().zip(&result.partitions).filter(|(_, (_, error))| error.is_none());
    let partitions = accepted.map(|(partition, _)| commit_partition(partition)).collect();
    Some(CommitTopic { name: result.name.clone(), id, partitions })
}

fn commit_partition(requested: &OffsetCommitRequestPartition) -> CommitPartition {
    CommitPartition {
        partition: requested.partition_index,
        offset: requested.committed_offset,
        leader_epoch: LeaderEpoch(requested.committed_leader_epoch),
        metadata: requested.committed_metadata.as_ref().map(string),
    }
}

/// Adds the coordinator's reply, and an error for each of `topics` that was deleted while the commit ran.
fn commit_results(
    node: &BrokerContext,
    topics: Vec<(String, Uuid)>,
    results: Vec<TopicResult>,
    reply: CommitReply,
) -> Vec<TopicResult> {
    let image = node.metadata.image();
    let mut deleted = deleted(&image, topics);
    let results = fail_deleted(&deleted, with_reply(results, reply));
    deleted.retain(|(_, id)| !image.topics.is_kept(*id));
    if !deleted.is_empty() {
        // The group may have removed the topics' offsets before this commit.
        node.services.groups.topics_deleted(TopicsDeleted { topics: deleted });
    }
    results
}

/// The topics that were deleted while the commit ran.
pub(super) fn deleted(image: &MetadataImage, mut topics: Vec<(String, Uuid)>) -> Vec<(String, Uuid)> {
    topics.retain(|(_, id)| image.topics.by_id(*id).is_none());
    topics
}

/// Returns an error for offsets of deleted topics. They must not be acknowledged: the client may mean a newer topic of
/// the same name that this broker did not know yet.
pub(super) fn fail_deleted(deleted: &[(String, Uuid)], mut results: Vec<TopicResult>) -> Vec<TopicResult> {
    let names: HashSet<&str> = deleted.iter().map(|(name, _)| name.as_str()).collect();
    let lost = results.iter_mut().filter(|topic| names.contains(&*topic.name));
    for (_, error) in lost.flat_map(|topic| &mut topic.partitions) {
        error.get_or_insert(ErrorCode::UnknownTopicOrPartition);
    }
    results
}

/// Each version has either the ids or the names of topics.
fn commit_response(ids: Vec<Uuid>, results: Vec<TopicResult>) -> OffsetCommitResponse {
    let topics = ids.into_iter().zip(results);
    let topics = topics.map(|(id, result)| committed_topic(result).with_topic_id(id));
    OffsetCommitResponse::default().with_topics(topics.collect())
}

fn committed_topic(topic: TopicResult) -> OffsetCommitResponseTopic {
    let partition = |(index, error): (i32, Option<ErrorCode>)| {
        OffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code_of(error))
    };
    OffsetCommitResponseTopic::default()
        .with_name(TopicName(text(topic.name)))
        .with_partitions(topic.partitions.into_iter().map(partition).collect())
}

/// Adds the coordinator's reply to the valid partitions. The coordinator replies in the same order, or with one error
/// for all.
pub(super) fn with_reply(mut results: Vec<TopicResult>, reply: CommitReply) -> Vec<TopicResult> {
    let top_level = reply.as_ref().err().copied();
    let mut replied = reply.unwrap_or_default().into_iter().flat_map(|topic| topic.partitions);
    let all = results.iter_mut().flat_map(|topic| &mut topic.partitions);
    for (_, error) in all.filter(|(_, error)| error.is_none()) {
        *error = replied.next().map_or(top_level, |(_, error)| error);
    }
    results
}

impl Api for OffsetFetchRequest {
    async fn handle(self, cx: Context) -> Handled<OffsetFetchResponse> {
        let version = cx.version();
        let node = cx.node.clone();
        let require_stable = self.require_stable;
        if version >= FETCH_BATCH_SINCE {
            let mut groups = first_of_each(self.groups, |group| group.group_id.clone());
            let mut ids = (version >= TOPIC_IDS_SINCE).then(|| RequestedIds::take(&mut groups, &cx.image()));
            let names = groups.iter().map(|group| group.group_id.to_string()).collect();
            let (right, _, denied) = cx.authorize_groups(Operation::Describe, names);
            let denied: HashSet<String> = denied.into_iter().collect();
            let fetches = groups.into_iter().map(|group| fetch_command(group, require_stable));
            let (mut refused, fetches): (Vec<_>, Vec<_>) =
                fetches.partition(|fetch| denied.contains(&fetch.group));
            let client = cx.clone();
            let response = move |replies| {
                let response = batch_response(&client, replies, std::mem::take(&mut refused));
                match &mut ids {
                    Some(ids) => ids.add_to(response, &client.image()),
                    None => response,
                }
            };
            if fetches.len() > GROUPS_PER_TURN {
                return Ok(ApiReply::Encoded(respond_in_turns(&cx, right, fetches, response).await));
            }
            return Ok(call(&cx, right, |_| fetch_all(node, fetches), response).await);
        }
        let named = |topic: OffsetFetchRequestTopic| (topic.name, topic.partition_indexes);
        let fetch = FetchOffsets {
            group: self.group_id.to_string(),
            member: None,
            topics: self.topics.map(|topics| without_duplicates(topics.into_iter().map(named))),
            require_stable,
        };
        let right = match authorize(&cx, Operation::Describe, &fetch.group) {
            Ok(right) => right,
            Err(code) => return Ok(ApiReply::Now(group_response(version, fetch, Err(code)))),
        };
        let client = cx.clone();
        let history_reader = self.unknown_tagged_fields.contains_key(&tagged::REBALANCES).then(|| cx.clone());
        let response = move |((fetch, reply), history)| {
            let (fetch, reply) = visible_offsets(&client, fetch, reply);
            with_history(group_response(version, fetch, reply), history, client.now().wall)
        };
        let fetch = move |_: Arc<GroupCoordinator>| async move {
            let history = match &history_reader {
                Some(cx) => read_history(cx, &fetch.group).await,
                None => None,
            };
            let reply = fetch_in_shard(&node, std::slice::from_ref(&fetch)).await.remove(0);
            ((fetch, reply), history)
        };
        Ok(call(&cx, right, fetch, response).await)
    }
}

/// Hides the offsets of topics that the client may not describe: it gets an error for those that it named, and does not
/// see the others.
fn visible_offsets(
    cx: &Context,
    fetch: FetchOffsets,
    reply: FetchOffsetsReply,
) -> (FetchOffsets, FetchOffsetsReply) {
    let image = cx.image();
    let reply = reply.map(|mut topics| {
        let is_named = fetch.topics.is_some();
        topics.retain_mut(|topic| {
            if cx.may(&image, Operation::Describe, Resource::Topic(&topic.name)) {
                return true;
            }
            let denied = Some(ErrorCode::TopicAuthorizationFailed);
            topic.partitions.iter_mut().for_each(|offset| *offset = no_offset(offset.partition, denied));
            is_named
        });
        topics
    });
    (fetch, reply)
}

fn no_offset(partition: i32, error: Option<ErrorCode>) -> FetchedOffset {
    let metadata = String::new();
    let topic_id = Uuid::nil();
    FetchedOffset {
        partition,
        offset: -1,
        leader_epoch: LeaderEpoch::NONE,
        log_epoch: None,
        metadata,
        topic_id,
        is_start: false,
        error,
    }
}

/// The groups belong to one partition of the offsets topic, so one query and one proof of leadership serve them all.
async fn fetch_in_shard(node: &BrokerContext, fetches: &[FetchOffsets]) -> Vec<FetchOffsetsReply> {
    let Some(FetchOffsets { group, .. }) = fetches.first() else { return vec![] };
    loaded_if_elected(node, group).await;
    know_partitions(node, fetches).await;
    match read_as_coordinator(node, group, node.services.groups.fetch_each(fetches)).await {
        Ok(replies) => {
            in_order(fetches.iter().zip(replies).map(|(fetch, reply)| corrected(node, fetch, reply))).await
        }
        Err(code) => vec![Err(code); fetches.len()],
    }
}

async fn corrected(
    node: &BrokerContext,
    fetch: &FetchOffsets,
    reply: FetchOffsetsReply,
) -> FetchOffsetsReply {
    // The future is large, and rarely needed.
    let caught_up = async { Box::pin(catch_up(&node.metadata)).await };
    let reply = without_recreated(reply, || node.metadata.image(), caught_up).await;
    within_logs(node, fetch, with_displaced(node, fetch, reply).await).await
}

/// Removes offsets that were committed for a deleted topic if a new topic has its name, or if it can be restored. Calls
/// `catch_up` first: the offset may belong to a newer topic that a previous coordinator knew and this broker does not
/// yet.
async fn without_recreated(
    mut reply: FetchOffsetsReply,
    image: impl Fn() -> Arc<MetadataImage>,
    catch_up: impl Future<Output = Result<(), ErrorCode>>,
) -> FetchOffsetsReply {
    let earlier = image();
    let has_other_topic =
        |topic: &FetchedTopic| topic.partitions.iter().any(is_for_other_topic(&earlier, &topic.name));
    if !reply.iter().flatten().any(has_other_topic) {
        return reply;
    }
    catch_up.await.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
    let known = image();
    for FetchedTopic { name, partitions } in reply.iter_mut().flatten() {
        let is_other = is_for_other_topic(&known, name);
        for offset in partitions.iter_mut().filter(|offset| is_other(offset)) {
            (offset.offset, offset.leader_epoch) = (-1, LeaderEpoch::NONE);
            offset.metadata.clear();
        }
    }
    reply
}

fn is_for_other_topic(image: &MetadataImage, name: &str) -> impl Fn(&FetchedOffset) -> bool {
    let current = image.topics.by_name(name);
    move |offset| match current {
        _ if offset.topic_id.is_nil() => false,
        Some(topic) => topic.id != offset.topic_id,
        None => image.topics.restorable_by_id(offset.topic_id).is_some(),
    }
}

pub(super) async fn fetch_all(
    node: Arc<BrokerContext>,
    fetches: Vec<FetchOffsets>,
) -> Vec<(FetchOffsets, FetchOffsetsReply)> {
    let mut shards = BTreeMap::<i32, (Vec<usize>, Vec<FetchOffsets>)>::new();
    for (nth, fetch) in fetches.into_iter().enumerate() {
        shards.entry(node.services.groups.partition_of(&fetch.group)).or_default().extend([(nth, fetch)]);
    }
    let mut reads = vec![];
    for (_, own) in shards.values() {
        reads.push(fetch_in_shard(&node, own));
    }
    let replies = in_order(reads.into_iter()).await.into_iter().flatten();
    let asked = shards.into_values().flat_map(|(places, own)| places.into_iter().zip(own));
    let mut all = Vec::from_iter(asked.zip(replies));
    all.sort_unstable_by_key(|((nth, _), _)| *nth);
    all.into_iter().map(|((_, fetch), reply)| (fetch, reply)).collect()
}

fn fetch_command(group: OffsetFetchRequestGroup, require_stable: bool) -> FetchOffsets {
    let named = |topic: OffsetFetchRequestTopics| (topic.name, topic.partition_indexes);
    // Clients without a member id, such as tools, have epoch -1.
    let names_member = group.member_id.is_some() || group.member_epoch >= 0;
    let member = group.member_id.as_ref().map(string).unwrap_or_default();
    FetchOffsets {
        group: group.group_id.to_string(),
        member: names_member.then_some((member, group.member_epoch)),
        topics: group.topics.map(|topics| without_duplicates(topics.into_iter().map(named))),
        require_stable,
    }
}

fn without_duplicates(topics: impl Iterator<Item = (TopicName, Vec<i32>)>) -> Vec<(String, Vec<i32>)> {
    let named = merged(topics.map(|(name, indexes)| (name, indexes.into_iter().map(|index| (index, ())))));
    named.into_iter().map(|(name, indexes)| (name_of(&name), indexes.into_keys().collect())).collect()
}

/// The response with any number of groups. The client may not describe those of `refused`.
fn batch_response(
    cx: &Context,
    replies: Vec<(FetchOffsets, FetchOffsetsReply)>,
    refused: Vec<FetchOffsets>,
) -> OffsetFetchResponse {
    let visible = replies.into_iter().map(|(fetch, reply)| visible_offsets(cx, fetch, reply));
    let refused = refused.into_iter().map(|fetch| (fetch, Err(ErrorCode::GroupAuthorizationFailed)));
    let groups = visible.chain(refused).map(|(fetch, reply)| batch_group(fetch, reply));
    OffsetFetchResponse::default().with_groups(groups.collect())
}

fn batch_group(fetch: FetchOffsets, reply: FetchOffsetsReply) -> OffsetFetchResponseGroup {
    OffsetFetchResponseGroup::default()
        .with_group_id(GroupId(text(fetch.group)))
        .with_error_code(code(&reply))
        .with_topics(reply.unwrap_or_default().into_iter().map(batch_topic).collect())
}

fn batch_topic(topic: FetchedTopic) -> OffsetFetchResponseTopics {
    OffsetFetchResponseTopics::default()
        .with_name(TopicName(text(topic.name)))
        .with_partitions(topic.partitions.into_iter().map(batch_partition).collect())
}

fn batch_partition(fetched: FetchedOffset) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions::default()
        .with_partition_index(fetched.partition)
        .with_committed_offset(fetched.offset)
        .with_committed_leader_epoch(fetched.leader_epoch.0)
        .with_metadata(Some(text(fetched.metadata)))
        .with_error_code(code_of(fetched.error))
}

/// The response with one group. Before version 2 there is no top-level error code: every requested partition carries
/// the error.
fn group_response(version: i16, fetch: FetchOffsets, reply: FetchOffsetsReply) -> OffsetFetchResponse {
    let response = OffsetFetchResponse::default();
    let (topics, error) = match reply {
        Ok(topics) => (topics, None),
        Err(error) if version >= FETCH_TOP_LEVEL_ERROR_SINCE => (vec![], Some(error)),
        Err(error) => (failed_topics(fetch, error), None),
    };
    let topics = topics.into_iter().map(group_topic).collect();
    response.with_topics(topics).with_error_code(code_of(error))
}

fn failed_topics(fetch: FetchOffsets, error: ErrorCode) -> Vec<FetchedTopic> {
    let failed = |partition| no_offset(partition, Some(error));
    let topic = |(name, indexes): (String, Vec<i32>)| FetchedTopic {
        name,
        partitions: indexes.into_iter().map(failed).collect(),
    };
    fetch.topics.unwrap_or_default().into_iter().map(topic).collect()
}

fn group_topic(topic: FetchedTopic) -> OffsetFetchResponseTopic {
    OffsetFetchResponseTopic::default()
        .with_name(TopicName(text(topic.name)))
        .with_partitions(topic.partitions.into_iter().map(group_partition).collect())
}

fn group_partition(fetched: FetchedOffset) -> OffsetFetchResponsePartition {
    OffsetFetchResponsePartition::default()
        .with_partition_index(fetched.partition)
        .with_committed_offset(fetched.offset)
        .with_committed_leader_epoch(fetched.leader_epoch.0)
        .with_metadata(Some(text(fetched.metadata)))
        .with_error_code(code_of(fetched.error))
}

impl Api for OffsetDeleteRequest {
    async fn handle(self, cx: Context) -> Handled<OffsetDeleteResponse> {
        let right = authorize(&cx, Operation::Delete, &self.group_id)?;
        let image = cx.image();
        let indexes = |topic: OffsetDeleteRequestTopic| {
            let partitions = topic.partitions.into_iter();
            (by_name(&topic.name), partitions.map(|partition| (partition.partition_index, ())))
        };
        let results = validated(&cx, &image, &merged(self.topics.into_iter().map(indexes)));
        let accepted = |topic: &TopicResult| {
            let accepted = topic.partitions.iter().filter(|(_, error)| error.is_none());
            (topic.name.clone(), accepted.map(|(index, _)| *index).collect())
        };
        let delete = DeleteOffsets {
            group: self.group_id.to_string(),
            topics: results.iter().map(accepted).collect(),
        };
        let response = move |reply| delete_response(results, reply);
        Ok(call(&cx, right, |groups| execute_delete(groups, delete), response).await)
    }

    fn refuse(code: ErrorCode) -> OffsetDeleteResponse {
        OffsetDeleteResponse::default().with_error_code(code.code())
    }
}

async fn execute_delete(groups: Arc<GroupCoordinator>, delete: DeleteOffsets) -> DeleteOffsetsReply {
    let group = delete.group.clone();
    let deleted = groups.execute_with_id(&group, |machine, ticket, _| machine.delete_offsets(delete, ticket));
    deleted.await.flatten()
}

fn delete_response(results: Vec<TopicResult>, reply: DeleteOffsetsReply) -> OffsetDeleteResponse {
    let results = match reply {
        Ok(replied) => with_reply(results, Ok(replied)),
        Err(error) => return OffsetDeleteRequest::refuse(error),
    };
    OffsetDeleteResponse::default().with_topics(results.into_iter().map(deleted_topic).collect())
}

fn deleted_topic(topic: TopicResult) -> OffsetDeleteResponseTopic {
    let partition = |(index, error): (i32, Option<ErrorCode>)| {
        OffsetDeleteResponsePartition::default().with_partition_index(index).with_error_code(code_of(error))
    };
    OffsetDeleteResponseTopic::default()
        .with_name(TopicName(text(topic.name)))
        .with_partitions(topic.partitions.into_iter().map(partition).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use metadata::change::{Change, TopicCreated};
    use std::cell::Cell;
    use std::future::ready;

    fn with_topic(id: u128) -> Arc<MetadataImage> {
        let mut image = MetadataImage::default();
        let created = TopicCreated { id: Uuid::from_u128(id), name: "t".into() };
        image.apply_all(&[Change::TopicCreated(created)]).unwrap();
        Arc::new(image)
    }

    fn committed_for(topics: &[u128]) -> FetchOffsetsReply {
        let partitions = topics.iter().map(|topic| FetchedOffset {
            partition: 0,
            offset: 7,
            leader_epoch: LeaderEpoch(3),
            log_epoch: Some(LeaderEpoch(3)),
            metadata: "m".into(),
            topic_id: Uuid::from_u128(*topic),
            is_start: false,
            error: None,
        });
        Ok(vec![FetchedTopic { name: "t".into(), partitions: partitions.collect() }])
    }

    fn offsets(reply: FetchOffsetsReply) -> Vec<(i64, i32, String)> {
        let partitions = reply.unwrap().into_iter().flat_map(|topic| topic.partitions);
        partitions.map(|fetched| (fetched.offset, fetched.leader_epoch.0, fetched.metadata)).collect()
    }

    #[test]
    fn a_recreated_topic_has_no_committed_offsets() {
        let reply = without_recreated(committed_for(&[1, 2, 0]), || with_topic(2), ready(Ok(())));
        let none = (-1, -1, String::new());
        let kept = (7, 3, "m".to_owned());
        assert_eq!(offsets(reply.now_or_never().unwrap()), [none, kept.clone(), kept]);
    }

    #[test]
    fn offsets_of_a_topic_that_this_broker_does_not_know_yet_are_kept() {
        let newest = Cell::new(1);
        let catch_up = async {
            newest.set(2);
            Ok(())
        };
        let reply = without_recreated(committed_for(&[2]), || with_topic(newest.get()), catch_up);
        assert_eq!(offsets(reply.now_or_never().unwrap()), [(7, 3, "m".to_owned())]);

        let timed_out = ready(Err(ErrorCode::RequestTimedOut));
        let reply = without_recreated(committed_for(&[2]), || with_topic(1), timed_out);
        assert_eq!(reply.now_or_never(), Some(Err(ErrorCode::CoordinatorLoadInProgress)));
    }

    #[test]
    fn a_commit_for_a_topic_that_is_deleted_meanwhile_fails() {
        let result = |name: &str, error| TopicResult { name: name.into(), partitions: vec![(0, error)] };
        let old = ("t".to_owned(), Uuid::from_u128(1));
        let other = ("u".to_owned(), Uuid::from_u128(2));
        assert_eq!(deleted(&with_topic(1), vec![old.clone()]), []);
        let deleted = deleted(&with_topic(2), vec![old.clone(), other]);
        assert_eq!(deleted, [old]);
        let results = fail_deleted(&deleted, vec![result("t", None), result("u", None)]);
        assert_eq!(results, [result("t", Some(ErrorCode::UnknownTopicOrPartition)), result("u", None)]);
    }
}
