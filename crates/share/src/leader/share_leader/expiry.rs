//! Work without members. For expiry, a share partition is loaded only if its oldest record has expired.

use super::ShareLeader;
use crate::leader::led_partition::ExpiryRun;
use crate::leader::log::ShareLog;
use crate::leader::oldest_records::ExpiredRecords;
use common::types::Offset;
use std::sync::Arc;

impl ShareLeader {
    /// Has the task of a share partition look for merged ranges that it can recover. Returns whether it has begun. It
    /// then stays loaded, and repeats failed reads, until it has an outcome.
    pub async fn recover_merged(self: &Arc<Self>, group: &str, log: Arc<dyn ShareLog>) -> bool {
        let Ok(led) = self.join_without_session(group, log) else { return false };
        ExpiryRun(led).load().await
    }

    /// Gives up the expired records at the head of a partition. By its stored state, the share group has finished all
    /// records below `finished`.
    pub async fn expire_oldest(self: &Arc<Self>, group: &str, log: Arc<dyn ShareLog>, finished: Offset) {
        let loaded = self.loaded(group, log.partition());
        let stored = finished.max(log.published().current().log_start);
        let Some(first) = loaded.map_or(Some(stored), |led| led.oldest_available()) else { return };
        let (settings, hold) = (self.settings_of(group), self.clock.hold());
        if ExpiredRecords::from_offset(first, 1, &log, (group, &settings), hold).await.is_none() {
            return;
        }
        if let Ok(led) = self.join_without_session(group, log) {
            ExpiryRun(led).run().await;
        }
    }
}
