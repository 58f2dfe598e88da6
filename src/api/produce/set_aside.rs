//! The audit event of `drave topic set-aside`, which discards or resends a record by producing its cancellation.

use super::partition::append;
use super::{SharedFields, first_header};
use crate::api::audit::private_change;
use crate::api::authorizer::Resource;
use crate::api::context::Context;
use crate::api::local_topic::LocalTopic;
use bytes::Bytes;
use common::audit::AuditOutcome;
use common::types::{ErrorCode, Offset};
use kafka_protocol::messages::produce_request::PartitionProduceData;
use replication::partition::replica::{AppendOutcome, AppendRejected, UnsentAppends};
use schedule::SetAsideRecord;
use serde_json::json;
use std::time::Duration;
use storage::batch::{batches, records};
use tokio::time::timeout;

/// The most that a batch is decompressed for the event, in bytes. Only a resent record can be larger.
const MAX_READ_BYTES: usize = 2 << 20;

/// Also waits for the replicas, so that the event has the outcome that the client gets.
pub(super) async fn append_audited(
    cx: &Context,
    topic: &Result<LocalTopic, ErrorCode>,
    partition: &PartitionProduceData,
    (shared, limit): (SharedFields<'_>, Duration),
    unsent: &mut UnsentAppends,
) -> Result<AppendOutcome, AppendRejected> {
    let batch = partition.records.clone().unwrap_or_default();
    let change = topic.as_ref().ok().map(|topic| {
        let is_resent = first_header(&batch).is_some_and(|header| header.last_offset_delta > 0);
        let action = if is_resent { "resend" } else { "discard" };
        let details = json!({ "action": action, "partition": partition.index, "offset": offset_in(&batch) });
        private_change(cx, "SetAside", Resource::Topic(&topic.image.name).to_string(), details).begin()
    });
    let mut outcomes = append(cx, (topic, partition.index), [batch].into(), shared, unsent).await;
    let mut outcome = outcomes.pop().unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()));
    unsent.send();
    if let Ok(appended) = &mut outcome
        && let Some(pending) = appended.pending.take()
        && let Err(code) = timeout(limit, pending).await.unwrap_or_else(|_| Err(appended.timed_out()))
    {
        outcome = Err(code.into());
    }
    if let Some(change) = change {
        change.finish(&AuditOutcome::of_result(&outcome.as_ref().map_err(|rejected| rejected.code)));
    }
    outcome
}

/// The original offset of the record that the batch cancels.
fn offset_in(batch: &Bytes) -> Option<Offset> {
    let records = records(&batches(batch).next()?.ok()?, MAX_READ_BYTES).ok()?;
    let first = records.iter().next()?.ok()?;
    Some(SetAsideRecord::place_in_key(first.key?)?.offset)
}
