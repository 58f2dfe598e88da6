//! Numbers the batches of standard queues as an idempotent producer does, so that a retry stores nothing twice.
//!
//! A producer has one batch in flight, so a partition gets as many producers as it has concurrent requests.

use crate::recent::RecentValues;
use bytes::Bytes;
use client::ClientError;
use common::types::{TopicPartition, Uuid};
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{BatchHeader, Prepared, ProducerFields};
use storage::producers::LONG_LIVED_PRODUCER;
use storage::sync::Mutex;

/// The first id of these producers, and the number of such ids, which are drawn at random. No cluster allocates them,
/// restores use higher ones, and they expire as usual. A leader relies on each having only one batch in flight.
const FIRST_ID: i64 = LONG_LIVED_PRODUCER >> 2;
/// The default of `producer.id.expiration.ms`. A partition would remember the earlier producers beside new ones.
const MAX_IDLE: Duration = Duration::from_hours(24);

/// Each producer with the epoch and the sequence of its next batch.
type IdleProducers = Mutex<Vec<ProducerFields>>;

pub(crate) struct SqsProducers(RecentValues<TopicPartition, IdleProducers>);

/// A producer with its one batch. It becomes idle again when it is dropped.
pub(crate) struct LentProducer {
    pub at: TopicPartition,
    fields: ProducerFields,
    /// The number of records, once the leader has confirmed them.
    confirmed: Option<i32>,
    idle: Arc<IdleProducers>,
}

impl SqsProducers {
    pub fn new() -> SqsProducers {
        SqsProducers(RecentValues::kept_for(MAX_IDLE))
    }

    pub(crate) fn lend(&self, at: TopicPartition) -> LentProducer {
        let idle = self.0.get_or(at, Mutex::default);
        let fields = idle.lock().pop().unwrap_or_else(new_producer);
        LentProducer { at, fields, confirmed: None, idle }
    }
}

impl LentProducer {
    pub fn number(&self, batch: &Prepared) -> Result<Bytes, ClientError> {
        let ProducerFields { id, epoch, base_sequence } = self.fields;
        let header = BatchHeader { producer_id: id, producer_epoch: epoch, base_sequence, ..batch.header };
        let sealed = Prepared::sealed(header, batch.body.clone());
        Ok(sealed.map_err(|error| ClientError::unwritable(error.into()))?.to_bytes())
    }

    pub fn confirm(mut self, batch: &Prepared) {
        self.confirmed = Some(batch.header.count);
    }

    /// Whether the leader expects to know an earlier batch. It accepts the first one of an epoch in any case.
    pub(crate) fn follows_batch(&self) -> bool {
        self.fields.base_sequence > 0
    }

    /// Begins a new epoch, in which the leader refuses late requests of the earlier ones.
    pub fn restart(&mut self) {
        self.fields = match self.fields.epoch + 1 {
            i16::MAX => new_producer(),
            epoch => ProducerFields { epoch, base_sequence: 0, ..self.fields },
        };
    }
}

impl Drop for LentProducer {
    /// Without a confirmation, the log may or may not have the batch, so the next sequence is unknown.
    fn drop(&mut self) {
        match self.confirmed.and_then(|count| self.fields.base_sequence.checked_add(count)) {
            Some(next) => self.fields.base_sequence = next,
            None => self.restart(),
        }
        self.idle.lock().push(self.fields);
    }
}

fn new_producer() -> ProducerFields {
    let random = Uuid::new_v4().as_u64_pair().1 as i64;
    ProducerFields { id: FIRST_ID | (random & (FIRST_ID - 1)), epoch: 0, base_sequence: 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::batch::BatchBuilder;
    use storage::compress::Compression;
    use storage::producers::{AppendDecision, AppendOrigin, Producers};

    const AT: TopicPartition = TopicPartition { topic: Uuid::nil(), partition: 0 };

    fn batch() -> Prepared {
        let mut batch = BatchBuilder::new(Compression::NONE);
        batch.push(0, None, Some(b"created"), &[]);
        batch.push(0, None, Some(b"paid"), &[]);
        batch.finish().unwrap()
    }

    /// Whether the log appends the batch. `None` if it refuses it.
    fn arrives(log: &mut Producers, batch: &Bytes) -> Option<bool> {
        let header = BatchHeader { base_offset: log.end(), ..BatchHeader::parse(batch).unwrap() };
        let is_new = log.check(&header, AppendOrigin::Client).ok()? == AppendDecision::Append;
        if is_new {
            log.apply(&header, None);
        }
        Some(is_new)
    }

    #[tokio::test]
    async fn concurrent_requests_are_stored_once_each_and_their_producers_are_reused() {
        let (producers, mut log) = (SqsProducers::new(), Producers::default());
        for _ in 0..3 {
            let both = [producers.lend(AT), producers.lend(AT)];
            for is_first_attempt in [true, false] {
                let outcomes = both.each_ref().map(|it| arrives(&mut log, &it.number(&batch()).unwrap()));
                assert_eq!(outcomes, [Some(is_first_attempt); 2]);
            }
            both.into_iter().for_each(|producer| producer.confirm(&batch()));
        }
        assert_eq!((log.end(), log.len()), (12, 2));
    }

    #[tokio::test]
    async fn an_abandoned_batch_is_neither_mistaken_for_the_next_one_nor_stored_after_it() {
        for was_stored in [true, false] {
            let (producers, mut log) = (SqsProducers::new(), Producers::default());
            let abandoned = producers.lend(AT).number(&batch()).unwrap();
            if was_stored {
                arrives(&mut log, &abandoned);
            }
            assert_eq!(arrives(&mut log, &producers.lend(AT).number(&batch()).unwrap()), Some(true));
            assert_eq!(arrives(&mut log, &abandoned), None);
        }
    }

    #[tokio::test]
    async fn a_producer_outlasts_its_sequences_and_its_epochs() {
        let producers = SqsProducers::new();
        let mut producer = producers.lend(AT);
        let id = producer.fields.id;
        producer.fields = ProducerFields { id, epoch: i16::MAX - 2, base_sequence: i32::MAX - 1 };
        producer.confirm(&batch());
        assert_eq!(producers.lend(AT).fields, ProducerFields { id, epoch: i16::MAX - 1, base_sequence: 0 });
        let next = producers.lend(AT).fields;
        assert!(next.id != id && next.epoch == 0 && (FIRST_ID..2 * FIRST_ID).contains(&next.id));
    }
}
