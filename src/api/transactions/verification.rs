//! Before the first batch of a transaction, the partition's leader asks the coordinator for it (KIP-890).

use crate::api::context::BrokerContext;
use crate::services::transactions::hanging_transactions::abort_older;
use crate::services::transactions::transaction_client::include;
use common::types::{ErrorCode, ProducerIdAndEpoch};
use coordinator::transaction::record::NamedPartition;
use replication::partition::replica::{Replica, VerificationGuard};

/// A transactional batch, and how the client's version of the request behaves.
pub struct Verification<'a> {
    pub id: &'a str,
    pub producer: ProducerIdAndEpoch,
    /// The first sequence of the batch, or -1.
    pub sequence: i32,
    /// The leader adds the partition to the transaction. Older clients have done it themselves.
    pub adds: bool,
    /// The client knows TRANSACTION_ABORTABLE.
    pub knows_abortable: bool,
}

/// Returns the guard for the first batch of a transaction, or `None` if its transaction is open in this partition.
pub async fn verify(
    node: &BrokerContext,
    replica: &Replica,
    batch: Verification<'_>,
) -> Result<Option<VerificationGuard>, ErrorCode> {
    // Under KIP-890, each transaction begins with sequence 0. After a loss of its first records, the rest is refused.
    let lowest_sequence = if batch.adds { 0 } else { batch.sequence };
    let Some(guard) = replica.begin_verification(batch.producer, lowest_sequence)? else { return Ok(None) };
    let partition: NamedPartition = (replica.topic().to_string(), replica.id().partition);
    let included = include(&node.services, batch.id, batch.producer, partition, batch.adds).await;
    included.map_err(|code| match code {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if !batch.knows_abortable => ErrorCode::InvalidTxnState,
        code => code,
    })?;
    abort_older(&node.services, replica, batch.producer)
        .await
        .map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    Ok(Some(guard))
}
