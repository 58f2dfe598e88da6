//! The requirements of the topics in which coordinators keep their state.

use super::{ApiError, ItemResult};
use common::types::ErrorCode;
use config::{OFFSETS_TOPIC, Overrides, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, TopicSetting};

/// Topic settings with the only values that keep the state.
type NeededSettings = &'static [(&'static str, &'static str)];

/// For topics in which the last record of each key is the state.
const COMPACTED: NeededSettings = &[(TopicSetting::CLEANUP_POLICY.name, "compact")];
/// For a topic in which later records of a key add to the earlier ones. The coordinator deletes records that are
/// outdated.
const COMPLETE: NeededSettings = &[
    (TopicSetting::CLEANUP_POLICY.name, "delete"),
    (TopicSetting::RETENTION_BYTES.name, "-1"),
    (TopicSetting::RETENTION_MS.name, "-1"),
];

struct Requirements {
    /// The loss if records of the topic were deleted or not found.
    loss: &'static str,
    settings: NeededSettings,
}

/// `None` for other topics.
fn requirements(topic: &str) -> Option<Requirements> {
    let (loss, settings) = match topic {
        OFFSETS_TOPIC => ("consumer groups would lose their offsets", COMPACTED),
        TRANSACTIONS_TOPIC => ("transactional ids would lose their state", COMPACTED),
        SHARE_STATE_TOPIC => ("share groups would lose their progress", COMPLETE),
        _ => return None,
    };
    Some(Requirements { loss, settings })
}

/// The partition of a group or transactional id is its hash modulo the partition count. With another count, its state
/// would not be found.
pub(super) fn check_growth(topic: &str) -> ItemResult<()> {
    let Some(Requirements { loss, .. }) = requirements(topic) else { return Ok(()) };
    let message = format!("The partition count of '{topic}' cannot change: {loss}.");
    Err(ApiError::new(ErrorCode::InvalidPartitions, message))
}

/// Adds the needed settings of a new topic.
pub(super) fn complete(topic: &str, configs: &mut Overrides) {
    let settings = requirements(topic).map_or(&[][..], |requirements| requirements.settings);
    for (key, needed) in settings {
        configs.entry((*key).into()).or_insert_with(|| (*needed).into());
    }
}

/// Refuses settings that would delete the state of coordinators. A topic may keep the settings that it has.
pub(super) fn check_configs(topic: &str, present: &Overrides, requested: &Overrides) -> ItemResult<()> {
    let Some(Requirements { loss, settings }) = requirements(topic) else { return Ok(()) };
    let is_unsafe = |(key, needed): &&(&str, &str)| {
        let value = requested.get(*key);
        // Without a value of its own, the topic has the default for all topics, which can be any.
        value != present.get(*key) && !value.is_some_and(|value| is_only(value, needed))
    };
    match settings.iter().find(is_unsafe) {
        Some((key, needed)) => {
            let message = format!("'{topic}' requires {key}={needed}, otherwise {loss}.");
            Err(ApiError::new(ErrorCode::InvalidConfig, message))
        }
        None => Ok(()),
    }
}

/// Whether a value, or each item of a list, is `needed`.
fn is_only(value: &str, needed: &str) -> bool {
    value.split(',').all(|item| item.trim() == needed)
}
