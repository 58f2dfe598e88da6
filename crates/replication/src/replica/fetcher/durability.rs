//! Makes records durable before a follower acknowledges them, and log start offsets before it reports them.

use super::Fetcher;
use crate::partition::checkpoint;
use crate::partition::replica::Replica;
use crate::replica::leader_connection::LeaderConnections;
use common::seam;
use common::types::TopicPartition;
use futures_util::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// An fsync takes seconds on a busy disk, and a follower that waits for it would leave the ISR. After this time,
/// replication continues, and a later request reports the log start offsets.
const MAX_CHECKPOINT_WAIT: Duration = Duration::from_millis(50);

impl<L: LeaderConnections> Fetcher<L> {
    /// The positions of the partitions show what has failed or is still in progress.
    pub(super) async fn sync(&mut self, to_check: &[TopicPartition]) {
        let mut syncs = vec![];
        let mut log_starts = vec![];
        let followed = to_check.iter().filter_map(|id| self.partitions.get(id));
        for followed in followed.filter(|followed| followed.backoff.until().is_none()) {
            let Ok(position) = followed.replica.position(followed.epoch) else { continue };
            // The sync of a whole copy can take long, so only its own partition waits for it.
            if !position.may_acknowledge && !followed.replica.begin_sync_of_copy() {
                let replica = followed.replica.clone();
                syncs.push(seam::blocking(move || _ = replica.sync()));
            }
            if !position.is_log_start_checkpointed {
                log_starts.push(followed.replica.clone());
            }
        }
        if !log_starts.is_empty() {
            self.checkpoint_log_starts(log_starts).await;
        }
        for sync in syncs {
            let _ = sync.await;
        }
    }

    /// Does nothing while the previous checkpoint is being written.
    async fn checkpoint_log_starts(&mut self, replicas: Vec<Arc<Replica>>) {
        if self.checkpoint.as_mut().is_some_and(|write| write.now_or_never().is_none()) {
            return;
        }
        let table = self.context.table.clone();
        let mut write = seam::blocking(move || checkpoint::write_starts(&table, &replicas));
        self.checkpoint = timeout(MAX_CHECKPOINT_WAIT, &mut write).await.is_err().then_some(write);
    }
}
