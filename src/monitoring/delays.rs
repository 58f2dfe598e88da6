//! The delays that make requests slow, compared with the last hour.

use super::counters::CounterState;
use super::observation::{HostedPartition, Observation};
use common::metrics::Durations;
use common::types::counted;
use std::fmt::Write;

/// A cause of delays.
struct Cause {
    name: &'static str,
    times: fn(&CounterState) -> Option<Durations>,
    /// The partition or client that it affects most.
    most_affected: fn(&Observation) -> Option<String>,
}

const CAUSES: &[Cause; 5] = &[
    Cause {
        name: "write records",
        times: |state| Some(state.apis.get("Produce")?.times.local.clone()),
        most_affected: |_| None,
    },
    Cause { name: "sync to disk", times: |state| Some(state.log_flushes.clone()), most_affected: |_| None },
    Cause {
        name: "wait for followers",
        times: |state| Some(state.apis.get("Produce")?.times.remote.clone()),
        most_affected: slowest_partition,
    },
    Cause {
        name: "wait for memory",
        times: |state| Some(state.memory_waits.clone()),
        most_affected: |_| None,
    },
    Cause {
        name: "wait for a quota",
        times: |state| {
            let throttled = |api: &str| Some(&state.apis.get(api)?.times.throttle);
            Some(throttled("Produce")?.plus(throttled("Fetch")?))
        },
        most_affected: most_limited_client,
    },
];

/// The number of delays by each cause, and their sum in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct DelayTotals([(u64, f64); CAUSES.len()]);

impl DelayTotals {
    pub fn of(state: &CounterState) -> DelayTotals {
        let total = |cause: &Cause| (cause.times)(state).map(|times| (times.count(), times.sum()));
        DelayTotals(CAUSES.each_ref().map(|cause| total(cause).unwrap_or_default()))
    }

    #[must_use]
    pub fn since(&self, earlier: &DelayTotals) -> DelayTotals {
        let growth = |at: usize| {
            let ((count, seconds), (earlier_count, earlier_seconds)) = (self.0[at], earlier.0[at]);
            (count.saturating_sub(earlier_count), seconds - earlier_seconds)
        };
        DelayTotals(std::array::from_fn(growth))
    }

    /// The mean delay by a cause in milliseconds, or `-` if there was none.
    fn mean(&self, cause: usize) -> String {
        match self.0[cause] {
            (0, _) => "-".into(),
            (count, seconds) => format!("{:.2}", seconds * 1e3 / count as f64),
        }
    }
}

/// Writes a line for each cause: its name, the mean delay of the last minute or two, that of the last hour, and the
/// most affected partition or client, with tabs between them.
pub fn report(at: &Observation) -> String {
    let (hour, now) = at.counters.delays();
    let mut lines = String::new();
    for (number, cause) in CAUSES.iter().enumerate() {
        let affected = (cause.most_affected)(at).unwrap_or("-".into()).replace(char::is_control, " ");
        let (now, hour) = (now.mean(number), hour.mean(number));
        // Cannot fail.
        let _ = writeln!(lines, "{}\t{now}\t{hour}\t{affected}", cause.name);
    }
    lines
}

/// The partition with the most records that its followers lack.
fn slowest_partition(at: &Observation) -> Option<String> {
    let lag = |partition: &&HostedPartition| partition.offsets.log_end - partition.offsets.high_watermark;
    let slowest = at.led().max_by_key(lag).filter(|partition| lag(partition) > 0)?;
    Some(format!("{}-{}, {}", slowest.topic, slowest.image.index, counted(lag(&slowest), "record")))
}

fn most_limited_client(at: &Observation) -> Option<String> {
    let first = at.waiting_clients.first()?;
    Some(format!("user {}, client {}, {:.0?}", first.user, first.client_id, first.wait))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_are_means_of_their_time() {
        let earlier = DelayTotals([(100, 1.0); CAUSES.len()]);
        let mut now = earlier;
        now.0[1] = (104, 1.5);
        let growth = now.since(&earlier);
        assert_eq!([0, 1].map(|cause| growth.mean(cause)), ["-", "125.00"]);
    }
}
