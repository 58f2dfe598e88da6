//! The restore of deleted topics: a CreateTopics request with the field [`tagged::RESTORE`].

use super::authorizer::Resource;
use super::configs;
use super::context::Context;
use super::limits::MutationQuota;
use super::metadata::topic_name;
use super::topics::{created, failed};
use bytes::Bytes;
use common::types::{ErrorCode, Uuid};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::controller::{RestoreTopics, TopicToRestore};
use metadata::image::RestorableTopic;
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
    let partitions = |topic: &TopicToRestore| partition_count(&image, topic);
    let (permitted, throttled) = quota.admit(permitted, partitions);
    let refused = |topic: &TopicToRestore, code: ErrorCode| failed(&topic_name(&topic.name), code);
    let mut results: Vec<_> = match cx.node.metadata.submit(RestoreTopics { topics: permitted.clone() }).await
    {
        Ok(outcomes) => {
            let restored = permitted.iter().zip(outcomes).map(|(topic, (name, outcome))| {
                let is_restored = outcome.is_ok();
                let result = created(cx, &name, outcome, None);
                if !is_restored {
                    quota.put_back(partitions(topic));
                    return result;
                }
                result.with_unknown_tagged_field(tagged::RESTORE, Bytes::new())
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

/// The client may create a topic with this name and these settings, and delete the one that is replaced.
fn may_restore(cx: &Context, image: &MetadataImage, topic: &TopicToRestore) -> bool {
    let may = |operation| {
        cx.may(image, operation, Resource::Cluster)
            || cx.permits(image, operation, Resource::Topic(&topic.name))
    };
    let may_deliver = |deleted: &Arc<RestorableTopic>| {
        let values = deleted.configs.iter().map(|(key, value)| (key.as_str(), Some(value.as_str())));
        configs::authorize_target(cx, &topic.name, values).is_ok()
    };
    may(Operation::Create)
        && (!topic.replaces || may(Operation::Delete))
        && deleted(image, topic).all(may_deliver)
}

fn partition_count(image: &MetadataImage, topic: &TopicToRestore) -> usize {
    let counts = deleted(image, topic).map(|deleted| deleted.topic.partition_count().max(0) as usize);
    counts.max().unwrap_or_default()
}
