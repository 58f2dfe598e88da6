//! Finds the leaders of the selected partitions.

use super::RecordSelection;
use crate::terminal::error::CommandError;
use client::{ClientError, ClusterClient, NamedPartition};
use common::types::ErrorCode;
use std::collections::BTreeMap;

/// The partitions with their leaders.
pub async fn partitions(
    cluster: &mut ClusterClient,
    reading: &RecordSelection<'_>,
) -> Result<Vec<(NamedPartition, i32)>, CommandError> {
    let mut partitions = vec![];
    for topic in cluster.topics(reading.topics).await? {
        partitions.extend(topic.leaders_of(|index| reading.partition.is_none_or(|wanted| wanted == index))?);
    }
    match (partitions.is_empty(), reading.partition) {
        (true, Some(wanted)) => Err(CommandError::NotFound(format!("partition {wanted} does not exist"))),
        _ => Ok(partitions),
    }
}

/// Whether a partition may have another leader or another start.
pub fn has_moved(error: &ClientError) -> bool {
    error.is_transient() || error.code() == Some(ErrorCode::OffsetOutOfRange) || error.is_outage()
}

pub fn by_leader(partitions: &[(NamedPartition, i32)]) -> BTreeMap<i32, Vec<NamedPartition>> {
    let mut leaders: BTreeMap<i32, Vec<NamedPartition>> = BTreeMap::new();
    for (place, leader) in partitions {
        leaders.entry(*leader).or_default().push(place.clone());
    }
    leaders
}
