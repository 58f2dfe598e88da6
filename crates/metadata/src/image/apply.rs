//! Applies entries of the log to an image. Nothing else changes one.

use super::{MetadataImage, MetadataPosition};
use crate::change::{Change, ConfigResource, DRAVE_VERSION, DeletionBegun, MetadataEntry, TopicRestored};
use std::sync::Arc;

/// An entry without effect: its decisions are based on another image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "decided in term {term} after entry {predecessor}, but found in term {found_term} after entry {found}"
)]
pub(crate) struct StaleEntry {
    pub term: u64,
    pub predecessor: u64,
    pub found_term: u64,
    pub found: u64,
}

/// A change that contradicts the image. The log or this release is faulty, so the node stops before the fault spreads.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("the metadata log is inconsistent at {0:?}")]
pub struct Inconsistent(pub Box<Change>);

impl MetadataImage {
    /// Applies the entry at the position `at`, completely or not at all. The result depends only on the log.
    pub(crate) fn apply_entry(
        &mut self,
        at: MetadataPosition,
        entry: &MetadataEntry,
    ) -> Result<Result<(), StaleEntry>, Inconsistent> {
        self.applied = at;
        if entry.term != at.term || entry.predecessor != self.last_entry {
            return Ok(Err(StaleEntry {
                term: entry.term,
                predecessor: entry.predecessor,
                found_term: at.term,
                found: self.last_entry,
            }));
        }
        self.apply_all(&entry.changes)?;
        self.last_entry = at.index;
        Ok(Ok(()))
    }

    /// Applies the changes in order.
    pub fn apply_all(&mut self, changes: &[Change]) -> Result<(), Inconsistent> {
        changes.iter().try_for_each(|change| {
            if self.apply(change) { Ok(()) } else { Err(Inconsistent(Box::new(change.clone()))) }
        })
    }

    /// False if the change refers to something that does not exist.
    fn apply(&mut self, change: &Change) -> bool {
        match change {
            Change::ClusterFormed(formed) => self.cluster_id = Some(formed.cluster_id.clone()),
            Change::ControllerElected(elected) => self.controller = Some(elected.node),
            Change::BrokerRegistered(broker) => self.brokers.put(broker.clone()),
            Change::BrokerFencingChanged(fencing) => return self.brokers.set_fencing(fencing),
            Change::BrokerUnregistered(gone) => return self.brokers.remove(gone.broker),
            Change::DirectoriesCordoned(cordoned) => self.brokers.cordon(cordoned),
            Change::LinksFailed(links) => self.brokers.set_failed_links(links),
            Change::TopicCreated(topic) => return self.topics.create(topic.id, &topic.name),
            Change::PartitionChanged(new) => {
                return self.topics.put_partition(new.topic, new.partition.clone());
            }
            Change::TopicDeleted(topic) => self.topics.delete(topic.id, topic.held_by.clone()),
            Change::DeletionConfirmed(gone) => self.topics.confirm_deletion(gone.id, gone.broker),
            Change::ConfigSet(set) => self.configs.set(set),
            Change::ConfigRemoved(removed) => self.configs.remove(removed),
            Change::ProducerIdsAllocated(allocated) => self.next_producer_id = allocated.next,
            Change::FeatureLevel(feature) => self.set_feature(&feature.name, feature.level),
            Change::AclAdded(acl) => self.acls.add(acl),
            Change::AclActivated(acl) => self.acls.activate(acl),
            Change::AclRemoved(acl) => self.acls.remove(acl),
            Change::ScramUserSet(user) => self.users.set(user),
            Change::ScramUserRemoved(user) => self.users.remove(user),
            Change::ClientQuotaSet(new) => {
                Arc::make_mut(&mut self.quotas).set(&new.entity, new.kind, new.rate);
            }
            Change::ClientQuotaRemoved(gone) => {
                Arc::make_mut(&mut self.quotas).remove(&gone.entity, gone.kind);
            }
            Change::DelegationTokenSet(token) => self.tokens.set(token),
            Change::DelegationTokenRemoved(gone) => self.tokens.remove(&gone.id),
            Change::DraveVersion(raised) => self.set_feature(DRAVE_VERSION, raised.level),
            Change::DeletionBegun(begun) => return self.begin_deletion(begun),
            Change::TopicRestored(restored) => return self.restore(restored),
            Change::StoreTokenSet(token) => self.store_tokens.insert_mut(token.broker, token.clone()),
            Change::TopicOriginSet(origin) => return self.topics.set_origin(origin),
            Change::TopicLoadSet(set) => return self.topics.set_load(set),
            Change::BackupsPaused(pauses) => self.backup_pauses = Arc::new(pauses.clone()),
            Change::RestoreNoted(restored) => self.restored = Arc::new(restored.clone()),
            Change::TableSet(table) => self.tables.insert_mut(table.id, Arc::new(table.clone())),
            Change::TableRemoved(removed) => return self.tables.remove_mut(&removed.id),
            Change::StoreLeaseChanged(lease) => self.store_lease = Arc::new((**lease).clone()),
            Change::BackupsChanged(catalog) => self.backups = Arc::new((**catalog).clone()),
            Change::BalancerChanged(state) => self.balancer = Arc::new(state.clone()),
            Change::MirrorSet(set) => self.set_mirror(set),
            Change::MirrorMemorySet(set) => return self.set_mirror_memory(set),
            Change::TopicMirrorSet(set) => return self.topics.set_mirror(set),
            Change::PartitionMirrorSet(set) => return self.topics.set_partition_mirror(set).is_some(),
            Change::UncleanElection(election) => return self.topics.set_unclean_election(election),
            Change::CommitMissed(missed) => {
                return self.topics.add_missed_commit(missed.topic, missed.producer_id);
            }
        }
        true
    }

    /// The settings go with the topic: another one may get its name.
    fn begin_deletion(&mut self, DeletionBegun { id, at }: &DeletionBegun) -> bool {
        let Some(topic) = self.topics.by_id(*id) else { return false };
        let configs = self.configs.take(&ConfigResource::topic(&topic.name));
        self.topics.begin_deletion(*id, configs, *at)
    }

    fn restore(&mut self, TopicRestored { id, leader_epochs }: &TopicRestored) -> bool {
        let Some(kept) = self.topics.restore(*id, leader_epochs) else { return false };
        self.configs.put(ConfigResource::topic(&kept.topic.name), kept.configs.clone());
        true
    }

    fn set_feature(&mut self, name: &str, level: i16) {
        match level {
            0 => _ = self.features.remove_mut(name),
            _ => self.features.insert_mut(name.to_owned(), level),
        }
    }
}
