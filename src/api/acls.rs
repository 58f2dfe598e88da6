//! DescribeAcls, CreateAcls and DeleteAcls. Without an authorizer they return SECURITY_DISABLED, as in Kafka:
//! MirrorMaker 2 then continues without copying ACLs. Controller listeners serve them too, for a cluster whose brokers
//! have all lost their permission.

use super::authorizer::Resource;
use super::context::{Context, Node};
use super::private_calls::CallResult;
use super::reply::message;
use super::{Api, ApiReply, Handled};
use common::types::{ACTIVATED_ACL_TAG, ErrorCode};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::change::{
    AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, AclRule, Change, Operation,
};
use metadata::controller::{AclFilter, AclPatternFilter, ApiError, Command, CreateAcls, DeleteAcls};
use transport::wire::{tagged, text};

/// The numbers that stand for any value in a filter.
const ANY: i8 = 1;
const MATCH: i8 = 2;
const TAGGED_FIELDS_SINCE: i16 = 2;

/// The numbers of an operation and of a resource type, and the names of resources.
pub(super) type AccessQuery = (i8, i8, Vec<String>);

/// Whether the client may perform the operation on each resource. As with the authorized operations of KIP-430, nothing
/// is logged. The answer does not reveal whether a resource exists.
pub(super) async fn own_permissions(cx: &Context<Node>, query: AccessQuery) -> CallResult<Vec<bool>> {
    let ((operation, kind, names), image) = (query, cx.node.metadata.image());
    let may = |name: &String| {
        let resources = [Resource::Topic(name), Resource::Group(name), Resource::Cluster];
        let resource = resources.into_iter().find(|it| it.kind() as i8 == kind)?;
        let operation = resource.operations().iter().find(|it| **it as i8 == operation)?;
        // Delete on the cluster covers all topics.
        let is_deletion = *operation == Operation::Delete && matches!(resource, Resource::Topic(_));
        let holds = |resource| cx.may(&image, *operation, resource);
        Some(holds(resource) || is_deletion && holds(Resource::Cluster))
    };
    Ok(names.iter().map(may).collect::<Option<_>>().ok_or(ErrorCode::InvalidRequest)?)
}

/// Fails without an authorizer, or without the right to perform `operation` on the cluster.
fn check(cx: &Context<Node>, operation: Operation) -> Result<(), ApiError> {
    if cx.node.config.security.authorizer.is_none() {
        let why = "ACLs are not available because no authorizer is configured.";
        return Err(ApiError::new(ErrorCode::SecurityDisabled, why));
    }
    let authorized = cx.authorize(operation, Resource::Cluster);
    Ok(authorized.map(drop)?)
}

/// The change may take this node's own permission, so that it never learns of the commit.
async fn submit<C: Command>(cx: &Context<Node>, change: C) -> Result<C::Answer, ErrorCode> {
    cx.node.metadata.submit_until(change, cx.node.quorum.node_access().until_shut_out(true)).await
}

impl Api<Node> for DescribeAclsRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<DescribeAclsResponse> {
        let filter = FilterFields {
            resource: self.resource_type_filter,
            name: self.resource_name_filter,
            pattern: self.pattern_type_filter,
            principal: self.principal_filter,
            host: self.host_filter,
            operation: self.operation,
            permission: self.permission_type,
        };
        let found = check(&cx, Operation::Describe).and_then(|()| filter.read());
        let filter = match found {
            Ok(filter) => filter,
            Err(refusal) => {
                let response = DescribeAclsResponse::default().with_error_code(refusal.code.code());
                return Ok(ApiReply::Now(response.with_error_message(message(refusal.message))));
            }
        };
        let image = cx.node.metadata.image();
        let mut resources: Vec<(AclPattern, Vec<AclDescription>)> = vec![];
        for acl in filter.select(&image) {
            let tag = image.acls.is_activated(&acl).then(|| (ACTIVATED_ACL_TAG, bytes::Bytes::new()));
            let described = description(acl.rule).with_unknown_tagged_fields(tag.into_iter().collect());
            match resources.last_mut().filter(|(pattern, _)| *pattern == acl.pattern) {
                Some((_, rules)) => rules.push(described),
                None => resources.push((acl.pattern, vec![described])),
            }
        }
        resources.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        let resources = resources.into_iter().map(|(pattern, rules)| {
            DescribeAclsResource::default()
                .with_resource_type(pattern.resource as i8)
                .with_resource_name(text(pattern.name))
                .with_pattern_type(pattern.kind as i8)
                .with_acls(rules)
        });
        let response = DescribeAclsResponse::default().with_error_message(None);
        Ok(ApiReply::Now(response.with_resources(resources.collect())))
    }
}

fn description(rule: AclRule) -> AclDescription {
    AclDescription::default()
        .with_principal(text(rule.principal))
        .with_host(text(rule.host))
        .with_operation(rule.operation as i8)
        .with_permission_type(rule.permission as i8)
}

impl Api<Node> for CreateAclsRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<CreateAclsResponse> {
        let read: Vec<Result<AclBinding, ApiError>> = match check(&cx, Operation::Alter) {
            Ok(()) => self.creations.iter().map(binding).collect(),
            Err(refusal) => vec![Err(refusal); self.creations.len()],
        };
        let acls: Vec<AclBinding> = read.iter().filter_map(|acl| acl.as_ref().ok().cloned()).collect();
        let mut answers = match acls.len() {
            0 => vec![],
            count => match submit(&cx, CreateAcls { acls, is_new: true }).await {
                Ok(answers) => answers,
                Err(code) => vec![Err(code.into()); count],
            },
        }
        .into_iter();
        let outcomes = read.into_iter().map(|acl| acl.and_then(|_| answers.next().unwrap_or(Ok(()))));
        let results = outcomes.map(creation_result).collect();
        Ok(ApiReply::Now(CreateAclsResponse::default().with_results(results)))
    }
}

fn creation_result(outcome: Result<(), ApiError>) -> AclCreationResult {
    let result = AclCreationResult::default().with_error_message(None);
    match outcome {
        Ok(()) => result,
        Err(refusal) => {
            result.with_error_code(refusal.code.code()).with_error_message(message(refusal.message))
        }
    }
}

pub(super) fn binding(requested: &AclCreation) -> Result<AclBinding, ApiError> {
    let invalid = |what: &str| ApiError::new(ErrorCode::InvalidRequest, format!("Invalid {what}."));
    Ok(AclBinding {
        pattern: AclPattern {
            resource: AclResourceType::from_number(requested.resource_type)
                .ok_or_else(|| invalid("resource type"))?,
            kind: AclPatternType::from_number(requested.resource_pattern_type)
                .ok_or_else(|| invalid("pattern type"))?,
            name: requested.resource_name.to_string(),
        },
        rule: AclRule {
            principal: requested.principal.to_string(),
            host: requested.host.to_string(),
            operation: Operation::from_number(requested.operation).ok_or_else(|| invalid("operation"))?,
            permission: AclPermission::from_number(requested.permission_type)
                .ok_or_else(|| invalid("permission type"))?,
        },
    })
}

impl Api<Node> for DeleteAclsRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<DeleteAclsResponse> {
        let read: Vec<Result<AclFilter, ApiError>> = match check(&cx, Operation::Alter) {
            Ok(()) => self.filters.into_iter().map(|filter| FilterFields::from(filter).read()).collect(),
            Err(refusal) => vec![Err(refusal); self.filters.len()],
        };
        let filters: Vec<AclFilter> =
            read.iter().filter_map(|filter| filter.as_ref().ok().cloned()).collect();
        let before = cx.node.metadata.image();
        let answers = if filters.is_empty() {
            Ok(vec![])
        } else {
            submit(&cx, DeleteAcls { filters }).await.map_err(ApiError::from)
        };
        let stopped = stopped_copies(&cx, &before, answers.iter().flatten().flatten());
        let mut answers = answers.map(Vec::into_iter);
        let mut next_answer = || match &mut answers {
            Ok(answers) => Ok(answers.next().unwrap_or_default()),
            Err(refusal) => Err(refusal.clone()),
        };
        let deleted = read.into_iter().map(|filter| filter.and_then(|_| next_answer()));
        let results = deleted.map(deletion_result).collect();
        let mut response = DeleteAclsResponse::default().with_filter_results(results);
        if !stopped.is_empty() && cx.version() >= TAGGED_FIELDS_SINCE {
            response.unknown_tagged_fields.insert(tagged::STOPPED_COPIES, stopped.join("\n").into());
        }
        Ok(ApiReply::Now(response))
    }
}

/// Also logs them, because Kafka's tools show none.
fn stopped_copies<'a>(
    cx: &Context<Node>,
    before: &MetadataImage,
    deleted: impl Iterator<Item = &'a AclBinding>,
) -> Vec<String> {
    let (mut after, removals) = (before.clone(), Vec::from_iter(deleted.cloned().map(Change::AclRemoved)));
    if removals.is_empty() || after.apply_all(&removals).is_err() {
        return vec![];
    }
    let stopped = host::copy_permission::stopped_copies(&cx.node.config, before, &after);
    let stopped = Vec::from_iter(stopped.iter().map(|line| line.replace(char::is_control, " ")));
    stopped.iter().for_each(|line| tracing::warn!("after the deletion of ACLs, {line}"));
    stopped
}

fn deletion_result(deleted: Result<Vec<AclBinding>, ApiError>) -> DeleteAclsFilterResult {
    let result = DeleteAclsFilterResult::default().with_error_message(None);
    match deleted {
        Ok(acls) => result.with_matching_acls(acls.into_iter().map(deleted_acl).collect()),
        Err(refusal) => {
            result.with_error_code(refusal.code.code()).with_error_message(message(refusal.message))
        }
    }
}

fn deleted_acl(AclBinding { pattern, rule }: AclBinding) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(pattern.resource as i8)
        .with_resource_name(text(pattern.name))
        .with_pattern_type(pattern.kind as i8)
        .with_principal(text(rule.principal))
        .with_host(text(rule.host))
        .with_operation(rule.operation as i8)
        .with_permission_type(rule.permission as i8)
}

/// The inverse of [`deleted_acl`].
pub(super) fn removed_binding(acl: &DeleteAclsMatchingAcl) -> Option<AclBinding> {
    let creation = AclCreation::default()
        .with_resource_type(acl.resource_type)
        .with_resource_name(acl.resource_name.clone())
        .with_resource_pattern_type(acl.pattern_type)
        .with_principal(acl.principal.clone())
        .with_host(acl.host.clone())
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    binding(&creation).ok()
}

/// The fields that filters of both requests have.
struct FilterFields {
    resource: i8,
    name: Option<StrBytes>,
    pattern: i8,
    principal: Option<StrBytes>,
    host: Option<StrBytes>,
    operation: i8,
    permission: i8,
}

impl From<DeleteAclsFilter> for FilterFields {
    fn from(filter: DeleteAclsFilter) -> FilterFields {
        FilterFields {
            resource: filter.resource_type_filter,
            name: filter.resource_name_filter,
            pattern: filter.pattern_type_filter,
            principal: filter.principal_filter,
            host: filter.host_filter,
            operation: filter.operation,
            permission: filter.permission_type,
        }
    }
}

impl FilterFields {
    fn read(self) -> Result<AclFilter, ApiError> {
        fn any_or<T>(number: i8, find: fn(i8) -> Option<T>, what: &str) -> Result<Option<T>, ApiError> {
            match (number, find(number)) {
                (ANY, _) => Ok(None),
                (_, Some(found)) => Ok(Some(found)),
                _ => Err(ApiError::new(ErrorCode::InvalidRequest, format!("Invalid {what}."))),
            }
        }
        let pattern = match self.pattern {
            MATCH => AclPatternFilter::Match,
            other => any_or(other, AclPatternType::from_number, "pattern type")?
                .map_or(AclPatternFilter::Any, AclPatternFilter::Only),
        };
        Ok(AclFilter {
            resource: any_or(self.resource, AclResourceType::from_number, "resource type")?,
            pattern,
            name: self.name.map(|name| name.to_string()),
            principal: self.principal.map(|principal| principal.to_string()),
            host: self.host.map(|host| host.to_string()),
            operation: any_or(self.operation, Operation::from_number, "operation")?,
            permission: any_or(self.permission, AclPermission::from_number, "permission type")?,
        })
    }
}
