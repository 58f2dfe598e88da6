//! Serves a group of requests for one partition: their batches are appended with one write.
//!
//! [`transport::wire::produce_group`] defines which requests form a group. They fit into the receive buffer, so that
//! none is so large that its batch must be validated on another thread.

use super::{
    TopicOutcome, acks_of, charge, check_codec, find_replica, find_topic, note_refusal, reply, request_id,
    verified,
};
use crate::api::context::Context;
use crate::api::routes::decode;
use crate::services::schemas::needs_schemas;
use bytes::Bytes;
use common::types::ErrorCode;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TransactionalId};
use replication::partition::replica::{Acks, AppendOutcome, AppendRejected};
use std::slice;
use transport::wire::{Outgoing, RequestFrame};

/// A request of the group.
struct Member {
    cx: Context,
    acks: Result<Option<Acks>, ErrorCode>,
    transactional_id: Option<TransactionalId>,
    timeout_ms: i32,
    /// Without its partition.
    topic: TopicProduceData,
    partition: PartitionProduceData,
}

/// Serves the request with `body` and the `following` ones of its group.
pub async fn serve_group(cx: Context, body: Bytes, following: Vec<RequestFrame>) -> Outgoing {
    let mut group = Vec::with_capacity(1 + following.len());
    let mut closing = None;
    let bodies = following.into_iter().map(|frame| (frame.header, frame.body));
    for (header, body) in std::iter::once((cx.header.clone(), body)).chain(bodies) {
        match Member::decode(Context { header, ..cx.clone() }, body) {
            Ok(member) => group.push(member),
            // The requests before it are served.
            Err(malformed) => {
                closing = Some(malformed);
                break;
            }
        }
    }
    let outcomes = append(&group).await;
    let mut outgoing = Vec::with_capacity(1 + group.len());
    for (member, outcome) in group.into_iter().zip(outcomes) {
        let Member { cx, acks, timeout_ms, topic, partition, .. } = member;
        let envelope = cx.envelope();
        let timer = cx.timer;
        let partitions = vec![(partition.index, outcome)];
        let topics = vec![TopicOutcome { name: topic.name, id: topic.topic_id, partitions }];
        outgoing.push(reply(cx, topics, acks, timeout_ms).await.outgoing(envelope, timer));
    }
    outgoing.extend(closing);
    Outgoing::Group(outgoing)
}

/// Appends the records of all members. Returns an outcome for each.
async fn append(group: &[Member]) -> Vec<Result<AppendOutcome, AppendRejected>> {
    let Some(Member { cx, topic, partition, .. }) = group.first() else { return vec![] };
    let now = cx.now();
    let found = find_topic(cx, &cx.image(), topic, slice::from_ref(partition), now).await;
    // Equal for all members that are not refused.
    let acks = group.iter().find_map(|member| member.acks.ok()).flatten();
    let records = group.iter().map(Member::records);
    let first = partition.records.as_deref().unwrap_or_default();
    let checked = async {
        let (replica, acks) = find_replica(cx, &found, partition.index, acks)?;
        let guard = match &group[0].transactional_id {
            Some(id) => Box::pin(verified(cx, &replica, id, first)).await?,
            None => None,
        };
        Ok((replica, acks, guard))
    };
    match checked.await {
        Ok((replica, acks, guard)) => {
            let now = replica.time_for_client(first, now, &cx.node.clock);
            let append = || replica.append_group(records.clone().collect(), request_id(cx), guard, acks, now);
            let outcomes = append();
            charge(cx, &replica, group.iter().flat_map(|it| &it.partition.records).map(Bytes::len).sum());
            if !needs_schemas(&outcomes[0]) {
                return outcomes;
            }
            cx.node.services.schemas.update_accepted(&replica).await;
            append()
        }
        Err(code) => {
            let refuse = |records: Result<Bytes, AppendRejected>| {
                note_refusal(cx, &found, partition.index, &records?, code);
                Err(code.into())
            };
            records.map(refuse).collect()
        }
    }
}

impl Member {
    fn decode(cx: Context, body: Bytes) -> Result<Member, Outgoing> {
        let mut request: ProduceRequest = decode(&cx, body)?;
        let acks = acks_of(&cx, &request, &cx.image());
        let timeout_ms = request.timeout_ms;
        let transactional_id = request.transactional_id.take();
        let only = request.topic_data.pop().and_then(|mut topic| Some((topic.partition_data.pop()?, topic)));
        let (partition, topic) =
            only.ok_or(Outgoing::Close("a grouped Produce request contains no partition"))?;
        Ok(Member { cx, acks, transactional_id, timeout_ms, topic, partition })
    }

    /// The records, or the reason why they are refused.
    fn records(&self) -> Result<Bytes, AppendRejected> {
        self.acks?;
        let records = self.partition.records.clone().unwrap_or_default();
        check_codec(&self.cx, &records)?;
        Ok(records)
    }
}
