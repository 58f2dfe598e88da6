//! Appends records of this broker to the topics of clients: dead letters of share groups, and scheduled records.

use super::producer_append;
use crate::services::schemas::SchemaRegistry;
use bytes::Bytes;
use common::types::{ErrorCode, Offset, TopicPartition};
use host::LocalBroker;
use host::leader_calls;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use peer::{LeaderClient, LeaderRoute};
use replication::partition::replica::{Acks, ProducerAppend, UnsentAppends};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The version of Produce between brokers. It names the topic by id.
const PRODUCE_VERSION: i16 = 13;
/// `acks` of Produce: all replicas in sync.
const ALL: i16 = -1;
/// How long records may wait for their replicas.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a broker waits for the leader of the topic. It includes [`COMMIT_TIMEOUT`].
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

pub struct InternalProducer {
    pub broker: LocalBroker,
    /// Connections for these records alone: a response that waits for replicas delays the following ones.
    pub leaders: LeaderClient,
    pub schemas: Arc<SchemaRegistry>,
}

#[derive(Clone, Copy, Debug)]
pub struct ProducedBatch {
    pub base_offset: Offset,
    pub log_start: Offset,
}

/// The reason of a failed append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendFailure {
    /// `None` if no leader has answered. It may have the records.
    pub code: Option<ErrorCode>,
    reason: String,
}

impl AppendFailure {
    fn unanswered(reason: impl fmt::Display) -> AppendFailure {
        AppendFailure { code: None, reason: reason.to_string() }
    }

    fn refused(code: ErrorCode, message: Option<&str>) -> AppendFailure {
        let reason = message.map_or_else(|| code.to_string(), |message| format!("{code}: {message}"));
        AppendFailure { code: Some(code), reason }
    }
}

impl fmt::Display for AppendFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl InternalProducer {
    /// Appends a batch with acks=all. Fails as soon as the partition has another leader: a frozen one never responds.
    pub async fn append(&self, at: TopicPartition, records: Bytes) -> Result<ProducedBatch, AppendFailure> {
        match self.leaders.route(|image| image.topics.partition(at)?.leader) {
            None => Err(AppendFailure::unanswered(format!("partition {} has no leader", at.partition))),
            Some(LeaderRoute::Local) => self.append_here(at, records).await,
            Some(LeaderRoute::Remote(leader)) => {
                let request = request(at, records);
                let response = leader_calls::send(&leader, &request, PRODUCE_VERSION, RESPONSE_TIMEOUT).await;
                outcome(&response.map_err(AppendFailure::unanswered)?)
            }
        }
    }

    async fn append_here(&self, at: TopicPartition, records: Bytes) -> Result<ProducedBatch, AppendFailure> {
        let replica = self.broker.replicas.get(at).map_err(|code| AppendFailure::refused(code, None))?;
        let (append, now) = (ProducerAppend::one(records, Acks::All), self.broker.clock.now());
        let mut results =
            producer_append::append(&self.schemas, &replica, &append, now, &mut UnsentAppends::default())
                .await;
        let appended = results
            .remove(0)
            .map_err(|rejected| AppendFailure::refused(rejected.code, rejected.message.as_deref()))?;
        let batch = ProducedBatch { base_offset: appended.base_offset, log_start: appended.log_start };
        let Some(pending) = appended.pending else { return Ok(batch) };
        let committed = timeout(COMMIT_TIMEOUT, pending).await.unwrap_or(Err(ErrorCode::RequestTimedOut));
        committed.map(|()| batch).map_err(|code| AppendFailure::refused(code, None))
    }
}

fn request(at: TopicPartition, records: Bytes) -> ProduceRequest {
    let partition = PartitionProduceData::default().with_index(at.partition).with_records(Some(records));
    let topic = TopicProduceData::default().with_topic_id(at.topic).with_partition_data(vec![partition]);
    ProduceRequest::default()
        .with_acks(ALL)
        .with_timeout_ms(COMMIT_TIMEOUT.as_millis() as i32)
        .with_topic_data(vec![topic])
}

/// The outcome in a response for one partition.
fn outcome(response: &ProduceResponse) -> Result<ProducedBatch, AppendFailure> {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let missing = || AppendFailure::unanswered("the partition is missing from the response");
    let partition = partitions.next().ok_or_else(missing)?;
    match ErrorCode::from_code(partition.error_code) {
        Some(code) => Err(AppendFailure::refused(code, partition.error_message.as_deref())),
        None => {
            Ok(ProducedBatch { base_offset: partition.base_offset, log_start: partition.log_start_offset })
        }
    }
}
