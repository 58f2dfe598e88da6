//! Appends the records of a directory to a partition in the cluster.

use super::compare::MissingRecords;
use super::partition_files::{PartitionFiles, produced};
use client::{ClientError, ClusterClient, NamedPartition};
use common::types::ErrorCode;
use storage::batch::next_sequence;
use thiserror::Error;

#[derive(Debug, Error)]
pub(crate) enum PartitionCopyError {
    #[error(transparent)]
    Cluster(#[from] ClientError),
    #[error("{0}")]
    Directory(String),
    #[error("offset {offset} in the directory: {why}{}", remedy(why))]
    Refused { offset: i64, why: ClientError },
    #[error(
        "other producers are writing to the partition: from offset {0}, their records are interleaved \
         with the imported ones"
    )]
    Mixed(i64),
}

impl PartitionCopyError {
    /// Whether no other partition can be copied either.
    pub(crate) fn is_lost_cluster(&self) -> bool {
        let (PartitionCopyError::Cluster(error) | PartitionCopyError::Refused { why: error, .. }) = self
        else {
            return false;
        };
        error.is_outage() || matches!(error, ClientError::Login { .. })
    }
}

/// The setting or the action that lets the cluster accept the record.
fn remedy(error: &ClientError) -> &'static str {
    match error.code() {
        Some(ErrorCode::MessageTooLarge) => "; increase the topic's max.message.bytes",
        Some(ErrorCode::RecordListTooLarge) => "; increase the topic's segment.bytes",
        Some(ErrorCode::InvalidTimestamp) => {
            "; increase the topic's message.timestamp.after.max.ms and message.timestamp.before.max.ms"
        }
        Some(ErrorCode::InvalidRecord) => {
            "; a topic whose cleanup.policy includes compact requires record keys"
        }
        Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch) => {
            "; another import is writing to the partition"
        }
        _ => "",
    }
}

/// Copies the missing records, and calls `on_batch` with the size of each batch. Returns the damage in the files.
pub(crate) async fn copy_partition(
    cluster: &mut ClusterClient,
    place: &NamedPartition,
    files: &PartitionFiles,
    missing: MissingRecords,
    mut on_batch: impl FnMut(u64) -> std::io::Result<()>,
) -> Result<Option<String>, PartitionCopyError> {
    let MissingRecords { from, mut end, producer } = missing;
    let mut leader = cluster.leader(place).await?;
    let mut producer = match producer {
        Some(producer) => producer,
        None => cluster.new_producer().await?,
    };
    let mut batches = files.batches();
    while let Some(stored) =
        files.next_committed(&mut batches, from).map_err(PartitionCopyError::Directory)?
    {
        let Some(batch) = produced(&stored, from, producer).map_err(PartitionCopyError::Directory)? else {
            continue;
        };
        let offset = cluster.append_once(place, &mut leader, batch.to_bytes()).await;
        let offset =
            offset.map_err(|why| PartitionCopyError::Refused { offset: stored.header.base_offset, why })?;
        if offset != end {
            return Err(PartitionCopyError::Mixed(end));
        }
        end += i64::from(batch.header.count);
        producer.base_sequence = next_sequence(batch.header.last_sequence());
        on_batch(stored.bytes.len() as u64)
            .map_err(|error| PartitionCopyError::Directory(error.to_string()))?;
    }
    Ok(batches.damage)
}
