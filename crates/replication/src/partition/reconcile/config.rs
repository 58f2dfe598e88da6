//! The settings of each topic: resolved when the configuration changes, shared by all partitions of the topic.

use super::SharedSettings;
use crate::partition::replica::{BackupCopy, ReplicaSettings, target_rules};
use crate::partition::table::PartitionTable;
use common::timing::TargetRules;
use common::types::Mono;
use config::{BrokerConfig, Overrides, TopicConfig, schedule_target, stays_on_disk};
use metadata::MetadataImage;
use metadata::features::{backs_up_all_topics, has_format_4, has_format_6};
use metadata::image::ConfigResource;
use std::collections::HashMap;
use std::sync::Arc;

/// Keys that decide what an acknowledgement guarantees.
const DURABILITY_KEYS: [&str; 2] = ["min.insync.replicas", "log.flush.interval.messages"];

/// The broker's effective configuration and the topics' overrides, as of the last image.
pub(super) struct TopicSettings {
    fixed: Arc<BrokerConfig>,
    effective: Arc<BrokerConfig>,
    image: Arc<metadata::image::ConfigsImage>,
    /// Settings of topics with overrides, by topic name.
    overridden: HashMap<String, SharedSettings>,
    /// Settings of all other topics.
    defaults: SharedSettings,
    /// Partitions may still require more in-sync replicas than configured, until [`TopicSettings::relax`].
    has_stricter: bool,
    drave_version: i16,
    /// The targets of schedule topics, and whether each exists.
    targets: HashMap<String, bool>,
}

impl TopicSettings {
    pub fn new(fixed: Arc<BrokerConfig>) -> TopicSettings {
        let defaults = Arc::new(settings(&fixed, &Overrides::new()));
        let effective = fixed.clone();
        let overridden = HashMap::new();
        TopicSettings {
            fixed,
            effective,
            image: Arc::default(),
            overridden,
            defaults,
            has_stricter: false,
            drave_version: 0,
            targets: HashMap::new(),
        }
    }

    pub fn settings(&self, topic: &str) -> SharedSettings {
        self.overridden.get(topic).unwrap_or(&self.defaults).clone()
    }

    pub fn balancer_rate(&self) -> i64 {
        self.effective.balancer.max_bytes_per_second
    }

    /// Resolves the configuration in the image, and gives open partitions their new settings.
    pub fn update(&mut self, image: &MetadataImage, table: &PartitionTable, now: Mono) {
        let has_same_targets =
            self.targets.iter().all(|(name, exists)| image.topics.by_name(name).is_some() == *exists);
        if *self.image == image.configs && self.drave_version == image.drave_version() && has_same_targets {
            return;
        }
        self.image = Arc::new(image.configs.clone());
        let me = ConfigResource::broker(self.fixed.node_id);
        let set = |resource: &ConfigResource| {
            image.configs.of(resource).map(|set| (**set).clone()).unwrap_or_default()
        };
        if let Some(effective) = effective(&self.fixed, &set(&ConfigResource::all_brokers()), &set(&me)) {
            self.effective = Arc::new(effective);
        }
        let throttles = table.throttles();
        let rates = &self.effective.throttled_rates;
        throttles.leader.set_rate(rates.leader, now);
        throttles.follower.set_rate(rates.follower, now);
        table.moves().throttle.set_rate(rates.log_dir_moves, now);
        table.cleaner_config().send_replace(self.effective.cleaner.clone());
        self.resolve(image);
        // Deleted topics keep their last settings, such as `file.delete.delay.ms`.
        let replicas = table.all().into_iter();
        for replica in replicas.filter(|replica| image.topics.by_id(replica.id().topic).is_some()) {
            replica.configure(self.settings(replica.topic()));
        }
        self.has_stricter = true;
    }

    /// Applies a lower `min.insync.replicas`, once the partitions have their roles in the same image.
    pub fn relax(&mut self, table: &PartitionTable) {
        if std::mem::take(&mut self.has_stricter) {
            table.all().iter().for_each(|replica| replica.lower_min_insync());
        }
    }

    fn resolve(&mut self, image: &MetadataImage) {
        let resolved = |set: &Overrides| {
            let topic = TopicConfig::resolve(&self.effective, set);
            let mut settings =
                ReplicaSettings::of(&topic, self.effective.log_maintenance.producer_id_expiration);
            settings.backup_copy = BackupCopy::of(&topic, backs_up_all_topics(image, &self.effective));
            settings.log.has_complete_snapshots = has_format_6(image);
            settings
        };
        self.defaults = Arc::new(resolved(&Overrides::new()));
        self.drave_version = image.drave_version();
        self.overridden.clear();
        self.targets.clear();
        for topic in image.topics.iter() {
            let Some(set) = image.configs.of(&ConfigResource::topic(&topic.name)) else { continue };
            let mut settings = resolved(set);
            if stays_on_disk(&topic.name) {
                settings.keep_on_disk();
            }
            if let Some(timing) = &mut settings.timing {
                timing.may_rewrite = has_format_4(image);
                if let Some(target) = schedule_target(set) {
                    timing.target = self.rules_of_target(image, target);
                    self.targets.insert(target.to_owned(), timing.target.is_some());
                }
            }
            self.overridden.insert(topic.name.clone(), Arc::new(settings));
        }
    }

    fn rules_of_target(&self, image: &MetadataImage, name: &str) -> Option<TargetRules> {
        image.topics.by_name(name)?;
        let own = image.configs.of(&ConfigResource::topic(name)).cloned().unwrap_or_default();
        Some(target_rules(&TopicConfig::resolve(&self.effective, &own), has_format_4(image)))
    }
}

/// The configuration file with the dynamic overrides of all brokers (`all`) and of this one (`own`). The controller
/// cannot check overrides against the files of brokers. Where they contradict the file, the durability keys still
/// apply: all brokers must agree on what an acknowledgement guarantees.
fn effective(fixed: &BrokerConfig, all: &Overrides, own: &Overrides) -> Option<BrokerConfig> {
    let all_durability = durability(all);
    let own_durability = durability(own);
    for (all, own) in [(all, own), (all, &own_durability), (&all_durability, &own_durability)] {
        match fixed.with_dynamic(all, own) {
            Ok(effective) => return Some(effective),
            Err(error) => {
                tracing::warn!(
                    %error,
                    "some dynamic broker settings are ignored: they conflict with the configuration file"
                );
            }
        }
    }
    None
}

fn durability(set: &Overrides) -> Overrides {
    let durability = set.iter().filter(|(key, _)| DURABILITY_KEYS.contains(&key.as_str()));
    durability.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn settings(broker: &BrokerConfig, overrides: &Overrides) -> ReplicaSettings {
    let topic = TopicConfig::resolve(broker, overrides);
    ReplicaSettings::of(&topic, broker.log_maintenance.producer_id_expiration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durability_keys_apply_beside_invalid_overrides() {
        let set = |pairs: &[(&str, &str)]| -> Overrides {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let fixed = BrokerConfig::default();
        let durability = [("min.insync.replicas", "2"), ("log.flush.interval.messages", "1")];
        for (all, own) in [
            (set(&durability), set(&[("log.retention.ms", "0")])),
            (set(&[("log.retention.ms", "0"), durability[0]]), set(&[durability[1]])),
        ] {
            assert!(
                fixed.with_dynamic(&all, &own).is_err(),
                "the case needs an override that contradicts the file"
            );
            let effective = effective(&fixed, &all, &own).expect("the durability keys agree with the file");
            let settings = settings(&effective, &Overrides::new());
            assert_eq!((settings.min_insync, settings.requires_sync), (2, true));
        }
    }
}
