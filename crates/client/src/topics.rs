//! Creates and deletes topics.

use crate::{AclOperation, AclTarget, ClientError, ClusterClient, Destination, ItemOutcomes};
use bytes::Bytes;
use common::types::ErrorCode;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest, TopicName};
use std::collections::BTreeMap;
use transport::wire::queues::PartClaim;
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

/// The tagged fields that make a topic a part of a queue.
pub fn claim_field(claim: Option<&PartClaim>) -> BTreeMap<i32, Bytes> {
    claim.iter().map(|claim| (tagged::OWNER, serde_json::json!(claim).to_string().into())).collect()
}

/// The controller's reason against creating a topic, which Metadata lacks.
pub(crate) async fn check_name(cluster: &mut ClusterClient, topic: &str) -> Result<(), ClientError> {
    let request = CreateTopicsRequest::default().with_topics(vec![creatable(topic, None, None, &[])]);
    let request = request.with_timeout_ms(TIMEOUT_MS).with_validate_only(true);
    let mut results = cluster.call(Destination::Controller, i16::MAX, &request).await?.topics.into_iter();
    let Some(refused) = results.find(|it| it.error_code == ErrorCode::InvalidTopicException.code()) else {
        return Ok(());
    };
    ClientError::check(&format!("topic {topic}"), refused.error_code, refused.error_message.as_deref())
}

/// Returns the number of new topics. With `if_missing`, the others may exist already.
pub async fn create(
    cluster: &mut ClusterClient,
    topics: Vec<CreatableTopic>,
    if_missing: bool,
) -> Result<usize, ClientError> {
    let mut outcomes = ItemOutcomes::default();
    for (topic, outcome) in create_each(cluster, topics).await? {
        if !if_missing
            || outcome.as_ref().err().and_then(ClientError::code) != Some(ErrorCode::TopicAlreadyExists)
        {
            outcomes.add(format!("topic {topic}"), outcome);
        }
    }
    outcomes.finish("created")
}

/// The settings that each topic would have if it were created. They are empty if the user may not describe them.
pub async fn planned_settings(
    cluster: &mut ClusterClient,
    topics: Vec<CreatableTopic>,
) -> Result<BTreeMap<String, BTreeMap<String, String>>, ClientError> {
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(TIMEOUT_MS);
    let response = cluster.call(Destination::Controller, i16::MAX, &request.with_validate_only(true)).await?;
    let planned = response.topics.into_iter().map(|topic| {
        let values = topic
            .configs
            .into_iter()
            .flatten()
            .filter_map(|it| Some((it.name.to_string(), it.value?.to_string())));
        (topic.name.to_string(), values.collect())
    });
    Ok(planned.collect())
}

/// Returns each topic's name with its outcome.
pub async fn create_each(
    cluster: &mut ClusterClient,
    topics: Vec<CreatableTopic>,
) -> Result<Vec<(String, Result<(), ClientError>)>, ClientError> {
    if topics.is_empty() {
        return Ok(vec![]);
    }
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(TIMEOUT_MS);
    let results =
        cluster.call(Destination::Controller, i16::MAX, &request).await?.topics.into_iter().map(|topic| {
            let name = topic.name.to_string();
            let outcome = ClientError::check(
                &format!("topic {name}"),
                topic.error_code,
                topic.error_message.as_deref(),
            );
            (name, outcome)
        });
    Ok(results.collect())
}

/// Unless the deletion `is_final`, the topics can be restored for some time.
pub async fn delete(
    cluster: &mut ClusterClient,
    topics: &[String],
    is_final: bool,
) -> Result<(), ClientError> {
    cluster.require(AclOperation::Delete, AclTarget::Topic, topics).await?;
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
