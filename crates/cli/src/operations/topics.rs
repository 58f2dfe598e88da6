//! Creates, describes, extends and deletes topics.

pub mod dependents;
mod description;

pub use client::topics::{TIMEOUT_MS, creatable, create, delete};
pub(crate) use description::{read_only_notes, show};

use client::{
    ClientError, ClusterClient, ClusterPartition, ClusterTopic, Destination, NamedPartition, OffsetAt,
};
use common::types::counted;
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::{BrokerId, CreatePartitionsRequest, TopicName};
use std::collections::BTreeMap;
use transport::wire::text;

/// `assignments` are the brokers of each new partition. Without them, the controller chooses.
pub async fn add_partitions(
    cluster: &mut ClusterClient,
    topic: &str,
    count: i32,
    assignments: Option<&[Vec<i32>]>,
) -> Result<(), ClientError> {
    let assignment = |brokers: &Vec<i32>| {
        CreatePartitionsAssignment::default()
            .with_broker_ids(brokers.iter().map(|broker| BrokerId(*broker)).collect())
    };
    let assignments = assignments.map(|assignments| assignments.iter().map(assignment).collect());
    let wanted = CreatePartitionsTopic::default()
        .with_name(TopicName(text(topic)))
        .with_count(count)
        .with_assignments(assignments);
    let request = CreatePartitionsRequest::default().with_topics(vec![wanted]).with_timeout_ms(TIMEOUT_MS);
    let response = cluster.call(Destination::Controller, i16::MAX, &request).await?;
    response.results.iter().try_for_each(|result| {
        ClientError::check(&format!("topic {topic}"), result.error_code, result.error_message.as_deref())
    })
}

/// `None` while a partition is offline or corrupt, which does not prevent a deletion.
pub async fn record_count(cluster: &mut ClusterClient, topic: &ClusterTopic) -> Option<i64> {
    records_before(cluster, &topic.leaders().ok()?, OffsetAt::End).await.ok()
}

/// Like [`record_count`] for each topic, with the same requests as for one unless a partition fails.
pub async fn record_counts(cluster: &mut ClusterClient, topics: &[ClusterTopic]) -> Vec<Option<i64>> {
    let leaders = Vec::from_iter(topics.iter().flat_map(ClusterTopic::known_leaders));
    let starts = cluster.each_offset(&leaders, OffsetAt::Start).await.unwrap_or_default();
    let ends = cluster.each_offset(&leaders, OffsetAt::End).await.unwrap_or_default();
    let mut counts = vec![];
    for topic in topics {
        let records = |partition: &ClusterPartition| {
            let place = (topic.name.clone(), partition.index);
            Some(ends.get(&place)?.ok()? - starts.get(&place)?.ok()?)
        };
        counts.push(match topic.partitions.iter().map(records).sum() {
            Some(count) => Some(count),
            None => record_count(cluster, topic).await,
        });
    }
    counts
}

/// `orders: 2 partitions, 3 records`
pub fn contents(topic: &ClusterTopic, count: Option<i64>) -> String {
    let records = count.map_or("an unknown number of records".to_owned(), |count| counted(count, "record"));
    format!("{}: {}, {records}", topic.name, counted(topic.partitions.len(), "partition"))
}

/// Counts offsets, so that transaction markers and records removed by compaction are included.
pub(crate) async fn records_before(
    cluster: &mut ClusterClient,
    partitions: &[(NamedPartition, i32)],
    end: OffsetAt,
) -> Result<i64, ClientError> {
    Ok(records_by_topic(cluster, partitions, end).await?.into_values().sum())
}

/// Like [`records_before`], for each topic.
pub(crate) async fn records_by_topic(
    cluster: &mut ClusterClient,
    partitions: &[(NamedPartition, i32)],
    end: OffsetAt,
) -> Result<BTreeMap<String, i64>, ClientError> {
    let [starts, ends] = cluster.offsets_at(partitions, [OffsetAt::Start, end]).await?;
    let mut counts = BTreeMap::new();
    for (place, end) in &ends {
        *counts.entry(place.0.clone()).or_default() += end - starts.get(place).unwrap_or(end);
    }
    Ok(counts)
}
