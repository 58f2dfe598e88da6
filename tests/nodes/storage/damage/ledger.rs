//! A partition whose contents the test knows byte for byte, and its clients.

use super::files;
use crate::fixtures::admin::place;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::{coordinated, wait_until};
use crate::support::wire::{PRODUCE_BY_NAME, Wire, bytes_of, producing, text, timestamp};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, InitProducerIdRequest, TopicName};
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};
use storage::batch::{BatchBuilder, BatchError, BatchHeader, ProducerFields, RawBatch, batches};
use storage::compress::Compression;

pub const RECORDS_PER_BATCH: i64 = 4;
/// Position of the magic byte. Brokers change only the bytes before it.
const MAGIC_AT: usize = 16;
/// The last version of Fetch that only leaders serve (KIP-392).
const FETCH_FROM_LEADER: i16 = 10;
const FETCH_FROM_REPLICA: i16 = 12;
const FETCH_BYTES: i32 = 256 << 10;

/// A topic with one partition and one idempotent producer, so that each batch has a known offset despite retries.
pub struct Ledger {
    topic: String,
    bootstrap: String,
    producer_id: i64,
    sent: Mutex<Vec<SentBatch>>,
    /// The offset after the last acknowledged record.
    end: AtomicI64,
}

struct SentBatch {
    bytes: Bytes,
    /// The header at the first read, which has the leader epoch.
    header: Option<BatchHeader>,
}

impl Ledger {
    pub fn create(cluster: &mut Cluster, topic: &str, replicas: &[i32]) -> Ledger {
        let address = cluster.node(1).address();
        User::of(&address).wait_for(&format!("ready --nodes {}", replicas.len()));
        place(&address, topic, replicas, &[("segment.bytes", "1048576")]);
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let producer = coordinated(|| Wire::connect(&address).call(4, &request), |answer| answer.error_code);
        assert_eq!(producer.error_code, 0);
        Ledger {
            topic: topic.to_owned(),
            bootstrap: cluster.bootstrap(),
            producer_id: producer.producer_id.0,
            sent: Mutex::default(),
            end: AtomicI64::new(0),
        }
    }

    pub fn end(&self) -> i64 {
        self.end.load(Ordering::SeqCst)
    }

    pub fn dir(&self, node: &Broker) -> PathBuf {
        node.data().join(format!("{}-0", self.topic))
    }

    pub fn client(&self) -> Client {
        Client::of_leader(&self.bootstrap)
    }

    #[track_caller]
    pub fn append(&self, batches: usize) {
        let mut client = self.client();
        for _ in 0..batches {
            wait_until("a batch is acknowledged", || self.try_append(&mut client));
        }
    }

    /// Sends the first unacknowledged batch. Returns whether it was acknowledged.
    pub fn try_append(&self, client: &mut Client) -> bool {
        let end = self.end();
        let batch = self.batch_at(end);
        let count = (end / RECORDS_PER_BATCH) as usize + 1;
        self.sent.lock().resize_with(count, || SentBatch { bytes: batch.clone(), header: None });
        let Ok(offset) = client.produce(&self.topic, batch) else { return false };
        assert_eq!(offset, end, "{}: a batch was lost or duplicated", self.topic);
        self.end.store(end + RECORDS_PER_BATCH, Ordering::SeqCst);
        true
    }

    /// A batch of about 8 KB.
    fn batch_at(&self, base_offset: i64) -> Bytes {
        let producer = ProducerFields { id: self.producer_id, epoch: 0, base_sequence: base_offset as i32 };
        let mut batch = BatchBuilder::new(Compression::NONE).producer(producer);
        for offset in base_offset..base_offset + RECORDS_PER_BATCH {
            let value = format!("{offset:07} ").repeat(200 + offset as usize % 101);
            batch.push(timestamp() + offset, None, Some(value.as_bytes()), &[]);
        }
        bytes_of(&batch.finish().unwrap())
    }

    /// Reads and verifies at least these offsets from the leader.
    #[track_caller]
    pub fn read(&self, offsets: Range<i64>) {
        self.read_with(self.client(), offsets);
    }

    #[track_caller]
    pub fn read_with(&self, mut client: Client, offsets: Range<i64>) {
        let mut next = offsets.start;
        while next < offsets.end {
            let from = next;
            wait_until(&format!("{} serves offset {from}", self.topic), || {
                next = self.try_read(&mut client, from);
                next > from
            });
        }
    }

    /// Fetches once, and verifies the batches. Returns the offset of the next fetch.
    pub fn try_read(&self, client: &mut Client, mut next: i64) -> i64 {
        let Ok(records) = client.fetch(&self.topic, next) else { return next };
        for (nth, batch) in batches(&records).enumerate() {
            match batch {
                Ok(batch) if self.has_at(next, &batch) => next += RECORDS_PER_BATCH,
                // The size limit may cut the last batch.
                Err(BatchError::Short { .. }) if nth > 0 => break,
                wrong => {
                    let (node, header) = (&client.addresses[0], wrong.map(|batch| batch.header));
                    panic!("{}: {node} serves a wrong batch for offset {next}: {header:?}", self.topic);
                }
            }
        }
        next
    }

    /// Whether `batch` was produced at `offset`, and has the same leader epoch as in all earlier reads.
    fn has_at(&self, offset: i64, batch: &RawBatch) -> bool {
        let mut all = self.sent.lock();
        let Some(sent) = all.get_mut((offset / RECORDS_PER_BATCH) as usize) else { return false };
        batch.header.base_offset == offset
            && batch.bytes[MAGIC_AT..] == sent.bytes[MAGIC_AT..]
            && *sent.header.get_or_insert(batch.header) == batch.header
    }

    /// Waits until the segment files of `node` have all acknowledged batches intact.
    #[track_caller]
    pub fn await_stored(&self, node: &Broker) {
        let (dir, end) = (self.dir(node), self.end());
        wait_until(&format!("{} has all records", dir.display()), || {
            // A repair may be replacing a file.
            let segments = files::ending_in(&dir, ".log").into_iter().flat_map(std::fs::read);
            let mut stored = segments.flat_map(|bytes| batches(&Bytes::from(bytes)));
            let mut offsets = (0..end).step_by(RECORDS_PER_BATCH as usize);
            offsets.all(|offset| matches!(stored.next(), Some(Ok(batch)) if self.has_at(offset, &batch)))
        });
    }
}

/// A client that turns to the next node after a retriable error. Any other error fails the test.
pub struct Client {
    /// The first one is in use.
    addresses: Vec<String>,
    wire: Option<Wire>,
    fetch_version: i16,
}

impl Client {
    pub fn of_leader(bootstrap: &str) -> Client {
        let addresses = bootstrap.split(',').map(str::to_owned).collect();
        Client { addresses, wire: None, fetch_version: FETCH_FROM_LEADER }
    }

    pub fn of_replica(node: &Broker) -> Client {
        Client { addresses: vec![node.address()], wire: None, fetch_version: FETCH_FROM_REPLICA }
    }

    pub fn fetch(&mut self, topic: &str, offset: i64) -> Result<Bytes, ResponseError> {
        let partition =
            FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(FETCH_BYTES);
        let asked = FetchTopic::default().with_topic(TopicName(text(topic))).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_max_bytes(FETCH_BYTES).with_topics(vec![asked]);
        let answer = self.call(self.fetch_version, &request)?;
        let answer = &answer.responses[0].partitions[0];
        self.accepted(topic, answer.error_code)?;
        Ok(answer.records.clone().unwrap_or_default())
    }

    fn produce(&mut self, topic: &str, batch: Bytes) -> Result<i64, ResponseError> {
        let answer = self.call(PRODUCE_BY_NAME, &producing(topic, 0, batch).with_timeout_ms(2_000))?;
        let answer = &answer.responses[0].partition_responses[0];
        self.accepted(topic, answer.error_code)?;
        Ok(answer.base_offset)
    }

    fn call<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response, ResponseError> {
        if self.wire.is_none() {
            self.wire = Wire::reach(&self.addresses[0]).ok();
        }
        let answer = self.wire.as_mut().and_then(|wire| wire.try_call(version, request).ok());
        if answer.is_none() {
            self.turn_to_next_node();
        }
        answer.ok_or(ResponseError::NetworkException)
    }

    fn accepted(&mut self, topic: &str, code: i16) -> Result<(), ResponseError> {
        let Some(error) = ResponseError::try_from_code(code) else { return Ok(()) };
        // Consumers stop at CORRUPT_MESSAGE, although the protocol calls it retriable.
        let is_retried = error.is_retriable() && error != ResponseError::CorruptMessage;
        assert!(is_retried, "{topic}: {error:?} from {}", self.addresses[0]);
        self.turn_to_next_node();
        Err(error)
    }

    fn turn_to_next_node(&mut self) {
        self.wire = None;
        self.addresses.rotate_left(1);
    }
}
