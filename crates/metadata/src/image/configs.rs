//! Dynamic configuration. It overrides static configuration and defaults.

use super::changed_keys::ChangedKeys;
use crate::change::{ConfigRemoved, ConfigResource, ConfigSet, ResourceKind};
use crate::principals::copy_target;
use config::{
    GroupDeadLetters, MIN_INSYNC_REPLICAS, MinInsync, QUEUE_GROUPS, RedrivePolicy, StreamsGroupDefaults,
    StreamsGroupSettings, StreamsMemberSettings, TopicSetting, has_table, is_queue,
};
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Values by resource and key. Resources without values are absent.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigsImage {
    values: RedBlackTreeMapSync<ConfigResource, Arc<BTreeMap<String, String>>>,
    /// The topics that are queues.
    queues: RedBlackTreeSetSync<ConfigResource>,
    /// Each group with the queues that list it.
    listed: RedBlackTreeSetSync<(String, String)>,
    /// Each target topic with its schedule topics, and each dead-letter topic with its groups.
    writers: RedBlackTreeSetSync<(String, ConfigResource)>,
    /// The topics that the balancer must not move.
    excluded: RedBlackTreeSetSync<ConfigResource>,
    /// The topics whose records are added to a table.
    with_table: RedBlackTreeSetSync<ConfigResource>,
    changed: ChangedKeys<ConfigResource>,
}

impl ConfigsImage {
    /// All values of `resource`, sorted by key. `None` if there are none.
    pub fn of(&self, resource: &ConfigResource) -> Option<&Arc<BTreeMap<String, String>>> {
        self.values.get(resource)
    }

    pub fn get(&self, resource: &ConfigResource, key: &str) -> Option<&str> {
        self.of(resource)?.get(key).map(String::as_str)
    }

    /// The resource's own `min.insync.replicas`. Parses the value as leaders do, ignoring white space around it.
    pub fn min_insync(&self, resource: &ConfigResource) -> Option<usize> {
        self.get(resource, MIN_INSYNC_REPLICAS)?.trim().parse().ok()
    }

    /// The topic's `min.insync.replicas`, or else the default of the cluster.
    pub fn effective_min_insync(&self, topic: &str) -> MinInsync {
        let own = self.min_insync(&ConfigResource::topic(topic));
        let stored = own.or_else(|| self.min_insync(&ConfigResource::all_brokers()));
        stored.map_or(MinInsync::DEFAULT, MinInsync::fixed)
    }

    /// The settings of a streams group.
    pub fn streams_group(&self, group: &str, defaults: &StreamsGroupDefaults) -> StreamsGroupSettings {
        let values = |resource| self.of(&resource).map(|values| &**values);
        defaults.of(values(ConfigResource::group(group)), values(ConfigResource::all_brokers()))
    }

    pub fn streams_members(&self, group: &str, defaults: &StreamsGroupDefaults) -> StreamsMemberSettings {
        defaults.for_members(self.of(&ConfigResource::group(group)).map(|own| &**own))
    }

    /// The dead letters of a share group. `None` if it has no topic for them.
    pub fn dead_letters(&self, group: &str) -> Option<GroupDeadLetters> {
        GroupDeadLetters::of(self.of(&ConfigResource::group(group)).map(|own| &**own))
    }

    /// Whether the dead letters of a share group are the messages of another queue.
    pub fn has_dead_letter_queue(&self, group: &str) -> bool {
        let policy = self.of(&ConfigResource::group(group)).and_then(|own| RedrivePolicy::of(own));
        policy.is_some_and(|policy| self.queues.contains(&ConfigResource::topic(&policy.queue)))
    }

    /// Whether `drave.queue.groups` of the topic names the group.
    pub fn is_queue_of(&self, topic: &str, group: &str) -> bool {
        let groups = self.get(&ConfigResource::topic(topic), QUEUE_GROUPS);
        !group.is_empty() && groups.is_some_and(|groups| groups.split(',').any(|named| named.trim() == group))
    }

    /// The topics whose `drave.queue.groups` names the group.
    pub fn queues_listing<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a str> {
        let following = self.listed.range((group.to_owned(), String::new())..);
        following.take_while(move |(listed, _)| listed == group).map(|(_, topic)| topic.as_str())
    }

    /// Whether the topic has deletion protection.
    pub fn is_protected(&self, topic: &str) -> bool {
        self.is_set(topic, TopicSetting::DELETION_PROTECTION)
    }

    pub fn is_excluded_from_balancing(&self, topic: &str) -> bool {
        self.is_set(topic, TopicSetting::BALANCER_EXCLUDE)
    }

    pub fn excluded_from_balancing(&self) -> impl Iterator<Item = &String> {
        self.excluded.iter().map(|topic| &topic.name)
    }

    pub fn has_table(&self, topic: &str) -> bool {
        self.with_table.contains(&ConfigResource::topic(topic))
    }

    pub(super) fn with_table(&self) -> impl Iterator<Item = &String> {
        self.with_table.iter().map(|topic| &topic.name)
    }

    /// The first schedule that delivers to this topic.
    pub(crate) fn schedule_for(&self, target: &str) -> Option<&str> {
        self.first_writer(target, ConfigResource::topic(""))
    }

    pub(crate) fn is_dead_letter_topic(&self, topic: &str) -> bool {
        self.first_writer(topic, ConfigResource::group("")).is_some()
    }

    /// The groups and schedules that write to this topic.
    pub(crate) fn writers_of<'a>(&'a self, target: &'a str) -> impl Iterator<Item = &'a ConfigResource> {
        let lowest = ConfigResource::topic("").min(ConfigResource::group(""));
        let following = self.writers.range((target.to_owned(), lowest)..);
        following.take_while(move |(found, _)| found == target).map(|(_, writer)| writer)
    }

    /// `lowest` has the wanted kind, and no name.
    fn first_writer(&self, target: &str, lowest: ConfigResource) -> Option<&str> {
        let kind = lowest.kind;
        let (found, writer) = self.writers.range((target.to_owned(), lowest)..).next()?;
        (found == target && writer.kind == kind).then_some(writer.name.as_str())
    }

    fn is_set(&self, topic: &str, flag: config::TypedKey<bool>) -> bool {
        flag.is_on(self.of(&ConfigResource::topic(topic)).map(|own| &**own))
    }

    /// Every resource that has values.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<BTreeMap<String, String>>)> {
        self.values.iter()
    }

    /// The name and the values of every group that has values.
    pub fn groups(&self) -> impl Iterator<Item = (&str, &BTreeMap<String, String>)> {
        let following = self.values.range(ConfigResource::group("")..);
        let groups = following.take_while(|(resource, _)| resource.kind == ResourceKind::Group);
        groups.map(|(resource, values)| (resource.name.as_str(), &**values))
    }

    /// The dynamic values of all brokers together, and of each broker that has its own.
    pub fn brokers(&self) -> impl Iterator<Item = &BTreeMap<String, String>> {
        let following = self.values.range(ConfigResource::all_brokers()..);
        following
            .take_while(|(resource, _)| resource.kind == ResourceKind::Broker)
            .map(|(_, values)| &**values)
    }

    /// The name and the values of every topic that is a queue.
    pub(super) fn queues(&self) -> impl Iterator<Item = (&str, &BTreeMap<String, String>)> {
        self.queues.iter().filter_map(|topic| Some((topic.name.as_str(), &**self.of(topic)?)))
    }

    /// The resources that have other values than in `older`.
    pub fn changed_since<'a>(&'a self, older: &'a ConfigsImage) -> BTreeSet<&'a ConfigResource> {
        self.touched_since(older)
            .into_iter()
            .filter(|resource| self.of(resource) != older.of(resource))
            .collect()
    }

    pub(crate) fn touched_since<'a>(&'a self, older: &'a ConfigsImage) -> Vec<&'a ConfigResource> {
        let all = || self.values.keys().chain(older.values.keys()).collect();
        self.changed.since(&older.changed).unwrap_or_else(all)
    }

    pub(super) fn set(&mut self, ConfigSet { resource, key, value }: &ConfigSet) {
        self.edit(resource, |values| Arc::make_mut(values).insert(key.clone(), value.clone()));
    }

    /// Removes all values of `resource`, and returns them.
    pub(super) fn take(&mut self, resource: &ConfigResource) -> Arc<BTreeMap<String, String>> {
        self.edit(resource, std::mem::take)
    }

    /// Sets all values of a resource that has none.
    pub(super) fn put(&mut self, resource: ConfigResource, values: Arc<BTreeMap<String, String>>) {
        if !values.is_empty() {
            self.edit(&resource, |none| *none = values);
        }
    }

    pub(super) fn remove(&mut self, change: &ConfigRemoved) {
        if self.of(&change.resource).is_some() {
            self.edit(&change.resource, |values| Arc::make_mut(values).remove(&change.key));
        }
    }

    fn edit<T>(
        &mut self,
        resource: &ConfigResource,
        edit: impl FnOnce(&mut Arc<BTreeMap<String, String>>) -> T,
    ) -> T {
        let mut values = self.values.get_mut(resource).map(std::mem::take).unwrap_or_default();
        if let Some(target) = copy_target(&values) {
            self.writers.remove_mut(&(target.to_owned(), resource.clone()));
        }
        listings(resource, &values).for_each(|listing| _ = self.listed.remove_mut(&listing));
        let result = edit(&mut values);
        listings(resource, &values).for_each(|listing| self.listed.insert_mut(listing));
        if let Some(target) = copy_target(&values) {
            self.writers.insert_mut((target.to_owned(), resource.clone()));
        }
        if values.is_empty() {
            self.values.remove_mut(resource);
        } else {
            self.values.insert_mut(resource.clone(), values);
        }
        if resource.kind == ResourceKind::Topic {
            self.index(resource);
        }
        self.changed.push(resource.clone());
        result
    }

    fn index(&mut self, topic: &ConfigResource) {
        let own = self.values.get(topic);
        let is_excluded = self.is_excluded_from_balancing(&topic.name);
        for (set, belongs) in [
            (&mut self.queues, own.is_some_and(|own| is_queue(own))),
            (&mut self.excluded, is_excluded),
            (&mut self.with_table, own.is_some_and(|own| has_table(own))),
        ] {
            match (belongs, set.contains(topic)) {
                (true, false) => set.insert_mut(topic.clone()),
                (false, true) => _ = set.remove_mut(topic),
                _ => {}
            }
        }
    }
}

/// The entries of a resource in [`ConfigsImage::listed`].
fn listings(
    resource: &ConfigResource,
    own: &BTreeMap<String, String>,
) -> impl Iterator<Item = (String, String)> {
    let groups = own.get(QUEUE_GROUPS).into_iter().flat_map(|groups| groups.split(','));
    groups
        .map(str::trim)
        .filter(|group| !group.is_empty())
        .map(|group| (group.to_owned(), resource.name.clone()))
}
