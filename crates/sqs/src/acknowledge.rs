//! DeleteMessage, ChangeMessageVisibility, and their batches.

use crate::call::{SqsCall, can_pass};
use crate::caller::{check_partition, offline};
use crate::error::{SqsCode, SqsResult};
use crate::queue::{SqsQueue, grouped, leader_of};
use crate::receipt;
use crate::request::{SqsParameters, required, within};
use client::ClientError;
use common::types::ErrorCode;
use futures_util::future::join_all;
use transport::wire::leases::{LeaseAction, LeaseChange, LeaseReceipt, LeaseRequest, MAX_DURATION_MS};

const NO_MESSAGE: &str = "the queue has no message for this receipt";

type Change = (LeaseReceipt, LeaseChange);

pub fn deletion<E>(_: &SqsParameters<E>) -> SqsResult<LeaseChange> {
    Ok(LeaseChange::Accept)
}

pub fn visibility<E>(entry: &SqsParameters<E>) -> SqsResult<LeaseChange> {
    let seconds = within("VisibilityTimeout", entry.visibility_timeout, 0..=MAX_DURATION_MS / 1000)?;
    let seconds =
        seconds.ok_or_else(|| SqsCode::MissingParameter.because("VisibilityTimeout is required"))?;
    Ok(LeaseChange::EndIn(seconds * 1000))
}

/// Returns the outcome of each entry. A deletion succeeds only once the share coordinator has stored it.
pub async fn apply<E: Sync>(
    call: &SqsCall<'_>,
    queue: &SqsQueue,
    entries: &[SqsParameters<E>],
    change_of: fn(&SqsParameters<E>) -> SqsResult<LeaseChange>,
) -> Vec<SqsResult<()>> {
    let (mut outcomes, mut valid) = (vec![], vec![]);
    for (nth, entry) in entries.iter().enumerate() {
        let handle = required("ReceiptHandle", &entry.receipt_handle);
        let receipt = handle.and_then(|handle| receipt::decode(queue.topic.id, &queue.group, handle));
        let receipt = async { known(call, queue, receipt?).await }.await;
        let change = receipt.and_then(|receipt| Ok((receipt, change_of(entry)?)));
        outcomes.push(change.map(|change| valid.push((change.0.partition, (nth, change)))));
    }
    let (mut positions, mut requests) = (vec![], vec![]);
    for (partition, numbered) in grouped(valid) {
        let (numbers, changes): (Vec<_>, Vec<_>) = numbered.into_iter().unzip();
        positions.extend(numbers);
        requests.push(apply_in(call, queue, partition, changes));
    }
    let applied = join_all(requests).await;
    positions
        .into_iter()
        .zip(applied.into_iter().flatten())
        .for_each(|(nth, outcome)| outcomes[nth] = outcome);
    outcomes
}

/// Refuses a receipt whose partition or leader epoch has never existed, instead of waiting for its leader.
async fn known(call: &SqsCall<'_>, queue: &SqsQueue, receipt: LeaseReceipt) -> SqsResult<LeaseReceipt> {
    let is_in = |queue: &SqsQueue| {
        queue.topic.partition(receipt.partition).is_some_and(|it| receipt.epoch <= it.leader_epoch.0)
    };
    if is_in(queue) {
        return Ok(receipt);
    }
    call.catch_up().await?;
    is_in(&queue.renewed_with_group(&call.image())?)
        .then_some(receipt)
        .ok_or_else(|| SqsCode::ReceiptHandleIsInvalid.because(NO_MESSAGE))
}

pub(crate) async fn apply_in(
    call: &SqsCall<'_>,
    queue: &SqsQueue,
    partition: i32,
    changes: Vec<Change>,
) -> Vec<SqsResult<()>> {
    loop {
        let error = match attempt(call, queue, partition, &changes).await {
            Ok(outcomes) => return outcomes,
            Err(error) => error,
        };
        if let Err(error) = Box::pin(call.prepare_retry(queue, error)).await {
            return vec![Err(error); changes.len()];
        }
    }
}

async fn attempt(
    call: &SqsCall<'_>,
    queue: &SqsQueue,
    partition: i32,
    changes: &[Change],
) -> Result<Vec<SqsResult<()>>, ClientError> {
    let topic = &queue.topic;
    let leader = call.image().topics.by_id(topic.id).and_then(|topic| leader_of(topic, partition));
    let action = LeaseAction::Change(changes.to_vec());
    let request =
        LeaseRequest { group: queue.group.clone(), topic: topic.id, partitions: vec![partition], action };
    let (response, _) = call.caller.lease(leader.ok_or_else(|| offline(topic))?, &request).await?;
    let outcome = |(nth, (_, change)): (usize, &Change)| {
        let code = response.errors.get(nth).copied().unwrap_or(ErrorCode::UnknownServerError.code());
        let Err(error) = check_partition(topic, partition, code, None) else { return Ok(Ok(())) };
        Ok(Err(match (error.code(), change) {
            (Some(ErrorCode::InvalidRecordState), LeaseChange::EndIn(_)) => SqsCode::MessageNotInflight.because(
                "this receipt no longer hides the message: it was deleted, its visibility timeout has ended, or its \
                 partition's leader has failed",
            ),
            (Some(ErrorCode::InvalidRecordState), LeaseChange::Accept) => SqsCode::ReceiptHandleIsInvalid.because(
                "the receipt has expired: another worker has this message of an ordered queue",
            ),
            (Some(ErrorCode::OffsetOutOfRange), _) => SqsCode::ReceiptHandleIsInvalid.because(NO_MESSAGE),
            _ if can_pass(&error) => return Err(error),
            _ => error.into(),
        }))
    };
    changes.iter().enumerate().map(outcome).collect()
}
