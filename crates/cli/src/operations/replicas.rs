//! The locations and sizes of replicas.

use crate::terminal::error::CommandError;
use client::{ClientError, ClusterClient, ClusterTopic, NamedPartition};
use std::collections::BTreeMap;

pub(crate) type ReplicaAssignments = BTreeMap<NamedPartition, Vec<i32>>;

pub fn assignments(topics: Vec<ClusterTopic>) -> ReplicaAssignments {
    let of_topic = |topic: ClusterTopic| {
        topic
            .partitions
            .into_iter()
            .map(move |partition| ((topic.name.clone(), partition.index), partition.replicas))
    };
    topics.into_iter().flat_map(of_topic).collect()
}

/// Omits those that a running reassignment adds.
pub(crate) async fn present_replicas(
    cluster: &mut ClusterClient,
    place: &NamedPartition,
) -> Result<Vec<i32>, CommandError> {
    let mut replicas = assignments(cluster.topics(std::slice::from_ref(&place.0)).await?).remove(place);
    if let Some((replicas, ongoing)) = replicas.as_mut().zip(cluster.visible_moves().await.get(place)) {
        replicas.retain(|node| !ongoing.adding.contains(node));
    }
    replicas
        .ok_or_else(|| CommandError::NotFound(format!("partition {}-{} does not exist", place.0, place.1)))
}

/// The bytes of each replica, by node.
pub(crate) struct ReplicaSizes(BTreeMap<i32, BTreeMap<NamedPartition, i64>>);

impl ReplicaSizes {
    pub async fn read(cluster: &mut ClusterClient) -> Result<ReplicaSizes, ClientError> {
        let mut sizes = BTreeMap::new();
        for broker in cluster.brokers.keys().copied().collect::<Vec<_>>() {
            let dirs = match cluster.log_dirs(broker).await {
                // A node may restart during a move.
                Err(error) if error.is_outage() => vec![],
                dirs => dirs?,
            };
            let replicas = dirs.into_iter().flat_map(|dir| dir.replicas).filter(|replica| !replica.is_future);
            sizes.insert(broker, replicas.map(|replica| (replica.place, replica.size)).collect());
        }
        Ok(ReplicaSizes(sizes))
    }

    /// The bytes of the largest replica of a partition.
    pub fn largest(&self, place: &NamedPartition) -> i64 {
        self.0.values().filter_map(|sizes| sizes.get(place)).copied().max().unwrap_or(0)
    }

    /// The bytes that new replicas of a partition still lack, compared with its largest one.
    pub fn left(&self, place: &NamedPartition, adding: &[i32]) -> u64 {
        let size = |broker: &i32| self.0.get(broker).and_then(|sizes| sizes.get(place)).copied().unwrap_or(0);
        let whole = self.largest(place);
        adding.iter().map(|broker| (whole - size(broker)).max(0) as u64).sum()
    }
}
