//! Lets the ACLs of mirrored topics and groups, and of transactional ids, follow the source.

mod scope;
mod state;

pub(super) use state::AccessState;

use super::merge::{MergeStep, merge};
use super::{Mirror, MirrorError, MirrorResult};
use client::{Acl, ClusterClient};
use metadata::MetadataImage;
use metadata::change::{
    AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, AclRule, Operation,
};
use metadata::controller::{CLUSTER_NAME, CreateAcls, MirrorEdit};
use scope::AclScope;
use std::collections::BTreeSet;

/// Keeps the entries of the metadata log small.
const ACLS_PER_COMMAND: usize = 2000;

type Acls = BTreeSet<AclBinding>;

fn is_denial(acl: &AclBinding) -> bool {
    acl.rule.permission == AclPermission::Deny
}

fn last_copy(image: &MetadataImage, mirror: &str) -> Acls {
    image.mirrors.get(mirror).map(|definition| definition.copied_acls.clone()).unwrap_or_default()
}

/// A denial that was deleted only here counts as never copied, so that it returns.
fn merge_acl(acl: &AclBinding, source: &Acls, local: &Acls, last: &Acls) -> MergeStep {
    let last = last.get(acl).filter(|_| local.contains(acl) || !is_denial(acl));
    merge(source.get(acl), local.get(acl), last)
}

/// The ACLs to add and those to remove, both here and in the last copy.
fn changes(scope: &AclScope, source: &Acls, local: &Acls, last: &Acls) -> (Vec<AclBinding>, Vec<AclBinding>) {
    let changed = source.union(last).filter(|acl| match merge_acl(acl, source, local, last) {
        _ if !scope.follows(acl, source.contains(*acl)) => false,
        MergeStep::Follow => true,
        MergeStep::Equal if source.contains(*acl) => !last.contains(*acl) && scope.is_exclusive(acl),
        MergeStep::Equal => true,
        MergeStep::KeepLocal => false,
    });
    changed.cloned().partition(|acl| source.contains(acl))
}

impl Mirror {
    /// `topics` include those that are about to be added. At no time does a client have a permission that it neither
    /// had before nor has afterwards.
    pub(super) async fn follow_acls(
        &self,
        source: &mut ClusterClient,
        topics: BTreeSet<String>,
    ) -> MirrorResult<()> {
        let definition = self.definition()?;
        if !definition.options.copies_acls {
            return Ok(());
        }
        self.authorize(&definition.owner, &[], AclResourceType::Cluster, CLUSTER_NAME)?;
        let theirs = read_acls(source).await?;
        let image = self.image();
        let local = BTreeSet::from_iter(image.acls.iter());
        let last = last_copy(&image, &self.name);
        let scope = AclScope::of(self, &definition.options, topics, &local)?;
        let (added, removed) = changes(&scope, &theirs, &local, &last);
        let (denials, grants): (Vec<_>, Vec<_>) = added.into_iter().partition(is_denial);
        let (lifted, revoked): (Vec<_>, Vec<_>) = removed.into_iter().partition(is_denial);
        let (ranges, grants): (Vec<_>, Vec<_>) =
            grants.into_iter().partition(|acl| acl.rule.needs_activation() && !local.contains(acl));
        self.add_acls(&denials, false).await?;
        self.add_acls(&grants, false).await?;
        self.remove_acls(&revoked).await?;
        self.add_ranges(source, ranges).await?;
        self.remove_acls(&lifted).await
    }

    pub(super) async fn adopt_acls(&self, topics: BTreeSet<String>) -> MirrorResult<()> {
        let (definition, local) = (self.definition()?, BTreeSet::from_iter(self.image().acls.iter()));
        if !definition.options.copies_acls {
            return Ok(());
        }
        let scope = AclScope::of(self, &definition.options, topics, &local)?;
        let adopted = Vec::from_iter(local.iter().filter(|acl| scope.adopts(acl)).cloned());
        self.add_acls(&adopted, false).await?;
        // A grant that was deleted here must not pass for a local change.
        self.remove_acls(&Vec::from_iter(definition.copied_acls.difference(&local).cloned())).await
    }

    /// A copy is activated only if its original is in effect, and only now: a later upgrade must grant nothing.
    async fn add_ranges(&self, source: &mut ClusterClient, ranges: Vec<AclBinding>) -> MirrorResult<()> {
        if ranges.is_empty() {
            return Ok(());
        }
        let in_effect = BTreeSet::from_iter(source.activated_acls().await?.into_iter().filter_map(binding));
        let (active, inactive): (Vec<_>, Vec<_>) =
            ranges.into_iter().partition(|acl| in_effect.contains(acl));
        self.add_acls(&inactive, false).await?;
        self.add_acls(&active, true).await
    }

    async fn add_acls(&self, acls: &[AclBinding], is_new: bool) -> MirrorResult<()> {
        for some in acls.chunks(ACLS_PER_COMMAND) {
            let command = CreateAcls { acls: some.to_vec(), is_new };
            let outcomes = self.edit(vec![MirrorEdit::AddAcls(command)]).await?;
            outcomes
                .into_iter()
                .collect::<Result<(), _>>()
                .map_err(|error| MirrorError::from(error).about("ACLs"))?;
        }
        Ok(())
    }

    async fn remove_acls(&self, acls: &[AclBinding]) -> MirrorResult<()> {
        for some in acls.chunks(ACLS_PER_COMMAND) {
            self.edit_all(vec![MirrorEdit::RemoveAcls(some.to_vec())]).await?;
        }
        Ok(())
    }
}

pub(super) async fn read_acls(source: &mut ClusterClient) -> MirrorResult<BTreeSet<AclBinding>> {
    let acls = source
        .acls()
        .await
        .map_err(|error| MirrorError::of_request(error, "cluster's Describe").about("ACLs"))?;
    Ok(acls.into_iter().filter_map(binding).collect())
}

/// Whether the source has an authorizer with ACLs, or one that hides them.
pub(super) async fn has_acls(source: &mut ClusterClient) -> MirrorResult<bool> {
    match source.acls().await {
        Ok(acls) => Ok(!acls.is_empty()),
        Err(error) if error.is_outage() => Err(error.into()),
        Err(error) => Ok(error.code() == Some(common::types::ErrorCode::ClusterAuthorizationFailed)),
    }
}

/// `None` for a resource or an operation that does not exist here.
fn binding(
    Acl { target, name, is_prefix, principal, host, operation, is_denial }: Acl,
) -> Option<AclBinding> {
    let kind = if is_prefix { AclPatternType::Prefixed } else { AclPatternType::Literal };
    let permission = if is_denial { AclPermission::Deny } else { AclPermission::Allow };
    Some(AclBinding {
        pattern: AclPattern { resource: AclResourceType::from_number(target as i8)?, kind, name },
        rule: AclRule { principal, host, operation: Operation::from_number(operation as i8)?, permission },
    })
}

#[cfg(test)]
mod tests;
