//! Access control lists.

use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::outcomes::ItemOutcomes;
use clap::ValueEnum;
use common::types::{ACTIVATED_ACL_TAG, AclHost, ErrorCode};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeClusterRequest,
};
use std::net::{IpAddr, Ipv6Addr};
use std::ops::{Deref, DerefMut};
use transport::wire::{tagged, text};

/// In filters.
const ANY: i8 = 1;
/// The first `metadata.version` at which Apache Kafka enforces CIDR ranges (KIP-1276).
const KAFKA_RANGES_SINCE: i16 = 32;
/// So many topic names stay within the size limit of [`tagged::PERMISSIONS`].
const NAMES_PER_QUERY: usize = 4000;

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

impl AclTarget {
    /// The error that a broker returns without a permission on this resource.
    pub(super) fn denial(self, name: &str) -> ClientError {
        let (subject, code) = match self {
            AclTarget::Topic => (format!("topic {name}"), ErrorCode::TopicAuthorizationFailed),
            AclTarget::Group => (format!("group {name}"), ErrorCode::GroupAuthorizationFailed),
            _ => ("the cluster".to_owned(), ErrorCode::ClusterAuthorizationFailed),
        };
        ClientError::Refused { subject, code, why: code.to_string() }
    }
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

/// A client within [`ClusterClient::optional`].
pub struct OptionalRequests<'a> {
    cluster: &'a mut ClusterClient,
    was_optional: bool,
}

impl Deref for OptionalRequests<'_> {
    type Target = ClusterClient;

    fn deref(&self) -> &ClusterClient {
        self.cluster
    }
}

impl DerefMut for OptionalRequests<'_> {
    fn deref_mut(&mut self) -> &mut ClusterClient {
        self.cluster
    }
}

impl Drop for OptionalRequests<'_> {
    fn drop(&mut self) {
        self.cluster.is_optional = self.was_optional;
    }
}

impl ClusterClient {
    /// For requests whose denial does not fail the user's command. They ask for their permission first, and fail with
    /// the usual error without being sent, so that the audit log has no false alarm. A request that the command needs
    /// must be sent, because its denial belongs in that log.
    pub fn optional(&mut self) -> OptionalRequests<'_> {
        self.optional_if(true)
    }

    pub fn optional_if(&mut self, is_optional: bool) -> OptionalRequests<'_> {
        let was_optional = self.is_optional;
        self.is_optional |= is_optional;
        OptionalRequests { cluster: self, was_optional }
    }

    /// The names for which an optional request would be denied. Kafka reports none.
    pub(super) async fn forbidden(
        &mut self,
        to: Destination,
        (operation, target): (AclOperation, AclTarget),
        names: &[String],
    ) -> Result<Vec<String>, ClientError> {
        let mut forbidden = vec![];
        if !self.is_optional || names.is_empty() || self.permits_all(to).await? {
            return Ok(forbidden);
        }
        for names in names.chunks(NAMES_PER_QUERY) {
            let query = serde_json::to_vec(&(operation as i8, target as i8, names)).unwrap_or_default();
            let request = DescribeClusterRequest::default()
                .with_unknown_tagged_field(tagged::PERMISSIONS, query.into());
            let response = match self.call(to, i16::MAX, &request).await {
                Err(ClientError::Unsupported { .. }) => break,
                response => response?,
            };
            let field = response.unknown_tagged_fields.get(&tagged::PERMISSIONS);
            let Some(permitted) = field.and_then(|it| serde_json::from_slice::<Vec<bool>>(it).ok()) else {
                break;
            };
            let denied = names.iter().zip(permitted).filter(|(_, is_permitted)| !is_permitted);
            forbidden.extend(denied.map(|(name, _)| name.clone()));
        }
        Ok(forbidden)
    }

    /// Fails if an optional request for these topics or groups would be denied.
    pub(super) async fn require(
        &mut self,
        operation: AclOperation,
        target: AclTarget,
        names: &[String],
    ) -> Result<(), ClientError> {
        let forbidden = self.forbidden(Destination::Any, (operation, target), names).await?;
        forbidden.first().map_or(Ok(()), |name| Err(target.denial(name)))
    }

    /// Fails if an optional request that needs a permission on the cluster would be denied.
    pub(super) async fn require_on_cluster(
        &mut self,
        to: Destination,
        operation: AclOperation,
    ) -> Result<(), ClientError> {
        let forbidden = self.forbidden(to, (operation, AclTarget::Cluster), &[String::new()]).await?;
        forbidden.first().map_or(Ok(()), |name| Err(AclTarget::Cluster.denial(name)))
    }

    /// All ACLs, by resource.
    pub async fn acls(&mut self) -> Result<Vec<Acl>, ClientError> {
        Ok(self.describe_acls().await?.into_iter().map(|(acl, _)| acl).collect())
    }

    /// The Allow ACLs for an [`AclHost::Range`] that are in effect in this cluster.
    pub async fn activated_acls(&mut self) -> Result<Vec<Acl>, ClientError> {
        let features = self.features(Destination::Any).await?;
        let level = |name: &str| features.features.iter().find(|it| it.name == name).map(|it| it.level);
        let is_kafka = !features.is_drave();
        let mut acls = self.describe_acls().await?;
        acls.retain(|(acl, _)| !acl.is_denial && AclHost::parse(&acl.host).range().is_some());
        acls.retain(
            |(acl, is_tagged)| {
                if is_kafka { kafka_matches(&acl.host, level("metadata.version")) } else { *is_tagged }
            },
        );
        Ok(acls.into_iter().map(|(acl, _)| acl).collect())
    }

    /// Each ACL, and whether it has [`ACTIVATED_ACL_TAG`].
    async fn describe_acls(&mut self) -> Result<Vec<(Acl, bool)>, ClientError> {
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
                let described = Acl {
                    target: target.unwrap_or(AclTarget::Unknown),
                    name: resource.resource_name.to_string(),
                    is_prefix: resource.pattern_type == 4,
                    principal: acl.principal.to_string(),
                    host: acl.host.to_string(),
                    operation: by_number(AclOperation::value_variants(), |known| *known as i8, acl.operation)
                        .unwrap_or(AclOperation::Unknown),
                    is_denial: acl.permission_type == 2,
                };
                (described, acl.unknown_tagged_fields.contains_key(&ACTIVATED_ACL_TAG))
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

    /// Returns the number of deleted ACLs, and a sentence for each copy of records that has depended on them.
    pub async fn delete_acls(&mut self, acls: &[Acl]) -> Result<(usize, Vec<String>), ClientError> {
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
        let stopped = response.unknown_tagged_fields.get(&tagged::STOPPED_COPIES);
        let stopped = String::from_utf8_lossy(stopped.map_or(&[], |lines| lines));
        Ok((outcomes.finish("deleted")?, stopped.lines().map(str::to_owned).collect()))
    }
}

/// Whether Apache Kafka can match an [`AclHost::Range`]. It compares an IPv6 address with Java's spelling.
fn kafka_matches(host: &str, metadata_version: Option<i16>) -> bool {
    if let Some((address, prefix)) = host.split_once('/') {
        let is_plain =
            address.parse().is_ok_and(|it: IpAddr| it == it.to_canonical()) && prefix.parse::<u8>().is_ok();
        return is_plain && metadata_version >= Some(KAFKA_RANGES_SINCE);
    }
    host.parse().is_ok_and(|address: Ipv6Addr| {
        address.to_ipv4_mapped().is_none() && address.segments().map(|it| format!("{it:x}")).join(":") == host
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_matches_only_the_spelling_of_java_and_ranges_from_their_level_on() {
        let hosts = ["0:0:0:0:0:0:0:1", "0::1", "0:0:0:0:0:ffff:a00:1", "10.0.0.0/8", " 10.0.0.0/8"];
        assert_eq!(hosts.map(|host| kafka_matches(host, Some(30))), [true, false, false, false, false]);
        assert_eq!(hosts.map(|host| kafka_matches(host, Some(32))), [true, false, false, true, false]);
    }
}
