//! Notices that members get nothing although the log has records, because a bound is reached.

use super::SharePartition;
use common::types::{Mono, Offset};
use std::time::Duration;

/// A busy group reaches its bounds all the time, but only briefly.
const NOTICE: Duration = Duration::from_secs(10);

/// The record for which later ones wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// `share.partition.max.record.locks` is reached.
    Window { oldest: Offset },
    /// The scanner for order by key is at a bound.
    Key { head: Offset, behind: usize },
    /// Too many records are leased, or await a retry between finished ones.
    Retries { oldest: Offset },
}

impl SharePartition {
    /// `None` unless a bound has kept records from members for some time.
    pub fn stall(&self, now: Mono) -> Option<Stall> {
        self.stalled.filter(|(end, since)| *end == self.window_end() && now.since(*since) >= NOTICE)?;
        match &self.order {
            Some(index) => index.longest_queue().map(|(head, behind)| Stall::Key { head, behind }),
            None if self.retries_wait_alone() && self.is_fragmented() => {
                Some(Stall::Retries { oldest: self.ranges.start() })
            }
            None if self.retries_wait_alone() && self.free_locks() > 0 => None,
            None => Some(Stall::Window { oldest: self.ranges.start() }),
        }
    }

    /// A member has found nothing to read below `end`.
    pub(super) fn found_nothing(&mut self, now: Mono, end: Offset) {
        let window_end = self.window_end();
        let is_held_back = match &self.order {
            Some(_) => window_end < end,
            None if self.retries_wait_alone() => window_end < end,
            None => window_end < end && self.next_available(window_end, end).is_some(),
        };
        let earlier = self.stalled.filter(|(known, _)| *known == window_end);
        self.stalled = earlier.or(Some((window_end, now))).filter(|_| is_held_back);
    }

    /// The first offset that the bounds exclude.
    fn window_end(&self) -> Offset {
        match &self.order {
            Some(index) => index.scanned,
            None if self.retries_wait_alone() => self.ranges.end(),
            None => self.lockable().last + 1,
        }
    }
}
