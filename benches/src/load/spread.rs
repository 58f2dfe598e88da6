//! An idempotent producer of keyed records, and consumers with fetch sessions that read along.
//!
//! All clients proceed in lockstep. At a fixed rate, a slower broker would receive fewer and larger requests.

use super::batch::FIRST_RECORD;
use super::wire::{Wire, accepted, frame};
use anyhow::{Result, ensure};
use bytes::Bytes;
use common::types::Uuid;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, FetchResponse, ProduceRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Codec;

/// No other load uses these versions, so the floor recognises this one by them.
pub const SPREAD_PRODUCE_VERSION: i16 = 13;
pub const SPREAD_FETCH_VERSION: i16 = 17;
const BATCHES_PER_REQUEST: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(30);

pub struct SpreadLoad {
    topic: Uuid,
    leaders: Vec<LeaderClients>,
    /// The log end offset of every partition, which is also its next sequence number.
    end: i32,
}

/// The connections to one broker.
struct LeaderClients {
    partitions: Vec<i32>,
    producer: Wire,
    consumers: Vec<Session>,
}

/// A fetch session that always has a request in flight.
struct Session {
    wire: Wire,
    topic: Uuid,
    id: i32,
    epoch: i32,
}

impl SpreadLoad {
    /// `leaders` has an address for each partition.
    pub fn connect(topic: Uuid, leaders: &[String], consumers: usize) -> Result<SpreadLoad> {
        let mut led: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        leaders
            .iter()
            .zip(0..)
            .for_each(|(leader, partition)| led.entry(leader).or_default().push(partition));
        let connect = |(leader, partitions): (&str, Vec<i32>)| {
            let consumers =
                (0..consumers).map(|_| Session::open(leader, topic, &partitions)).collect::<Result<_>>()?;
            Ok(LeaderClients { partitions, producer: Wire::connect(leader)?, consumers })
        };
        Ok(SpreadLoad { topic, leaders: led.into_iter().map(connect).collect::<Result<_>>()?, end: 0 })
    }

    /// Sends a batch with this many records through every partition. Returns the number of Produce requests.
    pub fn pass(&mut self, records: i32) -> Result<usize> {
        let batch = events(self.end, records)?;
        self.end += records;
        let mut requests = 0;
        for LeaderClients { partitions, producer, consumers } in &mut self.leaders {
            for partitions in partitions.chunks(BATCHES_PER_REQUEST) {
                produce(producer, self.topic, partitions, &batch)?;
                consumers.iter_mut().try_for_each(|session| session.receive(partitions, &batch, self.end))?;
                requests += 1;
            }
        }
        Ok(requests)
    }
}

/// An lz4 batch of JSON events with about 500 bytes each.
fn events(base_sequence: i32, records: i32) -> Result<Bytes> {
    let mut batch =
        BatchBuilder::new(Codec::Lz4.into()).producer(ProducerFields { id: 1, epoch: 0, base_sequence });
    for key in base_sequence..base_sequence + records {
        let item = |nth| {
            let sku = BuildHasherDefault::<DefaultHasher>::default().hash_one((key, nth));
            format!(r#"{{"sku":"{sku:016x}","count":{nth},"price":{}}}"#, sku % 10_000)
        };
        let value = format!("[{}]", (0..10).map(item).collect::<Vec<_>>().join(","));
        batch.push(1_700_000_000_000, Some(&key.to_be_bytes()), Some(value.as_bytes()), &[]);
    }
    Ok(batch.finish()?.to_bytes())
}

fn produce(wire: &mut Wire, topic: Uuid, partitions: &[i32], batch: &Bytes) -> Result<()> {
    let data =
        |index: &i32| PartitionProduceData::default().with_index(*index).with_records(Some(batch.clone()));
    let topic = TopicProduceData::default()
        .with_topic_id(topic)
        .with_partition_data(partitions.iter().map(data).collect());
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let response = wire.ask(SPREAD_PRODUCE_VERSION, &request)?;
    let mut outcomes = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    outcomes.try_for_each(|partition| accepted(partition.error_code, "a batch"))
}

impl Session {
    fn open(leader: &str, topic: Uuid, partitions: &[i32]) -> Result<Session> {
        let mut session = Session { wire: Wire::connect(leader)?, topic, id: 0, epoch: 0 };
        session.request(partitions, 0)?;
        session.id = session.wire.read_as::<FetchResponse>(SPREAD_FETCH_VERSION)?.session_id;
        ensure!(session.id != 0, "the broker refused a fetch session");
        session.request(&[], 0)?;
        Ok(session)
    }

    /// Names only the partitions that have moved to `offset`.
    fn request(&mut self, moved: &[i32], offset: i32) -> Result<()> {
        let partition = |index: &i32| {
            FetchPartition::default()
                .with_partition(*index)
                .with_fetch_offset(offset.into())
                .with_partition_max_bytes(1 << 20)
        };
        let topic = FetchTopic::default()
            .with_topic_id(self.topic)
            .with_partitions(moved.iter().map(partition).collect());
        let request = FetchRequest::default()
            .with_max_wait_ms(if self.epoch == 0 { 0 } else { 500 })
            .with_min_bytes(1)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(if moved.is_empty() { vec![] } else { vec![topic] });
        self.epoch += 1;
        self.wire.write(&frame(SPREAD_FETCH_VERSION, &request))
    }

    /// Fetches until each of the partitions has returned `batch` once.
    fn receive(&mut self, partitions: &[i32], batch: &Bytes, end: i32) -> Result<()> {
        let (mut missing, begun) = (BTreeSet::from_iter(partitions), Instant::now());
        while !missing.is_empty() {
            ensure!(begun.elapsed() < TIMEOUT, "no records arrive from partitions {missing:?}");
            let response: FetchResponse = self.wire.read_as(SPREAD_FETCH_VERSION)?;
            accepted(response.error_code, "a fetch")?;
            let mut moved = vec![];
            for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
                accepted(partition.error_code, "a partition's fetch")?;
                let index = partition.partition_index;
                if let Some(records) = partition.records.as_ref().and_then(|found| found.get(FIRST_RECORD..))
                {
                    ensure!(
                        missing.remove(&index) && *records == batch[FIRST_RECORD..],
                        "wrong records in partition {index}"
                    );
                    moved.push(index);
                }
            }
            self.request(&moved, end)?;
        }
        Ok(())
    }
}
