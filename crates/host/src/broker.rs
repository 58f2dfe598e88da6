//! This broker, and the brokers that work for the whole cluster.

use crate::configs;
use common::backup_catalog::BackupRetention;
use common::seam::Clock;
use common::types::BrokerId;
use config::{BACKUP_RETENTION, BrokerConfig, Value};
use metadata::image::ConfigResource;
use metadata::{Metadata, MetadataImage};
use replication::partition::replica::{BackupCopy, Replica, TierUsage};
use replication::partition::table::PartitionTable;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const DAY: Duration = Duration::from_hours(24);
/// Of a cluster that backs up all topics.
pub const DEFAULT_BACKUP_RETENTION: BackupRetention =
    BackupRetention { hourly: DAY, daily: Duration::from_hours(7 * 24) };

/// The parts of this broker on which all services build.
#[derive(Clone)]
pub struct LocalBroker {
    pub id: BrokerId,
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metadata: Metadata,
    pub replicas: Arc<PartitionTable>,
}

impl LocalBroker {
    pub fn backs_up_all_topics(&self, image: &MetadataImage) -> bool {
        configs::effective(&self.config, image).remote_storage.stores_all_topics()
    }

    /// `None` in a cluster from below `drave.version` 7 until its operator sets one, or includes all topics. Backups
    /// then keep no deleted records.
    pub fn backup_retention(&self) -> Option<BackupRetention> {
        let image = self.metadata.image();
        let config = configs::effective(&self.config, &image);
        let [all, own] = [ConfigResource::all_brokers(), ConfigResource::broker(self.id)]
            .map(|resource| configs::overrides(&image, &resource));
        let is_unlimited =
            self.config.layers_with(&all, &own).own_value(BACKUP_RETENTION) == Some(Value::Number(-1));
        match config.remote_storage.backup_retention.or(is_unlimited.then_some(Duration::MAX)) {
            Some(configured) => Some(BackupRetention::uniform(configured)),
            None if config.remote_storage.stores_all_topics() => Some(DEFAULT_BACKUP_RETENTION),
            None => image.backups.pins_by_default.then_some(BackupRetention::uniform(DAY)),
        }
    }

    /// The replicas whose topics use the object store, or have used it.
    pub fn tiered_replicas(&self) -> Vec<Arc<Replica>> {
        self.tiered_among(self.replicas.all())
    }

    pub fn tiered_among(&self, mut replicas: Vec<Arc<Replica>>) -> Vec<Arc<Replica>> {
        let catalog = self.metadata.image().backups.clone();
        replicas.retain(|replica| {
            replica.tiering().backup_copy() != BackupCopy::Discarded
                || catalog.formerly_tiered.contains(&replica.id().topic)
        });
        replicas
    }

    /// The sums over the partitions that this broker leads, by topic.
    pub fn tier_usage(&self) -> BTreeMap<Arc<str>, TierUsage> {
        let mut topics = BTreeMap::<_, TierUsage>::new();
        let is_tiered =
            |it: &Replica| it.tiering().is_tiered() || it.tiering().backup_copy() == BackupCopy::Kept;
        let replicas = self.tiered_replicas();
        for replica in replicas.iter().filter(|it| it.published_offsets().leads && is_tiered(it)) {
            let (sum, usage) =
                (topics.entry(replica.topic().clone()).or_default(), replica.tiering().usage());
            sum.remote_bytes += usage.remote_bytes;
            sum.lag_bytes += usage.lag_bytes;
            sum.lag_segments += usage.lag_segments;
        }
        topics
    }
}

/// The broker that works for the whole cluster. For a moment, two may believe that they are it.
pub fn lowest_broker(image: &MetadataImage) -> Option<BrokerId> {
    image.brokers.alive().map(|broker| broker.id).min()
}

/// The broker that takes the backups and cleans up the store. For a moment, two may believe that they are it.
pub fn backup_broker(image: &MetadataImage) -> Option<BrokerId> {
    let mut with_access = image.store_lease.with_access.iter().copied();
    with_access.find(|id| image.brokers.is_alive(*id)).or_else(|| lowest_broker(image))
}
