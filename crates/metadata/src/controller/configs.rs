//! Validation and changes of dynamic configuration.

use super::draft::{Draft, distinct};
use super::leadership::settle_topics;
use super::names::topic_name_error;
use super::queues::{self, AclUser};
use super::topic_check::{Before, check_defaults, check_topic};
use super::{
    ApiError, Command, Decision, Inputs, ItemResult, Policy, dead_letters, isr_policy, setting_levels,
};
use crate::change::{Change, ConfigRemoved, ConfigSet};
use crate::image::{ConfigResource, MetadataImage, ResourceKind};
use crate::principals::{PresentUser, with_principals, without_principals};
use common::types::{BrokerId, ErrorCode};
use config::{self, BrokerConfig, FilterMistake, InvalidSetting, ListChange, Overrides, SHARE_FILTER, Scope};
use serde::{Deserialize, Serialize};

/// The maximum length of a key or value, in bytes. Older versions of DescribeConfigs encode it in 16 bits.
const MAX_TEXT_BYTES: usize = i16::MAX as usize;

/// Changes individual keys (IncrementalAlterConfigs).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AlterConfigs {
    pub resources: Vec<ResourceChanges>,
    /// Only return the result, without changes.
    pub validate_only: bool,
    /// `None` for a command of the broker itself.
    pub requester: Option<PresentUser>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResourceChanges {
    pub resource: ConfigResource,
    pub changes: Vec<KeyChange>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyChange {
    pub key: String,
    pub operation: ConfigOperation,
    pub value: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigOperation {
    Set,
    Delete,
    /// Adds elements to a list.
    Append,
    /// Removes elements from a list.
    Subtract,
}

/// Replaces all values of each resource (the legacy AlterConfigs).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReplaceConfigs {
    pub resources: Vec<ResourceValues>,
    /// Only return the result, without changes.
    pub validate_only: bool,
    /// `None` for a command of the broker itself.
    pub requester: Option<PresentUser>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResourceValues {
    pub resource: ConfigResource,
    pub values: Vec<(String, Option<String>)>,
}

/// The result for each resource, in the order of first occurrence.
type Answers = Vec<(ConfigResource, ItemResult<()>)>;

impl Command for AlterConfigs {
    type Answer = Answers;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Answers> {
        decide_each(&self.resources, self.requester.as_ref(), self.validate_only, image, inputs)
    }
}

impl Command for ReplaceConfigs {
    type Answer = Answers;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Answers> {
        decide_each(&self.resources, self.requester.as_ref(), self.validate_only, image, inputs)
    }
}

/// The part of a command that concerns one resource.
trait ResourceUpdate {
    fn resource(&self) -> ConfigResource;
    /// The values that replace the `present` ones.
    fn requested(&self, present: &Overrides) -> ItemResult<Overrides>;
    /// Whether it sets the key, even to its present value.
    fn sets(&self, key: &str) -> bool;
}

impl ResourceUpdate for ResourceChanges {
    fn resource(&self) -> ConfigResource {
        self.resource.clone()
    }

    fn requested(&self, present: &Overrides) -> ItemResult<Overrides> {
        self.changes.iter().try_for_each(|change| change.check_value())?;
        check_repeats(self.changes.iter().map(|change| &change.key))?;
        let mut values = present.clone();
        for change in &self.changes {
            change.apply(self.resource.kind, &mut values)?;
        }
        Ok(values)
    }

    fn sets(&self, key: &str) -> bool {
        self.changes.iter().any(|change| change.key == key && change.operation == ConfigOperation::Set)
    }
}

impl ResourceUpdate for ResourceValues {
    fn resource(&self) -> ConfigResource {
        self.resource.clone()
    }

    fn requested(&self, _present: &Overrides) -> ItemResult<Overrides> {
        check_repeats(self.values.iter().map(|(key, _)| key))?;
        let value_of = |(key, value): &(String, Option<String>)| {
            Ok((key.clone(), value.clone().ok_or_else(|| no_value(key))?))
        };
        self.values.iter().map(value_of).collect()
    }

    fn sets(&self, key: &str) -> bool {
        self.values.iter().any(|(name, _)| name == key)
    }
}

/// Determines the requested values of each resource, and the changes that set them.
fn decide_each<T: ResourceUpdate>(
    items: &[T],
    requester: Option<&PresentUser>,
    validate_only: bool,
    image: &MetadataImage,
    inputs: &Inputs<'_>,
) -> Decision<Answers> {
    let mut draft = Draft::new(image);
    let mut answers = Vec::new();
    for (resource, item) in distinct(items, T::resource) {
        let outcome =
            item.ok_or_else(|| invalid_request("The request lists this resource twice.")).and_then(|item| {
                check_resource(&resource, image, &inputs.policy.config)?;
                let stored = values_of(draft.image(), &resource);
                let present = without_principals(&stored);
                let mut values = item.requested(&present)?;
                check_lengths(&values)?;
                check_values(&resource, &present, &values, draft.image(), inputs.policy)?;
                if matches!(resource.kind, ResourceKind::Topic | ResourceKind::Group) {
                    values = with_principals(&stored, values, requester, |key| item.sets(key));
                }
                let before = draft.image().clone();
                draft.add(differences(&resource, &stored, &values));
                queues::follow(&resource, &before, AclUser { requester, policy: inputs.policy }, &mut draft);
                settle_if_needed(&resource, &present, &values, &mut draft, inputs);
                Ok(())
            });
        answers.push((resource, outcome));
    }
    let changes = if validate_only { Vec::new() } else { draft.into_changes() };
    Ok((changes, answers))
}

impl KeyChange {
    fn check_value(&self) -> ItemResult<()> {
        match (self.operation, &self.value) {
            (ConfigOperation::Delete, _) | (_, Some(_)) => Ok(()),
            (_, None) => Err(no_value(&self.key)),
        }
    }

    fn apply(&self, kind: ResourceKind, values: &mut Overrides) -> ItemResult<()> {
        let value = self.value.as_deref().unwrap_or_default();
        let list = |change| {
            let present = values.get(&self.key).map(String::as_str);
            config::change_list(kind.scope(), &self.key, present, change, value).map_err(invalid_config)
        };
        let new = match self.operation {
            ConfigOperation::Set => value.to_owned(),
            ConfigOperation::Append => list(ListChange::Append)?,
            ConfigOperation::Subtract => list(ListChange::Subtract)?,
            ConfigOperation::Delete => {
                values.remove(&self.key);
                return Ok(());
            }
        };
        values.insert(self.key.clone(), new);
        Ok(())
    }
}

/// Nodes that are only controllers have settings too, but are not registered. With
/// `controller.quorum.bootstrap.servers`, any node can be one.
fn may_be_controller(id: BrokerId, config: &BrokerConfig) -> bool {
    id == config.node_id
        || config.controllers.voters.iter().any(|voter| voter.id == id)
        || !config.controllers.bootstrap_servers.is_empty()
}

/// Only existing resources can be configured. Every name is a valid group.
fn check_resource(resource: &ConfigResource, image: &MetadataImage, config: &BrokerConfig) -> ItemResult<()> {
    let name = &resource.name;
    match resource.kind {
        ResourceKind::Broker if name.is_empty() => Ok(()),
        ResourceKind::Broker => match name.parse() {
            Ok(id) if image.brokers.get(id).is_some() || may_be_controller(id, config) => Ok(()),
            Ok(id) => Err(invalid_request(format!("Broker {id} is not registered."))),
            Err(_) => Err(invalid_request(format!("'{name}' is not a valid broker id."))),
        },
        _ if name.is_empty() => {
            Err(invalid_request("A resource name is required: only brokers have a default resource."))
        }
        ResourceKind::Topic => check_topic_exists(name, image),
        ResourceKind::Group | ResourceKind::ClientMetrics => Ok(()),
    }
}

fn check_topic_exists(name: &str, image: &MetadataImage) -> ItemResult<()> {
    if let Some(reason) = topic_name_error(name) {
        return Err(ApiError::new(ErrorCode::InvalidTopicException, reason));
    }
    match image.topics.by_name(name) {
        Some(_) => Ok(()),
        None => {
            Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("Topic '{name}' does not exist.")))
        }
    }
}

/// Ensures that every version of DescribeConfigs can return the values.
pub(super) fn check_lengths(values: &Overrides) -> ItemResult<()> {
    for (key, value) in values {
        let longest = key.len().max(value.len());
        if longest > MAX_TEXT_BYTES {
            let name: String = key.chars().take(100).collect();
            let message = format!(
                "'{name}' and its value are limited to {MAX_TEXT_BYTES} bytes each, but one is {longest} \
                 bytes long."
            );
            return Err(invalid_request(message));
        }
    }
    Ok(())
}

fn check_values(
    resource: &ConfigResource,
    present: &Overrides,
    values: &Overrides,
    image: &MetadataImage,
    policy: &Policy,
) -> ItemResult<()> {
    let invalid_value = |invalid: InvalidSetting| invalid_request(invalid.to_string());
    match resource.kind {
        ResourceKind::Broker => {
            check_broker(resource, present, values, image, policy).map_err(invalid_value)?;
            setting_levels::check(image, present, values)?;
            check_balancer(resource, values)?;
            check_min_insync(resource, present, values)?;
            check_defaults(resource, values, image, &policy.config)
        }
        ResourceKind::Topic => {
            check_topic(&resource.name, Before::Present(present), values, image, &policy.config)
        }
        ResourceKind::Group => {
            config::validate_all(Scope::Group, values, &policy.config).map_err(invalid_config)?;
            setting_levels::check(image, present, values)?;
            check_filter(present, values)?;
            dead_letters::check_group(image, &policy.config, present, values)
        }
        ResourceKind::ClientMetrics => {
            config::validate_all(Scope::ClientMetrics, values, &policy.config).map_err(invalid_client_metrics)
        }
    }
}

/// The balancer moves from broker to broker, so only its throttle can differ between them.
fn check_balancer(resource: &ConfigResource, values: &Overrides) -> ItemResult<()> {
    if resource.name.is_empty() {
        return Ok(());
    }
    let is_cluster_wide =
        |key: &&String| key.starts_with("drave.balancer.") && *key != "drave.balancer.max.bytes.per.second";
    match values.keys().find(is_cluster_wide) {
        Some(key) => Err(invalid_request(format!(
            "{key} cannot be set for a single broker: set it as the cluster-wide default."
        ))),
        None => Ok(()),
    }
}

/// A stored filter is not checked again, so that it does not block other changes of its group.
fn check_filter(present: &Overrides, values: &Overrides) -> ItemResult<()> {
    // DescribeConfigs returns a list without the spaces around its items, and AlterConfigs sends that back.
    let is_stored = |filter: &str| {
        present
            .get(SHARE_FILTER)
            .is_some_and(|old| old.split(',').map(str::trim).eq(filter.split(',').map(str::trim)))
    };
    let new = values.get(SHARE_FILTER).filter(|filter| !is_stored(filter));
    let Some((filter, mistake)) = new.and_then(|it| Some((it, FilterMistake::find(it)?))) else {
        return Ok(());
    };
    let message = format!("{SHARE_FILTER} is malformed: {mistake}. {}", mistake.advice(filter));
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

/// All nodes must use the same `min.insync.replicas`. So brokers have no values of their own, and the default cannot be
/// removed: the previous release would use the static configurations, which may differ.
fn check_min_insync(resource: &ConfigResource, present: &Overrides, values: &Overrides) -> ItemResult<()> {
    let old = present.get(config::MIN_INSYNC_REPLICAS);
    let new = values.get(config::MIN_INSYNC_REPLICAS);
    let message = match resource.name.is_empty() {
        _ if old == new => return Ok(()),
        false => "min.insync.replicas cannot be set for a single broker.",
        true if new.is_none() => {
            "The cluster-wide default of min.insync.replicas can be changed, but not removed."
        }
        true => return Ok(()),
    };
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

/// Checks each broker key on its own. For this node, also checks all of them together.
fn check_broker(
    resource: &ConfigResource,
    present: &Overrides,
    values: &Overrides,
    image: &MetadataImage,
    policy: &Policy,
) -> Result<(), InvalidSetting> {
    let is_default = resource.name.is_empty();
    let changed = |key: &&String| present.get(*key) != values.get(*key);
    for key in present.keys().chain(values.keys()).filter(changed) {
        config::validate_dynamic(key, !is_default)?;
        values.get(key).map_or(Ok(()), |value| config::validate(Scope::Broker, key, value))?;
    }
    let dynamic_values = |id| {
        let layers = [ConfigResource::all_brokers(), ConfigResource::broker(id)];
        let before = layers.each_ref().map(|layer| values_of(image, layer));
        let after = |layer| if layer == *resource { values.clone() } else { values_of(image, &layer) };
        (before, layers.map(after))
    };
    if is_default || *resource == ConfigResource::broker(policy.config.node_id) {
        let (before, after) = dynamic_values(policy.config.node_id);
        policy.config.with_dynamic(&after[0], &after[1])?;
        policy.config.check_change(before.each_ref(), after.each_ref())?;
    }
    for (before, after) in image.brokers.iter().map(|broker| dynamic_values(broker.id)) {
        if config::check_dynamic_values(before.each_ref()).is_ok() {
            config::check_dynamic_values(after.each_ref())?;
        }
    }
    Ok(())
}

fn check_repeats<'a>(keys: impl Iterator<Item = &'a String>) -> ItemResult<()> {
    let mut keys: Vec<_> = keys.collect();
    keys.sort();
    match keys.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => {
            Err(invalid_request(format!("The request lists '{}' twice for this resource.", pair[0])))
        }
        None => Ok(()),
    }
}

pub(super) fn differences(resource: &ConfigResource, present: &Overrides, values: &Overrides) -> Vec<Change> {
    let removed = present
        .keys()
        .filter(|key| !values.contains_key(*key))
        .map(|key| Change::ConfigRemoved(ConfigRemoved { resource: resource.clone(), key: key.clone() }));
    let set = |(key, value): (&String, &String)| {
        Change::ConfigSet(ConfigSet { resource: resource.clone(), key: key.clone(), value: value.clone() })
    };
    let new = values.iter().filter(|(key, value)| present.get(*key) != Some(value)).map(set);
    let changes: Vec<Change> = removed.chain(new).collect();
    // A node reads its key stores again when one of its settings is set, also to the same value.
    if changes.is_empty() && resource.kind == ResourceKind::Broker {
        values.iter().map(set).collect()
    } else {
        changes
    }
}

/// Updates leaders and ISRs after a change of a setting that affects them.
fn settle_if_needed(
    resource: &ConfigResource,
    present: &Overrides,
    values: &Overrides,
    draft: &mut Draft,
    inputs: &Inputs<'_>,
) {
    if isr_policy::KEYS.iter().all(|key| present.get(*key) == values.get(*key)) {
        return;
    }
    match resource.kind {
        ResourceKind::Topic => settle_topics(draft, inputs, Some(&resource.name)),
        // The policy of topics does not depend on the values of a single broker.
        ResourceKind::Broker if resource.name.is_empty() => settle_topics(draft, inputs, None),
        ResourceKind::Broker | ResourceKind::Group | ResourceKind::ClientMetrics => {}
    }
}

/// The dynamic values of `resource`.
pub(super) fn values_of(image: &MetadataImage, resource: &ConfigResource) -> Overrides {
    image.configs.of(resource).map(|values| Overrides::clone(values)).unwrap_or_default()
}

fn invalid_request(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn invalid_config(invalid: InvalidSetting) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, invalid.to_string())
}

/// As in Kafka, the code of an unknown key and of an interval outside its limits differs from that of all other errors.
fn invalid_client_metrics(invalid: InvalidSetting) -> ApiError {
    let is_invalid_request = match &invalid {
        InvalidSetting::Unknown { .. } => true,
        InvalidSetting::Value { name, value, .. } => name == "interval.ms" && value.parse::<i32>().is_ok(),
        _ => false,
    };
    if is_invalid_request { invalid_request(invalid.to_string()) } else { invalid_config(invalid) }
}

fn no_value(key: &str) -> ApiError {
    invalid_request(format!("A value is required for '{key}'."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_filter_is_checked() {
        let filter = |text: &str| Overrides::from([(SHARE_FILTER.to_owned(), text.to_owned())]);
        let stored = filter("key==a, header.n=5");
        assert!(check_filter(&Overrides::new(), &stored).is_err());
        assert!(check_filter(&stored, &filter("key==b")).is_err());
        assert_eq!(check_filter(&stored, &filter("key==a,header.n=5")), Ok(()));
    }
}
