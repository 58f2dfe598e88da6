//! Produce: appends at once, in the order of arrival; then waits for the replicas that `acks` requires.
//!
//! ```text
//!   any request ─────────┐
//!   a group of requests ─┴─► partition::append ─┬─► ClientAppend ─► Replica::append_batches
//!   the usual requests, by the fast decoder ────┘
//! ```

mod group;
mod partition;
mod response;
mod set_aside;
mod single;

pub(super) use group::serve_group;
pub(super) use single::serve_singles;

use super::authorizer::Resource;
use super::context::{Context, TopicLookup};
use super::fetch::session::TopicKey;
use super::local_topic::LocalTopic;
use super::{Api, ApiReply, Handled, metadata_lag};
use common::types::{ErrorCode, Now, Uuid, millis};
use config::is_coordinator_topic;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TopicName, TransactionalId};
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::{MetadataImage, features};
use net::time_slice;
use replication::partition::replica::{Acks, AppendOutcome, AppendRejected, UnsentAppends};
use response::respond;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::time::Duration;
use storage::batch::BatchHeader;
use transport::wire::tagged;

/// First version that names topics by id.
const TOPIC_ID_SINCE: i16 = 13;
/// The most memory of a parked response, in bytes. Parked responses are not charged to the request budget; a larger one
/// is awaited with its request still charged.
const MAX_PARKED_BYTES: usize = 256 << 10;
/// Memory of one partition in a parked response, in bytes, with the future that waits for it.
const PARKED_PARTITION_BYTES: usize = 300;

impl Api for ProduceRequest {
    /// librdkafka disables compression if the advertised minimum is above 0 (KAFKA-18659).
    const ADVERTISED_MIN: i16 = 0;

    async fn handle(self, cx: Context) -> Handled<ProduceResponse> {
        let image = cx.image();
        let acks = acks_of(&cx, &self, &image);
        let timeout_ms = self.timeout_ms;
        let shared = SharedFields { acks, id: self.transactional_id.as_ref(), now: cx.now() };
        let mut topics = Vec::with_capacity(self.topic_data.len());
        let mut unsent = UnsentAppends::default();
        for topic in self.topic_data {
            topics.push(append_topic(&cx, &image, topic, shared, timeout_ms, &mut unsent).await);
        }
        drop(unsent);
        Ok(reply(cx, topics, acks, timeout_ms).await)
    }
}

/// The `acks` of a request, `None` if invalid, or the error for all its partitions.
fn acks_of(cx: &Context, request: &ProduceRequest, image: &MetadataImage) -> Result<Option<Acks>, ErrorCode> {
    let is_allowed = match &request.transactional_id {
        _ if !has_transactional_batch(request) => true,
        Some(id) => {
            features::has_transactions(image)
                && cx.permits(image, Operation::Write, Resource::TransactionalId(id))
        }
        // Without the id, nobody could end the transaction, and read_committed consumers would never read past it.
        None => false,
    };
    if is_allowed {
        Ok(Acks::from_wire(request.acks))
    } else {
        Err(ErrorCode::TransactionalIdAuthorizationFailed)
    }
}

fn has_transactional_batch(request: &ProduceRequest) -> bool {
    let is_transactional = |partition: &PartitionProduceData| {
        let header = partition.records.as_deref().and_then(first_header);
        header.is_some_and(|header| header.attributes.is_transactional())
    };
    request.topic_data.iter().flat_map(|topic| &topic.partition_data).any(is_transactional)
}

async fn reply(
    cx: Context,
    topics: Vec<TopicOutcome>,
    acks: Result<Option<Acks>, ErrorCode>,
    timeout_ms: i32,
) -> ApiReply<ProduceResponse> {
    if acks == Ok(Some(Acks::None)) {
        return no_response(&cx, &topics);
    }
    let parked_bytes: usize = topics.iter().map(TopicOutcome::parked_bytes).sum();
    match respond_or_wait(cx, topics, timeout_ms) {
        ApiReply::Later(response) if parked_bytes > MAX_PARKED_BYTES => ApiReply::Now(response.await),
        reply => reply,
    }
}

/// Responds at once, unless a partition waits for replicas.
fn respond_or_wait(cx: Context, topics: Vec<TopicOutcome>, timeout_ms: i32) -> ApiReply<ProduceResponse> {
    if topics.iter().all(TopicOutcome::is_complete) {
        return ApiReply::Now(respond(&cx, topics));
    }
    let timeout = millis(timeout_ms);
    let topics = topics.into_iter().map(TopicOutcome::without_frame).collect();
    ApiReply::Later(wait(cx.parked(), topics, timeout))
}

/// With acks=0 no response can carry an error. The connection closes instead, and the client refreshes its metadata.
fn no_response(cx: &Context, topics: &[TopicOutcome]) -> ApiReply<ProduceResponse> {
    topics.iter().for_each(|topic| topic.note_oversized(cx));
    let has_error = topics.iter().flat_map(|topic| &topic.partitions).any(|(_, outcome)| outcome.is_err());
    if has_error { ApiReply::Close("an append with acks=0 failed") } else { ApiReply::Nothing }
}

/// The parts of a request that apply to all its partitions.
#[derive(Clone, Copy)]
struct SharedFields<'a> {
    /// As returned by [`acks_of`].
    acks: Result<Option<Acks>, ErrorCode>,
    id: Option<&'a TransactionalId>,
    now: Now,
}

/// The outcome for each partition of one topic.
struct TopicOutcome {
    name: TopicName,
    id: Uuid,
    partitions: Vec<(i32, Result<AppendOutcome, AppendRejected>)>,
}

impl TopicOutcome {
    /// Whether no partition waits for replicas.
    fn is_complete(&self) -> bool {
        self.partitions
            .iter()
            .all(|(_, outcome)| !matches!(outcome, Ok(appended) if appended.pending.is_some()))
    }

    /// Approximate memory while the response is parked, in bytes.
    fn parked_bytes(&self) -> usize {
        self.name.len() + PARKED_PARTITION_BYTES * self.partitions.len()
    }

    /// Copies the name out of the request's frame: a parked response must not keep the records in memory.
    fn without_frame(self) -> TopicOutcome {
        TopicOutcome { name: TopicName(StrBytes::from_string(self.name.to_string())), ..self }
    }

    fn note_oversized(&self, cx: &Context) {
        let mut rejections = self.partitions.iter().filter_map(|(_, outcome)| outcome.as_ref().err());
        let Some(rejected) = rejections.find(|it| it.code == ErrorCode::MessageTooLarge) else { return };
        let image = cx.image();
        let name = image.topics.by_id(self.id).map_or(self.name.as_str(), |topic| &topic.name);
        cx.node.services.oversized.note(name, rejected.message.as_deref().unwrap_or("a batch is too large"));
    }

    fn key(&self) -> TopicKey {
        if self.id.is_nil() { TopicKey::Name(self.name.clone()) } else { TopicKey::Id(self.id) }
    }
}

/// Awaits `step`. If it has to wait, the earlier appends are sent first.
async fn sending_before_wait<F: Future>(unsent: &mut UnsentAppends, mut step: Pin<&mut F>) -> F::Output {
    poll_fn(|task| {
        let polled = step.as_mut().poll(task);
        if polled.is_pending() {
            unsent.send();
        }
        polled
    })
    .await
}

async fn append_topic(
    cx: &Context,
    image: &MetadataImage,
    topic: TopicProduceData,
    shared: SharedFields<'_>,
    timeout_ms: i32,
    unsent: &mut UnsentAppends,
) -> TopicOutcome {
    let found =
        sending_before_wait(unsent, pin!(find_topic(cx, image, &topic, &topic.partition_data, shared.now)))
            .await;
    let mut partitions = Vec::with_capacity(topic.partition_data.len());
    for partition in topic.partition_data {
        // Decompression can make each batch a thousand times as large.
        if time_slice::is_used_up() {
            unsent.send();
            tokio::task::yield_now().await;
        }
        let is_known = |tag: &&i32| [tagged::DEDUPLICATE, tagged::SET_ASIDE].contains(tag);
        if let Some(tag) = partition.unknown_tagged_fields.keys().find(is_known).copied() {
            // Boxed, because other requests need no memory for them.
            let outcome = if tag == tagged::DEDUPLICATE {
                Box::pin(partition::append_deduplicated(cx, &found, &partition, shared, unsent)).await
            } else {
                let terms = (shared, millis(timeout_ms));
                Box::pin(set_aside::append_audited(cx, &found, &partition, terms, unsent)).await
            };
            partitions.push((partition.index, outcome));
            continue;
        }
        let batches = [partition.records.unwrap_or_default()].into();
        let outcomes = partition::append(cx, (&found, partition.index), batches, shared, unsent).await;
        partitions.extend(outcomes.into_iter().map(|outcome| (partition.index, outcome)));
    }
    TopicOutcome { name: topic.name, id: topic.topic_id, partitions }
}

/// The topic that a client writes to. If the client's metadata is newer than this broker's, it is awaited.
async fn find_topic(
    cx: &Context,
    image: &MetadataImage,
    topic: &TopicProduceData,
    partitions: &[PartitionProduceData],
    now: Now,
) -> Result<LocalTopic, ErrorCode> {
    let key = if cx.version() >= TOPIC_ID_SINCE {
        TopicKey::Id(topic.topic_id)
    } else {
        TopicKey::Name(topic.name.clone())
    };
    let mut found = writable(cx, image, &key);
    let refreshed;
    if partitions.iter().any(|partition| metadata_lag::is_unknown(&found, partition.index)) {
        refreshed = metadata_lag::refreshed_image(cx, now.mono).await;
        found = writable(cx, &refreshed, &key);
    }
    if !metadata_lag::is_reconciled(cx)
        && partitions.iter().any(|partition| metadata_lag::is_becoming_leader(cx, &found, partition.index))
    {
        metadata_lag::reconciled(cx, now.mono).await;
    }
    found.map(|topic| LocalTopic::new(cx, topic))
}

/// As in Kafka, only clients with the id `__admin_client` may write to internal topics. Brokers write dead letters to
/// all others, without an ACL.
fn writable<'a>(cx: &Context, image: &'a MetadataImage, key: &TopicKey) -> TopicLookup<'a> {
    let topic = match key {
        TopicKey::Id(id) if is_broker(cx) => image.topics.by_id(*id).ok_or(ErrorCode::UnknownTopicId)?,
        key => cx.topic(image, key, Operation::Write)?,
    };
    if is_coordinator_topic(&topic.name) && cx.header.client_id.as_deref() != Some("__admin_client") {
        Err(ErrorCode::InvalidTopicException)
    } else {
        Ok(topic)
    }
}

/// Brokers send no client id, in contrast to almost all clients, whose rights need not be checked for this.
fn is_broker(cx: &Context) -> bool {
    cx.header.client_id.is_none() && cx.node.is_broker(&cx.peer)
}

/// `None` if there are fewer bytes than a header; the append refuses them.
fn first_header(records: &[u8]) -> Option<BatchHeader> {
    BatchHeader::parse(records).ok()
}

/// Waits for the replicas of all partitions, for `timeout` in total.
fn wait(
    cx: Context,
    mut topics: Vec<TopicOutcome>,
    timeout: Duration,
) -> BoxFuture<'static, ProduceResponse> {
    Box::pin(async move {
        let mut deadline = pin!(tokio::time::sleep(timeout));
        for (_, outcome) in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            let Ok(appended) = outcome else { continue };
            let Some(pending) = appended.pending.take() else { continue };
            let waited = tokio::select! {
                biased;
                waited = pending => waited,
                () = &mut deadline => Err(appended.timed_out()),
            };
            if let Err(code) = waited {
                *outcome = Err(code.into());
            }
        }
        respond(&cx, topics)
    })
}
