//! Keeps a producer's later batches from overtaking one that it will retry.
//!
//! An unknown producer may begin at any sequence, because its state may have expired (KIP-360). If its second batch
//! were appended first, librdkafka would report both as stored. For a known producer, the log would find the gap, and
//! answer OUT_OF_ORDER_SEQUENCE_NUMBER. librdkafka then begins a new epoch, and sends the open batches of all its
//! partitions again, also those that are stored. So after a refusal, the broker admits only the oldest batch that the
//! producer still retries.
//!
//! Producers send and retry in order, so that batch is the one at which their sequence stops rising. Any earlier batch
//! that does not come back before it was given up. A request on an older connection proves nothing: it may be late.
//!
//! The broker may not know of a refusal: an earlier process or another leader may have made it, even that of a deleted
//! topic of the same name. An unknown producer's sequence above 0 then counts as following one.

use super::AppendRejected;
use common::types::{ErrorCode, LeaderEpoch, Mono, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;
use storage::batch::{BatchHeader, Prepared, next_sequence};
use storage::producers::{AppendOrigin, LONG_LIVED_PRODUCER, ProducerError, Producers};
use storage::sync::Mutex;

/// An upper limit for the time that a request is in flight.
const MAX_REQUEST_AGE: Duration = Duration::from_secs(300);
/// How long requests for a deleted topic can reach its leaders: the default `metadata.max.age.ms`, and their flight.
const DELETED_TOPIC_MEMORY: Duration = Duration::from_secs(300).saturating_add(MAX_REQUEST_AGE);
/// About 6 MB for the whole broker.
const MAX_REFUSALS: usize = 50_000;
/// Allocated producer ids are below it. From here on, they belong to the SQS listener, to restores and to schedules.
const FIRST_OWN_PRODUCER: i64 = LONG_LIVED_PRODUCER >> 2;
const RETRY_IN_ORDER: &str =
    "an earlier batch of this producer may be missing: retry the unacknowledged batches in order";

/// Identifies a Produce request, or the first one of a group. The default stands for this broker's own appends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProduceRequestId {
    /// Newer connections have higher numbers.
    pub connection: u64,
    pub correlation_id: i32,
}

/// The batches that this broker has refused with a retriable error.
#[derive(Debug, Default)]
pub struct RefusedBatches(Mutex<Refusals>);

/// A producer id, and the partition if this broker knew it.
type Key = (i64, Option<TopicPartition>);

#[derive(Debug, Default)]
struct Refusals {
    latest: BTreeMap<Key, Refusal>,
    /// The table was full, so it may lack relevant refusals until then.
    incomplete_until: Mono,
    /// By name, the time until which other brokers may refuse batches.
    deleted_topics: BTreeMap<String, Mono>,
}

#[derive(Clone, Copy, Debug)]
struct Refusal {
    epoch: i16,
    sequence: i32,
    request: ProduceRequestId,
}

/// The reason why an earlier batch of a producer may be missing.
#[derive(Clone, Copy, Debug)]
enum MissingBatches {
    /// The log has no state of the producer.
    Unknown,
    /// The log expects this earlier sequence.
    From(i32),
}

impl MissingBatches {
    /// `None` if the log decides on `batch` alone: it is the next one, a repetition, or of an old epoch.
    fn before(batch: &BatchHeader, known: &Producers) -> Option<MissingBatches> {
        if !may_pipeline(batch) {
            return None;
        }
        if known.get(batch.producer_id).is_none() {
            return Some(MissingBatches::Unknown);
        }
        let Err(ProducerError::Sequence { last, .. }) = known.check(batch, AppendOrigin::Client) else {
            return None;
        };
        let expected = next_sequence(last);
        precedes(expected, batch.base_sequence).then_some(MissingBatches::From(expected))
    }
}

/// Sequences wrap around after `i32::MAX`.
fn precedes(sequence: i32, other: i32) -> bool {
    (1..i32::MAX / 2).contains(&(other.wrapping_sub(sequence) & i32::MAX))
}

impl Refusal {
    /// Whether the log may still lack the refused batch, as seen from a batch of this producer epoch.
    fn is_open(&self, epoch: i16, missing: MissingBatches) -> bool {
        match missing {
            MissingBatches::From(expected) if self.epoch == epoch => !precedes(self.sequence, expected),
            _ => self.epoch >= epoch,
        }
    }

    /// Whether the producer has sent `request` after the refused one. The broker itself can try a request twice.
    fn is_before(&self, request: ProduceRequestId) -> bool {
        request.connection >= self.request.connection && request != self.request
    }
}

impl RefusedBatches {
    pub(in crate::partition) fn topics_deleted(&self, names: Vec<String>, now: Mono) {
        let deleted = &mut self.0.lock().deleted_topics;
        deleted.retain(|_, until| *until > now);
        deleted.extend(names.into_iter().map(|name| (name, now.plus(DELETED_TOPIC_MEMORY))));
    }

    /// Notes that `batch` was refused. `partition` is `None` if this broker does not know it.
    pub fn note_refusal(
        &self,
        partition: Option<TopicPartition>,
        batch: &[u8],
        request: ProduceRequestId,
        code: ErrorCode,
        now: Mono,
    ) {
        let Some(batch) = BatchHeader::parse(batch).ok().filter(|it| may_pipeline(it) && is_retriable(code))
        else {
            return;
        };
        let mut refusals = self.0.lock();
        if refusals.latest.len() >= MAX_REFUSALS {
            refusals.incomplete_until = now.plus(MAX_REQUEST_AGE);
            refusals.latest.clear();
        }
        let refusal = Refusal { epoch: batch.producer_epoch, sequence: batch.base_sequence, request };
        let latest = refusals.latest.entry((batch.producer_id, partition)).or_insert(refusal);
        if (refusal.epoch, request.connection) >= (latest.epoch, latest.request.connection) {
            *latest = refusal;
        }
    }

    /// Refuses the batches of one write if any could overtake an earlier one of its producer.
    pub(super) fn check_order(
        &self,
        partition: (&str, TopicPartition),
        leadership: (LeaderEpoch, Mono),
        known: &Producers,
        (batches, request): (&[Prepared], ProduceRequestId),
        now: Mono,
    ) -> Result<(), AppendRejected> {
        // The log compares the further batches of a producer with its first one.
        for run in batches.chunk_by(|one, next| one.header.producer_id == next.header.producer_id) {
            let first = &run[0].header;
            let Some(missing) = MissingBatches::before(first, known) else { continue };
            if !self.0.lock().admits(partition, leadership, (first, request), missing, now) {
                let message = Some(RETRY_IN_ORDER.into());
                return Err(AppendRejected { message, ..ErrorCode::NotEnoughReplicas.into() });
            }
        }
        Ok(())
    }
}

impl Refusals {
    /// Whether the log may decide on `batch`, in a partition that this broker has led since `elected`.
    fn admits(
        &self,
        (topic, partition): (&str, TopicPartition),
        (leader_epoch, elected): (LeaderEpoch, Mono),
        (batch, request): (&BatchHeader, ProduceRequestId),
        missing: MissingBatches,
        now: Mono,
    ) -> bool {
        let latest = self.latest.get(&(batch.producer_id, Some(partition)));
        if let Some(latest) = latest.filter(|latest| latest.is_open(batch.producer_epoch, missing)) {
            return latest.epoch == batch.producer_epoch
                && !precedes(latest.sequence, batch.base_sequence)
                && (batch.base_sequence == 0 || latest.is_before(request));
        }
        if batch.base_sequence == 0 {
            return true;
        }
        if now < self.incomplete_until || self.latest.contains_key(&(batch.producer_id, None)) {
            return false;
        }
        if let MissingBatches::From(_) = missing {
            return true;
        }
        let is_new_leader = leader_epoch > LeaderEpoch(0) && now.since(elected) < MAX_REQUEST_AGE;
        let is_new_topic = self.deleted_topics.get(topic).is_some_and(|until| now < *until);
        !is_new_leader && !is_new_topic
    }
}

/// Whether the producer numbers its batches, and may have several in flight. Drave's own ones send one at a time.
fn may_pipeline(batch: &BatchHeader) -> bool {
    (0..FIRST_OWN_PRODUCER).contains(&batch.producer_id) && batch.base_sequence >= 0
}

/// Lists the final errors, so that a new reason for a refusal is safe by default.
fn is_retriable(code: ErrorCode) -> bool {
    !matches!(
        code,
        ErrorCode::InvalidProducerEpoch
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::InvalidRecord
            | ErrorCode::InvalidRequiredAcks
            | ErrorCode::InvalidTimestamp
            | ErrorCode::InvalidTopicException
            | ErrorCode::InvalidTxnState
            | ErrorCode::MessageTooLarge
            | ErrorCode::OutOfOrderSequenceNumber
            | ErrorCode::PolicyViolation
            | ErrorCode::RecordListTooLarge
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::TransactionAbortable
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::UnsupportedCompressionType
    )
}
