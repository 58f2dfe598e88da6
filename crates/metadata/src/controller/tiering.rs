//! The settings of tiered topics (KIP-405, KIP-950).

use super::{ApiError, ItemResult};
use crate::features::has_format_4;
use crate::image::{ConfigResource, MetadataImage};
use common::types::ErrorCode;
use config::{
    BrokerConfig, Overrides, REMOTE_STORAGE, TieringConfig, TopicConfig, has_internal_name, is_tiered,
};

/// Applies `drave.remote.storage.new.topics.enable` to a new topic.
pub(super) fn add_default(
    topic: &str,
    image: &MetadataImage,
    config: &BrokerConfig,
    requested: &mut Overrides,
) {
    if config.remote_storage.tiers_new_topics && check_enabling(topic, image, config).is_ok() {
        requested.entry(REMOTE_STORAGE.into()).or_insert_with(|| "true".into());
    }
}

pub(super) fn check(
    topic: &str,
    image: &MetadataImage,
    config: &BrokerConfig,
    present: &Overrides,
    requested: &Overrides,
) -> ItemResult<()> {
    if !is_tiered(present) && !is_tiered(requested) {
        return Ok(());
    }
    let defaults = image.configs.of(&ConfigResource::all_brokers());
    let dynamic = defaults.and_then(|defaults| config.with_dynamic(defaults, &Overrides::new()).ok());
    let settings = TopicConfig::resolve(dynamic.as_ref().unwrap_or(config), requested);
    let checked = match (is_tiered(present), is_tiered(requested)) {
        (false, _) => check_enabling(topic, image, config).and_then(|()| check_combination(&settings)),
        (_, false) => check_disabling(topic, image, &settings.tiering),
        _ => check_combination(&settings),
    };
    checked.map_err(|message| ApiError::new(ErrorCode::InvalidConfig, message))
}

fn check_enabling(topic: &str, image: &MetadataImage, config: &BrokerConfig) -> Result<(), String> {
    let refusal = if config.remote_storage.url.is_none() {
        "remote.storage.enable requires an object store: set drave.remote.storage.url on all nodes."
    } else if !has_format_4(image) {
        "Tiered storage requires drave.version 6: once all nodes run this release, run `drave feature upgrade`."
    } else if has_internal_name(topic) {
        "Internal topics cannot use tiered storage."
    } else {
        return Ok(());
    };
    Err(refusal.into())
}

fn check_disabling(topic: &str, image: &MetadataImage, tiering: &TieringConfig) -> Result<(), String> {
    let remedy = if image.configs.is_protected(topic) {
        "set drave.deletion.protection=false first"
    } else if !tiering.deletes_on_disable {
        "also set remote.log.delete.on.disable=true"
    } else {
        return Ok(());
    };
    Err(format!(
        "Disabling remote.storage.enable deletes the records that are only in the object store. To delete them, \
         {remedy}. To keep them and stop uploads, set remote.log.copy.disable=true instead."
    ))
}

fn check_combination(topic: &TopicConfig) -> Result<(), String> {
    if topic.cleanup.compact && topic.tiering.is_copy_disabled {
        return Err(
            "remote.log.copy.disable=true would stop compaction, which runs in the object store.".into()
        );
    }
    for (key, local, total) in [
        ("retention.ms", topic.tiering.local_retention_ms, topic.retention_ms),
        ("retention.bytes", topic.tiering.local_retention_bytes, topic.retention_bytes),
    ] {
        if local == TieringConfig::LIKE_TOTAL || local == total {
            continue;
        }
        if topic.cleanup.delete && total >= 0 && !(0..total).contains(&local) {
            return Err(format!("local.{key} is {local}, which retains more than {key}, which is {total}."));
        }
        if topic.tiering.is_copy_disabled {
            return Err(format!(
                "With remote.log.copy.disable=true, new records stay on disk: set local.{key}=-2."
            ));
        }
    }
    Ok(())
}
