//! The coordinator of a transactional id, on this broker or another one.

use crate::services::Services;
use common::types::{BrokerId, ErrorCode, ProducerIdAndEpoch};
use coordinator::transaction::command::{TransactionAction, TransactionOutcome, TransactionRequest};
use coordinator::transaction::record::NamedPartition;
use host::leader_calls;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ProducerId, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::controller::TRANSACTIONS_TOPIC;
use peer::{LeaderCallError, LeaderRoute};
use std::collections::BTreeSet;
use std::time::Duration;

/// The version of AddPartitionsToTxn between brokers.
const ADD_VERSION: i16 = 5;
/// How long a broker waits for a coordinator. It must replicate a record first.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

pub fn coordinator_of(image: &MetadataImage, id: &str) -> Option<BrokerId> {
    image.topics.coordinator_of(TRANSACTIONS_TOPIC, id)
}

/// Asks the coordinator whether a partition belongs to the producer's transaction, or adds it.
pub async fn include(
    services: &Services,
    id: &str,
    producer: ProducerIdAndEpoch,
    partition: NamedPartition,
    adds: bool,
) -> Result<(), ErrorCode> {
    let route = services.leaders.route(|image| coordinator_of(image, id));
    if let LeaderRoute::Remote(coordinator) = route.ok_or(ErrorCode::CoordinatorNotAvailable)? {
        let request = request(id, producer, &partition, !adds);
        return match leader_calls::send(&coordinator, &request, ADD_VERSION, RESPONSE_TIMEOUT).await {
            Ok(response) => response_code(response).map_or(Ok(()), Err),
            Err(LeaderCallError::Malformed(_)) => Err(ErrorCode::UnknownServerError),
            Err(_) => Err(ErrorCode::CoordinatorNotAvailable),
        };
    }
    let partitions = BTreeSet::from_iter([partition]);
    let action = if adds {
        TransactionAction::Add { producer, partitions }
    } else {
        TransactionAction::Verify { producer, partitions }
    };
    let request = TransactionRequest { id: id.to_owned(), action, connected_at: None };
    match services.transactions.request(request).await {
        TransactionOutcome::Refused(code) => Err(code),
        TransactionOutcome::Missing(missing) if !missing.is_empty() => Err(ErrorCode::TransactionAbortable),
        _ => Ok(()),
    }
}

fn request(
    id: &str,
    producer: ProducerIdAndEpoch,
    (topic, partition): &NamedPartition,
    verify_only: bool,
) -> AddPartitionsToTxnRequest {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let topic =
        AddPartitionsToTxnTopic::default().with_name(text(topic).into()).with_partitions(vec![*partition]);
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(TransactionalId(text(id)))
        .with_producer_id(ProducerId(producer.id))
        .with_producer_epoch(producer.epoch)
        .with_verify_only(verify_only)
        .with_topics(vec![topic]);
    AddPartitionsToTxnRequest::default().with_transactions(vec![transaction])
}

/// The error in the response for one partition, if any.
fn response_code(response: AddPartitionsToTxnResponse) -> Option<ErrorCode> {
    let topics =
        response.results_by_transaction.into_iter().flat_map(|transaction| transaction.topic_results);
    let mut codes =
        topics.flat_map(|topic| topic.results_by_partition).map(|partition| partition.partition_error_code);
    ErrorCode::from_code(response.error_code).or_else(|| codes.find_map(ErrorCode::from_code))
}
