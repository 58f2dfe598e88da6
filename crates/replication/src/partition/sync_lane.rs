//! Syncs the logs of one directory when they are due, a few at a time.

use super::table::PartitionTable;
use common::seam::{self, Clock};
use common::types::{Mono, Now, TopicPartition};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// A log with the time at which its sync is due. A request may be repeated.
pub(super) type SyncRequest = (Mono, TopicPartition);

/// The logs of one lane never wait for those of another.
pub(super) struct SyncLane {
    table: Arc<PartitionTable>,
    requests: mpsc::UnboundedReceiver<SyncRequest>,
    waiting: BTreeSet<SyncRequest>,
    max_running: usize,
}

impl SyncLane {
    pub fn new(
        table: Arc<PartitionTable>,
        max_running: usize,
    ) -> (mpsc::UnboundedSender<SyncRequest>, SyncLane) {
        let (sender, requests) = mpsc::unbounded_channel();
        (sender, SyncLane { table, requests, waiting: BTreeSet::new(), max_running })
    }

    /// Runs until the sender is dropped.
    pub async fn run(mut self, clock: Clock) {
        let mut running = JoinSet::new();
        loop {
            let now = clock.now();
            while running.len() < self.max_running
                && let Some(sync) = self.take_due(now)
            {
                running.spawn(seam::blocking(sync));
            }
            let next = self.waiting.first().filter(|_| running.len() < self.max_running);
            let pause = next.map(|(due, _)| due.since(now.mono));
            tokio::select! {
                biased;
                Some(_) = running.join_next() => {}
                request = self.requests.recv() => match request {
                    Some(request) => _ = self.waiting.insert(request),
                    None => return,
                },
                () = async { sleep(pause.unwrap_or_default()).await }, if pause.is_some() => {}
            }
        }
    }

    /// The sync that has been due for the longest time. It blocks, also for the lock of the replica.
    fn take_due(&mut self, now: Now) -> Option<impl FnOnce() + use<>> {
        self.waiting.first().filter(|(due, _)| *due <= now.mono)?;
        let replica = self.table.get(self.waiting.pop_first()?.1);
        Some(move || {
            if let Ok(replica) = replica
                && replica.is_flush_due(now)
                && replica.request_flush()
            {
                replica.flush();
            }
        })
    }

    #[cfg(test)]
    pub(crate) fn sync_due(&mut self, now: Now) {
        self.waiting.extend(std::iter::from_fn(|| self.requests.try_recv().ok()));
        while let Some(sync) = self.take_due(now) {
            sync();
        }
    }
}
