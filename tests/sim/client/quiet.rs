//! The clients of a partition that gets a burst of records now and then, like most real ones. On a busy partition, the
//! next append repairs whatever a restart has left stale.
//!
//! Each record is sent once. Those that were acknowledged with `acks=all` stay until they are deleted or replaced.

use super::committed_reader::{committed_batches, fetch};
use super::copier::{self, END_TXN, TRANSACTION};
use super::producer::{PRODUCE_VERSION, request};
use super::wire::{Wire, checked, text};
use super::{Client, Phase, RETRY_INTERVAL, admin};
use crate::invariants::logs::map_records;
use crate::invariants::quiet::{Fate, Ledger, Record};
use common::seam::Clock;
use kafka_protocol::messages::{ProduceRequest, TransactionalId};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use tokio::time::sleep;

pub const ACKS_ALL: i16 = -1;
/// The longest time between two bursts, ms.
const MAX_PAUSE: usize = 4_000;
const MAX_BATCHES: usize = 3;
/// So rare are records with a key of their own. The others replace each other.
const OWN_KEY_ONE_IN: usize = 8;
const TRANSACTION_TIMEOUT_MS: i32 = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuietTopic {
    Plain,
    /// All records are deleted now and then, as in a queue.
    Emptied,
    Compacted,
    /// Compacted, with transactions that span segments.
    Transactional,
    /// Compacted, with unclean elections.
    Unclean,
}

impl QuietTopic {
    pub const fn name(self) -> &'static str {
        match self {
            QuietTopic::Plain => "invoices",
            QuietTopic::Emptied => "tasks",
            QuietTopic::Compacted => "prices",
            QuietTopic::Transactional => "balances",
            QuietTopic::Unclean => "gauges",
        }
    }

    pub fn is_compacted(self) -> bool {
        !matches!(self, QuietTopic::Plain | QuietTopic::Emptied)
    }

    pub fn settings(self) -> Vec<(&'static str, &'static str)> {
        let compacted =
            [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.ms", "100")];
        let others: &[_] = match self {
            QuietTopic::Plain | QuietTopic::Emptied => return vec![("retention.ms", "-1")],
            QuietTopic::Compacted => &[],
            // Compaction cannot merge all of these segments, so it keeps the producer snapshots between them.
            QuietTopic::Transactional => &[("internal.segment.bytes", "200"), ("delete.retention.ms", "1")],
            QuietTopic::Unclean => {
                &[("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")]
            }
        };
        [&compacted, others].concat()
    }
}

/// A clone shares the same state.
#[derive(Clone)]
pub struct QuietPartition {
    pub topic: QuietTopic,
    index: i32,
    client: Client,
    ledger: Arc<Mutex<Ledger>>,
}

impl QuietPartition {
    pub fn new(client: &Client, topic: QuietTopic, index: i32) -> QuietPartition {
        QuietPartition { topic, index, client: client.clone(), ledger: Arc::default() }
    }

    /// Writes at random times until the scenario ends.
    pub async fn run(self) {
        while self.client.phase() == Phase::Work {
            self.client.pause(MAX_PAUSE).await;
            self.clone().write_burst([ACKS_ALL, 1][self.client.below(2)]).await;
            if self.topic == QuietTopic::Emptied && self.client.below(2) == 0 {
                self.clone().empty().await;
            }
        }
        while !self.client.is_healthy() {
            sleep(RETRY_INTERVAL).await;
        }
        self.verify().await;
    }

    /// Ends at the first error.
    pub async fn write_burst(self, acks: i16) {
        if let Err(error) = self.try_burst(acks).await {
            tracing::debug!(topic = self.topic.name(), self.index, %error, "a burst ends early");
        }
    }

    /// The request may be refused or time out.
    pub async fn empty(self) {
        let end = self.ledger.lock().begin_deletion();
        let _ = admin::delete_records(&self.client, self.topic.name(), self.index, end).await;
    }

    /// Checks that the healed partition takes a record, and has the earlier ones.
    pub async fn verify(self) {
        let write = || async { self.write(&mut self.leader().await?, None, ACKS_ALL).await };
        let last = self.client.until_done(write).await;
        if self.topic != QuietTopic::Unclean {
            let first = if self.topic.is_compacted() { 0 } else { self.ledger.lock().first_kept(last) };
            let found = self.client.until_done(|| self.read(first, last)).await;
            if let Some(wrong) = self.ledger.lock().check(&found, self.topic.is_compacted()) {
                self.client.history.violated(format!("{}-{}: {wrong}", self.topic.name(), self.index));
            }
        }
        self.client.history.finished();
    }

    async fn try_burst(&self, acks: i16) -> io::Result<()> {
        let mut leader = self.leader().await?;
        if self.topic == QuietTopic::Transactional && acks == ACKS_ALL && self.client.below(3) == 0 {
            return self.write_transaction(&mut leader).await;
        }
        for _ in 0..1 + self.client.below(MAX_BATCHES) {
            let hot_key = (self.client.below(OWN_KEY_ONE_IN) > 0).then(|| self.hot_key());
            self.write(&mut leader, hot_key, acks).await?;
        }
        Ok(())
    }

    /// Returns the offset of the record.
    async fn write(&self, leader: &mut Wire, hot_key: Option<usize>, acks: i16) -> io::Result<i64> {
        let (number, request) =
            self.next_request(BatchBuilder::new(Compression::NONE), hot_key, Fate::Unknown);
        let offset = self.send(leader, &request.with_acks(acks)).await?;
        if acks == ACKS_ALL {
            self.ledger.lock().decide(number, Fate::StoredAt(offset));
        }
        Ok(offset)
    }

    /// Each has a producer of its own, so that no later marker ends a transaction that is open by mistake.
    async fn write_transaction(&self, leader: &mut Wire) -> io::Result<()> {
        let name = format!("{}-{}", self.topic.name(), self.client.below(usize::MAX));
        let mut coordinator = copier::coordinator(&self.client, &name, TRANSACTION).await?;
        let (id, epoch) = copier::init(&mut coordinator, &name, TRANSACTION_TIMEOUT_MS).await?;
        let mut written = vec![];
        for base_sequence in 0..1 + self.client.below(2) as i32 {
            let fields = ProducerFields { id, epoch, base_sequence };
            let batch = BatchBuilder::new(Compression::NONE).producer(fields).transactional();
            let (number, request) = self.next_request(batch, Some(self.hot_key()), Fate::Aborted);
            let request = request.with_transactional_id(Some(TransactionalId(text(&name))));
            written.push((number, self.send(leader, &request).await?));
            // This record stays, and so does the segment that it begins within the transaction.
            self.write(leader, None, ACKS_ALL).await?;
        }
        let commits = self.client.below(4) > 0;
        written.retain(|_| commits);
        written.iter().for_each(|(number, _)| self.ledger.lock().decide(*number, Fate::Unknown));
        checked(
            coordinator.call(END_TXN, &copier::end_request(&name, (id, epoch), commits)).await?.error_code,
        )?;
        written.iter().for_each(|(number, at)| self.ledger.lock().decide(*number, Fate::StoredAt(*at)));
        Ok(())
    }

    /// Every other partition has just one, so that compaction removes whole leader epochs.
    fn hot_key(&self) -> usize {
        self.client.below(1 + self.index as usize % 2)
    }

    /// A request with one new record, and the number of that record.
    fn next_request(
        &self,
        mut batch: BatchBuilder,
        hot_key: Option<usize>,
        fate: Fate,
    ) -> (usize, ProduceRequest) {
        let is_tombstone = self.topic.is_compacted() && self.client.below(8) == 0;
        let (number, Record { key, value }) = self.ledger.lock().add(hot_key, is_tombstone, fate);
        batch.push(Clock::wall().unix_ms(), Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
        (number, request(self.topic.name(), self.index, batch.finish().expect("a batch").to_bytes()))
    }

    async fn send(&self, leader: &mut Wire, request: &ProduceRequest) -> io::Result<i64> {
        let answer = leader.call(PRODUCE_VERSION, request).await?;
        let answer = &answer.responses[0].partition_responses[0];
        checked(answer.error_code)?;
        self.ledger.lock().appended(answer.base_offset);
        Ok(answer.base_offset)
    }

    /// The committed records from the offset `first` to the offset `last`.
    async fn read(&self, first: i64, last: i64) -> io::Result<Vec<(i64, Record)>> {
        let mut leader = self.leader().await?;
        let (mut records, mut position) = (vec![], first);
        let string = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        while position <= last {
            let found = fetch(&mut leader, self.topic.name(), self.index, position, -1).await?;
            checked(found.error_code)?;
            for batch in committed_batches(&found, &mut position) {
                records.extend(map_records(&batch, |record| {
                    let key = string(record.key.expect("a key"));
                    (record.offset, Record { key, value: record.value.map(string) })
                }));
            }
        }
        Ok(records)
    }

    async fn leader(&self) -> io::Result<Wire> {
        Ok(self.client.leader(self.topic.name(), self.index).await?.0)
    }
}
