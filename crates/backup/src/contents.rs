//! The stored form of a backup. Times are in milliseconds since the epoch.
//!
//! Format 1 is a [`ClusterBackup`], whose fields are final. In format 2, a [`BackupExtension`] follows it,
//! and since 0.8.0 a [`BackupInstant`]. Only clusters below `drave.version` 7 wrote format 1.

use super::abridged;
use super::access::SavedAccess;
use bytes::Bytes;
use common::backup_catalog::{BackupErasure, BackupRecord};
use common::problems::coverage_note;
use common::types::{LeaderEpoch, LoadedShareState, Offset, SharePartitionKey, TopicPartition, Uuid};
use config::{
    BACKUP_ALL_TOPICS, BrokerConfig, Layers, Overrides, Scope, is_backed_up, is_coordinator_topic,
    is_sensitive, is_tiered, is_uploaded, keys,
};
use coordinator::group::backup::SavedOffset;
use host::configs;
use metadata::MetadataImage;
use metadata::change::{AclBinding, ClientQuota, DRAVE_VERSION, ScramUser};
use metadata::image::{ConfigResource, ResourceKind, TopicImage};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use storage::kafka_uuid;
use tiered::{
    KeptManifest, LogCut, ManifestRef, PartitionHead, RemoteStore, RestoreExtent, RestorePoint, StoredFields,
    TierError, VersionedObject,
};
use transport::wire::backup::{BackupDetails, BackupSummary};

pub(super) const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
const INTERVAL: &str = "drave.backup.interval.ms";
/// The stored [`BackupInstant::split_risk`] of a backup whose other topics have their instant.
pub(super) const MIRRORED: &str = "it has mirrored topics, whose source's commits cannot be held back";
/// The warning for format 1.
pub(super) const UNKNOWN_START: &str = "backed-up records may have been deleted since; a backup from below \
                                        drave.version 7 does not know where its partitions began";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ClusterBackup {
    /// The start of the backup. All its parts are at least that recent, apart from the gaps.
    pub time: i64,
    pub cluster_id: String,
    pub topics: BTreeMap<Uuid, TopicBackup>,
    /// The settings of the cluster, of groups and of client metrics.
    pub configs: Vec<(ConfigResource, Overrides)>,
    pub acls: Vec<AclBinding>,
    pub quotas: Vec<ClientQuota>,
    /// Encrypted [`SavedCredentials`]. `None` without a key.
    pub credentials: Option<Vec<u8>>,
    pub credential_names: Vec<String>,
    /// Metadata that is valid only in the original cluster, and topics that were deleted during the backup.
    pub omitted: Vec<String>,
    /// By partition of `__consumer_offsets`.
    pub offsets: Vec<Vec<(String, Vec<SavedOffset>)>>,
    /// By partition of `__share_group_state`.
    pub share_states: Vec<Vec<(SharePartitionKey, LoadedShareState)>>,
    /// The parts that are as old as in an earlier backup, with the reasons.
    pub gaps: Vec<String>,
    /// `None` in format 1.
    #[serde(skip)]
    pub extension: Option<BackupExtension>,
    /// `None` if a release before 0.8.0 has taken it, or in format 1.
    #[serde(skip)]
    pub instant: Option<BackupInstant>,
    /// From the name of its object.
    #[serde(skip)]
    pub number: u64,
}

/// Its settings are those of the broker that took the backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct BackupExtension {
    /// The ACLs that needed activation, and had it.
    pub activated_acls: Vec<AclBinding>,
    /// The effective values of the broker settings that topics and groups inherit, [`BACKUP_ALL_TOPICS`], and since
    /// 0.9.0 the level of `drave.version` and the interval of backups.
    pub defaults: Overrides,
    pub access: SavedAccess,
    pub record: BackupRecord,
    /// Lacks the partitions that the backup does not cover, or that no backup has reached yet.
    pub manifests: BTreeMap<TopicPartition, SavedManifest>,
    /// The size of the records that only backups kept at that time.
    pub backup_only_bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct BackupInstant {
    /// The ends of the logs at an instant at which no commit was under way. Empty without the proof of that.
    pub cuts: BTreeMap<TopicPartition, LogCut>,
    /// The reason why a restore may have only a part of a transaction.
    pub split_risk: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SavedManifest {
    pub manifest: ManifestRef,
    /// The number of this backup, or of an earlier one if the partition was unavailable.
    pub pinned_for: u64,
}

impl VersionedObject for ClusterBackup {
    fn to_stored(&self) -> Bytes {
        match (&self.extension, &self.instant) {
            (None, _) => StoredFields::encode(1, self),
            (Some(extension), None) => StoredFields::encode(2, &(self, extension)),
            (Some(extension), Some(instant)) => StoredFields::encode(2, &(self, extension, instant)),
        }
    }

    fn from_stored(mut fields: StoredFields<'_>) -> Option<ClusterBackup> {
        let base = fields.take()?;
        match fields.version {
            1 => Some(base),
            2 => Some(ClusterBackup { extension: Some(fields.take()?), instant: fields.take(), ..base }),
            _ => None,
        }
    }
}

impl BackupExtension {
    pub fn of(config: &BrokerConfig, image: &MetadataImage, all_topics: bool) -> BackupExtension {
        let [all, own] = [ConfigResource::all_brokers(), ConfigResource::broker(config.node_id)]
            .map(|resource| configs::overrides(image, &resource));
        let mut defaults = saved_defaults(&config.layers_with(&all, &own));
        defaults.extend(all_topics.then(|| (BACKUP_ALL_TOPICS.to_owned(), "true".to_owned())));
        defaults.insert(DRAVE_VERSION.to_owned(), image.drave_version().to_string());
        defaults.insert(INTERVAL.to_owned(), config.remote_storage.backup_interval.as_millis().to_string());
        BackupExtension {
            activated_acls: image.acls.activated().collect(),
            defaults,
            access: SavedAccess::of(config),
            ..BackupExtension::default()
        }
    }
}

/// Whether each backup has the latest records of a topic with these settings. A tiered one may suspend its uploads.
pub(super) fn has_new_records(own: &Overrides, all_topics: bool) -> bool {
    is_backed_up(own, all_topics) && (is_uploaded(own) || !is_tiered(own))
}

pub(super) fn saved_defaults(layers: &Layers) -> Overrides {
    let inherited = keys::of(Scope::Topic).chain(keys::of(Scope::Group)).filter_map(|key| key.broker);
    let names = inherited.chain([OFFSETS_RETENTION]);
    names.filter_map(|name| Some((name.to_owned(), layers.family_value(name)?.to_string()))).collect()
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct TopicBackup {
    pub name: String,
    pub replicas: i16,
    pub configs: Overrides,
    /// The highest one among its partitions.
    pub leader_epoch: LeaderEpoch,
    pub partitions: Vec<PartitionBackup>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct PartitionBackup {
    /// The store has all records that were acknowledged before this time.
    pub complete_until: Option<i64>,
    /// Their end offset.
    pub end: i64,
    /// For schedule topics and queues in format 1. A later head may lack records whose copies are not uploaded.
    pub head: Option<PartitionHead>,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct SavedCredentials {
    pub users: Vec<ScramUser>,
    /// Cluster-wide settings.
    pub passwords: Overrides,
}

impl ClusterBackup {
    pub async fn load(store: &RemoteStore, number: u64) -> Result<ClusterBackup, TierError> {
        Ok(ClusterBackup { number, ..store.load_backup::<ClusterBackup>(number).await? })
    }

    pub async fn latest(store: &RemoteStore) -> Result<Option<ClusterBackup>, TierError> {
        let Some(number) = store.backup_numbers().await?.pop() else { return Ok(None) };
        ClusterBackup::load(store, number).await.map(Some)
    }

    pub fn record(&self) -> BackupRecord {
        match &self.extension {
            Some(extension) => extension.record.clone(),
            None => {
                BackupRecord { time: self.time, is_complete: self.gaps.is_empty(), ..BackupRecord::default() }
            }
        }
    }

    pub fn covers_all_topics(&self) -> bool {
        self.extension.as_ref().is_some_and(|extension| extension.defaults.contains_key(BACKUP_ALL_TOPICS))
    }

    /// Whether the backup is meant to have the records of one of its topics.
    pub fn covers(&self, topic: &TopicBackup) -> bool {
        is_backed_up(&topic.configs, self.covers_all_topics())
    }

    /// Whether it lacks no record of the topic that it is meant to have, or of any topic.
    pub(crate) fn is_complete_for(&self, name: Option<&str>) -> bool {
        let is_current =
            |topic: &TopicBackup| topic.partitions.iter().all(|it| it.complete_until == Some(self.time));
        self.gaps.is_empty()
            || self.topics.values().any(|topic| Some(topic.name.as_str()) == name && is_current(topic))
    }

    pub fn manifest(&self, at: TopicPartition) -> Option<SavedManifest> {
        self.extension.as_ref()?.manifests.get(&at).copied()
    }

    pub fn cut(&self, at: TopicPartition) -> Option<&LogCut> {
        self.instant.as_ref()?.cuts.get(&at)
    }

    /// `None` also for the backups of earlier releases, whose restores warn by the records that they find.
    pub(crate) fn split_warning(&self) -> Option<String> {
        let why = self.instant.as_ref()?.split_risk.as_ref()?;
        Some(format!("backup {} may split transactions, because {why}", self.number))
    }

    /// Whether it is known to split no transaction, apart from those in mirrored topics.
    pub(crate) fn has_instant(&self) -> bool {
        self.instant.as_ref().is_some_and(|it| it.split_risk.as_ref().is_none_or(|risk| risk == MIRRORED))
    }

    /// Whether a plain restore can take it without a look at its records.
    pub(crate) fn is_whole(&self) -> bool {
        self.gaps.is_empty() && self.has_instant()
    }

    /// The interval of backups in its cluster. `None` before 0.9.0.
    pub(crate) fn interval(&self) -> Option<Duration> {
        self.extension.as_ref()?.defaults.get(INTERVAL)?.parse().ok().map(Duration::from_millis)
    }

    pub fn manifests(&self) -> impl Iterator<Item = (TopicPartition, SavedManifest)> {
        self.extension.iter().flat_map(|extension| &extension.manifests).map(|(at, saved)| (*at, *saved))
    }

    /// `at` must be a partition of this backup.
    pub fn restore_point(
        &self,
        at: TopicPartition,
        erasures: &[BackupErasure],
        extent: RestoreExtent,
    ) -> RestorePoint {
        let (partition, saved) =
            (&self.topics[&at.topic].partitions[at.partition as usize], self.manifest(at));
        let number = saved.map_or(self.number, |saved| saved.pinned_for);
        // Format 1 does not know the end of a partition whose uploads were suspended.
        let lacks_end = self.extension.is_none() && partition.complete_until.is_none();
        RestorePoint {
            manifest: saved.map(|saved| saved.manifest),
            head: partition.head.clone(),
            end: saved.map_or(partition.end, |saved| saved.manifest.end),
            is_pinned: self.record().is_pinned,
            erased_end: BackupErasure::end(erasures.iter().copied(), at.topic, number),
            extent: if lacks_end { RestoreExtent::Live } else { extent },
        }
    }

    /// Omits the topics that are wholly erased. `erased_end` is like [`BackupErasure::end`].
    pub(crate) fn kept_manifests(&self, erased_end: impl Fn(Uuid, u64) -> Offset) -> Vec<KeptManifest> {
        let kept = self.manifests().map(|(at, SavedManifest { manifest, pinned_for })| KeptManifest {
            at,
            manifest,
            from: erased_end(at.topic, pinned_for),
        });
        kept.filter(|kept| kept.from < Offset::MAX).collect()
    }

    pub fn erased_topics(&self, erasures: &[BackupErasure]) -> Vec<String> {
        let erased = self.manifests().filter(|(at, saved)| {
            BackupErasure::end(erasures.iter().copied(), at.topic, saved.pinned_for) > saved.manifest.start
        });
        let names = erased.filter_map(|(at, _)| Some(self.topics.get(&at.topic)?.name.clone()));
        BTreeSet::from_iter(names).into_iter().collect()
    }

    /// The partitions are as in the `previous` backup. `all_topics` is like [`ClusterBackup::covers_all_topics`].
    pub(crate) fn add_metadata(
        &mut self,
        image: &MetadataImage,
        store: &RemoteStore,
        previous: &ClusterBackup,
        all_topics: bool,
    ) {
        self.cluster_id = image.cluster_id.clone().unwrap_or_default();
        for topic in image.topics.iter().filter(|topic| !is_coordinator_topic(&topic.name)) {
            if topic.is_loading() {
                self.omitted.push(format!("topic {}, which was being restored", topic.name));
            } else {
                self.topics.insert(
                    topic.id,
                    TopicBackup::of(topic, image, previous.topics.get(&topic.id), all_topics),
                );
            }
        }
        let mut credentials =
            SavedCredentials { users: image.users.iter().collect(), passwords: Overrides::new() };
        for (resource, values) in image.configs.iter() {
            let mut values = Overrides::clone(values);
            match resource.kind {
                ResourceKind::Topic => {}
                ResourceKind::Broker if resource.name.is_empty() => {
                    credentials.passwords = values.extract_if(.., |key, _| is_sensitive(key)).collect();
                    self.configs.push((resource.clone(), values));
                }
                ResourceKind::Broker => {
                    self.omitted.extend(values.keys().map(|key| format!("{key} of node {}", resource.name)))
                }
                ResourceKind::Group | ResourceKind::ClientMetrics => {
                    self.configs.push((resource.clone(), values))
                }
            }
        }
        self.omitted.extend(image.tokens.iter().next().map(|_| "delegation tokens".into()));
        self.acls = image.acls.iter().collect();
        for (entity, rates) in image.quotas.iter() {
            self.quotas.extend(rates.iter().map(|(&kind, &rate)| ClientQuota {
                entity: entity.clone(),
                kind,
                rate,
            }));
        }
        let users = image.users.names().map(|name| format!("user {name}"));
        self.credential_names = users.chain(credentials.passwords.keys().cloned()).collect();
        self.credentials = store.encrypt(&credentials).filter(|_| !self.credential_names.is_empty());
    }

    pub(crate) fn configs_of(&self, resource: &ConfigResource) -> Overrides {
        self.configs
            .iter()
            .find(|(saved, _)| saved == resource)
            .map(|(_, values)| values.clone())
            .unwrap_or_default()
    }

    pub fn summary(&self, store_id: Uuid, image: &MetadataImage) -> BackupSummary {
        let consumers = self.offsets.iter().flatten().map(|(group, _)| group);
        let groups: BTreeSet<_> =
            consumers.chain(self.share_states.iter().flatten().map(|(key, _)| &key.group)).collect();
        let (is_own, extension) = (image.store_id() == Some(store_id), self.extension.as_ref());
        let known = image.backups.backups.get(&self.number).filter(|_| is_own);
        let record = known.map_or_else(|| self.record(), |(_, record)| record.clone());
        let details = BackupDetails {
            number: self.number,
            is_pinned: record.is_pinned,
            has_instant: self.instant.as_ref().map(|_| self.has_instant()),
            bytes: extension.map(|_| self.manifests().map(|(_, saved)| saved.manifest.bytes).sum()),
            backup_only_bytes: extension.map(|extension| extension.backup_only_bytes),
            verified_at: record.verified_at,
            uncovered_topics: self.uncovered_topics(),
            covers_all_topics: self.covers_all_topics(),
            ..BackupDetails::default()
        };
        BackupSummary {
            store_id: kafka_uuid::encode(store_id),
            cluster_id: self.cluster_id.clone(),
            is_own,
            time: self.time,
            topics: self.topics.len(),
            groups: groups.len(),
            is_complete: self.gaps.is_empty(),
            details,
        }
    }

    pub fn uncovered_topics(&self) -> Vec<String> {
        let excluded =
            self.topics.values().filter(|topic| !has_new_records(&topic.configs, self.covers_all_topics()));
        let mut names: Vec<_> = excluded.map(|topic| topic.name.clone()).collect();
        names.sort();
        names
    }

    /// The data that the cluster's settings keep out of its backups.
    pub(crate) fn exclusions(&self) -> Vec<String> {
        let records = coverage_note(&self.uncovered_topics(), self.covers_all_topics());
        let credentials = (self.credentials.is_none() && !self.credential_names.is_empty()).then(|| {
            format!(
                "backups lack the credentials of {}: set drave.backup.encryption.key",
                abridged(&self.credential_names)
            )
        });
        records.into_iter().chain(credentials).collect()
    }
}

impl TopicBackup {
    fn of(
        topic: &TopicImage,
        image: &MetadataImage,
        previous: Option<&TopicBackup>,
        all_topics: bool,
    ) -> TopicBackup {
        let mut configs = configs::overrides(image, &ConfigResource::topic(&topic.name));
        // They name the brokers of a reassignment.
        configs.retain(|key, _| !key.ends_with(".throttled.replicas"));
        let mut partitions = previous
            .filter(|_| is_backed_up(&configs, all_topics))
            .map_or(vec![], |topic| topic.partitions.clone());
        partitions.resize(topic.partitions().len(), PartitionBackup::default());
        TopicBackup {
            name: topic.name.clone(),
            replicas: topic.partition(0).map_or(1, |first| first.settled_replicas().count() as i16),
            leader_epoch: topic
                .partitions()
                .map(|partition| partition.leader_epoch)
                .max()
                .unwrap_or_default(),
            configs,
            partitions,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_are_read_and_a_later_one_is_refused() {
        let read = |bytes: Bytes| StoredFields::of(&bytes).and_then(ClusterBackup::from_stored);
        let (extension, instant) = (Some(BackupExtension::default()), Some(BackupInstant::default()));
        for (version, extension, instant) in
            [(1, None, None), (2, extension.clone(), None), (2, extension, instant)]
        {
            let backup = ClusterBackup { time: 7, extension, instant, ..ClusterBackup::default() };
            let earlier = StoredFields::of(&backup.to_stored()).and_then(|it| it.decode::<ClusterBackup>());
            assert_eq!(earlier.map(|it| it.time), Some(7));
            assert_eq!(backup.to_stored()[0], version);
            assert_eq!(read(StoredFields::encode(3, &backup)), None);
            assert_eq!(read(backup.to_stored()), Some(backup));
        }
    }
}
