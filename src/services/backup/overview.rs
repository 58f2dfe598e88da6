//! The state of the backups for `drave status` and the metrics. It needs no request to the object store.

use super::contents::ClusterBackup;
use super::{BackupHealth, BackupServices};
use crate::services::tiering::backup_broker;
use common::btree::btree_set;
use common::types::Wall;
use config::{has_internal_name, is_uploaded};
use metadata::image::ConfigResource;
use transport::wire::backup::BackupOverview;

impl BackupHealth {
    pub(super) fn set_complete(&mut self, backup: &ClusterBackup) {
        self.last_complete = Some(Wall::from_unix_ms(backup.time));
        self.uncovered_topics = backup.uncovered_topics();
        self.backup_only_bytes = backup.extension.as_ref().map(|extension| extension.backup_only_bytes);
    }
}

impl BackupServices<'_> {
    pub fn takes_backups(&self) -> bool {
        self.tiering.store.is_some() && backup_broker(&self.broker.metadata.image()) == Some(self.broker.id)
    }

    /// The catalog outlasts a restart, but is empty below `drave.version` 7.
    pub fn last_complete_backup(&self) -> Option<Wall> {
        let catalog = self.broker.metadata.image().backups.clone();
        if catalog.last_number == 0 {
            return self.backups.health.lock().last_complete;
        }
        catalog
            .stored()
            .find(|(_, record)| record.is_complete)
            .map(|(_, record)| Wall::from_unix_ms(record.time))
    }

    /// `None` without an object store.
    pub fn backup_overview(&self) -> Option<BackupOverview> {
        self.tiering.store.as_ref()?;
        let (image, health) = (self.broker.metadata.image(), self.backups.health.lock().clone());
        let mut uncovered = btree_set(health.uncovered_topics);
        uncovered.retain(|name| image.topics.by_name(name).is_some());
        for topic in image.topics.iter().filter(|topic| !has_internal_name(&topic.name)) {
            if !image.configs.of(&ConfigResource::topic(&topic.name)).is_some_and(|own| is_uploaded(own)) {
                uncovered.insert(topic.name.clone());
            }
        }
        Some(BackupOverview {
            ask_broker: backup_broker(&image).filter(|id| *id != self.broker.id).map(|id| id.0),
            last_complete: self.last_complete_backup().map(|time| time.unix_ms()),
            verified_at: image.backups.stored().filter_map(|(_, record)| record.verified_at).max(),
            keeps_deleted_records: image.backups.stored().any(|(_, record)| record.is_pinned),
            backup_only_bytes: health.backup_only_bytes,
            uncovered_topics: uncovered.into_iter().collect(),
            hidden_topics: 0,
        })
    }
}
