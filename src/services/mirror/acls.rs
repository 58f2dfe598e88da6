//! Lets the ACLs of mirrored topics and groups, and of transactional ids, follow the source.

use super::{Mirror, MirrorResult, item_error};
use client::{Acl, ClusterClient};
use metadata::change::{
    AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, AclRule, Operation,
};
use metadata::controller::{AclFilter, AclPatternFilter, CLUSTER_NAME, CreateAcls, DeleteAcls};
use metadata::features::has_format_5;
use std::collections::BTreeSet;

impl Mirror {
    pub(super) async fn sync_acls(&self, source: &mut ClusterClient) -> MirrorResult<()> {
        let (definition, metadata) = (self.definition()?, &self.services.broker.metadata);
        if !definition.options.copies_acls {
            return Ok(());
        }
        self.authorize(&definition.owner, &[], AclResourceType::Cluster, CLUSTER_NAME)?;
        let (all, groups, image) =
            (read_acls(source).await?, definition.options.groups.compile()?, self.image());
        let topics = image.topics.mirrored_by(&self.name);
        // Operators revoke permissions on a promoted topic at the source to fence its clients there.
        let follows = |acl: &&AclBinding| {
            let AclPattern { resource, kind, name } = &acl.pattern;
            let is_prefix = *kind == AclPatternType::Prefixed;
            let covers = |topic: &str| name == topic || name == "*" || is_prefix && topic.starts_with(name);
            match resource {
                AclResourceType::Topic => {
                    topics.iter().any(|(topic, _)| topic.is_read_only() && covers(&topic.name))
                }
                AclResourceType::Group => is_prefix || name == "*" || groups.matches(name),
                other => *other == AclResourceType::TransactionalId,
            }
        };
        let acls =
            Vec::from_iter(all.iter().filter(|acl| !image.acls.contains(acl)).filter(follows).cloned());
        let removed = Vec::from_iter(definition.copied_acls.difference(&all).filter(follows).cloned());
        if !removed.is_empty() {
            metadata
                .submit(DeleteAcls { filters: removed.iter().cloned().map(exact_filter).collect() })
                .await?;
        }
        // Between the two changes, so that an interruption never leaves an ACL that the mirror has forgotten.
        self.redefine(|it| {
            it.copied_acls.retain(|acl| !removed.contains(acl));
            it.copied_acls.extend(acls.clone());
        })
        .await?;
        self.add_acls(source, acls).await
    }

    /// A copy is activated only if its original is in effect, and only now: a later upgrade must grant nothing.
    async fn add_acls(&self, source: &mut ClusterClient, acls: Vec<AclBinding>) -> MirrorResult<()> {
        let is_possible = has_format_5(&self.image());
        // Denials must not wait for the source's response.
        let (ranges, others): (Vec<_>, Vec<_>) =
            acls.into_iter().partition(|acl| is_possible && acl.rule.needs_activation());
        self.create_acls(CreateAcls { acls: others, is_new: false }).await?;
        if ranges.is_empty() {
            return Ok(());
        }
        let in_effect = BTreeSet::from_iter(source.activated_acls().await?.into_iter().filter_map(binding));
        let (active, inactive) = ranges.into_iter().partition(|acl| in_effect.contains(acl));
        self.create_acls(CreateAcls { acls: inactive, is_new: false }).await?;
        self.create_acls(CreateAcls { acls: active, is_new: true }).await
    }

    async fn create_acls(&self, command: CreateAcls) -> MirrorResult<()> {
        if !command.acls.is_empty() {
            let outcomes = self.services.broker.metadata.submit(command).await?;
            outcomes
                .into_iter()
                .collect::<Result<(), _>>()
                .map_err(|error| format!("ACLs: {}", error.message))?;
        }
        Ok(())
    }
}

pub(super) async fn read_acls(source: &mut ClusterClient) -> MirrorResult<BTreeSet<AclBinding>> {
    let acls =
        source.acls().await.map_err(|error| format!("ACLs: {}", item_error(&error, "cluster's Describe")))?;
    Ok(acls.into_iter().filter_map(binding).collect())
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

fn exact_filter(AclBinding { pattern, rule }: AclBinding) -> AclFilter {
    AclFilter {
        resource: Some(pattern.resource),
        pattern: AclPatternFilter::Only(pattern.kind),
        name: Some(pattern.name),
        principal: Some(rule.principal),
        host: Some(rule.host),
        operation: Some(rule.operation),
        permission: Some(rule.permission),
    }
}
