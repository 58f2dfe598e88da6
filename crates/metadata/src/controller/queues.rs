//! The settings of queues: topics that keep each record until some groups have finished it.

use super::{ApiError, ItemResult};
use crate::features::has_format_4;
use crate::image::{MetadataImage, ResourceKind};
use common::types::ErrorCode;
use config::{
    BrokerConfig, CLEANUP_POLICY, CleanupPolicy, Overrides, TopicConfig, has_internal_name, is_queue,
    schedule_target,
};

/// Refuses settings with which a topic would take no records, or delete them too early or never.
pub(super) fn check(topic: &str, config: &BrokerConfig, requested: &Overrides) -> ItemResult<()> {
    if !requested.keys().any(|key| key.starts_with("drave.queue.")) {
        return Ok(());
    }
    let settings = TopicConfig::resolve(config, requested);
    let limits = [settings.queue_max_bytes, settings.queue_max_records];
    let refuse = |message: &str| Err(ApiError::new(ErrorCode::InvalidConfig, message));
    if limits.contains(&0) {
        return refuse("A queue with a limit of 0 would reject all records.");
    }
    if settings.queue_groups.is_empty() {
        let has_limit = limits.iter().any(|limit| *limit > 0);
        return if has_limit { refuse("A queue limit requires drave.queue.groups.") } else { Ok(()) };
    }
    if settings.queue_groups.iter().any(String::is_empty) {
        return refuse("drave.queue.groups contains an empty group name.");
    }
    if has_internal_name(topic) {
        return refuse("Internal topics cannot be queues.");
    }
    if settings.schedule_target.is_some() {
        return refuse("A topic with drave.schedule.target cannot be a queue, but its target can.");
    }
    if settings.cleanup != (CleanupPolicy { delete: true, compact: false }) {
        return refuse("A queue requires cleanup.policy=delete.");
    }
    Ok(())
}

/// Refuses a new queue or schedule topic that a node of release 0.3.0 would compact because of a default.
pub(super) fn check_default_cleanup(
    image: &MetadataImage,
    config: &BrokerConfig,
    present: &Overrides,
    requested: &Overrides,
) -> ItemResult<()> {
    let inherits = |own: &Overrides| {
        (is_queue(own) || schedule_target(own).is_some()) && !own.contains_key(CLEANUP_POLICY)
    };
    if has_format_4(image) || inherits(present) || !inherits(requested) {
        return Ok(());
    }
    let brokers = image.configs.iter().filter(|(resource, _)| resource.kind == ResourceKind::Broker);
    let mut defaults = brokers.filter_map(|(_, values)| values.get("log.cleanup.policy"));
    if defaults.any(|policy| policy.contains("compact"))
        || TopicConfig::resolve(config, &Overrides::new()).cleanup.compact
    {
        let message = "This cluster compacts topics by default, so the queue would lose records. Also set \
         cleanup.policy=delete.";
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}
