//! Auto creation: creates topics when clients first use them.

use super::audit::{change_event, topic_details};
use super::authorizer::Resource;
use super::context::Context;
use crate::services::topics::auto_create::{internal_topic, submit, topic_with_defaults};
use common::audit::{AuditEvent, AuditOutcome};
use common::types::ErrorCode;
use kafka_protocol::messages::TopicName;
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::controller::{NewTopic, is_reserved, topic_name_error};
use std::collections::HashMap;

/// Creates those of the named topics that do not exist, if `auto.create.topics.enable` is set. Returns the names
/// that the client may not use, with their errors. The caller reports other topics that cannot be created as unknown.
pub(super) async fn missing(
    cx: &Context,
    names: impl Iterator<Item = &TopicName>,
) -> HashMap<TopicName, ErrorCode> {
    if !cx.node.config.topics.auto_create {
        return HashMap::new();
    }
    let image = cx.image();
    let may_create = |name: &&TopicName| {
        cx.may(&image, Operation::Create, Resource::Cluster)
            || cx.permits(&image, Operation::Create, Resource::Topic(name))
    };
    let missing = names.filter(|name| is_missing(cx, &image, name));
    let (permitted, denied): (Vec<_>, Vec<_>) = missing.partition(may_create);
    let topic = |name: &TopicName| {
        internal_topic(&cx.node.services.broker, &image, name)
            .unwrap_or_else(|| topic_with_defaults(&cx.node.config, name))
    };
    // The controller refuses these too, and the broker logs its reason.
    let taken = permitted.iter().filter(|name| image.configs.is_name_of_queue_group(name));
    let mut refused =
        HashMap::from_iter(taken.map(|name| ((*name).clone(), ErrorCode::InvalidTopicException)));
    refused.extend(denied.into_iter().map(|name| (name.clone(), ErrorCode::TopicAuthorizationFailed)));
    create(cx, permitted.into_iter().map(topic).collect()).await;
    refused
}

/// Whether the topic does not exist, could be created, and is one that the client may describe.
fn is_missing(cx: &Context, image: &MetadataImage, name: &TopicName) -> bool {
    image.topics.by_name(name).is_none()
        && cx.may(image, Operation::Describe, Resource::Topic(name))
        && topic_name_error(name).is_none()
        && !is_reserved(name, image)
}

/// Creates an internal topic if it does not exist. Its coordinators need it even if `auto.create.topics.enable` is off.
pub(super) async fn internal(cx: &Context, name: &str) {
    let image = cx.image();
    if image.topics.by_name(name).is_none() {
        create(cx, internal_topic(&cx.node.services.broker, &image, name).into_iter().collect()).await;
    }
}

async fn create(cx: &Context, topics: Vec<NewTopic>) {
    if topics.is_empty() {
        return;
    }
    // Only successes are events: many clients ask for the same topic, and retry if it cannot be created.
    let log = |name: &str| {
        let image = cx.image();
        let topic = image.topics.by_name(name);
        let replicas = topic.and_then(|topic| topic.partition(0)).map_or(0, |first| first.replicas.len());
        let partitions = topic.map_or(-1, |topic| topic.partition_count());
        let mut details = topic_details(partitions, replicas as i16, std::iter::empty());
        details["auto_create"] = true.into();
        let event = change_event(cx, Some(Resource::Topic(name).to_string()), details);
        AuditEvent { request: "CreateTopics".into(), ..event }.record(&AuditOutcome::Success);
    };
    if submit(&cx.node.services.broker, topics, log).await {
        cx.reconciled().await;
    }
}
