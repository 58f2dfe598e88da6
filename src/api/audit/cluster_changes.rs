//! The audit events of the requests that change settings, features and nodes.

use super::{BegunChanges, ChangeList, ChangeRequest, object, shown_value};
use crate::api::authorizer::Resource;
use crate::api::configs;
use crate::log_filter::levels::parse_level;
use common::types::Uuid;
use config::Scope;
use metadata::change::Operation;
use metadata::image::ResourceKind;
use serde_json::{Value, json};
use storage::kafka_uuid;
use transport::messages::*;

/// The operations of IncrementalAlterConfigs, by their number.
const OPERATIONS: [&str; 4] = ["set", "delete", "append", "subtract"];

fn config_key(kind: i8, name: &str) -> String {
    format!("{kind}:{name}")
}

/// `values` are the operations, keys and values. A resource of an unknown type is refused.
fn add_settings<'a>(
    changes: &mut ChangeList<'_>,
    (kind, name): (i8, &str),
    values: impl Iterator<Item = (&'static str, &'a str, Option<&'a str>)>,
    mut details: Value,
) {
    if kind == configs::BROKER_LOGGER {
        for (operation, logger, value) in values {
            let shown = |level| if parse_level(level).is_some() { level } else { "[hidden]" };
            details[operation][logger] = value.filter(|_| operation != "delete").map(shown).into();
        }
        return changes.add_keyed(
            &config_key(kind, name),
            Resource::Cluster,
            format!("Loggers:{name}"),
            details,
        );
    }
    let Ok(resource) = configs::resource(kind, name) else { return };
    let (scope, permission_on, resource) = match resource.kind {
        ResourceKind::Topic => (Scope::Topic, Resource::Topic(name), Resource::Topic(name).to_string()),
        ResourceKind::Group => (Scope::Group, Resource::Group(name), Resource::Group(name).to_string()),
        ResourceKind::Broker if name.is_empty() => {
            (Scope::Broker, Resource::Cluster, Resource::Cluster.to_string())
        }
        ResourceKind::Broker => (Scope::Broker, Resource::Cluster, format!("Node:{name}")),
        ResourceKind::ClientMetrics => {
            (Scope::ClientMetrics, Resource::Cluster, format!("ClientMetrics:{name}"))
        }
    };
    for (operation, key, value) in values {
        details[operation][key] = shown_value(scope, key, value.filter(|_| operation != "delete"));
    }
    changes.add_keyed(&config_key(kind, name), permission_on, resource, details);
}

impl ChangeRequest for IncrementalAlterConfigsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::AlterConfigs);

    fn list(&self, changes: &mut ChangeList<'_>) {
        for resource in self.resources.iter().filter(|_| !self.validate_only) {
            let values = resource.configs.iter().map(|config| {
                let operation = OPERATIONS.get(config.config_operation as usize).unwrap_or(&"unknown");
                (*operation, config.name.as_str(), config.value.as_deref())
            });
            add_settings(changes, (resource.resource_type, &resource.resource_name), values, json!({}));
        }
    }

    fn conclude(response: &IncrementalAlterConfigsResponse, changes: &mut BegunChanges) {
        for resource in &response.responses {
            changes.add_codes(
                &config_key(resource.resource_type, &resource.resource_name),
                [resource.error_code],
            );
        }
    }
}

impl ChangeRequest for AlterConfigsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::AlterConfigs);

    fn list(&self, changes: &mut ChangeList<'_>) {
        for resource in self.resources.iter().filter(|_| !self.validate_only) {
            let values = resource.configs.iter().map(|it| ("set", it.name.as_str(), it.value.as_deref()));
            let details = json!({ "set": {}, "delete_others": true });
            add_settings(changes, (resource.resource_type, &resource.resource_name), values, details);
        }
    }

    fn conclude(response: &AlterConfigsResponse, changes: &mut BegunChanges) {
        for resource in &response.responses {
            changes.add_codes(
                &config_key(resource.resource_type, &resource.resource_name),
                [resource.error_code],
            );
        }
    }
}

impl ChangeRequest for UpdateFeaturesRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Alter);

    fn is_change(&self) -> bool {
        !self.validate_only
    }

    fn list(&self, changes: &mut ChangeList<'_>) {
        let levels = self.feature_updates.iter().map(|it| (it.feature.as_str(), it.max_version_level));
        changes.add(Resource::Cluster, object([("features", object(levels))]));
    }
}

/// Implements the trait for requests that change one node, from a function that returns its id and the details.
macro_rules! node_changes {
    ($($request:ty: |$own:ident| $change:expr;)*) => {
        $(impl ChangeRequest for $request {
            const PERMISSION: Option<Operation> = Some(Operation::Alter);

            fn list(&self, changes: &mut ChangeList<'_>) {
                let $own = self;
                let (id, details) = $change;
                changes.add_keyed("", Resource::Cluster, format!("Node:{id}"), details);
            }
        })*
    };
}

node_changes! {
    UnregisterBrokerRequest: |request| (request.broker_id.0, json!({}));
    UnregisterControllerRequest: |request| (request.controller_id, json!({}));
    AddRaftVoterRequest: |request| (request.voter_id, directory(request.voter_directory_id));
    RemoveRaftVoterRequest: |request| (request.voter_id, directory(request.voter_directory_id));
}

fn directory(id: Uuid) -> Value {
    json!({ "directory_id": kafka_uuid::encode(id) })
}
