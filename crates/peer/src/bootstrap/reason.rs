//! The reasons why a node has no cluster yet. Each completes the log line "waiting for the cluster: ...".

use crate::message::{JoinQuorumResponse, NodeDescription};
use common::types::BrokerId;
use config::HostPort;
use std::fmt::Display;

pub(super) fn no_answer(at: &str) -> String {
    format!("no response from {at}")
}

pub(super) fn same_id(node: BrokerId, at: impl Display) -> String {
    format!("another process, at {at}, also has node.id {node}; give each node its own node.id")
}

pub(super) fn name_of_several(name: &HostPort) -> String {
    format!(
        "{name} resolves to several nodes, and others may be missing; to form a cluster, list each \
         controller in controller.quorum.voters or controller.quorum.bootstrap.servers"
    )
}

pub(super) fn name_of_only_me(name: &HostPort) -> String {
    format!(
        "{name} resolves only to this node, and every other node may also resolve it to itself; to form a \
         cluster, list each controller in controller.quorum.voters or controller.quorum.bootstrap.servers"
    )
}

pub(super) fn in_another_cluster(at: &str) -> String {
    format!("{at} already belongs to a cluster or is joining one; if that cluster is lost, restart {at}")
}

pub(super) fn pledged(node: &str, founder: &str) -> String {
    format!(
        "{node} has promised to join the cluster that {founder} is forming; if the metadata directory of \
         {founder} is lost, delete drave-metadata/promised from the metadata.log.dir of {node} and restart \
         it"
    )
}

/// For voters that have voted and know no members: the candidate lost its metadata before it formed the cluster.
pub(super) fn never_formed(answers: &[Option<NodeDescription>]) -> Option<String> {
    let with_log = || answers.iter().flatten().filter(|answer| answer.has_log);
    let nodes: Vec<String> = with_log().map(|answer| answer.node.to_string()).collect();
    (!nodes.is_empty() && with_log().all(|answer| answer.voters.is_empty())).then(|| {
        format!(
            "{} voted for a controller that has not formed the cluster; if that controller's \
             metadata directory is lost, delete drave-metadata, which contains no cluster metadata yet, \
             from the metadata.log.dir of these nodes and restart them",
            common::problems::named_nodes(&nodes.join(", "))
        )
    })
}

pub(super) fn not_contacted(leader: &str) -> String {
    format!("the quorum leader, {leader}, has not contacted this node yet")
}

pub(super) fn not_joined(leader: &str, answer: Option<&JoinQuorumResponse>) -> String {
    match answer {
        Some(JoinQuorumResponse::Yes | JoinQuorumResponse::IsElsewhere) => not_contacted(leader),
        Some(JoinQuorumResponse::NotNow) => {
            format!("{leader} is no longer the leader, or another membership change is in progress")
        }
        Some(JoinQuorumResponse::OtherCluster(theirs)) => {
            format!("{leader} leads another cluster, {theirs}")
        }
        None => format!("no response from the quorum leader, {leader}"),
    }
}
