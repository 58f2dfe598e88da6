//! Takes a client's batches to their replica. Every Produce request passes through [`ClientAppend`], whether it is
//! decoded in full or by the fast decoder, alone or in a group. Only a deduplicated batch has its own way.

use super::{SharedFields, first_header, sending_before_wait};
use crate::api::authorizer::Resource;
use crate::api::context::Context;
use crate::api::local_topic::LocalTopic;
use crate::api::transactions::{Verification, verify};
use crate::services::leaders::producer_append::{self, is_expensive, needs_schemas};
use crate::services::queues::fifo;
use common::types::{ErrorCode, Now, ProducerIdAndEpoch, TopicPartition};
use kafka_protocol::messages::TransactionalId;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use metadata::change::Operation;
use metadata::image::ConfigResource;
use replication::partition::replica::{
    Acks, AllowedRecipients, AppendOutcome, AppendRejected, AppendResults, ProduceRequestId, ProducerAppend,
    ProducerBatches, Replica, UnsentAppends, VerificationGuard,
};
use std::sync::Arc;
use storage::batch::BatchHeader;
use storage::compress::Codec;
use storage::disk::WritePriority;

/// First version with TRANSACTION_ABORTABLE (KIP-890).
const ABORTABLE_SINCE: i16 = 11;
/// First version in which the partition leader adds the partition to the transaction (KIP-890).
const ADDS_PARTITION_SINCE: i16 = 12;
/// First version that may contain zstd (KIP-110): clients with older versions could not read it back.
const ZSTD_SINCE: i16 = 7;

/// The batches of a client that may write to a replica of this broker.
pub(super) struct ClientAppend<'a> {
    cx: &'a Context,
    replica: &'a Arc<Replica>,
    append: ProducerAppend,
    now: Now,
}

impl<'a> ClientAppend<'a> {
    /// `batches` is not empty.
    pub fn new(
        cx: &'a Context,
        replica: &'a Arc<Replica>,
        batches: ProducerBatches,
        acks: Acks,
        guard: Option<VerificationGuard>,
        now: Now,
    ) -> ClientAppend<'a> {
        let now = replica.time_for_client(&batches[0], now, &cx.node.clock);
        let recipients = allowed_recipients(cx, replica);
        ClientAppend {
            cx,
            replica,
            append: ProducerAppend { batches, acks, request: request_id(cx), guard, recipients },
            now,
        }
    }

    /// `None` if the append has to wait. Nothing is appended then.
    pub fn run_at_once(self) -> Option<AppendResults> {
        if is_expensive(self.replica, &self.append) {
            return None;
        }
        let results = self.replica.append_batches(&self.append, self.now, &mut UnsentAppends::default());
        (!needs_schemas(&results)).then(|| self.held_in_doubt(self.charged(results)))
    }

    async fn run(self, unsent: &mut UnsentAppends) -> AppendResults {
        let schemas = &self.cx.node.services.schemas;
        let results = producer_append::append(schemas, self.replica, &self.append, self.now, unsent).await;
        self.held_in_doubt(self.charged(results))
    }

    /// Reads the clock again, because the process may have paused during the append.
    fn held_in_doubt(&self, mut results: AppendResults) -> AppendResults {
        if self.append.acks == Acks::Leader {
            self.replica.hold_in_doubt(&mut results, self.cx.node.clock.mono());
        }
        results
    }

    /// If the disk is saturated, the connection may have to wait for its turn before its next request. The connection
    /// of another broker does not, if it also carries transaction markers or the state of share groups.
    fn charged(&self, results: AppendResults) -> AppendResults {
        if !self.cx.peer.pace.is_exempt() {
            let bytes = self.append.batches.iter().map(|batch| batch.len()).sum();
            self.replica.charge(&self.cx.peer.disk_share, WritePriority::Producer, bytes);
        }
        results
    }
}

/// Appends batches to a partition, or refuses them all. The first batch stands for the others in the checks of the
/// codec and of the transaction.
pub(super) async fn append(
    cx: &Context,
    (topic, partition): (&Result<LocalTopic, ErrorCode>, i32),
    batches: ProducerBatches,
    shared: SharedFields<'_>,
    unsent: &mut UnsentAppends,
) -> AppendResults {
    let code = match check_request(cx, (topic, partition), &batches[0], shared, unsent).await {
        Ok((replica, acks, guard)) => {
            return ClientAppend::new(cx, &replica, batches, acks, guard, shared.now).run(unsent).await;
        }
        Err(code) => code,
    };
    let at = topic.as_ref().ok().map(|topic| TopicPartition { topic: topic.image.id, partition });
    let (refused, now) = (cx.node.replicas.refused_batches(), cx.now().mono);
    batches.iter().for_each(|batch| refused.note_refusal(at, batch, request_id(cx), code, now));
    batches.iter().map(|_| Err(code.into())).collect()
}

/// Appends the records that a FIFO queue does not have yet.
pub(super) async fn append_deduplicated(
    cx: &Context,
    topic: &Result<LocalTopic, ErrorCode>,
    partition: &PartitionProduceData,
    shared: SharedFields<'_>,
    unsent: &mut UnsentAppends,
) -> Result<AppendOutcome, AppendRejected> {
    let batch = partition.records.clone().unwrap_or_default();
    let (replica, ..) = check_request(cx, (topic, partition.index), &batch, shared, unsent).await?;
    allowed_recipients(cx, &replica).iter().try_for_each(|allowed| allowed.check(&batch))?;
    // The append may have to wait for the ids.
    unsent.send();
    let outcome = fifo::append_deduplicated(&cx.node.services, &replica, &batch).await;
    if !cx.peer.pace.is_exempt() {
        replica.charge(&cx.peer.disk_share, WritePriority::Producer, batch.len());
    }
    outcome
}

/// The checks that depend on the request or on another broker. The replica makes all others.
async fn check_request(
    cx: &Context,
    (topic, partition): (&Result<LocalTopic, ErrorCode>, i32),
    batch: &[u8],
    shared: SharedFields<'_>,
    unsent: &mut UnsentAppends,
) -> Result<(Arc<Replica>, Acks, Option<VerificationGuard>), ErrorCode> {
    let acks = shared.acks?;
    let topic = topic.as_ref().map_err(|code| *code)?;
    topic.image.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let acks = acks.ok_or(ErrorCode::InvalidRequiredAcks)?;
    let replica = topic.replica(cx, partition)?;
    check_codec(cx, batch)?;
    let guard = match shared.id {
        // Boxed, because other requests need no memory for it.
        Some(id) => sending_before_wait(unsent, Box::pin(verified(cx, &replica, id, batch)).as_mut()).await?,
        None => None,
    };
    Ok((replica, acks, guard))
}

/// Addressing a group takes the same permission as in SQS. A schedule delivers even to a group that has gone meanwhile.
fn allowed_recipients(cx: &Context, replica: &Replica) -> Option<Box<AllowedRecipients>> {
    if !replica.queue().may_have_recipients() || super::is_broker(cx) {
        return None;
    }
    let image = cx.node.metadata.peek();
    let own = image.configs.of(&ConfigResource::topic(&**replica.topic()))?;
    let queue = config::schedule_target(own).unwrap_or(replica.topic());
    image.configs.queue_groups(queue).next()?;
    let groups = image
        .configs
        .queue_groups(queue)
        .filter(|it| cx.may(&image, Operation::Describe, Resource::Group(it)));
    Some(Box::new(AllowedRecipients { queue: queue.to_owned(), groups: groups.map(str::to_owned).collect() }))
}

fn request_id(cx: &Context) -> ProduceRequestId {
    ProduceRequestId { connection: cx.peer.id, correlation_id: cx.header.correlation_id }
}

/// Verifies the transaction of a batch, if it is the transaction's first one in this partition.
async fn verified(
    cx: &Context,
    replica: &Replica,
    id: &TransactionalId,
    records: &[u8],
) -> Result<Option<VerificationGuard>, ErrorCode> {
    let Some(header) = first_header(records).filter(|header| header.attributes.is_transactional()) else {
        return Ok(None);
    };
    let verification = Verification {
        id,
        producer: ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch },
        sequence: header.base_sequence,
        adds: cx.version() >= ADDS_PARTITION_SINCE,
        knows_abortable: cx.version() >= ABORTABLE_SINCE,
    };
    verify(&cx.node, replica, verification).await.map_err(|code| match code {
        ErrorCode::ConcurrentTransactions if cx.version() >= ADDS_PARTITION_SINCE => code,
        // Producers retry after this error. They know no other one for a coordinator that does not respond.
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
        code => code,
    })
}

pub(super) fn check_codec(cx: &Context, records: &[u8]) -> Result<(), ErrorCode> {
    let is_zstd = |header: BatchHeader| header.attributes.codec() == Some(Codec::Zstd);
    if cx.version() < ZSTD_SINCE && first_header(records).is_some_and(is_zstd) {
        Err(ErrorCode::UnsupportedCompressionType)
    } else {
        Ok(())
    }
}
