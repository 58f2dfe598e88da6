//! Problems that show only over time: an offset that should advance, and does not.

use super::per_image::PerImage;
use crate::api::BrokerContext;
use common::problems::Problem;
use common::types::{Mono, Offset, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

/// Far longer than a retry, an election or the abort of a transaction takes.
const GRACE: Duration = Duration::from_secs(300);

type StallCheck = fn(&BrokerContext, &mut Stalls) -> Vec<Problem>;

pub(super) const CHECKS: &[(&str, StallCheck)] =
    &[("transaction", hanging_transactions), ("follower", stalled_followers)];

#[derive(Default)]
pub(super) struct Stalls {
    /// The watched offset of each partition, and the time from which it counts as stalled.
    offsets: BTreeMap<TopicPartition, (Offset, Mono)>,
    /// The partitions to watch, if the metadata determines them.
    candidates: PerImage<TopicPartition>,
}

impl Stalls {
    /// Returns the offsets that every call has had for `limit`.
    fn update(
        &mut self,
        mut offsets: Vec<(TopicPartition, Offset)>,
        now: Mono,
        limit: Duration,
    ) -> Vec<(TopicPartition, Offset)> {
        let previous = std::mem::take(&mut self.offsets);
        offsets.retain(|&(partition, offset)| {
            let unchanged = previous.get(&partition).filter(|(known, _)| *known == offset);
            let deadline = unchanged.map_or(now.plus(limit), |(_, deadline)| *deadline);
            self.offsets.insert(partition, (offset, deadline));
            now >= deadline
        });
        offsets
    }
}

/// Transactions that their coordinator should have aborted (KIP-664).
fn hanging_transactions(node: &BrokerContext, stalls: &mut Stalls) -> Vec<Problem> {
    let open = node.replicas.with_possible_problems().into_iter().filter_map(|replica| {
        let offsets = replica.published_offsets();
        (offsets.leads && offsets.last_stable < offsets.high_watermark)
            .then(|| (replica.id(), offsets.last_stable))
    });
    let limit = Duration::from_millis(node.config.transactions.max_timeout_ms as u64) + GRACE;
    let image = node.metadata.image();
    let problem = |(TopicPartition { topic, partition }, offset)| {
        let topic = &image.topics.by_id(topic)?.name;
        let problem = Problem::new(
            format!(
                "a transaction in {topic}-{partition} has been open for longer than \
                 transaction.max.timeout.ms"
            ),
            "read_committed consumers cannot advance past the last stable offset",
            format!(
                "start the missing nodes; if Apache Kafka's `kafka-transactions.sh find-hanging` then lists \
                 the transaction, run that tool with `abort --topic {topic} --partition {partition} \
                 --start-offset {offset}`"
            ),
        );
        Some(problem.topic(topic))
    };
    stalls.update(open.collect(), node.clock.mono(), limit).into_iter().filter_map(problem).collect()
}

/// Includes the new replicas of a reassignment.
fn stalled_followers(node: &BrokerContext, stalls: &mut Stalls) -> Vec<Problem> {
    let image = node.metadata.image();
    let out_of_sync = stalls.candidates.get(&image, |image| {
        let behind = image.topics.hosted_by(node.id).filter_map(|(topic, partition)| {
            let is_behind = partition.leader.is_some() && !partition.isr.contains(&node.id);
            is_behind.then_some(TopicPartition { topic: topic.id, partition: partition.index })
        });
        behind.collect()
    });
    let log_end = |id: &TopicPartition| Some((*id, node.replicas.get(*id).ok()?.published_offsets().log_end));
    let behind: Vec<_> = out_of_sync.iter().filter_map(log_end).collect();
    let problem = |(TopicPartition { topic, partition }, offset)| {
        let topic = &image.topics.by_id(topic)?.name;
        let problem = Problem::new(
            format!("the replica of {topic}-{partition} on node {} is stuck at offset {offset}", node.id),
            "the replica cannot join the ISR, and a reassignment to this node cannot complete",
            "check the node's disk space, its connection to the leader, and the replication throttles",
        );
        Some(problem.topic(topic))
    };
    stalls.update(behind, node.clock.mono(), GRACE).into_iter().filter_map(problem).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::Uuid;

    #[test]
    fn progress_or_a_gap_restarts_the_wait() {
        let partition = TopicPartition { topic: Uuid::nil(), partition: 0 };
        let (mut stalls, mut now) = (Stalls::default(), Mono::default());
        let stalled = [Some(5), Some(5), Some(5), Some(6), Some(6), None, Some(6)].map(|offset| {
            now = now.plus(GRACE / 2);
            stalls.update(Vec::from_iter(offset.map(|offset| (partition, offset))), now, GRACE).len()
        });
        assert_eq!(stalled, [0, 0, 1, 0, 0, 0, 0]);
    }
}
