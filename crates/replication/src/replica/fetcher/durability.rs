//! Waits for records to be durable before a Fetch acknowledges them, and makes log start offsets durable before a
//! follower reports them.

use super::{Fetcher, FollowedPartition};
use crate::partition::checkpoint;
use crate::partition::replica::Replica;
use crate::replica::leader_connection::LeaderConnections;
use common::seam;
use common::types::TopicPartition;
use futures_util::FutureExt;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// An fsync takes seconds on a busy disk, and a follower that waits for it would leave the ISR. After this time,
/// replication continues, and a later request reports the offsets.
const MAX_DISK_WAIT: Duration = Duration::from_millis(50);

impl<L: LeaderConnections> Fetcher<L> {
    /// Waits briefly for the commits of the partitions in the last request. Returns all partitions that have changed
    /// since then.
    pub(super) async fn await_commits(&mut self) -> BTreeSet<TopicPartition> {
        let (mut changed, deadline) = (BTreeSet::new(), Instant::now() + MAX_DISK_WAIT);
        let mut awaited = BTreeSet::new();
        loop {
            for id in self.notifier.drain_dirty().filter_map(|number| self.numbers.get(&number)) {
                let Some(followed) = self.partitions.get(id) else { continue };
                let offsets = followed.replica.published_offsets();
                if offsets.promised_end < offsets.log_end && self.session.target(id).is_some() {
                    awaited.insert(*id);
                } else {
                    awaited.remove(id);
                }
                changed.insert(*id);
            }
            if awaited.is_empty() || timeout_at(deadline, self.notifier.changed()).await.is_err() {
                return changed;
            }
        }
    }

    /// The positions of the partitions show what has failed or is still in progress.
    pub(super) async fn store_log_starts(&mut self, to_check: &[TopicPartition]) {
        let followed = to_check.iter().filter_map(|id| self.partitions.get(id));
        let needs_checkpoint = |followed: &&FollowedPartition| {
            let position = || followed.replica.position(followed.epoch);
            followed.backoff.until().is_none() && position().is_ok_and(|it| !it.is_log_start_checkpointed)
        };
        let replicas =
            Vec::from_iter(followed.filter(needs_checkpoint).map(|followed| followed.replica.clone()));
        if !replicas.is_empty() {
            self.checkpoint_log_starts(replicas).await;
        }
    }

    /// Does nothing while the previous checkpoint is being written.
    async fn checkpoint_log_starts(&mut self, replicas: Vec<Arc<Replica>>) {
        if self.checkpoint.as_mut().is_some_and(|write| write.now_or_never().is_none()) {
            return;
        }
        let table = self.context.table.clone();
        let mut write = seam::blocking(move || checkpoint::write_starts(&table, &replicas));
        self.checkpoint = timeout(MAX_DISK_WAIT, &mut write).await.is_err().then_some(write);
    }
}
