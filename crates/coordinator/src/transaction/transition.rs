//! The transitions of a transactional id. Pure: the coordinator writes the returned record.

use super::record::{NamedPartition, TransactionRecord, TransactionStatus};
use super::topics::TransactionTopics;
use common::types::{ErrorCode, ProducerIdAndEpoch, Wall};
use metadata::MetadataImage;
use std::collections::BTreeSet;

/// The last epoch that a client gets. The marker of its transaction may have the next one, which is the last of all.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// The effect of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transition {
    /// The client uses this producer id and epoch once the record is committed.
    Changed(TransactionRecord, ProducerIdAndEpoch),
    /// The request repeats an earlier one.
    Unchanged(ProducerIdAndEpoch),
    /// The present transaction is aborted first. Then the request is repeated.
    Aborts(TransactionRecord),
    /// The request needs a producer id that nobody has.
    NeedsProducerId,
}

impl TransactionRecord {
    /// A new transactional id.
    pub fn new(producer_id: i64, timeout_ms: i32, now: Wall) -> TransactionRecord {
        TransactionRecord {
            producer: ProducerIdAndEpoch { id: producer_id, epoch: 0 },
            timeout_ms,
            status: TransactionStatus::Empty,
            partitions: BTreeSet::new(),
            topics: TransactionTopics::default(),
            updated: now,
            started: None,
            previous_producer_id: producer_id,
            next_producer_id: None,
            bumps_epoch: false,
            last_producer: None,
        }
    }

    /// InitProducerId: fences older instances of the producer with the next epoch. `known` are the id and epoch of an
    /// instance that continues.
    pub fn init(
        &self,
        known: Option<ProducerIdAndEpoch>,
        timeout_ms: i32,
        fresh_id: i64,
        bumps_epoch: bool,
        now: Wall,
    ) -> Result<Transition, ErrorCode> {
        let is_retry = known.map_or(Ok(false), |known| self.is_retry(known))?;
        if self.status == TransactionStatus::Ongoing {
            return Ok(Transition::Aborts(self.fenced(bumps_epoch, now)));
        }
        let ProducerIdAndEpoch { id, epoch } = self.producer;
        let producer = match is_retry {
            true if epoch <= LAST_EPOCH => self.producer,
            _ if epoch >= LAST_EPOCH => ProducerIdAndEpoch { id: fresh_id, epoch: 0 },
            _ => ProducerIdAndEpoch { id, epoch: epoch + 1 },
        };
        let previous_producer_id = if producer == self.producer { self.previous_producer_id } else { id };
        let record = TransactionRecord {
            producer,
            last_producer: known,
            previous_producer_id,
            ..TransactionRecord::new(producer.id, timeout_ms, now)
        };
        Ok(Transition::Changed(record, producer))
    }

    /// Whether the client did not get the response to an earlier request that gave it the present epoch (KIP-360).
    /// Refuses instances that were replaced.
    fn is_retry(&self, known: ProducerIdAndEpoch) -> Result<bool, ErrorCode> {
        if known == self.producer {
            return Ok(false);
        }
        // A new coordinator does not know the last producer, but the end of its transaction.
        let is_last = self.last_producer == Some(known) || self.has_ended(known);
        if is_last { Ok(true) } else { Err(ErrorCode::ProducerFenced) }
    }

    /// Whether the present producer id replaced that of `known`, because its epochs were used up.
    fn has_replaced(&self, known: ProducerIdAndEpoch) -> bool {
        self.producer.epoch == 0
            && self.previous_producer_id != self.producer.id
            && known.id == self.previous_producer_id
            && known.epoch >= LAST_EPOCH
    }

    /// Refuses other producers and older epochs.
    pub fn check(&self, producer: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        if producer.id != self.producer.id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if producer.epoch != self.producer.epoch { Err(ErrorCode::ProducerFenced) } else { Ok(()) }
    }

    /// AddPartitionsToTxn: begins the transaction, or continues it.
    pub fn add(
        &self,
        producer: ProducerIdAndEpoch,
        partitions: &BTreeSet<NamedPartition>,
        image: &MetadataImage,
        now: Wall,
    ) -> Result<Transition, ErrorCode> {
        self.check(producer)?;
        if self.missing(partitions).next().is_none() {
            return Ok(Transition::Unchanged(producer));
        }
        let is_open = self.status == TransactionStatus::Ongoing;
        let mut record = TransactionRecord {
            status: TransactionStatus::Ongoing,
            started: if is_open { self.started } else { Some(now) },
            updated: now,
            ..self.clone()
        };
        if !is_open {
            record.partitions.clear();
        }
        record.partitions.extend(partitions.iter().cloned());
        record.topics.add(partitions, image);
        Ok(Transition::Changed(record, producer))
    }

    /// The partitions that are not in the open transaction.
    pub fn missing<'a>(
        &self,
        partitions: &'a BTreeSet<NamedPartition>,
    ) -> impl Iterator<Item = &'a NamedPartition> {
        let is_open = self.status == TransactionStatus::Ongoing;
        partitions.iter().filter(move |partition| !is_open || !self.partitions.contains(*partition))
    }

    /// EndTxn of a client that keeps its epoch.
    pub fn end(
        &self,
        producer: ProducerIdAndEpoch,
        committed: bool,
        now: Wall,
    ) -> Result<Transition, ErrorCode> {
        self.check(producer)?;
        match self.status {
            TransactionStatus::Ongoing => {
                let record = self.prepared(committed, now);
                Ok(Transition::Changed(TransactionRecord { bumps_epoch: false, ..record }, producer))
            }
            status if status == complete(committed) => Ok(Transition::Unchanged(producer)),
            _ => Err(ErrorCode::InvalidTxnState),
        }
    }

    /// EndTxn of a client that continues with the next epoch (KIP-890). An abort may end an empty transaction: the
    /// client does not know whether its first batch arrived.
    pub fn end_epoch(
        &self,
        producer: ProducerIdAndEpoch,
        committed: bool,
        fresh_id: Option<i64>,
        now: Wall,
    ) -> Result<Transition, ErrorCode> {
        if self.has_ended(producer) {
            return self.repeat_end(committed, fresh_id, now);
        }
        self.check(producer)?;
        if committed && self.status != TransactionStatus::Ongoing {
            return Err(ErrorCode::InvalidTxnState);
        }
        let next = if producer.epoch >= LAST_EPOCH {
            match fresh_id {
                Some(id) => ProducerIdAndEpoch { id, epoch: 0 },
                None => return Ok(Transition::NeedsProducerId),
            }
        } else {
            ProducerIdAndEpoch { epoch: producer.epoch + 1, ..producer }
        };
        let mut record = TransactionRecord {
            next_producer_id: Some(next.id).filter(|id| *id != producer.id),
            ..self.prepared(committed, now).with_next_epoch()
        };
        if self.status != TransactionStatus::Ongoing {
            record =
                TransactionRecord { started: None, partitions: BTreeSet::new(), ..record }.completed(now);
        }
        Ok(Transition::Changed(record, next))
    }

    /// Whether the last transaction of `producer` ended under KIP-890, so that this id has its next epoch.
    fn has_ended(&self, producer: ProducerIdAndEpoch) -> bool {
        let is_next =
            producer.id == self.producer.id && producer.epoch.checked_add(1) == Some(self.producer.epoch);
        self.bumps_epoch && (is_next || self.has_replaced(producer))
    }

    /// EndTxn for a transaction that has ended.
    fn repeat_end(&self, committed: bool, fresh_id: Option<i64>, now: Wall) -> Result<Transition, ErrorCode> {
        if !matches!(self.status, TransactionStatus::CompleteCommit | TransactionStatus::CompleteAbort) {
            return Err(ErrorCode::ProducerFenced);
        }
        if self.status != complete(committed) {
            return Err(ErrorCode::InvalidTxnState);
        }
        // After a timeout in the last epoch, nobody has chosen the next producer id yet.
        match (self.producer.epoch > LAST_EPOCH, fresh_id) {
            (false, _) => Ok(Transition::Unchanged(self.producer)),
            (true, None) => Ok(Transition::NeedsProducerId),
            (true, Some(id)) => {
                let record = TransactionRecord { next_producer_id: Some(id), ..self.clone() }.completed(now);
                let producer = record.producer;
                Ok(Transition::Changed(record, producer))
            }
        }
    }

    /// Aborts the transaction with the next epoch: the producer is too slow, or has a newer instance. Under KIP-890,
    /// the producer may ask for that epoch and continue.
    pub fn fenced(&self, bumps_epoch: bool, now: Wall) -> TransactionRecord {
        let record = self.prepared(false, now).with_next_epoch();
        if bumps_epoch { record } else { TransactionRecord { bumps_epoch, last_producer: None, ..record } }
    }

    fn prepared(&self, committed: bool, now: Wall) -> TransactionRecord {
        let status =
            if committed { TransactionStatus::PrepareCommit } else { TransactionStatus::PrepareAbort };
        let topics = if committed { self.topics.clone() } else { TransactionTopics::default() };
        TransactionRecord { status, topics, updated: now, ..self.clone() }
    }

    fn with_next_epoch(self) -> TransactionRecord {
        let ProducerIdAndEpoch { id, epoch } = self.producer;
        let producer = ProducerIdAndEpoch { id, epoch: epoch.saturating_add(1) };
        TransactionRecord { producer, last_producer: Some(self.producer), bumps_epoch: true, ..self }
    }

    /// All partitions have their marker.
    pub fn completed(&self, now: Wall) -> TransactionRecord {
        let producer = match self.next_producer_id {
            Some(id) => ProducerIdAndEpoch { id, epoch: 0 },
            None => self.producer,
        };
        let committed =
            matches!(self.status, TransactionStatus::PrepareCommit | TransactionStatus::CompleteCommit);
        TransactionRecord {
            producer,
            status: complete(committed),
            partitions: BTreeSet::new(),
            topics: TransactionTopics::default(),
            updated: now,
            previous_producer_id: self.producer.id,
            next_producer_id: None,
            ..self.clone()
        }
    }
}

fn complete(committed: bool) -> TransactionStatus {
    if committed { TransactionStatus::CompleteCommit } else { TransactionStatus::CompleteAbort }
}
