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

/// Kafka refuses a request that writes more than 10,000 records: one for each topic, setting and partition.
const PARTITIONS_PER_REQUEST: i32 = 1000;

/// A topic that is to have `count` partitions. `assignments` are the brokers of each new one. Without them, the
/// controller chooses.
pub fn extended(topic: &str, count: i32, assignments: Option<&[Vec<i32>]>) -> CreatePartitionsTopic {
    let assignment = |brokers: &Vec<i32>| {
        CreatePartitionsAssignment::default()
            .with_broker_ids(brokers.iter().map(|broker| BrokerId(*broker)).collect())
    };
    CreatePartitionsTopic::default()
        .with_name(TopicName(text(topic)))
        .with_count(count)
        .with_assignments(assignments.map(|assignments| assignments.iter().map(assignment).collect()))
}

/// Returns a result for each topic.
pub async fn add_partitions(
    cluster: &mut ClusterClient,
    topics: Vec<CreatePartitionsTopic>,
) -> BTreeMap<String, Result<(), ClientError>> {
    let mut outcomes = BTreeMap::new();
    for page in pages(topics, |topic| topic.count) {
        let request = CreatePartitionsRequest::default().with_topics(page).with_timeout_ms(TIMEOUT_MS);
        match cluster.call(Destination::Controller, i16::MAX, &request).await {
            Ok(response) => outcomes.extend(response.results.iter().map(|result| {
                let (name, message) = (result.name.to_string(), result.error_message.as_deref());
                let outcome = ClientError::check(&format!("topic {name}"), result.error_code, message);
                (name, outcome)
            })),
            Err(error) => {
                outcomes
                    .extend(request.topics.iter().map(|topic| (topic.name.to_string(), Err(error.clone()))));
            }
        }
    }
    outcomes
}

/// The topics of each request to the controller. A topic with more than [`PARTITIONS_PER_REQUEST`] has its own.
pub(crate) fn pages<T>(topics: Vec<T>, partitions_of: impl Fn(&T) -> i32) -> Vec<Vec<T>> {
    let (mut pages, mut room) = (Vec::<Vec<T>>::new(), 0);
    for topic in topics {
        let partitions = partitions_of(&topic).max(1);
        if partitions > room {
            pages.push(vec![]);
            room = PARTITIONS_PER_REQUEST;
        }
        room -= partitions;
        pages.last_mut().expect("the first topic begins a page").push(topic);
    }
    pages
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_creates_few_enough_partitions_for_a_controller() {
        let pages = pages(vec![600, 400, 1, 5000, 1, i32::MAX, i32::MAX], |count| *count);
        assert_eq!(Vec::from_iter(pages.iter().map(Vec::len)), [2, 1, 1, 1, 1, 1]);
    }
}
