//! SendMessage and SendMessageBatch.

use crate::call::SqsCall;
use crate::error::{SqsCode, SqsResult};
use crate::fan_out;
use crate::fifo::{self, FifoRules};
use crate::manage::schedule_of;
use crate::message::{MAX_BYTES, OutgoingMessage, SentMessage};
use crate::producer::LentProducer;
use crate::queue::{MAX_SIZE, SqsQueue, by_leader, grouped};
use crate::request::SqsParameters;
use client::{ClientError, partition_of};
use common::seam::Clock;
use common::types::{ErrorCode, TopicPartition, Uuid};
use futures_util::future::join_all;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use metadata::change::Operation;
use metadata::image::TopicImage;
use storage::batch::{BatchBuilder, Prepared};
use storage::compress::Compression;

#[derive(Clone, Copy, PartialEq)]
struct Route {
    is_delayed: bool,
    /// `None` for messages without a key.
    partition: Option<i32>,
}

impl Route {
    /// Messages without a key take turns among the partitions that have a leader.
    fn place_in(self, topic: &TopicImage, turn: u64) -> TopicPartition {
        let partition = match self.partition {
            Some(index) => index % topic.partition_count(),
            None => by_leader(topic, turn).first().map_or(0, |(_, partitions)| partitions[0]),
        };
        TopicPartition { topic: topic.id, partition }
    }
}

/// Returns the outcome of each entry. `too_large` is the error for their total size.
pub async fn send<E: Sync>(
    call: &SqsCall<'_>,
    queue: &SqsQueue,
    entries: &[SqsParameters<E>],
    too_large: SqsCode,
) -> SqsResult<Vec<SqsResult<SentMessage>>> {
    // One random number serves the whole batch.
    let (random, delay) = (Uuid::new_v4().as_u128(), queue.delay());
    let (limit, fifo) = (queue.number(MAX_SIZE), FifoRules::of(queue)?);
    if let Some(fifo) = fifo {
        entries.iter().try_for_each(|entry| fifo.check(entry))?;
    }
    let (numbered, recipient) = ((0..).zip(entries), fan_out::recipient(&call.image(), queue)?);
    let mut messages = Vec::from_iter(numbered.map(|(nth, entry)| {
        let mut message = OutgoingMessage::of(entry, Uuid::from_u128(random ^ nth), delay, fifo)?;
        message.recipient = recipient.as_deref();
        message.within(limit)
    }));
    let size: usize = messages.iter().flatten().map(OutgoingMessage::size).sum();
    if size > MAX_BYTES {
        return Err(too_large.because(format!(
            "a request can send at most {MAX_BYTES} bytes of bodies and attributes, but this one has {size}"
        )));
    }
    call.caller.sending.obey_quota(call.begun).await?;
    if fifo.is_some() {
        return Box::pin(fifo::send(call, queue, messages)).await;
    }
    let routes = routes(queue, &messages);
    let mut appends = vec![];
    for (route, numbers) in &routes {
        let batch = batch_of(numbers.iter().flat_map(|nth| &messages[*nth]))?;
        appends.push(append(call, queue, *route, batch, random as u64));
    }
    let outcomes = join_all(appends).await;
    for ((_, numbers), outcome) in routes.iter().zip(outcomes) {
        if let Err(error) = outcome {
            numbers.iter().for_each(|nth| messages[*nth] = Err(error.clone()));
        }
    }
    Ok(messages.into_iter().map(|message| message.map(OutgoingMessage::sent)).collect())
}

pub fn batch_of<'a>(
    messages: impl Iterator<Item = &'a OutgoingMessage<'a>>,
) -> Result<Prepared, ClientError> {
    let (mut batch, now) = (BatchBuilder::new(Compression::NONE), Clock::wall());
    messages.for_each(|message| message.add_to(&mut batch, now));
    batch.finish().map_err(ClientError::unwritable)
}

/// Appends a batch with one message that a move task has taken from another queue.
pub async fn forward(
    call: &SqsCall<'_>,
    queue: &SqsQueue,
    key: Option<&[u8]>,
    batch: Prepared,
) -> SqsResult<()> {
    let partition = key.map(|key| partition_of(key, queue.topic.partition_count() as usize) as i32);
    append(call, queue, Route { is_delayed: false, partition }, batch, Uuid::new_v4().as_u64_pair().1).await
}

/// The positions of the valid messages, by route.
fn routes(queue: &SqsQueue, messages: &[SqsResult<OutgoingMessage<'_>>]) -> Vec<(Route, Vec<usize>)> {
    let count = queue.topic.partition_count() as usize;
    grouped(messages.iter().enumerate().filter_map(|(nth, message)| {
        let message = message.as_ref().ok()?;
        let partition = message.key.map(|key| partition_of(key.as_bytes(), count) as i32);
        Some((Route { is_delayed: !message.delay.is_zero(), partition }, nth))
    }))
}

/// A batch that a failed attempt may have stored keeps its producer and its partition, which recognises it.
async fn append(
    call: &SqsCall<'_>,
    queue: &SqsQueue,
    route: Route,
    batch: Prepared,
    mut turn: u64,
) -> SqsResult<()> {
    let (mut topic, mut refusals, mut in_doubt) = (queue.topic.clone(), 0, None);
    loop {
        if route.is_delayed {
            call.require_on_topic(Operation::Write, queue.topic_name())?;
            topic = Box::pin(schedule_of(call, queue)).await?;
        }
        let kept = in_doubt.take().filter(|producer: &LentProducer| producer.at.topic == topic.id);
        let was_in_doubt = kept.is_some();
        let mut producer = kept.unwrap_or_else(|| call.producers.lend(route.place_in(&topic, turn)));
        let Err(error) = produce(call, &topic, &mut producer, &batch, was_in_doubt).await else {
            producer.confirm(&batch);
            return Ok(());
        };
        turn += 1;
        if was_in_doubt || may_have_stored(&error) {
            in_doubt = Some(producer);
        } else if route.partition.is_none() && error.code() == Some(ErrorCode::NotEnoughReplicas) {
            // Another partition may not be full.
            refusals += 1;
            if refusals < topic.partition_count() {
                continue;
            }
        }
        Box::pin(call.prepare_retry(queue, error)).await?;
        topic = queue.renewed(&call.image())?.topic;
    }
}

/// A leader that has lost or expired the producer's last batch refuses its next one, which then begins a new epoch.
async fn produce(
    call: &SqsCall<'_>,
    topic: &TopicImage,
    producer: &mut LentProducer,
    batch: &Prepared,
    is_in_doubt: bool,
) -> Result<(), ClientError> {
    loop {
        let data = PartitionProduceData::default().with_index(producer.at.partition);
        let outcome = call.caller.produce(topic, data.with_records(Some(producer.number(batch)?))).await;
        // Only the first of these errors proves that the log lacks the batch.
        let needs_epoch = match outcome.as_ref().err().and_then(ClientError::code) {
            Some(ErrorCode::OutOfOrderSequenceNumber) => true,
            Some(ErrorCode::NotEnoughReplicas) => !is_in_doubt,
            _ => false,
        };
        if !needs_epoch || !producer.follows_batch() {
            return outcome.map(drop);
        }
        producer.restart();
    }
}

/// Lists the failures that precede the append. A leader that resigns after it reports NOT_LEADER_OR_FOLLOWER.
fn may_have_stored(error: &ClientError) -> bool {
    use ErrorCode::*;
    let is_refused = matches!(
        error.code(),
        Some(LeaderNotAvailable | NotEnoughReplicas | UnknownTopicId | UnknownTopicOrPartition)
    );
    !is_refused && !matches!(error, ClientError::NotListening { .. })
}
