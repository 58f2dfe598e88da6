//! A transactional copier: writes a record for each of the next inputs to two partitions, and commits its position in
//! the same transaction. It aborts some transactions, and dies in the middle of others. Its last request may then
//! arrive while the next instance aborts the transaction.

pub mod shared_epochs;

use super::wire::{Wire, checked, text};
use super::{Client, PORT, Phase, RETRY_INTERVAL, admin};
use crate::invariants::transactions::{Copies, Outcome, Transaction};
use crate::net::address;
use common::seam::Clock;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use std::io;
use std::ops::Range;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use tokio::time::sleep;

/// The topic that all copiers write to, and its partitions.
pub const COPIES: &str = "copies";
pub const PARTITIONS: i32 = 2;
const PRODUCE: i16 = 12;
const PRODUCE_WITHOUT_KIP_890: i16 = 11;
const INIT_PRODUCER_ID: i16 = 5;
pub const TXN_OFFSET_COMMIT: i16 = 5;
pub const END_TXN: i16 = 5;
const FIND_COORDINATOR: i16 = 3;
const OFFSET_FETCH: i16 = 7;
const GROUP: i8 = 0;
pub const TRANSACTION: i8 = 1;
/// `transaction.timeout.ms`.
const TIMEOUT_MS: i32 = 4_000;
/// The most inputs of one transaction.
const MAX_INPUTS: usize = 8;
/// One transaction in this many is aborted.
const ABORT_ONE_IN: usize = 4;
/// After one request in this many, the copier dies without waiting for the response.
const DIE_ONE_IN: usize = 30;

struct Copier {
    client: Client,
    id: String,
    /// Consecutive transactions have the same epoch, as in clients without KIP-890.
    shares_epochs: bool,
    transactions: Vec<Transaction>,
    /// The next sequence number in each partition.
    sequences: [i32; PARTITIONS as usize],
}

/// Producer id and epoch.
pub type Identity = (i64, i16);

/// Runs until the scenario ends.
pub async fn run(client: Client, number: u8) {
    run_instances(client, number, false).await;
}

/// Like [`run`], without KIP-890.
pub async fn run_with_shared_epochs(client: Client, number: u8) {
    run_instances(client, number, true).await;
}

async fn run_instances(client: Client, number: u8, shares_epochs: bool) {
    admin::create(&client, COPIES, PARTITIONS, -1, &[("retention.ms", "-1")]).await;
    let id = format!("copier-{number}");
    let mut copier =
        Copier { id, client: client.clone(), shares_epochs, transactions: vec![], sequences: [0; _] };
    while client.phase() == Phase::Work {
        let copied = if shares_epochs { copier.copy_in_one_epoch().await } else { copier.copy().await };
        if let Err(error) = copied {
            tracing::debug!(copier.id, %error, "copier starts again");
        }
        client.pause(100).await;
    }
    while !client.is_healthy() {
        sleep(RETRY_INTERVAL).await;
    }
    // A new instance ends the last transaction.
    client.until_done(|| async { copier.init(&mut copier.coordinator(TRANSACTION).await?).await }).await;
    let position = client.until_done(|| copier.position()).await;
    client.history.copied(copier.id, Copies { transactions: copier.transactions, position });
    client.history.finished();
}

impl Copier {
    /// Copies until an error.
    async fn copy(&mut self) -> io::Result<()> {
        let mut coordinator = self.coordinator(TRANSACTION).await?;
        let (mut producer, mut epoch) = self.init(&mut coordinator).await?;
        let mut position = self.position().await?;
        while self.client.phase() == Phase::Work {
            self.client.pause(200).await;
            let next = position + 2 + self.client.below(MAX_INPUTS) as i64;
            self.begin(position..next);
            self.sequences.fill(0);
            let middle = (position + next) / 2;
            for inputs in [position..middle, middle..next] {
                for partition in 0..PARTITIONS {
                    self.produce(producer, epoch, partition, inputs.clone()).await?;
                }
            }
            self.commit_position(producer, epoch, next).await?;
            if self.client.below(ABORT_ONE_IN) == 0 {
                (producer, epoch) = self.end(&mut coordinator, producer, epoch, false).await?;
                continue;
            }
            self.ended(Outcome::Unknown);
            (producer, epoch) = self.end(&mut coordinator, producer, epoch, true).await?;
            self.ended(Outcome::Committed);
            position = next;
        }
        Ok(())
    }

    fn begin(&mut self, inputs: Range<i64>) {
        self.transactions.push(Transaction { inputs, values: vec![], outcome: Outcome::Aborted });
    }

    fn ended(&mut self, outcome: Outcome) {
        self.transactions.last_mut().expect("a transaction").outcome = outcome;
    }

    /// Sends a request, after which the copier may die.
    async fn call<R: Request>(&self, wire: &mut Wire, version: i16, request: &R) -> io::Result<R::Response> {
        // A new instance has a new epoch, which would fence the late requests of shared ones.
        if !self.shares_epochs && self.client.below(DIE_ONE_IN) == 0 {
            wire.send(version, request).await?;
            return Err(io::Error::other("the copier dies"));
        }
        wire.call(version, request).await
    }

    async fn coordinator(&self, key_type: i8) -> io::Result<Wire> {
        coordinator(&self.client, &self.id, key_type).await
    }

    async fn init(&self, coordinator: &mut Wire) -> io::Result<Identity> {
        init(coordinator, &self.id, TIMEOUT_MS).await
    }

    /// The committed position, once no transaction can change it.
    async fn position(&self) -> io::Result<i64> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(TopicName(text(COPIES)))
            .with_partition_indexes(vec![0]);
        let request = OffsetFetchRequest::default()
            .with_group_id(GroupId(text(&self.id)))
            .with_topics(Some(vec![topic]))
            .with_require_stable(true);
        let answer = self.coordinator(GROUP).await?.call(OFFSET_FETCH, &request).await?;
        checked(answer.error_code)?;
        let partition = answer.topics.first().and_then(|topic| topic.partitions.first());
        let partition = partition.ok_or(io::ErrorKind::InvalidData)?;
        checked(partition.error_code)?;
        Ok(partition.committed_offset.max(0))
    }

    /// Copies the even inputs to one partition, and the odd ones to the other.
    async fn produce(
        &mut self,
        producer: i64,
        epoch: i16,
        partition: i32,
        inputs: Range<i64>,
    ) -> io::Result<()> {
        let count = inputs.filter(|input| input % i64::from(PARTITIONS) == i64::from(partition)).count();
        if count == 0 {
            return Ok(());
        }
        let history = &self.client.history;
        let values = history.new_values(COPIES, partition, producer, count);
        self.transactions.last_mut().expect("a transaction").values.extend(&values);
        match self.send(producer, epoch, partition, &values).await {
            Ok(offset) => {
                history.acknowledged(COPIES, partition, offset, &values);
                self.sequences[partition as usize] += count as i32;
            }
            Err(error) => {
                history.gave_up(COPIES, partition, producer);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Writes a batch, and returns its offset.
    async fn send(
        &self,
        producer: i64,
        epoch: i16,
        partition: i32,
        values: &[u64],
    ) -> io::Result<Option<i64>> {
        let fields =
            ProducerFields { id: producer, epoch, base_sequence: self.sequences[partition as usize] };
        let mut batch = BatchBuilder::new(Compression::NONE).producer(fields).transactional();
        let now = Clock::wall().unix_ms();
        for value in values {
            batch.push(now, Some(&value.to_be_bytes()), None, &[]);
        }
        let data = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batch.finish().expect("a batch").to_bytes()));
        let data =
            TopicProduceData::default().with_name(TopicName(text(COPIES))).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(TransactionalId(text(&self.id))))
            .with_acks(-1)
            .with_timeout_ms(TIMEOUT_MS)
            .with_topic_data(vec![data]);
        let (mut leader, _) = self.client.leader(COPIES, partition).await?;
        let version = if self.shares_epochs { PRODUCE_WITHOUT_KIP_890 } else { PRODUCE };
        let answer = self.call(&mut leader, version, &request).await?;
        let answer = &answer.responses[0].partition_responses[0];
        checked(answer.error_code)?;
        Ok((answer.base_offset >= 0).then_some(answer.base_offset))
    }

    async fn commit_position(&self, producer: i64, epoch: i16, position: i64) -> io::Result<()> {
        let request = position_request(&self.id, (producer, epoch), COPIES, position);
        let mut coordinator = self.coordinator(GROUP).await?;
        let answer = self.call(&mut coordinator, TXN_OFFSET_COMMIT, &request).await?;
        checked(answer.topics[0].partitions[0].error_code)
    }

    /// Returns the epoch of the next transaction.
    async fn end(
        &self,
        coordinator: &mut Wire,
        producer: i64,
        epoch: i16,
        committed: bool,
    ) -> io::Result<Identity> {
        let request = end_request(&self.id, (producer, epoch), committed);
        let answer = self.call(coordinator, END_TXN, &request).await?;
        checked(answer.error_code)?;
        Ok((answer.producer_id.0, answer.producer_epoch))
    }
}

pub async fn coordinator(client: &Client, id: &str, key_type: i8) -> io::Result<Wire> {
    let request = FindCoordinatorRequest::default().with_key(text(id)).with_key_type(key_type);
    let answer = client.any_broker().await?.call(FIND_COORDINATOR, &request).await?;
    checked(answer.error_code)?;
    client.connect(address(answer.node_id.0 as u8, PORT)).await
}

/// Starts a new instance of a transactional producer, which aborts the open transaction of the previous one.
pub async fn init(coordinator: &mut Wire, id: &str, timeout_ms: i32) -> io::Result<Identity> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(id))))
        .with_transaction_timeout_ms(timeout_ms)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let answer = coordinator.call(INIT_PRODUCER_ID, &request).await?;
    checked(answer.error_code)?;
    Ok((answer.producer_id.0, answer.producer_epoch))
}

/// For the first partition, in the group with the name of the transactional id.
pub fn position_request(
    id: &str,
    (producer, epoch): Identity,
    topic: &str,
    position: i64,
) -> TxnOffsetCommitRequest {
    let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(position);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(TopicName(text(topic)))
        .with_partitions(vec![partition]);
    TxnOffsetCommitRequest::default()
        .with_transactional_id(TransactionalId(text(id)))
        .with_producer_id(ProducerId(producer))
        .with_producer_epoch(epoch)
        .with_group_id(GroupId(text(id)))
        .with_topics(vec![topic])
}

pub fn end_request(id: &str, (producer, epoch): Identity, committed: bool) -> EndTxnRequest {
    EndTxnRequest::default()
        .with_transactional_id(TransactionalId(text(id)))
        .with_producer_id(ProducerId(producer))
        .with_producer_epoch(epoch)
        .with_committed(committed)
}
