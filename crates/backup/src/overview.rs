//! The state of the backups for `drave status` and the metrics. It needs no request to the object store.

use super::contents::{ClusterBackup, has_new_records};
use super::{BackupHealth, BackupServices};
use common::types::Wall;
use config::is_coordinator_topic;
use host::backup_broker;
use host::configs;
use metadata::image::ConfigResource;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::backup::BackupOverview;

/// For the latest backup, while a client waits.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

impl BackupHealth {
    pub(super) fn set_complete(&mut self, backup: &ClusterBackup) {
        self.last_complete = Some(Wall::from_unix_ms(backup.time));
        self.uncovered_topics = backup.uncovered_topics();
        self.backup_only_bytes = backup.extension.as_ref().map(|extension| extension.backup_only_bytes);
    }
}

impl BackupServices<'_> {
    pub fn takes_backups(&self) -> bool {
        self.tiering.store().is_some() && backup_broker(&self.broker.metadata.image()) == Some(self.broker.id)
    }

    /// The catalog outlasts a restart, but is empty until the first backup after a lift from `drave.version` 6.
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

    /// The topics whose restore has stopped before their last record. Only the broker that runs restores knows them.
    pub fn interrupted_restores(&self) -> Vec<String> {
        let image = self.broker.metadata.image();
        if backup_broker(&image) != Some(self.broker.id) || self.backups.restoring.try_lock().is_err() {
            return vec![];
        }
        image.topics.iter().filter(|topic| topic.is_loading()).map(|topic| topic.name.clone()).collect()
    }

    /// Tells by a topic's name whether backups may have its records. In doubt they do.
    pub async fn holds_records(&self) -> impl Fn(&str) -> bool + use<> {
        let image = self.broker.metadata.image();
        let store = self.tiering.store().filter(|_| image.backups.stored().next().is_some());
        let has_backups = store.is_some();
        let mut latest = None;
        if let Some(store) = store {
            latest = timeout(READ_TIMEOUT, ClusterBackup::latest(store)).await.ok().and_then(|it| it.ok()?);
        }
        move |name| match (&latest, image.topics.by_name(name)) {
            (Some(backup), Some(topic)) => {
                backup.manifests().any(|(at, saved)| at.topic == topic.id && saved.manifest.end > 0)
            }
            _ => has_backups,
        }
    }

    /// `None` without an object store.
    pub fn backup_overview(&self) -> Option<BackupOverview> {
        let store = self.tiering.store()?;
        let (image, health) = (self.broker.metadata.image(), self.backups.health.lock().clone());
        let mut uncovered = BTreeSet::from_iter(health.uncovered_topics);
        uncovered.retain(|name| image.topics.by_name(name).is_some());
        let covers_all_topics = self.broker.backs_up_all_topics(&image);
        if covers_all_topics {
            // The next backup includes them, so the advice for topics that have opted out would be wrong.
            uncovered.clear();
        }
        for topic in image.topics.iter().filter(|topic| !is_coordinator_topic(&topic.name)) {
            if !has_new_records(
                &configs::overrides(&image, &ConfigResource::topic(&topic.name)),
                covers_all_topics,
            ) {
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
            covers_all_topics,
            is_versioned: store.is_versioned(),
        })
    }
}
