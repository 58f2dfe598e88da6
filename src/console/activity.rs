//! The lists of topics and groups, and the charts: the merged reports of all brokers.

use super::error::ConsoleError;
use super::topics::{TopicRow, kinds};
use crate::api::Context;
use crate::api::authorizer::Resource;
use crate::http::UserConnection;
use crate::services::activity::report::{
    ActivityPart, ActivityQuery, ActivityReport, DeliveryCounts, GroupActivity, GroupTotals, HistoryPoint,
    TopicActivity,
};
use client::{ClientError, ClusterClient};
use common::types::BrokerId;
use config::{Overrides, TopicConfig, is_coordinator_topic, schedule_target};
use futures_util::future::join_all;
use host::configs::effective;
use hyper::body::Bytes;
use metadata::change::Operation;
use metadata::controller::OFFSETS_TOPIC;
use metadata::image::{ConfigResource, TopicImage};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
enum MissingReport {
    #[error("it is fenced")]
    Fenced,
    #[error("it is not responding, or a quota is throttling your requests")]
    Late,
    #[error(transparent)]
    Failed(#[from] ClientError),
    #[error(transparent)]
    Malformed(#[from] serde_json::Error),
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ActivityPage {
    topics: Vec<ActiveTopic>,
    groups: Vec<ActiveGroup>,
    history: BTreeMap<i64, HistoryPoint>,
    /// The first minute of each node. A restart clears its history.
    history_starts: BTreeMap<i32, i64>,
    /// Sentences that say what is missing.
    omissions: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ActiveTopic {
    id: String,
    #[serde(flatten)]
    row: TopicRow,
    #[serde(flatten)]
    activity: TopicActivity,
    kinds: Vec<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_mirror_paused: bool,
    /// Without a quorum, the metadata does not show the failures of nodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_state_unknown: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ActiveGroup {
    name: String,
    #[serde(flatten)]
    activity: GroupActivity,
    #[serde(flatten)]
    totals: GroupTotals,
    #[serde(flatten)]
    deliveries: Option<DeliveryCounts>,
    dead_letter_topic: Option<String>,
    /// The names under which SQS clients reach a share group.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    sqs_queues: Vec<String>,
}

pub async fn read(cx: &Context, query: ActivityQuery) -> Result<ActivityPage, ConsoleError> {
    let image = cx.image();
    let encoded = Bytes::from(serde_json::to_vec(&query).map_err(|_| ConsoleError::Bug)?);
    let reports = image.brokers.iter().map(async |broker| {
        let report =
            if broker.fenced { Err(MissingReport::Fenced) } else { ask(cx, broker.id, &encoded).await };
        (broker.id, report)
    });
    let (mut page, mut all, mut last_minute) = (ActivityPage::default(), ActivityReport::default(), i64::MAX);
    for (node, report) in join_all(reports).await {
        let report = report.unwrap_or_else(|why| {
            page.omissions.push(format!("Data from node {node} is missing: {why}."));
            ActivityReport::default()
        });
        if report.lacks_groups {
            page.omissions.push(format!("The groups of node {node} are missing: it has not loaded them."));
        }
        if report.omits_lag {
            page.omissions.push(format!(
                "Node {node} has too many groups without members, and omits the lag of the longest unused ones."
            ));
        }
        page.history_starts.extend(report.history_start.map(|first| (node.0, first)));
        last_minute = last_minute.min(report.history.keys().next_back().copied().unwrap_or(i64::MAX));
        all.merge(report);
    }
    match query.part {
        ActivityPart::Topics => page.topics = topics(cx, &query, all),
        ActivityPart::Groups => {
            let mut shards =
                image.topics.by_name(OFFSETS_TOPIC).into_iter().flat_map(|topic| topic.partitions());
            if shards.any(|shard| shard.leader.is_none()) {
                page.omissions
                    .push(format!("Groups may be missing: partitions of {OFFSETS_TOPIC} have no leader."));
            }
            page.groups = groups(cx, all);
        }
        // A minute that some brokers have not sampled yet would look like a drop.
        ActivityPart::History => {
            page.history.extend(all.history.into_iter().filter(|(at, _)| *at <= last_minute))
        }
    }
    Ok(page)
}

async fn ask(cx: &Context, node: BrokerId, query: &Bytes) -> Result<ActivityReport, MissingReport> {
    let connection = Arc::new(UserConnection::new(cx.node.clone(), cx.peer.clone()));
    let request = async { ClusterClient::within(connection).await?.activity(node.0, query.clone()).await };
    let response = timeout(RESPONSE_TIMEOUT, request).await.map_err(|_| MissingReport::Late)??;
    Ok(serde_json::from_slice(&response.unwrap_or_default())?)
}

fn topics(cx: &Context, query: &ActivityQuery, mut all: ActivityReport) -> Vec<ActiveTopic> {
    let (image, none, has_quorum) = (cx.image(), Overrides::new(), cx.node.has_quorum());
    let broker = effective(&cx.node.config, &image);
    // Many topics have the same settings, which are slow to resolve.
    let mut known_kinds = BTreeMap::new();
    let row = |topic: &Arc<TopicImage>| {
        let own = image.configs.of(&ConfigResource::topic(&topic.name)).map_or(&none, |own| own);
        let target =
            schedule_target(own).filter(|name| cx.may(&image, Operation::Describe, Resource::Topic(name)));
        let link = topic.mirror.as_ref().filter(|_| topic.is_read_only());
        let mut row = ActiveTopic {
            id: topic.id.to_string(),
            row: TopicRow::new(&image, topic),
            activity: all.topics.remove(&topic.name).unwrap_or_default(),
            kinds: if is_coordinator_topic(&topic.name) {
                vec!["internal"]
            } else {
                known_kinds.entry(own).or_insert_with(|| kinds(&TopicConfig::resolve(&broker, own))).clone()
            },
            target: target.map(str::to_owned),
            is_mirror_paused: link
                .and_then(|link| image.mirrors.get(&link.mirror))
                .is_some_and(|it| it.is_paused),
            is_state_unknown: !has_quorum,
        };
        row.kinds.extend(link.map(|_| "read-only mirror"));
        row
    };
    let is_wanted = |name: &str| query.topics.as_ref().is_none_or(|wanted| wanted.contains(name));
    cx.topics(&image, "", Operation::Describe).filter(|topic| is_wanted(&topic.name)).map(row).collect()
}

fn groups(cx: &Context, mut all: ActivityReport) -> Vec<ActiveGroup> {
    let image = cx.image();
    let row = |(name, activity): (String, GroupActivity)| {
        let topic = image.configs.dead_letters(&name).map(|letters| letters.topic);
        let deliveries = (activity.kind == "share").then(|| all.deliveries.remove(&name).unwrap_or_default());
        ActiveGroup {
            totals: activity.totals(deliveries.as_ref()),
            sqs_queues: sqs::queue_names(&image, &name, &activity.topics()),
            deliveries,
            dead_letter_topic: topic
                .filter(|name| cx.may(&image, Operation::Describe, Resource::Topic(name))),
            name,
            activity,
        }
    };
    all.groups.into_iter().map(row).collect()
}
