//! The part of the memory budget that share sessions have. They outlast their requests, so they are counted apart:
//! otherwise they could keep requests waiting for ever.

use common::types::ErrorCode;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The memory of one session, in bytes. It is released on drop.
pub(super) struct SessionCharge(OwnedSemaphorePermit);

impl SessionCharge {
    pub fn new(budget: &Arc<Semaphore>, bytes: usize) -> Result<SessionCharge, ErrorCode> {
        let permit =
            u32::try_from(bytes).ok().and_then(|bytes| budget.clone().try_acquire_many_owned(bytes).ok());
        permit.map(SessionCharge).ok_or_else(|| {
            tracing::warn!("share session memory is exhausted: increase queued.max.request.bytes");
            ErrorCode::ShareSessionLimitReached
        })
    }

    pub fn raise(&mut self, by: usize) -> Result<(), ErrorCode> {
        self.0.merge(SessionCharge::new(self.0.semaphore(), by)?.0);
        Ok(())
    }

    pub fn lower(&mut self, by: usize) {
        drop(self.0.split(by));
    }
}
