//! DescribeConfigs, AlterConfigs, IncrementalAlterConfigs, ListConfigResources.

mod alter;
mod defaults;
pub(super) mod ignored;
mod loggers;
mod share_order;
mod show;
mod warnings;

use super::authorizer::Resource;
use super::context::{Context, ServingNode};
use common::types::ErrorCode;
use config::{ConfigEntry, NO_TABLE, Overrides, SCHEDULE_TARGET, TABLE_VALUE};
use host::configs::effective;
use host::lasting_work::LastingWorkError;
use kafka_protocol::messages::create_topics_response::CreatableTopicConfigs;
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::image::{ConfigResource, ResourceKind};

/// Resource types of the protocol.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// The error for one resource.
type Refused = (ErrorCode, String);

/// Converts a resource type and name of the protocol. The metadata has no resource for loggers.
pub(super) fn resource(kind: i8, name: &str) -> Result<ConfigResource, Refused> {
    let kind = match kind {
        TOPIC => ResourceKind::Topic,
        BROKER => ResourceKind::Broker,
        CLIENT_METRICS => ResourceKind::ClientMetrics,
        GROUP => ResourceKind::Group,
        BROKER_LOGGER => {
            return Err((
                ErrorCode::InvalidRequest,
                "only IncrementalAlterConfigs can change log levels".into(),
            ));
        }
        other => return Err((ErrorCode::InvalidRequest, format!("unknown resource type {other}"))),
    };
    Ok(ConfigResource { kind, name: name.to_owned() })
}

/// Checks the right for a configured resource. Brokers and client metrics belong to the cluster.
fn authorize<N: ServingNode>(
    cx: &Context<N>,
    operation: Operation,
    resource: &ConfigResource,
) -> Result<(), Refused> {
    let name = &resource.name;
    let authorized = cx.authorize(
        operation,
        match resource.kind {
            ResourceKind::Topic => Resource::Topic(name),
            ResourceKind::Group => Resource::Group(name),
            ResourceKind::Broker | ResourceKind::ClientMetrics => Resource::Cluster,
        },
    );
    authorized.map(drop).map_err(|code| (code, code.to_string()))
}

fn type_code(kind: ResourceKind) -> i8 {
    match kind {
        ResourceKind::Topic => TOPIC,
        ResourceKind::Broker => BROKER,
        ResourceKind::ClientMetrics => CLIENT_METRICS,
        ResourceKind::Group => GROUP,
    }
}

/// Checks that a client that sets the target of a topic may read the topic and write to the target. Otherwise no
/// record would be delivered. A table needs the first of these permissions too.
pub(super) fn authorize_target<'a, N: ServingNode>(
    cx: &Context<N>,
    topic: &str,
    values: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<(), Refused> {
    let values = Vec::from_iter(values);
    let sets_table = values
        .iter()
        .any(|(key, value)| *key == TABLE_VALUE && value.is_some_and(|it| it.trim() != NO_TABLE));
    let for_target =
        delivery_permissions(topic, values.into_iter()).into_iter().map(|it| (SCHEDULE_TARGET, it));
    for (key, (operation, name)) in
        for_target.chain(sets_table.then_some((TABLE_VALUE, (Operation::Read, topic))))
    {
        let why = || format!("{key} requires the {operation:?} permission on topic {name:.249}");
        cx.authorize(operation, Resource::Topic(name)).map_err(|code| (code, why()))?;
        cx.authorize_alone(operation, Resource::Topic(name)).map_err(refused_work)?;
    }
    Ok(())
}

/// The permissions on topics that the deliveries from a topic with these values need.
pub(super) fn delivery_permissions<'a: 'b, 'b>(
    topic: &'b str,
    values: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Vec<(Operation, &'b str)> {
    // A request can name a key twice.
    let targets = values.filter_map(|(key, value)| value.filter(|_| key == SCHEDULE_TARGET).map(str::trim));
    let targets = targets.filter(|target| !target.is_empty());
    targets.flat_map(|target| [(Operation::Read, topic), (Operation::Write, target)]).collect()
}

fn refused_work(why: LastingWorkError) -> Refused {
    (ErrorCode::TopicAuthorizationFailed, why.to_string())
}

/// The whole configuration of a topic created with the overrides `set`, for the CreateTopics response.
pub(super) fn of_new_topic(cx: &Context, set: &Overrides, replicas: usize) -> Vec<CreatableTopicConfigs> {
    let mut described = effective(&cx.node.config, &cx.image()).describe_topic(set);
    defaults::of_topic(&mut described, replicas);
    described.into_iter().map(creatable_config).collect()
}

fn creatable_config(entry: ConfigEntry) -> CreatableTopicConfigs {
    CreatableTopicConfigs::default()
        .with_name(StrBytes::from_string(entry.name))
        .with_value(entry.value.map(StrBytes::from_string))
        .with_read_only(entry.read_only)
        .with_config_source(entry.source as i8)
        .with_is_sensitive(entry.sensitive)
}
