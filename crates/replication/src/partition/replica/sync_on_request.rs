//! Syncs a log without `flush.messages=1`, for a transaction that includes a topic with that setting.

use super::Replica;
use common::seam;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use std::sync::Arc;

impl Replica {
    /// Waits until the leader's present log is committed. Returns its end, and the ISR.
    pub async fn committed_end(&self, epoch: LeaderEpoch) -> Result<(Offset, Vec<BrokerId>), ErrorCode> {
        let offsets = self.published_offsets();
        offsets.check_leader(epoch)?;
        self.published.clone().wait_for_commit(offsets.log_end, offsets.leader_epoch).await?;
        let inner = self.inner.lock();
        inner.state.check_in_sync()?;
        Ok((offsets.log_end, inner.state.assignment().isr.to_vec()))
    }

    /// Makes the committed records below `end` durable, in any role. Waiting callers share the next fsync.
    pub async fn sync_up_to(self: Arc<Self>, end: Offset) -> Result<(), ErrorCode> {
        let is_synced = || self.reader.view().synced_end_offset >= end;
        let turn = self.sync_turn.clone().lock_owned().await;
        if !is_synced() {
            let replica = self.clone();
            // The turn outlasts a cancelled caller, so a hanging disk blocks only one thread.
            seam::run_blocking(move || (replica.sync(), turn)).await.0?;
        }
        if is_synced() { Ok(()) } else { Err(ErrorCode::OffsetOutOfRange) }
    }
}
