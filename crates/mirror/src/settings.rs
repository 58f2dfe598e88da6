//! Lets ACLs, topics and the settings of topics and groups follow the source, in this order: no topic appears before
//! its protection.

mod groups;
pub(super) mod source;
mod state;

pub(super) use state::SettingsState;

use super::supervisor::SyncFindings;
use super::topics::SourceTopics;
use super::{Mirror, MirrorError, MirrorResult, Patterns};
use client::ClusterClient;
use common::types::Uuid;
use metadata::controller::MirrorEdit;
use std::collections::BTreeSet;

impl Mirror {
    /// `all` must have been listed before, so that each topic in it has its ACLs by now. If those cannot follow, the
    /// topics that exist here still do, before the error is returned.
    pub(super) async fn follow_settings(
        &self,
        source: &mut ClusterClient,
        all: &SourceTopics,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let mut followed_at = self.settings_pass.lock().await;
        let (mut topics, now) = (self.followed_topics(all, findings)?, self.services.broker.clock.now());
        let acls = self.follow_acls(source, topics.keys().cloned().collect()).await;
        if acls.is_ok() {
            *followed_at = Some(now.wall.unix_ms());
            self.remember_acls_followed_at(None).await?;
        } else {
            let image = self.image();
            topics.retain(|name, _| image.topics.by_name(name).is_some());
            let time = self.acls_followed_at().or(*followed_at).or_else(|| self.newest_link());
            self.remember_acls_followed_at(time).await?;
        }
        self.follow_topics(source, &topics, findings).await?;
        self.follow_group_settings(source, findings).await?;
        acls.map_err(|error| MirrorError::AclsBehind(Box::new(error)))
    }

    /// Makes the local ACLs and group settings the last copy, so that the source's replace them.
    pub(super) async fn adopt_settings(&self, topics: &BTreeSet<Uuid>) -> MirrorResult<()> {
        let image = self.image();
        self.adopt_acls(topics.iter().filter_map(|id| Some(image.topics.by_id(*id)?.name.clone())).collect())
            .await?;
        let selected = self.definition()?.options.groups.matcher()?;
        let groups = image.configs.groups().filter(|(name, _)| selected.matches(name));
        self.edit_all(groups.map(|(name, _)| MirrorEdit::AdoptGroup(name.into())).collect()).await
    }

    /// In milliseconds since the epoch. `None` unless the ACLs fail to follow.
    pub(super) fn acls_followed_at(&self) -> Option<i64> {
        self.image().mirror_memory(&self.name)?.acls_followed_at
    }

    async fn remember_acls_followed_at(&self, time: Option<i64>) -> MirrorResult<()> {
        if time == self.acls_followed_at() {
            return Ok(());
        }
        self.edit_all(vec![MirrorEdit::RememberAclsFollowedAt(time)]).await
    }

    /// The ACLs have followed at least until then, because they precede each topic.
    fn newest_link(&self) -> Option<i64> {
        let image = self.image();
        let links = image.topics.mirrored_by(&self.name).into_iter();
        links.filter(|(topic, _)| topic.is_read_only()).map(|(_, link)| link.since).max()
    }
}
