//! The settings of groups and topics for dead letters (KIP-1191).

use super::names::topic_name_error;
use super::{ApiError, ItemResult};
use crate::image::{ConfigResource, MetadataImage};
use crate::principals::copy_target;
use common::types::ErrorCode;
use config::{BrokerConfig, CLEANUP_POLICY, GroupDeadLetters, Overrides, has_internal_name, schedule_target};

/// Refuses a topic that could never be written. Nothing would be delivered to the group after its first dead letter.
pub(super) fn check_group(
    image: &MetadataImage,
    config: &BrokerConfig,
    present: &Overrides,
    requested: &Overrides,
) -> ItemResult<()> {
    let topic = |values| GroupDeadLetters::of(Some(values)).map(|letters| letters.topic);
    let Some(topic) = topic(requested).filter(|new| topic(present).as_ref() != Some(new)) else {
        return Ok(());
    };
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidConfig, message));
    if let Some(fault) = topic_name_error(&topic) {
        return refuse(fault);
    }
    if has_internal_name(&topic) {
        return refuse(format!("Topic '{topic}' is internal and cannot be a dead-letter topic."));
    }
    if let Some(fault) =
        image.configs.of(&ConfigResource::topic(&topic)).and_then(|own| dead_letter_topic_fault(own))
    {
        return refuse(format!(
            "Topic '{topic}' is {fault} and would lose dead letters. Choose another dead-letter topic."
        ));
    }
    let key = "errors.deadletterqueue.topic.name.prefix";
    let of_all = image.configs.get(&ConfigResource::all_brokers(), key).map(str::trim);
    let prefix = of_all.or(config.dead_letter_topics.name_prefix.as_deref()).unwrap_or_default();
    if topic.starts_with(prefix) {
        Ok(())
    } else {
        refuse(format!("The name of topic '{topic}' must begin with '{prefix}', the value of {key}."))
    }
}

/// Refuses new settings with which the dead-letter topic of a group would lose records.
pub(super) fn check_topic(
    topic: &str,
    image: &MetadataImage,
    present: &Overrides,
    requested: &Overrides,
) -> ItemResult<()> {
    let new =
        dead_letter_topic_fault(requested).filter(|fault| dead_letter_topic_fault(present) != Some(fault));
    match new {
        Some(fault) if image.configs.groups().any(|(_, values)| copy_target(values) == Some(topic)) => {
            let message =
                format!("Topic '{topic}' is the dead-letter topic of a group and cannot be {fault}.");
            Err(ApiError::new(ErrorCode::InvalidConfig, message))
        }
        _ => Ok(()),
    }
}

/// The reason why a topic with its own values `own` would not keep dead letters, to follow "the topic is". The defaults
/// of brokers do not matter: they never compact a dead-letter topic.
pub fn dead_letter_topic_fault(own: &Overrides) -> Option<&'static str> {
    if own.get(CLEANUP_POLICY).is_some_and(|policy| policy.contains("compact")) {
        Some("compacted")
    } else {
        schedule_target(own).map(|_| "a schedule topic")
    }
}
