//! The registered brokers.

use crate::change::{BrokerFencingChanged, BrokerRegistration};
use common::types::BrokerId;
use rpds::RedBlackTreeMapSync;
use std::sync::Arc;

/// All registered brokers, by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Brokers(RedBlackTreeMapSync<BrokerId, Arc<BrokerRegistration>>);

impl Brokers {
    pub fn get(&self, id: BrokerId) -> Option<&Arc<BrokerRegistration>> {
        self.0.get(&id)
    }

    /// Every registered broker, by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.0.values()
    }

    /// The unfenced brokers, by ascending id.
    pub fn alive(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.iter().filter(|broker| !broker.fenced)
    }

    pub fn is_alive(&self, id: BrokerId) -> bool {
        self.get(id).is_some_and(|broker| !broker.fenced)
    }

    /// Whether the broker is registered, and may lead partitions and get new replicas.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.get(id).is_some_and(|broker| broker.is_active())
    }

    pub(super) fn put(&mut self, broker: BrokerRegistration) {
        self.0.insert_mut(broker.id, Arc::new(broker));
    }

    /// False if the broker is not registered.
    pub(super) fn set_fencing(&mut self, change: &BrokerFencingChanged) -> bool {
        let Some(broker) = self.0.get_mut(&change.broker).map(Arc::make_mut) else { return false };
        broker.fenced = change.fenced;
        broker.shutting_down = change.shutting_down;
        true
    }

    pub(super) fn remove(&mut self, id: BrokerId) -> bool {
        self.0.remove_mut(&id)
    }
}
