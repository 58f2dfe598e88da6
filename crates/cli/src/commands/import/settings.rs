//! The settings of topics that receive old records.

use super::partition_files::PartitionFiles;
use crate::operations::topic_limits::{RecordExtent, TopicLimits};
use client::{ClientError, ClusterClient, ConfigOwner, DescribedConfig};
use common::types::ErrorCode;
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
pub(crate) type SettingsByTopic = BTreeMap<String, Result<BTreeMap<String, String>, ClientError>>;

pub async fn describe(
    cluster: &mut ClusterClient,
    topics: &[String],
) -> Result<SettingsByTopic, ClientError> {
    let values = |configs: Vec<DescribedConfig>| {
        configs.into_iter().filter_map(|config| Some((config.name, config.value?))).collect()
    };
    let described = cluster.each_config(ConfigOwner::Topic, topics).await?;
    Ok(described.into_iter().map(|(topic, configs)| (topic, configs.map(values))).collect())
}

/// Waits until the broker knows the topics.
pub async fn describe_new(
    cluster: &mut ClusterClient,
    topics: &[String],
) -> Result<SettingsByTopic, ClientError> {
    let known = cluster.retry_for_new_topic(async |client| {
        let described = describe(client, topics).await?;
        let mut errors = described.values().filter_map(|found| found.as_ref().err());
        let unknown = errors.find(|error| error.code() == Some(ErrorCode::UnknownTopicOrPartition)).cloned();
        unknown.map_or(Ok(described), Err)
    });
    known.await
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
