//! The registered brokers.

use crate::change::{BrokerFencingChanged, BrokerRegistration, DirectoriesCordoned, LinksFailed};
use common::types::{BrokerId, Uuid};
use rpds::RedBlackTreeMapSync;
use std::sync::Arc;

/// All registered brokers, by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Brokers {
    registered: RedBlackTreeMapSync<BrokerId, Arc<BrokerRegistration>>,
    /// No list is empty. A list survives the next registration, so that a restart opens no directory for a moment.
    cordoned: RedBlackTreeMapSync<BrokerId, Vec<Uuid>>,
    /// By the broker that has reported them. These lists are like those of `cordoned`: a restart repairs no link.
    unreachable: RedBlackTreeMapSync<BrokerId, Vec<BrokerId>>,
}

impl Brokers {
    pub fn get(&self, id: BrokerId) -> Option<&Arc<BrokerRegistration>> {
        self.registered.get(&id)
    }

    /// Every registered broker, by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.registered.values()
    }

    /// The unfenced brokers, by ascending id.
    pub fn alive(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.iter().filter(|broker| !broker.fenced)
    }

    /// The brokers that have yet to show their logs since the quorum resumed from outdated metadata.
    pub fn awaited(&self) -> impl Iterator<Item = BrokerId> {
        self.iter().filter(|broker| broker.is_revoked()).map(|broker| broker.id)
    }

    pub fn is_alive(&self, id: BrokerId) -> bool {
        self.get(id).is_some_and(|broker| !broker.fenced)
    }

    /// Whether the broker is registered, and may lead partitions and get new replicas.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.get(id).is_some_and(|broker| broker.is_active())
    }

    /// The log directories of the broker that receive no new replicas.
    pub fn cordoned_dirs(&self, id: BrokerId) -> &[Uuid] {
        self.cordoned.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Whether all usable log directories of the broker are cordoned.
    pub fn is_cordoned(&self, id: BrokerId) -> bool {
        let Some((broker, cordoned)) = self.get(id).zip(self.cordoned.get(&id)) else { return false };
        broker.directories.iter().all(|directory| cordoned.contains(directory))
    }

    pub(super) fn cordons(&self) -> impl Iterator<Item = DirectoriesCordoned> {
        self.cordoned.iter().map(|(id, all)| DirectoriesCordoned { broker: *id, directories: all.clone() })
    }

    pub(super) fn cordon(&mut self, DirectoriesCordoned { broker, directories }: &DirectoriesCordoned) {
        set_list(&mut self.cordoned, *broker, directories);
    }

    /// The brokers that this one reports as unreachable.
    pub fn unreachable_from(&self, id: BrokerId) -> &[BrokerId] {
        self.unreachable.get(&id).map_or(&[], Vec::as_slice)
    }

    pub(super) fn failed_links(&self) -> impl Iterator<Item = LinksFailed> {
        self.unreachable.iter().map(|(id, all)| LinksFailed { broker: *id, unreachable: all.clone() })
    }

    pub(super) fn set_failed_links(&mut self, LinksFailed { broker, unreachable }: &LinksFailed) {
        set_list(&mut self.unreachable, *broker, unreachable);
    }

    pub(super) fn put(&mut self, broker: BrokerRegistration) {
        self.registered.insert_mut(broker.id, Arc::new(broker));
    }

    /// False if the broker is not registered.
    pub(super) fn set_fencing(&mut self, change: &BrokerFencingChanged) -> bool {
        let Some(broker) = self.registered.get_mut(&change.broker).map(Arc::make_mut) else { return false };
        broker.fenced = change.fenced;
        broker.shutting_down = change.shutting_down;
        true
    }

    pub(super) fn remove(&mut self, id: BrokerId) -> bool {
        self.cordoned.remove_mut(&id);
        self.unreachable.remove_mut(&id);
        self.registered.remove_mut(&id)
    }
}

fn set_list<T: Clone>(lists: &mut RedBlackTreeMapSync<BrokerId, Vec<T>>, broker: BrokerId, list: &[T]) {
    if list.is_empty() {
        lists.remove_mut(&broker);
    } else {
        lists.insert_mut(broker, list.to_vec());
    }
}
