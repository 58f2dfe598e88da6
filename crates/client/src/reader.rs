//! Reads partitions with a fetch in flight at each leader, and unpacks a few batches at a time.
//!
//! ```text
//!   leader 1 ──► response ─┬─► its next fetch, at once
//!   leader 2 ──► (waits)   └─► unread partitions ──► records, about SLICE_BYTES for each call
//! ```
//! The next response is taken only when the last is unpacked, so a slow caller leaves it in the socket. Leaders that
//! need not wait for records take turns, so that the same records come in the same order.

use super::cluster::ClusterClient;
use super::connection::ClientConnection;
use super::error::ClientError;
use super::records::{ConsumedRecord, FETCH_BY_NAME, FetchedPartition, PARTITION_BYTES, reports_damage};
use super::retries::{REPAIR_TIME, RetryBudget};
use common::types::NamedPartition;
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};
use kafka_protocol::protocol::Request;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::sleep;
use transport::wire::text;
use uuid::Uuid;

/// The first version with topic ids (KIP-516).
const FETCH_BY_ID: i16 = 13;
/// For the responses of all leaders together. Each gets at least the bytes of one partition.
const RESPONSE_BYTES: i32 = 12 << 20;
/// Decompressed. The records of one call fit into the processor's cache.
const SLICE_BYTES: usize = 256 << 10;

/// The offsets to read in a partition.
#[derive(Clone, Debug)]
pub struct PartitionRange {
    pub place: NamedPartition,
    pub leader: i32,
    pub from: i64,
    /// `None` if reading does not end.
    pub end: Option<i64>,
}

#[derive(Debug, Default)]
pub struct ConsumedSlice {
    /// The records of one partition are adjacent.
    pub records: Vec<ConsumedRecord>,
    /// The next offsets of the partitions that have advanced, also past markers and gaps.
    pub positions: Vec<(NamedPartition, i64)>,
}

/// After an error, the caller starts a new reader from the positions that it has got.
#[derive(Debug, Default)]
pub struct RecordReader {
    committed: bool,
    /// How long a leader waits for records.
    wait: Duration,
    max_bytes: i32,
    ends: BTreeMap<NamedPartition, i64>,
    /// Empty if topics are fetched by name.
    ids: BTreeMap<String, Uuid>,
    /// The leaders that have no connection yet, with the offsets of their next fetch.
    unasked: BTreeMap<i32, BTreeMap<NamedPartition, i64>>,
    /// The one that was served last is at the back.
    fetches: VecDeque<LeaderFetch>,
    unread: VecDeque<FetchedPartition>,
}

/// A fetch in flight.
#[derive(Debug)]
struct LeaderFetch {
    leader: i32,
    connection: ClientConnection,
    positions: BTreeMap<NamedPartition, i64>,
    repair: RetryBudget,
    /// The leader responds at once: it has records before the ends, or this is its first fetch.
    is_prompt: bool,
}

impl RecordReader {
    /// `committed` leaves out the records of open and aborted transactions.
    pub fn new(ranges: Vec<PartitionRange>, committed: bool, wait: Duration) -> RecordReader {
        let mut reader = RecordReader { committed, wait, ..RecordReader::default() };
        for PartitionRange { place, leader, from, end } in ranges {
            if end.is_none_or(|end| from < end) {
                reader.ends.extend(end.map(|end| (place.clone(), end)));
                reader.unasked.entry(leader).or_default().insert(place, from);
            }
        }
        reader.max_bytes = (RESPONSE_BYTES / reader.unasked.len().max(1) as i32).max(PARTITION_BYTES);
        reader
    }

    /// Makes leaders refuse a topic that was recreated, with UNKNOWN_TOPIC_ID. Needs the ids of all topics.
    #[must_use]
    pub fn with_ids(self, ids: BTreeMap<String, Uuid>) -> RecordReader {
        RecordReader { ids, ..self }
    }

    /// False if there are no ids, or if a leader is older than Kafka 3.1.
    pub fn checks_ids(&self) -> bool {
        !self.ids.is_empty()
    }

    /// Whether all ranges are read to their ends.
    pub fn is_finished(&self) -> bool {
        self.unasked.is_empty() && self.fetches.is_empty() && self.unread.is_empty()
    }

    /// The next records, or none after the waiting time.
    pub async fn read(&mut self, cluster: &mut ClusterClient) -> Result<ConsumedSlice, ClientError> {
        if self.is_finished() {
            sleep(self.wait).await;
        } else if self.unread.is_empty() {
            self.start_fetches(cluster).await?;
            self.take_response(cluster).await?;
        }
        self.unpack(cluster.max_batch_bytes())
    }

    async fn start_fetches(&mut self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        let mut opened = vec![];
        for (leader, connection) in
            cluster.take_connections(&Vec::from_iter(self.unasked.keys().copied())).await
        {
            let connection = connection?;
            if connection.newest_version(FetchRequest::KEY) < FETCH_BY_ID {
                self.ids.clear();
            }
            opened.push((leader, connection));
        }
        for (leader, connection) in opened {
            let positions = self.unasked.remove(&leader).unwrap_or_default();
            self.send(
                cluster,
                LeaderFetch {
                    leader,
                    connection,
                    positions,
                    repair: RetryBudget::new(REPAIR_TIME),
                    is_prompt: true,
                },
            )?;
        }
        Ok(())
    }

    fn send(&mut self, cluster: &ClusterClient, mut fetch: LeaderFetch) -> Result<(), ClientError> {
        let wait = if fetch.is_prompt && self.ends.is_empty() { Duration::ZERO } else { self.wait };
        let request = cluster.fetch_request(&fetch.positions, &self.ids, wait, self.committed);
        let version = if self.checks_ids() { FETCH_BY_ID } else { FETCH_BY_NAME };
        fetch.connection.send(version, &request.with_max_bytes(self.max_bytes))?;
        fetch.connection.start_sending();
        self.fetches.push_back(fetch);
        Ok(())
    }

    /// Waits for the next response, and asks its leader for more.
    async fn take_response(&mut self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        let candidates =
            if self.fetches.front().is_some_and(|first| first.is_prompt) { 1 } else { usize::MAX };
        let connections =
            self.fetches.iter_mut().take(candidates).map(|fetch| &mut fetch.connection).collect();
        let (index, response) = ClientConnection::receive_any::<FetchRequest>(connections).await;
        let Some(mut fetch) = self.fetches.remove(index) else { return Ok(()) };
        let response = response.inspect_err(|_| cluster.give_back(fetch.leader, None))?;
        if fetch.repair.allows_retry() && reports_damage(&response) {
            fetch.repair.wait().await;
            return self.send(cluster, fetch);
        }
        (fetch.repair, fetch.is_prompt) = (RetryBudget::new(REPAIR_TIME), !self.ends.is_empty());
        ClientError::check(&format!("broker {}", fetch.leader), response.error_code, None)?;
        for fetched in cluster.fetched_partitions(self.with_names(response), &fetch.positions)? {
            let next = fetched.end();
            if self.ends.get(&fetched.place).is_some_and(|end| next >= *end) {
                fetch.positions.remove(&fetched.place);
            } else {
                fetch.positions.insert(fetched.place.clone(), next);
            }
            self.unread.push_back(fetched);
        }
        if fetch.positions.is_empty() {
            cluster.give_back(fetch.leader, Some(fetch.connection));
        } else if fetch.connection.is_stale() {
            self.unasked.insert(fetch.leader, fetch.positions);
        } else {
            self.send(cluster, fetch)?;
        }
        Ok(())
    }

    fn with_names(&self, mut response: FetchResponse) -> FetchResponse {
        let names = BTreeMap::from_iter(self.ids.iter().map(|(name, id)| (id, name)));
        for topic in &mut response.responses {
            if let Some(name) = names.get(&topic.topic_id) {
                topic.topic = TopicName(text(*name));
            }
        }
        response
    }

    fn unpack(&mut self, max_batch_bytes: usize) -> Result<ConsumedSlice, ClientError> {
        let (mut read, mut bytes) = (ConsumedSlice::default(), 0);
        while bytes < SLICE_BYTES
            && let Some(mut fetched) = self.unread.pop_front()
        {
            let (first, end) =
                (read.records.len(), self.ends.get(&fetched.place).copied().unwrap_or(i64::MAX));
            while bytes < SLICE_BYTES
                && fetched.position < end
                && let Some(size) = fetched.unpack_next(&mut read.records, max_batch_bytes)?
            {
                bytes += size;
            }
            let wanted = read.records[first..].partition_point(|record| record.offset < end);
            read.records.truncate(first + wanted);
            read.positions.push((fetched.place.clone(), fetched.position.min(end)));
            if bytes >= SLICE_BYTES && fetched.position < end {
                self.unread.push_front(fetched);
            }
        }
        Ok(read)
    }
}
