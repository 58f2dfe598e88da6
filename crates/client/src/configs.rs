//! The settings of topics, brokers, groups and metrics subscriptions.

use super::acls::{AclOperation, AclTarget};
use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use clap::ValueEnum;
use config::ListChange;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use transport::wire::queues::PartClaim;
use transport::wire::{tagged, text};

/// Kafka refuses a request that writes more than 10,000 records: one for each value.
const TOPICS_PER_CHANGE: usize = 1000;

const SET: i8 = 0;
const RESET: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// A kind of resource with settings, and its number in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ConfigOwner {
    Topic = 2,
    Node = 4,
    Loggers = 8,
    ClientMetrics = 16,
    Group = 32,
}

/// The source of a value, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueSource(pub(super) i8);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConfig {
    pub name: String,
    /// `None` if the value is a secret.
    pub value: Option<String>,
    pub source: ValueSource,
    pub is_sensitive: bool,
    /// The values that could apply, the effective one first.
    pub candidates: Vec<(ValueSource, String, Option<String>)>,
}

impl ConfigOwner {
    /// Names a resource in a message.
    pub fn subject(self, name: &str) -> String {
        match self {
            ConfigOwner::Topic => format!("topic {name}"),
            ConfigOwner::Node if name.is_empty() => "node default".into(),
            ConfigOwner::Node => format!("node {name}"),
            ConfigOwner::Loggers => format!("the log of node {name}"),
            ConfigOwner::ClientMetrics => format!("client-metrics {name}"),
            ConfigOwner::Group => format!("group {name}"),
        }
    }
}

impl ValueSource {
    /// The value was set at run time for the resource itself, and not for one that it inherits from.
    pub fn is_own(self, owner: ConfigOwner, is_default: bool) -> bool {
        self.0
            == match owner {
                ConfigOwner::Topic => 1,
                ConfigOwner::Node if is_default => 3,
                ConfigOwner::Node => 2,
                ConfigOwner::Loggers => 6,
                ConfigOwner::ClientMetrics => 7,
                ConfigOwner::Group => 8,
            }
    }

    /// The value is that of Kafka's table.
    pub fn is_default(self) -> bool {
        self.0 == 5
    }

    pub fn name(self) -> &'static str {
        match self.0 {
            1 => "DYNAMIC_TOPIC_CONFIG",
            2 => "DYNAMIC_BROKER_CONFIG",
            3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            4 => "STATIC_BROKER_CONFIG",
            5 => "DEFAULT_CONFIG",
            6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
            7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
            8 => "DYNAMIC_GROUP_CONFIG",
            _ => "UNKNOWN",
        }
    }
}

impl ClusterClient {
    /// The groups, or the subscriptions to metrics of clients, that have settings.
    pub async fn configured(&mut self, owner: ConfigOwner) -> Result<Vec<String>, ClientError> {
        self.require_on_cluster(Destination::Any, AclOperation::DescribeConfigs).await?;
        let request = ListConfigResourcesRequest::default().with_resource_types(vec![owner as i8]);
        let response = self.call(Destination::Any, i16::MAX, &request).await?;
        ClientError::check("the settings", response.error_code, None)?;
        let resources = response.config_resources.into_iter();
        let own = resources.filter(|resource| resource.resource_type == owner as i8);
        Ok(own.map(|resource| resource.resource_name.to_string()).collect())
    }

    /// The groups that have a dead-letter topic, by that topic.
    pub async fn dead_letter_writers(&mut self) -> BTreeMap<String, Vec<String>> {
        let configured = self.optional().configured(ConfigOwner::Group).await.unwrap_or_default();
        self.groups_by_setting(&configured, config::DEAD_LETTER_TOPIC).await
    }

    /// By the value of this key. Omits the groups whose settings cannot be read.
    pub async fn groups_by_setting(&mut self, groups: &[String], key: &str) -> BTreeMap<String, Vec<String>> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        for (group, configs) in
            self.optional().each_own_config(ConfigOwner::Group, groups).await.unwrap_or_default()
        {
            if let Some(value) =
                configs.into_iter().flatten().find(|config| config.name == key).and_then(|it| it.value)
            {
                found.entry(value).or_default().push(group);
            }
        }
        found
    }

    /// The settings of resources of one kind, in the order of the names.
    pub async fn configs(
        &mut self,
        owner: ConfigOwner,
        names: &[String],
    ) -> Result<Vec<(String, Vec<DescribedConfig>)>, ClientError> {
        self.each_config(owner, names).await?.into_iter().map(|(name, found)| Ok((name, found?))).collect()
    }

    /// Likewise, with a result for each resource. Those that an optional request has omitted come first.
    pub async fn each_config(
        &mut self,
        owner: ConfigOwner,
        names: &[String],
    ) -> Result<Vec<(String, Result<Vec<DescribedConfig>, ClientError>)>, ClientError> {
        self.describe_configs(owner, names, DescribeConfigsRequest::default().with_include_synonyms(true))
            .await
    }

    /// Likewise for topics or groups, but without inherited values and candidates.
    pub async fn each_own_config(
        &mut self,
        owner: ConfigOwner,
        names: &[String],
    ) -> Result<Vec<(String, Result<Vec<DescribedConfig>, ClientError>)>, ClientError> {
        let request = DescribeConfigsRequest::default()
            .with_unknown_tagged_field(tagged::OWN_VALUES, Default::default());
        let mut described = self.describe_configs(owner, names, request).await?;
        for configs in described.iter_mut().flat_map(|(_, configs)| configs) {
            configs.retain(|config| config.source.is_own(owner, false));
        }
        Ok(described)
    }

    async fn describe_configs(
        &mut self,
        owner: ConfigOwner,
        names: &[String],
        mut request: DescribeConfigsRequest,
    ) -> Result<Vec<(String, Result<Vec<DescribedConfig>, ClientError>)>, ClientError> {
        let target = match owner {
            ConfigOwner::Topic => AclTarget::Topic,
            ConfigOwner::Group => AclTarget::Group,
            _ => AclTarget::Cluster,
        };
        let forbidden =
            self.forbidden(Destination::Any, (AclOperation::DescribeConfigs, target), names).await?;
        let mut described =
            Vec::from_iter(forbidden.iter().map(|name| (name.clone(), Err(target.denial(name)))));
        let forbidden = BTreeSet::from_iter(&forbidden);
        let names = Vec::from_iter(names.iter().filter(|name| !forbidden.contains(name)));
        for names in match owner {
            // Each broker knows only its own settings.
            ConfigOwner::Node | ConfigOwner::Loggers => names.chunks(1),
            _ => names.chunks(names.len().max(1)),
        } {
            let to = match (owner, names) {
                (ConfigOwner::Node | ConfigOwner::Loggers, [name]) => {
                    name.parse().map_or(Destination::Any, Destination::Broker)
                }
                _ => Destination::Any,
            };
            let resources = names.iter().map(|name| {
                DescribeConfigsResource::default()
                    .with_resource_type(owner as i8)
                    .with_resource_name(text(*name))
                    .with_configuration_keys(None)
            });
            request.resources = resources.collect();
            for found in self.call(to, i16::MAX, &request).await?.results {
                let subject = owner.subject(&found.resource_name);
                let checked = ClientError::check(&subject, found.error_code, found.error_message.as_deref());
                let configs = checked.map(|()| found.configs.iter().map(DescribedConfig::of).collect());
                described.push((found.resource_name.to_string(), configs));
            }
        }
        Ok(described)
    }

    /// Sets values, and resets others to their defaults.
    pub async fn set_configs(
        &mut self,
        owner: ConfigOwner,
        name: &str,
        values: &[(String, String)],
        reset: &[String],
    ) -> Result<(), ClientError> {
        self.alter_configs((owner, name), alterations(values, reset), None, false).await
    }

    /// Likewise for many topics, each with its own values. Fails with the first error.
    pub async fn set_configs_of_topics(
        &mut self,
        topics: &[(String, Vec<(String, String)>)],
        reset: &[String],
    ) -> Result<(), ClientError> {
        for page in topics.chunks(TOPICS_PER_CHANGE) {
            let resources = page
                .iter()
                .map(|(name, values)| altered(ConfigOwner::Topic, name, alterations(values, reset)));
            let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
            self.send_alterations(Destination::Controller, ConfigOwner::Topic, &request).await?;
        }
        Ok(())
    }

    /// Like [`ClusterClient::set_configs`] for a group, whose dead-letter topic joins its queue if possible.
    pub async fn set_claiming(
        &mut self,
        claim: &PartClaim,
        values: &[(String, String)],
        reset: &[String],
    ) -> Result<(), ClientError> {
        let group = (ConfigOwner::Group, claim.group.as_deref().unwrap_or_default());
        self.alter_configs(group, alterations(values, reset), Some(claim), false).await
    }

    /// Adds items to a list, or removes them. Concurrent changes of other items are kept.
    pub async fn change_list(
        &mut self,
        owner: ConfigOwner,
        name: &str,
        (key, change): (&str, ListChange),
        items: &[String],
    ) -> Result<(), ClientError> {
        if items.is_empty() {
            return Ok(());
        }
        let change = AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(if change == ListChange::Append { APPEND } else { SUBTRACT })
            .with_value(Some(text(items.join(","))));
        self.alter_configs((owner, name), vec![change], None, false).await
    }

    /// Fails if [`ClusterClient::set_configs`] would fail.
    pub async fn check_configs(
        &mut self,
        owner: ConfigOwner,
        name: &str,
        values: &[(String, String)],
        reset: &[String],
    ) -> Result<(), ClientError> {
        self.alter_configs((owner, name), alterations(values, reset), None, true).await
    }

    pub(crate) async fn alter_configs(
        &mut self,
        (owner, name): (ConfigOwner, &str),
        changes: Vec<AlterableConfig>,
        claim: Option<&PartClaim>,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let resource =
            altered(owner, name, changes).with_unknown_tagged_fields(crate::topics::claim_field(claim));
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource])
            .with_validate_only(validate_only);
        let to = match owner {
            ConfigOwner::Node | ConfigOwner::Loggers => {
                name.parse().map_or(Destination::Any, Destination::Broker)
            }
            _ => Destination::Controller,
        };
        self.send_alterations(to, owner, &request).await
    }

    async fn send_alterations(
        &mut self,
        to: Destination,
        owner: ConfigOwner,
        request: &IncrementalAlterConfigsRequest,
    ) -> Result<(), ClientError> {
        self.call(to, i16::MAX, request).await?.responses.iter().try_for_each(|it| {
            ClientError::check(&owner.subject(&it.resource_name), it.error_code, it.error_message.as_deref())
        })
    }
}

fn altered(owner: ConfigOwner, name: &str, changes: Vec<AlterableConfig>) -> AlterConfigsResource {
    AlterConfigsResource::default()
        .with_resource_type(owner as i8)
        .with_resource_name(text(name))
        .with_configs(changes)
}

pub(crate) fn alterations(values: &[(String, String)], reset: &[String]) -> Vec<AlterableConfig> {
    let set = values.iter().map(|(key, value)| (key, SET, Some(text(value))));
    let change = |(key, operation, value): (&String, i8, Option<StrBytes>)| {
        AlterableConfig::default().with_name(text(key)).with_config_operation(operation).with_value(value)
    };
    set.chain(reset.iter().map(|key| (key, RESET, None))).map(change).collect()
}

impl DescribedConfig {
    /// The value that applies once the own one of the resource is reset.
    pub fn inherited(&self, owner: ConfigOwner, is_default: bool) -> Option<&str> {
        let inherited = self.candidates.iter().find(|(source, ..)| !source.is_own(owner, is_default));
        inherited.and_then(|(_, _, value)| value.as_deref())
    }

    pub(super) fn of(config: &DescribeConfigsResourceResult) -> DescribedConfig {
        let value = |value: &Option<StrBytes>| value.as_ref().map(ToString::to_string);
        let candidate = |synonym: &DescribeConfigsSynonym| {
            (ValueSource(synonym.source), synonym.name.to_string(), value(&synonym.value))
        };
        DescribedConfig {
            name: config.name.to_string(),
            value: value(&config.value),
            source: ValueSource(config.config_source),
            is_sensitive: config.is_sensitive,
            candidates: config.synonyms.iter().map(candidate).collect(),
        }
    }
}
