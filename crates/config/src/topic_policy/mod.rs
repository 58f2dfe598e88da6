//! The rules that span the features of a topic: which of them combine, and which retention applies.
//!
//! A policy describes any stored settings, including combinations that the controller refuses now.

mod limits;
mod pairs;
mod retention;

pub use limits::LimitConflict;
pub use pairs::{Compatibility, FeaturePair, TopicFeature};
pub(crate) use retention::inherited_cleanup;
pub use retention::{RetentionLimits, inherits_compaction};

use crate::{Layers, NO_TABLE, Overrides, TopicConfig, has_internal_name};

/// The features of a topic, and the limits that follow from them. The default has neither.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicPolicy {
    /// One bit for each `TopicFeature`.
    features: u32,
    /// The limits beyond which records are deleted, in all tiers.
    pub retention: RetentionLimits,
    /// The limits beyond which segments leave the disk. They are lower than `retention` only in a tiered topic.
    pub local_retention: RetentionLimits,
}

impl TopicPolicy {
    /// Settings reveal neither the topic's name nor its roles: see `named` and `conflicts_with`.
    pub fn of(topic: &TopicConfig) -> TopicPolicy {
        let tiering = &topic.tiering;
        let features = [
            (TopicFeature::Compaction, topic.cleanup.compact),
            (TopicFeature::Queue, !topic.queue_groups.is_empty()),
            (TopicFeature::Schedule, topic.schedule_target.is_some()),
            (TopicFeature::Tiering, tiering.is_enabled),
            (TopicFeature::SuspendedUploads, tiering.is_enabled && tiering.is_copy_disabled),
            (TopicFeature::DeletionProtection, topic.is_protected),
            (TopicFeature::SchemaValidation, topic.validates_key_schemas || topic.validates_value_schemas),
            (TopicFeature::Table, topic.table_value.as_deref().is_some_and(|value| value != NO_TABLE)),
        ];
        let used = features.into_iter().filter_map(|(feature, is_used)| is_used.then_some(feature));
        used.fold(TopicPolicy::default(), TopicPolicy::with).with_retention(topic)
    }

    /// The policy that follows from `values` alone, such as a DescribeConfigs response. It assumes no default cleanup
    /// policy or retention, because those of the cluster are unknown.
    pub fn of_values(values: &Overrides) -> TopicPolicy {
        let unlimited = [("log.cleanup.policy", ""), ("log.retention.ms", "-1")];
        let fixed = unlimited.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        TopicPolicy::of(&TopicConfig::inherit(&Layers { fixed, ..Layers::default() }, values))
    }

    pub fn named(self, topic: &str) -> TopicPolicy {
        if has_internal_name(topic) { self.with(TopicFeature::InternalName) } else { self }
    }

    fn with(self, feature: TopicFeature) -> TopicPolicy {
        TopicPolicy { features: self.features | (1 << feature as u32), ..self }
    }

    pub fn has(&self, feature: TopicFeature) -> bool {
        self.features & (1 << feature as u32) != 0
    }

    /// The pairs that keep this topic from also having `feature`.
    pub fn conflicts_with(self, feature: TopicFeature) -> impl Iterator<Item = &'static FeaturePair> {
        FeaturePair::all().filter(move |pair| {
            pair.compatibility == Compatibility::Refused
                && pair.features.contains(&feature)
                && self.with(feature).has_both(pair)
        })
    }

    pub fn allows(&self, feature: TopicFeature) -> bool {
        self.conflicts_with(feature).next().is_none()
    }

    /// The pair that forbids the change from `before` to this policy. A topic may keep the conflicts that it has.
    pub fn new_conflict(&self, before: &TopicPolicy) -> Option<&'static FeaturePair> {
        FeaturePair::all().filter(|pair| !before.has_both(pair)).find(|pair| match pair.compatibility {
            Compatibility::Refused => self.has_both(pair),
            Compatibility::Ordered => self.has(pair.features[0]) && before.has(pair.features[1]),
            Compatibility::Limited => false,
        })
    }

    fn has_both(&self, pair: &FeaturePair) -> bool {
        pair.features.iter().all(|feature| self.has(*feature))
    }
}
