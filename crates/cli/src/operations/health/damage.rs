//! Asks a node which of its replicas have damaged records.

use super::row::StatusRow;
use super::{MAX_RESPONSE_TIME, report_if_any};
use client::{ClientError, ClusterClient, NamedPartition};
use common::problems::ProblemSubject;
use std::collections::BTreeSet;
use tokio::time::timeout;
use transport::wire::tagged;

/// Empty for Apache Kafka, which does not look for damage.
pub struct NodeDamage {
    pub partitions: BTreeSet<NamedPartition>,
    /// Otherwise any other replica may be damaged too.
    pub is_complete: bool,
}

impl NodeDamage {
    pub async fn of(cluster: &mut ClusterClient, node: i32) -> Result<NodeDamage, ClientError> {
        let silent = |_| ClientError::Unreachable {
            address: format!("node {node}"),
            why: "it is not responding".into(),
        };
        timeout(MAX_RESPONSE_TIME, ask(cluster, node)).await.map_err(silent)?
    }
}

async fn ask(cluster: &mut ClusterClient, node: i32) -> Result<NodeDamage, ClientError> {
    let Some(report) = report_if_any(cluster, node, tagged::DAMAGE).await? else {
        return Ok(among_problems(
            &report_if_any(cluster, node, tagged::PROBLEMS).await?.unwrap_or_default(),
        ));
    };
    let partitions = serde_json::from_str(&report).map_err(|error| ClientError::Malformed {
        address: format!("node {node}"),
        api: "DescribeCluster".into(),
        why: error.to_string(),
    })?;
    Ok(NodeDamage { partitions, is_complete: true })
}

/// Nodes before 0.5.0 report damage only as problems, whose number is limited.
fn among_problems(report: &str) -> NodeDamage {
    let partitions = report.lines().filter_map(|line| match StatusRow::parse(line)?.subject? {
        ProblemSubject::DamagedRecords { topic, partition } => Some((topic, partition)),
        _ => None,
    });
    let omitted = report.lines().nth(tagged::MAX_PROBLEMS).and_then(StatusRow::parse);
    NodeDamage {
        partitions: partitions.collect(),
        is_complete: omitted.is_none_or(|worst| worst.is_warning()),
    }
}
