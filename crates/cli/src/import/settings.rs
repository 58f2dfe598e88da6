//! The settings of topics that receive old records.

use super::partition_files::PartitionFiles;
use crate::client::{ClientError, ClusterClient, ConfigOwner};
use common::seam::Clock;
use std::collections::BTreeMap;

const BEFORE_MAX: &str = "message.timestamp.before.max.ms";
const AFTER_MAX: &str = "message.timestamp.after.max.ms";

/// A new topic keeps everything until its owner decides otherwise, whatever the defaults of the cluster.
pub const KEEP_EVERYTHING: [(&str, &str); 4] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    // Otherwise, the records could get the time of the import.
    ("message.timestamp.type", "CreateTime"),
];

/// The settings of topics by name.
pub type SettingsByTopic = BTreeMap<String, BTreeMap<String, String>>;

pub async fn describe(
    cluster: &mut ClusterClient,
    topics: &[String],
) -> Result<SettingsByTopic, ClientError> {
    let mut described = BTreeMap::new();
    if !topics.is_empty() {
        for (topic, configs) in cluster.configs(ConfigOwner::Topic, topics).await? {
            let values = configs.into_iter().filter_map(|config| Some((config.name, config.value?)));
            described.insert(topic, values.collect());
        }
    }
    Ok(described)
}

/// The settings with which a topic would delete or refuse records of these partitions, and the values that they need.
pub fn needed(
    settings: &BTreeMap<String, String>,
    partitions: &[&PartitionFiles],
) -> BTreeMap<&'static str, String> {
    let text = |key: &str| settings.get(key).map_or("", String::as_str);
    let is_above = |value: i64, key: &str| {
        let limit = text(key).parse::<i64>().ok();
        limit.is_some_and(|limit| limit >= 0 && value > limit)
    };
    let now = Clock::wall().unix_ms();
    let times = || partitions.iter().filter_map(|files| files.contents.times);
    let oldest_age = now.saturating_sub(times().map(|(earliest, _)| earliest).min().unwrap_or(now));
    let lead = times().map(|(_, latest)| latest).max().unwrap_or(now).saturating_sub(now);
    let bytes = partitions.iter().map(|files| files.bytes).max().unwrap_or(0) as i64;
    let largest_batch = partitions.iter().map(|files| files.contents.largest_batch).max().unwrap_or(0);
    let deletes = text("cleanup.policy").contains("delete");
    let checks_times = text("message.timestamp.type") != "LogAppendTime";
    let conflicts = [
        ("retention.ms", deletes && is_above(oldest_age, "retention.ms"), -1),
        ("retention.bytes", deletes && is_above(bytes, "retention.bytes"), -1),
        ("max.message.bytes", is_above(largest_batch as i64, "max.message.bytes"), largest_batch as i64),
        (BEFORE_MAX, checks_times && is_above(oldest_age, BEFORE_MAX), i64::MAX),
        (AFTER_MAX, checks_times && is_above(lead, AFTER_MAX), i64::MAX),
    ];
    let conflicts = conflicts.into_iter().filter(|(_, is_conflict, _)| *is_conflict);
    conflicts.map(|(key, _, value)| (key, value.to_string())).collect()
}

/// The command that gives a topic these settings.
pub fn command(topic: &str, settings: &BTreeMap<&'static str, String>) -> String {
    let assignments = settings.iter().map(|(key, value)| format!(" {key}={value}"));
    format!("drave topic set {topic}{}", assignments.collect::<String>())
}
