//! The unacknowledged batches of one partition, and the decision to send them again.

use super::{MAX_IN_FLIGHT, NewRecord, WriteEvent, WriterOptions};
use crate::error::ClientError;
use crate::retries::backoff;
use bytes::Bytes;
use common::retries::RetryBackoff;
use common::timing::max_encoded_size;
use common::types::{ErrorCode, NamedPartition};
use std::collections::VecDeque;
use std::time::Duration;
use storage::batch::{BatchBuilder, BatchHeader, Prepared, ProducerFields, next_sequence};
use tokio::time::Instant;
use transport::wire::queues::{QUEUE_FULL, SCHEDULE_FULL};

/// Long enough for the restart of a broker.
pub(super) const MAX_OUTAGE: Duration = Duration::from_secs(30);
/// A broker can learn of a new topic later than the client.
const NEW_TOPIC_TIME: Duration = Duration::from_secs(5);
/// A leader still knows a producer for this time after an append. It accepts any sequence of one that it does not
/// know (KIP-360), so a second batch could overtake a refused first one.
const KNOWN_TIME: Duration = Duration::from_secs(10);
/// A leader recognises the repetition of only so many of a producer's last batches.
const RECOGNISED_BATCHES: usize = 5;
/// A leader can return these after it has appended the batch.
const INCONCLUSIVE: [ErrorCode; 5] = [
    ErrorCode::KafkaStorageError,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::RequestTimedOut,
    ErrorCode::UnknownServerError,
];

#[derive(Debug)]
pub(super) struct PartitionQueue<M> {
    pub place: NamedPartition,
    /// `None` after a failure that another leader could end.
    pub leader: Option<i32>,
    pub is_closed: bool,
    /// Of all its batches.
    pub bytes: usize,
    /// With the sequence of the next sealed batch.
    producer: ProducerFields,
    open: Option<(BatchBuilder, Vec<M>)>,
    /// Uncompressed. The next batch is probably like the last one.
    last_batch_bytes: usize,
    /// The oldest first: those that are `unrecognised`, those `passed`, those `in_flight`, and the rest.
    sealed: VecDeque<SealedBatch<M>>,
    /// The leader has refused their sequences, perhaps because it has stored too many later batches. It accepts only
    /// consecutive sequences, so its acknowledgement of the next batch proves that they are stored.
    unrecognised: usize,
    /// The responses since the oldest batch has failed. These batches are sent again, whatever their responses were.
    passed: usize,
    in_flight: usize,
    /// The error of the oldest batch, until the later ones have their responses.
    error: Option<ClientError>,
    acknowledged_at: Option<Instant>,
    delay: Option<Delay>,
}

#[derive(Debug)]
struct SealedBatch<M> {
    bytes: Bytes,
    records: i64,
    marks: Vec<M>,
    /// An attempt may have stored it.
    is_in_doubt: bool,
}

/// The failed attempts of the oldest batch.
#[derive(Debug)]
struct Delay {
    backoff: RetryBackoff,
    retry_at: Instant,
    refused_since: Option<Instant>,
    outage_since: Option<Instant>,
    is_unlimited: bool,
}

impl<M: Copy> PartitionQueue<M> {
    pub fn new(place: NamedPartition, leader: i32, producer: ProducerFields) -> PartitionQueue<M> {
        PartitionQueue {
            place,
            leader: Some(leader),
            is_closed: false,
            bytes: 0,
            producer,
            open: None,
            last_batch_bytes: 0,
            sealed: VecDeque::new(),
            unrecognised: 0,
            passed: 0,
            in_flight: 0,
            error: None,
            acknowledged_at: None,
            delay: None,
        }
    }

    pub fn push(
        &mut self,
        record: NewRecord<'_>,
        mark: M,
        options: &WriterOptions,
    ) -> Result<(), ClientError> {
        let NewRecord { timestamp, key, value, headers } = record;
        let size = max_encoded_size(key, value, headers.iter().copied());
        if self.open.as_ref().is_some_and(|(batch, _)| batch.len() + size > options.batch_bytes) {
            self.seal()?;
        }
        let (batch, marks) = self.open.get_or_insert_with(|| {
            let batch = BatchBuilder::new(options.codec.into()).producer(self.producer);
            (batch.reserving(self.last_batch_bytes + self.last_batch_bytes / 8), vec![])
        });
        let before = batch.len();
        batch.push(timestamp, key, value, headers);
        marks.push(mark);
        self.bytes += batch.len() - before;
        if marks.len() >= options.batch_records { self.seal() } else { Ok(()) }
    }

    pub fn push_batch(&mut self, batch: Prepared, marks: Vec<M>) -> Result<(), ClientError> {
        self.seal()?;
        let ProducerFields { id: producer_id, epoch: producer_epoch, base_sequence } = self.producer;
        let header = BatchHeader { producer_id, producer_epoch, base_sequence, ..batch.header };
        let batch =
            Prepared::sealed(header, batch.body).map_err(|error| ClientError::unwritable(error.into()))?;
        self.add_sealed(&batch, marks);
        Ok(())
    }

    pub fn seal(&mut self) -> Result<(), ClientError> {
        let Some((batch, marks)) = self.open.take() else { return Ok(()) };
        self.bytes -= batch.len();
        self.last_batch_bytes = batch.len();
        match batch.finish() {
            Ok(batch) => self.add_sealed(&batch, marks),
            Err(error) => {
                // Its records stay unwritten.
                self.sealed.push_back(SealedBatch {
                    bytes: Bytes::new(),
                    records: 0,
                    marks,
                    is_in_doubt: false,
                });
                self.is_closed = true;
                return Err(ClientError::unwritable(error));
            }
        }
        Ok(())
    }

    fn add_sealed(&mut self, batch: &Prepared, marks: Vec<M>) {
        if self.is_idempotent() {
            self.producer.base_sequence = next_sequence(batch.header.last_sequence());
        }
        self.bytes += batch.size();
        self.sealed.push_back(SealedBatch {
            bytes: batch.to_bytes(),
            records: batch.header.count.into(),
            marks,
            is_in_doubt: false,
        });
    }

    fn is_idempotent(&self) -> bool {
        self.producer != ProducerFields::NONE
    }

    pub fn sealed_count(&self) -> usize {
        self.sealed.len()
    }

    pub fn has_work(&self) -> bool {
        !self.is_closed && (self.open.is_some() || !self.sealed.is_empty())
    }

    pub fn is_delayed(&self) -> bool {
        !self.is_closed && (self.delay.is_some() || self.error.is_some())
    }

    /// `None` unless a retry is pending.
    pub fn retry_at(&self) -> Option<Instant> {
        self.delay.as_ref().filter(|_| !self.is_closed && self.in_flight == 0).map(|delay| delay.retry_at)
    }

    pub fn needs_leader(&self, now: Instant) -> bool {
        self.leader.is_none() && self.retry_at().is_some_and(|at| at <= now)
    }

    /// The leader, if it can get a batch now. An open batch collects records while others are in flight.
    pub fn ready_for(&self, now: Instant) -> Option<i32> {
        let is_ready = if !self.has_work() {
            false
        } else if self.in_flight == 0 {
            self.retry_at().is_none_or(|at| at <= now)
        } else {
            self.is_known(now) && !self.is_delayed() && self.in_flight < self.sealed.len().min(MAX_IN_FLIGHT)
        };
        self.leader.filter(|_| is_ready)
    }

    /// Whether the leader checks the sequence of the next batch, so that several can be in flight.
    pub fn is_known(&self, now: Instant) -> bool {
        self.is_idempotent() && self.acknowledged_at.is_some_and(|at| now < at + KNOWN_TIME)
    }

    /// The batch counts as in flight.
    pub fn next_batch(&mut self) -> Result<Bytes, ClientError> {
        if self.sealed.is_empty() {
            self.seal()?;
        }
        self.in_flight += 1;
        Ok(self.sealed[self.unrecognised + self.in_flight - 1].bytes.clone())
    }

    /// Takes the outcome of the oldest batch in flight.
    pub fn answered(
        &mut self,
        partition: usize,
        outcome: Result<i64, ClientError>,
        options: &WriterOptions,
    ) -> Option<WriteEvent<M>> {
        self.in_flight -= 1;
        if let (0, Ok(offset)) = (self.passed, &outcome) {
            return self.acknowledged(partition, *offset);
        }
        let code = outcome.as_ref().err().and_then(ClientError::code);
        if code == Some(ErrorCode::OutOfOrderSequenceNumber) && self.may_be_overtaken() {
            self.unrecognised += 1;
            return None;
        }
        self.sealed[self.unrecognised + self.passed].is_in_doubt |=
            code.is_none_or(|code| INCONCLUSIVE.contains(&code));
        self.passed += 1;
        self.error = self.error.take().or(outcome.err());
        if self.in_flight > 0 {
            return None;
        }
        self.passed = 0;
        let error = self.error.take()?;
        self.delay(partition, error, options)
    }

    /// Whether the leader may have stored so many batches after a repeated one that it does not recognise it.
    fn may_be_overtaken(&self) -> bool {
        let later = self.sealed.get(self.unrecognised + RECOGNISED_BATCHES);
        self.delay.is_some() && self.in_flight + self.passed == 0 && later.is_some_and(|it| it.is_in_doubt)
    }

    /// `offset` is that of the batch after the unrecognised ones.
    fn acknowledged(&mut self, partition: usize, offset: i64) -> Option<WriteEvent<M>> {
        let earlier = Vec::from_iter(self.sealed.drain(..std::mem::take(&mut self.unrecognised)));
        let SealedBatch { bytes, mut marks, .. } = self.sealed.pop_front()?;
        self.bytes -= bytes.len() + earlier.iter().map(|batch| batch.bytes.len()).sum::<usize>();
        let first_offset = offset - earlier.iter().map(|batch| batch.records).sum::<i64>();
        marks.splice(..0, earlier.into_iter().flat_map(|batch| batch.marks));
        (self.delay, self.acknowledged_at) = (None, Some(Instant::now()));
        Some(WriteEvent::Written { partition, first_offset, marks })
    }

    /// Plans another attempt for the oldest batch, or gives it up. No batch is in flight.
    pub fn delay(
        &mut self,
        partition: usize,
        error: ClientError,
        options: &WriterOptions,
    ) -> Option<WriteEvent<M>> {
        if self.is_closed {
            return None;
        }
        // Another leader may lack them.
        self.unrecognised = 0;
        let now = Instant::now();
        let may_repeat =
            self.is_idempotent() || error.is_transient() || self.sealed.iter().all(|it| !it.is_in_doubt);
        let delay = self.delay.get_or_insert(Delay {
            backoff: backoff(),
            retry_at: now,
            refused_since: None,
            outage_since: None,
            is_unlimited: false,
        });
        let has_time = if error.code() == Some(ErrorCode::NotEnoughReplicas) {
            delay.outage_since = None;
            delay.is_unlimited = options.outwaits_queue && is_full(&error);
            delay.is_unlimited || now - *delay.refused_since.get_or_insert(now) < options.wait
        } else {
            self.leader = None;
            let lasted = now - *delay.outage_since.get_or_insert(now);
            if error.code() == Some(ErrorCode::UnknownTopicOrPartition) {
                lasted < NEW_TOPIC_TIME
            } else {
                may_repeat && can_pass(&error) && (delay.is_unlimited || lasted < MAX_OUTAGE)
            }
        };
        if !has_time {
            return self.fail(partition, error);
        }
        delay.retry_at = now + delay.backoff.interval();
        Some(WriteEvent::Delayed { error, is_unlimited: delay.is_unlimited })
    }

    pub fn fail(&mut self, partition: usize, error: ClientError) -> Option<WriteEvent<M>> {
        self.is_closed = true;
        let (first, _) = self.unwritten().next()?;
        Some(WriteEvent::Failed { partition, error, first })
    }

    pub fn unwritten(&self) -> impl Iterator<Item = (M, bool)> {
        let first = self.unrecognised + self.passed;
        let in_flight = first..first + self.in_flight;
        let sealed = self.sealed.iter().enumerate();
        let sealed =
            sealed.map(move |(at, batch)| (&batch.marks, batch.is_in_doubt || in_flight.contains(&at)));
        let all = sealed.chain(self.open.iter().map(|(_, marks)| (marks, false)));
        all.flat_map(|(marks, is_in_doubt)| marks.iter().map(move |mark| (*mark, is_in_doubt)))
    }
}

/// A full queue or schedule has the error code of missing replicas, the only one after which all producers retry.
fn is_full(error: &ClientError) -> bool {
    let ClientError::Refused { why, .. } = error else { return false };
    [QUEUE_FULL, SCHEDULE_FULL].iter().any(|full| why.starts_with(full))
}

fn can_pass(error: &ClientError) -> bool {
    // A leader whose disk has failed is replaced.
    let codes =
        [ErrorCode::KafkaStorageError, ErrorCode::NotEnoughReplicasAfterAppend, ErrorCode::RequestTimedOut];
    error.is_outage() || error.is_transient() || error.code().is_some_and(|code| codes.contains(&code))
}
