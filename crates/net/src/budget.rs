//! The memory budget for requests that are being received or handled: `queued.max.request.bytes`.
//!
//! A frame is charged in steps as its bytes arrive, so that a claimed length costs nothing. The charge is released when
//! the handler returns. A frame that exceeds the budget waits and keeps its charge. To prevent a deadlock of such
//! frames, one of them at a time may overdraw the budget. In total, requests take at most the budget and one frame of
//! `socket.request.max.bytes`, and the same once more for the reserve.

use std::sync::Arc;

use common::metrics::MEMORY_WAITS;
use kafka_protocol::messages::ApiKey;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;
use transport::wire::frame::Hold;

pub use config::available_memory;

/// The unit of charges, in bytes.
const UNIT: usize = 1024;

/// The budgets of a process. Produce requests have their own, so that they cannot block replication and heartbeats.
#[derive(Debug)]
pub struct MemoryBudgets {
    produce: MemoryBudget,
    /// For all other requests, among them Raft, heartbeats and the fetches of followers. An additional quarter of the
    /// budget.
    reserve: MemoryBudget,
}

/// A budget for request bytes, shared by all connections.
#[derive(Debug)]
pub struct MemoryBudget {
    room: Arc<Semaphore>,
    overdraft: Arc<Semaphore>,
    /// The number of frames that wait for room.
    waiting: watch::Sender<usize>,
}

/// Counts a waiting frame until it is dropped.
struct Waiter<'a>(&'a watch::Sender<usize>);

/// The charge of one frame, released on drop.
#[derive(Debug, Default)]
pub struct Charge {
    units: u32,
    taken: Option<OwnedSemaphorePermit>,
    overdrawn: Option<OwnedSemaphorePermit>,
}

impl MemoryBudgets {
    /// `bytes` is `queued.max.request.bytes`.
    pub fn new(bytes: usize) -> MemoryBudgets {
        MemoryBudgets { produce: MemoryBudget::new(bytes), reserve: MemoryBudget::new(bytes / 4) }
    }

    pub fn of(&self, api_key: i16) -> &MemoryBudget {
        if api_key == ApiKey::Produce as i16 { &self.produce } else { &self.reserve }
    }

    /// The budget for bytes read before the API key is known. Large reads are nearly always produce batches.
    pub fn read_ahead(&self) -> &MemoryBudget {
        &self.produce
    }
}

impl MemoryBudget {
    pub fn new(bytes: usize) -> MemoryBudget {
        let units = bytes.div_ceil(UNIT).min(Semaphore::MAX_PERMITS);
        MemoryBudget {
            room: Arc::new(Semaphore::new(units)),
            overdraft: Arc::new(Semaphore::new(1)),
            waiting: watch::Sender::new(0),
        }
    }

    /// Raises `charge` to `bytes` if there is room now.
    pub(crate) fn try_raise(&self, charge: &mut Charge, bytes: usize) -> bool {
        let units = bytes.div_ceil(UNIT) as u32;
        let more = units.saturating_sub(charge.units);
        if more == 0 || charge.overdrawn.is_some() {
            return true;
        }
        let permit = self.room.clone().try_acquire_many_owned(more);
        permit.map(|permit| charge.add(permit, units)).is_ok()
    }

    /// Waits until a frame waits for room.
    pub async fn exhausted(&self) {
        // Cannot fail: the budget owns the sender.
        let _ = self.waiting.subscribe().wait_for(|waiting| *waiting > 0).await;
    }

    /// Raises `charge` to `bytes`, and waits for room if necessary. If cancelled, the charge is unchanged.
    pub async fn raise(&self, charge: &mut Charge, bytes: usize) {
        if self.try_raise(charge, bytes) {
            return;
        }
        let units = bytes.div_ceil(UNIT) as u32;
        let more = units - charge.units;
        let _waiter = Waiter::new(&self.waiting);
        let begun = Instant::now();
        let room = self.room.clone().acquire_many_owned(more);
        let overdraft = self.overdraft.clone().acquire_owned();
        // The semaphores are never closed, so that both patterns always match.
        tokio::select! {
            biased;
            Ok(permit) = room => charge.add(permit, units),
            Ok(permit) = overdraft => charge.overdrawn = Some(permit),
        }
        MEMORY_WAITS.record(begun.elapsed());
    }
}

impl Waiter<'_> {
    fn new(count: &watch::Sender<usize>) -> Waiter<'_> {
        count.send_modify(|waiting| *waiting += 1);
        Waiter(count)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|waiting| *waiting -= 1);
    }
}

impl Charge {
    pub fn is_empty(&self) -> bool {
        self.taken.is_none() && self.overdrawn.is_none()
    }

    /// Makes the charge shareable: it is released with the last clone. `None` if it is empty.
    pub fn hold(self) -> Option<Hold> {
        (!self.is_empty()).then(|| Arc::new(self) as Hold)
    }

    fn add(&mut self, permit: OwnedSemaphorePermit, units: u32) {
        self.units = units;
        match &mut self.taken {
            Some(taken) => taken.merge(permit),
            None => self.taken = Some(permit),
        }
    }
}

/// The budget if `queued.max.request.bytes` is -1: an eighth of the memory that is available to this process at start.
pub fn default_budget_bytes() -> usize {
    available_memory() / 8
}
