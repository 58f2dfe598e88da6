//! Fetches and unpacks records, and gets ids for their producers.

use super::acls::{AclOperation, AclTarget};
use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::retries::{REPAIR_TIME, RetryBudget};
use bytes::Bytes;
use common::types::ErrorCode;
use common::types::NamedPartition;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse, InitProducerIdRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{BatchError, BatchHeader, ProducerFields, RawBatch, TimestampType, batches, records};
use tokio::time::sleep;
use uuid::Uuid;

/// The newest version with topic names instead of topic ids.
pub(super) const FETCH_BY_NAME: i16 = 12;
const FETCH_BYTES: i32 = 50 << 20;
pub(super) const PARTITION_BYTES: i32 = 1 << 20;
/// Decompressed bytes of one batch.
pub(super) const MAX_BATCH_BYTES: usize = storage::batch::MAX_DECOMPRESSED_BYTES;

/// Its bytes are parts of a whole batch or response, which they keep in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    pub topic: Arc<str>,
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

/// The batches of a partition in a response that are not unpacked yet.
#[derive(Debug)]
pub(super) struct FetchedPartition {
    pub place: NamedPartition,
    batches: Bytes,
    aborted: AbortedTransactions,
    /// The offset of the next record to unpack.
    pub position: i64,
}

impl ConsumedRecord {
    pub fn place(&self) -> NamedPartition {
        (self.topic.to_string(), self.partition)
    }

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
        let mut read = vec![];
        for mut fetched in self.fetched_partitions(response, positions)? {
            while fetched.unpack_next(&mut read, self.max_batch_bytes())?.is_some() {}
            positions.insert(fetched.place, fetched.position);
        }
        Ok(read)
    }

    /// The partitions of a response that have records. Fails if any has an error.
    pub(super) fn fetched_partitions(
        &mut self,
        response: FetchResponse,
        positions: &BTreeMap<NamedPartition, i64>,
    ) -> Result<Vec<FetchedPartition>, ClientError> {
        let mut fetched = vec![];
        for topic in response.responses {
            for partition in topic.partitions {
                let place = (topic.topic.to_string(), partition.partition_index);
                if partition.error_code != 0 {
                    ClientError::check(&subject(&place), partition.error_code, None)?;
                }
                let Some(&position) = positions.get(&place) else { continue };
                let batches = partition.records.unwrap_or_default();
                let turn = self.turns.entry(place.clone()).or_default();
                self.fetch_order.update(turn, !batches.is_empty(), position < partition.high_watermark);
                if !batches.is_empty() {
                    let aborted = AbortedTransactions::new(partition.aborted_transactions.as_deref());
                    fetched.push(FetchedPartition { place, batches, aborted, position });
                }
            }
        }
        Ok(fetched)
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
        only_partition(response, place)
    }

    /// Makes one attempt to fetch each partition from its leader and offset, with all requests in flight at once.
    pub async fn fetch_each(
        &mut self,
        wanted: &[(NamedPartition, i32, i64)],
        max_bytes: i32,
    ) -> Vec<Result<Vec<RawBatch>, ClientError>> {
        let topics = BTreeSet::from_iter(wanted.iter().map(|((topic, _), ..)| topic.clone()));
        if let Err(error) = self.require(AclOperation::Read, AclTarget::Topic, &Vec::from_iter(topics)).await
        {
            return vec![Err(error); wanted.len()];
        }
        let requests = Vec::from_iter(wanted.iter().map(|(place, leader, offset)| {
            let position = BTreeMap::from_iter([(place.clone(), *offset)]);
            (
                *leader,
                self.fetch_request(&position, &BTreeMap::new(), Duration::ZERO, false)
                    .with_max_bytes(max_bytes),
            )
        }));
        let responses = self.call_each(FETCH_BY_NAME, &requests).await.into_iter().zip(wanted);
        responses.map(|(response, (place, ..))| Ok(only_partition(response?, place)?.0)).collect()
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
        let request =
            self.fetch_request(positions, &BTreeMap::new(), wait, committed).with_max_bytes(FETCH_BYTES);
        let mut budget = RetryBudget::new(REPAIR_TIME);
        loop {
            let response = self.call(Destination::Broker(leader), FETCH_BY_NAME, &request).await?;
            let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            let is_empty = partitions.all(|read| read.records.as_ref().is_none_or(Bytes::is_empty));
            // A throttled response is empty (KIP-219). The console limits the time of the whole request.
            if response.throttle_time_ms > 0 && is_empty && self.is_within_broker() {
                sleep(Duration::from_millis(response.throttle_time_ms as u64)).await;
            } else if budget.allows_retry() && reports_damage(&response) {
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
            Ok(ProducerFields {
                id: response.producer_id.0,
                epoch: response.producer_epoch,
                base_sequence: 0,
            })
        })
        .await
    }

    /// Names a topic by its id if `ids` has it.
    pub(super) fn fetch_request(
        &self,
        positions: &BTreeMap<NamedPartition, i64>,
        ids: &BTreeMap<String, Uuid>,
        wait: Duration,
        committed: bool,
    ) -> FetchRequest {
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
            let topic = FetchTopic::default().with_partitions(same.iter().map(partition).collect());
            match ids.get(name) {
                Some(id) => topic.with_topic_id(*id),
                None => topic.with_topic(TopicName(StrBytes::from_string(name.clone()))),
            }
        });
        FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(wait.as_millis() as i32)
            .with_min_bytes(1)
            .with_isolation_level(i8::from(committed))
            .with_topics(topics.collect())
    }
}

impl FetchedPartition {
    /// The offset after its last whole batch.
    pub fn end(&self) -> i64 {
        let last = whole_batches(&self.batches).map_while(Result::ok).last();
        last.map_or(self.position, |batch| batch.header.next_offset().max(self.position))
    }

    /// Adds the records of the next batch, and returns their size. `None` after the last batch.
    pub fn unpack_next(
        &mut self,
        read: &mut Vec<ConsumedRecord>,
        max_bytes: usize,
    ) -> Result<Option<usize>, ClientError> {
        let Some(batch) = whole_batches(&self.batches).next() else { return Ok(None) };
        let batch = batch.map_err(|error| malformed_fetch(&self.place, error.to_string()))?;
        self.batches = self.batches.slice(batch.bytes.len()..);
        if self.aborted.contain(&batch.header) {
            self.position = self.position.max(batch.header.next_offset());
            return Ok(Some(0));
        }
        let size = read_limited(&self.place, &batch, &mut self.position, read, max_bytes);
        size.map(Some).map_err(|why| malformed_fetch(&self.place, why))
    }
}

fn only_partition(
    response: FetchResponse,
    place: &NamedPartition,
) -> Result<(Vec<RawBatch>, PartitionData), ClientError> {
    let mut partition =
        response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
    ClientError::check(&subject(place), partition.error_code, None)?;
    let mut read = vec![];
    for batch in whole_batches(&partition.records.take().unwrap_or_default()) {
        let batch = batch.and_then(|batch| batch.check_crc().map(|()| batch));
        read.push(batch.map_err(|error| malformed_fetch(place, error.to_string()))?);
    }
    Ok((read, partition))
}

/// A repair, or another leader, can end this error.
pub(super) fn reports_damage(response: &FetchResponse) -> bool {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|read| read.error_code == ErrorCode::KafkaStorageError.code())
}

pub(super) fn subject((topic, index): &NamedPartition) -> String {
    format!("partition {topic}-{index}")
}

/// The batches of a response, which may end within a batch, but not within the first.
pub(super) fn whole_batches(bytes: &Bytes) -> impl Iterator<Item = Result<RawBatch, BatchError>> {
    batches(bytes).take_while(|batch| !matches!(batch, Err(BatchError::Short { .. })))
}

fn malformed_fetch(place: &NamedPartition, why: String) -> ClientError {
    ClientError::Malformed { address: subject(place), api: "Fetch".into(), why }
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
    read_limited(place, batch, position, read, MAX_BATCH_BYTES).map(drop)
}

/// Returns the decompressed size.
fn read_limited(
    (topic, partition): &NamedPartition,
    batch: &RawBatch,
    position: &mut i64,
    read: &mut Vec<ConsumedRecord>,
    max_bytes: usize,
) -> Result<usize, String> {
    let mut size = 0;
    if !batch.header.attributes.is_control() {
        batch.check_crc().map_err(|error| error.to_string())?;
        let found = records(batch, max_bytes).map_err(|error| error.to_string())?;
        size = found.data().len();
        let share = |bytes: Option<&[u8]>| bytes.map(|bytes| found.data().slice_ref(bytes));
        let shared_name = read.last().map(|last| &last.topic).filter(|name| ***name == **topic);
        let topic = shared_name.cloned().unwrap_or_else(|| topic.as_str().into());
        for record in found.iter() {
            let record = record.map_err(|error| error.to_string())?;
            if record.offset < *position {
                continue;
            }
            let headers =
                record.headers.map(|(key, value)| (String::from_utf8_lossy(key).into_owned(), share(value)));
            read.push(ConsumedRecord {
                topic: topic.clone(),
                partition: *partition,
                offset: record.offset,
                timestamp: record.timestamp,
                timestamp_type: batch.header.attributes.timestamp_type(),
                key: share(record.key),
                value: share(record.value),
                headers: headers.collect(),
                deliveries: None,
                is_transactional: batch.header.attributes.is_transactional(),
            });
        }
    }
    *position = (*position).max(batch.header.last_offset() + 1);
    Ok(size)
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
