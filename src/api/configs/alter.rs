//! AlterConfigs and IncrementalAlterConfigs. The controller accepts or refuses each resource separately.

use super::ignored::{log_ignored, without_effect};
use super::share_order::changeable;
use super::{
    BROKER_LOGGER, Refused, authorize, authorize_target, loggers, refused_work, resource, type_code,
};
use crate::api::authorizer::{Resource, present_user};
use crate::api::context::{Context, Node};
use crate::api::queues::share_dead_letters;
use crate::api::reply::message;
use crate::api::{Api, ApiReply, Handled};
use crate::services::cordon;
use common::types::ErrorCode;
use config::{Overrides, SHARE_ORDER, validate_dynamic};
use host::acls::refusal;
use host::configs::overrides;
use host::lasting_work::check_reads_alone;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_response, incremental_alter_configs_request,
    incremental_alter_configs_response,
};
use kafka_protocol::protocol::StrBytes;
use metadata::change::{AclResourceType, Operation};
use metadata::controller::{
    AlterConfigs, ConfigOperation, ItemResult, KeyChange, ReplaceConfigs, ResourceChanges, ResourceValues,
};
use metadata::image::{ConfigResource, ResourceKind};
use metadata::principals::{DEAD_LETTER_TOPIC, causes_copies};
use std::collections::HashSet;
use transport::wire::tagged;

/// The operation of IncrementalAlterConfigs that removes a key. Its value is ignored.
const DELETE: i8 = 1;

/// One resource of the response.
struct Row {
    /// The resource type in the protocol.
    kind: i8,
    name: String,
    refused: Option<Refused>,
}

impl Row {
    fn new(resource: ConfigResource, refused: Option<Refused>) -> Row {
        Row { kind: type_code(resource.kind), name: resource.name, refused }
    }
}

impl Api<Node> for IncrementalAlterConfigsRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<IncrementalAlterConfigsResponse> {
        let mut resources = vec![];
        let mut rows = vec![];
        for requested in &self.resources {
            if requested.resource_type == BROKER_LOGGER {
                rows.push(alter_loggers(&cx, requested, self.validate_only));
                continue;
            }
            let values = requested.configs.iter();
            let values = values.map(|config| {
                (config.name.as_str(), config.value.as_deref().filter(|_| config.config_operation != DELETE))
            });
            // The right comes first: an error in the changes must not reveal anything.
            let found = match claims_dead_letters(&cx, requested, self.validate_only).await {
                Ok(true) if self.validate_only => resource(requested.resource_type, &requested.resource_name),
                Ok(_) => permitted(&cx, requested.resource_type, &requested.resource_name, values.clone()),
                Err(code) => Err((code, code.to_string())),
            };
            let order = values.clone().find(|(key, _)| *key == SHARE_ORDER).map(|(_, value)| value);
            let found = found.and_then(|resource| consistent(&cx, resource, values, true));
            let found = changeable(&cx, found, order).await;
            match found.and_then(|resource| Ok(ResourceChanges { resource, changes: changes(requested)? })) {
                Ok(changes) => resources.push(changes),
                Err(refused) => {
                    let name = requested.resource_name.to_string();
                    rows.push(Row { kind: requested.resource_type, name, refused: Some(refused) });
                }
            }
        }
        let own = own_listeners(&cx, &mut resources, &mut rows);
        // Log levels must be adjustable while no controller responds.
        if resources.is_empty() {
            return Ok(incremental_reply(rows));
        }
        let known = resources.iter().map(|changed| changed.resource.clone()).collect();
        let ignored =
            Vec::from_iter(resources.iter().filter(|_| !self.validate_only).filter_map(|changed| {
                let set = changed.changes.iter().filter(|change| change.operation != ConfigOperation::Delete);
                without_effect(&changed.resource, set.map(|change| &change.key))
            }));
        let command = AlterConfigs {
            resources,
            validate_only: self.validate_only,
            requester: Some(present_user(&cx.peer)),
        };
        let outcomes = outcomes(known, cx.node.metadata.submit(command).await);
        let is_accepted = outcomes.iter().any(|row| is_own(&cx, row) && row.refused.is_none());
        if let Some(own) = own.filter(|_| is_accepted && !self.validate_only) {
            reload(&cx, &own, false);
        }
        rows.extend(outcomes);
        finish(&cx, ignored, &rows).await;
        Ok(incremental_reply(rows))
    }
}

/// Whether the request makes the dead-letter topic of a group a part of its queue, with all permissions for that.
async fn claims_dead_letters(
    cx: &Context<Node>,
    requested: &incremental_alter_configs_request::AlterConfigsResource,
    validate_only: bool,
) -> Result<bool, ErrorCode> {
    let (group, fields) = (requested.resource_name.as_str(), &requested.unknown_tagged_fields);
    if requested.resource_type != super::GROUP || !fields.contains_key(&tagged::OWNER) {
        return Ok(false);
    }
    let image = cx.node.metadata.image();
    let topic = match requested.configs.iter().find(|config| config.name.as_str() == DEAD_LETTER_TOPIC) {
        Some(config) => config.value.as_deref(),
        None => image.configs.get(&ConfigResource::group(group), DEAD_LETTER_TOPIC),
    };
    let Some(topic) = topic else { return Ok(false) };
    share_dead_letters(cx, (group, topic.trim()), fields, validate_only).await
}

fn alter_loggers(
    cx: &Context<Node>,
    requested: &incremental_alter_configs_request::AlterConfigsResource,
    validate_only: bool,
) -> Row {
    let name = requested.resource_name.to_string();
    let log = loggers::permitted(cx, Operation::AlterConfigs, &name);
    let altered = log.and_then(|log| loggers::alter(log, &changes(requested)?, validate_only));
    Row { kind: BROKER_LOGGER, name, refused: altered.err() }
}

fn incremental_reply(rows: Vec<Row>) -> ApiReply<IncrementalAlterConfigsResponse> {
    let responses = rows.into_iter().map(incremental_response).collect();
    ApiReply::Now(IncrementalAlterConfigsResponse::default().with_responses(responses))
}

/// Logs the ignored keys that were stored, and waits until the others are in effect on this node.
async fn finish(cx: &Context<Node>, ignored: Vec<(ConfigResource, String)>, rows: &[Row]) {
    let accepted = rows.iter().filter(|row| row.refused.is_none());
    let accepted: HashSet<_> = accepted.map(|row| (row.kind, row.name.as_str())).collect();
    let is_stored =
        |resource: &ConfigResource| accepted.contains(&(type_code(resource.kind), resource.name.as_str()));
    ignored.into_iter().filter(|(resource, _)| is_stored(resource)).for_each(log_ignored);
    cx.reconciled().await;
    if let Node::Broker(broker) = &cx.node {
        cordon::published(&broker.metadata, &broker.config, &broker.dirs).await;
    }
}

fn incremental_response(row: Row) -> incremental_alter_configs_response::AlterConfigsResourceResponse {
    incremental_alter_configs_response::AlterConfigsResourceResponse::default()
        .with_resource_type(row.kind)
        .with_resource_name(StrBytes::from_string(row.name))
        .with_error_code(row.refused.as_ref().map_or(0, |(code, _)| code.code()))
        .with_error_message(row.refused.and_then(|(_, text)| message(text)))
}

/// Whether a row is about the broker that handles the request.
fn is_own(cx: &Context<Node>, row: &Row) -> bool {
    let own = ConfigResource::broker(cx.node.config.node_id);
    row.kind == type_code(own.kind) && row.name == own.name
}

/// The resource, if the client may give it these values.
fn permitted<'a>(
    cx: &Context<Node>,
    kind: i8,
    name: &str,
    values: impl Iterator<Item = (&'a str, Option<&'a str>)> + Clone,
) -> Result<ConfigResource, Refused> {
    let resource = resource(kind, name)?;
    authorize(cx, Operation::AlterConfigs, &resource)?;
    match resource.kind {
        ResourceKind::Topic => authorize_target(cx, name, values)?,
        ResourceKind::Group => authorize_dead_letters(cx, &resource, values)?,
        // The balancer reassigns partitions on behalf of this user.
        ResourceKind::Broker if values.clone().any(|(key, _)| key.starts_with("drave.balancer.")) => {
            let denied =
                |code| (code, "the balancer's settings require the Alter permission on the cluster".into());
            cx.authorize(Operation::Alter, Resource::Cluster).map_err(denied)?;
        }
        ResourceKind::Broker | ResourceKind::ClientMetrics => {}
    }
    Ok(resource)
}

/// Rejects values for this broker that contradict its static settings, which the controller does not know.
fn consistent<'a>(
    cx: &Context<Node>,
    resource: ConfigResource,
    values: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    is_incremental: bool,
) -> Result<ConfigResource, Refused> {
    if resource != ConfigResource::broker(cx.node.config.node_id) {
        return Ok(resource);
    }
    let image = cx.node.metadata.image();
    let (default, before) = (overrides(&image, &ConfigResource::all_brokers()), overrides(&image, &resource));
    let mut after = if is_incremental { before.clone() } else { Overrides::new() };
    for (key, value) in values.filter(|(key, _)| validate_dynamic(key, true).is_ok()) {
        match value {
            Some(value) => after.insert(key.into(), value.into()),
            None => after.remove(key),
        };
    }
    let checked = cx.node.config.check_change([&default, &before], [&default, &after]);
    checked.map(|()| resource).map_err(|why| (ErrorCode::InvalidRequest, why.to_string()))
}

/// Checks that a client on whose behalf dead letters will be written may write to their topic. The topics that the
/// group will read are not known yet, except for the queues that own it. No later check covers those.
fn authorize_dead_letters<'a>(
    cx: &Context<Node>,
    group: &ConfigResource,
    mut values: impl Iterator<Item = (&'a str, Option<&'a str>)> + Clone,
) -> Result<(), Refused> {
    if !values.clone().any(|(key, value)| causes_copies(key, value)) {
        return Ok(());
    }
    let image = cx.node.metadata.image();
    // The first value is the only one: a request that repeats a key is refused later.
    let topic = match values.find(|(key, _)| *key == DEAD_LETTER_TOPIC) {
        Some((_, requested)) => requested,
        None => image.configs.get(group, DEAD_LETTER_TOPIC),
    };
    let Some(topic) = topic.map(str::trim).filter(|topic| !topic.is_empty()) else { return Ok(()) };
    let mut owners = image.configs.part_owners(topic);
    owners.retain(|owner| owner.group.as_ref() == Some(&group.name));
    for owner in &owners {
        let denied = |code| (code, "this change requires the Read permission on the group's queues".into());
        cx.authorize(Operation::Read, Resource::Topic(&owner.queue)).map_err(denied)?;
    }
    let letters = Resource::Topic(topic);
    // The group may read any topic, whose records the broker then copies as this user alone.
    let user = present_user(&cx.peer);
    if refusal(&cx.node.config, &image, user.alone().asking(Operation::Write), letters.kind(), topic)
        .is_none()
    {
        let is_read = |kind, operation| (kind, operation) == (AclResourceType::Topic, Operation::Read);
        cx.check_group_denials((Operation::Write, letters), is_read).map_err(refused_work)?;
    }
    if owners.iter().any(|owner| !owner.is_adopted) {
        return Ok(());
    }
    let denied =
        |code| (code, format!("this change requires the Write permission on dead-letter topic {topic:.249}"));
    cx.authorize(Operation::Write, letters).map_err(denied)?;
    check_reads_alone(&cx.node.config, &image, &user).map_err(refused_work)?;
    for owner in &owners {
        cx.authorize_alone(Operation::Read, Resource::Topic(&owner.queue)).map_err(refused_work)?;
    }
    cx.authorize_alone(Operation::Write, letters).map_err(refused_work)
}

/// The dynamic values of this broker after the request, if it changes the security of a listener. Refuses values with
/// which the listener could not work: key stores are checked here, because the controller cannot read them.
fn own_listeners(
    cx: &Context<Node>,
    resources: &mut Vec<ResourceChanges>,
    rows: &mut Vec<Row>,
) -> Option<Overrides> {
    let own = ConfigResource::broker(cx.node.config.node_id);
    let place = resources.iter().position(|changed| changed.resource == own)?;
    let is_of_listener = |change: &KeyChange| change.key.starts_with("listener.name.");
    if !resources[place].changes.iter().any(is_of_listener) {
        return None;
    }
    let mut values = overrides(&cx.node.metadata.image(), &own);
    for KeyChange { key, operation, value } in &resources[place].changes {
        match (operation, value) {
            (ConfigOperation::Set, Some(value)) => _ = values.insert(key.clone(), value.clone()),
            (ConfigOperation::Delete, _) => _ = values.remove(key),
            // Lists have no part in this.
            _ => {}
        }
    }
    match reload(cx, &values, true) {
        None => Some(values),
        Some(why) => {
            let resource = resources.remove(place).resource;
            rows.push(Row::new(resource, Some((ErrorCode::InvalidRequest, why))));
            None
        }
    }
}

/// Applies the values to the listeners of this broker. Returns the reason if one refuses them.
fn reload(cx: &Context<Node>, own: &Overrides, validate_only: bool) -> Option<String> {
    let reloaded = cx.node.security().reload(&cx.node.config, own, &cx.node.metadata.image(), validate_only);
    reloaded.err().map(|refusal| refusal.to_string())
}

fn changes(
    requested: &incremental_alter_configs_request::AlterConfigsResource,
) -> Result<Vec<KeyChange>, Refused> {
    let mut seen = HashSet::new();
    let mut changes = Vec::with_capacity(requested.configs.len());
    for config in &requested.configs {
        if !seen.insert(config.name.as_str()) {
            return Err((ErrorCode::InvalidRequest, format!("duplicate key {}", config.name.as_str())));
        }
        changes.push(key_change(config)?);
    }
    Ok(changes)
}

fn key_change(config: &incremental_alter_configs_request::AlterableConfig) -> Result<KeyChange, Refused> {
    let operation = match config.config_operation {
        0 => ConfigOperation::Set,
        DELETE => ConfigOperation::Delete,
        2 => ConfigOperation::Append,
        3 => ConfigOperation::Subtract,
        other => return Err((ErrorCode::InvalidRequest, format!("unknown operation {other}"))),
    };
    let value = config.value.as_ref().map(|value| value.to_string());
    Ok(KeyChange { key: config.name.to_string(), operation, value })
}

impl Api<Node> for AlterConfigsRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<AlterConfigsResponse> {
        let mut resources = vec![];
        let mut rows = vec![];
        for requested in &self.resources {
            let value = |value: &StrBytes| value.to_string();
            let configs = requested.configs.iter();
            let values = configs.map(|config| (config.name.to_string(), config.value.as_ref().map(value)));
            let given = requested.configs.iter();
            let given = given.map(|config| (config.name.as_str(), config.value.as_deref()));
            // The request removes the dead-letter topic unless it names one.
            let given = given.chain([(DEAD_LETTER_TOPIC, None)]);
            let found = permitted(&cx, requested.resource_type, &requested.resource_name, given.clone());
            let order = given.clone().find(|(key, _)| *key == SHARE_ORDER).and_then(|(_, value)| value);
            let found = found.and_then(|resource| consistent(&cx, resource, given, false));
            let values: Vec<_> = values.collect();
            match changeable(&cx, found, Some(order)).await {
                Ok(resource) => resources.push(ResourceValues { resource, values }),
                Err(refused) => {
                    let name = requested.resource_name.to_string();
                    rows.push(Row { kind: requested.resource_type, name, refused: Some(refused) });
                }
            }
        }
        let known = resources.iter().map(|changed| changed.resource.clone()).collect();
        let ignored =
            Vec::from_iter(resources.iter().filter(|_| !self.validate_only).filter_map(|replaced| {
                without_effect(&replaced.resource, replaced.values.iter().map(|(key, _)| key))
            }));
        let command = ReplaceConfigs {
            resources,
            validate_only: self.validate_only,
            requester: Some(present_user(&cx.peer)),
        };
        rows.extend(outcomes(known, cx.node.metadata.submit(command).await));
        finish(&cx, ignored, &rows).await;
        let responses = rows.into_iter().map(replacement_response).collect();
        Ok(ApiReply::Now(AlterConfigsResponse::default().with_responses(responses)))
    }
}

fn replacement_response(row: Row) -> alter_configs_response::AlterConfigsResourceResponse {
    alter_configs_response::AlterConfigsResourceResponse::default()
        .with_resource_type(row.kind)
        .with_resource_name(StrBytes::from_string(row.name))
        .with_error_code(row.refused.as_ref().map_or(0, |(code, _)| code.code()))
        .with_error_message(row.refused.and_then(|(_, text)| message(text)))
}

/// One row for each resource, also if the controller did not respond.
fn outcomes(
    requested: Vec<ConfigResource>,
    results: Result<Vec<(ConfigResource, ItemResult<()>)>, ErrorCode>,
) -> Vec<Row> {
    match results {
        Ok(results) => results
            .into_iter()
            .map(|(resource, result)| {
                Row::new(resource, result.err().map(|refusal| (refusal.code, refusal.message)))
            })
            .collect(),
        Err(code) => {
            requested.into_iter().map(|resource| Row::new(resource, Some((code, code.to_string())))).collect()
        }
    }
}
