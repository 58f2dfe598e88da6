//! The groups and schedules that need a topic or its records. Apache Kafka reports only dead-letter topics.

use crate::operations::groups::dead_letter_writers;
use crate::operations::groups::given_up::awaiting_redrive;
use client::{ClusterClient, ConfigOwner};
use common::types::counted;
use config::SCHEDULE_TARGET;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// A topic can be deleted while a node hangs.
const RESPONSE_TIME: Duration = Duration::from_secs(3);

/// The facts about all topics of a plan, as far as the user may see them.
#[derive(Default)]
pub struct TopicDependents {
    /// The names of the groups with unread records, by topic.
    readers: BTreeMap<String, BTreeSet<String>>,
    /// The pending records of each schedule.
    pending: BTreeMap<String, u64>,
    /// The schedules, by their target.
    senders: BTreeMap<String, BTreeSet<String>>,
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

impl TopicDependents {
    pub async fn find(cluster: &mut ClusterClient, topics: &[String]) -> TopicDependents {
        let mut found = TopicDependents::default();
        for node in Vec::from_iter(cluster.brokers.keys().copied()) {
            // A node that fails to report leaves the warnings incomplete.
            let _ = timeout(RESPONSE_TIME, found.add_node(cluster, node, topics)).await;
        }
        let schedules = Vec::from_iter(found.pending.keys().cloned());
        for (name, configs) in cluster.each_config(ConfigOwner::Topic, &schedules).await.unwrap_or_default() {
            let target = configs.into_iter().flatten().find(|config| config.name == SCHEDULE_TARGET);
            if let Some(target) = target.and_then(|config| config.value) {
                found.senders.entry(target.trim().into()).or_default().insert(name);
            }
        }
        found
    }

    async fn add_node(&mut self, cluster: &mut ClusterClient, node: i32, topics: &[String]) -> Option<()> {
        let report = cluster.activity_report(node, &json!({ "part": "groups", "topics": topics })).await?;
        for (group, activity) in fields(&report["groups"]) {
            for (topic, _) in fields(&activity["topics"]).filter(|(_, read)| read["lag"].as_i64() > Some(0)) {
                self.readers.entry(topic.clone()).or_default().insert(group.clone());
            }
        }
        let report = cluster.activity_report(node, &json!({ "part": "topics" })).await?;
        for (topic, activity) in fields(&report["topics"]) {
            if let Some(pending) = activity["schedule"]["pending"].as_u64() {
                *self.pending.entry(topic.clone()).or_default() += pending;
            }
        }
        Some(())
    }

    /// The warnings for one topic that is about to be emptied or deleted.
    pub async fn warnings(&self, cluster: &mut ClusterClient, topic: &str) -> Vec<String> {
        let list = |names: &BTreeSet<String>| Vec::from_iter(names.iter().map(String::as_str)).join(", ");
        let mut warnings = vec![];
        warnings.extend(
            self.senders.get(topic).map(|it| format!("these schedules deliver to {topic}: {}", list(it))),
        );
        for group in dead_letter_writers(cluster, topic).await {
            warnings.push(match awaiting_redrive(cluster, &group).await {
                0 => format!("{topic} is the dead-letter topic of group {group}"),
                count => format!(
                    "{topic} holds the dead letters of group {group} ({count} not yet redriven), and may be the only \
                     copy of these jobs"
                ),
            });
        }
        let readers = self.readers.get(topic);
        warnings
            .extend(readers.map(|it| format!("these groups have unread records in {topic}: {}", list(it))));
        if let Some(count @ 1..) = self.pending.get(topic) {
            warnings.push(format!(
                "{} of {topic} will be cancelled",
                counted(count, "pending delivery|pending deliveries")
            ));
        }
        warnings
    }
}
