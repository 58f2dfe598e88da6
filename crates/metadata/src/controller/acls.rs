//! Creation and deletion of ACLs. Error messages say what is wrong with an ACL.

use super::draft::Draft;
use super::{ApiError, Command, Decision, Inputs, ItemResult};
use crate::MetadataImage;
use crate::change::{
    AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, Change, Operation,
};
use common::types::{AclHost, ErrorCode};
use serde::{Deserialize, Serialize};

/// The name of the only resource of type Cluster.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The longest text in an ACL, in bytes: older versions of DescribeAcls encode it in 16 bits.
const MAX_TEXT_BYTES: usize = i16::MAX as usize;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateAcls {
    pub acls: Vec<AclBinding>,
    /// Validates the hosts, and activates the ACLs that need it. `false` for copies of stored ACLs.
    pub is_new: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteAcls {
    pub filters: Vec<AclFilter>,
}

/// Selects ACLs. An absent field matches everything.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AclFilter {
    pub resource: Option<AclResourceType>,
    pub pattern: AclPatternFilter,
    pub name: Option<String>,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    pub permission: Option<AclPermission>,
}

/// Selects patterns by their type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclPatternFilter {
    /// Patterns of any type with the requested name.
    #[default]
    Any,
    /// Patterns that apply to the resource with the requested name.
    Match,
    Only(AclPatternType),
}

impl AclFilter {
    pub fn selects(&self, acl: &AclBinding) -> bool {
        fn fits<T: PartialEq>(wanted: &Option<T>, found: &T) -> bool {
            wanted.as_ref().is_none_or(|wanted| wanted == found)
        }
        let AclBinding { pattern, rule } = acl;
        fits(&self.resource, &pattern.resource)
            && self.selects_pattern(pattern)
            && fits(&self.principal, &rule.principal)
            && fits(&self.host, &rule.host)
            && fits(&self.operation, &rule.operation)
            && fits(&self.permission, &rule.permission)
    }

    /// The ACLs of `image` that the filter selects.
    pub fn select<'a>(&'a self, image: &'a MetadataImage) -> impl Iterator<Item = AclBinding> + 'a {
        let [name, principal, host] = [&self.name, &self.principal, &self.host].map(Option::as_deref);
        image
            .acls
            .find(name, self.pattern == AclPatternFilter::Match, principal, host)
            .filter(|acl| self.selects(acl))
    }

    fn selects_pattern(&self, pattern: &AclPattern) -> bool {
        let is_named = |name: &String| *name == pattern.name;
        match (self.pattern, &self.name) {
            (AclPatternFilter::Only(kind), name) => {
                kind == pattern.kind && name.as_ref().is_none_or(is_named)
            }
            (_, None) => true,
            (AclPatternFilter::Any, Some(name)) => is_named(name),
            (AclPatternFilter::Match, Some(name)) => match pattern.kind {
                AclPatternType::Literal => is_named(name) || pattern.name == "*",
                AclPatternType::Prefixed => name.starts_with(&pattern.name),
            },
        }
    }
}

impl Command for CreateAcls {
    /// A result for each ACL, in order. An ACL that exists is no error.
    type Answer = Vec<ItemResult<()>>;

    fn decide(&self, image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let mut draft = Draft::new(image);
        let answers = self.acls.iter().map(|acl| create(acl, self.is_new, &mut draft)).collect();
        Ok((draft.into_changes(), answers))
    }
}

impl Command for DeleteAcls {
    /// The deleted ACLs of each filter, in order.
    type Answer = Vec<Vec<AclBinding>>;

    fn decide(&self, image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let mut draft = Draft::new(image);
        let mut deleted = Vec::with_capacity(self.filters.len());
        for filter in &self.filters {
            let mut selected = Vec::from_iter(filter.select(image));
            selected.sort();
            let present = selected.iter().filter(|acl| draft.image().acls.contains(acl));
            let changes = present.map(|acl| Change::AclRemoved(acl.clone())).collect();
            draft.add(changes);
            deleted.push(selected);
        }
        Ok((draft.into_changes(), deleted))
    }
}

fn create(acl: &AclBinding, is_new: bool, draft: &mut Draft) -> ItemResult<()> {
    check(acl).map_err(|why| ApiError::new(ErrorCode::InvalidRequest, why))?;
    let image = draft.image();
    if is_new {
        check_host(&acl.rule.host).map_err(|why| ApiError::new(ErrorCode::InvalidRequest, why))?;
    }
    if is_new && acl.rule.needs_activation() && !image.acls.is_activated(acl) {
        draft.add(vec![Change::AclActivated(acl.clone())]);
    } else if !image.acls.contains(acl) {
        draft.add(vec![Change::AclAdded(acl.clone())]);
    }
    Ok(())
}

/// Validates the host of a new ACL (KIP-1276). As in Kafka, a host name is accepted, although it never matches.
fn check_host(host: &str) -> Result<(), &'static str> {
    if host.trim().is_empty() {
        Err("The host is empty: expected an IP address, a CIDR range or *.")
    } else if host.contains('/') && AclHost::parse(host) == AclHost::Invalid {
        Err("The host is not a valid CIDR range, such as 10.0.0.0/8 or fd00::/64.")
    } else {
        Ok(())
    }
}

fn check(acl: &AclBinding) -> Result<(), String> {
    let AclBinding { pattern, rule } = acl;
    let longest = [&pattern.name, &rule.principal, &rule.host].map(|text| text.len()).into_iter().max();
    if pattern.name.is_empty() {
        Err("The resource name is empty.".into())
    } else if longest > Some(MAX_TEXT_BYTES) {
        Err(format!("A name is longer than {MAX_TEXT_BYTES} bytes."))
    } else if pattern.resource == AclResourceType::Cluster && pattern.name != CLUSTER_NAME {
        Err(format!("The only resource of type Cluster is {CLUSTER_NAME}."))
    } else if !rule.principal.contains(':') {
        Err("The principal has no type: expected a colon, as in User:name.".into())
    } else {
        Ok(())
    }
}
