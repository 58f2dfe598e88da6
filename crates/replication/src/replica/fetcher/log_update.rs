//! Applies the leader's response for one partition to its log.

pub(super) mod truncations;

use crate::partition::replica::{FetchedAt, LeaderOffsets, Replica};
use crate::partition::truncation;
use crate::replica::fetchers::FetcherContext;
use crate::replica::leader_connection::LeaderConnections;
use common::seam;
use common::types::{ErrorCode, Now};
use std::sync::Arc;
use transport::wire::replica_fetch::ReplicaFetchPartition;

impl<L: LeaderConnections> FetcherContext<L> {
    /// Appends the leader's records, or restarts a log that cannot continue the leader's.
    pub(super) async fn process(
        &self,
        replica: &Arc<Replica>,
        fetched_at: FetchedAt,
        partition: ReplicaFetchPartition,
    ) -> Result<(), ErrorCode> {
        let now = self.clock.now();
        let applied = match ErrorCode::from_code(partition.error) {
            Some(ErrorCode::OffsetOutOfRange) => {
                self.restart(replica, fetched_at, partition.log_start, now).await
            }
            Some(code @ ErrorCode::OffsetMovedToTieredStorage) => {
                // Another task waits for the object store, so that the other partitions are not delayed.
                replica.tiering().skip_remote_records(fetched_at, partition.log_start);
                Err(code)
            }
            Some(code) => Err(code),
            None => {
                let high_watermark = partition.high_watermark;
                let log_start = partition.log_start;
                let offsets = LeaderOffsets { high_watermark, log_start };
                replica.append_fetched(fetched_at, &partition.records, offsets, now).map(drop)
            }
        };
        if applied != Err(ErrorCode::PositionOutOfRange) {
            return applied;
        }
        self.blocking(replica, move |table, replica| truncation::recopy(table, replica, fetched_at, now))
            .await
    }

    /// Removes all records and continues at `log_start`, the leader's log start. Only for a log that is empty or ends
    /// at or below it. Any other log was rejected for its last leader epoch, which may be damaged.
    async fn restart(
        &self,
        replica: &Arc<Replica>,
        fetched_at: FetchedAt,
        log_start: i64,
        now: Now,
    ) -> Result<(), ErrorCode> {
        let offsets = replica.published_offsets();
        let is_empty = offsets.log_start == offsets.log_end;
        if log_start < 0 || !(is_empty || fetched_at.offset <= log_start) {
            self.blocking(replica, move |_, replica| replica.check_last_epoch(fetched_at)).await?;
            return Err(ErrorCode::OffsetOutOfRange);
        }
        tracing::info!(partition = %replica.name(), log_start, "log reset to the leader's log start offset");
        let restart =
            move |table: &_, replica: &_| truncation::restart_at(table, replica, fetched_at, log_start, now);
        self.blocking(replica, restart).await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        replica: &Arc<Replica>,
        change: impl FnOnce(&crate::partition::table::PartitionTable, &Replica) -> Result<T, ErrorCode>
        + Send
        + 'static,
    ) -> Result<(), ErrorCode> {
        let table = self.table.clone();
        let replica = replica.clone();
        let result = seam::blocking(move || change(&table, &replica)).await;
        // The task itself fails only when the process ends.
        result.unwrap_or(Err(ErrorCode::UnknownServerError)).map(drop)
    }
}
