//! TxnOffsetCommit: offsets that become committed if the producer's transaction commits.

use super::offsets::{all_failed, commit_topic, deleted, fail_deleted, id_of, validated, with_reply};
use super::queue_commits::reset_invalid_offsets;
use super::{code_of, string, text};
use crate::api::authorizer::Resource;
use crate::api::context::Context;
use crate::api::fetch::session::TopicKey;
use crate::api::request_merge::merged;
use crate::api::topics::by_name;
use crate::api::transactions::{Verification, verify};
use crate::api::{Api, ApiReply, Handled};
use common::types::{ErrorCode, ProducerIdAndEpoch, Uuid};
use coordinator::connection_order::REPLACED_CONNECTION;
use coordinator::group::command::*;
use metadata::change::Operation;
use metadata::controller::OFFSETS_TOPIC;
use transport::messages::offset_commit_request::OffsetCommitRequestPartition;
use transport::messages::txn_offset_commit_request::TxnOffsetCommitRequestPartition;
use transport::messages::txn_offset_commit_response::*;
use transport::messages::*;

/// First version with COORDINATOR_LOAD_IN_PROGRESS.
const LOAD_IN_PROGRESS_SINCE: i16 = 2;
/// First version with TRANSACTION_ABORTABLE (KIP-890).
const ABORTABLE_SINCE: i16 = 4;
/// First version in which the broker adds the group's partition to the transaction (KIP-890).
const ADDS_PARTITION_SINCE: i16 = 5;
/// First version with topic ids instead of names, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319).
const TOPIC_IDS_SINCE: i16 = 6;

impl Api for TxnOffsetCommitRequest {
    async fn handle(self, cx: Context) -> Handled<TxnOffsetCommitResponse> {
        Ok(ApiReply::unless_replaced(async move { commit(&cx, self).await }).await)
    }
}

async fn commit(cx: &Context, request: TxnOffsetCommitRequest) -> Option<TxnOffsetCommitResponse> {
    let image = cx.image();
    let has_ids = cx.version() >= TOPIC_IDS_SINCE;
    let requested = merged(request.topics.into_iter().map(|topic| {
        let key = if has_ids { TopicKey::Id(topic.topic_id) } else { by_name(&topic.name) };
        let partitions = topic.partitions.into_iter();
        (key, partitions.map(|partition| (partition.partition_index, offset(partition))))
    }));
    let ids = requested.keys().map(id_of).collect();
    let may_write = cx.authorize(Operation::Write, Resource::TransactionalId(&request.transactional_id));
    if let Err(code) = may_write.and_then(|_| super::authorize(cx, Operation::Read, &request.group_id)) {
        return Some(response(ids, all_failed(&requested, code)));
    }
    let results = validated(cx, &image, &requested);
    let accepted = requested.iter().zip(&results);
    let mut commit = CommitOffsets {
        group: request.group_id.to_string(),
        member: string(&request.member_id),
        instance: request.group_instance_id.as_ref().map(string),
        generation: request.generation_id_or_member_epoch,
        knows_member_epoch: has_ids,
        retention: None,
        topics: accepted
            .filter_map(|((_, partitions), result)| commit_topic(&image, partitions, result))
            .collect(),
    };
    let topics: Vec<_> = commit.topics.iter().map(|topic| (topic.name.clone(), topic.id)).collect();
    let producer = ProducerIdAndEpoch { id: request.producer_id.0, epoch: request.producer_epoch };
    let transaction = async {
        reset_invalid_offsets(&cx.node, &mut commit).await?;
        verified(cx, &commit.group, &request.transactional_id, producer).await
    };
    let reply = match transaction.await {
        Ok(transaction) => {
            let groups = &cx.node.services.groups;
            let group = commit.group.clone();
            let reply = groups.execute_with_id(&group, |machine, ticket, now| {
                machine.commit(commit, Some(transaction), ticket, now)
            });
            reply.await.flatten()
        }
        Err(code) => Err(code),
    };
    if matches!(reply, Err(REPLACED_CONNECTION)) {
        return None;
    }
    let reply = reply.map_err(|code| match code {
        ErrorCode::CoordinatorLoadInProgress if cx.version() < LOAD_IN_PROGRESS_SINCE => {
            ErrorCode::CoordinatorNotAvailable
        }
        code => code,
    });
    let deleted = deleted(&cx.image(), topics);
    Some(response(ids, fail_deleted(&deleted, with_reply(results, reply))))
}

/// The fields are those of OffsetCommit.
fn offset(partition: TxnOffsetCommitRequestPartition) -> OffsetCommitRequestPartition {
    OffsetCommitRequestPartition::default()
        .with_partition_index(partition.partition_index)
        .with_committed_offset(partition.committed_offset)
        .with_committed_leader_epoch(partition.committed_leader_epoch)
        .with_committed_metadata(partition.committed_metadata)
}

/// Verifies that the group's partition of `__consumer_offsets` belongs to the transaction.
async fn verified(
    cx: &Context,
    group: &str,
    id: &TransactionalId,
    producer: ProducerIdAndEpoch,
) -> Result<TransactionalCommit, ErrorCode> {
    super::find_coordinator::loaded(cx, group).await;
    let image = cx.image();
    let topic = image.topics.by_name(OFFSETS_TOPIC).ok_or(ErrorCode::NotCoordinator)?;
    let replica = cx.replica(topic, cx.node.services.groups.partition_of(group));
    let replica = replica.map_err(|_| ErrorCode::NotCoordinator)?;
    let verification = Verification {
        id,
        producer,
        sequence: -1,
        adds: cx.version() >= ADDS_PARTITION_SINCE,
        knows_abortable: cx.version() >= ABORTABLE_SINCE,
    };
    let guard = verify(&cx.node, &replica, verification).await.map_err(|code| match code {
        ErrorCode::NotLeaderOrFollower => ErrorCode::NotCoordinator,
        // It is the other coordinator that is not available. The client must not look for that of its group.
        ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator
        | ErrorCode::ConcurrentTransactions => ErrorCode::CoordinatorLoadInProgress,
        code => code,
    })?;
    let connected_at = (cx.version() < ADDS_PARTITION_SINCE).then(|| cx.connected_at());
    Ok(TransactionalCommit { producer, guard, connected_at })
}

/// Each version has either the ids or the names of topics.
fn response(ids: Vec<Uuid>, results: Vec<TopicResult>) -> TxnOffsetCommitResponse {
    let topics = ids.into_iter().zip(results).map(|(id, result)| committed_topic(result).with_topic_id(id));
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

fn committed_topic(topic: TopicResult) -> TxnOffsetCommitResponseTopic {
    let partition = |(index, error): (i32, Option<ErrorCode>)| {
        TxnOffsetCommitResponsePartition::default()
            .with_partition_index(index)
            .with_error_code(code_of(error))
    };
    TxnOffsetCommitResponseTopic::default()
        .with_name(TopicName(text(topic.name)))
        .with_partitions(topic.partitions.into_iter().map(partition).collect())
}
