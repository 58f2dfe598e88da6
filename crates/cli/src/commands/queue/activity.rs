//! The workers, the lag and the delayed jobs of queues.

use client::{ClientError, ClusterClient};
use common::types::ErrorCode::{GroupAuthorizationFailed, TopicAuthorizationFailed};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// Queues can be listed while a node hangs.
const RESPONSE_TIME: Duration = Duration::from_secs(3);

/// The sums over the nodes that respond, by topic.
#[derive(Default)]
pub(super) struct QueueActivity {
    /// By topic and group.
    sqs_connections: BTreeMap<(String, String), u64>,
    pub pending: BTreeMap<String, u64>,
}

/// The workers and the lag of a share group in one queue.
pub(super) struct GroupInQueue {
    pub members: u64,
    pub sqs_workers: u64,
    pub lag: Option<i64>,
}

impl GroupInQueue {
    /// `None` for a consumer group, and for a group that the user may not describe.
    pub async fn read(
        cluster: &mut ClusterClient,
        activity: &QueueActivity,
        queue: &str,
        group: &str,
    ) -> Result<Option<GroupInQueue>, ClientError> {
        let shared = match cluster.optional().share_group(group).await {
            Err(error)
                if matches!(error.code(), Some(GroupAuthorizationFailed | TopicAuthorizationFailed)) =>
            {
                None
            }
            found => found?,
        };
        let Some(shared) = shared else { return Ok(None) };
        let offsets = cluster.shared_offsets(group).await?;
        let lags =
            offsets.iter().filter(|(place, _)| place.0 == queue).filter_map(|(_, offsets)| offsets.lag);
        Ok(Some(GroupInQueue {
            members: shared.members.len() as u64,
            sqs_workers: activity.sqs_workers(cluster, queue, group).await,
            lag: lags.reduce(i64::saturating_add),
        }))
    }
}

impl QueueActivity {
    pub async fn read(cluster: &mut ClusterClient) -> QueueActivity {
        let (mut activity, query) = (QueueActivity::default(), json!({ "part": "topics" }));
        for node in Vec::from_iter(cluster.brokers.keys().copied()) {
            let Ok(Ok(report)) = timeout(RESPONSE_TIME, cluster.activity_report(node, &query)).await else {
                continue;
            };
            for (topic, reported) in report["topics"].as_object().into_iter().flatten() {
                for (group, count) in reported["sqsGroupWorkers"].as_object().into_iter().flatten() {
                    let sum = activity.sqs_connections.entry((topic.clone(), group.clone())).or_default();
                    *sum += count.as_u64().unwrap_or(0);
                }
                if let Some(count) = reported["schedule"]["pending"].as_u64() {
                    *activity.pending.entry(topic.clone()).or_default() += count;
                }
            }
        }
        activity
    }

    /// The SQS workers of a share group in a queue. Workers that connect for each request count as one.
    async fn sqs_workers(&self, cluster: &mut ClusterClient, queue: &str, group: &str) -> u64 {
        let is_served = timeout(RESPONSE_TIME, has_sqs_workers(cluster, queue, group)).await;
        if !matches!(is_served, Ok(Ok(true))) {
            return 0;
        }
        let connections = self.sqs_connections.get(&(queue.to_owned(), group.to_owned()));
        connections.copied().unwrap_or_default().max(1)
    }
}

async fn has_sqs_workers(cluster: &mut ClusterClient, queue: &str, group: &str) -> Result<bool, ClientError> {
    let found = cluster.topics(&[queue.to_owned()]).await?;
    cluster
        .has_sqs_workers(&Vec::from_iter(found.iter().flat_map(|topic| topic.known_leaders())), group)
        .await
}
