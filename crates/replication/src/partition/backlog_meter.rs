//! Separates the existing records that a move copies from those that are produced meanwhile. Only the former count
//! against the balancer's throttle and a move's share of its disk, so a partition with more traffic still catches up.

/// Positions are offsets or bytes.
#[derive(Debug, Default)]
pub(crate) struct BacklogMeter {
    /// The smallest lag so far.
    least: Option<u64>,
    lag: u64,
}

impl BacklogMeter {
    /// Whether producers are currently faster than the copy.
    pub(crate) fn is_losing(&self) -> bool {
        self.least.is_some_and(|least| least < self.lag)
    }

    /// A step of `bytes` has advanced the copy by `copied`, and left it `lag` behind. Returns the bytes to charge.
    pub fn charge(&mut self, bytes: usize, copied: u64, lag: u64) -> usize {
        let before = self.least.unwrap_or(u64::MAX);
        (self.least, self.lag) = (Some(before.min(lag)), lag);
        (bytes as f64 * before.saturating_sub(lag).min(copied) as f64 / copied.max(1) as f64) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steps_that_reduce_the_lag_are_charged() {
        let mut meter = BacklogMeter::default();
        assert_eq!([90, 80, 95, 85, 75].map(|lag| meter.charge(1000, 10, lag)), [1000, 1000, 0, 0, 500]);
    }
}
