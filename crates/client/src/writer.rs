//! Writes records with `acks=all`: each request carries a batch of each of a leader's partitions, and several are in
//! flight. Sequence numbers keep a repeated batch from being stored twice or out of order.
//!
//! ```text
//!   push ──► open batch ──► sealed batches ──► requests in flight ──► events
//!            └──────── for each partition ─┘   └─ for each leader ─┘
//! ```
//! Each record has a mark of type `M`, by which the caller knows which part of its input is stored.

mod partition_queue;
#[cfg(test)]
mod tests;

use super::cluster::ClusterClient;
use super::cluster_topics::{ClusterTopic, no_leader};
use super::connection::ClientConnection;
use super::error::ClientError;
use super::records::subject;
use bytes::Bytes;
use common::types::{ErrorCode, NamedPartition};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TopicName};
use kafka_protocol::protocol::Request;
use partition_queue::PartitionQueue;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::pending;
use std::time::Duration;
use storage::batch::{BatchBuilder, Header, Prepared, ProducerFields};
use storage::compress::{Codec, Compression};
use tokio::time::{Instant, sleep_until};
use transport::wire::text;
use uuid::Uuid;

const PRODUCE_BY_NAME: i16 = 12;
/// The first version with topic ids (KIP-516).
const PRODUCE_BY_ID: i16 = 13;
const PRODUCE_TIMEOUT_MS: i32 = 30_000;
/// Batches for share groups are small, so it takes many to fill a distant link.
const MAX_IN_FLIGHT: usize = 100;
/// A request gets no further batch beyond this size.
const REQUEST_BYTES: usize = 2 << 20;
/// Likewise for batches that their partitions' next ones wait for, so that the link is busy during that wait.
const FIRST_REQUEST_BYTES: usize = 128 << 10;
/// For all records that are not acknowledged. That fills a link of 20 ms at 400 MB/s.
const BUFFER_BYTES: usize = 8 << 20;

#[derive(Clone, Copy, Debug)]
pub struct WriterOptions {
    pub codec: Codec,
    pub batch_records: usize,
    /// Uncompressed. A larger record gets a batch of its own.
    pub batch_bytes: usize,
    /// How long a batch waits for a full queue or for in-sync replicas.
    pub wait: Duration,
    /// That limit does not apply to a full queue.
    pub outwaits_queue: bool,
    /// The tag of an empty field for each partition of a request.
    pub tag: Option<i32>,
}

impl Default for WriterOptions {
    fn default() -> WriterOptions {
        WriterOptions {
            codec: Codec::None,
            batch_records: usize::MAX,
            batch_bytes: 512 << 10,
            wait: partition_queue::MAX_OUTAGE,
            outwaits_queue: false,
            tag: None,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct NewRecord<'a> {
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [Header<'a>],
}

impl NewRecord<'_> {
    /// A batch with only this record.
    pub fn alone(self, compression: Compression) -> Result<Prepared, ClientError> {
        let mut batch = BatchBuilder::new(compression);
        batch.push(self.timestamp, self.key, self.value, self.headers);
        batch.finish().map_err(ClientError::unwritable)
    }
}

/// `partition` is an index from [`BatchWriter::add_partition`].
#[derive(Debug)]
pub enum WriteEvent<M> {
    /// After a retry, `marks` can be those of several batches. `first_offset` then holds only if no other producer has
    /// written between them, and is too high otherwise.
    Written { partition: usize, first_offset: i64, marks: Vec<M> },
    /// A batch will be sent again. `is_unlimited`: it waits for room in a queue, however long that takes.
    Delayed { error: ClientError, is_unlimited: bool },
    /// The partition gets no more batches. `first` is the mark of its first unwritten record.
    Failed { partition: usize, error: ClientError, first: M },
}

#[derive(Debug)]
pub struct BatchWriter<M> {
    options: WriterOptions,
    partitions: Vec<PartitionQueue<M>>,
    /// The leaders with requests in flight. The cluster client has the other connections.
    pipelines: VecDeque<Pipeline>,
    events: Vec<WriteEvent<M>>,
    /// Empty if topics are addressed by name.
    ids: BTreeMap<String, Uuid>,
    has_sent_names: bool,
}

#[derive(Debug)]
struct Pipeline {
    leader: i32,
    connection: ClientConnection,
    /// The partitions of each request, the oldest request first.
    requests: VecDeque<Vec<usize>>,
}

impl<M: Copy> BatchWriter<M> {
    pub fn new(options: WriterOptions) -> BatchWriter<M> {
        BatchWriter {
            options,
            partitions: vec![],
            pipelines: VecDeque::new(),
            events: vec![],
            ids: BTreeMap::new(),
            has_sent_names: false,
        }
    }

    /// Makes leaders refuse a topic that was recreated, like one that does not exist. Needs the ids of all topics.
    #[must_use]
    pub fn with_ids(self, ids: BTreeMap<String, Uuid>) -> BatchWriter<M> {
        BatchWriter { ids, ..self }
    }

    /// Whether a batch may have gone to a recreated topic: there are no ids, or a leader is older than Kafka 4.1.
    pub fn has_sent_names(&self) -> bool {
        self.has_sent_names
    }

    /// Returns its index. The partitions of a topic must be added one after the other. With
    /// [`ProducerFields::NONE`], one batch is in flight, and none is repeated after an outage.
    pub fn add_partition(&mut self, place: NamedPartition, leader: i32, producer: ProducerFields) -> usize {
        self.partitions.push(PartitionQueue::new(place, leader, producer));
        self.partitions.len() - 1
    }

    pub fn push(&mut self, partition: usize, record: NewRecord<'_>, mark: M) -> Result<(), ClientError> {
        self.partitions[partition].push(record, mark, &self.options)
    }

    /// Adds a whole batch, and replaces its producer fields. `marks` must not be empty.
    pub fn push_batch(
        &mut self,
        partition: usize,
        batch: Prepared,
        marks: Vec<M>,
    ) -> Result<(), ClientError> {
        self.partitions[partition].push_batch(batch, marks)
    }

    /// Whether the caller should push more. While one partition is delayed, the others do not run ahead of it.
    pub fn has_room(&self) -> bool {
        let open = self.partitions.iter().filter(|queue| !queue.is_closed);
        !self.is_delayed() && open.map(|queue| queue.bytes).sum::<usize>() < BUFFER_BYTES
    }

    pub fn is_delayed(&self) -> bool {
        self.partitions.iter().any(PartitionQueue::is_delayed)
    }

    /// Whether the partition could send more batches than it has.
    pub fn wants_batches(&self, partition: usize) -> bool {
        self.partitions[partition].sealed_count() < MAX_IN_FLIGHT
    }

    /// Whether every batch is acknowledged or given up.
    pub fn is_idle(&self) -> bool {
        self.pipelines.is_empty() && !self.partitions.iter().any(PartitionQueue::has_work)
    }

    /// Sends nothing more to the partition. Responses still count.
    pub fn close(&mut self, partition: usize) {
        self.partitions[partition].is_closed = true;
    }

    pub fn close_all(&mut self) {
        self.partitions.iter_mut().for_each(|queue| queue.is_closed = true);
    }

    /// Lets the open batches go without a wait for more records.
    pub fn seal_all(&mut self) -> Result<(), ClientError> {
        self.partitions.iter_mut().try_for_each(PartitionQueue::seal)
    }

    /// The marks of the records that are not acknowledged, and whether each may be stored nevertheless.
    pub fn unwritten(&self) -> impl Iterator<Item = (M, bool)> {
        self.partitions.iter().flat_map(PartitionQueue::unwritten)
    }

    pub fn take_events(&mut self) -> Vec<WriteEvent<M>> {
        std::mem::take(&mut self.events)
    }

    /// Writes everything, for a caller without interest in events.
    pub async fn write_all(&mut self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        while !self.is_idle() {
            self.advance(cluster, pending::<()>()).await;
            for event in self.take_events() {
                if let WriteEvent::Failed { error, .. } = event {
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Sends what can be sent, and waits for a response, for the time of a retry, or for `other`. The call can be
    /// cancelled.
    pub async fn advance<T>(
        &mut self,
        cluster: &mut ClusterClient,
        other: impl Future<Output = T>,
    ) -> Option<T> {
        let now = Instant::now();
        self.find_leaders(cluster, now).await;
        self.dispatch(cluster, now).await;
        if !self.events.is_empty() {
            return None;
        }
        let retry_at =
            self.partitions.iter().filter_map(PartitionQueue::retry_at).filter(|at| *at > now).min();
        let connections = self.pipelines.iter_mut().map(|pipeline| &mut pipeline.connection).collect();
        tokio::select! {
            biased;
            (index, response) = ClientConnection::receive_any::<ProduceRequest>(connections) => {
                self.answered(cluster, index, response);
                None
            }
            () = sleep_until(retry_at.unwrap_or(now)), if retry_at.is_some() => None,
            outcome = other => Some(outcome),
        }
    }

    async fn find_leaders(&mut self, cluster: &mut ClusterClient, now: Instant) {
        let lost = Vec::from_iter(
            self.partitions.iter_mut().enumerate().filter(|(_, queue)| queue.needs_leader(now)),
        );
        if lost.is_empty() {
            return;
        }
        let mut names = Vec::from_iter(lost.iter().map(|(_, queue)| queue.place.0.clone()));
        names.dedup();
        let found = cluster.each_topic(&names).await.unwrap_or_else(|error| vec![Err(error); names.len()]);
        let topics = BTreeMap::from_iter(names.iter().zip(found));
        for (index, queue) in lost {
            match topics[&queue.place.0].as_ref().map(|topic| leader_in(topic, queue.place.1)) {
                Ok(Some(leader)) => queue.leader = Some(leader),
                Ok(None) => self.events.extend(queue.delay(index, no_leader(&queue.place), &self.options)),
                Err(error) => self.events.extend(queue.delay(index, error.clone(), &self.options)),
            }
        }
    }

    async fn dispatch(&mut self, cluster: &mut ClusterClient, now: Instant) {
        let mut leaders =
            BTreeSet::from_iter(self.partitions.iter().filter_map(|queue| queue.ready_for(now)));
        leaders.retain(|leader| self.pipelines.iter().all(|pipeline| pipeline.leader != *leader));
        for (leader, connection) in cluster.take_connections(&Vec::from_iter(leaders)).await {
            match connection {
                Ok(connection) => {
                    self.pipelines.push_back(Pipeline { leader, connection, requests: VecDeque::new() })
                }
                Err(error) => {
                    let own = self.partitions.iter_mut().enumerate();
                    for (index, queue) in own.filter(|(_, queue)| queue.ready_for(now) == Some(leader)) {
                        self.events.extend(queue.delay(index, error.clone(), &self.options));
                    }
                }
            }
        }
        for mut pipeline in std::mem::take(&mut self.pipelines) {
            // A connection whose login ends is drained, and then replaced.
            while pipeline.requests.is_empty()
                || pipeline.requests.len() < MAX_IN_FLIGHT && !pipeline.connection.is_stale()
            {
                if !self.send_next(&mut pipeline, now) {
                    break;
                }
            }
            self.keep(cluster, pipeline);
        }
    }

    /// Returns whether a request was sent.
    fn send_next(&mut self, pipeline: &mut Pipeline, now: Instant) -> bool {
        let (mut topics, mut members, mut bytes) = (Vec::<TopicProduceData>::new(), vec![], 0);
        let mut limit = REQUEST_BYTES;
        for (index, queue) in self.partitions.iter_mut().enumerate() {
            if bytes >= limit || queue.ready_for(now) != Some(pipeline.leader) {
                continue;
            }
            if !queue.is_known(now) {
                limit = FIRST_REQUEST_BYTES;
            }
            let batch = match queue.next_batch() {
                Ok(batch) => batch,
                Err(error) => {
                    self.events.extend(queue.fail(index, error));
                    continue;
                }
            };
            bytes += batch.len();
            members.push(index);
            let mut data =
                PartitionProduceData::default().with_index(queue.place.1).with_records(Some(batch));
            data.unknown_tagged_fields.extend(self.options.tag.map(|tag| (tag, Bytes::new())));
            match topics.last_mut().filter(|last| last.name.as_str() == queue.place.0) {
                Some(topic) => topic.partition_data.push(data),
                None => topics.push(
                    TopicProduceData::default()
                        .with_name(TopicName(text(&queue.place.0)))
                        .with_topic_id(self.ids.get(&queue.place.0).copied().unwrap_or_default())
                        .with_partition_data(vec![data]),
                ),
            }
        }
        if members.is_empty() {
            return false;
        }
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(PRODUCE_TIMEOUT_MS)
            .with_topic_data(topics);
        let has_ids =
            !self.ids.is_empty() && pipeline.connection.newest_version(ProduceRequest::KEY) >= PRODUCE_BY_ID;
        self.has_sent_names |= !has_ids;
        if let Err(error) =
            pipeline.connection.send(if has_ids { PRODUCE_BY_ID } else { PRODUCE_BY_NAME }, &request)
        {
            self.settle(members, |_| Err(error.clone()));
            return false;
        }
        pipeline.requests.push_back(members);
        true
    }

    fn answered(
        &mut self,
        cluster: &mut ClusterClient,
        index: usize,
        response: Result<ProduceResponse, ClientError>,
    ) {
        let Some(mut pipeline) = self.pipelines.remove(index) else { return };
        match response {
            Ok(response) => {
                let members = pipeline.requests.pop_front().unwrap_or_default();
                self.settle(members, outcomes(&self.with_names(response)));
                self.keep(cluster, pipeline);
            }
            Err(error) => {
                cluster.give_back(pipeline.leader, None);
                self.settle(pipeline.requests.into_iter().flatten().collect(), |_| Err(error.clone()));
            }
        }
    }

    fn with_names(&self, mut response: ProduceResponse) -> ProduceResponse {
        for topic in &mut response.responses {
            if let Some((name, _)) = self.ids.iter().find(|(_, id)| **id == topic.topic_id) {
                topic.name = TopicName(text(name));
            }
            for partition in &mut topic.partition_responses {
                if partition.error_code == ErrorCode::UnknownTopicId.code() {
                    partition.error_code = ErrorCode::UnknownTopicOrPartition.code();
                }
            }
        }
        response
    }

    fn keep(&mut self, cluster: &mut ClusterClient, pipeline: Pipeline) {
        if pipeline.requests.is_empty() {
            cluster.give_back(pipeline.leader, Some(pipeline.connection));
        } else {
            self.pipelines.push_back(pipeline);
        }
    }

    fn settle(&mut self, members: Vec<usize>, outcome: impl Fn(&NamedPartition) -> Result<i64, ClientError>) {
        for index in members {
            let queue = &mut self.partitions[index];
            self.events.extend(queue.answered(index, outcome(&queue.place), &self.options));
        }
    }
}

fn leader_in(topic: &ClusterTopic, index: i32) -> Option<i32> {
    let at = topic.partitions.binary_search_by_key(&index, |partition| partition.index).ok()?;
    topic.partitions[at].leader
}

/// Looks up the offset of a partition's batch.
fn outcomes(response: &ProduceResponse) -> impl Fn(&NamedPartition) -> Result<i64, ClientError> {
    let mut by_place = BTreeMap::new();
    for topic in &response.responses {
        by_place.extend(topic.partition_responses.iter().map(|it| ((topic.name.as_str(), it.index), it)));
    }
    move |place| match by_place.get(&(place.0.as_str(), place.1)) {
        Some(found) if found.error_code == 0 => Ok(found.base_offset),
        Some(found) => ClientError::check(&subject(place), found.error_code, found.error_message.as_deref())
            .map(|()| found.base_offset),
        None => Err(ClientError::Malformed {
            address: subject(place),
            api: "Produce".into(),
            why: "it lacks the partition".into(),
        }),
    }
}
