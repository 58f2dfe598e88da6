//! Reads and writes records.

use super::acls::{AclOperation, AclTarget};
use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::retries::{REPAIR_TIME, RetryBudget};
use bytes::Bytes;
use common::types::ErrorCode;
use common::types::NamedPartition;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    BrokerId, FetchRequest, FetchResponse, InitProducerIdRequest, ProduceRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use storage::batch::{BatchError, BatchHeader, ProducerFields, RawBatch, TimestampType, batches, records};
use tokio::time::sleep;

/// The newest versions with topic names instead of topic ids.
const FETCH: i16 = 12;
const PRODUCE: i16 = 12;
const FETCH_BYTES: i32 = 50 << 20;
pub(super) const PARTITION_BYTES: i32 = 1 << 20;
/// Decompressed bytes of one batch.
pub(super) const MAX_BATCH_BYTES: usize = storage::batch::MAX_DECOMPRESSED_BYTES;
const PRODUCE_TIMEOUT_MS: i32 = 30_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    pub timestamp_type: TimestampType,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
    /// How often its share group has delivered it. `None` for readers that belong to no share group.
    pub deliveries: Option<i16>,
    pub is_transactional: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum BatchTransaction {
    Committed,
    Aborted,
    /// The batch is at or above the last stable offset, where brokers do not report outcomes.
    Unstable,
}

impl ConsumedRecord {
    pub fn raw_headers(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> + Clone {
        self.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()))
    }
}

impl ClusterClient {
    /// The decompressed bytes of one batch. A broker has less memory for the clients within its process.
    pub(super) fn max_batch_bytes(&self) -> usize {
        if self.is_within_broker() { MAX_BATCH_BYTES / 16 } else { MAX_BATCH_BYTES }
    }

    /// The bytes of a partition in a response, unless its first batch is larger.
    pub(super) fn max_partition_bytes(&self) -> i32 {
        if self.is_within_broker() { PARTITION_BYTES / 16 } else { PARTITION_BYTES }
    }

    /// Reads the next records of partitions that `leader` leads, and advances their positions. Waits for up to `wait`
    /// if there are none. `committed` leaves out the records of open and aborted transactions.
    pub async fn fetch(
        &mut self,
        leader: i32,
        positions: &mut BTreeMap<NamedPartition, i64>,
        wait: Duration,
        committed: bool,
    ) -> Result<Vec<ConsumedRecord>, ClientError> {
        let response = self.send_fetch(leader, positions, wait, committed).await?;
        let max_bytes = self.max_batch_bytes();
        let mut read = vec![];
        for topic in response.responses {
            for partition in topic.partitions {
                let place = (topic.topic.to_string(), partition.partition_index);
                let subject = format!("partition {}-{}", place.0, place.1);
                ClientError::check(&subject, partition.error_code, None)?;
                let was_served = partition.records.as_ref().is_some_and(|bytes| !bytes.is_empty());
                let has_backlog = positions.get(&place).is_some_and(|at| *at < partition.high_watermark);
                self.fetch_order.update(
                    self.turns.entry(place.clone()).or_default(),
                    was_served,
                    has_backlog,
                );
                let mut aborted = AbortedTransactions::new(partition.aborted_transactions.as_deref());
                if let (Some(bytes), Some(position)) = (partition.records, positions.get_mut(&place)) {
                    for batch in whole_batches(&bytes) {
                        let outcome = match batch {
                            Ok(batch) if aborted.contain(&batch.header) => {
                                *position = batch.header.last_offset() + 1;
                                continue;
                            }
                            Ok(batch) => read_limited(&place, &batch, position, &mut read, max_bytes),
                            Err(error) => Err(error.to_string()),
                        };
                        outcome.map_err(|why| malformed_fetch(&subject, why))?;
                    }
                }
            }
        }
        Ok(read)
    }

    /// The next batches from `offset` on, as they are stored, also those of transactions. The first one may begin
    /// earlier.
    pub async fn fetch_batches(
        &mut self,
        leader: i32,
        place: &NamedPartition,
        offset: i64,
    ) -> Result<Vec<RawBatch>, ClientError> {
        Ok(self.fetch_partition(leader, place, offset, false).await?.0)
    }

    /// Like [`Self::fetch_batches`] for an offset below the high watermark, with the outcome of each transaction.
    pub async fn fetch_marked(
        &mut self,
        leader: i32,
        place: &NamedPartition,
        offset: i64,
    ) -> Result<Vec<(RawBatch, Option<BatchTransaction>)>, ClientError> {
        let (mut batches, mut response) = self.fetch_partition(leader, place, offset, true).await?;
        let mut aborted = AbortedTransactions::new(response.aborted_transactions.as_deref());
        let mut otherwise = BatchTransaction::Committed;
        if batches.is_empty() {
            (batches, response) = self.fetch_partition(leader, place, offset, false).await?;
            otherwise = BatchTransaction::Unstable;
        }
        if batches.is_empty() && response.high_watermark <= offset {
            let subject = format!("offset {offset} of {}-{}", place.0, place.1);
            ClientError::check(&subject, ErrorCode::OffsetOutOfRange.code(), None)?;
        }
        let mark = |batch: RawBatch| {
            let state = if aborted.contain(&batch.header) { BatchTransaction::Aborted } else { otherwise };
            let state = batch.header.attributes.is_transactional().then_some(state);
            (batch, state)
        };
        Ok(batches.into_iter().map(mark).collect())
    }

    /// The first offset of the aborted transactions that begin below `offset`, and end there or later.
    pub async fn aborted_across(
        &mut self,
        leader: i32,
        place: &NamedPartition,
        offset: i64,
    ) -> Result<Option<i64>, ClientError> {
        let aborted = self.fetch_partition(leader, place, offset, true).await?.1.aborted_transactions;
        Ok(aborted.iter().flatten().map(|it| it.first_offset).filter(|first| *first < offset).min())
    }

    async fn fetch_partition(
        &mut self,
        leader: i32,
        place: &NamedPartition,
        offset: i64,
        committed: bool,
    ) -> Result<(Vec<RawBatch>, PartitionData), ClientError> {
        let positions = BTreeMap::from_iter([(place.clone(), offset)]);
        let response = self.send_fetch(leader, &positions, Duration::ZERO, committed).await?;
        let subject = format!("partition {}-{}", place.0, place.1);
        let mut partition =
            response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        ClientError::check(&subject, partition.error_code, None)?;
        let mut read = vec![];
        for batch in whole_batches(&partition.records.take().unwrap_or_default()) {
            let batch = batch.and_then(|batch| batch.check_crc().map(|()| batch));
            read.push(batch.map_err(|error| malformed_fetch(&subject, error.to_string()))?);
        }
        Ok((read, partition))
    }

    async fn send_fetch(
        &mut self,
        leader: i32,
        positions: &BTreeMap<NamedPartition, i64>,
        wait: Duration,
        committed: bool,
    ) -> Result<FetchResponse, ClientError> {
        if self.is_optional {
            let topics = Vec::from_iter(positions.keys().map(|(topic, _)| topic.clone()));
            self.require(AclOperation::Read, AclTarget::Topic, &topics).await?;
        }
        let mut wanted = Vec::from_iter(positions);
        wanted.sort_by_cached_key(|(place, _)| self.turns.get(*place).copied().unwrap_or_default());
        let partition = |(place, offset): &(&NamedPartition, &i64)| {
            FetchPartition::default()
                .with_partition(place.1)
                .with_fetch_offset(**offset)
                .with_partition_max_bytes(self.max_partition_bytes())
        };
        let topics = wanted.chunk_by(|(a, _), (b, _)| a.0 == b.0).map(|same| {
            let ((name, _), _) = same[0];
            let name = TopicName(StrBytes::from_string(name.clone()));
            FetchTopic::default().with_topic(name).with_partitions(same.iter().map(partition).collect())
        });
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(wait.as_millis() as i32)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_isolation_level(i8::from(committed))
            .with_topics(topics.collect());
        let mut budget = RetryBudget::new(REPAIR_TIME);
        loop {
            let response = self.call(Destination::Broker(leader), FETCH, &request).await?;
            let partitions = || response.responses.iter().flat_map(|topic| &topic.partitions);
            let is_empty = partitions().all(|read| read.records.as_ref().is_none_or(Bytes::is_empty));
            // A throttled response is empty (KIP-219). The console limits the time of the whole request.
            if response.throttle_time_ms > 0 && is_empty && self.is_within_broker() {
                sleep(Duration::from_millis(response.throttle_time_ms as u64)).await;
            } else if budget.allows_retry()
                && partitions().any(|read| read.error_code == ErrorCode::KafkaStorageError.code())
            {
                budget.wait().await;
            } else {
                return Ok(response);
            }
        }
    }

    /// A new producer id for idempotent batches.
    pub async fn new_producer(&mut self) -> Result<ProducerFields, ClientError> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        self.retry(async |client| {
            let response = client.call(Destination::Any, i16::MAX, &request).await?;
            ClientError::check("new producer id", response.error_code, None)?;
            let id = response.producer_id.0;
            let epoch = response.producer_epoch;
            Ok(ProducerFields { id, epoch, base_sequence: 0 })
        })
        .await
    }

    /// Appends a batch with acks=all, also if the partition has moved to another broker than `leader`. Returns the
    /// offset of its first record.
    pub async fn produce(
        &mut self,
        to: &NamedPartition,
        leader: i32,
        batch: Bytes,
    ) -> Result<i64, ClientError> {
        self.produce_tagged(to, leader, batch, None).await
    }

    /// `tag` is that of an empty field of the partition.
    pub(super) async fn produce_tagged(
        &mut self,
        to: &NamedPartition,
        leader: i32,
        batch: Bytes,
        tag: Option<i32>,
    ) -> Result<i64, ClientError> {
        match self.append(to, leader, batch.clone(), tag).await {
            Err(error) if error.is_transient() => {
                self.retry(async |client| {
                    let current = client.with_current_leaders(&[(to.clone(), leader)]).await?;
                    client.append(to, current[0].1, batch.clone(), tag).await
                })
                .await
            }
            outcome => outcome,
        }
    }

    async fn append(
        &mut self,
        to: &NamedPartition,
        leader: i32,
        batch: Bytes,
        tag: Option<i32>,
    ) -> Result<i64, ClientError> {
        let (topic, partition) = to;
        let mut data = PartitionProduceData::default().with_index(*partition).with_records(Some(batch));
        data.unknown_tagged_fields.extend(tag.map(|tag| (tag, Bytes::new())));
        let name = TopicName(StrBytes::from_string(topic.clone()));
        let data = TopicProduceData::default().with_name(name).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(PRODUCE_TIMEOUT_MS)
            .with_topic_data(vec![data]);
        let response = self.call(Destination::Broker(leader), PRODUCE, &request).await?;
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let subject = format!("partition {topic}-{partition}");
        let appended = partitions.next().ok_or_else(|| ClientError::Malformed {
            address: subject.clone(),
            api: "Produce".into(),
            why: "it contains no partition".into(),
        })?;
        ClientError::check(&subject, appended.error_code, appended.error_message.as_deref())?;
        Ok(appended.base_offset)
    }
}

/// The batches of a response, which may end within a batch, but not within the first.
pub(super) fn whole_batches(bytes: &Bytes) -> impl Iterator<Item = Result<RawBatch, BatchError>> {
    batches(bytes).take_while(|batch| !matches!(batch, Err(BatchError::Short { .. })))
}

fn malformed_fetch(subject: &str, why: String) -> ClientError {
    ClientError::Malformed { address: subject.to_owned(), api: "Fetch".into(), why }
}

/// The aborted transactions of a partition, while its batches are read in order.
#[derive(Debug, Default)]
struct AbortedTransactions {
    /// First offset and producer id, the next transaction last.
    next: Vec<(i64, i64)>,
    /// The producers whose present transaction was aborted.
    producers: BTreeSet<i64>,
}

impl AbortedTransactions {
    fn new(listed: Option<&[AbortedTransaction]>) -> AbortedTransactions {
        let listed = listed.unwrap_or_default().iter();
        let mut next: Vec<_> =
            listed.map(|transaction| (transaction.first_offset, transaction.producer_id.0)).collect();
        next.sort_by(|a, b| b.cmp(a));
        AbortedTransactions { next, producers: BTreeSet::new() }
    }

    fn contain(&mut self, batch: &BatchHeader) -> bool {
        while let Some((_, producer)) = self.next.pop_if(|(first, _)| *first <= batch.last_offset()) {
            self.producers.insert(producer);
        }
        if batch.attributes.is_control() {
            // The marker ends the transaction.
            return self.producers.remove(&batch.producer_id);
        }
        batch.attributes.is_transactional() && self.producers.contains(&batch.producer_id)
    }
}

/// Adds the records from `position` on, and sets it behind the batch. The error is a message.
pub fn read_batch(
    place: &NamedPartition,
    batch: &RawBatch,
    position: &mut i64,
    read: &mut Vec<ConsumedRecord>,
) -> Result<(), String> {
    read_limited(place, batch, position, read, MAX_BATCH_BYTES)
}

fn read_limited(
    (topic, partition): &NamedPartition,
    batch: &RawBatch,
    position: &mut i64,
    read: &mut Vec<ConsumedRecord>,
    max_bytes: usize,
) -> Result<(), String> {
    if !batch.header.attributes.is_control() {
        batch.check_crc().map_err(|error| error.to_string())?;
        let copy = |bytes: Option<&[u8]>| bytes.map(Bytes::copy_from_slice);
        let found = records(batch, max_bytes).map_err(|error| error.to_string())?;
        for record in found.iter() {
            let record = record.map_err(|error| error.to_string())?;
            if record.offset < *position {
                continue;
            }
            let headers =
                record.headers.map(|(key, value)| (String::from_utf8_lossy(key).into_owned(), copy(value)));
            read.push(ConsumedRecord {
                topic: topic.clone(),
                partition: *partition,
                offset: record.offset,
                timestamp: record.timestamp,
                timestamp_type: batch.header.attributes.timestamp_type(),
                key: copy(record.key),
                value: copy(record.value),
                headers: headers.collect(),
                deliveries: None,
                is_transactional: batch.header.attributes.is_transactional(),
            });
        }
    }
    *position = (*position).max(batch.header.last_offset() + 1);
    Ok(())
}

/// The partition for a key, as Java clients choose it.
pub fn partition_of(key: &[u8], partitions: usize) -> usize {
    (murmur2(key) & 0x7fff_ffff) as usize % partitions.max(1)
}

/// MurmurHash2 with the seed of Kafka's clients.
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c ^ data.len() as u32;
    let (words, rest) = data.as_chunks();
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ (word ^ word >> 24).wrapping_mul(M);
    }
    if !rest.is_empty() {
        let word = rest.iter().rev().fold(0, |word, byte| word << 8 | u32::from(*byte));
        hash = (hash ^ word).wrapping_mul(M);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(M);
    hash ^ hash >> 15
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are those of Java clients.
    #[test]
    fn keys_have_the_hashes_of_java_clients() {
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }
}
