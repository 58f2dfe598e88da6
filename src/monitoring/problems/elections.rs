//! Elections that wait for absent replicas, and the records that replicas have truncated or refuse to truncate.

use crate::api::BrokerContext;
use common::problems::{Problem, id_list, named_nodes, shell_word};
use common::types::{BrokerId, Offset, Uuid};
use metadata::MetadataImage;
use metadata::image::PartitionImage;
use replication::partition::replica::Replica;
use replication::partition::truncated::RETENTION;
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::log::{CopyState, TruncatedRange};

/// Topics with offline partitions that an unclean election would bring back.
pub(super) fn waiting(image: &MetadataImage) -> Vec<Problem> {
    let problems = image.topics.iter().filter_map(|topic| {
        let mut awaited = BTreeSet::new();
        for partition in
            topic.partitions().filter(|partition| partition.leader.is_none() && !partition.is_recovering())
        {
            let is_present = |id: &BrokerId| {
                let broker = image.brokers.get(*id).filter(|_| image.brokers.is_active(*id));
                broker.is_some_and(|broker| offers_log(partition, *id, |directory| broker.can_use(directory)))
            };
            let (present, absent): (Vec<_>, Vec<_>) = partition.replica_brokers().partition(is_present);
            if !present.is_empty() {
                awaited.extend(absent);
            }
        }
        if awaited.is_empty() {
            return None;
        }
        let (name, nodes) = (&topic.name, named_nodes(&id_list(&Vec::from_iter(awaited))));
        let problem = Problem::new(
            format!("the leader election for topic {name} is waiting for its replicas on {nodes}"),
            "partitions are offline because the available replicas may lack acknowledged records",
            format!(
                "start these nodes with their data; if it is lost, elect the most recent available log: \
                 `drave partition elect --unclean --topic {name} --yes`"
            ),
        );
        Some(problem.topic(name))
    });
    problems.collect()
}

/// Whether an active broker has reported its log, and still has it.
fn offers_log(partition: &PartitionImage, id: BrokerId, has_directory: impl Fn(Uuid) -> bool) -> bool {
    partition.recovery.log_end(id).is_some()
        && partition.replica_on(id).is_some_and(|replica| has_directory(replica.directory))
        && !(partition.last_known_leader == Some(id) && partition.blank.contains(&id))
}

/// The followers on this node that keep records although their leaders tell them to truncate.
pub(super) fn conflicts(node: &BrokerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    let problem = |replica: Arc<Replica>| {
        let (offset, partition) = (replica.conflict()?, image.topics.partition(replica.id())?);
        Some(conflict(node.id, replica.topic(), partition, partition.leader?, offset))
    };
    node.replicas.with_possible_problems().into_iter().filter_map(problem).collect()
}

fn conflict(
    me: BrokerId,
    topic: &str,
    partition: &PartitionImage,
    leader: BrokerId,
    offset: Offset,
) -> Problem {
    let index = partition.index;
    let summary = format!(
        "node {me} refuses to truncate its replica of {topic}-{index} to offset {offset} for the leader, node {leader}"
    );
    let problem = if partition.isr.contains(&me) || partition.elr.contains(&me) {
        Problem::new(
            summary,
            "the leader contradicts committed records, so the replica stays out of sync and writes can fail",
            format!(
                "to keep the records, elect this replica: `drave partition resolve-conflict {topic} {index} --yes`"
            ),
        )
    } else {
        Problem::new(
            summary,
            "the leader contradicts records that it has accepted or sent, so the replica stays out of sync",
            format!(
                "correct the leader epochs of node {leader} with `drave check {topic}`, and restart node {me}"
            ),
        )
    };
    problem.topic(topic).key(index.to_string())
}

/// Only warnings: records that the partition has lost are reported as `data_loss`.
pub(super) fn truncated_records(node: &BrokerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    let warning = |range: TruncatedRange| {
        let topic = &image.topics.by_id(range.topic)?.name;
        let (id, path) = (node.id, shell_word(&range.path.to_string_lossy()));
        let (first, last) = (range.offsets.start, range.offsets.end - 1);
        let summary = format!(
            "node {id} truncated offsets {first} to {last} from its replica of {topic}-{}",
            range.partition
        );
        let problem = if range.state == CopyState::Complete {
            let hours = range.time.plus(RETENTION).since(node.clock.now().wall).as_secs().div_ceil(3600);
            let imported = range.imported_topic();
            Problem::new(
                summary,
                format!("a copy is kept for another {hours} h, in case the leader lacks these records"),
                format!(
                    "to read them, run `drave import {path}` on node {id}, then \
                     `drave consume {imported} --from start --exit`; to discard them, delete that directory"
                ),
            )
        } else {
            Problem::new(
                summary,
                "no copy is kept, because the disk was nearly full or has failed",
                format!("check that the partition has these records; to clear this warning, delete {path}"),
            )
        };
        Some(problem.warning().topic(topic).key(path))
    };
    node.replicas.truncated().reportable(&image).into_iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{BrokerEpoch, LeaderEpoch, PartitionEpoch};
    use metadata::change::{BackupRecovery, LogEnd, LogEndReport};
    use metadata::image::ReplicaPlacement;

    /// Its only replica has reported its log.
    fn leaderless() -> PartitionImage {
        let (broker, directory) = (BrokerId(1), Uuid::from_u128(1));
        let end = LogEnd { last_epoch: Some(LeaderEpoch(0)), offset: 5 };
        let reports = vec![LogEndReport { broker, broker_epoch: BrokerEpoch(1), end }];
        PartitionImage {
            index: 0,
            replicas: vec![ReplicaPlacement { broker, directory }],
            isr: vec![],
            elr: vec![],
            leader: None,
            last_known_leader: Some(broker),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            adding: vec![],
            removing: vec![],
            released: vec![],
            blank: vec![],
            recovery: BackupRecovery { restored: vec![], reports },
        }
    }

    #[test]
    fn a_replica_is_awaited_if_its_directory_fails_after_its_report() {
        let (partition, broker, directory) = (leaderless(), BrokerId(1), Uuid::from_u128(1));
        assert!(offers_log(&partition, broker, |online| online == directory));
        assert!(!offers_log(&partition, broker, |online| online != directory));
    }

    #[test]
    fn only_an_eligible_replica_is_offered_as_the_leader() {
        let remedy = |elr| {
            conflict(BrokerId(1), "orders", &PartitionImage { elr, ..leaderless() }, BrokerId(2), 3).remedy
        };
        assert!(remedy(vec![BrokerId(1)]).contains("resolve-conflict orders 0"));
        assert!(!remedy(vec![]).contains("resolve-conflict"));
    }
}
