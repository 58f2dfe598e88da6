//! Keeps this cluster's defaults from deleting data that the original would have kept.

use crate::abridged;
use crate::contents::{ClusterBackup, OFFSETS_RETENTION};
use common::mirror::TopicSettingRule;
use config::{
    BrokerConfig, CLEANUP_POLICY, GroupSetting, Layers, Overrides, Scope, ShareDefaults, TopicConfig,
    TopicPolicy, TopicSetting, Value, is_tiered, keys,
};
use host::configs;
use metadata::MetadataImage;
use metadata::change::DRAVE_VERSION;
use metadata::features::share_defaults;
use metadata::image::{ConfigResource, ResourceKind};
use std::collections::BTreeMap;

/// It must not be below `min.compaction.lag.ms`.
const MAX_COMPACTION_LAG: &str = TopicSetting::MAX_COMPACTION_LAG_MS.name;
const DELIVERY_LIMIT: &str = GroupSetting::SHARE_DELIVERY_COUNT_LIMIT.name;
const MAX_DELIVERY_LIMIT: &str = "group.share.max.delivery.count.limit";

pub(super) struct RestoreDefaults {
    /// Only the values that are set are known.
    original: Layers,
    /// As they will be once the cluster's settings are restored.
    here: Layers,
    /// The same for the nodes with dynamic settings of their own.
    of_nodes: Vec<Layers>,
}

/// Whether `own` can lose data that `saved` keeps. All numbers are limits, and negative ones are infinite.
fn keeps_less(own: &Value, saved: &Value) -> bool {
    match (own, saved) {
        (Value::Number(own), Value::Number(saved)) => *own >= 0 && (*saved < 0 || own < saved),
        _ => own != saved,
    }
}

impl RestoreDefaults {
    pub fn new(backup: &ClusterBackup, fixed: &BrokerConfig, image: &MetadataImage, is_whole: bool) -> Self {
        let all = ConfigResource::all_brokers();
        let (saved, mut dynamic) = (backup.configs_of(&all), configs::overrides(image, &all));
        if is_whole {
            dynamic.extend(saved.clone());
        }
        let nodes =
            image.configs.iter().filter(|(it, _)| it.kind == ResourceKind::Broker && !it.name.is_empty());
        let known = backup.extension.as_ref().map_or(saved, |extension| extension.defaults.clone());
        RestoreDefaults {
            original: Layers { fixed: known, ..Layers::default() },
            here: fixed.layers_with(&dynamic, &Overrides::new()),
            of_nodes: nodes.map(|(_, own)| fixed.layers_with(&dynamic, own)).collect(),
        }
    }

    /// The original's value, if the backup has its default.
    fn saved(&self, scope: Scope, key: &str, own: &Overrides) -> Option<Value> {
        let is_known = self.original.is_set(keys::find(scope, key)?.broker?);
        self.original.inherited_value(scope, key, own).filter(|_| is_known)
    }

    /// The original's value, if it must become an override.
    fn needed(&self, scope: Scope, key: &str, own: &Overrides) -> Option<Value> {
        let nodes = self.of_nodes.iter().chain([&self.here]);
        let mut values = nodes.filter_map(|layers| layers.inherited_value(scope, key, own));
        self.saved(scope, key, own).filter(|saved| values.any(|value| keeps_less(&value, saved)))
    }

    /// The overrides to add to a topic with its own values `own`.
    pub fn for_topic(&self, own: &Overrides) -> Overrides {
        let keys = TopicSettingRule::ESSENTIAL.iter().copied().chain([MAX_COMPACTION_LAG]);
        keys.filter_map(|key| Some((key.to_owned(), self.needed(Scope::Topic, key, own)?.to_string())))
            .collect()
    }

    /// A lower limit would give up on records that have attempts left.
    pub(crate) fn for_share_group(&self, own: &Overrides) -> Option<(String, String)> {
        match (self.needed(Scope::Group, DELIVERY_LIMIT, own)?, self.here.own_value(MAX_DELIVERY_LIMIT)?) {
            (Value::Number(saved), Value::Number(max)) => {
                Some((DELIVERY_LIMIT.into(), saved.min(max).to_string()))
            }
            _ => None,
        }
    }

    /// The behaviour of the original's share groups without settings.
    pub(crate) fn share_defaults(&self) -> ShareDefaults {
        let level = self.original.fixed.get(DRAVE_VERSION).and_then(|level| level.parse().ok());
        level.map_or(ShareDefaults::Kafka, share_defaults)
    }

    pub fn resolve(&self, own: &Overrides) -> TopicConfig {
        TopicConfig::inherit(&self.here, own)
    }

    /// Takes the names and own values of the topics.
    pub(crate) fn topic_warnings(&self, topics: &[(String, Overrides)]) -> Vec<String> {
        let mut names = BTreeMap::<String, Vec<String>>::new();
        for (name, own) in topics {
            for remark in self.remarks(own) {
                names.entry(remark).or_default().push(name.clone());
            }
        }
        names.iter().map(|(remark, names)| format!("{}: {remark}", abridged(names))).collect()
    }

    fn remarks(&self, own: &Overrides) -> Vec<String> {
        let mut values = self.for_topic(own);
        let mut remarks = Vec::from_iter(values.iter().map(|(key, value)| {
            format!(
                "{key}={value} becomes a topic setting, because it was the default of the original cluster"
            )
        }));
        values.extend(own.clone());
        let topic = self.resolve(&values);
        let retention = TopicPolicy::of(&topic).retention;
        for (key, deletes) in [
            (TopicSetting::RETENTION_MS.name, retention.ms.is_some()),
            (TopicSetting::RETENTION_BYTES.name, retention.bytes.is_some()),
            (CLEANUP_POLICY, topic.cleanup.compact),
        ] {
            let inherited =
                self.here.inherited_value(Scope::Topic, key, own).filter(|_| !values.contains_key(key));
            match (inherited, self.saved(Scope::Topic, key, own)) {
                (Some(value), Some(saved)) if value != saved => {
                    remarks.push(format!("this cluster's default {key}={value} applies; the original had {saved}"));
                }
                (Some(value), None) if deletes && is_tiered(own) => remarks.push(format!(
                    "this cluster's default {key}={value} can delete restored records, and the backup lacks the \
                     original's default; if that differed, restore with --config {key}=<value>"
                )),
                _ => {}
            }
        }
        remarks
    }

    /// Groups cannot override the retention of their offsets.
    pub(crate) fn offsets_warning(&self) -> Option<String> {
        let (own, saved) =
            (self.here.own_value(OFFSETS_RETENTION)?, self.original.own_value(OFFSETS_RETENTION)?);
        keeps_less(&own, &saved).then(|| {
            format!(
                "restored offsets expire unless their groups resume within {own} minutes: to keep them longer, start \
                 the brokers with {OFFSETS_RETENTION}={saved}"
            )
        })
    }

    pub(crate) fn share_warning(&self) -> Option<String> {
        let none = Overrides::new();
        let ((key, value), saved) =
            (self.for_share_group(&none)?, self.saved(Scope::Group, DELIVERY_LIMIT, &none)?);
        Some(format!(
            "restored share groups without a limit of their own get {key}={value}; the original had {saved}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contents::saved_defaults;

    fn values(text: &str) -> Overrides {
        text.split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.into(), value.into()))
            .collect()
    }

    fn between(original: &str, here: &str) -> RestoreDefaults {
        let layers = |fixed| Layers { fixed, ..Layers::default() };
        let original = layers(saved_defaults(&layers(values(original))));
        RestoreDefaults { original, here: layers(values(here)), of_nodes: vec![] }
    }

    #[test]
    fn a_default_becomes_an_override_if_this_cluster_would_keep_less() {
        for (original, here, own, added) in [
            ("", "", "", ""),
            ("log.retention.hours=-1", "", "", "retention.ms=-1"),
            ("log.retention.hours=-1", "", "retention.ms=5", ""),
            ("", "log.retention.ms=-1 log.retention.bytes=9", "", "retention.bytes=-1"),
            ("log.cleanup.policy=compact", "", "", "cleanup.policy=compact"),
            ("log.cleanup.policy=compact", "", "drave.queue.groups=g", ""),
        ] {
            assert_eq!(
                between(original, here).for_topic(&values(own)),
                values(added),
                "{original}, {here}, {own}"
            );
        }
    }

    #[test]
    fn an_unknown_default_causes_a_warning() {
        let defaults = RestoreDefaults { original: Layers::default(), ..between("", "log.retention.ms=5") };
        let remarks = defaults.remarks(&values("remote.storage.enable=true"));
        assert!(matches!(&remarks[..], [only] if only.contains("retention.ms=5 can delete")), "{remarks:?}");
        assert!(defaults.remarks(&values("remote.storage.enable=true retention.ms=9")).is_empty());
    }

    #[test]
    fn share_groups_keep_their_attempts_and_expiring_offsets_are_reported() {
        let defaults = between("group.share.delivery.count.limit=9 offsets.retention.minutes=99999", "");
        assert_eq!(defaults.for_share_group(&values("")), Some((DELIVERY_LIMIT.into(), "9".into())));
        assert!(defaults.offsets_warning().unwrap().ends_with("=99999"));
        assert_eq!(between("", "").offsets_warning(), None);
    }
}
