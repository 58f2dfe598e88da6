//! The settings of each topic: resolved when the configuration changes, shared by all partitions of the topic.

use super::SharedSettings;
use crate::partition::replica::{BackupCopy, ReplicaSettings, target_rules};
use crate::partition::table::PartitionTable;
use common::timing::TargetRules;
use common::types::{Mono, TopicPartition};
use config::{BrokerConfig, Overrides, TopicConfig, is_coordinator_topic, schedule_target, stays_on_disk};
use metadata::MetadataImage;
use metadata::image::{ConfigResource, ResourceKind, TopicsDelta};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use storage::sync::Mutex;

/// Keys that decide what an acknowledgement guarantees.
const DURABILITY_KEYS: [&str; 3] =
    ["min.insync.replicas", "log.flush.interval.messages", "drave.write.caching"];

/// The broker's effective configuration and the topics' overrides, as of the last image.
pub(super) struct TopicSettings {
    fixed: Arc<BrokerConfig>,
    effective: Arc<BrokerConfig>,
    /// `None` before the first image.
    image: Option<Arc<MetadataImage>>,
    /// The lock is for the threads that open logs.
    resolved: Mutex<ResolvedTopics>,
    /// Settings of topics without overrides.
    defaults: SharedSettings,
    /// Partitions that may still require more in-sync replicas than configured, until [`TopicSettings::relax`].
    stricter: Vec<TopicPartition>,
}

/// Topics with overrides. One is resolved when a local replica needs its settings.
#[derive(Default)]
struct ResolvedTopics {
    by_name: HashMap<String, SharedSettings>,
    /// The schedule topics among them, by their target. An entry may be outdated.
    sources: HashMap<String, BTreeSet<String>>,
}

impl TopicSettings {
    pub fn new(fixed: Arc<BrokerConfig>) -> TopicSettings {
        let (defaults, effective) = (Arc::new(settings(&fixed, &Overrides::new())), fixed.clone());
        TopicSettings {
            fixed,
            effective,
            image: None,
            resolved: Mutex::default(),
            defaults,
            stricter: vec![],
        }
    }

    pub fn settings(&self, topic: &str) -> SharedSettings {
        let settings = self.configured(topic);
        if settings.caches_writes && (is_coordinator_topic(topic) || stays_on_disk(topic)) {
            return Arc::new(ReplicaSettings { caches_writes: false, ..ReplicaSettings::clone(&settings) });
        }
        settings
    }

    fn configured(&self, topic: &str) -> SharedSettings {
        let own = |image: &MetadataImage| image.configs.of(&ConfigResource::topic(topic)).cloned();
        let Some((image, own)) = self.image.as_deref().and_then(|image| Some((image, own(image)?))) else {
            return self.defaults.clone();
        };
        let mut resolved = self.resolved.lock();
        if let Some(known) = resolved.by_name.get(topic) {
            return known.clone();
        }
        let mut settings = self.resolve(&own);
        if stays_on_disk(topic) {
            settings.keep_on_disk();
        }
        if let Some(timing) = &mut settings.timing
            && let Some(target) = schedule_target(&own)
        {
            timing.target = self.rules_of_target(image, target);
            resolved.sources.entry(target.to_owned()).or_default().insert(topic.to_owned());
        }
        resolved.by_name.entry(topic.to_owned()).or_insert(Arc::new(settings)).clone()
    }

    pub(crate) fn balancer_rate(&self) -> i64 {
        self.effective.balancer.max_bytes_per_second
    }

    /// Gives open partitions the settings that have changed in the image.
    pub fn update(&mut self, image: &Arc<MetadataImage>, table: &PartitionTable, now: Mono) {
        let last = self.image.replace(image.clone());
        let mut replicas = vec![];
        match last.and_then(|last| self.forget_changed(&last, image)) {
            Some(names) => {
                let topics = names.iter().filter_map(|name| table.of_topic(image.topics.by_name(name)?.id));
                topics.for_each(|topic| replicas.extend(topic.iter().cloned()));
            }
            None => {
                self.update_broker(image, table, now);
                replicas = table.all();
            }
        }
        // Deleted topics keep their last settings, such as `file.delete.delay.ms`.
        replicas.retain(|replica| image.topics.by_id(replica.id().topic).is_some());
        let caching = replicas.iter().filter(|replica| self.settings(replica.topic()).caches_writes);
        table.synced_logs().add_caching(caching.map(|replica| replica.id().topic));
        for replica in replicas {
            replica.configure(self.settings(replica.topic()));
            self.stricter.push(replica.id());
        }
    }

    /// Applies a lower `min.insync.replicas`, once the partitions have their roles in the same image.
    pub(crate) fn relax(&mut self, table: &PartitionTable) {
        let replicas = std::mem::take(&mut self.stricter).into_iter().flat_map(|at| table.get(at));
        replicas.for_each(|replica| replica.lower_min_insync());
    }

    /// Returns the names of the topics whose settings may have changed. `None` if those of all topics may have.
    fn forget_changed(&mut self, last: &MetadataImage, image: &MetadataImage) -> Option<BTreeSet<String>> {
        let changed = image.configs.changed_since(&last.configs);
        let own = [ConfigResource::all_brokers(), ConfigResource::broker(self.fixed.node_id)];
        if own.iter().any(|layer| changed.contains(layer)) {
            return None;
        }
        let topics = changed.iter().filter(|resource| resource.kind == ResourceKind::Topic);
        let mut names = BTreeSet::from_iter(topics.map(|topic| topic.name.clone()));
        // A schedule topic follows the settings of its target, and whether that exists.
        let TopicsDelta { changed, gone } = image.topics.delta_since(&last.topics);
        let created = changed.iter().filter(|topic| last.topics.by_id(topic.id).is_none());
        let replaced = created.chain(gone.iter().filter_map(|id| last.topics.by_id(*id)));
        let mut resolved = self.resolved.lock();
        let targets = replaced.map(|topic| &topic.name).chain(&names);
        let sources = Vec::from_iter(targets.filter_map(|name| resolved.sources.remove(name)).flatten());
        names.extend(sources);
        names.iter().for_each(|name| _ = resolved.by_name.remove(name));
        Some(names)
    }

    fn update_broker(&mut self, image: &MetadataImage, table: &PartitionTable, now: Mono) {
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
        self.defaults = Arc::new(self.resolve(&Overrides::new()));
        self.resolved = Mutex::default();
    }

    fn resolve(&self, own: &Overrides) -> ReplicaSettings {
        let topic = TopicConfig::resolve(&self.effective, own);
        let mut settings = ReplicaSettings::of(&topic, self.effective.log_maintenance.producer_id_expiration);
        settings.backup_copy = BackupCopy::of(&topic, self.effective.remote_storage.stores_all_topics());
        settings
    }

    fn rules_of_target(&self, image: &MetadataImage, name: &str) -> Option<TargetRules> {
        image.topics.by_name(name)?;
        let own = image.configs.of(&ConfigResource::topic(name)).cloned().unwrap_or_default();
        Some(target_rules(&TopicConfig::resolve(&self.effective, &own)))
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
            assert_eq!(
                (settings.min_insync.for_replicas(2), settings.syncs_every_acknowledgement),
                (2, true)
            );
        }
    }
}
