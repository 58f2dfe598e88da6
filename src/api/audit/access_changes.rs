//! The audit events of the requests that change ACLs, users, delegation tokens and quotas.

use super::{BegunChanges, ChangeList, ChangeRequest, object};
use crate::api::acls::{binding, removed_binding};
use crate::api::authorizer::Resource;
use metadata::change::{AclBinding, AclPatternType, AclPermission, AclResourceType, Operation};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Debug;
use transport::messages::*;

/// The resource and the details of an ACL.
fn described(AclBinding { pattern, rule }: &AclBinding) -> (String, Value) {
    let details = json!({
        "pattern": format!("{:?}", pattern.kind),
        "principal": rule.principal,
        "host": rule.host,
        "operation": format!("{:?}", rule.operation),
        "permission": format!("{:?}", rule.permission),
    });
    (format!("{:?}:{}", pattern.resource, pattern.name), details)
}

impl ChangeRequest for CreateAclsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Alter);

    /// Tools apply all their ACLs again and again, so the event says whether the ACL existed.
    fn list(&self, changes: &mut ChangeList<'_>) {
        for (place, requested) in self.creations.iter().enumerate() {
            let Ok(acl) = binding(requested) else { continue };
            let (resource, described) = described(&acl);
            let details = json!({ "acl": described, "existed": changes.image.acls.contains(&acl) });
            changes.add_keyed(&place.to_string(), Resource::Cluster, resource, details);
        }
    }

    fn conclude(response: &CreateAclsResponse, changes: &mut BegunChanges) {
        for (place, result) in response.results.iter().enumerate() {
            changes.add_codes(&place.to_string(), [result.error_code]);
        }
    }
}

impl ChangeRequest for DeleteAclsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Alter);

    /// Null matches any value.
    fn list(&self, changes: &mut ChangeList<'_>) {
        fn name(value: Option<impl Debug>) -> Option<String> {
            value.map(|value| format!("{value:?}"))
        }
        for (place, filter) in self.filters.iter().enumerate() {
            let filter = json!({
                "resource_type": name(AclResourceType::from_number(filter.resource_type_filter)),
                "name": filter.resource_name_filter.as_deref(),
                "pattern": name(AclPatternType::from_number(filter.pattern_type_filter)),
                "principal": filter.principal_filter.as_deref(),
                "host": filter.host_filter.as_deref(),
                "operation": name(Operation::from_number(filter.operation)),
                "permission": name(AclPermission::from_number(filter.permission_type)),
            });
            let resource = Resource::Cluster.to_string();
            changes.add_keyed(&place.to_string(), Resource::Cluster, resource, json!({ "filter": filter }));
        }
    }

    fn conclude(response: &DeleteAclsResponse, changes: &mut BegunChanges) {
        for (place, result) in response.filter_results.iter().enumerate() {
            for (resource, acl) in
                result.matching_acls.iter().filter_map(removed_binding).map(|it| described(&it))
            {
                changes.add_effect(&resource, json!({ "acl": acl }));
            }
            changes.add_codes(&place.to_string(), [result.error_code]);
        }
    }
}

impl ChangeRequest for AlterUserScramCredentialsRequest {
    const PERMISSION: Option<Operation> = Some(Operation::Alter);

    fn list(&self, changes: &mut ChangeList<'_>) {
        let deleted = self.deletions.iter().map(|it| (it.name.as_str(), "delete", it.mechanism));
        let set = self.upsertions.iter().map(|it| (it.name.as_str(), "set", it.mechanism));
        let mut users: BTreeMap<&str, Value> = BTreeMap::new();
        for (user, operation, mechanism) in deleted.chain(set) {
            let mechanism = match mechanism {
                1 => "SCRAM-SHA-256",
                2 => "SCRAM-SHA-512",
                _ => "unknown",
            };
            users.entry(user).or_default()["credentials"][mechanism] = operation.into();
        }
        for (user, details) in users {
            changes.add_keyed(user, Resource::Cluster, format!("User:{user}"), details);
        }
    }

    fn conclude(response: &AlterUserScramCredentialsResponse, changes: &mut BegunChanges) {
        response.results.iter().for_each(|result| changes.add_codes(&result.user, [result.error_code]));
    }
}

/// Such as `Quota:client-id=<default>,user=alice`.
fn quota_resource<'a>(entity: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let mut parts =
        Vec::from_iter(entity.map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>"))));
    parts.sort();
    format!("Quota:{}", parts.join(","))
}

impl ChangeRequest for AlterClientQuotasRequest {
    const PERMISSION: Option<Operation> = Some(Operation::AlterConfigs);

    /// Null removes a quota.
    fn list(&self, changes: &mut ChangeList<'_>) {
        for entry in self.entries.iter().filter(|_| !self.validate_only) {
            let entity = entry.entity.iter().map(|it| (it.entity_type.as_str(), it.entity_name.as_deref()));
            let quotas =
                object(entry.ops.iter().map(|op| (op.key.as_str(), (!op.remove).then_some(op.value))));
            let resource = quota_resource(entity);
            changes.add_keyed(&resource, Resource::Cluster, resource.clone(), json!({ "quotas": quotas }));
        }
    }

    fn conclude(response: &AlterClientQuotasResponse, changes: &mut BegunChanges) {
        for entry in &response.entries {
            let entity = entry.entity.iter().map(|it| (it.entity_type.as_str(), it.entity_name.as_deref()));
            changes.add_codes(&quota_resource(entity), [entry.error_code]);
        }
    }
}

impl ChangeRequest for CreateDelegationTokenRequest {
    const PERMISSION: Option<Operation> = None;

    fn list(&self, changes: &mut ChangeList<'_>) {
        let renewers = self.renewers.iter().map(|it| format!("{}:{}", it.principal_type, it.principal_name));
        let details =
            json!({ "renewers": Value::from_iter(renewers), "max_lifetime_ms": self.max_lifetime_ms });
        changes.add_keyed("", Resource::Cluster, crate::api::tokens::owner(self, changes.principal), details);
    }

    fn conclude(response: &CreateDelegationTokenResponse, changes: &mut BegunChanges) {
        changes.add_all_codes(response);
        changes.add_detail("", "token_id", response.token_id.as_str());
    }
}
