//! An idempotent producer with acks=all. After a failure it resends its unacknowledged batches in order, with
//! their sequence numbers. As in librdkafka, the success of a batch implies that of all earlier ones.

use super::wire::{Wire, text};
use super::{Client, Phase, RETRY_INTERVAL};
use bytes::Bytes;
use common::seam::Clock;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse, TopicName};
use std::collections::VecDeque;
use std::io;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use tokio::sync::watch;
use tokio::time::sleep;

/// Last version that names topics; later ones use topic ids.
pub const PRODUCE_VERSION: i16 = 12;
const INIT_PRODUCER_ID_VERSION: i16 = 3;
/// Maximum records of a batch.
const MAX_RECORDS: usize = 6;
/// The most batches in flight that idempotence allows.
const MAX_WINDOW: usize = 5;
/// The longest time between two batches, ms.
const MAX_PAUSE: usize = 80;
/// A short-lived producer gives up its oldest batch after one refusal in this many.
const GIVE_UP_ONE_IN: usize = 8;
/// `request.timeout.ms`.
const TIMEOUT_MS: i32 = 4_000;

pub struct Producer {
    client: Client,
    topic: String,
    partition: i32,
    /// Maximum batches in flight.
    window: usize,
    id: i64,
    sequence: i32,
    batches_left: usize,
    /// Retried batches are as far apart as new ones, so that the reason for a refusal can end between them. The
    /// producer often retries on the same connection, and sometimes gives up a refused batch.
    is_short_lived: bool,
    has_given_up: bool,
    /// The leader epochs of the current connection, and the highest of any. Real clients ignore the metadata of a
    /// deposed leader (KIP-320). This one also sends to such a leader, whose sequence numbers are outdated.
    epoch: i32,
    newest_epoch: i32,
    unacknowledged: VecDeque<Batch>,
    /// While false the producer sends no request.
    is_enabled: watch::Receiver<bool>,
}

struct Batch {
    /// Sequence number of its first record.
    sequence: i32,
    /// The records below this offset were committed before the batch was created.
    min_offset: i64,
    values: Vec<u64>,
    bytes: Bytes,
}

impl Producer {
    /// Runs until the scenario ends.
    pub async fn run(client: Client, topic: String, partition: i32, window: usize) {
        let (_always, is_enabled) = watch::channel(true);
        Producer::run_while_enabled(client, topic, partition, window, is_enabled).await;
    }

    /// Like `run`, but after an error it waits until it is enabled.
    pub async fn run_while_enabled(
        client: Client,
        topic: String,
        partition: i32,
        window: usize,
        is_enabled: watch::Receiver<bool>,
    ) {
        Producer { is_enabled, ..Producer::new(&client, topic, partition, window).await }.send_all().await;
        client.history.finished();
    }

    /// Runs one producer after another. Each has all its batches in flight before the partition knows it.
    pub async fn run_short_lived(client: Client, topic: &str, partition: i32) {
        while client.phase() == Phase::Work {
            let producer = Producer::new(&client, topic.to_owned(), partition, MAX_WINDOW).await;
            Producer { batches_left: MAX_WINDOW, is_short_lived: true, ..producer }.send_all().await;
        }
        client.history.finished();
    }

    async fn new(client: &Client, topic: String, partition: i32, window: usize) -> Producer {
        Producer {
            id: client.until_done(|| producer_id(client)).await,
            client: client.clone(),
            topic,
            partition,
            window,
            sequence: 0,
            batches_left: usize::MAX,
            is_short_lived: false,
            has_given_up: false,
            epoch: 0,
            newest_epoch: 0,
            unacknowledged: VecDeque::new(),
            is_enabled: watch::channel(true).1,
        }
    }

    async fn send_all(mut self) {
        while self.has_more() || !self.unacknowledged.is_empty() {
            // Without a sender the last value stays in force.
            let _ = self.is_enabled.wait_for(|is_enabled| *is_enabled).await;
            if let Err(error) = self.send_some().await {
                self.failed(&error).await;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    fn has_more(&self) -> bool {
        self.batches_left > 0 && self.client.phase() == Phase::Work
    }

    /// Resends the unacknowledged batches. OUT_OF_ORDER_SEQUENCE_NUMBER ends the producer instead: a replica does not
    /// know the batches that were deleted before it could copy them. So does INVALID_TIMESTAMP, from a broker whose
    /// clock is behind.
    async fn failed(&mut self, error: &io::Error) {
        let front = self.unacknowledged.front().map(|batch| batch.sequence);
        tracing::debug!(self.topic, self.partition, self.id, front, self.sequence, %error, "producer reconnects");
        if matches!(
            refusal(error),
            Some(ResponseError::OutOfOrderSequenceNumber | ResponseError::InvalidTimestamp)
        ) {
            self.client.history.gave_up(&self.topic, self.partition, self.id);
            self.unacknowledged.clear();
            self.sequence = 0;
            self.id = self.client.until_done(|| producer_id(&self.client)).await;
        }
    }

    /// Sends over one connection until an error.
    async fn send_some(&mut self) -> io::Result<()> {
        let (mut wire, epoch) = self.client.leader(&self.topic, self.partition).await?;
        (self.epoch, self.newest_epoch) = (epoch, epoch.max(self.newest_epoch));
        let mut under_way = 0;
        loop {
            while under_way < self.unacknowledged.len() {
                let bytes = self.unacknowledged[under_way].bytes.clone();
                self.send(&mut wire, bytes).await?;
                under_way += 1;
                if self.is_short_lived && under_way < self.unacknowledged.len() {
                    self.client.pause(MAX_PAUSE).await;
                }
            }
            if self.unacknowledged.len() < self.window && self.has_more() {
                self.client.pause(MAX_PAUSE).await;
                self.begin();
            } else if under_way == 0 {
                return Ok(());
            } else {
                under_way = match self.acknowledged(&mut wire).await {
                    Ok(()) => self.unacknowledged.len(),
                    Err(error) => self.retry_here(error).map(|()| 0)?,
                };
            }
        }
    }

    /// Fails if the producer reconnects after this error.
    fn retry_here(&mut self, error: io::Error) -> io::Result<()> {
        if !self.is_short_lived || refusal(&error) != Some(ResponseError::NotEnoughReplicas) {
            return Err(error);
        }
        if self.client.below(GIVE_UP_ONE_IN) == 0 {
            self.client.history.gave_up(&self.topic, self.partition, self.id);
            self.unacknowledged.pop_front();
            self.has_given_up = true;
        }
        if self.client.below(3) == 0 { Err(error) } else { Ok(()) }
    }

    /// Creates the next batch.
    fn begin(&mut self) {
        let count = 1 + self.client.below(MAX_RECORDS);
        let values = self.client.history.new_values(&self.topic, self.partition, self.id, count);
        let fields = ProducerFields { id: self.id, epoch: 0, base_sequence: self.sequence };
        let now = Clock::wall().unix_ms();
        let mut batch = BatchBuilder::new(Compression::NONE).producer(fields);
        for value in &values {
            let padding = vec![0; self.client.below(200)];
            batch.push(now, Some(&value.to_be_bytes()), Some(&padding), &[]);
        }
        let batch = batch.finish().expect("a batch");
        let head = batch.head();
        let bytes = batch.parts(&head).iter().flat_map(|part| part.to_vec()).collect::<Vec<u8>>().into();
        let min_offset = self.client.history.known_end(&self.topic, self.partition);
        self.batches_left -= 1;
        self.unacknowledged.push_back(Batch { sequence: self.sequence, min_offset, values, bytes });
        self.sequence += count as i32;
    }

    async fn send(&self, wire: &mut Wire, bytes: Bytes) -> io::Result<()> {
        wire.send(PRODUCE_VERSION, &request(&self.topic, self.partition, bytes)).await
    }

    /// Reads responses up to the first success, which also acknowledges all earlier batches. Fails with the first
    /// error if no batch in flight succeeds.
    async fn acknowledged(&mut self, wire: &mut Wire) -> io::Result<()> {
        let mut first_error = None;
        for refused in 0..self.unacknowledged.len() {
            match outcome(&wire.receive::<ProduceRequest>(PRODUCE_VERSION).await?) {
                Ok(offset) => {
                    self.confirm(refused, offset);
                    return Ok(());
                }
                Err(error @ ResponseError::InvalidTimestamp) => return Err(io::Error::other(error)),
                Err(ResponseError::OutOfOrderSequenceNumber) if self.epoch < self.newest_epoch => {
                    return Err(io::Error::other(ResponseError::NotLeaderOrFollower));
                }
                Err(error @ ResponseError::OutOfOrderSequenceNumber)
                    if refused == 0 && !self.has_given_up =>
                {
                    let oldest = &self.unacknowledged[0];
                    self.client.history.out_of_sequence(&self.topic, self.partition, oldest.min_offset);
                    first_error = Some(error);
                }
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(io::Error::other(first_error.expect("a batch is in flight")))
    }

    /// The batch after the `refused` oldest ones was stored at `offset`.
    fn confirm(&mut self, refused: usize, offset: Option<i64>) {
        let history = &self.client.history;
        for batch in self.unacknowledged.drain(..refused) {
            history.implied(
                &self.topic,
                self.partition,
                batch.min_offset..offset.unwrap_or(i64::MAX),
                &batch.values,
            );
        }
        let batch = self.unacknowledged.pop_front().expect("the batch of the response");
        history.acknowledged(&self.topic, self.partition, offset, &batch.values);
    }
}

fn refusal(error: &io::Error) -> Option<ResponseError> {
    error.get_ref()?.downcast_ref().copied()
}

/// The offset of a stored batch, if the broker knows it.
fn outcome(response: &ProduceResponse) -> Result<Option<i64>, ResponseError> {
    let answer = &response.responses[0].partition_responses[0];
    match ResponseError::try_from_code(answer.error_code) {
        None | Some(ResponseError::DuplicateSequenceNumber) => {
            Ok((answer.base_offset >= 0).then_some(answer.base_offset))
        }
        Some(error) => Err(error),
    }
}

/// For an idempotent producer with one batch in flight.
pub async fn send_until_acknowledged(client: &Client, topic: &str, partition: i32, batch: Bytes) {
    let request = request(topic, partition, batch);
    let attempt = || async {
        let (mut leader, _) = client.leader(topic, partition).await?;
        outcome(&leader.call(PRODUCE_VERSION, &request).await?).map_err(io::Error::other)
    };
    client.until_done(attempt).await;
}

/// A request with one batch and acks=all.
pub fn request(topic: &str, partition: i32, batch: Bytes) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
    let data = TopicProduceData::default().with_name(TopicName(text(topic))).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![data])
}

pub async fn producer_id(client: &Client) -> io::Result<i64> {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let answer = client.any_broker().await?.call(INIT_PRODUCER_ID_VERSION, &request).await?;
    match ResponseError::try_from_code(answer.error_code) {
        None => Ok(answer.producer_id.0),
        Some(error) => Err(io::Error::other(error)),
    }
}
