//! Keeps a producer's later batches from overtaking one that it will retry.
//!
//! Sequence numbers ensure this for the producers in the log. An unknown producer may begin at any sequence, because
//! its state may have expired (KIP-360). If its second batch were appended first, librdkafka would report both as
//! stored. So the broker remembers the lowest sequence that it has refused, and refuses later ones too.
//!
//! That knowledge can be missing: an earlier process or another leader may have refused a batch, even that of
//! a deleted topic of the same name. A sequence above 0 is then refused once. Producers retry in order, so any earlier
//! batch arrives before the retry.

use super::{AppendRejected, Inner, Replica};
use common::types::{ErrorCode, LeaderEpoch, Mono, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{BatchHeader, Prepared};
use storage::producers::LONG_LIVED_PRODUCER;
use storage::sync::Mutex;

/// How long later batches wait for a retry. The producer may have given up.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// An upper limit for the time that a request is in flight.
const MAX_REQUEST_AGE: Duration = Duration::from_secs(300);
/// How long requests for a deleted topic can reach its leaders: the default `metadata.max.age.ms`, and their flight.
const DELETED_TOPIC_MEMORY: Duration = Duration::from_secs(300).saturating_add(MAX_REQUEST_AGE);
/// About 6 MB for the whole broker.
const MAX_REFUSALS: usize = 50_000;
const RETRY_IN_ORDER: &str =
    "an earlier batch of this producer may be missing: retry the unacknowledged batches in order";

/// The batches that this broker has refused with a retriable error.
#[derive(Debug, Default)]
pub struct RefusedBatches(Mutex<Refusals>);

/// A producer id, and the partition if this broker had a replica of it.
type Key = (i64, Option<TopicPartition>);

#[derive(Debug, Default)]
struct Refusals {
    lowest: BTreeMap<Key, Refusal>,
    /// The table was full, so it may lack relevant refusals until then.
    incomplete_until: Mono,
    /// By name, the time until which other brokers may refuse batches.
    deleted_topics: BTreeMap<String, Mono>,
}

#[derive(Clone, Copy, Debug)]
struct Refusal {
    epoch: i16,
    sequence: i32,
    expires: Mono,
    /// The leader epoch in which the batch was refused only to make its producer retry in order.
    probed_in: Option<LeaderEpoch>,
}

impl Refusal {
    fn of(batch: &BatchHeader, now: Mono) -> Refusal {
        let (epoch, sequence) = (batch.producer_epoch, batch.base_sequence);
        Refusal { epoch, sequence, expires: now.plus(RETRY_TIMEOUT), probed_in: None }
    }

    fn is_of(&self, batch: &BatchHeader) -> bool {
        (self.epoch, self.sequence) == (batch.producer_epoch, batch.base_sequence)
    }

    /// Sequences wrap around after `i32::MAX`.
    fn precedes(&self, batch: &BatchHeader) -> bool {
        let distance = batch.base_sequence.wrapping_sub(self.sequence) & i32::MAX;
        self.epoch == batch.producer_epoch && (1..i32::MAX / 2).contains(&distance)
    }
}

impl RefusedBatches {
    /// Notes that `records` were refused. `partition` is `None` if this broker has no replica for them.
    pub fn note(&self, partition: Option<TopicPartition>, records: &[u8], code: ErrorCode, now: Mono) {
        if let Ok(batch) = BatchHeader::parse(records) {
            self.note_batch(partition, &batch, code, now);
        }
    }

    pub(in crate::partition) fn topics_deleted(&self, names: Vec<String>, now: Mono) {
        let deleted = &mut self.0.lock().deleted_topics;
        deleted.retain(|_, until| *until > now);
        deleted.extend(names.into_iter().map(|name| (name, now.plus(DELETED_TOPIC_MEMORY))));
    }

    pub(super) fn note_batch(
        &self,
        partition: Option<TopicPartition>,
        batch: &BatchHeader,
        code: ErrorCode,
        now: Mono,
    ) {
        if !may_pipeline(batch) {
            return;
        }
        let (mut refusals, key) = (self.0.lock(), (batch.producer_id, partition));
        match (refusals.lowest.get_mut(&key), is_retriable(code)) {
            (Some(known), true) if known.is_of(batch) => known.expires = now.plus(RETRY_TIMEOUT),
            (Some(known), true) if known.precedes(batch) || known.epoch > batch.producer_epoch => {}
            (_, true) => refusals.insert(key, Refusal::of(batch, now), now),
            (Some(known), false) if known.is_of(batch) => known.expires = now,
            (_, false) => {}
        }
    }
}

impl Refusals {
    fn insert(&mut self, key: Key, refusal: Refusal, now: Mono) {
        if self.lowest.len() >= MAX_REFUSALS {
            self.incomplete_until = now.plus(MAX_REQUEST_AGE);
            self.lowest.retain(|_, known| known.expires > now);
            if self.lowest.len() > MAX_REFUSALS / 4 * 3 {
                self.lowest.clear();
            }
        }
        self.lowest.insert(key, refusal);
    }

    /// Whether `batch` may be its producer's first one in a partition that this broker has led since `elected`.
    fn admit(
        &mut self,
        (topic, partition): (&str, TopicPartition),
        (leader_epoch, elected): (LeaderEpoch, Mono),
        batch: &BatchHeader,
        now: Mono,
    ) -> bool {
        let key = (batch.producer_id, Some(partition));
        let known = self.lowest.get(&key).copied();
        let earlier = known.filter(|known| known.precedes(batch));
        if earlier.is_some_and(|earlier| earlier.expires > now) {
            return false;
        }
        let is_uncertain = earlier.is_some()
            || (leader_epoch > LeaderEpoch(0) && now.since(elected) < MAX_REQUEST_AGE)
            || self.deleted_topics.get(topic).is_some_and(|until| now < *until)
            || now < self.incomplete_until
            || self.lowest.contains_key(&(batch.producer_id, None));
        let probed_in = Some(leader_epoch);
        let is_retry = known.is_some_and(|known| known.is_of(batch) && known.probed_in == probed_in);
        if batch.base_sequence > 0 && is_uncertain && !is_retry {
            self.insert(key, Refusal { probed_in, ..Refusal::of(batch, now) }, now);
            return false;
        }
        self.lowest.remove(&key);
        true
    }
}

impl Replica {
    /// Uses the table of the broker, which has refusals from before this replica was opened.
    pub(in crate::partition) fn share_refused(&self, refused: &Arc<RefusedBatches>) {
        self.refused.get_or_init(|| refused.clone());
    }

    pub(super) fn refused(&self) -> &RefusedBatches {
        self.refused.get_or_init(Arc::default)
    }

    /// Refuses the batches of one write if any could overtake an earlier one of its producer.
    pub(super) fn check_order(
        &self,
        inner: &Inner,
        batches: &[Prepared],
        now: Mono,
    ) -> Result<(), AppendRejected> {
        let leadership = (inner.state.assignment().leader_epoch, inner.elected);
        // The log compares the further batches of a producer with its first one.
        for run in batches.chunk_by(|one, next| one.header.producer_id == next.header.producer_id) {
            let first = &run[0].header;
            let is_unknown = may_pipeline(first) && inner.log.producers().get(first.producer_id).is_none();
            if is_unknown && !self.refused().0.lock().admit((self.topic(), self.id), leadership, first, now) {
                let message = Some(RETRY_IN_ORDER.into());
                return Err(AppendRejected { message, ..ErrorCode::NotEnoughReplicas.into() });
            }
        }
        Ok(())
    }
}

/// Whether the producer numbers its batches, and may have several in flight. Schedules send one at a time.
fn may_pipeline(batch: &BatchHeader) -> bool {
    (0..LONG_LIVED_PRODUCER).contains(&batch.producer_id) && batch.base_sequence >= 0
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
    )
}
