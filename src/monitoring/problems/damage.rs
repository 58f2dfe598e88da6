//! Damaged replicas on this broker, and their repairs.

use crate::api::BrokerContext;
use common::problems::{Problem, ProblemSubject, abridged, coordinator_loss, id_list};
use common::types::{BrokerId, Offset, Wall};
use replication::partition::repair::{DamagedReplica, LastRepair, RepairState};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// How long a repair is reported. Most repairs end before anyone sees the damage, but the disk may be failing.
const REPAIR_NOTICE: Duration = Duration::from_secs(24 * 3600);
/// The most offset ranges that a problem lists.
const MAX_RANGES: usize = 5;

pub(super) fn damaged_replicas(node: &BrokerContext) -> Vec<Problem> {
    node.replicas.repairs().damaged().iter().map(|replica| damaged_replica(node.id, replica)).collect()
}

fn damaged_replica(node: BrokerId, replica: &DamagedReplica) -> Problem {
    let name = format!("{}-{}", replica.topic, replica.id.partition);
    let offsets = at_offsets(&replica.ranges);
    let summary = format!("node {node} has a damaged replica of {name}{offsets}: {}", replica.cause);
    let (consequence, remedy) = consequence_and_remedy(node, replica);
    let (topic, partition) = (replica.topic.to_string(), replica.id.partition);
    let subject = if replica.ranges.is_empty() {
        ProblemSubject::SuspectReplica { topic, partition }
    } else {
        ProblemSubject::DamagedRecords { topic, partition }
    };
    Problem::new(summary, consequence, remedy).about(subject).topic(&replica.topic).key(name)
}

fn at_offsets(ranges: &[Range<Offset>]) -> String {
    let text = |range: &Range<Offset>| format!("{} to {}", range.start, range.end - 1);
    let listed = ranges.iter().take(MAX_RANGES).map(text).collect::<Vec<_>>().join(", ");
    match ranges.len() {
        0 => String::new(),
        1..=MAX_RANGES => format!(" at offsets {listed}"),
        count => format!(" at offsets {listed} and others ({count} ranges)"),
    }
}

/// Each state has its own consequence, so that the registry logs the new remedy when the state changes.
fn consequence_and_remedy(node: BrokerId, replica: &DamagedReplica) -> (&'static str, String) {
    let accept = format!("drave partition accept-loss {} {}", replica.topic, replica.id.partition);
    match &replica.state {
        RepairState::Repairing => (
            "reads from this replica can be delayed until it is repaired",
            format!("wait for the automatic repair, and check the disk of node {node}"),
        ),
        RepairState::Waiting(nodes) => (
            "consumers stop at these offsets, because no reachable replica has the records",
            format!(
                "start or reconnect the nodes that may have the records ({}); if their data is permanently \
                 lost, skip the records: `{accept} --force`",
                id_list(nodes)
            ),
        ),
        RepairState::Unverified(nodes) => (
            "consumers stop at these offsets, because the only other copies cannot be verified",
            format!(
                "wait for the out-of-sync nodes ({}) to catch up; if they cannot, save a copy of their \
                 partition directories, and skip the records: `{accept} --force`",
                id_list(nodes)
            ),
        ),
        RepairState::Failed(error) => (
            "the repair has failed, so this replica remains damaged",
            format!("fix the cause, and node {node} retries automatically: {error}"),
        ),
        RepairState::Lost => (
            "consumers stop at these offsets, because no replica has the records",
            format!(
                "skip the records permanently: `{accept}`; {}",
                coordinator_loss(&replica.topic)
                    .unwrap_or("then produce them again or import them from a backup")
            ),
        ),
    }
}

pub(super) fn recent_repair(node: &BrokerContext) -> Vec<Problem> {
    let last = node.replicas.repairs().last_repair();
    Vec::from_iter(last.and_then(|repair| repair_warning(node.id, &repair, node.clock.now().wall)))
}

fn repair_warning(node: BrokerId, repair: &LastRepair, now: Wall) -> Option<Problem> {
    let LastRepair { topic, partition, time } = repair;
    (now.since(*time) < REPAIR_NOTICE).then(|| {
        let problem = Problem::new(
            format!("node {node} had a damaged replica of {topic}-{partition} in the last 24 hours"),
            "the node's disk may be failing",
            format!(
                "check the disk (kernel log, SMART data), and look for more damage: `drave check --node \
                 {node}`"
            ),
        );
        let subject = ProblemSubject::SuspectReplica { topic: topic.to_string(), partition: *partition };
        problem.about(subject).warning().topic(topic)
    })
}

/// One warning for each topic.
pub(super) fn added_aborts(node: &BrokerContext) -> Vec<Problem> {
    let since = Wall::from_unix_ms(node.clock.now().wall.unix_ms() - REPAIR_NOTICE.as_millis() as i64);
    let warning = |replicas: &[(Arc<str>, i32)]| {
        let names = Vec::from_iter(replicas.iter().map(|(topic, partition)| format!("{topic}-{partition}")));
        let problem = Problem::new(
            format!(
                "node {} has corrected the transaction index of {} in the last 24 hours",
                node.id,
                abridged(&names)
            ),
            "until then, read_committed consumers of this replica could receive aborted records",
            "find the offsets in the node's log, in the line `found aborted transactions that counted as committed`, \
             and check what your applications did with those records",
        );
        problem.warning().topic(&replicas[0].0)
    };
    node.replicas.repairs().added_aborts_since(since).chunk_by(|a, b| a.0 == b.0).map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::problems::Severity;
    use common::types::{TopicPartition, Uuid};

    fn problem(ranges: i64, state: RepairState) -> Problem {
        let replica = DamagedReplica {
            id: TopicPartition { topic: Uuid::nil(), partition: 3 },
            topic: "orders".into(),
            ranges: (0..ranges).map(|index| 10 * index..10 * index + 5).collect(),
            cause: "bad CRC".into(),
            state,
        };
        damaged_replica(BrokerId(1), &replica)
    }

    #[test]
    fn only_damage_with_offsets_concerns_records() {
        let records = Some(ProblemSubject::DamagedRecords { topic: "orders".into(), partition: 3 });
        assert_eq!(problem(1, RepairState::Repairing).subject, records);
        assert_ne!(problem(0, RepairState::Repairing).subject, records);
    }

    #[test]
    fn the_summary_lists_the_first_offset_ranges() {
        let summary = |ranges| problem(ranges, RepairState::Repairing).summary;
        assert_eq!(summary(0), "node 1 has a damaged replica of orders-3: bad CRC");
        assert!(summary(2).ends_with("orders-3 at offsets 0 to 4, 10 to 14: bad CRC"));
        assert!(summary(900).ends_with("40 to 44 and others (900 ranges): bad CRC"));
    }

    #[test]
    fn accepting_the_loss_is_offered_only_without_a_reachable_copy() {
        for (state, command) in [
            (RepairState::Repairing, None),
            (RepairState::Failed("the disk is full".into()), None),
            (RepairState::Waiting(vec![BrokerId(2)]), Some("drave partition accept-loss orders 3 --force")),
            (
                RepairState::Unverified(vec![BrokerId(2)]),
                Some("drave partition accept-loss orders 3 --force"),
            ),
            (RepairState::Lost, Some("drave partition accept-loss orders 3")),
        ] {
            assert_eq!(problem(1, state).remedy.split('`').nth(1), command);
        }
    }

    #[test]
    fn a_repair_is_a_warning_for_a_day() {
        let repair = LastRepair { topic: "orders".into(), partition: 3, time: Wall::from_unix_ms(1_000) };
        let after = |delay| repair_warning(BrokerId(1), &repair, repair.time.plus(delay));
        assert_eq!(after(REPAIR_NOTICE / 2).unwrap().severity, Severity::Warning);
        assert_eq!(after(REPAIR_NOTICE), None);
    }
}
