//! Keeps a transaction atomic across a power failure if one of its topics has `flush.messages=1`.
//!
//! Each step of such a transaction is synced on all in-sync replicas before the next one begins:
//!
//! ```text
//!   registration ─► records and offsets ─► decision ─► markers ─► the coordinator forgets the transaction
//! ```
//! A power failure before the decision can lose offsets, and records of other topics. A producer that outlives it must
//! abort: see [`coordinator::transaction::continuity`]. Other transactions cause no fsync.

use super::transaction_calls::TransactionCall;
use crate::services::Services;
use common::types::{BrokerId, ErrorCode, Offset, ProducerIdAndEpoch, TopicPartition};
use config::TopicSetting;
use coordinator::transaction::command::{TransactionAction, TransactionOutcome, TransactionRequest};
use coordinator::transaction::record::NamedPartition;
use futures_util::future::try_join_all;
use metadata::MetadataImage;
use metadata::controller::TRANSACTIONS_TOPIC;
use metadata::image::{ConfigResource, PartitionImage};
use std::collections::BTreeSet;

/// Sends a request to the coordinator on this broker, with the syncs that its transaction needs.
pub async fn request(services: &Services, request: TransactionRequest) -> TransactionOutcome {
    try_request(services, request).await.unwrap_or_else(TransactionOutcome::Refused)
}

async fn try_request(
    services: &Services,
    request: TransactionRequest,
) -> Result<TransactionOutcome, ErrorCode> {
    let coordinator = &services.transactions;
    let durable_partitions = coordinator.peek(&request.id, |record| {
        is_durable(services, &record.partitions).then(|| record.partitions.clone())
    })?;
    let needs_sync = match (&request.action, &durable_partitions) {
        (TransactionAction::End { committed: true, producer, bumps_epoch, .. }, Some(partitions)) => {
            sync_all(services, partitions).await?;
            if let Some(topic) = topic_in_doubt(services, &request.id, *producer)? {
                tracing::warn!(
                    id = request.id,
                    topic,
                    "refusing to commit a transaction: a machine crash or an unclean election may have lost part of it; the producer must abort and retry"
                );
                // Clients from before KIP-890 abort after UNKNOWN_PRODUCER_ID.
                return Err(if *bumps_epoch {
                    ErrorCode::TransactionAbortable
                } else {
                    ErrorCode::UnknownProducerId
                });
            }
            true
        }
        (TransactionAction::Add { partitions, .. } | TransactionAction::Verify { partitions, .. }, None) => {
            is_durable(services, partitions)
        }
        (_, partitions) => partitions.is_some(),
    };
    let partition = coordinator.partition_of(&request.id);
    let outcome = coordinator.request(request).await;
    if needs_sync && !matches!(outcome, TransactionOutcome::Refused(_)) {
        sync_state(services, partition).await?;
    }
    Ok(outcome)
}

/// A topic that may have lost part of the producer's open transaction. Call it after the sync, which ensures that this
/// broker knows the elections of the present leaders.
fn topic_in_doubt(
    services: &Services,
    id: &str,
    producer: ProducerIdAndEpoch,
) -> Result<Option<String>, ErrorCode> {
    let image = services.broker.metadata.image();
    services.transactions.peek(id, |record| {
        let unsynced = record.topics_in_doubt(&image).find(|topic| !syncs_appends(services, &image, topic));
        unsynced.filter(|_| record.producer == producer).map(str::to_owned)
    })
}

/// Whether a transaction with these partitions must survive a power failure.
pub fn is_durable(services: &Services, partitions: &BTreeSet<NamedPartition>) -> bool {
    let (image, mut previous) = (services.broker.metadata.image(), None);
    let mut topics = partitions.iter().map(|(topic, _)| topic);
    topics.any(|topic| previous.replace(topic) != Some(topic) && syncs_appends(services, &image, topic))
}

/// Whether the topic has `flush.messages=1`. Resolving all its settings would take too long for each request.
fn syncs_appends(services: &Services, image: &MetadataImage, topic: &str) -> bool {
    let own =
        TopicSetting::FLUSH_MESSAGES.own(image.configs.of(&ConfigResource::topic(topic)).map(|own| &**own));
    let of_brokers = || image.configs.get(&ConfigResource::all_brokers(), "log.flush.interval.messages");
    own.or_else(|| of_brokers()?.trim().parse().ok()).unwrap_or(services.static_flush_messages) == 1
}

/// Syncs a partition of `__transaction_state`.
pub(crate) async fn sync_state(services: &Services, partition: i32) -> Result<(), ErrorCode> {
    sync_all(services, &BTreeSet::from_iter([(TRANSACTIONS_TOPIC.to_owned(), partition)])).await
}

/// Makes all acknowledged records of the partitions durable. Clients retry after the error.
pub async fn sync_all(services: &Services, partitions: &BTreeSet<NamedPartition>) -> Result<(), ErrorCode> {
    let image = services.broker.metadata.image();
    let unsynced = partitions.iter().filter(|(topic, _)| !syncs_appends(services, &image, topic));
    let existing = unsynced.filter_map(|(topic, partition)| {
        let topic = image.topics.by_name(topic)?;
        Some((TopicPartition { topic: topic.id, partition: *partition }, topic.partition(*partition)?))
    });
    let syncs: Vec<_> = existing.map(|(at, partition)| sync(services, at, partition)).collect();
    try_join_all(syncs).await.map(drop).map_err(|code| {
        tracing::debug!(%code, "failed to sync a partition of a transaction");
        ErrorCode::CoordinatorNotAvailable
    })
}

async fn sync(services: &Services, at: TopicPartition, partition: &PartitionImage) -> Result<(), ErrorCode> {
    let leader = partition.leader.ok_or(ErrorCode::LeaderNotAvailable)?;
    let leads =
        |image: &MetadataImage| image.topics.partition(at).is_some_and(|it| it.leader == Some(leader));
    let call = TransactionCall::CommittedEnd(at, partition.leader_epoch);
    let (end, isr): (Offset, Vec<BrokerId>) = services.transaction_calls.send(call, leader, leads).await?;
    let syncs = isr.into_iter().map(|member| async move {
        let is_in_sync =
            |image: &MetadataImage| image.topics.partition(at).is_some_and(|it| it.isr.contains(&member));
        services.transaction_calls.send::<()>(TransactionCall::Sync(at, end), member, is_in_sync).await
    });
    try_join_all(syncs).await.map(drop)
}
