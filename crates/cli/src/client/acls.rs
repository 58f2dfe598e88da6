//! Access control lists.

use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::outcomes::ItemOutcomes;
use clap::ValueEnum;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use transport::wire::text;

/// In filters.
const ANY: i8 = 1;

/// A kind of resource, and its number in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum AclTarget {
    /// A resource type from a newer release.
    #[value(skip)]
    Unknown = 0,
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
    DelegationToken = 6,
    User = 7,
}

/// An operation, and its number in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum AclOperation {
    /// An operation from a newer release.
    #[value(skip)]
    Unknown = 0,
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub target: AclTarget,
    pub name: String,
    /// The name is a prefix.
    pub is_prefix: bool,
    pub principal: String,
    pub host: String,
    pub operation: AclOperation,
    pub is_denial: bool,
}

impl Acl {
    pub fn label(&self) -> String {
        format!("{:?} on {} for {}", self.operation, self.name, self.principal)
    }

    fn pattern(&self) -> i8 {
        if self.is_prefix { 4 } else { 3 }
    }

    fn permission(&self) -> i8 {
        if self.is_denial { 2 } else { 3 }
    }
}

impl ClusterClient {
    /// All ACLs, by resource.
    pub async fn acls(&mut self) -> Result<Vec<Acl>, ClientError> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let response = self.call(Destination::Any, i16::MAX, &request).await?;
        ClientError::check("ACLs", response.error_code, response.error_message.as_deref())?;
        let mut acls = vec![];
        for resource in response.resources {
            let target = by_number(AclTarget::value_variants(), |known| *known as i8, resource.resource_type);
            acls.extend(resource.acls.iter().map(|acl| {
                Acl {
                    target: target.unwrap_or(AclTarget::Unknown),
                    name: resource.resource_name.to_string(),
                    is_prefix: resource.pattern_type == 4,
                    principal: acl.principal.to_string(),
                    host: acl.host.to_string(),
                    operation: by_number(AclOperation::value_variants(), |known| *known as i8, acl.operation)
                        .unwrap_or(AclOperation::Unknown),
                    is_denial: acl.permission_type == 2,
                }
            }));
        }
        acls.sort();
        Ok(acls)
    }

    pub async fn add_acls(&mut self, acls: &[Acl]) -> Result<(), ClientError> {
        let request = CreateAclsRequest::default().with_creations(acls.iter().map(creation).collect());
        let response = self.call(Destination::Controller, i16::MAX, &request).await?;
        let mut outcomes = ItemOutcomes::default();
        for (acl, result) in acls.iter().zip(&response.results) {
            outcomes.add(
                acl.label(),
                ClientError::check("ACLs", result.error_code, result.error_message.as_deref()),
            );
        }
        outcomes.finish("added").map(drop)
    }

    /// Returns the number of deleted ACLs.
    pub async fn delete_acls(&mut self, acls: &[Acl]) -> Result<usize, ClientError> {
        let request = DeleteAclsRequest::default().with_filters(acls.iter().map(filter).collect());
        let response = self.call(Destination::Controller, i16::MAX, &request).await?;
        let mut outcomes = ItemOutcomes::default();
        for (acl, result) in acls.iter().zip(&response.filter_results) {
            if result.error_code != 0 {
                outcomes.check("ACLs".into(), result.error_code, result.error_message.as_deref());
            }
            for found in &result.matching_acls {
                outcomes.check(acl.label(), found.error_code, found.error_message.as_deref());
            }
        }
        outcomes.finish("deleted")
    }
}

fn by_number<T: Copy>(all: &[T], number_of: fn(&T) -> i8, number: i8) -> Option<T> {
    all.iter().find(|value| number_of(value) == number).copied()
}

fn creation(acl: &Acl) -> AclCreation {
    AclCreation::default()
        .with_resource_type(acl.target as i8)
        .with_resource_name(text(&acl.name))
        .with_resource_pattern_type(acl.pattern())
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation as i8)
        .with_permission_type(acl.permission())
}

/// Selects exactly this ACL.
fn filter(acl: &Acl) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(acl.target as i8)
        .with_resource_name_filter(Some(text(&acl.name)))
        .with_pattern_type_filter(acl.pattern())
        .with_principal_filter(Some(text(&acl.principal)))
        .with_host_filter(Some(text(&acl.host)))
        .with_operation(acl.operation as i8)
        .with_permission_type(acl.permission())
}
