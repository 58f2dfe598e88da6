//! The metadata image: the immutable state at one index of the metadata log.
//!
//! Images share their unchanged parts, so that a clone costs a few reference counts, and a change costs one path of a
//! tree. There are no locks: readers hold an `Arc<MetadataImage>` during one decision, and reconcilers ask an
//! image what has changed since an earlier one.

mod acls;
mod apply;
mod brokers;
mod changed_keys;
mod configs;
mod diff;
mod snapshot;
mod tokens;
mod topics;
mod users;

pub use acls::{ANY_PRINCIPAL, AclRequester, AclVerdict, AclsImage};
pub use apply::Inconsistent;
pub use brokers::Brokers;
pub use configs::ConfigsImage;
pub use diff::TopicsDelta;
pub use tokens::TokensImage;
pub use topics::{RestorableTopic, TopicImage, TopicsImage};
pub use users::UsersImage;

pub use super::change::{
    BrokerEndpoint, BrokerRegistration, ConfigResource, PartitionImage, ReplicaPlacement, ResourceKind,
    SupportedFeature,
};

use super::change::{
    BackupPauses, BalancerState, DRAVE_VERSION, MirrorDefinition, MirrorMemory, MirrorMemorySet, MirrorSet,
    RestoredMetadata, StoreToken, TableDefinition,
};
use common::backup_catalog::{BackupCatalog, RunningBackup};
use common::quota::QuotaRules;
use common::store_lease::StoreLease;
use common::types::{BrokerId, TopicPartition, Uuid};
use config::{Overrides, ShareDefaults, ShareGroupDefaults, ShareGroupSettings};
use rpds::RedBlackTreeMapSync;
use std::sync::Arc;

/// The metadata at one position of the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataImage {
    /// The newest position of the log, whether or not its entry had an effect.
    pub applied: MetadataPosition,
    /// Index of the last entry that had an effect. The next one must name it as its predecessor.
    pub last_entry: u64,
    /// `None` until the cluster is formed.
    pub cluster_id: Option<String>,
    /// The active controller, since the first entry of its term.
    pub controller: Option<BrokerId>,
    pub brokers: Brokers,
    pub topics: TopicsImage,
    pub configs: ConfigsImage,
    /// The first free producer id.
    pub next_producer_id: i64,
    /// Finalised feature levels, by name.
    pub features: RedBlackTreeMapSync<String, i16>,
    pub acls: AclsImage,
    pub users: UsersImage,
    /// Shared, so that an unchanged table is recognised at once.
    pub quotas: Arc<QuotaRules>,
    pub tokens: TokensImage,
    pub store_tokens: RedBlackTreeMapSync<BrokerId, StoreToken>,
    pub store_lease: Arc<StoreLease>,
    pub backups: Arc<BackupCatalog>,
    pub backup_pauses: Arc<BackupPauses>,
    pub restored: Arc<RestoredMetadata>,
    pub balancer: Arc<BalancerState>,
    pub mirrors: RedBlackTreeMapSync<String, Arc<MirrorDefinition>>,
    /// An empty memory is absent.
    pub mirror_memories: RedBlackTreeMapSync<String, MirrorMemory>,
    /// By their own ids.
    pub tables: RedBlackTreeMapSync<Uuid, Arc<TableDefinition>>,
}

impl MetadataImage {
    fn set_mirror(&mut self, MirrorSet { name, definition }: &MirrorSet) {
        let Some(mut definition) = definition.clone() else {
            self.mirrors.remove_mut(name);
            self.mirror_memories.remove_mut(name);
            return;
        };
        if let Some(present) = self.mirrors.get(name).filter(|_| definition.source.0.is_empty()) {
            definition.source = present.source.clone();
        }
        self.mirrors.insert_mut(name.clone(), definition.into());
    }

    /// False if the mirror does not exist.
    fn set_mirror_memory(&mut self, MirrorMemorySet { name, fact }: &MirrorMemorySet) -> bool {
        let mut memory = self.mirror_memory(name).cloned().unwrap_or_default();
        memory.set(fact.clone());
        if memory == MirrorMemory::default() {
            self.mirror_memories.remove_mut(name);
        } else {
            self.mirror_memories.insert_mut(name.clone(), memory);
        }
        self.mirrors.contains_key(name)
    }

    /// `None` until the mirror has remembered something.
    pub fn mirror_memory(&self, name: &str) -> Option<&MirrorMemory> {
        self.mirror_memories.get(name)
    }

    /// The finalised level of `drave.version`. It decides which changes the controller may write, and which commands it
    /// can be sent.
    pub fn drave_version(&self) -> i16 {
        self.feature_level(DRAVE_VERSION)
    }

    /// True only if no SCRAM user or delegation token has changed since the image `older`.
    pub fn has_credentials_of(&self, older: &MetadataImage) -> bool {
        self.users.0.ptr_eq(&older.users.0) && self.tokens.0.ptr_eq(&older.tokens.0)
    }

    /// The behaviour of share groups without settings.
    pub fn share_defaults(&self) -> ShareDefaults {
        crate::features::share_defaults(self.drave_version())
    }

    /// The settings of a share group.
    pub fn share_group(&self, group: &str, defaults: &ShareGroupDefaults) -> ShareGroupSettings {
        defaults.of(self.configs.of(&ConfigResource::group(group)).map(|own| &**own), self.share_defaults())
    }

    /// The finalised level of a feature, or 0.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or_default()
    }

    /// The name of the cluster's directory in the object store. `None` until a broker with a store has started.
    pub fn store_id(&self) -> Option<Uuid> {
        self.store_tokens.values().next().map(|token| token.store_id)
    }

    /// `None` after a takeover, until the backups of the other cluster are adopted.
    pub fn known_backups(&self) -> Option<Arc<BackupCatalog>> {
        (self.backups.takeover == self.store_lease.takeovers.last().copied()).then(|| self.backups.clone())
    }

    /// The backup that a live broker other than `broker` is taking.
    pub fn backup_beside(&self, broker: BrokerId) -> Option<RunningBackup> {
        self.backups
            .running
            .filter(|running| running.broker != broker && self.brokers.is_alive(running.broker))
    }

    /// The partitions of the topics whose own settings are `wanted`.
    pub fn partitions_with(
        &self,
        wanted: impl Fn(&Overrides) -> bool,
    ) -> impl Iterator<Item = TopicPartition> {
        let is_wanted = move |(resource, own): &(&ConfigResource, &Arc<Overrides>)| {
            resource.kind == ResourceKind::Topic && wanted(own)
        };
        let resources = self.configs.iter().filter(is_wanted);
        let topics = resources.filter_map(move |(resource, _)| self.topics.by_name(&resource.name));
        topics.flat_map(|topic| topic.partition_ids())
    }

    /// The topics whose records are added to a table.
    pub fn table_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.configs.with_table().filter_map(|name| self.topics.by_name(name))
    }

    /// The table of a topic, unless it is dropped.
    pub(crate) fn table_of(&self, topic: Uuid) -> Option<&Arc<TableDefinition>> {
        self.tables.values().find(|table| table.topic == topic && !table.is_dropped)
    }

    /// The topics with `drave.queue.groups`, each with its own settings.
    pub fn queues(&self) -> impl Iterator<Item = (&Arc<TopicImage>, &Overrides)> {
        self.configs.queues().filter_map(|(name, own)| Some((self.topics.by_name(name)?, own)))
    }
}

/// A position in the metadata log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataPosition {
    pub index: u64,
    pub term: u64,
}
