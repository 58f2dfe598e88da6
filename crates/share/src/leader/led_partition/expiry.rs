//! Expires the oldest records, whether members fetch or not.

use super::LedPartition;
use crate::leader::oldest_records::ExpiredRecords;
use common::types::Offset;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const READ_BYTES: usize = 1 << 20;
/// The reads and waits of one run. The next run continues, so other partitions get their turn.
const MAX_STEPS: usize = 256;
/// The time between two looks at a state that is being loaded.
const LOAD_INTERVAL: Duration = Duration::from_millis(20);

/// Takes the place of a session, so that the state stays loaded.
pub(crate) struct ExpiryRun(pub Arc<LedPartition>);

impl Drop for ExpiryRun {
    fn drop(&mut self) {
        self.0.inner.lock().sessions -= 1;
        self.0.work.notify_one();
    }
}

impl ExpiryRun {
    /// Returns whether the state could be loaded.
    pub async fn load(self) -> bool {
        while self.0.is_loading() {
            sleep(LOAD_INTERVAL).await;
        }
        self.0.is_open()
    }

    /// Stops at the first available record that has not expired.
    pub async fn run(self) {
        for _ in 0..MAX_STEPS {
            if self.0.is_loading() {
                sleep(LOAD_INTERVAL).await;
            } else if self.0.expire_next().await.is_none() {
                return;
            }
        }
    }
}

impl LedPartition {
    /// `None` until the state is loaded, and while no record can expire.
    pub(in crate::leader) fn oldest_available(&self) -> Option<Offset> {
        let mut inner = self.inner.lock();
        let state = inner.state.loaded_mut()?;
        state.log_start_moved(self.log.published().current().log_start);
        let first = state.oldest_available();
        self.wake_task_if_due(&inner);
        first
    }

    fn is_loading(&self) -> bool {
        let inner = self.inner.lock();
        inner.state.ended().is_none()
            && (inner.state.loaded().is_none() || inner.seek_check.blocks_deliveries())
    }

    /// `None` if no record has expired.
    async fn expire_next(&self) -> Option<()> {
        let (first, hold) = (self.oldest_available()?, self.clock.hold());
        let settings = self.inner.lock().settings.clone();
        let expired =
            ExpiredRecords::from_offset(first, READ_BYTES, &self.log, (self.group(), &settings), hold)
                .await?;
        self.check_leader().ok()?;
        let mut inner = self.inner.lock();
        if inner.settings != settings {
            return None;
        }
        inner.state.loaded_mut()?.expire_records(expired.offsets, &expired.skipped);
        self.changed(&mut inner, self.clock.mono());
        Some(())
    }
}
