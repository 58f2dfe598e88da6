//! Problems of the cluster's membership.

use crate::api::ControllerContext;
use common::problems::{self, Problem, ProblemEvidence, id_list, named_nodes};
use common::types::BrokerId;
use config::HostPort;
use metadata::{MetadataImage, features};
use peer::MemberAddress;
use std::collections::BTreeSet;

/// Partitions are counted: one node can affect thousands.
pub(super) fn availability(image: &MetadataImage) -> Vec<Problem> {
    let fenced = image.brokers.iter().filter(|broker| broker.fenced);
    let mut found: Vec<_> = fenced.map(|broker| problems::missing_node(broker.id)).collect();
    let (mut offline, mut under_replicated) = (0, 0);
    for partition in image.topics.iter().flat_map(|topic| topic.partitions()) {
        if partition.leader.is_none() {
            offline += 1;
        } else if partition.isr.len() < partition.settled_replicas().count() {
            under_replicated += 1;
        }
    }
    let counts = [
        (offline, "offline partitions", "clients cannot produce to them or consume from them"),
        (
            under_replicated,
            "under-replicated partitions",
            "new records are stored on fewer replicas, or are rejected",
        ),
    ];
    for (count, subject, consequence) in counts.into_iter().filter(|(count, ..)| *count > 0) {
        let remedy = "start the missing nodes; `drave status` lists the partitions";
        found.push(Problem::new(format!("{subject}: {count}"), consequence, remedy));
    }
    found
}

/// Any partition may have moved to a broker that has not registered since the controllers were restored.
pub(super) fn awaited_brokers(image: &MetadataImage) -> Vec<Problem> {
    let awaited = Vec::from_iter(image.brokers.awaited());
    let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions());
    if awaited.is_empty() || !partitions.any(|partition| partition.is_recovering()) {
        return vec![];
    }
    vec![Problem::new(
        format!(
            "the controllers were restored, and are waiting for the logs on {}",
            named_nodes(&id_list(&awaited))
        ),
        "partitions are offline because any broker may hold their newest records",
        "start these nodes with their data; if that is lost, let all offline partitions continue with the available \
         records: `drave partition elect --unclean --yes`; then replace or remove the nodes, which ends the wait",
    )]
}

pub(super) fn unconfirmed_settings(image: &MetadataImage) -> Vec<Problem> {
    let problem = Problem::new(
        "the controllers were restored or copied, and their settings may be outdated",
        "retention, compaction, TTLs and queues delete nothing, so the disks fill up",
        "repeat the changes of retention and cleanup settings since the backup, and run `drave node confirm-settings`",
    );
    Vec::from_iter(image.restored.holds_deletions.then(|| problem.warning()))
}

/// Topics with partitions whose replicas have no logs, although outdated metadata places them there.
pub(super) fn missing_logs(image: &MetadataImage) -> Vec<Problem> {
    let problems = image.topics.iter().filter_map(|topic| {
        let (name, min_insync) = (&topic.name, image.configs.effective_min_insync(&topic.name));
        let mut affected = topic.partitions().filter(|it| it.is_recovering() && it.lacks_logs(min_insync));
        let first = affected.next()?;
        let problem = Problem::new(
            format!(
                "the restored metadata places {name}-{} on {}, but its log is not there",
                first.index,
                named_nodes(&id_list(&first.blank))
            ),
            "partitions are offline because a missing broker, even one that was added after the backup, may hold their newest records",
            format!(
                "start any such brokers; if the topic was deleted, delete it again; otherwise continue with the \
                 available records: `drave partition elect --unclean --topic {name} --yes`"
            ),
        );
        Some(problem.topic(name))
    });
    problems.collect()
}

/// Topics with partitions that cannot elect a leader after a restore from backups.
pub(super) fn waiting_restores(image: &MetadataImage) -> Vec<Problem> {
    let problems = image.topics.iter().filter_map(|topic| {
        let mut missing = BTreeSet::new();
        for partition in topic.partitions().filter(|partition| partition.is_recovering()) {
            let is_missing =
                |id: &BrokerId| !image.brokers.is_active(*id) || partition.recovery.log_end(*id).is_none();
            let is_awaited = |id: &BrokerId| image.brokers.get(*id).is_some_and(|broker| broker.is_revoked());
            missing.extend(partition.replica_brokers().filter(|id| is_missing(id) && !is_awaited(id)));
        }
        if missing.is_empty() {
            return None;
        }
        let nodes = named_nodes(&id_list(&Vec::from_iter(missing)));
        let problem = Problem::new(
            format!(
                "topic {} has restored or damaged replicas and is waiting for its replicas on {nodes}",
                topic.name
            ),
            "partitions are offline because a missing replica may hold the newest records",
            format!("start these nodes with their data or backups; if those are lost, continue with the available \
                 records: `drave partition elect --unclean --topic {} --yes`", topic.name),
        );
        Some(problem.topic(&topic.name))
    });
    problems.collect()
}

/// The levels of other features are a choice, and do not follow the release.
pub(super) fn low_levels(node: &ControllerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    let is_low = |(name, initial)| {
        ["drave.version", "metadata.version"].contains(&name)
            && (1..initial).contains(&image.feature_level(name))
    };
    Vec::from_iter(features::initial_levels().into_iter().any(is_low).then(|| {
        Problem::new(
            "the feature levels are lower than those of a new cluster",
            "some features and corrections are disabled, and you can still roll back to 0.8.0",
            "once all nodes run the new release, run `drave feature upgrade`; that ends the possibility of a rollback",
        )
        .warning()
    }))
}

pub(super) fn duplicate_addresses(node: &ControllerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    let (mut shared, mut local) = (vec![], vec![]);
    for broker in image.brokers.alive() {
        for (index, listener) in broker.listeners.iter().enumerate() {
            // Each node may have an extra listener for its own health checks. The first is the inter-broker listener.
            let is_local = index > 0 && matches!(&*listener.host, "localhost" | "127.0.0.1" | "::1");
            let list = if is_local { &mut local } else { &mut shared };
            list.push((broker.id, HostPort { host: listener.host.clone(), port: listener.port }));
        }
    }
    let warnings = problems::duplicate_addresses(local).into_iter().map(Problem::warning);
    problems::duplicate_addresses(shared).into_iter().chain(warnings).collect()
}

pub(super) fn no_controller(node: &ControllerContext) -> Vec<Problem> {
    let observation = ProblemEvidence::NoController { node: node.config.node_id.0 };
    if node.quorum.leads_without_majority(problems::MAX_VOTER_SILENCE) {
        return vec![problems::lost_quorum().observing(observation)];
    }
    if node.metadata.status().borrow().leader.is_some() {
        return vec![];
    }
    vec![
        Problem::new(
            format!("node {} cannot find an active controller", node.config.node_id),
            "no leader can be elected, and topics and settings cannot be changed",
            "start a majority of the controllers, and check the network between them",
        )
        .observing(observation),
    ]
}

pub(super) fn ignored_voters(node: &ControllerContext) -> Vec<Problem> {
    let status = node.metadata.status().borrow().clone();
    let voters = status.voters.keys().filter_map(|member| MemberAddress::node_of(status.address(*member)?));
    let settings = &node.config.controllers;
    let configured: Vec<_> = settings.voters.iter().map(|voter| voter.id).collect();
    let (me, servers) = (node.config.node_id, settings.bootstrap_servers.len());
    Vec::from_iter(voter_mismatch(me, &configured, servers, &voters.collect()))
}

/// The settings only form a cluster: afterwards the metadata log has the voters. Additional voters do no harm.
fn voter_mismatch(
    me: BrokerId,
    configured: &[BrokerId],
    bootstrap_servers: usize,
    voters: &BTreeSet<BrokerId>,
) -> Option<Problem> {
    let is_alone = voters.iter().eq([&me]);
    let alone = |key: &str| {
        Problem::new(
            format!("node {me} ignores {key}: its data belongs to a cluster in which it is the only voter"),
            "the other nodes may form a separate cluster, and this cluster is unavailable whenever this \
             node is down",
            format!(
                "to join the others, restart this node with empty directories in log.dirs and \
                 metadata.log.dir (drave import copies its records); to keep this cluster, start the others \
                 empty with controller.quorum.auto.join.enable=true, or remove them from {key}"
            ),
        )
    };
    if configured.is_empty() {
        let has_others = is_alone && bootstrap_servers > 1;
        return has_others.then(|| alone("controller.quorum.bootstrap.servers").warning());
    }
    let missing: Vec<_> = configured.iter().copied().filter(|id| !voters.contains(id)).collect();
    if missing.is_empty() || voters.is_empty() {
        return None;
    }
    if is_alone {
        return Some(alone("controller.quorum.voters"));
    }
    let problem = Problem::new(
        format!(
            "controller.quorum.voters on node {me} lists nodes that are not voters: {}",
            id_list(&missing)
        ),
        "the quorum tolerates fewer failures than the setting suggests",
        "start those nodes with controller.quorum.auto.join.enable=true, or remove them from the setting",
    );
    Some(problem.warning())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::problems::Severity::{Error, Warning};

    #[test]
    fn configured_voters_must_have_a_vote() {
        let severity = |configured: &[i32], servers, voters: &[i32]| {
            let configured: Vec<_> = configured.iter().copied().map(BrokerId).collect();
            voter_mismatch(BrokerId(1), &configured, servers, &voters.iter().copied().map(BrokerId).collect())
                .map(|found| found.severity)
        };
        assert_eq!(severity(&[], 0, &[1]), None);
        assert_eq!(severity(&[1, 2], 0, &[1, 2, 3]), None);
        assert_eq!(severity(&[1, 2, 3], 0, &[1]), Some(Error));
        assert_eq!(severity(&[2], 0, &[1]), Some(Error));
        assert_eq!(severity(&[1, 2, 3], 0, &[1, 2]), Some(Warning));
        assert_eq!(severity(&[], 3, &[1]), Some(Warning));
    }
}
