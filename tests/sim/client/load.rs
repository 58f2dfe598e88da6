//! Clients that keep one topic under load: a pipelining producer for each partition, and a consumer with a fetch
//! session for all. They expect one stable leader, and never retry: any error is a violation.

use super::producer::{PRODUCE_VERSION, request};
use super::wire::{RequestWriter, ResponseReader, Wire, checked, text};
use super::{Client, Phase, consumer};
use crate::machine::Time;
use common::seam::Clock;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, ProduceRequest, TopicName};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use storage::batch::BatchBuilder;
use storage::compress::Compression;
use tokio::sync::Notify;
use tokio::time::sleep;

pub const TOPIC: &str = "load";
/// The maximum size of a batch without the value of its record, bytes.
const BATCH_OVERHEAD: u64 = 80;
/// Longer than a slow follower can delay an acknowledgement.
const PRODUCE_TIMEOUT_MS: i32 = 120_000;
/// Producers start within this time, ms.
pub const MAX_START_DELAY: u64 = 2_000;
/// Last version that names topics; later ones use topic ids.
const FETCH_VERSION: i16 = 12;

#[derive(Clone, Copy, Debug)]
pub struct ProducerPlan {
    pub acks: i16,
    /// Each batch has one record.
    pub batch_bytes: u64,
    /// The number of batches that are sent together.
    pub burst: u64,
    /// The time between two bursts, ms. They are sent whether or not earlier ones are acknowledged.
    pub interval: u64,
    /// During the peak, the producer ignores the interval, and always has `burst` batches in flight.
    pub is_greedy: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct ConsumerPlan {
    /// `max.partition.fetch.bytes`.
    pub partition_bytes: u64,
    /// `fetch.max.bytes`.
    pub response_bytes: u64,
    /// The processing time after each fetch, ms.
    pub pause: u64,
}

/// The records of one partition, as its clients see them.
#[derive(Default)]
pub struct Traffic {
    /// By offset.
    sent: Vec<SentRecord>,
    /// The first offset that is not acknowledged.
    pub acknowledged: i64,
    /// The first offset that is not consumed.
    pub consumed: i64,
}

struct SentRecord {
    at: u64,
    value: u64,
}

impl Traffic {
    /// `None` if the record has not been sent yet.
    pub fn sent_at(&self, offset: i64) -> Option<u64> {
        self.sent.get(offset as usize).map(|record| record.at)
    }

    pub fn is_drained(&self) -> bool {
        self.sent_at(self.acknowledged.min(self.consumed)).is_none()
    }

    fn in_flight(&self) -> u64 {
        self.sent.len() as u64 - self.acknowledged as u64
    }
}

/// A clone shares the same state.
#[derive(Clone)]
pub struct Load {
    pub client: Client,
    pub time: Time,
    /// The time at which greedy producers fall back to their intervals, ms.
    pub peak_end: u64,
    /// By partition.
    pub traffic: Arc<[Mutex<Traffic>]>,
}

impl Load {
    pub async fn produce(self, partition: i32, plan: ProducerPlan) {
        let (requests, responses) = self.connect().await.split();
        let acknowledged = Notify::new();
        let sending = self.send_batches(requests, partition, plan, &acknowledged);
        let receiving = self.receive_acknowledgements(responses, partition, &acknowledged);
        if let Err(error) = tokio::try_join!(sending, receiving) {
            self.client.history.violated(format!("{TOPIC}-{partition}: a write fails: {error}"));
        }
    }

    pub async fn consume(self, plan: ConsumerPlan) {
        if let Err(error) = self.fetch_in_session(plan).await {
            self.client.history.violated(format!("{TOPIC}: a fetch fails: {error}"));
        }
    }

    async fn connect(&self) -> Wire {
        self.client.until_done(|| self.client.leader(TOPIC, 0)).await.0
    }

    async fn send_batches(
        &self,
        mut requests: RequestWriter,
        partition: i32,
        plan: ProducerPlan,
        acknowledged: &Notify,
    ) -> io::Result<()> {
        self.client.pause(MAX_START_DELAY as usize).await;
        while plan.is_greedy && self.time.now() < self.peak_end {
            if self.traffic[partition as usize].lock().in_flight() < plan.burst {
                requests.send(PRODUCE_VERSION, &self.next_request(partition, plan)).await?;
            } else {
                acknowledged.notified().await;
            }
        }
        let interval = Duration::from_millis(plan.interval);
        if plan.is_greedy {
            // A whole burst is still in flight.
            sleep(interval).await;
        }
        while self.client.phase() == Phase::Work {
            for _ in 0..plan.burst {
                requests.send(PRODUCE_VERSION, &self.next_request(partition, plan)).await?;
            }
            sleep(interval).await;
        }
        // Dropping the writer would close the connection before the last acknowledgements.
        std::future::pending().await
    }

    fn next_request(&self, partition: i32, plan: ProducerPlan) -> ProduceRequest {
        let value = self.client.history.new_values(TOPIC, partition, partition.into(), 1)[0];
        self.traffic[partition as usize].lock().sent.push(SentRecord { at: self.time.now(), value });
        let padding = vec![0; (plan.batch_bytes - BATCH_OVERHEAD) as usize];
        let mut batch = BatchBuilder::new(Compression::NONE);
        batch.push(Clock::wall().unix_ms(), Some(&value.to_be_bytes()), Some(&padding), &[]);
        request(TOPIC, partition, batch.finish().expect("a batch").to_bytes())
            .with_acks(plan.acks)
            .with_timeout_ms(PRODUCE_TIMEOUT_MS)
    }

    async fn receive_acknowledgements(
        &self,
        mut responses: ResponseReader,
        partition: i32,
        acknowledged: &Notify,
    ) -> io::Result<()> {
        loop {
            let response = responses.receive::<ProduceRequest>(PRODUCE_VERSION).await?;
            let response = &response.responses[0].partition_responses[0];
            checked(response.error_code)?;
            let mut traffic = self.traffic[partition as usize].lock();
            let value = traffic.sent[traffic.acknowledged as usize].value;
            self.client.history.acknowledged(TOPIC, partition, Some(response.base_offset), &[value]);
            traffic.acknowledged += 1;
            acknowledged.notify_one();
        }
    }

    /// After the first request, each one names only the partitions whose position has changed (KIP-227).
    async fn fetch_in_session(&self, plan: ConsumerPlan) -> io::Result<()> {
        let mut wire = self.connect().await;
        let mut changed: Vec<i32> = (0..self.traffic.len() as i32).collect();
        let (mut session, mut epoch) = (0, 0);
        loop {
            let request =
                self.fetch_request(plan, &changed).with_session_id(session).with_session_epoch(epoch);
            let response = wire.call(FETCH_VERSION, &request).await?;
            checked(response.error_code)?;
            if response.session_id == 0 {
                return Err(io::Error::other("the broker keeps no fetch session"));
            }
            (session, epoch) = (response.session_id, epoch + 1);
            changed.clear();
            for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
                checked(data.error_code)?;
                let partition = data.partition_index;
                let position = &mut self.traffic[partition as usize].lock().consumed;
                let before = *position;
                consumer::take(&self.client, TOPIC, partition, &data.records.unwrap_or_default(), position);
                changed.extend((*position > before).then_some(partition));
            }
            if self.client.phase() == Phase::Work {
                sleep(Duration::from_millis(plan.pause)).await;
            }
        }
    }

    fn fetch_request(&self, plan: ConsumerPlan, partitions: &[i32]) -> FetchRequest {
        let position = |partition: &i32| {
            FetchPartition::default()
                .with_partition(*partition)
                .with_fetch_offset(self.traffic[*partition as usize].lock().consumed)
                .with_partition_max_bytes(plan.partition_bytes as i32)
        };
        let topic = FetchTopic::default()
            .with_topic(TopicName(text(TOPIC)))
            .with_partitions(partitions.iter().map(position).collect());
        FetchRequest::default()
            .with_max_wait_ms(consumer::MAX_WAIT_MS)
            .with_min_bytes(1)
            .with_max_bytes(plan.response_bytes as i32)
            .with_topics(if partitions.is_empty() { vec![] } else { vec![topic] })
    }
}
