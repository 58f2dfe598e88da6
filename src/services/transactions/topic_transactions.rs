//! Aborts the open transactions of topics whose records are about to be replaced.

use super::hanging_transactions::coordinators;
use super::transaction_calls::{TransactionCall, TransactionCalls};
use common::types::{ErrorCode, LeaderEpoch};
use coordinator::transaction::command::ListTransactions;
use coordinator::transaction::coordinator::TransactionCoordinator;
use coordinator::transaction::record::TransactionStatus;
use metadata::controller::TRANSACTIONS_TOPIC;
use std::collections::BTreeSet;

/// Returns once the coordinators have stored the aborts, so that no commit can succeed. The markers follow.
pub async fn abort(calls: &TransactionCalls, topics: &BTreeSet<String>) -> Result<(), ErrorCode> {
    let image = calls.broker.metadata.image();
    if image.topics.by_name(TRANSACTIONS_TOPIC).is_none() {
        return Ok(());
    }
    for (broker, partitions) in coordinators(&image)? {
        let call = TransactionCall::AbortInTopics { partitions, topics: topics.clone() };
        calls.send::<()>(call, broker, |_| true).await?;
    }
    Ok(())
}

/// Fails unless this broker has loaded each of the `__transaction_state` partitions in the given leader epoch.
pub(super) async fn abort_here(
    transactions: &TransactionCoordinator,
    partitions: &[(i32, LeaderEpoch)],
    topics: &BTreeSet<String>,
) -> Result<(), ErrorCode> {
    if !partitions.iter().all(|(partition, epoch)| transactions.coordinates(*partition, *epoch)) {
        return Err(ErrorCode::NotCoordinator);
    }
    let open = ListTransactions { statuses: [TransactionStatus::Ongoing].into(), ..Default::default() };
    for id in transactions.list(open).await?.into_iter().map(|listed| listed.id) {
        let Some(record) = transactions.describe(id.clone()).await? else { continue };
        if record.status == TransactionStatus::Ongoing
            && let Some((topic, _)) = record.partitions.iter().find(|(topic, _)| topics.contains(topic))
        {
            tracing::info!(id, topic, "aborting a transaction: one of its topics begins to follow a mirror");
            transactions.fence(id, record.producer).await?;
        }
    }
    Ok(())
}
