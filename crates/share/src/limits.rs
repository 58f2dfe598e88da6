//! The group's settings that apply to single records.

use crate::delivery::{DeadLetterReason, DeliveryState};
use common::types::Mono;
use std::time::Duration;

/// The highest `group.share.max.delivery.count.limit`. Only the retries of queues lead to more attempts.
const MAX_COUNTED_LIMIT: i16 = 25;
/// With more attempts than that, records are isolated after so many, as they are with the default of five.
const ATTEMPTS_TOGETHER: i16 = 3;
/// Of more attempts than that, only so many last ones count towards the isolation of leased records.
const LAST_LEASES: i16 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareLimits {
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`
    pub delivery_count: i16,
    /// `drave.share.backoff.ms`: the time between the release of a record and its second delivery.
    pub backoff: Duration,
    /// `drave.share.backoff.max.ms`
    pub max_backoff: Duration,
    /// `drave.share.breaker.ms`: the first pause after nearly all records have failed. Zero: there is none.
    pub breaker_pause: Duration,
    /// `share.partition.max.record.locks`: the span of offsets from the first unfinished record to the last acquired
    /// one. With a filter, only unfinished records count; with a back-off or order by key, only locked ones.
    pub record_locks: u32,
    /// Whether the group has a topic for dead letters: `errors.deadletterqueue.topic.name`.
    pub has_dead_letter_topic: bool,
    /// Whether the group has `drave.share.filter`.
    pub has_filter: bool,
}

impl ShareLimits {
    /// The state of a record whose lock ended without an outcome.
    pub(crate) fn after_release(self, delivery_count: i16) -> DeliveryState {
        if delivery_count >= self.delivery_count {
            self.after_failure(DeadLetterReason::DeliveryLimit)
        } else {
            DeliveryState::Available
        }
    }

    /// The time from which on a record that is released now may be delivered again. `Mono::MIN`: at once.
    pub(crate) fn backoff_end(self, delivery_count: i16, now: Mono) -> Mono {
        if !self.backs_off() {
            return Mono::MIN;
        }
        let end = now.plus(self.growing(self.backoff, delivery_count));
        // Neighbours that fail one by one stay a single range if their back-offs end on the same second.
        let is_rounded = self.retries_long() && end.since(now) >= Duration::from_secs(8);
        let rest = if is_rounded { (1000 - end.ms() % 1000) % 1000 } else { 0 };
        end.plus(Duration::from_millis(rest))
    }

    pub(crate) fn backs_off(self) -> bool {
        !self.backoff.is_zero()
    }

    fn retries_long(self) -> bool {
        self.delivery_count > MAX_COUNTED_LIMIT
    }

    /// The end of the nth pause in a row in which nothing is delivered.
    pub(crate) fn pause_end(self, nth: i16, now: Mono) -> Mono {
        now.plus(self.growing(self.breaker_pause, nth))
    }

    /// The nth wait, if each one is twice as long as the one before.
    fn growing(self, first: Duration, nth: i16) -> Duration {
        let doublings = u32::from(nth.clamp(1, 32).unsigned_abs()) - 1;
        first.saturating_mul(1 << doublings).min(self.max_backoff)
    }

    /// The state of a record that the group gives up.
    pub(crate) fn after_failure(self, reason: DeadLetterReason) -> DeliveryState {
        if self.has_dead_letter_topic { DeliveryState::Archiving(reason) } else { DeliveryState::Dropped }
    }

    /// The most records that may be delivered together after `delivery_count` attempts, of `together` with as many. One
    /// of them may crash its consumers, and must not use up the attempts of the others (KAFKA-17541). `None`: all.
    pub(crate) fn isolated_part(self, delivery_count: i16, together: impl FnOnce() -> i64) -> Option<i64> {
        let half = (self.delivery_count / 2 + self.delivery_count % 2).max(2);
        let half = if self.retries_long() { ATTEMPTS_TOGETHER } else { half };
        if delivery_count > 0 && delivery_count >= self.delivery_count - 1 {
            return Some(1);
        }
        let halvings = u32::try_from(delivery_count - half + 1).ok().filter(|halvings| *halvings > 0)?;
        Some(together().checked_shr(halvings).unwrap_or(0).max(1))
    }

    /// The delivery count by which a leased record is isolated. Workers also end leases in order to wait, so a high
    /// count is no sign of a bad record, and only the last attempts need protection.
    pub(crate) fn count_for_isolation(self, delivery_count: i16) -> i16 {
        match self.delivery_count {
            i16::MAX => 0,
            limit if self.retries_long() && delivery_count < limit - 1 => {
                (delivery_count - (limit - LAST_LEASES)).max(0)
            }
            _ => delivery_count,
        }
    }

    /// Whether the attempt after `delivery_count` others is isolated: its records are the only ones of their response.
    pub fn is_late(self, delivery_count: i16) -> bool {
        self.isolated_part(delivery_count, || 1).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: ShareLimits = ShareLimits {
        lock_duration: Duration::ZERO,
        delivery_count: 5,
        backoff: Duration::ZERO,
        max_backoff: Duration::ZERO,
        breaker_pause: Duration::ZERO,
        record_locks: 1,
        has_dead_letter_topic: false,
        has_filter: false,
    };

    #[test]
    fn the_backoff_doubles_up_to_its_limit() {
        let backoff = Duration::from_millis(100);
        let limits = ShareLimits { backoff, max_backoff: Duration::from_secs(1), ..LIMITS };
        let waits = [1, 2, 3, 4, 5, i16::MAX].map(|count| limits.backoff_end(count, Mono::MIN).ms());
        assert_eq!(waits, [100, 200, 400, 800, 1_000, 1_000]);
        assert_eq!(LIMITS.backoff_end(3, Mono::FIRST), Mono::MIN);
    }

    #[test]
    fn late_attempts_deliver_fewer_records_at_once() {
        let parts = |limit: i16| {
            let limits = ShareLimits { delivery_count: limit, ..LIMITS };
            (0..limit).map(|count| limits.isolated_part(count, || 100).unwrap_or(100)).collect::<Vec<_>>()
        };
        assert_eq!(parts(1), [100]);
        assert_eq!(parts(2), [100, 1]);
        assert_eq!(parts(3), [100, 100, 1]);
        assert_eq!(parts(5), [100, 100, 100, 50, 1]);
        assert_eq!(parts(10), [100, 100, 100, 100, 100, 50, 25, 12, 6, 1]);
        assert_eq!(parts(366)[..10], [100, 100, 100, 50, 25, 12, 6, 3, 1, 1]);
    }
}
