//! Erases the deleted records that share a segment with others, in one log of a directory at a time.

use super::checkpoint;
use super::replica::Replica;
use super::table::PartitionTable;
use common::quota::disk_turn;
use common::seam::{self, Clock};
use common::types::{Now, TopicPartition};
use std::sync::Arc;
use storage::disk::{DiskShare, WritePriority};
use storage::log::{LogError, SegmentErasure};
use tokio::sync::watch;

pub(super) struct LogEraser {
    table: Arc<PartitionTable>,
    /// The logs that the last retention pass has found due. Each pass repeats those that have failed.
    due: watch::Receiver<Vec<TopicPartition>>,
}

impl LogEraser {
    pub fn new(table: Arc<PartitionTable>) -> (watch::Sender<Vec<TopicPartition>>, LogEraser) {
        let (sender, due) = watch::channel(vec![]);
        (sender, LogEraser { table, due })
    }

    /// Runs until the sender is dropped.
    pub async fn run(mut self, clock: Clock) {
        while self.due.changed().await.is_ok() {
            self.erase_due(clock).await;
        }
    }

    pub(super) async fn erase_due(&mut self, clock: Clock) {
        let due = self.due.borrow_and_update().clone();
        for replica in due.into_iter().flat_map(|at| self.table.get(at)) {
            if let Err(error) = self.erase(&replica, clock.now()).await {
                tracing::warn!(partition = %replica.name(), %error, "deleted records could not be erased; retrying");
                if let LogError::Io(error) = &error {
                    replica.dir().handle_error(error);
                }
            }
        }
    }

    async fn erase(&self, replica: &Arc<Replica>, now: Now) -> Result<(), LogError> {
        let (table, own) = (self.table.clone(), replica.clone());
        let Some(mut erasure) = seam::run_blocking(move || begin(&table, &own, now)).await? else {
            return Ok(());
        };
        let share = DiskShare::default();
        let written = loop {
            disk_turn(&share).await;
            let stepped;
            (stepped, erasure) = seam::run_blocking(move || (erasure.step(), erasure)).await;
            match stepped {
                Ok(Some(bytes)) => replica.charge(&share, WritePriority::Background, bytes),
                end => break end,
            }
        };
        let replica = replica.clone();
        seam::run_blocking(move || {
            let installed = written.and_then(|_| replica.install_erasure(&erasure));
            erasure.discard();
            installed
        })
        .await
    }
}

/// Blocks.
fn begin(
    table: &PartitionTable,
    replica: &Arc<Replica>,
    now: Now,
) -> Result<Option<SegmentErasure>, LogError> {
    if !replica.prepare_erasure(now)? {
        return Ok(None);
    }
    if !replica.is_log_start_checkpointed() {
        checkpoint::write_starts(table, std::slice::from_ref(replica));
    }
    replica.begin_erasure()
}
