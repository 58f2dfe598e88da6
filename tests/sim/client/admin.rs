//! Administrative clients: create and delete topics, reassign partitions, delete records.

use super::wire::text;
use super::{Client, RETRY_INTERVAL};
use crate::net::Machine;
use crate::setup::REPLICAS;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, ElectLeadersRequest, TopicName,
};
use std::io;
use tokio::time::sleep;
use transport::wire::tagged;

const CREATE: i16 = 6;
const DELETE: i16 = 5;
const ELECT: i16 = 2;
const REASSIGN: i16 = 0;
const DELETE_RECORDS: i16 = 2;
/// One deletion in this many may take all records; the others leave at least half.
const RARELY: usize = 4;

/// Creates a topic unless it exists.
pub async fn create(client: &Client, topic: &str, partitions: i32, replicas: i16, configs: &[(&str, &str)]) {
    client.until_done(|| try_create(client, topic, partitions, replicas, configs)).await;
}

/// Creates a topic whose partitions all have these replicas, with the leader first.
pub async fn create_on(client: &Client, topic: &str, partitions: i32, brokers: &[Machine]) {
    create_assigned(client, topic, vec![brokers.to_vec(); partitions as usize], &[]).await;
}

/// Creates a topic whose partitions all have these replicas, which take turns as the leader.
pub async fn create_spread(
    client: &Client,
    topic: &str,
    partitions: i32,
    brokers: &[Machine],
    configs: &[(&str, &str)],
) {
    let replicas = |partition| brokers.iter().copied().cycle().skip(partition).take(brokers.len()).collect();
    create_assigned(client, topic, (0..partitions as usize).map(replicas).collect(), configs).await;
}

async fn create_assigned(
    client: &Client,
    topic: &str,
    replicas: Vec<Vec<Machine>>,
    configs: &[(&str, &str)],
) {
    let assignment = |(partition, brokers): (i32, &Vec<Machine>)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(partition)
            .with_broker_ids(broker_ids(brokers))
    };
    let wanted = CreatableTopic::default()
        .with_name(TopicName(text(topic)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..).zip(&replicas).map(assignment).collect())
        .with_configs(topic_configs(configs));
    client.until_done(|| request_topic(client, wanted.clone())).await;
}

fn topic_configs(configs: &[(&str, &str)]) -> Vec<CreatableTopicConfig> {
    let config = |(key, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(*key)).with_value(Some(text(*value)))
    };
    configs.iter().map(config).collect()
}

fn broker_ids(brokers: &[Machine]) -> Vec<BrokerId> {
    brokers.iter().map(|broker| BrokerId((*broker).into())).collect()
}

pub(super) async fn try_create(
    client: &Client,
    topic: &str,
    partitions: i32,
    replicas: i16,
    configs: &[(&str, &str)],
) -> io::Result<()> {
    let wanted = CreatableTopic::default()
        .with_name(TopicName(text(topic)))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
        .with_configs(topic_configs(configs));
    request_topic(client, wanted).await
}

async fn request_topic(client: &Client, wanted: CreatableTopic) -> io::Result<()> {
    let request = CreateTopicsRequest::default().with_topics(vec![wanted]).with_timeout_ms(3_000);
    let answer = client.any_broker().await?.call(CREATE, &request).await?;
    match ResponseError::try_from_code(answer.topics[0].error_code) {
        None | Some(ResponseError::TopicAlreadyExists) => Ok(()),
        Some(error) => Err(io::Error::other(error)),
    }
}

/// Restores a deleted topic. Succeeds if there is none.
pub async fn try_restore(client: &Client, topic: &str) -> io::Result<()> {
    let wanted = CreatableTopic::default()
        .with_name(TopicName(text(topic)))
        .with_unknown_tagged_field(tagged::RESTORE, Bytes::new());
    let request = CreateTopicsRequest::default().with_topics(vec![wanted]).with_timeout_ms(3_000);
    let answer = client.any_broker().await?.call(CREATE, &request.with_validate_only(true)).await?;
    match ResponseError::try_from_code(answer.topics[0].error_code) {
        None | Some(ResponseError::ResourceNotFound) => Ok(()),
        Some(error) => Err(io::Error::other(error)),
    }
}

pub async fn try_delete(client: &Client, topic: &str) -> io::Result<()> {
    let names = vec![TopicName(text(topic))];
    let request = DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(3_000);
    let answer = client.any_broker().await?.call(DELETE, &request).await?;
    match ResponseError::try_from_code(answer.responses[0].error_code) {
        None | Some(ResponseError::UnknownTopicOrPartition) => Ok(()),
        Some(error) => Err(io::Error::other(error)),
    }
}

/// Creates and deletes topics until the phase ends.
pub async fn create_and_delete_topics(client: Client) {
    let mut made = 0;
    while client.phase() == super::Phase::Work {
        client.pause(4_000).await;
        made += 1;
        let topic = format!("passing-{}", made % 3);
        create(&client, &topic, 2, 2, &[]).await;
        client.pause(2_000).await;
        client.until_done(|| try_delete(&client, &topic)).await;
    }
}

/// Triggers preferred leader elections at random times.
pub async fn elect(client: Client) {
    while client.phase() == super::Phase::Work {
        client.pause(8_000).await;
        try_elect(&client).await;
        sleep(RETRY_INTERVAL).await;
    }
}

/// Elects the preferred leaders of all partitions. The request may be refused or time out.
pub async fn try_elect(client: &Client) {
    let request = ElectLeadersRequest::default().with_timeout_ms(3_000).with_topic_partitions(None);
    if let Ok(mut broker) = client.any_broker().await {
        let _ = broker.call(ELECT, &request).await;
    }
}

/// Moves partitions to other brokers, or changes their preferred leader, at random times.
pub async fn reassign(client: Client, partitions: Vec<(String, i32)>) {
    while client.phase() == super::Phase::Work {
        client.pause(8_000).await;
        let (topic, partition) = &partitions[client.below(partitions.len())];
        let mut left = client.brokers.clone();
        let brokers: Vec<_> = (0..REPLICAS).map(|_| left.remove(client.below(left.len()))).collect();
        try_reassign(&client, topic, *partition, &brokers).await;
    }
}

/// Moves a partition to these brokers, or cancels its reassignment if there are none. The request may be refused or
/// time out.
pub async fn try_reassign(client: &Client, topic: &str, partition: i32, brokers: &[Machine]) {
    let wanted = ReassignablePartition::default()
        .with_partition_index(partition)
        .with_replicas((!brokers.is_empty()).then(|| broker_ids(brokers)));
    let wanted = ReassignableTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![wanted]);
    let request =
        AlterPartitionReassignmentsRequest::default().with_timeout_ms(3_000).with_topics(vec![wanted]);
    if let Ok(mut broker) = client.any_broker().await {
        let _ = broker.call(REASSIGN, &request).await;
    }
}

/// Deletes the oldest records at random times.
pub async fn delete_records_sometimes(client: Client, partitions: Vec<(String, i32)>) {
    while client.phase() == super::Phase::Work {
        client.pause(8_000).await;
        let (topic, partition) = &partitions[client.below(partitions.len())];
        let end = client.history.known_end(topic, *partition) as usize;
        let most = if client.below(RARELY) == 0 { end } else { end / 2 };
        // The request may be refused or time out.
        let _ = delete_records(&client, topic, *partition, client.below(most + 1) as i64).await;
    }
}

/// Deletes the records below `before`. After an error the outcome is unknown.
pub async fn delete_records(client: &Client, topic: &str, partition: i32, before: i64) -> io::Result<()> {
    let (mut leader, _) = client.leader(topic, partition).await?;
    let wanted = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(before);
    let wanted =
        DeleteRecordsTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![wanted]);
    let request = DeleteRecordsRequest::default().with_timeout_ms(3_000).with_topics(vec![wanted]);
    client.history.deleting(topic, partition, before);
    let answer = leader.call(DELETE_RECORDS, &request).await?;
    match ResponseError::try_from_code(answer.topics[0].partitions[0].error_code) {
        None => client.history.deleted(topic, partition, before),
        Some(error) => return Err(io::Error::other(error)),
    }
    Ok(())
}
