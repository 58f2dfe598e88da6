//! Members that acquire records and never acknowledge any, such as a client that fetches but returns nothing from
//! `poll`. They must not use up the delivery attempts of records that no application has seen.
//!
//! | locks that expire without any acknowledgement | delivery attempts | the member acquires |
//! |---|---|---|
//! | the first time | count: the record may have hung its worker | as usual |
//! | from the second time on | do not count | single records, after growing pauses |
//!
//! Any acknowledgement ends this, even a refused one, and so does a new session.

use crate::limits::ShareLimits;
use common::types::Mono;
use std::collections::BTreeMap;

/// The number of timeouts from which on a member is stuck.
const STUCK_FROM: u32 = 2;
/// The longest pause is the lock duration, doubled this often.
const MAX_DOUBLINGS: u32 = 5;

#[derive(Clone, Default)]
pub(crate) struct SilentMembers(BTreeMap<String, Silence>);

/// The events since a member's last acknowledgement. Locks are identified by their ends; `Mono::MAX` is none.
#[derive(Clone, Copy)]
struct Silence {
    first_lock: Mono,
    /// The first lock since the first timeout.
    first_uncounted_lock: Mono,
    /// The first lock since the last timeout. Its expiry is the next one.
    next_timeout: Mono,
    timeouts: u32,
    paused_until: Mono,
    fetched_at: Mono,
}

const NONE: Silence = Silence {
    first_lock: Mono::MAX,
    first_uncounted_lock: Mono::MAX,
    next_timeout: Mono::MAX,
    timeouts: 0,
    paused_until: Mono::MIN,
    fetched_at: Mono::MIN,
};

impl SilentMembers {
    pub fn acquired(&mut self, member: &str, lock_end: Mono) {
        let silence = match self.0.get_mut(member) {
            Some(silence) => silence,
            None => self.0.entry(member.to_owned()).or_insert(NONE),
        };
        silence.first_lock = silence.first_lock.min(lock_end);
        silence.next_timeout = silence.next_timeout.min(lock_end);
        if silence.timeouts > 0 {
            silence.first_uncounted_lock = silence.first_uncounted_lock.min(lock_end);
        }
        if silence.timeouts >= STUCK_FROM {
            silence.paused_until = lock_end;
        }
    }

    pub fn fetched(&mut self, member: &str, now: Mono) {
        if let Some(silence) = self.0.get_mut(member) {
            silence.fetched_at = now;
        }
    }

    pub fn acknowledged(&mut self, member: &str) {
        if let Some(silence) = self.0.get_mut(member) {
            *silence = NONE;
        }
    }

    pub fn left(&mut self, member: &str) {
        self.0.remove(member);
    }

    pub(crate) fn lock_expired(&mut self, member: &str, lock_end: Mono, limits: ShareLimits, now: Mono) {
        let Some(silence) = self.0.get_mut(member).filter(|silence| lock_end >= silence.next_timeout) else {
            return;
        };
        silence.timeouts = silence.timeouts.saturating_add(1);
        silence.next_timeout = Mono::MAX;
        if let Some(doublings) = silence.timeouts.checked_sub(STUCK_FROM) {
            silence.paused_until = now.plus(limits.lock_duration * (1 << doublings.min(MAX_DOUBLINGS)));
        }
    }

    /// Whether a lock that ends without an outcome counts as the record's attempt number `count`. The last attempt
    /// does not if the member was still fetching late in the lock: a worker that hangs on a record does not fetch.
    pub fn counts(&self, member: &str, lock_end: Mono, count: i16, limits: ShareLimits) -> bool {
        let silence = self.of(member);
        let is_unseen =
            lock_end >= silence.first_lock && silence.fetched_at.plus(limits.lock_duration / 2) >= lock_end;
        lock_end < silence.first_uncounted_lock && !(is_unseen && count >= limits.delivery_count)
    }

    pub fn is_stuck(&self, member: &str) -> bool {
        self.of(member).timeouts >= STUCK_FROM
    }

    pub fn is_paused(&self, member: &str, now: Mono) -> bool {
        self.of(member).paused_until > now
    }

    pub fn stuck(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(_, silence)| silence.timeouts >= STUCK_FROM).map(|(member, _)| member.as_str())
    }

    /// The members that have acknowledged nothing since they got a lock which ends by `time`.
    pub(crate) fn with_lock_until(&self, time: Mono) -> impl Iterator<Item = &str> {
        let due = self.0.iter().filter(move |(_, silence)| silence.next_timeout <= time);
        due.map(|(member, _)| member.as_str())
    }

    fn of(&self, member: &str) -> &Silence {
        self.0.get(member).unwrap_or(&NONE)
    }
}
