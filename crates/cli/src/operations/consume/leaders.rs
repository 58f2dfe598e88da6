//! Finds the leaders of the selected partitions.

use super::RecordSelection;
use crate::terminal::error::CommandError;
use client::{ClientError, ClusterClient, ClusterTopic, NamedPartition};
use common::types::ErrorCode;

/// The partitions with their leaders.
pub async fn partitions(
    cluster: &mut ClusterClient,
    reading: &RecordSelection<'_>,
) -> Result<Vec<(NamedPartition, i32)>, CommandError> {
    selected(&cluster.topics(reading.topics).await?, reading)
}

pub fn selected(
    topics: &[ClusterTopic],
    reading: &RecordSelection<'_>,
) -> Result<Vec<(NamedPartition, i32)>, CommandError> {
    let mut partitions = vec![];
    for topic in topics {
        partitions.extend(topic.leaders_of(|index| reading.partition.is_none_or(|wanted| wanted == index))?);
    }
    match (partitions.is_empty(), reading.partition) {
        (true, Some(wanted)) => Err(CommandError::NotFound(format!("partition {wanted} does not exist"))),
        _ => Ok(partitions),
    }
}

/// Whether a partition may have another leader or another start.
pub fn has_moved(error: &ClientError) -> bool {
    let codes = [ErrorCode::OffsetOutOfRange, ErrorCode::UnknownTopicId];
    error.is_transient() || error.is_outage() || error.code().is_some_and(|code| codes.contains(&code))
}
