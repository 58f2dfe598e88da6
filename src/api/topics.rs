//! CreateTopics, DeleteTopics and CreatePartitions. The controller decides; the response waits until this broker has
//! applied it.

use super::authorizer::Resource;
use super::configs::ignored::{log_ignored, without_effect};
use super::context::Context;
use super::fetch::session::TopicKey;
use super::limits::MutationQuota;
use super::metadata::{requested_brokers, topic_name};
use super::reply::message;
use super::restored_topics::{asks_for_restore, restore_topics};
use super::{Api, ApiReply, Handled, configs, queues};
use common::types::ErrorCode;
use config::Overrides;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::controller::{
    ApiError, CreatePartitions, CreateQueueParts, CreateTopics, CreatedTopic, DeleteKeepingBackups,
    DeleteTopics, DeletedTopic, NewPartitions, NewTopic, TopicRef,
};
use metadata::image::ConfigResource;
use metadata::queue_records::PartOwner;
use std::collections::HashMap;
use transport::wire::tagged;

/// First versions with THROTTLING_QUOTA_EXCEEDED (KIP-599).
const CREATION_QUOTA_SINCE: i16 = 6;
const DELETION_QUOTA_SINCE: i16 = 5;
const PARTITIONS_QUOTA_SINCE: i16 = 3;
/// First version of DeleteTopics that can name topics by id.
const DELETE_BY_ID_SINCE: i16 = 6;
/// First version of DeleteTopics with TOPIC_DELETION_DISABLED.
const DELETION_DISABLED_SINCE: i16 = 3;

impl Api for CreateTopicsRequest {
    async fn handle(self, cx: Context) -> Handled<CreateTopicsResponse> {
        let quota = MutationQuota::new(&cx, CREATION_QUOTA_SINCE);
        let results = if asks_for_restore(&self.topics) {
            restore_topics(&cx, self.topics, &quota).await
        } else {
            create_topics(&cx, self.topics, &quota, self.validate_only).await
        };
        Ok(ApiReply::Now(CreateTopicsResponse::default().with_topics(results)))
    }
}

/// Creates topics in the name of the client, with its rights and quota. Returns once this broker has applied them.
pub(super) async fn create_topics(
    cx: &Context,
    topics: Vec<CreatableTopic>,
    quota: &MutationQuota,
    validate_only: bool,
) -> Vec<CreatableTopicResult> {
    let PermittedTopics { permitted, owners, denied } = PermittedTopics::of(cx, topics);
    let default_partitions = cx.node.config.topics.partitions;
    let new_partitions = |topic: &NewTopic| match topic.partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len(),
        ..0 => default_partitions as usize,
        given => given as usize,
    };
    let (topics, throttled) = quota.admit(permitted, new_partitions);
    let throttled =
        throttled.iter().map(|it| failed(&topic_name(&it.name), ErrorCode::ThrottlingQuotaExceeded));
    let counted: HashMap<String, usize> =
        topics.iter().map(|topic| (topic.name.clone(), new_partitions(topic))).collect();
    let names: Vec<TopicName> = topics.iter().map(|topic| topic_name(&topic.name)).collect();
    let overrides: HashMap<String, Overrides> =
        topics.iter().map(|topic| (topic.name.clone(), topic.overrides())).collect();
    let create = CreateTopics { topics, validate_only, requester: Some(super::present_user(&cx.peer)) };
    let outcomes = if owners.is_empty() {
        cx.node.metadata.submit(create).await
    } else {
        cx.node.metadata.submit(CreateQueueParts { create, owners }).await
    };
    let mut results: Vec<_> = match outcomes {
        Ok(outcomes) => {
            let topics = outcomes.into_iter().map(|(name, outcome)| {
                if outcome.is_err() {
                    quota.put_back(counted.get(&name).copied().unwrap_or_default());
                } else if !validate_only {
                    let set = overrides.get(&name).into_iter().flat_map(Overrides::keys);
                    without_effect(&ConfigResource::topic(&name), set).into_iter().for_each(log_ignored);
                }
                created(cx, &name, outcome, overrides.get(&name))
            });
            topics.collect()
        }
        Err(code) => {
            quota.put_back(counted.values().sum());
            names.iter().map(|name| failed(name, code)).collect()
        }
    };
    results.extend(denied.into_iter().chain(throttled));
    cx.reconciled().await;
    results
}

#[derive(Default)]
struct PermittedTopics {
    permitted: Vec<NewTopic>,
    /// For those among them that belong to a queue, and need no permissions of their own.
    owners: Vec<(String, PartOwner)>,
    denied: Vec<CreatableTopicResult>,
}

impl PermittedTopics {
    fn of(cx: &Context, topics: Vec<CreatableTopic>) -> PermittedTopics {
        let (image, mut found) = (cx.image(), PermittedTopics::default());
        for topic in topics {
            let owner = queues::claimed_owner(cx, &image, &topic.name, &topic.unknown_tagged_fields);
            let refusal = match &owner {
                None => creation_refusal(cx, &topic),
                Some(owner) if owner.group.is_some() => target_refusal(cx, &topic),
                Some(_) => None,
            };
            if let Some(refusal) = refusal {
                found.denied.push(refusal);
                continue;
            }
            let delayed = owner.as_ref().filter(|owner| owner.group.is_none());
            let delay = delayed.and_then(|owner| queues::delay_topic(cx, &image, &owner.queue));
            found.owners.extend(owner.map(|owner| (topic.name.to_string(), owner)));
            found.permitted.push(delay.unwrap_or_else(|| new_topic(topic)));
        }
        found
    }
}

/// The result for a topic that the client may not create.
fn creation_refusal(cx: &Context, topic: &CreatableTopic) -> Option<CreatableTopicResult> {
    let image = cx.image();
    if !cx.may(&image, Operation::Create, Resource::Cluster)
        && !cx.permits(&image, Operation::Create, Resource::Topic(&topic.name))
    {
        return Some(failed(&topic.name, ErrorCode::TopicAuthorizationFailed));
    }
    target_refusal(cx, topic)
}

fn target_refusal(cx: &Context, topic: &CreatableTopic) -> Option<CreatableTopicResult> {
    let values = topic.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref()));
    let (code, message) = configs::authorize_target(cx, &topic.name, values).err()?;
    Some(failed(&topic.name, code).with_error_message(Some(StrBytes::from_string(message))))
}

fn new_topic(topic: CreatableTopic) -> NewTopic {
    let assignments = topic.assignments.into_iter();
    let assignments =
        assignments.map(|replicas| (replicas.partition_index, requested_brokers(&replicas.broker_ids)));
    let text = |value: StrBytes| value.to_string();
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: topic.configs.into_iter().map(|entry| (text(entry.name), entry.value.map(text))).collect(),
    }
}

pub(super) fn created(
    cx: &Context,
    name: &str,
    outcome: Result<CreatedTopic, ApiError>,
    configs: Option<&Overrides>,
) -> CreatableTopicResult {
    let result = CreatableTopicResult::default().with_name(topic_name(name)).with_error_message(None);
    match outcome {
        Err(refusal) => {
            result.with_error_code(refusal.code.code()).with_error_message(message(refusal.message))
        }
        Ok(topic) => {
            let result = result.with_topic_id(topic.id);
            if !cx.may(&cx.image(), Operation::DescribeConfigs, Resource::Topic(name)) {
                let hidden =
                    result.with_num_partitions(-1).with_replication_factor(-1).with_configs(Some(vec![]));
                return hidden.with_topic_config_error_code(ErrorCode::TopicAuthorizationFailed.code());
            }
            result
                .with_num_partitions(topic.partitions)
                .with_replication_factor(topic.replication_factor)
                .with_configs(
                    configs.map(|set| configs::of_new_topic(cx, set, topic.replication_factor as usize)),
                )
        }
    }
}

pub(super) fn failed(name: &TopicName, code: ErrorCode) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(name.clone())
        .with_error_code(code.code())
        .with_error_message(Some(StrBytes::from_string(code.to_string())))
}

impl Api for DeleteTopicsRequest {
    async fn handle(self, cx: Context) -> Handled<DeleteTopicsResponse> {
        let is_final = self.unknown_tagged_fields.contains_key(&tagged::FINAL);
        let (refs, mut results) = if cx.version() >= DELETE_BY_ID_SINCE {
            topic_refs(self.topics)
        } else {
            (self.topic_names.iter().map(|name| TopicRef::Name(name.to_string())).collect(), vec![])
        };
        let image = cx.image();
        let (refs, denied) = deletable(&cx, &image, refs, is_final);
        results.extend(denied);
        let quota = MutationQuota::new(&cx, DELETION_QUOTA_SINCE);
        let partitions = |topic: &TopicRef| partition_count(&image, topic);
        let (refs, throttled) = quota.admit(refs, partitions);
        results.extend(
            throttled.into_iter().map(|topic| not_deleted(topic, ErrorCode::ThrottlingQuotaExceeded)),
        );
        let keeps_backups = is_final && !cx.may(&image, Operation::Alter, Resource::Cluster);
        let is_kept =
            if keeps_backups { Some(cx.node.services.for_backups().holds_records().await) } else { None };
        let outcome = if keeps_backups {
            cx.node.metadata.submit(DeleteKeepingBackups(refs.clone())).await
        } else {
            cx.node.metadata.submit(DeleteTopics { topics: refs.clone(), is_final }).await
        };
        match outcome {
            Ok(deleted) => results.extend(deleted),
            Err(code) => {
                quota.put_back(refs.iter().map(partitions).sum());
                results.extend(refs.into_iter().map(|topic| not_deleted(topic, code)));
            }
        }
        cx.reconciled().await;
        let result = |topic: DeletedTopic| {
            let is_kept = topic.outcome.is_ok()
                && is_kept.as_ref().zip(topic.name.as_ref()).is_some_and(|(is, name)| is(name));
            let mut result = deletion_result(&cx, topic);
            result
                .unknown_tagged_fields
                .extend(is_kept.then(|| (tagged::KEPT_IN_BACKUPS, Default::default())));
            result
        };
        let results = results.into_iter().map(result).collect();
        Ok(ApiReply::Now(DeleteTopicsResponse::default().with_responses(results)))
    }
}

/// 0 if the topic does not exist.
fn partition_count(image: &MetadataImage, topic: &TopicRef) -> usize {
    let found = match topic {
        TopicRef::Name(name) => image.topics.by_name(name),
        TopicRef::Id(id) => image.topics.by_id(*id),
    };
    found.map_or(0, |topic| topic.partition_count().max(0) as usize)
}

/// The topics to delete, and the refused ones. A request must name each topic either by name or by id: the two could
/// belong to different topics.
fn topic_refs(requested: Vec<DeleteTopicState>) -> (Vec<TopicRef>, Vec<DeletedTopic>) {
    let mut refs = vec![];
    let mut refused = vec![];
    for DeleteTopicState { name, topic_id, .. } in requested {
        let name = name.map(|name| name.to_string());
        let id = Some(topic_id).filter(|id| !id.is_nil());
        let mut refuse = |name, id, message| {
            let outcome = Err(ApiError::new(ErrorCode::InvalidRequest, message));
            refused.push(DeletedTopic { name, id, outcome });
        };
        match (name, id) {
            (Some(name), None) => refs.push(TopicRef::Name(name)),
            (None, Some(id)) => refs.push(TopicRef::Id(id)),
            (None, None) => refuse(None, None, "Neither a topic name nor a topic id was specified."),
            (name, id) => refuse(name, id, "Specify either a topic name or a topic id, not both."),
        }
    }
    (refs, refused)
}

/// The topics that the client may delete, and the refused ones. A client that may not describe a topic learns neither
/// its name nor its id. A final deletion also concerns topics that were deleted earlier, and can be restored.
fn deletable(
    cx: &Context,
    image: &MetadataImage,
    refs: Vec<TopicRef>,
    is_final: bool,
) -> (Vec<TopicRef>, Vec<DeletedTopic>) {
    if cx.may(image, Operation::Delete, Resource::Cluster) {
        return (refs, vec![]);
    }
    let can_be_restored = |name: &str| image.topics.restorable().any(|deleted| deleted.topic.name == name);
    let exists = |name: &str| image.topics.by_name(name).is_some() || is_final && can_be_restored(name);
    let mut permitted = vec![];
    let mut denied = vec![];
    for topic in refs {
        let name = match &topic {
            TopicRef::Name(name) => Some(name.clone()),
            TopicRef::Id(id) => image.topics.by_id(*id).map(|found| found.name.clone()),
        };
        match name {
            // The client may know that there is no such topic.
            Some(name) if !exists(&name) && cx.may(image, Operation::Describe, Resource::Topic(&name)) => {
                permitted.push(topic);
            }
            Some(name) if !cx.permits(image, Operation::Delete, Resource::Topic(&name)) => {
                let mut refused = not_deleted(topic, ErrorCode::TopicAuthorizationFailed);
                let is_visible = cx.may(image, Operation::Describe, Resource::Topic(&name));
                refused.name = refused.name.or(is_visible.then_some(name));
                denied.push(refused);
            }
            _ => permitted.push(topic),
        }
    }
    (permitted, denied)
}

fn not_deleted(topic: TopicRef, code: ErrorCode) -> DeletedTopic {
    let outcome = Err(code.into());
    match topic {
        TopicRef::Name(name) => DeletedTopic { name: Some(name), id: None, outcome },
        TopicRef::Id(id) => DeletedTopic { name: None, id: Some(id), outcome },
    }
}

fn deletion_result(cx: &Context, topic: DeletedTopic) -> DeletableTopicResult {
    let result = DeletableTopicResult::default().with_name(topic.name.as_deref().map(topic_name));
    let result = match topic.id {
        Some(id) if cx.version() >= DELETE_BY_ID_SINCE => result.with_topic_id(id),
        _ => result,
    };
    match topic.outcome {
        Ok(()) => result,
        Err(refusal) => result
            .with_error_code(deletion_error(cx.version(), refusal.code).code())
            .with_error_message(message(refusal.message)),
    }
}

fn deletion_error(version: i16, code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::TopicDeletionDisabled if version < DELETION_DISABLED_SINCE => ErrorCode::InvalidRequest,
        code => code,
    }
}

impl Api for CreatePartitionsRequest {
    async fn handle(self, cx: Context) -> Handled<CreatePartitionsResponse> {
        let image = cx.image();
        let may_alter = |topic: &CreatePartitionsTopic| {
            cx.permits(&image, Operation::Alter, Resource::Topic(&topic.name))
        };
        let (permitted, denied): (Vec<_>, Vec<_>) = self.topics.into_iter().partition(may_alter);
        let quota = MutationQuota::new(&cx, PARTITIONS_QUOTA_SINCE);
        let added = |topic: &CreatePartitionsTopic| {
            let present = image.topics.by_name(&topic.name).map_or(0, |topic| topic.partition_count());
            (topic.count - present).max(0) as usize
        };
        let (permitted, throttled) = quota.admit(permitted, added);
        let names: Vec<TopicName> = permitted.iter().map(|topic| topic.name.clone()).collect();
        let counted = permitted.iter().map(added).sum();
        let topics = permitted.into_iter().map(new_partitions).collect();
        let command = CreatePartitions { topics, validate_only: self.validate_only };
        let refused = |name: &TopicName, code: ErrorCode| partitions_result(name, Some(code.into()));
        let mut results: Vec<_> = match cx.node.metadata.submit(command).await {
            Ok(outcomes) => {
                outcomes.into_iter().map(|(name, outcome)| partitions_result(&name, outcome.err())).collect()
            }
            Err(code) => {
                quota.put_back(counted);
                names.iter().map(|name| refused(name, code)).collect()
            }
        };
        results
            .extend(throttled.iter().map(|topic| refused(&topic.name, ErrorCode::ThrottlingQuotaExceeded)));
        results.extend(denied.iter().map(|topic| refused(&topic.name, ErrorCode::TopicAuthorizationFailed)));
        cx.reconciled().await;
        Ok(ApiReply::Now(CreatePartitionsResponse::default().with_results(results)))
    }
}

fn partitions_result(name: &str, refusal: Option<ApiError>) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult::default()
        .with_name(topic_name(name))
        .with_error_code(refusal.as_ref().map_or(0, |refusal| refusal.code.code()))
        .with_error_message(refusal.and_then(|refusal| message(refusal.message)))
}

fn new_partitions(topic: CreatePartitionsTopic) -> NewPartitions {
    let assigned = |all: Vec<create_partitions_request::CreatePartitionsAssignment>| {
        all.into_iter().map(|replicas| requested_brokers(&replicas.broker_ids)).collect()
    };
    NewPartitions {
        topic: topic.name.to_string(),
        count: topic.count,
        assignments: topic.assignments.map(assigned),
    }
}

/// The lookup key for requests without topic ids.
pub(super) fn by_name(name: &TopicName) -> TopicKey {
    TopicKey::Name(name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_versions_get_invalid_request_if_deletion_is_disabled() {
        let errors = [2, 3].map(|version| deletion_error(version, ErrorCode::TopicDeletionDisabled));
        assert_eq!(errors, [ErrorCode::InvalidRequest, ErrorCode::TopicDeletionDisabled]);
    }

    #[test]
    fn a_topic_is_deleted_by_name_or_by_id_but_not_by_both() {
        let id = uuid::Uuid::from_u128(7);
        let topic = |name: Option<&str>, id| {
            DeleteTopicState::default().with_name(name.map(topic_name)).with_topic_id(id)
        };
        let nil = uuid::Uuid::nil();
        let (refs, refused) =
            topic_refs(vec![topic(Some("a"), nil), topic(None, id), topic(Some("b"), id), topic(None, nil)]);
        assert_eq!(refs, [TopicRef::Name("a".into()), TopicRef::Id(id)]);
        let refused: Vec<_> = refused
            .iter()
            .map(|topic| (topic.name.as_deref(), topic.id, topic.outcome.as_ref().unwrap_err().code))
            .collect();
        let invalid = ErrorCode::InvalidRequest;
        assert_eq!(refused, [(Some("b"), Some(id), invalid), (None, None, invalid)]);
    }
}
