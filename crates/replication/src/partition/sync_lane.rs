//! Runs the periodic syncs of one directory, a few at a time, so that they leave the disk to commits.

use super::table::PartitionTable;
use common::seam::{self, Clock};
use common::types::{Mono, Now, TopicPartition};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

const MAX_RUNNING: usize = 4;

/// A log with the time at which its sync has become due. A request may be repeated.
pub(super) type SyncRequest = (Mono, TopicPartition);

/// The logs of one lane never wait for those of another.
pub(super) struct SyncLane {
    table: Arc<PartitionTable>,
    requests: mpsc::UnboundedReceiver<SyncRequest>,
    waiting: BTreeSet<SyncRequest>,
}

impl SyncLane {
    pub fn new(table: Arc<PartitionTable>) -> (mpsc::UnboundedSender<SyncRequest>, SyncLane) {
        let (sender, requests) = mpsc::unbounded_channel();
        (sender, SyncLane { table, requests, waiting: BTreeSet::new() })
    }

    /// Runs until the sender is dropped.
    pub async fn run(mut self, clock: Clock) {
        let mut running = JoinSet::new();
        loop {
            while running.len() < MAX_RUNNING
                && let Some(sync) = self.take_next(clock.now())
            {
                running.spawn(seam::blocking(sync));
            }
            tokio::select! {
                biased;
                Some(_) = running.join_next() => {}
                request = self.requests.recv() => match request {
                    Some(request) => _ = self.waiting.insert(request),
                    None => return,
                },
            }
        }
    }

    /// The sync that has been due for the longest time. It blocks, also for the lock of the replica.
    fn take_next(&mut self, now: Now) -> Option<impl FnOnce() + use<>> {
        let replica = self.table.get(self.waiting.pop_first()?.1);
        Some(move || {
            if let Ok(replica) = replica
                && replica.is_flush_due(now)
            {
                // The replica handles a failure.
                _ = replica.sync();
            }
        })
    }

    #[cfg(test)]
    pub(crate) fn sync_due(&mut self, now: Now) {
        self.waiting.extend(std::iter::from_fn(|| self.requests.try_recv().ok()));
        while let Some(sync) = self.take_next(now) {
            sync();
        }
    }
}
