//! The workers, the lag and the delayed jobs of queues.

use client::{ClientError, ClusterClient, ClusterTopic};
use common::types::ErrorCode::{GroupAuthorizationFailed, TopicAuthorizationFailed};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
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
    /// By queue and group. Omits consumer groups, and those that the user may not describe.
    pub async fn read(
        cluster: &mut ClusterClient,
        activity: &QueueActivity,
        listed: &[(String, String)],
    ) -> Result<BTreeMap<(String, String), GroupInQueue>, ClientError> {
        let names = Vec::from_iter(BTreeSet::from_iter(listed.iter().map(|(_, group)| group.clone())));
        let mut members = BTreeMap::new();
        for (group, described) in cluster.optional().describe_share_groups(&names).await {
            match described {
                Err(error)
                    if matches!(error.code(), Some(GroupAuthorizationFailed | TopicAuthorizationFailed)) => {}
                found => members.extend(found?.map(|shared| (group, shared.members.len() as u64))),
            }
        }
        let offsets = cluster.shared_offsets_of(&Vec::from_iter(members.keys().cloned())).await;
        let shared = Vec::from_iter(listed.iter().filter(|(_, group)| members.contains_key(group)));
        let served = timeout(RESPONSE_TIME, served_through_sqs(cluster, &shared)).await;
        let (served, mut states) = (served.ok().and_then(Result::ok).unwrap_or_default(), BTreeMap::new());
        for pair @ (queue, group) in shared {
            let offsets = offsets[group].as_ref().map_err(ClientError::clone)?;
            let lags =
                offsets.range((queue.clone(), 0)..(queue.clone(), i32::MAX)).filter_map(|(_, it)| it.lag);
            // Workers that connect for each request count as one.
            let connections = activity.sqs_connections.get(pair).copied().unwrap_or_default().max(1);
            let sqs_workers = if served.contains(pair) { connections } else { 0 };
            let lag = lags.reduce(i64::saturating_add);
            states.insert(pair.clone(), GroupInQueue { members: members[group], sqs_workers, lag });
        }
        Ok(states)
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
}

/// The pairs of a queue and a group that have SQS workers.
async fn served_through_sqs(
    cluster: &mut ClusterClient,
    listed: &[&(String, String)],
) -> Result<BTreeSet<(String, String)>, ClientError> {
    let mut groups = BTreeMap::<String, Vec<&str>>::new();
    listed.iter().for_each(|(queue, group)| groups.entry(queue.clone()).or_default().push(group));
    let queues = cluster.each_topic(&Vec::from_iter(groups.keys().cloned())).await?;
    let leaders = queues.iter().flatten().flat_map(ClusterTopic::known_leaders);
    let readers = leaders.map(|led| (groups[&led.0.0].clone(), led)).map(|(groups, led)| (led, groups));
    cluster.served_through_sqs(readers.collect()).await
}
