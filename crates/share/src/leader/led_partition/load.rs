//! Loads the state of a share partition, and removes the part that describes records which the log has lost.
//!
//! The stored state refers to the log of the leader that read it last. After an unclean election, other records have
//! these offsets. Reading the state in the new leader epoch would hide that, so the part is removed first, in the old
//! one.

use super::lifecycle::LoadState;
use super::{LedPartition, limits};
use crate::leader::store::ShareStateStore;
use crate::{OffsetRange, SharePartition};
use common::seam;
use common::types::{
    ErrorCode, LeaderEpoch, LoadedShareState, Mono, Offset, ShareLeases, ShareOutcomes, ShareStateChange,
};
use config::AutoOffsetReset;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest wait for the last leases of the previous leader. It writes them at once, unless it has failed.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);
const HAND_OVER_INTERVAL: Duration = Duration::from_millis(20);

impl LedPartition {
    /// Returns the leader epoch that the share coordinator knows.
    pub(super) async fn load(&self, store: &Arc<dyn ShareStateStore>) -> Result<LeaderEpoch, ErrorCode> {
        let epoch = self.epoch();
        let summary = store.clone().summary(self.key.clone()).await?.ok_or(ErrorCode::InvalidRequest)?;
        let previous = summary.leader_epoch.min(epoch);
        let deadline = Instant::now() + HAND_OVER_TIMEOUT;
        while previous < epoch && self.stored_leases(store).await?.is_incomplete && Instant::now() < deadline
        {
            sleep(HAND_OVER_INTERVAL).await;
        }
        let mut loaded = self.read_valid(store, previous, previous).await?;
        if previous < epoch {
            // The previous leader can write until this read fences it.
            loaded = self.read_valid(store, epoch, previous).await?;
        }
        let LoadedShareState { state, history } = loaded;
        let outcomes = store.clone().outcomes(self.key.clone()).await?;
        let leases = self.stored_leases(store).await?;
        let begun = ShareOutcomes { since: self.clock.now().wall.unix_ms(), ..ShareOutcomes::default() };
        let start = if state.start_offset.is_some() { 0 } else { self.first_offset().await? };
        let mut inner = self.inner.lock();
        if inner.state.ended().is_none() {
            let mut partition = SharePartition::load(state, start, limits(&inner.settings));
            if let Some(history) = history {
                partition.restore_failures(history.given_up);
            }
            // The same leader unloads a state only after its back-offs have ended.
            if previous < epoch {
                partition.restart_backoffs(self.clock.mono());
            }
            partition.restore_leases(&leases, self.clock.now());
            partition.leases.retry_duration = inner.settings.retry_duration;
            partition.set_order(inner.settings.order_lookahead, &self.order.indexes);
            partition.restore_handouts(self.clock.mono());
            partition.count_from(outcomes.unwrap_or(begun));
            inner.state = LoadState::Loaded(Box::new(partition));
            inner.next_look = Mono::MIN;
            inner.seek_check.reloaded();
            self.serve_next(&mut inner, self.clock.mono());
        }
        Ok(epoch)
    }

    /// Only queues have leases.
    async fn stored_leases(&self, store: &Arc<dyn ShareStateStore>) -> Result<ShareLeases, ErrorCode> {
        if self.is_queue() {
            store.clone().leases(self.key.clone()).await
        } else {
            Ok(ShareLeases::default())
        }
    }

    /// Reads the state in `epoch`, and truncates it to the records that the leader in `previous` had too.
    async fn read_valid(
        &self,
        store: &Arc<dyn ShareStateStore>,
        epoch: LeaderEpoch,
        previous: LeaderEpoch,
    ) -> Result<LoadedShareState, ErrorCode> {
        let LoadedShareState { mut state, mut history } = store.clone().read(self.key.clone(), epoch).await?;
        let end_of = |old| self.log.epoch_end(old).filter(|_| old < self.epoch());
        state.leader_epoch = previous;
        let end = state.log_epoch(history.as_ref()).and_then(end_of).filter(|end| *end < state.end());
        state.leader_epoch = epoch;
        let mut given_up = vec![];
        if let (Some(history), Some(first)) = (&mut history, end_of(previous))
            && history.given_up.within(first, Offset::MAX).next().is_some()
        {
            given_up.push(OffsetRange { first, last: Offset::MAX }.with_source(None));
            history.given_up.apply(given_up[0]);
        }
        if let Some(end) = end {
            let (group, partition) = (self.group(), self.log.name());
            tracing::warn!(
                group,
                partition,
                end,
                "the log was truncated; a share group resumes at the new end of the log"
            );
            state.truncate(end);
        }
        if end.is_some() || !given_up.is_empty() {
            let change = ShareStateChange { state: state.clone(), replaces: true, given_up };
            let mut leases = self.stored_leases(store).await?;
            leases.records.remove(state.end(), Offset::MAX);
            store.clone().write(self.key.clone(), change, None, leases).await?;
        }
        Ok(LoadedShareState { state, history })
    }

    /// The first record by `share.auto.offset.reset`. A queue would delete the records that one of its groups skips.
    async fn first_offset(&self) -> Result<Offset, ErrorCode> {
        loop {
            let own = self.inner.lock().settings.auto_offset_reset;
            let reset = if self.is_queue() { AutoOffsetReset::Earliest } else { own };
            let (input, downloads) = ((self.log.clone(), self.clock.now().wall), self.log.downloads());
            let read = seam::read_file_data(input, move |(log, now)| log.first_offset(reset, *now)).await;
            match read.map_or(Err(ErrorCode::KafkaStorageError), |(_, found)| found) {
                Err(ErrorCode::OffsetNotAvailable) => {
                    let published = self.log.published().clone();
                    let end = published.current().log_end;
                    published.wait_for_commit(end, self.epoch()).await?;
                }
                Err(ErrorCode::OffsetMovedToTieredStorage) => {
                    downloads.ok_or(ErrorCode::KafkaStorageError)?.progress().await
                }
                found => return found,
            }
        }
    }
}
