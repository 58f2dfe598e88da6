//! Checks before and after a move of partitions.

use crate::operations::health::damaged_partitions;
use crate::operations::replicas::{ReplicaAssignments, assignments, present_replicas};
use crate::operations::topic_settings::described_configs;
use crate::terminal::error::CommandError;
use crate::terminal::output::node_list;
use crate::terminal::screen::Screen;
use client::{ClientError, ClusterClient, NamedPartition, PartitionMove};
use common::types::ErrorCode;
use config::TopicSetting;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest time until a broker knows that a move has ended.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) fn check_distinct(nodes: &[i32]) -> Result<(), CommandError> {
    match nodes.iter().enumerate().find(|&(at, node)| nodes[..at].contains(node)) {
        Some((_, node)) => Err(CommandError::Refused(format!("--to lists node {node} more than once"))),
        None => Ok(()),
    }
}

/// Describes the replicas that a move deletes. Empty if it keeps them all.
pub async fn losses(
    cluster: &mut ClusterClient,
    planned: &PartitionMove,
) -> Result<Vec<String>, CommandError> {
    let present = match present_replicas(&mut cluster.optional(), &planned.place).await {
        // A move needs no permission for the topic.
        Err(CommandError::Client(error)) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            return Ok(vec![format!("cannot check whether this reassignment deletes replicas: {error}")]);
        }
        present => present?,
    };
    Ok(describe_losses(planned, &present, min_insync(cluster, &planned.place.0).await?))
}

/// Refuses to reduce a partition to replicas that are all known to be damaged. A new replica verifies its records.
pub(crate) async fn check_intact(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    planned: &PartitionMove,
) -> Result<(), CommandError> {
    let PartitionMove { place, replicas } = planned;
    let present = match present_replicas(&mut cluster.optional(), place).await {
        // A move needs no permission for the topic.
        Err(CommandError::Client(error)) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            return Ok(());
        }
        present => present?,
    };
    if replicas.len() >= present.len() {
        return Ok(());
    }
    check_undamaged(cluster, screen, std::slice::from_ref(planned)).await
}

/// Refuses a move after which every replica is damaged.
pub(crate) async fn check_undamaged(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    moves: &[PartitionMove],
) -> Result<(), CommandError> {
    let mut damage = BTreeMap::new();
    for node in BTreeSet::from_iter(moves.iter().flat_map(|planned| &planned.replicas)) {
        damage.insert(node, damage_if_known(cluster, screen, *node).await?);
    }
    for PartitionMove { place: place @ (topic, index), replicas } in moves {
        let is_damaged = |node: &i32| damage[node].as_ref().is_some_and(|damaged| damaged.contains(place));
        if replicas.iter().all(is_damaged) {
            return Err(CommandError::Refused(format!(
                "all remaining replicas of {topic}-{index} would be damaged ones: repair them first, see drave status"
            )));
        }
    }
    Ok(())
}

/// Only warns if the node cannot be asked: a reassignment needs no connection to it.
async fn damage_if_known(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    node: i32,
) -> Result<Option<BTreeSet<NamedPartition>>, CommandError> {
    let why = if cluster.brokers.contains_key(&node) {
        match damaged_partitions(cluster, node).await {
            Ok(damage) => return Ok(Some(damage)),
            Err(error @ ClientError::Malformed { .. }) => return Err(error.into()),
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                return Err(error.into());
            }
            Err(error) => error.to_string(),
        }
    } else {
        "it is not serving clients".to_owned()
    };
    screen.warn(format!(
        "warning: node {node} cannot be checked for damaged replicas, so the move may delete the only intact \
         copy: {why}"
    ))?;
    Ok(None)
}

/// 1 unless it is set: the default follows the replicas.
pub async fn min_insync(cluster: &mut ClusterClient, topic: &str) -> Result<usize, ClientError> {
    let mut configs = described_configs(cluster, topic).await?.into_iter().flatten();
    let found = configs.find(|config| config.name == TopicSetting::MIN_INSYNC_REPLICAS.name);
    let set = found.filter(|config| !config.source.is_default()).and_then(|config| config.value);
    Ok(set.and_then(|value| value.trim().parse().ok()).unwrap_or(1))
}

fn describe_losses(planned: &PartitionMove, present: &[i32], min_insync: usize) -> Vec<String> {
    let PartitionMove { place: (topic, index), replicas } = planned;
    let removed: Vec<i32> = present.iter().copied().filter(|node| !replicas.contains(node)).collect();
    if removed.is_empty() {
        return vec![];
    }
    let [old, new, removed] = [present, replicas, &removed].map(node_list);
    let old = common::problems::named_nodes(&old);
    let mut lines =
        vec![format!("moving {topic}-{index} from {old} to {new} deletes its replicas on {removed}")];
    let (before, after) = (present.len(), replicas.len());
    if after < before {
        let mut line = format!("the replication factor drops from {before} to {after}");
        if after < min_insync {
            line += &format!(", below min.insync.replicas={min_insync}");
        }
        if replicas.iter().all(|node| present.contains(node)) {
            line += &format!("; to change only the leader, use --to {new},{removed}");
        }
        lines.push(line);
    }
    lines
}

/// Fails unless the partitions have their planned replicas, and the `drained` nodes have none.
pub async fn verify(
    cluster: &mut ClusterClient,
    moves: &[PartitionMove],
    drained: &[i32],
) -> Result<(), CommandError> {
    let deadline = Instant::now() + METADATA_TIMEOUT;
    while let Some(why) = shortfall(&assignments(cluster.all_topics().await?), moves, drained) {
        if Instant::now() >= deadline {
            return Err(CommandError::Refused(format!("{why}: run the command again")));
        }
        sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

fn shortfall(present: &ReplicaAssignments, moves: &[PartitionMove], drained: &[i32]) -> Option<String> {
    for PartitionMove { place: place @ (topic, index), replicas } in moves {
        if let Some(found) = present.get(place).filter(|found| *found != replicas) {
            let nodes = node_list(found);
            return Some(format!(
                "the reassignment of {topic}-{index} was cancelled or replaced; its replicas are {nodes}"
            ));
        }
    }
    present.iter().find_map(|((topic, index), replicas)| {
        let node = replicas.iter().find(|node| drained.contains(node))?;
        Some(format!("node {node} was assigned a replica of {topic}-{index} in the meantime"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use client::ClusterBroker;
    use client::scripted_broker::{Script, ScriptedRequest, client_with_apis};
    use config::HostPort;
    use kafka_protocol::messages::{ApiKey, DescribeClusterResponse};
    use transport::wire::tagged;

    fn to(replicas: &[i32]) -> PartitionMove {
        PartitionMove { place: ("t".into(), 0), replicas: replicas.to_vec() }
    }

    /// The refusal of a reduction to node 1, or the number of its warnings.
    async fn objection(script: Script) -> Result<usize, String> {
        let mut cluster = client_with_apis(&[(ApiKey::DescribeCluster, 1)], script).await;
        let address = HostPort { host: "scripted".into(), port: 0 };
        cluster.brokers.insert(1, ClusterBroker { id: 1, address, rack: None });
        let mut screen = Screen::Page(Default::default());
        check_undamaged(&mut cluster, &mut screen, &[to(&[1])]).await.map_err(|error| error.to_string())?;
        let Screen::Page(page) = screen else { unreachable!() };
        Ok(page.lines.len())
    }

    fn report(request: &ScriptedRequest, text: &str) -> Option<Bytes> {
        let mut response = DescribeClusterResponse::default();
        response.unknown_tagged_fields.insert(tagged::REPORT, text.to_owned().into());
        request.respond(&response)
    }

    #[tokio::test(start_paused = true)]
    async fn a_partition_is_not_reduced_to_damaged_replicas() {
        let last_of_many: Script = |it| report(it, &format!(r#"[{}["t",0]]"#, r#"["a",0],"#.repeat(150)));
        assert!(objection(last_of_many).await.unwrap_err().contains("would be damaged"));
        assert_eq!(objection(|it| report(it, r#"[["t",1]]"#)).await, Ok(0));
        assert!(objection(|it| report(it, "unreadable")).await.is_err());
        assert_eq!(objection(|_| None).await, Ok(1));
        assert_eq!(objection(|it| it.respond(&DescribeClusterResponse::default())).await, Ok(0), "Kafka");
    }

    #[test]
    fn deleted_replicas_are_named() {
        let losses = |replicas: &[i32]| describe_losses(&to(replicas), &[1, 2, 3], 2).join("\n");
        assert_eq!(losses(&[2, 1, 3, 4]), "");
        assert_eq!(losses(&[2, 3, 4]), "moving t-0 from nodes 1,2,3 to 2,3,4 deletes its replicas on 1");
        assert!(losses(&[2]).ends_with("min.insync.replicas=2; to change only the leader, use --to 2,1,3"));
    }

    #[test]
    fn a_cancelled_move_and_an_incomplete_drain_are_failures() {
        let present = ReplicaAssignments::from([(("t".into(), 0), vec![1, 2])]);
        assert_eq!(shortfall(&present, &[to(&[1, 2])], &[3]), None);
        assert!(shortfall(&present, &[to(&[1, 3])], &[]).unwrap().contains("cancelled"));
        assert!(shortfall(&present, &[], &[2]).unwrap().starts_with("node 2"));
    }
}
