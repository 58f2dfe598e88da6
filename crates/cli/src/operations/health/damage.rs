//! Asks a node which of its replicas have damaged records.

use super::{MAX_RESPONSE_TIME, report_if_any};
use client::{ClientError, ClusterClient, NamedPartition};
use std::collections::BTreeSet;
use tokio::time::timeout;
use transport::wire::tagged;

/// Empty for Apache Kafka, which does not look for damage.
pub async fn damaged_partitions(
    cluster: &mut ClusterClient,
    node: i32,
) -> Result<BTreeSet<NamedPartition>, ClientError> {
    let address = format!("node {node}");
    let Ok(report) = timeout(MAX_RESPONSE_TIME, report_if_any(cluster, node, tagged::DAMAGE)).await else {
        return Err(ClientError::Unreachable { address, why: "it is not responding".into() });
    };
    let Some(report) = report? else { return Ok(BTreeSet::new()) };
    serde_json::from_str(&report).map_err(|error| ClientError::Malformed {
        address,
        api: "DescribeCluster".into(),
        why: error.to_string(),
    })
}
