//! Replication throttles (KIP-73) of this replica.

use super::Replica;

impl Replica {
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
