//! The restore of deleted topics: a CreateTopics request with the field [`tagged::RESTORE`].

use super::authorizer::Resource;
use super::configs;
use super::context::Context;
use super::limits::MutationQuota;
use super::metadata::topic_name;
use super::queues::saved_queue;
use super::topics::{created, failed};
use bytes::Bytes;
use common::types::{ErrorCode, Uuid};
use host::configs::overrides;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::controller::{RestoreTopics, TopicToRestore};
use metadata::image::{AclVerdict, ConfigResource, RestorableTopic};
use std::sync::Arc;
use transport::wire::tagged;

/// A request either creates topics or restores them.
pub(super) fn asks_for_restore(topics: &[CreatableTopic]) -> bool {
    topics.iter().any(|topic| topic.unknown_tagged_fields.contains_key(&tagged::RESTORE))
}

/// Restores topics in the name of the client, with the rights and the quota that their creation needs. Returns once
/// this broker has applied them.
pub(super) async fn restore_topics(
    cx: &Context,
    topics: Vec<CreatableTopic>,
    quota: &MutationQuota,
) -> Vec<CreatableTopicResult> {
    let image = cx.image();
    let wanted = topics.iter().map(wanted);
    let (permitted, denied): (Vec<_>, Vec<_>) = wanted.partition(|topic| may_restore(cx, &image, topic));
    let requested = permitted.len();
    let parts = Vec::from_iter(permitted.iter().flat_map(|queue| deleted_parts(cx, &image, queue)));
    let partitions = |topic: &TopicToRestore| partition_count(&image, topic);
    let (permitted, throttled) = quota.admit(permitted, partitions);
    // In the same command, so that no sender finds the queue without its delay topic, and creates another one.
    let parts = parts.into_iter().filter(|_| permitted.len() == requested);
    let topics = permitted.iter().cloned().chain(parts).collect();
    let refused = |topic: &TopicToRestore, code: ErrorCode| failed(&topic_name(&topic.name), code);
    let mut results: Vec<_> = match cx.node.metadata.submit(RestoreTopics { topics }).await {
        Ok(outcomes) => {
            let restored = permitted.iter().zip(outcomes).map(|(topic, (name, outcome))| {
                let is_restored = outcome.is_ok();
                let result = created(cx, &name, outcome, None);
                if !is_restored {
                    quota.put_back(partitions(topic));
                    return result;
                }
                result.with_unknown_tagged_field(tagged::RESTORE, saved_field(cx, &name))
            });
            restored.collect()
        }
        Err(code) => {
            quota.put_back(permitted.iter().map(partitions).sum());
            permitted.iter().map(|topic| refused(topic, code)).collect()
        }
    };
    results.extend(denied.iter().map(|topic| refused(topic, ErrorCode::TopicAuthorizationFailed)));
    results.extend(throttled.iter().map(|topic| refused(topic, ErrorCode::ThrottlingQuotaExceeded)));
    cx.reconciled().await;
    results
}

fn wanted(topic: &CreatableTopic) -> TopicToRestore {
    let id = topic.unknown_tagged_fields.get(&tagged::RESTORE);
    TopicToRestore {
        name: topic.name.to_string(),
        id: id.and_then(|id| Uuid::from_slice(id).ok()),
        replaces: topic.unknown_tagged_fields.contains_key(&tagged::REPLACE),
    }
}

/// The deleted topics that are meant.
fn deleted<'a>(
    image: &'a MetadataImage,
    topic: &'a TopicToRestore,
) -> impl Iterator<Item = &'a Arc<RestorableTopic>> {
    let has_id = |id: Uuid| topic.id.is_none_or(|wanted| wanted == id);
    image.topics.restorable().filter(move |found| found.topic.name == topic.name && has_id(found.topic.id))
}

/// The topics that were deleted with a queue. The client learns from their ids whether they are back.
fn deleted_parts(cx: &Context, image: &MetadataImage, queue: &TopicToRestore) -> Vec<TopicToRestore> {
    let is_free = queue.replaces || image.topics.by_name(&queue.name).is_none();
    let [meant] = Vec::from_iter(deleted(image, queue).filter(|_| is_free))[..] else { return vec![] };
    let parts = saved_queue(&meant.configs).into_iter().flat_map(|saved| saved.parts);
    let parts = parts.map(|(name, id)| TopicToRestore { name, id: Some(id), replaces: false });
    parts.filter(|part| deleted(image, part).next().is_some() && may_restore(cx, image, part)).collect()
}

/// The progress of the queue's group, which the client sets, and the names of its parts.
fn saved_field(cx: &Context, queue: &str) -> Bytes {
    let Some(mut saved) = saved_queue(&overrides(&cx.image(), &ConfigResource::topic(queue))) else {
        return Bytes::new();
    };
    saved.group.iter_mut().for_each(|group| group.settings.clear());
    serde_json::json!(saved).to_string().into()
}

/// Whether a deleted topic belongs to queues that the client may create.
fn is_own_part(cx: &Context, image: &MetadataImage, deleted: &RestorableTopic) -> bool {
    let (user, operation) = (super::present_user(&cx.peer), Operation::Create);
    let verdict = cx.node.refusal(image, &cx.peer, operation, Resource::Topic(&deleted.topic.name));
    let requester = user.asking(operation);
    verdict != Some(AclVerdict::Denied) && host::queue_rights::on_part(image, requester, &deleted.configs)
}

/// The client may create a topic with this name and these settings, and delete the one that is replaced.
fn may_restore(cx: &Context, image: &MetadataImage, topic: &TopicToRestore) -> bool {
    let may = |operation| {
        cx.may(image, operation, Resource::Cluster)
            || cx.permits(image, operation, Resource::Topic(&topic.name))
    };
    let may_deliver = |deleted: &Arc<RestorableTopic>| {
        let values = deleted.configs.iter().map(|(key, value)| (key.as_str(), Some(value.as_str())));
        // The schedule keeps its stored principal, so the permissions of the client's groups suffice.
        let needed = configs::delivery_permissions(&topic.name, values);
        needed.into_iter().all(|(operation, name)| cx.permits(image, operation, Resource::Topic(name)))
    };
    let meant = Vec::from_iter(deleted(image, topic));
    let is_part = !meant.is_empty() && meant.iter().all(|deleted| is_own_part(cx, image, deleted));
    (is_part || may(Operation::Create) && meant.into_iter().all(may_deliver))
        && (!topic.replaces || may(Operation::Delete))
}

fn partition_count(image: &MetadataImage, topic: &TopicToRestore) -> usize {
    let counts = deleted(image, topic).map(|deleted| deleted.topic.partition_count().max(0) as usize);
    counts.max().unwrap_or_default()
}
