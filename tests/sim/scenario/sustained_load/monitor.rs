//! The checks of one partition, which run for as long as the load.

use super::plan::Plan;
use crate::client::load::Traffic;

/// The time in which a leader detects a silent follower, ms: 1.5 s, and the interval of its checks.
pub const SILENCE_LIMIT: u64 = 2_000;
/// The same for a follower whose disk hangs, ms. It receives records for another 0.5 s, and completes their frame.
pub const STALL_LIMIT: u64 = 3_000;
/// The maximum age of the oldest record that a member of the ISR lacks, ms.
pub const LAG_LIMIT: u64 = 30_000;
/// The time in which a leader removes a follower that is much slower than another, ms: 10 s, and one more check.
const SLOWER_LIMIT: u64 = 10_500;
/// An ISR change goes to the controller and the voters, and then returns in the leader's metadata.
const ISR_CHANGE_ROUND_TRIPS: u64 = 3;

/// The fault of the follower. The other two nodes never have one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Disconnected,
    /// It has to leave the ISR within `limit`.
    Silent {
        since: u64,
        limit: u64,
    },
    Slow,
}

/// The state of a partition on its replicas.
pub struct Sample {
    pub now: u64,
    pub high_watermark: i64,
    /// `None` while the follower is down.
    pub follower_end: Option<i64>,
}

#[derive(Default)]
pub struct Monitor {
    replicas: usize,
    commit_bound: u64,
    consume_bound: u64,
    isr_change_time: u64,
    /// The follower is in the ISR.
    pub has_follower: bool,
    /// The first offset that the follower cannot have acknowledged.
    follower_end: i64,
    /// The last time at which a faulty follower was in the ISR. Records may wait until then.
    blocked_at: u64,
    consumed: i64,
    /// The last time at which the consumer advanced, or had all committed records.
    served_at: u64,
}

impl Monitor {
    pub fn new(plan: &Plan) -> Monitor {
        Monitor {
            replicas: plan.replicas,
            commit_bound: plan.commit_bound(),
            consume_bound: plan.consume_bound(),
            isr_change_time: ISR_CHANGE_ROUND_TRIPS * plan.round_trip(),
            has_follower: true,
            ..Monitor::default()
        }
    }

    /// Only a faulty follower may leave the ISR. `others` is the number of other members.
    pub fn check_isr(
        &mut self,
        has_follower: bool,
        others: usize,
        fault: Option<Fault>,
    ) -> Result<(), String> {
        let has_left = std::mem::replace(&mut self.has_follower, has_follower) && !has_follower;
        if others < self.replicas - 1 || has_left && fault.is_none() {
            return Err("a healthy follower has left the ISR".to_owned());
        }
        Ok(())
    }

    /// Whether the ISR has the follower, and waits for it.
    pub fn awaits_follower(&self, traffic: &Traffic) -> bool {
        self.has_follower && traffic.sent_at(self.follower_end).is_some()
    }

    pub fn check_progress(
        &mut self,
        sample: &Sample,
        traffic: &Traffic,
        fault: Option<Fault>,
    ) -> Result<(), String> {
        if !matches!(fault, Some(Fault::Silent { .. })) {
            self.follower_end = sample.follower_end.unwrap_or(self.follower_end);
        }
        self.follower_end = self.follower_end.max(if self.has_follower { sample.high_watermark } else { 0 });
        if let Some(fault) = fault.filter(|_| self.has_follower) {
            self.blocked_at = sample.now;
            self.check_eviction(sample.now, traffic, fault)?;
        }
        self.check_producer(sample, traffic)?;
        self.check_consumer(sample, traffic)
    }

    fn check_eviction(&self, now: u64, traffic: &Traffic, fault: Fault) -> Result<(), String> {
        let offset = self.follower_end;
        let Some(sent) = traffic.sent_at(offset) else { return Ok(()) };
        let deadline = match fault {
            Fault::Silent { since, limit } => sent.max(since) + limit,
            // The other follower lags by at most the commit bound, and this one may lag twice as much.
            Fault::Slow if self.replicas > 2 => {
                sent + LAG_LIMIT.min(SILENCE_LIMIT + 2 * self.commit_bound + SLOWER_LIMIT)
            }
            Fault::Disconnected | Fault::Slow => sent + LAG_LIMIT,
        };
        if now > deadline + self.isr_change_time {
            return Err(format!("the follower stays in the ISR without offset {offset}, sent at {sent} ms"));
        }
        Ok(())
    }

    fn check_producer(&self, sample: &Sample, traffic: &Traffic) -> Result<(), String> {
        for (offset, state) in [(sample.high_watermark, "committed"), (traffic.acknowledged, "acknowledged")]
        {
            let waited = traffic.sent_at(offset).map_or(0, |sent| sample.now - sent.max(self.blocked_at));
            if waited > self.commit_bound {
                return Err(format!("offset {offset} is not {state} after {waited} ms"));
            }
        }
        Ok(())
    }

    fn check_consumer(&mut self, sample: &Sample, traffic: &Traffic) -> Result<(), String> {
        if traffic.consumed > self.consumed || traffic.consumed >= sample.high_watermark {
            (self.consumed, self.served_at) = (traffic.consumed, sample.now);
        }
        let waited = sample.now - self.served_at;
        if waited > self.consume_bound {
            return Err(format!("offset {} is not consumed after {waited} ms", self.consumed));
        }
        Ok(())
    }
}
