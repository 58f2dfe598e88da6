//! Divides bandwidth equally between the writers that want more than their share (fair queueing).
//!
//! A writer is charged after its write, and waits before the next one until the *level*, the bytes that each may have
//! written, reaches its *position*. A writer that is slower than the level never waits.

use std::collections::BTreeMap;
use std::task::Waker;

/// The unused bytes that a writer keeps. Small writers live on them while the level stands still.
const SAVINGS: i64 = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct FairQueue {
    level: i64,
    /// The level's last rise, which each writer may use besides its savings.
    allowance: i64,
    /// Admitted bytes, less those charged since.
    balance: i64,
    waiting: BTreeMap<Ticket, Waiting>,
    tickets: u64,
}

/// A position, and a number that makes it unique.
type Ticket = (i64, u64);

#[derive(Debug, Default)]
struct Waiting {
    /// The size of the last write, as an estimate of the next.
    bytes: i64,
    waker: Option<Waker>,
}

/// One writer's use of a queue.
#[derive(Debug, Default)]
pub(super) struct Account {
    position: Option<i64>,
    ticket: Option<Ticket>,
}

impl FairQueue {
    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether the writer begins to wait.
    pub fn charge(&mut self, account: &mut Account, bytes: i64) -> bool {
        // The allowance lapses if more writers use it than were expected.
        if self.balance < -self.allowance {
            self.allowance = 0;
        }
        self.balance -= bytes;
        let position =
            account.position.unwrap_or(i64::MIN).max(self.level - self.allowance - SAVINGS) + bytes;
        account.position = Some(position);
        let earlier = account.ticket.take().and_then(|ticket| self.waiting.remove(&ticket));
        if position <= self.level {
            return false;
        }
        self.tickets += 1;
        let ticket = *account.ticket.insert((position, self.tickets));
        let begins = earlier.is_none();
        let earlier = earlier.unwrap_or_default();
        self.waiting.insert(ticket, Waiting { bytes: earlier.bytes + bytes, ..earlier });
        begins
    }

    /// Whether the writer still waits. If so, `waker` is woken at its turn.
    pub fn is_waiting(&mut self, account: &Account, waker: &Waker) -> bool {
        let waiting = account.ticket.and_then(|ticket| self.waiting.get_mut(&ticket));
        waiting.map(|waiting| waiting.waker = Some(waker.clone())).is_some()
    }

    /// Admits `room` bytes, which may be negative, but at least `guaranteed` ones less what writers have overdrawn.
    pub fn admit(&mut self, room: i64, guaranteed: i64) {
        self.balance = room.max(self.balance.min(0) + guaranteed);
        let (earlier_level, writers) = (self.level, self.waiting.len() as i64);
        let (mut left, mut released, mut reached) = (self.balance, 0, self.level);
        // Released writers must be able to catch up with the next one, or large requests would get a larger share.
        while let Some(next) = self.waiting.first_entry()
            && (next.key().0 - reached) * released < left
        {
            let ((position, _), waiting) = next.remove_entry();
            // Many writers can have one position. After a jump to it, the level would stand still for all their turns.
            self.level = (self.level + waiting.bytes / writers).clamp(position - waiting.bytes, position);
            (left, released, reached) = (left - waiting.bytes, released + 1, position);
            waiting.waker.into_iter().for_each(Waker::wake);
        }
        if left > 0 {
            // Writers that have not waited will probably not use a larger share either.
            self.level = reached + left / released.max(1);
        }
        self.allowance = self.level - earlier_level;
    }
}
