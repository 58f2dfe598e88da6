//! Replication throttles (KIP-73) of this replica.

use super::Replica;
use std::sync::atomic::Ordering;

impl Replica {
    /// Whether the balancer is creating this replica, or moving it to another log directory.
    pub fn is_balancer_copy(&self) -> bool {
        self.is_balancer_copy.load(Ordering::Relaxed)
    }

    pub(in crate::partition) fn set_balancer_copy(&self, is_copy: bool) {
        self.is_balancer_copy.store(is_copy, Ordering::Relaxed);
    }

    /// Whether the throttle counts records that this replica sends to followers.
    pub fn is_throttled_leader(&self) -> bool {
        let settings = self.settings.load();
        settings.leader_throttled.include(self.id.partition, self.me)
    }

    /// Whether the throttle counts records that this replica fetches.
    pub fn is_throttled_follower(&self) -> bool {
        let settings = self.settings.load();
        settings.follower_throttled.include(self.id.partition, self.me)
    }

    /// Whether this replica is in the ISR. Then its fetches are never throttled.
    pub fn is_in_sync(&self) -> bool {
        self.inner.lock().state.is_in_sync(self.me)
    }
}
