//! Asks one broker for its state, and tells what it means if there is no answer.

use super::{QuorumHealth, StatusRow, disk_problem, report_if_any, tier_summary, wrong_address};
use crate::terminal::output::node_list;
use client::{ClientError, ClusterBroker, ClusterClient};
use common::problems::{self, ProblemEvidence, abridged, named_nodes};
use common::types::{BrokerId, ErrorCode};
use config::HostPort;
use tokio::time::{Instant, timeout_at};
use transport::tls::CertificateExpiry;
use transport::wire::tagged;

/// The result of the requests to one node.
#[derive(Debug, Default)]
pub(super) struct NodeReport {
    pub node: i32,
    pub absence: Option<Absence>,
    pub problems: Vec<StatusRow>,
    pub clock_ahead_ms: Option<i64>,
    pub certificate_end: Option<CertificateExpiry>,
    pub tiers: Option<String>,
    /// See [`tagged::TOKEN_KEY`].
    pub token_key: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Absence {
    /// The connection has failed, for this reason.
    Failed(HostPort, String),
    /// Nothing has come from the address. The node may hang, or a firewall may drop the packets.
    Unanswered(HostPort),
    /// The node has answered at first: its disk may hang, or it has far too much to do.
    Stalled,
}

/// The deadline is for all requests: a node can begin to hang after any of them.
pub(super) async fn check_node(
    mut cluster: ClusterClient,
    broker: &ClusterBroker,
    deadline: Instant,
) -> Result<NodeReport, ClientError> {
    let (node, address) = (broker.id, broker.address.clone());
    let absent = |absence| Ok(NodeReport { node, absence: Some(absence), ..NodeReport::default() });
    let answer = match timeout_at(deadline, cluster.reach(broker)).await {
        Err(_) => return absent(Absence::Unanswered(address)),
        Ok(Err(error)) => Ok(Err(error)),
        Ok(Ok(())) => timeout_at(deadline, ask_node(&mut cluster, node)).await,
    };
    match answer {
        Err(_) => absent(Absence::Stalled),
        Ok(Err(error)) if error.is_outage() => {
            let why = error.to_string();
            let why = why.strip_prefix(&format!("cannot reach {address}: ")).unwrap_or(&why).to_owned();
            absent(Absence::Failed(address, why))
        }
        Ok(Err(error)) if error.code() != Some(ErrorCode::ClusterAuthorizationFailed) => {
            Ok(NodeReport { node, problems: vec![unchecked_node(node, &error)], ..NodeReport::default() })
        }
        Ok(report) => report,
    }
}

async fn ask_node(cluster: &mut ClusterClient, node: i32) -> Result<NodeReport, ClientError> {
    if let Some(wrong) = wrong_address(cluster, node).await? {
        return Ok(NodeReport { node, problems: vec![wrong], ..NodeReport::default() });
    }
    let dirs = cluster.log_dirs(node).await?;
    let mut problems: Vec<StatusRow> = dirs.iter().filter_map(|dir| disk_problem(node, dir)).collect();
    let report = report_if_any(cluster, node, tagged::PROBLEMS).await?.unwrap_or_default();
    problems.extend(report.lines().filter_map(StatusRow::parse));
    Ok(NodeReport {
        node,
        absence: None,
        problems,
        clock_ahead_ms: cluster.clock_ahead(node).await?,
        token_key: report_if_any(cluster, node, tagged::TOKEN_KEY).await?,
        certificate_end: cluster.certificate_ends().next().map(|(_, end)| end),
        tiers: tier_summary(node, &dirs),
    })
}

/// The command's failure to reach a node proves an outage only if the quorum misses that node too.
pub(super) fn absent_nodes(reports: &[NodeReport], quorum: &QuorumHealth) -> Vec<StatusRow> {
    let (mut rows, mut unreachable) = (vec![], vec![]);
    for (node, absence) in reports.iter().filter_map(|report| Some((report.node, report.absence.as_ref()?))) {
        match absence {
            Absence::Failed(..) if quorum.misses(node) => {
                rows.push(problems::missing_node(BrokerId(node)).into())
            }
            Absence::Unanswered(_) if quorum.misses(node) => rows.push(silent_node(node)),
            Absence::Stalled => rows.push(silent_node(node)),
            Absence::Failed(address, why) => unreachable.push((node, format!("{address} ({why})"))),
            Absence::Unanswered(address) => unreachable.push((node, format!("{address} (no answer yet)"))),
        }
    }
    let (nodes, addresses): (Vec<i32>, Vec<String>) = unreachable.into_iter().unzip();
    // One of all nodes has answered at the bootstrap address.
    let are_running = nodes.len() == reports.len() || nodes.iter().all(|node| quorum.hears(*node));
    rows.extend((!nodes.is_empty()).then(|| unreachable_nodes(nodes, &addresses, are_running)));
    rows
}

fn unreachable_nodes(nodes: Vec<i32>, addresses: &[String], are_running: bool) -> StatusRow {
    let start = if are_running { "" } else { "start any node that has just stopped; otherwise, " };
    StatusRow {
        problem: format!(
            "the advertised address of {} cannot be reached from this machine: {}",
            named_nodes(&node_list(&nodes)),
            abridged(addresses)
        ),
        consequence: "clients on this machine cannot use the partitions and groups of these nodes".into(),
        remedy: format!(
            "{start}if the nodes have another listener for this network, connect to its port; if not, set \
             advertised.listeners to an address that clients can reach, and restart the changed nodes one at a time; \
             also check the firewalls"
        ),
        observation: Some(ProblemEvidence::Unreachable { nodes }),
        ..StatusRow::default()
    }
}

fn unchecked_node(node: i32, error: &ClientError) -> StatusRow {
    StatusRow {
        problem: format!("node {node} cannot be checked: {error}"),
        consequence: "the node's health is unknown, and other clients may fail in the same way".into(),
        remedy: "check its log, and compare certificates and security settings across the nodes".into(),
        ..StatusRow::default()
    }
}

fn silent_node(node: i32) -> StatusRow {
    StatusRow {
        problem: format!("node {node} is not responding"),
        consequence:
            "no answer yet, seen from this machine; requests to the partitions it leads may be stalled".into(),
        remedy: "check the node's log; stopping the node moves leadership to other nodes".into(),
        observation: Some(ProblemEvidence::Silent { node }),
        ..StatusRow::default()
    }
}
