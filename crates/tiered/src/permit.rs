//! Whether this broker may change the store, and rely on it.

use crate::error::TierError;
use crate::store::RemoteStore;
use common::seam::Clock;
use common::seam::bucket::{BucketError, BucketResult};
use common::types::{Uuid, Wall};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Default)]
pub(crate) struct StorePermit {
    /// The start by both clocks, and the duration. The monotonic clock stands still while a machine is suspended.
    term: Option<(Instant, Wall, Duration)>,
    is_shared: bool,
    allows_remainders: bool,
    takeovers: Vec<Uuid>,
}

impl RemoteStore {
    pub fn allow_writes(&self, duration: Duration) {
        self.permit.lock().term = Some((Instant::now(), Clock::wall(), duration));
    }

    /// Tells this cluster's heads from those of its copies: the id of its last takeover.
    pub fn owner(&self) -> Option<Uuid> {
        self.permit.lock().takeovers.last().copied()
    }

    pub(crate) fn takeovers(&self) -> Vec<Uuid> {
        self.permit.lock().takeovers.clone()
    }

    pub fn set_takeovers(&self, takeovers: &[Uuid]) {
        self.permit.lock().takeovers = takeovers.to_vec();
    }

    pub fn forbid_writes(&self) {
        self.permit.lock().term = None;
    }

    pub fn check_writable(&self) -> Result<(), TierError> {
        let term = self.permit.lock().term;
        let is_valid = term
            .is_some_and(|(start, wall, duration)| start.elapsed().max(Clock::wall().since(wall)) < duration);
        is_valid.then_some(()).ok_or(TierError::Unchecked)
    }

    /// A change that was decided under the lease must not leave the queue, or be retried, after its end.
    pub(crate) async fn unless_expired(
        &self,
        had_lease: bool,
        request: impl Future<Output = BucketResult<()>>,
    ) -> BucketResult<()> {
        if had_lease && self.check_writable().is_err() {
            return Err(BucketError::Unavailable("the lease on the object store has expired".into()));
        }
        request.await
    }

    /// Whether all running brokers have access. Any other could not read the records that have left the disks.
    pub fn set_shared(&self, is_shared: bool) {
        self.permit.lock().is_shared = is_shared;
    }

    /// Call this once every node can restore a backup from the remainders of its segments.
    pub fn allow_remainders(&self) {
        self.permit.lock().allows_remainders = true;
    }

    pub fn allows_remainders(&self) -> bool {
        self.permit.lock().allows_remainders
    }

    /// Whether uploaded records may leave this broker's disk.
    pub fn allows_local_removal(&self) -> bool {
        self.check_writable().is_ok() && self.permit.lock().is_shared
    }
}
