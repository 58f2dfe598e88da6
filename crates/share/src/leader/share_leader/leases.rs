//! Requests without a session. See [`LeasedPartition`].

use super::ShareLeader;
use crate::leader::led_partition::{LeasedPartition, LedPartition};
use crate::leader::log::ShareLog;
use crate::leader::session::ShareSession;
use common::types::{ErrorCode, TopicPartition};
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;

impl ShareLeader {
    /// A partition of one of the group's queues. Its state may still be loading.
    pub fn leased_partition(
        self: &Arc<Self>,
        group: &str,
        log: Arc<dyn ShareLog>,
    ) -> Result<LeasedPartition, ErrorCode> {
        let rejoined = self.loaded(group, log.partition()).as_ref().and_then(LeasedPartition::rejoined);
        rejoined.map_or_else(|| self.join_without_session(group, log).map(LeasedPartition::joined), Ok)
    }

    /// Stands for one request, whose locks last for `duration`. No member may have the name `holder`.
    pub fn lease_holder(
        &self,
        group: &str,
        holder: &str,
        duration: Duration,
    ) -> Result<Arc<ShareSession>, ErrorCode> {
        let mut session = ShareSession::new(group, holder, 0, &self.session_memory)?;
        session.lease = Some(duration);
        Ok(Arc::new(session))
    }

    /// Whether the group has workers in this partition that are no members.
    pub fn has_lease_holders(&self, group: &str, at: TopicPartition) -> bool {
        self.loaded(group, at).is_some_and(|led| LeasedPartition::is_in_use(&led))
    }

    /// Writes the last leases of a broker that stops, also in the partitions that no other broker could take over.
    pub async fn store_leases(&self) {
        let all: Vec<_> = self
            .groups
            .lock()
            .by_name
            .values()
            .flat_map(|group| group.partitions.values().cloned())
            .collect();
        join_all(all.iter().map(|led| led.store_leases())).await;
    }

    pub(super) fn loaded(&self, group: &str, at: TopicPartition) -> Option<Arc<LedPartition>> {
        self.groups.lock().by_name.get(group)?.partitions.get(&at).cloned()
    }

    /// Fails if this broker has lost the partition, or if the last session of the group has just ended.
    pub(super) fn join_without_session(
        self: &Arc<Self>,
        group: &str,
        log: Arc<dyn ShareLog>,
    ) -> Result<Arc<LedPartition>, ErrorCode> {
        self.add_group(&mut self.groups.lock(), group);
        self.join_partition(group, log).inspect_err(|_| self.groups.lock().remove_if_unused(group))
    }
}
