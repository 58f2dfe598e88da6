//! The targets of schedule topics.

use super::names::topic_name_error;
use super::{ApiError, ItemResult};
use crate::image::{ConfigResource, MetadataImage, ResourceKind};
use common::types::ErrorCode;
use config::{BrokerConfig, Overrides, TopicConfig, has_internal_name, schedule_target};
use std::sync::Arc;

/// Refuses a target that could never get a record, and chains, in which records could go round for ever. The target may
/// be created later.
pub(super) fn check(
    topic: &str,
    image: &MetadataImage,
    config: &BrokerConfig,
    requested: &Overrides,
) -> ItemResult<()> {
    let Some(target) = schedule_target(requested) else { return Ok(()) };
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidConfig, message));
    if let Some(fault) = topic_name_error(target) {
        return refuse(fault);
    }
    if [topic, target].iter().any(|name| has_internal_name(name)) {
        return refuse("An internal topic cannot be a schedule topic or a schedule target.".to_owned());
    }
    if TopicConfig::resolve(config, requested).cleanup.compact {
        return refuse(format!("Topic '{topic}' is compacted, and could lose records before they are due."));
    }
    let target_of =
        |name: &str| image.configs.of(&ConfigResource::topic(name)).and_then(|own| schedule_target(own));
    if target == topic || target_of(target).is_some() {
        return refuse(format!("Topic '{target}' is itself a schedule topic and cannot be a target."));
    }
    let is_source = |(resource, own): &(&ConfigResource, &Arc<Overrides>)| {
        resource.kind == ResourceKind::Topic && schedule_target(own) == Some(topic)
    };
    match image.configs.iter().find(is_source) {
        Some((source, _)) => refuse(format!(
            "Topic '{topic}' is the target of '{}' and cannot be a schedule topic.",
            source.name
        )),
        None => Ok(()),
    }
}
