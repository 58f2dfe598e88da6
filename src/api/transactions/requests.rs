//! InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn and EndTxn.

use super::{fenced, loaded};
use crate::api::authorizer::{Authorized, Resource};
use crate::api::context::Context;
use crate::api::request_merge::{MergedTopics, merged};
use crate::api::topics::by_name;
use crate::api::{Api, ApiReply, Handled, auto_create, metadata_lag};
use common::types::{ErrorCode, ProducerIdAndEpoch};
use coordinator::connection_order::REPLACED_CONNECTION;
use coordinator::transaction::command::{TransactionAction, TransactionOutcome, TransactionRequest};
use coordinator::transaction::record::NamedPartition;
use futures_util::future::join_all;
use indexmap::IndexMap;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::*;
use metadata::change::Operation;
use metadata::controller::OFFSETS_TOPIC;
use metadata::features;
use std::collections::BTreeSet;

/// First version of InitProducerId with PRODUCER_FENCED.
const INIT_FENCED_SINCE: i16 = 4;
/// First version of the other APIs with PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;
/// First version of AddPartitionsToTxn with several transactions. Only brokers send it.
const ADD_BATCH_SINCE: i16 = 4;
/// First version of EndTxn after which the client uses the next epoch (KIP-890).
const END_BUMPS_EPOCH_SINCE: i16 = 5;

impl Api for InitProducerIdRequest {
    async fn handle(self, cx: Context) -> Handled<InitProducerIdResponse> {
        let knows_fenced = cx.version() >= INIT_FENCED_SINCE;
        Ok(ApiReply::of(async move {
            match init(&cx, self).await {
                Ok(producer) => InitProducerIdResponse::default()
                    .with_producer_id(ProducerId(producer.id))
                    .with_producer_epoch(producer.epoch),
                Err(code) => Self::refuse(fenced(code, knows_fenced)),
            }
        })
        .await)
    }

    fn refuse(code: ErrorCode) -> InitProducerIdResponse {
        InitProducerIdResponse::default()
            .with_error_code(code.code())
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1)
    }
}

async fn init(cx: &Context, request: InitProducerIdRequest) -> Result<ProducerIdAndEpoch, ErrorCode> {
    let right = match &request.transactional_id {
        Some(id) => Some(authorize(cx, id)?),
        // Idempotent producers need no more (KIP-679).
        None if cx.may_on_any_topic(Operation::Write) => None,
        None => Some(cx.authorize(Operation::IdempotentWrite, Resource::Cluster)?),
    };
    let known = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ErrorCode::InvalidRequest),
        (id, epoch) => Some(ProducerIdAndEpoch { id, epoch }),
    };
    let fresh_id = async || cx.node.producer_ids.next(cx.node.id, &cx.node.metadata).await;
    let (Some(id), Some(right)) = (request.transactional_id, right) else {
        return Ok(ProducerIdAndEpoch { id: fresh_id().await?, epoch: 0 });
    };
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    check_enabled(cx)?;
    let timeout_ms = request.transaction_timeout_ms;
    if !(1..=cx.node.config.transactions.max_timeout_ms).contains(&timeout_ms) {
        return Err(ErrorCode::InvalidTransactionTimeout);
    }
    loaded(cx, &id).await;
    let action = TransactionAction::Init { timeout_ms, known, fresh_id: fresh_id().await? };
    match ask(cx, right, &id, action).await {
        TransactionOutcome::Producer(producer) => Ok(producer),
        TransactionOutcome::Refused(code) => Err(code),
        _ => Err(ErrorCode::UnknownServerError),
    }
}

/// Transactional ids are refused until every node supports transactions.
fn check_enabled(cx: &Context) -> Result<(), ErrorCode> {
    if features::has_transactions(&cx.image()) {
        Ok(())
    } else {
        Err(ErrorCode::TransactionalIdAuthorizationFailed)
    }
}

/// Checks the right to use a transactional id.
fn authorize(cx: &Context, id: &TransactionalId) -> Result<Authorized, ErrorCode> {
    cx.authorize(Operation::Write, Resource::TransactionalId(id))
}

/// Sends a request to the coordinator, with the proof that the client may do so.
async fn ask(
    cx: &Context,
    _right: Authorized,
    id: &TransactionalId,
    action: TransactionAction,
) -> TransactionOutcome {
    let request = TransactionRequest { id: id.to_string(), action, connected_at: Some(cx.connected_at()) };
    cx.node.services.transactions.request(request).await
}

impl Api for AddPartitionsToTxnRequest {
    async fn handle(self, cx: Context) -> Handled<AddPartitionsToTxnResponse> {
        Ok(ApiReply::of(async move {
            let response = AddPartitionsToTxnResponse::default();
            if cx.version() < ADD_BATCH_SINCE {
                let addition = Addition {
                    id: self.v3_and_below_transactional_id,
                    producer: ProducerIdAndEpoch {
                        id: self.v3_and_below_producer_id.0,
                        epoch: self.v3_and_below_producer_epoch,
                    },
                    verify_only: false,
                    is_from_broker: false,
                    topics: self.v3_and_below_topics,
                };
                let right = authorize(&cx, &addition.id);
                return response.with_results_by_topic_v3_and_below(add(&cx, right, addition).await);
            }
            // Only brokers send these versions. They have checked the client's rights.
            let right = match cx.authorize(Operation::ClusterAction, Resource::Cluster) {
                Ok(right) => right,
                Err(code) => return Self::refuse(code),
            };
            let results = self.transactions.into_iter().map(|transaction| {
                let producer =
                    ProducerIdAndEpoch { id: transaction.producer_id.0, epoch: transaction.producer_epoch };
                let id = transaction.transactional_id;
                let verify_only = transaction.verify_only;
                let topics = transaction.topics;
                let addition =
                    Addition { id: id.clone(), producer, verify_only, is_from_broker: true, topics };
                let results = add(&cx, Ok(right), addition);
                async {
                    let results = results.await;
                    AddPartitionsToTxnResult::default().with_transactional_id(id).with_topic_results(results)
                }
            });
            response.with_results_by_transaction(join_all(results).await)
        })
        .await)
    }

    fn refuse(code: ErrorCode) -> AddPartitionsToTxnResponse {
        AddPartitionsToTxnResponse::default().with_error_code(code.code())
    }
}

/// Partitions for one transaction.
struct Addition {
    id: TransactionalId,
    producer: ProducerIdAndEpoch,
    verify_only: bool,
    /// The broker has checked the client's right to write to the topics.
    is_from_broker: bool,
    topics: Vec<AddPartitionsToTxnTopic>,
}

/// Adds all partitions, or none if one is unknown.
async fn add(
    cx: &Context,
    right: Result<Authorized, ErrorCode>,
    addition: Addition,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = addition.topics.into_iter();
    let requested =
        merged(topics.map(|topic| (topic.name, topic.partitions.into_iter().map(|index| (index, ())))));
    let right = match right {
        Ok(right) => right,
        Err(code) => return results(requested, |_, _, ()| code.code()),
    };
    let checked = checked_partitions(cx, &requested, addition.is_from_broker).await;
    let id = addition.id;
    let producer = addition.producer;
    if errors(&checked).next().is_some() {
        return results(checked, |_, _, error| error.unwrap_or(ErrorCode::OperationNotAttempted).code());
    }
    loaded(cx, &id).await;
    let partitions = names(&requested);
    let action = if addition.verify_only {
        TransactionAction::Verify { producer, partitions }
    } else {
        TransactionAction::Add { producer, partitions }
    };
    let outcome = ask(cx, right, &id, action).await;
    results(requested, |topic, partition, ()| match &outcome {
        TransactionOutcome::Refused(code) => fenced(*code, cx.version() >= FENCED_SINCE).code(),
        TransactionOutcome::Missing(missing) if missing.contains(&(topic.to_string(), partition)) => {
            ErrorCode::TransactionAbortable.code()
        }
        _ => 0,
    })
}

fn names(requested: &MergedTopics<TopicName, ()>) -> BTreeSet<NamedPartition> {
    let named = requested.iter().flat_map(|(topic, partitions)| {
        partitions.keys().map(move |partition| (topic.to_string(), *partition))
    });
    named.collect()
}

/// The requested partitions, each with an error if it does not exist or the client may not write to it.
type CheckedPartitions = MergedTopics<TopicName, Option<ErrorCode>>;

/// The client may know a new topic before this broker does.
async fn checked_partitions(
    cx: &Context,
    requested: &MergedTopics<TopicName, ()>,
    is_authorized: bool,
) -> CheckedPartitions {
    let checked = checked_at_present(cx, requested, is_authorized);
    if errors(&checked).all(|code| code != ErrorCode::UnknownTopicOrPartition) {
        return checked;
    }
    metadata_lag::refreshed_image(cx, cx.now().mono).await;
    checked_at_present(cx, requested, is_authorized)
}

fn errors(checked: &CheckedPartitions) -> impl Iterator<Item = ErrorCode> {
    checked.values().flat_map(IndexMap::values).filter_map(|error| *error)
}

fn checked_at_present(
    cx: &Context,
    requested: &MergedTopics<TopicName, ()>,
    is_authorized: bool,
) -> CheckedPartitions {
    let image = cx.image();
    let checked = requested.iter().map(|(name, partitions)| {
        let found = if is_authorized {
            image.topics.by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition)
        } else {
            cx.topic(&image, &by_name(name), Operation::Write)
        };
        let error = |index: i32| match found {
            Ok(topic) if topic.partition(index).is_some() => None,
            Ok(_) => Some(ErrorCode::UnknownTopicOrPartition),
            Err(code) => Some(code),
        };
        (name.clone(), partitions.keys().map(|index| (*index, error(*index))).collect())
    });
    checked.collect()
}

/// `code` returns the error code of a partition.
fn results<T>(
    requested: MergedTopics<TopicName, T>,
    code: impl Fn(&TopicName, i32, T) -> i16,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = requested.into_iter().map(|(topic, partitions)| {
        let partition = |(index, with): (i32, T)| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index)
                .with_partition_error_code(code(&topic, index, with))
        };
        let results = partitions.into_iter().map(partition).collect();
        AddPartitionsToTxnTopicResult::default().with_name(topic).with_results_by_partition(results)
    });
    topics.collect()
}

impl Api for AddOffsetsToTxnRequest {
    async fn handle(self, cx: Context) -> Handled<AddOffsetsToTxnResponse> {
        Ok(ApiReply::of(async move {
            let may_read = |_| cx.authorize(Operation::Read, Resource::Group(&self.group_id));
            let right = match authorize(&cx, &self.transactional_id).and_then(may_read) {
                Ok(right) => right,
                Err(code) => return Self::refuse(code),
            };
            if self.group_id.is_empty() {
                return Self::refuse(ErrorCode::InvalidGroupId);
            }
            auto_create::internal(&cx, OFFSETS_TOPIC).await;
            loaded(&cx, &self.transactional_id).await;
            let producer = ProducerIdAndEpoch { id: self.producer_id.0, epoch: self.producer_epoch };
            let partition = cx.node.services.groups.partition_of(&self.group_id);
            let partitions = BTreeSet::from_iter([(OFFSETS_TOPIC.to_owned(), partition)]);
            let action = TransactionAction::Add { producer, partitions };
            match ask(&cx, right, &self.transactional_id, action).await {
                TransactionOutcome::Refused(code) => Self::refuse(fenced(code, cx.version() >= FENCED_SINCE)),
                _ => AddOffsetsToTxnResponse::default(),
            }
        })
        .await)
    }

    fn refuse(code: ErrorCode) -> AddOffsetsToTxnResponse {
        AddOffsetsToTxnResponse::default().with_error_code(code.code())
    }
}

impl Api for EndTxnRequest {
    async fn handle(self, cx: Context) -> Handled<EndTxnResponse> {
        Ok(ApiReply::unless_replaced(async move {
            let version = cx.version();
            loaded(&cx, &self.transactional_id).await;
            Some(match end(&cx, &self).await {
                Ok(producer) if version >= END_BUMPS_EPOCH_SINCE => EndTxnResponse::default()
                    .with_producer_id(ProducerId(producer.id))
                    .with_producer_epoch(producer.epoch),
                Ok(_) => EndTxnResponse::default(),
                Err(REPLACED_CONNECTION) => return None,
                Err(code) => Self::refuse(fenced(code, version >= FENCED_SINCE)),
            })
        })
        .await)
    }

    fn refuse(code: ErrorCode) -> EndTxnResponse {
        EndTxnResponse::default().with_error_code(code.code())
    }
}

async fn end(cx: &Context, request: &EndTxnRequest) -> Result<ProducerIdAndEpoch, ErrorCode> {
    let right = authorize(cx, &request.transactional_id)?;
    let mut fresh_id = None;
    loop {
        let action = TransactionAction::End {
            producer: ProducerIdAndEpoch { id: request.producer_id.0, epoch: request.producer_epoch },
            committed: request.committed,
            bumps_epoch: cx.version() >= END_BUMPS_EPOCH_SINCE,
            fresh_id,
        };
        match ask(cx, right, &request.transactional_id, action).await {
            TransactionOutcome::Producer(producer) => return Ok(producer),
            TransactionOutcome::Exhausted if fresh_id.is_none() => {
                fresh_id = Some(cx.node.producer_ids.next(cx.node.id, &cx.node.metadata).await?);
            }
            TransactionOutcome::Refused(code) => return Err(code),
            _ => return Err(ErrorCode::UnknownServerError),
        }
    }
}
