//! The groups and schedules that need a topic or its records. Apache Kafka has no schedules.

use crate::operations::groups::given_up::awaiting_redrive;
use crate::operations::groups::positions::{end_offsets, positions};
use client::{ClientError, ClusterClient, ConfigOwner};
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
pub(crate) struct TopicDependents {
    /// The names of the groups with unread records, by topic.
    readers: BTreeMap<String, BTreeSet<String>>,
    /// The pending records of each schedule.
    pending: BTreeMap<String, u64>,
    /// The schedules, by their target.
    senders: BTreeMap<String, BTreeSet<String>>,
    /// The groups, by their dead-letter topic.
    writers: BTreeMap<String, Vec<String>>,
    /// The dead letters of those groups that a redrive would return.
    awaiting: BTreeMap<String, i64>,
    /// A node has not responded in time.
    is_incomplete: bool,
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

impl TopicDependents {
    pub async fn find(cluster: &mut ClusterClient, topics: &[String]) -> TopicDependents {
        let mut found = TopicDependents::default();
        for node in Vec::from_iter(cluster.brokers.keys().copied()) {
            let reported = timeout(RESPONSE_TIME, found.add_schedules(cluster, node)).await;
            found.is_incomplete |= reported.map_or(true, |it| it.is_err_and(|error| error.is_outage()));
        }
        found.add_readers(&mut cluster.optional()).await;
        found.writers = cluster.dead_letter_writers().await;
        let writers =
            Vec::from_iter(topics.iter().filter_map(|topic| found.writers.get(topic)).flatten().cloned());
        found.awaiting = awaiting_redrive(cluster, &writers).await;
        let schedules = Vec::from_iter(found.pending.keys().cloned());
        for (name, configs) in
            cluster.optional().each_config(ConfigOwner::Topic, &schedules).await.unwrap_or_default()
        {
            let target = configs.into_iter().flatten().find(|config| config.name == SCHEDULE_TARGET);
            if let Some(target) = target.and_then(|config| config.value) {
                found.senders.entry(target.trim().into()).or_default().insert(name);
            }
        }
        found
    }

    /// Reads the offsets. The brokers' samples of the lag would lack a new group.
    async fn add_readers(&mut self, cluster: &mut ClusterClient) {
        let groups = match timeout(RESPONSE_TIME, cluster.groups()).await {
            Ok(Ok(groups)) => groups,
            Ok(Err(error)) if !error.is_outage() => return,
            _ => {
                self.is_incomplete = true;
                return;
            }
        };
        let (positions, is_complete) = positions(cluster, &groups, RESPONSE_TIME).await;
        let ends = end_offsets(cluster, positions.values(), RESPONSE_TIME).await;
        self.is_incomplete |= !is_complete || ends.is_none();
        let ends = ends.unwrap_or_default();
        for (group, position) in &positions {
            for ((topic, _), _) in position.lags(&ends).filter(|(_, lag)| *lag > Some(0)) {
                self.readers.entry(topic.clone()).or_default().insert(group.clone());
            }
        }
    }

    async fn add_schedules(&mut self, cluster: &mut ClusterClient, node: i32) -> Result<(), ClientError> {
        let report = cluster.activity_report(node, &json!({ "part": "topics" })).await?;
        for (topic, activity) in fields(&report["topics"]) {
            if let Some(pending) = activity["schedule"]["pending"].as_u64() {
                *self.pending.entry(topic.clone()).or_default() += pending;
            }
        }
        Ok(())
    }

    /// The warnings for one topic that is about to be emptied or deleted. An empty topic has no records to lose,
    /// although the lag of a group still counts the deleted ones.
    pub fn warnings(&self, topic: &str, is_empty: bool) -> Vec<String> {
        let list = |names: &BTreeSet<String>| Vec::from_iter(names.iter().map(String::as_str)).join(", ");
        let mut warnings = Vec::from_iter(self.is_incomplete.then(|| {
            format!("not all groups and schedules could be read, so further ones may depend on {topic}")
        }));
        warnings.extend(
            self.senders.get(topic).map(|it| format!("schedules that deliver to {topic}: {}", list(it))),
        );
        for group in self.writers.get(topic).into_iter().flatten() {
            warnings.push(match self.awaiting.get(group).copied().unwrap_or(0) {
                _ if is_empty => format!("{topic} is the dead-letter topic of group {group}"),
                0 => format!("{topic} is the dead-letter topic of group {group}, and may be the only copy of its jobs"),
                count => format!(
                    "{topic} holds the dead letters of group {group} ({count} not yet redriven), and may be the only \
                     copy of these jobs"
                ),
            });
        }
        if is_empty {
            return warnings;
        }
        let readers = self.readers.get(topic);
        warnings.extend(readers.map(|it| format!("groups with unread records in {topic}: {}", list(it))));
        if let Some(count @ 1..) = self.pending.get(topic) {
            warnings.push(format!(
                "{} of {topic} will be cancelled",
                counted(count, "pending delivery|pending deliveries")
            ));
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_search_is_reported_without_blaming_a_node() {
        assert_eq!(TopicDependents::default().warnings("orders", false), [] as [&str; 0]);
        let incomplete = TopicDependents { is_incomplete: true, ..TopicDependents::default() };
        let warning = "not all groups and schedules could be read, so further ones may depend on orders";
        assert_eq!(incomplete.warnings("orders", true), [warning]);
    }
}
