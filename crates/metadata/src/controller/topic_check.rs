//! Applies `TopicPolicy` to the three ways in which a topic gains a feature: its own settings, a role, and the defaults
//! of brokers. Only new conflicts are refused, so that a stored one does not block other changes.

use super::configs::values_of;
use super::names::topic_name_error;
use super::{ApiError, ItemResult, coordinator_topics, setting_levels, tables, tiering};
use crate::image::{ConfigResource, MetadataImage, ResourceKind};
use common::types::ErrorCode;
use config::{
    BrokerConfig, Compatibility, FeaturePair, LimitConflict, Overrides, Scope, TopicConfig, TopicFeature,
    TopicPolicy, is_fifo, is_queue, schedule_target,
};
use std::collections::BTreeSet;

const DEFAULT_CLEANUP: &str = "log.cleanup.policy";
static NO_VALUES: Overrides = Overrides::new();

/// The state of a topic before a command.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Before<'a> {
    Absent,
    Present(&'a Overrides),
    /// Nobody can change the settings of a deleted topic, so only conflicts with the rest of the cluster count.
    Deleted,
}

/// Checks that `topic` may have the values `after`.
pub(super) fn check_topic(
    topic: &str,
    before: Before<'_>,
    after: &Overrides,
    image: &MetadataImage,
    config: &BrokerConfig,
) -> ItemResult<()> {
    let present = if let Before::Present(values) = before { values } else { &NO_VALUES };
    let is_restore = before == Before::Deleted;
    if !is_restore {
        config::validate_all(Scope::Topic, after, config).map_err(invalid)?;
        setting_levels::check(image, present, after)?;
        coordinator_topics::check_configs(topic, present, after)?;
    }
    // Most new topics have no settings, and one request can create thousands.
    if present == after {
        return Ok(());
    }
    let change = TopicChange { topic, present, after, is_restore, image, config };
    change.check_settings()?;
    change.check_fifo()?;
    change.check_target()?;
    change.check_roles()
}

/// Checks that a topic with its own values `own` may have so many partitions.
pub(super) fn check_partition_count(topic: &str, own: &Overrides, count: i32) -> ItemResult<()> {
    if count > 1 && is_fifo(own) {
        let message = format!(
            "Topic '{topic}' cannot be a FIFO queue with {count} partitions: a single leader must see all of its \
             deduplication ids."
        );
        return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    }
    Ok(())
}

/// Checks that a schedule, group or mirror may give `role` to a topic, which may be created later.
pub(super) fn check_role(topic: &str, role: TopicFeature, image: &MetadataImage) -> ItemResult<()> {
    check_role_with(topic, role, &values_of(image, &ConfigResource::topic(topic)))
}

/// Defaults do not matter for roles: a topic that accepts dead letters does not inherit compaction.
fn check_role_with(topic: &str, role: TopicFeature, own: &Overrides) -> ItemResult<()> {
    if let Some(fault) = topic_name_error(topic) {
        return Err(invalid(fault));
    }
    let conflict = TopicPolicy::of_values(own).named(topic).conflicts_with(role).next();
    conflict.map_or(Ok(()), |pair| Err(invalid(pair.role_refusal(topic))))
}

/// Checks the features that topics would inherit if the broker `resource` had the values `after`. Limits are not
/// compared: the lower one applies, and an operator with a full disk must be able to lower any of them.
pub(super) fn check_defaults(
    resource: &ConfigResource,
    after: &Overrides,
    image: &MetadataImage,
    config: &BrokerConfig,
) -> ItemResult<()> {
    let all = values_of(image, &ConfigResource::all_brokers());
    let layers = [&values_of(image, resource), after]
        .map(|values| config.layers_with(if resource.name.is_empty() { &NO_VALUES } else { &all }, values));
    let policies =
        |own: &Overrides| layers.each_ref().map(|layers| TopicPolicy::of(&TopicConfig::inherit(layers, own)));
    let [old, new] = policies(&NO_VALUES);
    if !TopicFeature::ALL.into_iter().any(|feature| new.has(feature) && !old.has(feature)) {
        return Ok(());
    }
    let mut checked = BTreeSet::new();
    for (topic, own) in topics(image).filter(|(_, own)| checked.insert(*own)) {
        let [old, new] = policies(own);
        if let Some(pair) = new.new_conflict(&old) {
            let refusal = pair.refusal(topic, None);
            return Err(invalid(format!(
                "Topic '{topic}' cannot inherit this default: {refusal} Give the topic its own value first."
            )));
        }
    }
    Ok(())
}

struct TopicChange<'a> {
    topic: &'a str,
    /// Empty unless the topic exists.
    present: &'a Overrides,
    after: &'a Overrides,
    is_restore: bool,
    image: &'a MetadataImage,
    config: &'a BrokerConfig,
}

impl TopicChange<'_> {
    fn check_settings(&self) -> ItemResult<()> {
        let TopicChange { image, config, .. } = *self;
        let all = values_of(image, &ConfigResource::all_brokers());
        let on_broker = |values: &Overrides| {
            let defaults = config.layers_with(&all, values);
            [self.present, self.after].map(|own| TopicConfig::inherit(&defaults, own))
        };
        let [old, new] = on_broker(&NO_VALUES);
        self.check_pairs(&old, &new)?;
        // Compaction is the only feature that a topic can inherit from a broker.
        for values in image.configs.brokers().filter(|values| values.contains_key(DEFAULT_CLEANUP)) {
            let [old, new] = on_broker(values);
            self.check_pairs(&old, &new)?;
        }
        tiering::check_switch(&old, &new, config)
            .and_then(|()| tables::check_switch(&old, &new, config))
            .map_err(|error| self.advise(error, "configure the object store"))?;
        let conflict = LimitConflict::find_new(&old, &new).filter(|_| !self.is_restore);
        conflict.map_or(Ok(()), |conflict| Err(invalid(conflict)))
    }

    fn check_pairs(&self, old: &TopicConfig, new: &TopicConfig) -> ItemResult<()> {
        let accepted =
            if self.is_restore { TopicPolicy::of_values(self.after) } else { TopicPolicy::of(old) };
        match TopicPolicy::of(new).named(self.topic).new_conflict(&accepted.named(self.topic)) {
            Some(pair) => {
                Err(self.advise(self.refusal(pair, None), "remove compact from log.cleanup.policy"))
            }
            None => Ok(()),
        }
    }

    fn check_fifo(&self) -> ItemResult<()> {
        if is_fifo(self.after) && !is_queue(self.after) {
            return Err(invalid("A FIFO queue requires drave.queue.groups."));
        }
        let existing = self.image.topics.by_name(self.topic).filter(|_| !self.is_restore);
        check_partition_count(self.topic, self.after, existing.map_or(1, |topic| topic.partition_count()))
    }

    fn check_target(&self) -> ItemResult<()> {
        let new = schedule_target(self.after).filter(|target| schedule_target(self.present) != Some(*target));
        let Some(target) = new else { return Ok(()) };
        if target == self.topic {
            return check_role_with(target, TopicFeature::ScheduleTarget, self.after);
        }
        check_role(target, TopicFeature::ScheduleTarget, self.image)
            .map_err(|error| self.advise(error, &format!("remove drave.schedule.target from '{target}'")))
    }

    fn check_roles(&self) -> ItemResult<()> {
        let [old, new] = [self.present, self.after].map(TopicPolicy::of_values);
        let conflict =
            |role| new.conflicts_with(role).find(|pair| old.conflicts_with(role).all(|known| known != *pair));
        if let Some(pair) = conflict(TopicFeature::ScheduleTarget)
            && let Some(source) = self.image.configs.schedule_for(self.topic)
        {
            let remedy = format!("change drave.schedule.target of '{source}'");
            return Err(self.advise(self.refusal(pair, Some(source)), &remedy));
        }
        if let Some(pair) = conflict(TopicFeature::DeadLetters)
            && self.image.configs.is_dead_letter_topic(self.topic)
        {
            // The requester may lack the permission to see the group's name.
            let remedy = "change errors.deadletterqueue.topic.name of that group";
            return Err(self.advise(self.refusal(pair, None), remedy));
        }
        Ok(())
    }

    fn refusal(&self, pair: &FeaturePair, source: Option<&str>) -> ApiError {
        let is_ordered = pair.compatibility == Compatibility::Ordered;
        let code = if is_ordered { ErrorCode::PolicyViolation } else { ErrorCode::InvalidConfig };
        ApiError::new(code, pair.refusal(self.topic, source))
    }

    /// Adds the `remedy` if the topic is being restored.
    fn advise(&self, mut error: ApiError, remedy: &str) -> ApiError {
        if self.is_restore {
            error.message += &format!(
                " To get the records back, {remedy}, and restore the topic again before drave.topic.restore.ms \
                 has passed."
            );
        }
        error
    }
}

/// The name and the values of every topic that has values.
fn topics(image: &MetadataImage) -> impl Iterator<Item = (&str, &Overrides)> {
    let topics = image.configs.iter().filter(|(resource, _)| resource.kind == ResourceKind::Topic);
    topics.map(|(resource, own)| (resource.name.as_str(), &**own))
}

fn invalid(message: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message.to_string())
}

#[cfg(test)]
mod tests;
