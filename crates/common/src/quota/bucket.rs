//! A token bucket. Pure: time is an argument.
//!
//! ```text
//!   now - burst          now            paid_at
//!   ─────┼────────────────┼────────────────┼──►   everything taken so far is paid at `paid_at`;
//!        │ as much may be taken at once    │      the bucket is empty until then
//! ```

use crate::types::Mono;
use std::time::Duration;

/// Rounding errors below this time, in seconds, are no debt.
const TOLERANCE: f64 = 1e-6;

/// How far a bucket may be ahead of its rate, and behind it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BucketLimits {
    /// A full bucket holds the units of this many seconds.
    pub burst: f64,
    /// Limits the debt to the units of this many seconds, unless a single call takes more.
    pub max_debt: f64,
}

/// Units that may be taken at a rate, such as bytes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TokenBucket {
    pub(super) limits: BucketLimits,
    /// Units per second. `None` for no limit.
    rate: Option<f64>,
    /// In seconds.
    paid_at: f64,
}

impl TokenBucket {
    /// Starts with a full bucket.
    pub fn new(limits: BucketLimits, rate: Option<f64>, now: Mono) -> TokenBucket {
        TokenBucket { limits, rate, paid_at: seconds(now) - limits.burst }
    }

    /// Changes the rate. The bucket is full if it had no limit before. A debt remains.
    pub fn set_rate(&mut self, rate: Option<f64>, now: Mono) {
        if self.rate == rate {
            return;
        }
        let now = seconds(now);
        let balance = match (self.rate, rate) {
            (Some(old), Some(new)) if old > 0.0 && new > 0.0 => (self.paid_at - now) * old / new,
            _ => -self.limits.burst,
        };
        (self.rate, self.paid_at) = (rate, now + balance.max(-self.limits.burst));
    }

    pub fn rate(&self) -> Option<f64> {
        self.rate
    }

    /// Takes units, even if more than available.
    pub fn take(&mut self, units: f64, now: Mono) {
        let Some(rate) = self.rate.filter(|_| units > 0.0) else { return };
        let now = seconds(now);
        let cost = units / rate;
        let paid_at = self.paid_at.max(now - self.limits.burst) + cost;
        self.paid_at = paid_at.min(now + cost.max(self.limits.max_debt));
    }

    /// Gives back units that were taken and not used.
    pub fn put_back(&mut self, units: f64) {
        if let Some(rate) = self.rate.filter(|rate| *rate > 0.0) {
            self.paid_at -= units / rate;
        }
    }

    /// The time until units may be taken again. `None` for never.
    pub fn wait(&self, now: Mono) -> Option<Duration> {
        match self.rate {
            None => Some(Duration::ZERO),
            Some(0.0) => None,
            Some(_) if self.paid_at - seconds(now) <= TOLERANCE => Some(Duration::ZERO),
            Some(_) => {
                let missing_ms = ((self.paid_at - seconds(now) - TOLERANCE) * 1000.0).ceil();
                Some(Duration::from_millis(missing_ms as u64))
            }
        }
    }
}

fn seconds(time: Mono) -> f64 {
    time.since(Mono::MIN).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::time;
    use proptest::prelude::*;

    const MS: fn(u64) -> Option<Duration> = |ms| Some(Duration::from_millis(ms));
    const LIMITS: BucketLimits = BucketLimits { burst: 1.0, max_debt: 10.0 };

    fn bucket(rate: f64) -> TokenBucket {
        TokenBucket::new(LIMITS, Some(rate), time(0))
    }

    #[test]
    fn a_debt_is_paid_before_units_may_be_taken() {
        let mut bucket = bucket(1000.0);
        bucket.take(1000.0, time(0));
        assert_eq!(bucket.wait(time(0)), MS(0), "as much as the bucket holds");
        bucket.take(2000.0, time(0));
        assert_eq!(bucket.wait(time(0)), MS(2000));
        assert_eq!(bucket.wait(time(1999)), MS(1));
        assert_eq!(bucket.wait(time(2000)), MS(0));
        bucket.put_back(500.0);
        assert_eq!(bucket.wait(time(1000)), MS(500));
    }

    #[test]
    fn the_debt_of_many_small_calls_is_limited() {
        let mut many = bucket(1000.0);
        (0..100).for_each(|_| many.take(1000.0, time(0)));
        assert_eq!(many.wait(time(0)), MS(10_000), "ten seconds at the rate");
        let mut single = bucket(1000.0);
        single.take(101_000.0, time(0));
        assert_eq!(single.wait(time(0)), MS(100_000), "the whole debt of a single call");
    }

    #[test]
    fn a_full_bucket_holds_the_units_of_its_burst() {
        let mut bucket = bucket(1000.0);
        bucket.take(1001.0, time(1_000_000));
        assert_eq!(bucket.wait(time(1_000_000)), MS(1));
    }

    #[test]
    fn a_bucket_without_limit_has_no_wait_and_no_debt() {
        let mut bucket = TokenBucket::new(LIMITS, None, time(0));
        bucket.take(1e18, time(0));
        assert_eq!(bucket.wait(time(0)), MS(0));
        bucket.set_rate(Some(1000.0), time(5));
        assert_eq!(bucket.wait(time(5)), MS(0), "starts full");
        bucket.take(1500.0, time(5));
        bucket.set_rate(Some(10.0), time(5));
        assert_eq!(bucket.wait(time(5)), MS(50_000), "the debt remains");
        bucket.set_rate(None, time(6));
        assert_eq!(bucket.wait(time(6)), MS(0));
    }

    #[test]
    fn a_rate_of_zero_blocks_until_it_changes() {
        let mut bucket = bucket(0.0);
        bucket.take(1.0, time(0));
        assert_eq!(bucket.wait(time(1_000_000)), None);
        bucket.set_rate(Some(1.0), time(1_000_000));
        assert_eq!(bucket.wait(time(1_000_000)), MS(0));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn callers_that_wait_stay_below_the_rate(
            rate in 1..10_000_000u32,
            pieces in prop::collection::vec(0..5_000_000u32, 1..50),
        ) {
            let rate = f64::from(rate);
            let mut bucket = bucket(rate);
            let mut now = time(0);
            let mut taken = 0.0;
            let largest = pieces.iter().copied().max().unwrap_or(0);
            for units in pieces {
                now = now.plus(bucket.wait(now).unwrap());
                prop_assert_eq!(bucket.wait(now), Some(Duration::ZERO));
                bucket.take(f64::from(units), now);
                taken += f64::from(units);
                let passed = now.since(time(0)).as_secs_f64();
                let brought = rate * (1.0 + passed + 2.0 * TOLERANCE);
                prop_assert!(taken <= brought + f64::from(largest));
            }
        }
    }
}
