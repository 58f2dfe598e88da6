//! ReceiveMessage. Records are acquired from one leader at a time, because surplus locks would hide messages.

use crate::call::{SqsCall, SqsReply, can_pass, reply};
use crate::caller::{check_partition, offline};
use crate::dead_letters::as_messages;
use crate::error::{SqsCode, SqsError, SqsResult};
use crate::fifo;
use crate::message::WantedAttributes;
use crate::metrics::WaitingPoll;
use crate::queue::{SqsQueue, by_leader};
use crate::receipt;
use crate::request::{SqsRequest, within};
use crate::watch::QueueWatch;
use bytes::Bytes;
use client::ClientError;
use common::seam::Clock;
use common::types::{TopicPartition, Uuid, Wall};
use config::{GroupSetting, ORDER_BY_KEY, SHARE_ORDER};
use md5::{Digest, Md5};
use metadata::MetadataImage;
use std::collections::BTreeMap;
use std::future::ready;
use std::pin::pin;
use std::time::Duration;
use storage::batch::{MAX_DECOMPRESSED_BYTES, Record, Records, batches, records};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use transport::wire::leases::{
    LeaseAction, LeaseReceipt, LeaseRequest, LeaseResponse, MAX_DURATION_MS, MAX_RECORDS, MAX_WAIT_MS,
    MAY_REPEAT,
};

/// For so long, a partition that is unavailable keeps a poll from answering that the others are empty.
const PARTITION_PATIENCE: Duration = Duration::from_secs(2);

struct Poll<'a> {
    call: &'a SqsCall<'a>,
    queue: SqsQueue,
    holder: u64,
    max_records: usize,
    duration_ms: u32,
}

struct Acquired {
    leases: LeaseResponse,
    batch: Bytes,
}

enum Attempt {
    Acquired(Acquired),
    Empty,
    /// Some partitions are empty, and others have failed.
    Partial(ClientError),
    Failed(ClientError),
}

/// `stopping` ends the wait early.
pub async fn receive(
    call: &SqsCall<'_>,
    queue: SqsQueue,
    request: &SqsRequest,
    watch: &Mutex<QueueWatch>,
    stopping: impl Future<Output = ()>,
) -> SqsReply {
    let time = |name, value, max_ms: u32, key| {
        let seconds = within(name, value, 0..=max_ms / 1000)?;
        SqsResult::Ok(
            seconds.map_or_else(|| queue.setting(key), |seconds| Duration::from_secs(seconds.into())),
        )
    };
    let duration = time(
        "VisibilityTimeout",
        request.visibility_timeout,
        MAX_DURATION_MS,
        GroupSetting::SQS_VISIBILITY_TIMEOUT_MS,
    )?;
    let deadline = call.begun
        + time("WaitTimeSeconds", request.wait_time_seconds, MAX_WAIT_MS, GroupSetting::SQS_WAIT_MS)?;
    let max_records = within("MaxNumberOfMessages", request.max_number_of_messages, 1..=MAX_RECORDS as u32)?;
    let mut wanted = WantedAttributes::of(request)?;
    wanted.is_fifo = queue.is_fifo();
    fifo::require_order(&queue)?;
    let holder = holder_of(call, &queue, request)?;
    let mut poll = Poll {
        call,
        queue,
        holder,
        max_records: max_records.unwrap_or(1) as usize,
        duration_ms: duration.as_millis() as u32,
    };
    let mut acquired = Box::pin(poll.try_all_leaders()).await?;
    if acquired.is_none() && Instant::now() < deadline {
        acquired = poll.wait(watch, async { drop(timeout_at(deadline, stopping).await) }).await?;
    }
    let Some(acquired) = acquired else { return Ok(b"{}".into()) };
    acquired.respond(&call.image(), &poll.queue, &wanted).ok_or_else(unreadable)?
}

/// The bit [`MAY_REPEAT`] of a random UUID's second half is always 0.
fn random_holder() -> u64 {
    Uuid::new_v4().as_u64_pair().1
}

/// In an ordered queue, the requests of one user with the same `ReceiveRequestAttemptId` have the same holder.
fn holder_of(call: &SqsCall<'_>, queue: &SqsQueue, request: &SqsRequest) -> SqsResult<u64> {
    let id = request.receive_request_attempt_id.as_deref().filter(|id| !id.is_empty());
    let Some(id) = id else { return Ok(random_holder()) };
    if !has_stored_leases(queue) {
        return Ok(random_holder());
    }
    let input = serde_json::to_vec(&(call.user().audited(None).principal, id)).map_err(|_| unreadable())?;
    Ok(Uuid::from_bytes(Md5::digest(input).into()).as_u64_pair().1 | MAY_REPEAT)
}

/// Whether a leader stores a lease before it responds, so that a lost response would hide its messages.
fn has_stored_leases(queue: &SqsQueue) -> bool {
    queue.text(SHARE_ORDER) == ORDER_BY_KEY
}

/// Hides messages for a move task, without waiting for any.
pub async fn take(
    call: &SqsCall<'_>,
    queue: SqsQueue,
    max_records: usize,
    duration_ms: u32,
) -> SqsResult<Option<(Vec<LeaseReceipt>, Records)>> {
    let mut poll = Poll { call, queue, holder: random_holder(), max_records, duration_ms };
    let Some(acquired) = poll.try_all_leaders().await? else { return Ok(None) };
    let receipts = acquired.leases.acquired.iter().map(|(receipt, _)| *receipt).collect();
    Ok(Some((receipts, acquired.messages(&call.image()).ok_or_else(unreadable)?)))
}

fn unreadable() -> SqsError {
    SqsCode::ServiceUnavailable.because("the leader has sent unreadable records")
}

impl Poll<'_> {
    async fn try_all_leaders(&mut self) -> SqsResult<Option<Acquired>> {
        self.call.caller.receiving.obey_quota(self.call.begun).await?;
        loop {
            match self.attempt(None).await {
                Attempt::Acquired(acquired) => return Ok(Some(acquired)),
                Attempt::Empty => return Ok(None),
                Attempt::Partial(error)
                    if can_pass(&error) && self.call.begun.elapsed() >= PARTITION_PATIENCE =>
                {
                    return Ok(None);
                }
                Attempt::Partial(error) | Attempt::Failed(error) => {
                    Box::pin(self.call.prepare_retry(&self.queue, error)).await?
                }
            }
            self.queue = self.queue.renewed_with_group(&self.call.image())?;
        }
    }

    /// `end` interrupts no attempt, which may have locked records.
    async fn wait(
        &mut self,
        watch: &Mutex<QueueWatch>,
        end: impl Future<Output = ()>,
    ) -> SqsResult<Option<Acquired>> {
        let (_counted, mut end, call) = (WaitingPoll::begin(), pin!(end), self.call);
        let mut watch = tokio::select! {
            watch = watch.lock() => watch,
            () = &mut end => return Ok(None),
        };
        let (mut images, mut is_in_doubt) = (call.broker.metadata().watch(), false);
        loop {
            let queue = self.queue.renewed_with_group(&images.borrow_and_update())?;
            if (queue.topic.id, &queue.group) != (self.queue.topic.id, &self.queue.group) {
                // The watch belongs to the earlier queue of this name.
                return Ok(None);
            }
            self.queue = queue;
            let throttle_time = call.caller.receiving.throttle_time();
            let leader = tokio::select! {
                biased;
                () = &mut end => return Ok(None),
                // The watch would not notice the messages that a failed attempt has hidden.
                () = ready(()), if is_in_doubt => None,
                leader = watch.next_leader(&call.caller, &self.queue), if throttle_time.is_zero() => Some(leader),
                () = sleep(throttle_time), if !throttle_time.is_zero() => continue,
                Ok(()) = images.changed() => continue,
            };
            let attempt = Box::pin(self.attempt(leader)).await;
            is_in_doubt = !matches!(attempt, Attempt::Empty) && self.holder & MAY_REPEAT != 0;
            match attempt {
                Attempt::Acquired(acquired) => return Ok(Some(acquired)),
                Attempt::Empty => {}
                Attempt::Partial(error) | Attempt::Failed(error) if can_pass(&error) => {
                    Box::pin(call.recover(&self.queue, &error)).await?
                }
                Attempt::Partial(error) | Attempt::Failed(error) => return Err(error.into()),
            }
        }
    }

    /// Asks one leader, or each in turn.
    async fn attempt(&mut self, only: Option<i32>) -> Attempt {
        // The messages of an earlier request can be with any leader, and precede new ones.
        if self.holder & MAY_REPEAT != 0
            && self.queue.topic.partition_count() > 1
            && let found @ Attempt::Acquired(_) = Box::pin(self.acquire(only, 0)).await
        {
            return found;
        }
        let attempt = self.acquire(only, self.max_records).await;
        if matches!(attempt, Attempt::Partial(_) | Attempt::Failed(_)) && has_stored_leases(&self.queue) {
            self.holder |= MAY_REPEAT;
        }
        attempt
    }

    /// A random partition comes first, so that none starves.
    async fn acquire(&self, only: Option<i32>, max_records: usize) -> Attempt {
        let Poll { call, ref queue, holder, duration_ms, .. } = *self;
        let (mut has_empty, mut failure) = (false, None);
        for (leader, partitions) in by_leader(&queue.topic, holder) {
            if only.is_some_and(|only| only != leader) {
                continue;
            }
            let action = LeaseAction::Acquire { holder, max_records, duration_ms };
            let request =
                LeaseRequest { group: queue.group.clone(), topic: queue.topic.id, partitions, action };
            match call.caller.lease(leader, &request).await {
                Ok((response, batch)) if !response.acquired.is_empty() => {
                    return Attempt::Acquired(Acquired { leases: response, batch });
                }
                Ok((response, _)) => {
                    has_empty |= response.errors.contains(&0);
                    let mut codes = request.partitions.iter().zip(response.errors);
                    failure = failure.or(codes
                        .find_map(|(index, code)| check_partition(&queue.topic, *index, code, None).err()));
                }
                Err(error) => failure = Some(error),
            }
        }
        match failure {
            None if has_empty => Attempt::Empty,
            Some(error) if has_empty => Attempt::Partial(error),
            failure => Attempt::Failed(failure.unwrap_or_else(|| offline(&queue.topic))),
        }
    }
}

impl Acquired {
    fn messages(&self, image: &MetadataImage) -> Option<Records> {
        as_messages(records(&batches(&self.batch).next()?.ok()?, MAX_DECOMPRESSED_BYTES).ok()?, image)
    }

    fn respond(
        &self,
        image: &MetadataImage,
        queue: &SqsQueue,
        wanted: &WantedAttributes<'_>,
    ) -> Option<SqsReply> {
        let records = self.messages(image)?;
        let (mut messages, now) = (vec![], Clock::wall());
        let mut first_deliveries = self.leases.first_deliveries.iter();
        for (record, (receipt, nth)) in records.iter().zip(&self.leases.acquired) {
            let first_delivery = first_deliveries.next().and_then(|ms| ms.map(Wall::from_unix_ms));
            let at = TopicPartition { topic: queue.topic.id, partition: receipt.partition };
            let record = Record { offset: receipt.offset, ..record.ok()? };
            messages.push(wanted.message(
                at,
                &record,
                *nth,
                receipt::encode(at.topic, &queue.group, *receipt),
                first_delivery.or((*nth == 1).then_some(now)),
            ));
        }
        Some(reply(&BTreeMap::from_iter([("Messages", messages)])))
    }
}
