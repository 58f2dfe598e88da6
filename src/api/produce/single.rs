//! The fast decoder, for the usual request of a producer: one uncompressed batch, outside of transactions, for a
//! partition that this broker leads. Any other request, also one that is refused before the append or has to wait for
//! it, is left to the general decoder, which has the same result.

use super::partition::ClientAppend;
use super::{TOPIC_ID_SINCE, TopicOutcome, first_header};
use crate::api::ApiReply;
use crate::api::context::{Context, Envelope};
use crate::api::fetch::session::TopicKey;
use crate::api::reply::parked_frame;
use bytes::Bytes;
use common::types::{TopicPartition, Wall, millis};
use config::is_coordinator_topic;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use replication::partition::replica::{Acks, AppendOutcome, AppendRejected, ProducerBatches, Replica};
use std::sync::Arc;
use storage::compress::Codec;
use tokio::time::timeout;
use transport::wire::single_produce::{AppendedOffsets, SingleProduce};
use transport::wire::{Outgoing, RequestFrame};

/// Serves a request, and the following ones of its group. `None` if they are left to the general path. Nothing is
/// appended then.
pub(crate) fn serve_singles(cx: &Context, frame: &RequestFrame) -> Option<Outgoing> {
    let mut first = read(cx, &frame.body)?;
    // Except for their records, all requests of a group are equal.
    let mut batches = ProducerBatches::with_capacity(1 + frame.following.len());
    batches.push(std::mem::take(&mut first.records));
    for following in &frame.following {
        batches.push(read(cx, &following.body)?.records);
    }
    let acks = acks_of(&first)?;
    let replica = led_replica(cx, &first)?;
    let mut outcomes = ClientAppend::new(cx, &replica, batches, acks, None, cx.now()).run_at_once()?;
    if frame.following.is_empty() {
        return outcomes.pop().map(|outcome| outgoing(cx, cx.envelope(), first, &replica, outcome));
    }
    let frames = std::iter::once(frame).chain(&frame.following);
    let responses = frames.zip(outcomes).map(|(frame, outcome)| {
        let envelope = Envelope { correlation_id: frame.header.correlation_id, ..cx.envelope() };
        outgoing(cx, envelope, first.clone(), &replica, outcome)
    });
    Some(Outgoing::Group(responses.collect()))
}

/// `None` if the request does not have the usual form.
fn read(cx: &Context, body: &Bytes) -> Option<SingleProduce> {
    let request = SingleProduce::read(body, cx.version())?;
    let attributes = first_header(&request.records)?.attributes;
    let is_plain = attributes.codec() == Some(Codec::None) && !attributes.is_transactional();
    is_plain.then_some(request)
}

fn acks_of(request: &SingleProduce) -> Option<Acks> {
    Acks::from_wire(request.acks).filter(|acks| *acks != Acks::None)
}

/// Responds to a request, whose records were taken out, once they have the acknowledgement that it wants.
fn outgoing(
    cx: &Context,
    envelope: Envelope,
    request: SingleProduce,
    replica: &Replica,
    outcome: Result<AppendOutcome, AppendRejected>,
) -> Outgoing {
    let mut appended = match outcome {
        Ok(appended) => appended,
        Err(rejected) => {
            let response = super::respond(cx, failed(request, rejected));
            return ApiReply::Now(response).outgoing(envelope, cx.timer);
        }
    };
    let response = request.response(envelope.correlation_id, envelope.version, offsets(&appended));
    let Some(pending) = appended.pending.take() else {
        cx.timer.answered();
        return Outgoing::Now(response);
    };
    // The request's frame, which has the name of the topic and the records, must not stay in memory.
    let request = SingleProduce { topic: StrBytes::default(), ..request };
    let topic = replica.topic().clone();
    let cx = cx.clone().parked();
    let timer = cx.timer.park();
    Outgoing::Later(Box::pin(async move {
        let limit = millis(request.timeout_ms);
        let code = match timeout(limit, pending).await {
            Ok(Ok(())) => {
                timer.answered();
                return response;
            }
            Ok(Err(code)) => code,
            Err(_) => appended.timed_out(),
        };
        let request = SingleProduce { topic: StrBytes::from_string(topic.to_string()), ..request };
        parked_frame(envelope, timer, &super::respond(&cx, failed(request, code.into())))
    }))
}

fn failed(request: SingleProduce, rejected: AppendRejected) -> Vec<TopicOutcome> {
    let SingleProduce { topic, topic_id, partition, .. } = request;
    let partitions = vec![(partition, Err(rejected))];
    vec![TopicOutcome { name: TopicName(topic), id: topic_id, partitions }]
}

/// The replica of a partition that the client may write to, if this broker has taken the leadership that its newest
/// metadata assigns.
fn led_replica(cx: &Context, request: &SingleProduce) -> Option<Arc<Replica>> {
    let image = cx.node.metadata.peek();
    let key = if cx.version() >= TOPIC_ID_SINCE {
        TopicKey::Id(request.topic_id)
    } else {
        TopicKey::Name(TopicName(request.topic.clone()))
    };
    let topic = cx.permitted_topic(&image, &key, Operation::Write)?;
    let assigned = topic.partition(request.partition)?;
    if is_coordinator_topic(&topic.name) || assigned.leader != Some(cx.node.id) {
        return None;
    }
    let at = TopicPartition { topic: topic.id, partition: request.partition };
    let replica = cx.node.replicas.get(at).ok()?;
    let offsets = replica.published_offsets();
    (offsets.leads && offsets.leader_epoch >= assigned.leader_epoch).then_some(replica)
}

fn offsets(appended: &AppendOutcome) -> AppendedOffsets {
    AppendedOffsets {
        base_offset: appended.base_offset,
        log_append_time: appended.log_append_time.map_or(-1, Wall::unix_ms),
        log_start: appended.log_start,
    }
}
