//! The settings of topics that receive old records.

use super::partition_files::PartitionFiles;
use crate::operations::topic_limits::{RecordExtent, TopicLimits};
use client::{ClientError, ClusterClient, ConfigOwner};
use config::TopicSetting;
use std::collections::BTreeMap;

/// A new topic keeps everything until its owner decides otherwise, whatever the defaults of the cluster.
pub(crate) const KEEP_EVERYTHING: [(&str, &str); 4] = [
    (TopicSetting::CLEANUP_POLICY.name, "delete"),
    (TopicSetting::RETENTION_MS.name, "-1"),
    (TopicSetting::RETENTION_BYTES.name, "-1"),
    // Otherwise, the records could get the time of the import.
    (TopicSetting::MESSAGE_TIMESTAMP_TYPE.name, "CreateTime"),
];

/// The settings of topics by name.
pub(crate) type SettingsByTopic = BTreeMap<String, BTreeMap<String, String>>;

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
    let mut extent = RecordExtent {
        times: None,
        partition_bytes: partitions.iter().map(|files| files.bytes).max().unwrap_or(0),
        largest_batch: partitions.iter().map(|files| files.contents.largest_batch).max().unwrap_or(0),
    };
    for (earliest, latest) in partitions.iter().filter_map(|files| files.contents.times) {
        // A batch without a timestamp hides the age of the others.
        extent.add_time(earliest.max(0));
        extent.add_time(latest);
    }
    TopicLimits::new(settings.clone()).needed(&extent)
}
