//! The permissions that a restore needs, and the access that it grants. Both are checked before any change.

use super::{Restore, SavedTopic};
use crate::abridged;
use crate::access::SavedAccess;
use crate::contents::{SavedCredentials, TopicBackup};
use crate::error::{BackupError, BackupResult};
use common::types::GROUP_PRINCIPAL;
use config::schedule_target;
use host::{acls, lasting_work};
use metadata::change::{AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, Operation};
use metadata::controller::{AclFilter, AclPatternFilter, CLUSTER_NAME};
use std::collections::BTreeMap;

fn applies_to(AclPattern { resource, kind, name }: &AclPattern, topic: &str) -> bool {
    *resource == AclResourceType::Topic
        && match kind {
            AclPatternType::Literal => name == topic || name == "*",
            AclPatternType::Prefixed => topic.starts_with(name),
        }
}

impl Restore<'_> {
    /// `--config` is a change by the caller.
    pub(super) fn authorize_configs(&self, saved: &TopicBackup) -> BackupResult<()> {
        let (config, image, user) =
            (&self.cx.services.broker.config, self.metadata().image(), &self.job.user);
        let (name, changes) = (self.name_of(saved), BTreeMap::from_iter(self.options.configs.clone()));
        let asking = |operation| user.asking(operation);
        let may_create =
            [(AclResourceType::Cluster, CLUSTER_NAME), (AclResourceType::Topic, name)].into_iter().any(
                |(kind, name)| acls::refusal(config, &image, asking(Operation::Create), kind, name).is_none(),
            );
        let mut needed = vec![];
        // The creator of a topic chooses its settings, but may not resume the schedule of another user.
        if !changes.is_empty() && (!may_create || schedule_target(&saved.configs).is_some()) {
            needed.push((Operation::AlterConfigs, name));
        }
        if let Some(target) = schedule_target(&changes) {
            for (operation, topic) in [(Operation::Read, name), (Operation::Write, target)] {
                lasting_work::check_alone(config, &image, user, (operation, AclResourceType::Topic, topic))?;
                needed.push((operation, topic));
            }
        }
        for (operation, topic) in needed {
            if let Some(verdict) =
                acls::refusal(config, &image, asking(operation), AclResourceType::Topic, topic)
            {
                acls::log_refusal(
                    acls::absent_client(&user.alone()),
                    operation,
                    AclResourceType::Topic,
                    topic,
                    "Restore",
                    verdict,
                );
                return Err(BackupError::Forbidden { action: "--config", operation, topic: topic.into() });
            }
        }
        Ok(())
    }

    /// A Deny ACL is the only protection of a topic beside a wide Allow.
    pub(super) fn check_denials(&self) -> BackupResult<()> {
        let (Some(topic), Some(new_name)) = (&self.options.topic, &self.options.new_name) else {
            return Ok(());
        };
        let image = self.metadata().image();
        let denials = |name: &str| {
            let filter = AclFilter {
                resource: Some(AclResourceType::Topic),
                pattern: AclPatternFilter::Match,
                name: Some(name.to_owned()),
                permission: Some(AclPermission::Deny),
                ..AclFilter::default()
            };
            let hides_records =
                |acl: &AclBinding| matches!(acl.rule.operation, Operation::Read | Operation::All);
            Vec::from_iter(filter.select(&image).filter(hides_records))
        };
        let kept = denials(new_name);
        let is_kept = |old: &AclBinding| {
            kept.iter()
                .any(|new| (&new.rule.principal, &new.rule.host) == (&old.rule.principal, &old.rule.host))
        };
        match denials(topic).into_iter().find(|acl| !is_kept(acl)) {
            Some(acl) => {
                Err(BackupError::EscapesDenial { new_name: new_name.clone(), acl: acls::describe(&acl) })
            }
            None => Ok(()),
        }
    }

    /// Refuses to publish records that the original's authorizer has kept from somebody.
    pub(super) fn check_authorizer(&self, topics: &[SavedTopic<'_>]) -> BackupResult<()> {
        let access = self.backup.extension.as_ref().map(|extension| &extension.access);
        let is_protected = |(_, saved): &SavedTopic<'_>| {
            let has_acls = self.backup.acls.iter().any(|acl| applies_to(&acl.pattern, &saved.name));
            access.map_or(has_acls, |access| access.protects(has_acls))
        };
        if self.cx.services.broker.config.is_open_to_network() && topics.iter().any(is_protected) {
            return Err(BackupError::OpenCluster);
        }
        Ok(())
    }

    pub(super) fn warn_of_wider_access(&self) {
        let (acls, image) = (&self.backup.acls, self.metadata().image());
        let original = self.backup.extension.as_ref().map(|extension| &extension.access);
        for warning in SavedAccess::of(&self.cx.services.broker.config).compare(original, !acls.is_empty()) {
            self.job.warn(warning);
        }
        let security = &self.cx.services.broker.config.security;
        let denies_group = |acl: &AclBinding| {
            acl.rule.permission == AclPermission::Deny && acl.rule.principal.starts_with(GROUP_PRINCIPAL)
        };
        if !security.has_groups() && acls.iter().any(denies_group) {
            let why = "the backup has Deny ACLs for groups, which match nobody without drave.oauthbearer.groups.claim";
            self.job.warn(why.into());
        }
        if let Some(topic) = &self.options.topic
            && acls.iter().any(|acl| self.options.new_name.is_some() || !image.acls.contains(acl))
        {
            self.job.warn(format!("no ACLs are restored with topic {topic}: check `drave acl list`"));
        }
    }

    pub(super) fn list_additions(&self, credentials: &SavedCredentials) {
        let image = self.metadata().image();
        let mut users = Vec::from_iter(credentials.users.iter().map(|user| user.name.clone()));
        users.retain(|name| image.users.of(name).is_none());
        users.dedup();
        let missing = self.backup.acls.iter().filter(|acl| !image.acls.contains(acl));
        let is_repeated = image.topics.iter().any(|topic| topic.origin.is_some());
        for (kind, names) in [("users", users), ("ACLs", missing.map(acls::describe).collect())] {
            if names.is_empty() {
                continue;
            }
            self.job.warn(if is_repeated {
                format!(
                    "the restore adds these {kind}, even if they were deleted on purpose: {}",
                    names.join(", ")
                )
            } else {
                format!("the restore adds these {kind}: {}", abridged(&names))
            });
        }
    }
}
