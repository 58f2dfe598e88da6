//! The recent past of a group, which explains its lag to administrators.

use super::machine::GroupMachine;
use common::types::Wall;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The most rebalances of a group that are kept. They are lost with the coordinator.
const REBALANCES: usize = 5;
/// Clients choose the texts.
const MAX_REASON_CHARS: usize = 200;
/// The time over which the progress of a group is measured, at least.
const PROGRESS_WINDOW: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebalance {
    pub at: Wall,
    pub reason: String,
}

/// The last rebalances, the newest first.
#[derive(Debug, Default)]
pub(crate) struct RebalanceHistory(VecDeque<Rebalance>);

/// The offset of a commit before the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EarlierCommit {
    pub offset: i64,
    pub at: Wall,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupHistory {
    /// The newest first.
    pub rebalances: Vec<Rebalance>,
    /// By topic and partition.
    pub commits: BTreeMap<(String, i32), EarlierCommit>,
}

impl RebalanceHistory {
    pub fn add(&mut self, at: Wall, reason: &str) {
        self.0.truncate(REBALANCES - 1);
        self.0.push_front(Rebalance { at, reason: reason.chars().take(MAX_REASON_CHARS).collect() });
    }
}

impl EarlierCommit {
    /// The commit to compare with one at `time`, which replaces `previous`.
    pub fn before(time: Wall, previous: EarlierCommit, earlier: Option<EarlierCommit>) -> EarlierCommit {
        earlier.filter(|earlier| time.since(earlier.at) < PROGRESS_WINDOW).unwrap_or(previous)
    }
}

impl GroupMachine {
    pub fn history(&self, group: &str) -> GroupHistory {
        let rebalances = self.groups.get(group).map(|entry| entry.rebalances.0.iter().cloned().collect());
        let topics = self.offsets.of(group).into_iter().flatten();
        let commits = topics.flat_map(|(topic, partitions)| {
            let earlier = partitions.iter().filter_map(|(at, found)| Some((*at, found.earlier?)));
            earlier.map(move |(at, earlier)| ((topic.clone(), at), earlier))
        });
        GroupHistory { rebalances: rebalances.unwrap_or_default(), commits: commits.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_measured_over_a_minute() {
        let commit =
            |second: i64| EarlierCommit { offset: second * 10, at: Wall::from_unix_ms(second * 1000) };
        let mut earlier = None;
        let mut spans = vec![];
        for second in (5..200).step_by(5) {
            let found = EarlierCommit::before(commit(second).at, commit(second - 5), earlier);
            spans.push(commit(second).at.since(found.at).as_secs());
            earlier = Some(found);
        }
        assert_eq!((spans.iter().min(), spans.iter().max()), (Some(&5), Some(&55)));
    }

    #[test]
    fn a_long_text_of_a_client_is_cut() {
        let mut history = RebalanceHistory::default();
        (0..9).for_each(|at| history.add(Wall::from_unix_ms(at), &"ä".repeat(999)));
        assert_eq!((history.0.len(), history.0[0].at), (REBALANCES, Wall::from_unix_ms(8)));
        assert_eq!(history.0[0].reason.chars().count(), MAX_REASON_CHARS);
    }
}
