//! DeleteRecords: advances the log start offset.

use super::authorizer::Resource;
use super::context::{Context, TopicLookup};
use super::topics::by_name;
use super::{Api, ApiReply, Handled};
use common::seam;
use common::types::{ErrorCode, Offset, Uuid, millis};
use config::is_coordinator_topic;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_records_response::*;
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse, TopicName};
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::image::TopicImage;
use replication::partition::changes::AwaitedOffset;
use replication::partition::checkpoint;
use replication::partition::replica::Replica;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use storage::checkpoint::OffsetFile;
use storage::dirs::DirHandle;
use tokio::time::Instant;

/// The low watermark in the response for a partition with an error.
const NO_LOW_WATERMARK: Offset = -1;

impl Api for DeleteRecordsRequest {
    async fn handle(self, cx: Context) -> Handled<DeleteRecordsResponse> {
        let deadline = Instant::now() + millis(self.timeout_ms);
        let mut topics: Vec<_> = self.topics.iter().map(|topic| delete_topic(&cx, topic)).collect();
        let undurable = write_checkpoints(&cx, &self.topics).await;
        for topic in &mut topics {
            let name = topic.name.to_string();
            let failed = |partition: &&mut DeleteRecordsPartitionResult| {
                partition.error_code == 0 && undurable.contains(&(name.clone(), partition.partition_index))
            };
            for partition in topic.partitions.iter_mut().filter(failed) {
                partition.error_code = ErrorCode::KafkaStorageError.code();
                partition.low_watermark = NO_LOW_WATERMARK;
            }
        }
        Ok(ApiReply::of(all_deleted(cx, topics, deadline)).await)
    }
}

/// Waits until every live replica has deleted the records. The low watermark is the lowest log start offset of these
/// replicas.
async fn all_deleted(
    cx: Context,
    mut topics: Vec<DeleteRecordsTopicResult>,
    deadline: Instant,
) -> DeleteRecordsResponse {
    for topic in &mut topics {
        for partition in topic.partitions.iter_mut().filter(|partition| partition.error_code == 0) {
            let waited = deleted(&cx, &topic.name, partition.partition_index, partition.low_watermark);
            let waited = tokio::time::timeout_at(deadline, waited).await;
            match waited.unwrap_or(Err(ErrorCode::RequestTimedOut)) {
                Ok(low_watermark) => partition.low_watermark = low_watermark,
                Err(code) => {
                    partition.error_code = code.code();
                    partition.low_watermark = NO_LOW_WATERMARK;
                }
            }
        }
    }
    DeleteRecordsResponse::default().with_topics(topics)
}

async fn deleted(
    cx: &Context,
    topic: &TopicName,
    partition: i32,
    before: Offset,
) -> Result<Offset, ErrorCode> {
    let replica = {
        let image = cx.image();
        cx.replica(cx.topic(&image, &by_name(topic), Operation::Delete)?, partition)?
    };
    let epoch = replica.published_offsets().leader_epoch;
    replica.published().clone().wait_for(AwaitedOffset::LowWatermark, before, epoch).await?;
    // With too few replicas in sync there is no low watermark any more, although it reached `before`.
    Ok(replica.published_offsets().low_watermark.max(before))
}

/// Writes the new log start offsets to disk before the response: deleted records must not reappear after a crash.
/// Returns the partitions for which that failed.
async fn write_checkpoints(cx: &Context, topics: &[DeleteRecordsTopic]) -> HashSet<(String, i32)> {
    let image = cx.image();
    let requested = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |partition| (&topic.name, partition.partition_index))
    });
    let replicas = requested.filter_map(|(topic, partition)| find_replica(cx, &image, topic, partition));
    let replicas: Vec<Arc<Replica>> = replicas.collect();
    let table = cx.node.replicas.clone();
    let written = seam::blocking(move || {
        let mut failed: HashMap<Uuid, bool> = HashMap::new();
        let write = |dir: &DirHandle| checkpoint::write(&table, dir, &[OffsetFile::LogStart]);
        let mut has_failed =
            |dir: &Arc<DirHandle>| *failed.entry(dir.id()).or_insert_with(|| write(dir).is_err());
        let dirs_of = |replica| table.moves().dirs_of(replica);
        let undurable = replicas.iter().filter(|replica| dirs_of(replica).iter().any(&mut has_failed));
        undurable.map(|replica| (replica.topic().to_string(), replica.id().partition)).collect()
    });
    // Fails only during process exit.
    written.await.unwrap_or_default()
}

/// `None` if the client may not delete the records of the topic.
fn find_replica(
    cx: &Context,
    image: &MetadataImage,
    topic: &TopicName,
    partition: i32,
) -> Option<Arc<Replica>> {
    let may_delete =
        |topic: &&Arc<TopicImage>| cx.may(image, Operation::Delete, Resource::Topic(&topic.name));
    let topic = image.topics.by_name(topic).filter(may_delete)?;
    cx.replica(topic, partition).ok()
}

fn delete_topic(cx: &Context, topic: &DeleteRecordsTopic) -> DeleteRecordsTopicResult {
    let image = cx.image();
    let found = match cx.topic(&image, &by_name(&topic.name), Operation::Delete) {
        Ok(found) if is_coordinator_topic(&found.name) => Err(ErrorCode::InvalidTopicException),
        Ok(found) if image.configs.is_protected(&found.name) => Err(ErrorCode::PolicyViolation),
        found => found,
    };
    let partitions = topic.partitions.iter().map(|partition| delete_partition(cx, found, partition));
    DeleteRecordsTopicResult::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
}

/// Deletes the records before an offset; -1 is the high watermark. Refused with POLICY_VIOLATION if `cleanup.policy` is
/// only `compact`.
fn delete_partition(
    cx: &Context,
    topic: TopicLookup<'_>,
    requested: &DeleteRecordsPartition,
) -> DeleteRecordsPartitionResult {
    let replica = topic.and_then(|topic| cx.replica(topic, requested.partition_index));
    let outcome = replica.and_then(|replica| replica.delete_records(requested.offset));
    DeleteRecordsPartitionResult::default()
        .with_partition_index(requested.partition_index)
        .with_low_watermark(*outcome.as_ref().unwrap_or(&NO_LOW_WATERMARK))
        .with_error_code(outcome.err().map_or(0, |code| code.code()))
}
