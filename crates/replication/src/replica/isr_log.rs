//! Logs ISR changes: one line for all partitions with the same follower and reason.

use crate::partition::state::IsrReason;
use common::types::BrokerId;
use std::collections::BTreeMap;

const MAX_NAMED_PARTITIONS: usize = 5;

/// The names of the partitions whose ISR has changed since the last check.
#[derive(Default)]
pub(super) struct IsrLog(BTreeMap<(BrokerId, IsrReason), Vec<String>>);

impl IsrLog {
    pub fn add(&mut self, partition: String, follower: BrokerId, reason: IsrReason) {
        self.0.entry((follower, reason)).or_default().push(partition);
    }

    pub fn write(self) {
        for ((follower, reason), partitions) in self.0 {
            let line = line(follower, reason, partitions);
            if matches!(reason, IsrReason::Silent | IsrReason::Lagging | IsrReason::Slower) {
                tracing::warn!("{line}; check its disk, and its link to this broker");
            } else {
                tracing::info!("{line}");
            }
        }
    }
}

fn line(follower: BrokerId, reason: IsrReason, mut partitions: Vec<String>) -> String {
    partitions.sort();
    partitions.dedup();
    let partitions = match partitions.len() {
        ..=MAX_NAMED_PARTITIONS => partitions.join(", "),
        count => format!("{count} partitions ({}, ...)", partitions[..MAX_NAMED_PARTITIONS].join(", ")),
    };
    let (verb, why) = match reason {
        IsrReason::Silent => ("left", "it stopped fetching records for longer than replica.lag.time.max.ms"),
        IsrReason::Lagging => ("left", "it receives records, but exceeded the maximum replication lag"),
        IsrReason::Slower => {
            ("left", "it is persistently slower than another follower, and delayed producers")
        }
        IsrReason::Unavailable => ("left", "it is fenced, stopping or restarted, or its replica is offline"),
        IsrReason::Reassigned => ("left", "its replica was reassigned"),
        IsrReason::CaughtUp => ("joined", "it has caught up"),
    };
    format!("broker {follower} {verb} the ISR of {partitions}: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_partitions_are_summarized() {
        let of =
            |count| line(BrokerId(2), IsrReason::CaughtUp, (0..count).map(|n| format!("t-{n}")).collect());
        assert_eq!(of(2), "broker 2 joined the ISR of t-0, t-1: it has caught up");
        assert_eq!(
            of(9),
            "broker 2 joined the ISR of 9 partitions (t-0, t-1, t-2, t-3, t-4, ...): it has caught up"
        );
    }
}
