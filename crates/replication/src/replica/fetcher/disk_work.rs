//! Truncations and fsyncs that have outlasted their wait. Their partitions are left out of the fetches until they end,
//! and are not reported as progressing: producers should not wait long for such a replica.

use super::Fetcher;
use crate::replica::leader_connection::LeaderConnections;
use common::seam::BlockingHandle;
use common::types::{ErrorCode, TopicPartition};
use futures_util::FutureExt;
use tokio::task::JoinError;

pub(super) type DiskWork = BlockingHandle<Result<(), ErrorCode>>;

impl<L: LeaderConnections> Fetcher<L> {
    pub(super) fn finish_disk_work(&mut self) {
        for (id, mut running) in std::mem::take(&mut self.disk_work) {
            match (&mut running).now_or_never() {
                Some(result) => self.disk_work_ended(id, result),
                None => _ = self.disk_work.insert(id, running),
            }
        }
    }

    pub(super) fn disk_work_ended(
        &mut self,
        id: TopicPartition,
        result: Result<Result<(), ErrorCode>, JoinError>,
    ) {
        // The task itself fails only when the process ends.
        if let Err(code) = result.unwrap_or(Err(ErrorCode::UnknownServerError)) {
            self.back_off(id, code);
        } else if let Some(followed) = self.partitions.get_mut(&id) {
            followed.backoff.succeeded();
        }
    }
}
