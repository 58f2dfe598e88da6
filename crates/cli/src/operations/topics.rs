//! Creates, describes, extends and deletes topics.

pub mod dependents;
mod description;

pub use description::{read_only_notes, show};

use bytes::Bytes;
use client::{ClientError, ClusterClient, ClusterTopic, Destination, ItemOutcomes, NamedPartition, OffsetAt};
use common::types::{ErrorCode, counted};
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, TopicName,
};
use transport::wire::{tagged, text};

pub const TIMEOUT_MS: i32 = 30_000;
/// The newest version that names topics in a plain list.
const DELETE_TOPICS: i16 = 5;

fn name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

/// A topic to create, with the broker's defaults for the values that are not given.
pub fn creatable(
    topic: &str,
    partitions: Option<i32>,
    replicas: Option<i16>,
    configs: &[(String, String)],
) -> CreatableTopic {
    let config = |(key, value): &(String, String)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(partitions.unwrap_or(-1))
        .with_replication_factor(replicas.unwrap_or(-1))
        .with_configs(configs.iter().map(config).collect())
}

/// Returns the number of new topics. With `if_missing`, the others may exist already.
pub async fn create(
    cluster: &mut ClusterClient,
    topics: Vec<CreatableTopic>,
    if_missing: bool,
) -> Result<usize, ClientError> {
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(TIMEOUT_MS);
    let response = cluster.call(Destination::Controller, i16::MAX, &request).await?;
    let mut outcomes = ItemOutcomes::default();
    for topic in &response.topics {
        if topic.error_code != ErrorCode::TopicAlreadyExists.code() || !if_missing {
            let subject = format!("topic {}", topic.name.as_str());
            outcomes.check(subject, topic.error_code, topic.error_message.as_deref());
        }
    }
    outcomes.finish("created")
}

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
        .with_name(name(topic))
        .with_count(count)
        .with_assignments(assignments);
    let request = CreatePartitionsRequest::default().with_topics(vec![wanted]).with_timeout_ms(TIMEOUT_MS);
    let response = cluster.call(Destination::Controller, i16::MAX, &request).await?;
    response.results.iter().try_for_each(|result| {
        ClientError::check(&format!("topic {topic}"), result.error_code, result.error_message.as_deref())
    })
}

/// `orders: 2 partitions, 3 records`
pub async fn contents(cluster: &mut ClusterClient, topic: &ClusterTopic) -> String {
    // A topic can be deleted while a partition is offline or corrupt.
    let count = match topic.leaders() {
        Ok(leaders) => records_before(cluster, &leaders, OffsetAt::End).await.ok(),
        Err(_) => None,
    };
    let records = count.map_or("an unknown number of records".to_owned(), |count| counted(count, "record"));
    format!("{}: {}, {records}", topic.name, counted(topic.partitions.len(), "partition"))
}

/// Counts offsets, so that transaction markers and records removed by compaction are included.
pub async fn records_before(
    cluster: &mut ClusterClient,
    partitions: &[(NamedPartition, i32)],
    end: OffsetAt,
) -> Result<i64, ClientError> {
    let starts = cluster.offsets(partitions, OffsetAt::Start).await?;
    let ends = cluster.offsets(partitions, end).await?;
    Ok(ends.iter().map(|(place, end)| end - starts.get(place).unwrap_or(end)).sum())
}

/// Unless the deletion `is_final`, the topics can be restored for some time.
pub async fn delete(
    cluster: &mut ClusterClient,
    topics: &[String],
    is_final: bool,
) -> Result<(), ClientError> {
    let names = topics.iter().map(|topic| name(topic)).collect();
    let mut request = DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(TIMEOUT_MS);
    if is_final {
        request.unknown_tagged_fields.insert(tagged::FINAL, Bytes::new());
    }
    let response = cluster.call(Destination::Controller, DELETE_TOPICS, &request).await?;
    let (mut outcomes, mut kept) = (ItemOutcomes::default(), vec![]);
    for topic in &response.responses {
        let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
        outcomes.check(format!("topic {name}"), topic.error_code, topic.error_message.as_deref());
        kept.extend(topic.unknown_tagged_fields.contains_key(&tagged::KEPT_IN_BACKUPS).then_some(name));
    }
    outcomes.finish("deleted")?;
    if kept.is_empty() {
        return Ok(());
    }
    let why = "deleted, but backups keep the records. Erasing them requires the Alter permission on the cluster: have \
               an administrator run `drave backup erase --topic <topic>`";
    let (subject, code) = (format!("topic {}", kept.join(", ")), ErrorCode::ClusterAuthorizationFailed);
    Err(ClientError::Refused { subject, code, why: why.into() })
}
