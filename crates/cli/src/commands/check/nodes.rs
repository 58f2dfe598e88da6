//! The check of running nodes. All brokers work at the same time, and are polled in turn.

use super::NO_NODE;
use crate::operations::nodes::check_nodes;
use crate::operations::target::SILENT_TIME;
use crate::terminal::error::CommandError;
use crate::terminal::progress::Progress;
use client::{ClientError, ClusterBroker, ClusterClient, QuorumMember};
use common::types::ErrorCode;
use config::ClientConfig;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use transport::wire::integrity::{CheckReport, CheckRow, CheckState, IntegrityRequest};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Short enough that the other nodes do not take their checks for abandoned.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a final report for each of the `selected` nodes, or for all.
pub async fn check(
    cluster: &mut ClusterClient,
    topic: Option<String>,
    selected: &[i32],
) -> Result<Vec<CheckReport>, CommandError> {
    check_nodes(cluster, selected).await?;
    let mut brokers = brokers_of(cluster, topic.as_ref()).await?;
    let mut reports = match (&topic, selected.iter().find(|node| !brokers.contains(*node))) {
        (Some(topic), Some(node)) => {
            return Err(CommandError::NotFound(format!("node {node} has no replica of topic {topic}")));
        }
        (None, other) if other.is_some() || selected.is_empty() => {
            check_controllers(cluster, &brokers, selected).await
        }
        _ => vec![],
    };
    brokers.retain(|node| selected.is_empty() || selected.contains(node));
    let request = IntegrityRequest::StartCheck { topic };
    let mut unsupported = 0;
    for &node in &brokers {
        match cluster.retry_for_new_topic(async |client| client.check_report(node, &request).await).await {
            Ok(report) => reports.push(report),
            Err(error) => {
                unsupported += usize::from(matches!(error, ClientError::Unsupported { .. }));
                if unsupported == brokers.len() || error.code() == Some(ErrorCode::ClusterAuthorizationFailed)
                {
                    return Err(error.into());
                }
                reports.push(unchecked(node, error.to_string()));
            }
        }
    }
    follow(cluster, &mut reports).await?;
    reports.sort_by_key(|report| report.node);
    Ok(reports)
}

/// The brokers with a replica of `topic`, or all. Includes stopped ones.
async fn brokers_of(
    cluster: &mut ClusterClient,
    topic: Option<&String>,
) -> Result<BTreeSet<i32>, ClientError> {
    let topics = match topic {
        Some(topic) => cluster.topics(std::slice::from_ref(topic)).await?,
        None => cluster.all_topics().await?,
    };
    let partitions = topics.into_iter().flat_map(|topic| topic.partitions);
    let mut brokers: BTreeSet<i32> = partitions.flat_map(|partition| partition.replicas).collect();
    if topic.is_none() {
        brokers.extend(cluster.fenced_brokers().await?.iter().map(|broker| broker.id));
        brokers.extend(cluster.brokers.keys());
    }
    Ok(brokers)
}

/// Checks the voters that are not brokers, through their controller listeners.
async fn check_controllers(
    cluster: &mut ClusterClient,
    brokers: &BTreeSet<i32>,
    selected: &[i32],
) -> Vec<CheckReport> {
    let voters = match cluster.quorum().await {
        Ok(quorum) => quorum.voters,
        Err(error) => return vec![unchecked(NO_NODE, format!("cannot list the controllers: {error}"))],
    };
    let nodes: BTreeSet<i32> = if selected.is_empty() {
        voters.iter().map(|voter| voter.node).collect()
    } else {
        selected.iter().copied().collect()
    };
    let mut reports = vec![];
    for &node in nodes.difference(brokers) {
        let listener = voters.iter().filter(|voter| voter.node == node).find_map(controller_listener);
        cluster.brokers.extend(listener.map(|listener| (node, listener)));
        let report = cluster.check_report(node, &IntegrityRequest::StartCheck { topic: None }).await;
        reports.push(report.unwrap_or_else(|error| {
            unchecked(
                node,
                format!("{error}; to leave out this controller, list the other nodes with --node"),
            )
        }));
    }
    reports
}

fn controller_listener(voter: &QuorumMember) -> Option<ClusterBroker> {
    let (_, address) = voter.endpoints.first()?.split_once("://")?;
    Some(ClusterBroker { id: voter.node, address: ClientConfig::addresses(address).ok()?.pop()?, rack: None })
}

async fn follow(cluster: &mut ClusterClient, reports: &mut [CheckReport]) -> Result<(), CommandError> {
    let (mut progress, begun) = (Progress::without_hint(), Instant::now());
    while reports.iter().any(|report| !report.is_done) {
        sleep(POLL_INTERVAL).await;
        let (mut left, mut repairing) = (0, 0);
        for report in reports.iter_mut().filter(|report| !report.is_done) {
            let (node, request) = (report.node, IntegrityRequest::PollCheck { id: report.id });
            *report = match timeout(POLL_TIMEOUT, cluster.check_report(node, &request)).await {
                Ok(polled) => polled.unwrap_or_else(|error| unchecked(node, error.to_string())),
                Err(_) => unchecked(node, "the node has stopped responding".into()),
            };
            left += report.total_bytes.saturating_sub(report.checked_bytes);
            repairing += report.repairing;
        }
        if repairing > 0 {
            progress.show(&format!("checking, replicas under repair: {repairing}"), left)?;
        } else if left > 0 || begun.elapsed() > SILENT_TIME {
            progress.show("checking", left)?;
        }
    }
    Ok(progress.end()?)
}

fn unchecked(node: i32, why: String) -> CheckReport {
    let rows = vec![CheckRow::new(CheckState::Unchecked, why)];
    CheckReport { node, is_done: true, rows, ..CheckReport::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::scripted_broker::client_of;

    #[tokio::test]
    async fn another_server_is_named_as_the_cause() {
        let mut cluster = client_of(|_| None).await;
        let error = cluster.check_report(1, &IntegrityRequest::StartCheck { topic: None }).await.unwrap_err();
        assert!(error.to_string().contains("needs Drave 0.4.0"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_disappears_is_unchecked() {
        let mut reports = [CheckReport { node: 2, ..CheckReport::default() }];
        follow(&mut client_of(|_| None).await, &mut reports).await.unwrap();
        assert_eq!(reports[0].rows[0].state, CheckState::Unchecked);
    }
}
