//! Snapshots of an image: the shortest list of changes that leads to it.

use super::{
    BrokerRegistration, MetadataImage, MetadataPosition, PartitionImage, RestorableTopic, TopicImage,
};
use crate::change::*;
use std::io::{self, Write};

/// Version of the snapshot's header. Each change after it has a version of its own.
const VERSION: u8 = 1;
const HEAD_BYTES: usize = 25;

/// An unreadable snapshot.
#[derive(Debug, thiserror::Error)]
pub enum ImageSnapshotError {
    #[error("metadata snapshot: {0}")]
    Change(#[from] DecodeError),
    #[error("metadata snapshot: {0}")]
    Inconsistent(#[from] super::Inconsistent),
    #[error("metadata snapshot has version {0:?}, but this release reads version 1")]
    Version(Option<u8>),
}

impl MetadataImage {
    /// Writes the format that [`MetadataImage::read_snapshot`] reads.
    ///
    /// ```text
    ///  version u8 | applied index u64 | applied term u64 | last entry u64 | changes …
    /// ```
    pub fn write_snapshot(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut head = vec![VERSION];
        for number in [self.applied.index, self.applied.term, self.last_entry] {
            head.extend(number.to_be_bytes());
        }
        out.write_all(&head)?;
        let mut part = Vec::new();
        for change in self.to_changes() {
            part.clear();
            change.encode(&mut part);
            out.write_all(&part)?;
        }
        Ok(())
    }

    pub fn read_snapshot(bytes: &[u8]) -> Result<MetadataImage, ImageSnapshotError> {
        let version = bytes.first().copied();
        let (Some(VERSION), Some((head, mut changes))) = (version, bytes.split_at_checked(HEAD_BYTES)) else {
            return Err(ImageSnapshotError::Version(version));
        };
        let mut numbers = head[1..]
            .as_chunks::<8>()
            .0
            .iter()
            .map(|bytes| bytes.iter().fold(0, |n, b| n << 8 | u64::from(*b)));
        let mut number = || numbers.next().unwrap_or_default();
        let applied = MetadataPosition { index: number(), term: number() };
        let mut image = MetadataImage { applied, last_entry: number(), ..MetadataImage::default() };
        while !changes.is_empty() {
            image.apply_all(&[Change::decode(&mut changes)?])?;
        }
        Ok(image)
    }

    /// The changes from an empty image to this one.
    pub(crate) fn to_changes(&self) -> impl Iterator<Item = Change> + '_ {
        let brokers =
            self.brokers.iter().map(|broker| Change::BrokerRegistered(BrokerRegistration::clone(broker)));
        let brokers = brokers.chain(self.brokers.cordons().map(Change::DirectoriesCordoned));
        let brokers = brokers.chain(self.brokers.failed_links().map(Change::LinksFailed));
        let deleted = self
            .topics
            .deleted()
            .map(|(id, held_by)| Change::TopicDeleted(TopicDeleted { id, held_by: held_by.to_vec() }));
        // Topics that were deleted come first: others may have their names since.
        let topics = deleted.chain(self.restorable_changes()).chain(self.topic_changes());
        self.singles().chain(brokers).chain(topics).chain(self.config_changes()).chain(self.access_changes())
    }

    fn access_changes(&self) -> impl Iterator<Item = Change> + '_ {
        let acls =
            self.acls.iter().map(Change::AclAdded).chain(self.acls.activated().map(Change::AclActivated));
        let tokens = self.tokens.iter().cloned().map(Change::DelegationTokenSet);
        acls.chain(self.users.iter().map(Change::ScramUserSet)).chain(self.quota_changes()).chain(tokens)
    }

    fn quota_changes(&self) -> impl Iterator<Item = Change> + '_ {
        self.quotas.iter().flat_map(|(entity, quotas)| {
            quotas.iter().map(|(kind, rate)| {
                let entity = entity.clone();
                let kind = *kind;
                let rate = *rate;
                Change::ClientQuotaSet(ClientQuota { entity, kind, rate })
            })
        })
    }

    fn singles(&self) -> impl Iterator<Item = Change> + '_ {
        let cluster =
            self.cluster_id.clone().map(|cluster_id| Change::ClusterFormed(ClusterFormed { cluster_id }));
        let controller = self.controller.map(|node| Change::ControllerElected(ControllerElected { node }));
        let ids = Change::ProducerIdsAllocated(ProducerIdsAllocated { next: self.next_producer_id });
        let features = self.features.iter().map(|(name, level)| Change::feature_level(name, *level));
        let tokens = self.store_tokens.values().cloned().map(Change::StoreTokenSet);
        let lease = (self.store_lease != Default::default())
            .then(|| Change::StoreLeaseChanged(Box::new((*self.store_lease).clone())));
        let backups = (self.backups != Default::default())
            .then(|| Change::BackupsChanged(Box::new((*self.backups).clone())));
        let pauses =
            (!self.backup_pauses.0.is_empty()).then(|| Change::BackupsPaused((*self.backup_pauses).clone()));
        let restored =
            (self.restored != Default::default()).then(|| Change::RestoreNoted((*self.restored).clone()));
        let balancer =
            (self.balancer != Default::default()).then(|| Change::BalancerChanged((*self.balancer).clone()));
        let mirrors = self.mirrors.iter().map(|(name, definition)| {
            Change::MirrorSet(MirrorSet {
                name: name.clone(),
                definition: Some(Box::new((**definition).clone())),
            })
        });
        let memories = self.mirror_memories.iter().flat_map(|(name, memory)| {
            memory.facts().map(|fact| Change::MirrorMemorySet(MirrorMemorySet { name: name.clone(), fact }))
        });
        cluster
            .into_iter()
            .chain(controller)
            .chain([ids])
            .chain(features)
            .chain(tokens)
            .chain(lease)
            .chain(backups)
            .chain(pauses)
            .chain(restored)
            .chain(balancer)
            .chain(mirrors)
            .chain(memories)
            .chain(self.tables.values().map(|table| Change::TableSet((**table).clone())))
    }

    fn restorable_changes(&self) -> impl Iterator<Item = Change> + '_ {
        self.topics.restorable().flat_map(|deleted| {
            let RestorableTopic { topic, configs, deleted_at } = &**deleted;
            let resource = ConfigResource::topic(&topic.name);
            let configs = configs.iter().map(move |(key, value)| {
                let resource = resource.clone();
                Change::ConfigSet(ConfigSet { resource, key: key.clone(), value: value.clone() })
            });
            let begun = DeletionBegun { id: topic.id, at: *deleted_at };
            changes_of(topic)
                .chain(configs)
                .chain([Change::DeletionBegun(begun)])
                .chain(missed_commits(topic))
        })
    }

    fn topic_changes(&self) -> impl Iterator<Item = Change> + '_ {
        self.topics.ids().flat_map(|(_, topic)| changes_of(topic))
    }

    fn config_changes(&self) -> impl Iterator<Item = Change> + '_ {
        self.configs.iter().flat_map(|(resource, values)| {
            values.iter().map(|(key, value)| {
                let resource = resource.clone();
                let key = key.clone();
                let value = value.clone();
                Change::ConfigSet(ConfigSet { resource, key, value })
            })
        })
    }
}

/// The changes from no topic to this one, without its settings.
fn changes_of(topic: &TopicImage) -> impl Iterator<Item = Change> + '_ {
    let id = topic.id;
    let created = Change::TopicCreated(TopicCreated { id, name: topic.name.clone() });
    let partitions = topic.partitions().map(move |partition| {
        Change::PartitionChanged(PartitionChanged { topic: id, partition: PartitionImage::clone(partition) })
    });
    let leader_epochs = topic.all_restored_in();
    let restored = (!leader_epochs.is_empty()).then(|| {
        let begun = DeletionBegun { id, at: 0 };
        let restored = TopicRestored { id, leader_epochs: leader_epochs.to_vec() };
        [Change::DeletionBegun(begun)]
            .into_iter()
            .chain(missed_commits(topic))
            .chain([Change::TopicRestored(restored)])
    });
    let origin = topic.origin.as_deref().cloned().map(Change::TopicOriginSet);
    let load = topic.load.map(|load| Change::TopicLoadSet(crate::change::TopicLoadSet { topic: id, load }));
    let link = topic.mirror.as_deref().cloned();
    let link = link.is_some().then_some(Change::TopicMirrorSet(TopicMirrorSet { topic: id, link }));
    let election = topic
        .last_unclean_election()
        .map(|index| Change::UncleanElection(UncleanElection { topic: id, index }));
    std::iter::once(created)
        .chain(partitions)
        .chain(election)
        .chain(origin)
        .chain(load)
        .chain(link)
        .chain(restored.into_iter().flatten())
}

fn missed_commits(topic: &TopicImage) -> impl Iterator<Item = Change> + '_ {
    topic
        .missed_commits
        .iter()
        .map(|&producer_id| Change::CommitMissed(CommitMissed { topic: topic.id, producer_id }))
}
