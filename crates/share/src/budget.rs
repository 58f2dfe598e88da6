//! Memory that all share partitions of a broker draw on.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Debug)]
pub(crate) struct OrderBudget {
    limit: usize,
    used: AtomicUsize,
}

/// A part of a budget, which returns to it on drop.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<OrderBudget>,
    bytes: usize,
}

impl OrderBudget {
    pub fn new(bytes: usize) -> Arc<OrderBudget> {
        Arc::new(OrderBudget { limit: bytes, used: AtomicUsize::new(0) })
    }
}

impl Reservation {
    pub fn new(budget: &Arc<OrderBudget>) -> Reservation {
        Reservation { budget: budget.clone(), bytes: 0 }
    }

    #[cfg(test)]
    pub fn budget(&self) -> &Arc<OrderBudget> {
        &self.budget
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The bytes that nobody has reserved.
    pub fn room(&self) -> usize {
        self.budget.limit.saturating_sub(self.budget.used.load(Ordering::Relaxed))
    }

    /// Never fails: the owner asks for the room before it grows.
    pub fn resize(&mut self, bytes: usize) {
        if bytes > self.bytes {
            self.budget.used.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        } else if bytes < self.bytes {
            self.budget.used.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}
