//! The memory limit for the members of a shard's groups (`drave.group.member.memory.bytes`).

use super::machine::GroupMachine;
use common::problems::Problem;
use common::types::{ErrorCode, Mono};
use std::collections::VecDeque;
use std::time::Duration;
use storage::sync::Mutex;

/// A refused client usually exits, so nothing but time ends the report.
const REPORT_TIME: Duration = Duration::from_secs(300);
/// Clients choose the number of groups.
const REPORTED_GROUPS_MAX: usize = 32;

impl GroupMachine {
    /// The bytes by which a group may grow. It gets half of what the others leave, so that it cannot lock them out.
    pub(super) fn free_memory(&self, group: &str) -> usize {
        let own = self.groups.get(group).map_or(0, |entry| entry.memory(group));
        let available = self.config.member_memory_max_bytes.saturating_sub(self.member_memory - own);
        (available / 2).saturating_sub(own)
    }

    /// Checks whether a group may grow from `before` to `after` bytes.
    pub(super) fn check_memory(
        &self,
        group: &str,
        before: usize,
        after: usize,
        now: Mono,
    ) -> Result<(), ErrorCode> {
        if after <= before || after - before <= self.free_memory(group) {
            Ok(())
        } else {
            Err(self.refusals.refuse(group, now))
        }
    }
}

/// The groups that reached the limit last, in all shards of a broker. A shard's own lock is held during disk I/O, so
/// problem checks cannot take it.
#[derive(Debug, Default)]
pub(super) struct MemoryRefusals(Mutex<VecDeque<(String, Mono)>>);

impl MemoryRefusals {
    /// Notes a refusal, and returns the error for the client.
    pub fn refuse(&self, group: &str, now: Mono) -> ErrorCode {
        let mut groups = self.0.lock();
        groups.retain(|(other, _)| other != group);
        groups.push_front((group.to_owned(), now));
        groups.truncate(REPORTED_GROUPS_MAX);
        ErrorCode::GroupMaxSizeReached
    }

    pub(crate) fn has_refused(&self, group: &str, since: Mono) -> bool {
        self.0.lock().iter().any(|(refused, at)| refused == group && *at >= since)
    }

    pub fn problems(&self, now: Mono) -> Vec<Problem> {
        let groups = self.0.lock();
        groups
            .iter()
            .filter(|(_, at)| now.since(*at) < REPORT_TIME)
            .map(|(group, _)| problem(group))
            .collect()
    }
}

fn problem(group: &str) -> Problem {
    let problem = Problem::new(
        format!("group {group} has reached its coordinator's memory limit for group members"),
        "members are refused with GROUP_MAX_SIZE_REACHED, or the task offsets of Kafka Streams are dropped",
        "raise drave.group.member.memory.bytes and restart the brokers, or use fewer members or smaller \
         subscriptions",
    );
    problem.group(group)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_groups_are_reported_once_and_for_a_limited_time() {
        let (refusals, now) = (MemoryRefusals::default(), Mono::FIRST);
        (0..100).chain([99; 100]).for_each(|group| _ = refusals.refuse(&group.to_string(), now));
        assert_eq!(refusals.problems(now).len(), REPORTED_GROUPS_MAX);
        assert!(refusals.has_refused("98", now) && !refusals.has_refused("0", now));
        let later = now.plus(REPORT_TIME);
        assert!(refusals.problems(later).is_empty() && !refusals.has_refused("99", later));
    }
}
