//! Restores settings, quotas, users and ACLs with the controller's ordinary commands, which validate them.

use super::Restore;
use crate::contents::SavedCredentials;
use crate::error::{BackupError, BackupResult};
use config::Overrides;
use metadata::change::ClientQuota;
use metadata::controller::{
    AlterClientQuotas, AlterConfigs, AlterScramUsers, ConfigOperation, CreateAcls, KeyChange, QuotaChange,
    ResourceChanges, ScramUserChange,
};
use metadata::image::{ConfigResource, ResourceKind};
use metadata::principals::{self, ConfigRequester};

const ITEMS_PER_COMMAND: usize = 500;

impl Restore<'_> {
    pub(super) async fn restore_cluster_settings(&self, credentials: &SavedCredentials) -> BackupResult<()> {
        for (resource, values) in &self.backup.configs {
            let mut values = values.clone();
            match resource.kind {
                ResourceKind::Broker => {
                    values.extend(credentials.passwords.clone());
                    // Clusters from before 0.9.0 store a minimum of 1, even if nobody has set it.
                    let image = self.metadata().image();
                    let own = image.configs.min_insync(resource).or(Some(1));
                    values
                        .retain(|key, saved| key != config::MIN_INSYNC_REPLICAS || saved.parse().ok() > own);
                }
                ResourceKind::ClientMetrics => {}
                ResourceKind::Topic | ResourceKind::Group => continue,
            }
            if let Err(error) = self.set(resource, values, None).await {
                return Err(BackupError::ClusterSettings(Box::new(error)));
            }
        }
        Ok(())
    }

    /// Dead letters are still copied with the permissions of those who configured them.
    pub(super) async fn restore_group_settings(
        &self,
        resource: &ConfigResource,
        stored: &Overrides,
    ) -> BackupResult<()> {
        if self.metadata().image().configs.of(resource).is_some() {
            return Ok(());
        }
        let (mut values, requesters) =
            (principals::without_principals(stored), Vec::from_iter(principals::stored(stored)));
        let ttl = requesters.get(1).and_then(|_| values.remove_entry(principals::TTL));
        self.set(resource, values, requesters.first().cloned()).await?;
        self.set(resource, ttl.into_iter().collect(), requesters.get(1).cloned()).await
    }

    async fn set(
        &self,
        resource: &ConfigResource,
        values: Overrides,
        requester: Option<ConfigRequester>,
    ) -> BackupResult<()> {
        let set = |(key, value)| KeyChange { key, operation: ConfigOperation::Set, value: Some(value) };
        let resources = vec![ResourceChanges {
            resource: resource.clone(),
            changes: values.into_iter().map(set).collect(),
        }];
        let outcomes = self
            .submit(AlterConfigs { resources, validate_only: false, requester: requester.map(Into::into) })
            .await?;
        Ok(outcomes.into_iter().try_for_each(|(_, outcome)| outcome)?)
    }

    pub(super) async fn restore_quotas(&self) -> BackupResult<()> {
        for some in self.backup.quotas.chunks(ITEMS_PER_COMMAND) {
            let change = |ClientQuota { entity, kind, rate }| QuotaChange { entity, kind, rate: Some(rate) };
            self.submit(AlterClientQuotas { changes: some.iter().cloned().map(change).collect() }).await?;
        }
        Ok(())
    }

    /// Existing users keep their passwords: the brokers and the administrator may be among them.
    pub(super) async fn restore_users(&self, credentials: &SavedCredentials) -> BackupResult<()> {
        let (image, mut changes) = (self.metadata().image(), vec![]);
        for same in credentials.users.chunk_by(|a, b| a.name == b.name) {
            match image.users.of(&same[0].name) {
                None => changes.push(Vec::from_iter(same.iter().cloned().map(ScramUserChange::Set))),
                Some(own) if same.iter().all(|saved| own.get(&saved.hash) == Some(&saved.credential)) => {}
                Some(_) => {
                    self.job.warn(format!("user {} exists, and keeps the current password", same[0].name))
                }
            }
        }
        for some in changes.chunks(ITEMS_PER_COMMAND) {
            self.submit(AlterScramUsers { changes: some.concat() })
                .await?
                .into_iter()
                .collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    pub(super) async fn restore_acls(&self) -> BackupResult<()> {
        let activated: &[_] = match &self.backup.extension {
            Some(extension) => &extension.activated_acls,
            None => &[],
        };
        for (acls, is_new) in [(&self.backup.acls[..], false), (activated, true)] {
            for some in acls.chunks(ITEMS_PER_COMMAND) {
                self.submit(CreateAcls { acls: some.to_vec(), is_new })
                    .await?
                    .into_iter()
                    .collect::<Result<(), _>>()?;
            }
        }
        if self.backup.acls.iter().filter(|acl| acl.rule.needs_activation()).count() > activated.len() {
            self.job
                .warn("some Allow ACLs are inactive until you add them again: see drave status".to_owned());
        }
        Ok(())
    }
}
