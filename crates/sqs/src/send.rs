//! SendMessage and SendMessageBatch.

use crate::call::SqsCall;
use crate::caller::offline;
use crate::error::{SqsCode, SqsResult};
use crate::manage::schedule_of;
use crate::message::{MAX_BYTES, OutgoingMessage, SentMessage};
use crate::queue::{DELAY, MAX_SIZE, SqsQueue, by_leader, grouped, leader_of};
use crate::request::SqsParameters;
use bytes::Bytes;
use client::{ClientError, partition_of};
use common::seam::Clock;
use common::types::{ErrorCode, Uuid};
use futures_util::future::join_all;
use metadata::change::Operation;
use storage::batch::BatchBuilder;
use storage::compress::Compression;

#[derive(Clone, Copy, PartialEq)]
struct Route {
    is_delayed: bool,
    /// `None` for messages without a key.
    partition: Option<i32>,
}

/// Returns the outcome of each entry. `too_large` is the error for their total size.
pub async fn send<E: Sync>(
    call: &SqsCall<'_>,
    queue: &SqsQueue,
    entries: &[SqsParameters<E>],
    too_large: SqsCode,
) -> SqsResult<Vec<SqsResult<SentMessage>>> {
    // One random number serves the whole batch.
    let (random, delay) = (Uuid::new_v4().as_u128(), queue.setting(DELAY));
    let limit = queue.number(MAX_SIZE);
    let numbered = (0..).zip(entries);
    let mut messages =
        Vec::from_iter(numbered.map(|(nth, entry)| {
            OutgoingMessage::of(entry, Uuid::from_u128(random ^ nth), delay)?.within(limit)
        }));
    let size: usize = messages.iter().flatten().map(OutgoingMessage::size).sum();
    if size > MAX_BYTES {
        return Err(too_large.because(format!(
            "a request can send at most {MAX_BYTES} bytes of bodies and attributes, but this one has {size}"
        )));
    }
    call.caller.sending.obey_quota(call.begun).await?;
    let routes = routes(queue, &messages);
    let mut appends = vec![];
    for (route, numbers) in &routes {
        let (mut batch, now) = (BatchBuilder::new(Compression::NONE), Clock::wall());
        numbers.iter().flat_map(|nth| &messages[*nth]).for_each(|message| message.add_to(&mut batch, now));
        let batch = batch.finish().map_err(ClientError::unwritable)?.to_bytes();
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

/// Appends a batch with one message that a move task has taken from another queue.
pub async fn forward(
    call: &SqsCall<'_>,
    queue: &SqsQueue,
    key: Option<&[u8]>,
    batch: Bytes,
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

/// An attempt whose leader fails may have written the batch. SQS promises delivery at least once.
async fn append(
    call: &SqsCall<'_>,
    queue: &SqsQueue,
    route: Route,
    batch: Bytes,
    mut turn: u64,
) -> SqsResult<()> {
    let (mut topic, mut refusals) = (queue.topic.clone(), 0);
    loop {
        if route.is_delayed {
            call.require_on_topic(Operation::Write, queue.name())?;
            topic = Box::pin(schedule_of(call, queue)).await?;
        }
        let place = match route.partition.map(|index| index % topic.partition_count()) {
            Some(index) => leader_of(&topic, index).zip(Some(index)),
            None => by_leader(&topic, turn).first().map(|(leader, partitions)| (*leader, partitions[0])),
        };
        let outcome = match place {
            Some((leader, partition)) => call.caller.produce(leader, &topic, partition, batch.clone()).await,
            None => Err(offline(&topic)),
        };
        let Err(error) = outcome else { return Ok(()) };
        turn += 1;
        // Another partition may not be full.
        if route.partition.is_none() && error.code() == Some(ErrorCode::NotEnoughReplicas) {
            refusals += 1;
            if refusals < topic.partition_count() {
                continue;
            }
        }
        Box::pin(call.prepare_retry(queue, error)).await?;
        topic = queue.renewed(&call.image())?.topic;
    }
}
