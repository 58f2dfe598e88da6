//! Enables and disables tiered storage for a topic (KIP-405, KIP-950).

use super::{ApiError, ItemResult};
use common::types::ErrorCode;
use config::{BrokerConfig, Overrides, REMOTE_STORAGE, TopicConfig, TopicFeature, TopicPolicy};

/// Applies `drave.remote.storage.new.topics.enable` to a new topic.
pub(super) fn add_default(topic: &str, config: &BrokerConfig, requested: &mut Overrides) {
    if config.remote_storage.tiers_new_topics
        && check_enabling(config).is_ok()
        && TopicPolicy::default().named(topic).allows(TopicFeature::Tiering)
    {
        requested.entry(REMOTE_STORAGE.into()).or_insert_with(|| "true".into());
    }
}

pub(super) fn check_switch(old: &TopicConfig, new: &TopicConfig, config: &BrokerConfig) -> ItemResult<()> {
    match (old.tiering.is_enabled, new.tiering.is_enabled) {
        (false, true) => check_enabling(config),
        (true, false) => check_disabling(old, new),
        _ => Ok(()),
    }
}

fn check_enabling(config: &BrokerConfig) -> ItemResult<()> {
    if config.remote_storage.url.is_some() {
        return Ok(());
    }
    let refusal =
        "remote.storage.enable requires an object store: set drave.remote.storage.url on all nodes.";
    Err(ApiError::new(ErrorCode::InvalidConfig, refusal))
}

fn check_disabling(old: &TopicConfig, new: &TopicConfig) -> ItemResult<()> {
    let remedy = if old.is_protected {
        "set drave.deletion.protection=false first"
    } else if !new.tiering.deletes_on_disable {
        "also set remote.log.delete.on.disable=true"
    } else {
        return Ok(());
    };
    let message = format!(
        "Disabling remote.storage.enable deletes the records that are only in the object store. To delete them, \
         {remedy}. To keep them and stop uploads, set remote.log.copy.disable=true instead."
    );
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}
