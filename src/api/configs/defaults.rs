//! The described values of settings whose defaults depend on the cluster. Tools act on them: some create their topics
//! with the broker's `default.replication.factor`.

use crate::api::ControllerContext;
use config::{ConfigEntry, ConfigSource, ConfigSynonym, MIN_INSYNC_REPLICAS, MinInsync, Overrides};
use metadata::{MetadataImage, default_replication_factor};

pub(super) fn of_broker(entries: &mut [ConfigEntry], node: &ControllerContext, image: &MetadataImage) {
    let voters = node.metadata.status().borrow().voters.len();
    let factor = default_replication_factor(&node.config, image, voters);
    set_default(entries, "default.replication.factor", factor);
    set_default(entries, MIN_INSYNC_REPLICAS, MinInsync::DEFAULT.for_replicas(factor.max(0) as usize));
}

pub(super) fn of_topic(entries: &mut [ConfigEntry], replicas: usize) {
    // The minimum in a node's file has no effect on topics.
    for entry in entries.iter_mut().filter(|entry| entry.name == MIN_INSYNC_REPLICAS) {
        if entry.source == ConfigSource::StaticBroker {
            entry.source = ConfigSource::Default;
            entry.synonyms.clear();
        }
    }
    set_default(entries, MIN_INSYNC_REPLICAS, MinInsync::DEFAULT.for_replicas(replicas));
}

pub(super) fn of_group(entries: &mut [ConfigEntry], own: &Overrides, image: &MetadataImage) {
    for (key, value) in image.share_defaults().missing_in(own) {
        set_default(entries, &key, value);
    }
}

fn set_default(entries: &mut [ConfigEntry], key: &str, value: impl ToString) {
    let Some(entry) = entries.iter_mut().find(|entry| entry.name == key) else { return };
    let value = Some(value.to_string());
    if entry.is_default() {
        entry.value.clone_from(&value);
    }
    entry.synonyms.retain(|synonym| synonym.source != ConfigSource::Default);
    entry.synonyms.push(ConfigSynonym { name: key.to_owned(), value, source: ConfigSource::Default });
}
