//! Decodes a group of requests for one partition, whose batches are appended with one write.
//! [`transport::wire::produce_group`] defines which requests form a group.

use super::partition::{append, check_codec};
use super::{SharedFields, TopicOutcome, acks_of, find_topic, reply};
use crate::api::context::Context;
use crate::api::routes::decode;
use bytes::Bytes;
use common::types::ErrorCode;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TransactionalId};
use replication::partition::replica::{Acks, AppendOutcome, AppendRejected, UnsentAppends};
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
pub(crate) async fn serve_group(cx: Context, body: Bytes, following: Vec<RequestFrame>) -> Outgoing {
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
    let outcomes = append_all(&group).await;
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
async fn append_all(group: &[Member]) -> Vec<Result<AppendOutcome, AppendRejected>> {
    let Some(Member { cx, topic, partition, .. }) = group.first() else { return vec![] };
    let now = cx.now();
    let found = find_topic(cx, &cx.image(), topic, slice::from_ref(partition), now).await;
    let (mut outcomes, mut unsent) = (Vec::with_capacity(group.len()), UnsentAppends::default());
    for members in group.chunk_by(Member::is_checked_like) {
        let shared = SharedFields { acks: members[0].acks, id: members[0].transactional_id.as_ref(), now };
        let batches = members.iter().map(Member::batch).collect();
        outcomes.extend(append(cx, (&found, partition.index), batches, shared, &mut unsent).await);
    }
    outcomes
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

    fn batch(&self) -> Bytes {
        self.partition.records.clone().unwrap_or_default()
    }

    /// Whether both requests pass, or fail, the checks that depend on their own batch.
    fn is_checked_like(&self, other: &Member) -> bool {
        let codec = |member: &Member| {
            check_codec(&member.cx, member.partition.records.as_deref().unwrap_or_default())
        };
        self.acks == other.acks && codec(self) == codec(other)
    }
}
