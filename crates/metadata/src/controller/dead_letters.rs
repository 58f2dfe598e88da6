//! The settings of groups and topics for dead letters (KIP-1191).

use super::topic_check::check_role;
use super::{ApiError, ItemResult};
use crate::image::{ConfigResource, MetadataImage};
use common::types::ErrorCode;
use config::{BrokerConfig, GroupDeadLetters, Overrides, RedrivePolicy, TopicFeature, TopicPolicy};

/// Refuses a topic that could never be written. Nothing would be delivered to the group after its first dead letter.
pub(super) fn check_group(
    image: &MetadataImage,
    config: &BrokerConfig,
    present: &Overrides,
    requested: &Overrides,
) -> ItemResult<()> {
    let target =
        |values| Some((GroupDeadLetters::of(Some(values))?.topic, RedrivePolicy::of(values).is_some()));
    let Some((topic, has_policy)) = target(requested).filter(|new| target(present).as_ref() != Some(new))
    else {
        return Ok(());
    };
    check_role(&topic, TopicFeature::DeadLetters, image)?;
    let key = "errors.deadletterqueue.topic.name.prefix";
    let of_all = image.configs.get(&ConfigResource::all_brokers(), key).map(str::trim);
    let prefix = of_all.or(config.dead_letter_topics.name_prefix.as_deref()).unwrap_or_default();
    if has_policy || topic.starts_with(prefix) {
        Ok(())
    } else {
        let message = format!("The name of topic '{topic}' must begin with '{prefix}', the value of {key}.");
        Err(ApiError::new(ErrorCode::InvalidConfig, message))
    }
}

/// The reason why a topic with its own values `own` would not keep dead letters, to follow "the topic is". The defaults
/// of brokers do not matter: they never compact a dead-letter topic.
pub fn dead_letter_topic_fault(own: &Overrides) -> Option<&'static str> {
    let pair = TopicPolicy::of_values(own).conflicts_with(TopicFeature::DeadLetters).next()?;
    Some(match pair.features {
        [_, TopicFeature::Compaction] => "compacted",
        [_, TopicFeature::Schedule] => "a schedule topic",
        _ => "unsuitable",
    })
}
