//! A histogram of durations. Its buckets grow with the duration, so that a quantile is wrong by an eighth at most.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Buckets for each doubling of the duration.
const STEPS: u64 = 4;
/// Enough for 71 minutes. Longer durations count as that.
const BUCKETS: usize = 128;

/// Records durations. Any thread may do so at any time.
#[derive(Debug)]
pub struct DurationHistogram {
    buckets: [AtomicU64; BUCKETS],
    micros: AtomicU64,
}

/// The durations that a histogram had recorded at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Durations {
    buckets: [u64; BUCKETS],
    micros: u64,
}

impl DurationHistogram {
    pub const fn new() -> DurationHistogram {
        DurationHistogram { buckets: [const { AtomicU64::new(0) }; BUCKETS], micros: AtomicU64::new(0) }
    }

    pub fn record(&self, duration: Duration) {
        let micros = duration.as_micros() as u64;
        self.buckets[bucket_of(micros)].fetch_add(1, Ordering::Relaxed);
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }

    pub fn read(&self) -> Durations {
        let buckets = std::array::from_fn(|at| self.buckets[at].load(Ordering::Relaxed));
        Durations { buckets, micros: self.micros.load(Ordering::Relaxed) }
    }
}

impl Default for DurationHistogram {
    fn default() -> DurationHistogram {
        DurationHistogram::new()
    }
}

impl Default for Durations {
    fn default() -> Durations {
        Durations { buckets: [0; BUCKETS], micros: 0 }
    }
}

impl Durations {
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// The sum in seconds.
    pub fn sum(&self) -> f64 {
        self.micros as f64 / 1e6
    }

    /// The mean in seconds, or 0 without a duration.
    pub fn mean(&self) -> f64 {
        self.sum() / self.count().max(1) as f64
    }

    /// The number of durations below 2^`exponent` microseconds.
    pub fn below(&self, exponent: u32) -> u64 {
        self.buckets[..bucket_of(1 << exponent)].iter().sum()
    }

    /// The quantile in seconds, or 0 without a duration.
    pub fn quantile(&self, quantile: f64) -> f64 {
        let rank = (self.count() as f64 * quantile).ceil().max(1.0) as u64;
        let mut seen = 0;
        for (at, count) in self.buckets.iter().enumerate() {
            seen += count;
            if seen >= rank {
                // The middle of the bucket.
                return (lower_bound(at) + lower_bound(at + 1)) as f64 / 2e6;
            }
        }
        0.0
    }

    /// Adds durations of zero, for requests without this stage.
    #[must_use]
    pub fn with_zeros(mut self, count: u64) -> Durations {
        self.buckets[0] += count;
        self
    }

    #[must_use]
    pub fn plus(&self, other: &Durations) -> Durations {
        let buckets = std::array::from_fn(|at| self.buckets[at] + other.buckets[at]);
        Durations { buckets, micros: self.micros + other.micros }
    }

    /// The durations recorded since `earlier`, an earlier state of the same histogram.
    #[must_use]
    pub fn since(&self, earlier: &Durations) -> Durations {
        let buckets = std::array::from_fn(|at| self.buckets[at].saturating_sub(earlier.buckets[at]));
        Durations { buckets, micros: self.micros.saturating_sub(earlier.micros) }
    }
}

fn bucket_of(micros: u64) -> usize {
    if micros < STEPS {
        return micros as usize;
    }
    let exponent = u64::from(micros.ilog2());
    let step = (micros >> (exponent - 2)) % STEPS;
    (((exponent - 1) * STEPS + step) as usize).min(BUCKETS - 1)
}

/// The shortest duration of a bucket in microseconds.
fn lower_bound(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    if bucket < STEPS { bucket } else { (STEPS + bucket % STEPS) << (bucket / STEPS - 1) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn each_duration_lies_within_its_bucket(micros in 0..(1_u64 << 32)) {
            let bucket = bucket_of(micros);
            prop_assert!(lower_bound(bucket) <= micros && micros < lower_bound(bucket + 1));
        }
    }

    #[test]
    fn quantiles_counts_and_sums_are_those_of_the_durations() {
        let histogram = DurationHistogram::new();
        (1..=1000).for_each(|millis| histogram.record(Duration::from_millis(millis)));
        let all = histogram.read();
        assert_eq!((all.count(), all.sum(), all.mean()), (1000, 500.5, 0.5005));
        for (quantile, expected) in [(0.5, 0.5), (0.99, 0.99), (1.0, 1.0)] {
            let found = all.quantile(quantile);
            assert!((found / expected - 1.0).abs() < 0.125, "{quantile}: {found}");
        }
        // 2^19 µs are 524 ms.
        assert_eq!(all.below(19), 524);
        histogram.record(Duration::from_secs(2));
        let newest = histogram.read().since(&all);
        assert_eq!((newest.count(), newest.sum()), (1, 2.0));
        assert_eq!(Durations::default().quantile(0.5), 0.0);
        histogram.record(Duration::MAX);
        assert_eq!(histogram.read().count(), 1002);
    }
}
