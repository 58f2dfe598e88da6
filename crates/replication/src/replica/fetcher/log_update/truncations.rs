//! Truncates diverging logs beside the fetches. That takes several fsyncs, for which the other partitions must not
//! wait on a busy disk.
//!
//! A truncation holds its partition's lock, so the fetcher does not touch that partition until it has ended.

use crate::partition::replica::FetchedAt;
use crate::partition::truncation::truncate_by_epoch;
use crate::replica::fetcher::Fetcher;
use crate::replica::leader_connection::LeaderConnections;
use common::seam::{self, BlockingHandle};
use common::types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use futures_util::FutureExt;
use std::time::Duration;
use tokio::task::JoinError;
use tokio::time::timeout;

/// On an idle disk, a truncation ends within this time, and its partition misses no fetch.
const SHORT_TRUNCATION: Duration = Duration::from_millis(20);
/// Each occupies a blocking thread. The leader reports further divergences again.
const MAX_TRUNCATIONS: usize = 8;

pub(in crate::replica::fetcher) type RunningTruncation = BlockingHandle<Result<Offset, ErrorCode>>;

impl<L: LeaderConnections> Fetcher<L> {
    /// `diverging` is an epoch of the leader, with its end offset.
    pub(in crate::replica::fetcher) async fn truncate(
        &mut self,
        id: TopicPartition,
        at: FetchedAt,
        diverging: (i32, Offset),
    ) {
        let Some(followed) = self.partitions.get_mut(&id) else { return };
        self.to_check.insert(id);
        followed.awaits_metadata = false;
        if self.truncations.len() >= MAX_TRUNCATIONS {
            return followed.backoff.failed(SHORT_TRUNCATION);
        }
        let (table, replica, now) =
            (self.context.table.clone(), followed.replica.clone(), self.context.clock.now());
        let (epoch, end) = (LeaderEpoch(diverging.0), diverging.1);
        let mut running = seam::blocking(move || truncate_by_epoch(&table, &replica, at, epoch, end, now));
        if self.truncations.is_empty()
            && let Ok(result) = timeout(SHORT_TRUNCATION, &mut running).await
        {
            return self.truncation_ended(id, result);
        }
        self.truncations.insert(id, running);
    }

    pub(in crate::replica::fetcher) fn finish_truncations(&mut self) {
        for (id, mut running) in std::mem::take(&mut self.truncations) {
            match (&mut running).now_or_never() {
                Some(result) => self.truncation_ended(id, result),
                None => _ = self.truncations.insert(id, running),
            }
        }
    }

    fn truncation_ended(&mut self, id: TopicPartition, result: Result<Result<Offset, ErrorCode>, JoinError>) {
        // The task itself fails only when the process ends.
        if let Err(code) = result.unwrap_or(Err(ErrorCode::UnknownServerError)) {
            self.back_off(id, code);
        } else if let Some(followed) = self.partitions.get_mut(&id) {
            followed.backoff.succeeded();
        }
    }
}
