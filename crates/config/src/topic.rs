//! The effective configuration of a topic, and the types of its settings.

use super::BrokerConfig;
use super::check::InvalidSetting;
use super::key::Scope;
use super::layers::{Layers, Overrides};
use super::read::ConfigReader;
use super::settings::{SettingType, TopicConfig, TopicSetting};
use crate::BrokerId;
use std::collections::BTreeSet;

/// The key with the target of a schedule topic.
pub const SCHEDULE_TARGET: &str = TopicSetting::SCHEDULE_TARGET.name;
pub const QUEUE_GROUPS: &str = TopicSetting::QUEUE_GROUPS.name;
pub const FIFO: &str = TopicSetting::FIFO_ENABLE.name;
/// The key for the scope of deduplication ids, and its value for ids that apply to each record key.
pub const FIFO_SCOPE: (&str, &str) = (TopicSetting::FIFO_DEDUPLICATION_SCOPE.name, "messageGroup");
pub const REMOTE_STORAGE: &str = TopicSetting::REMOTE_STORAGE_ENABLE.name;
pub const BACKUP_ALL_TOPICS: &str = "drave.backup.all.topics.enable";
pub const BACKUP_RETENTION: &str = "drave.backup.retention.ms";
pub const CLEANUP_POLICY: &str = TopicSetting::CLEANUP_POLICY.name;
pub const TABLE_VALUE: &str = TopicSetting::TABLE_VALUE.name;
/// The value of [`TABLE_VALUE`] for a topic without a table.
pub const NO_TABLE: &str = "none";

/// The target of a topic with its own values `own`, if it is a schedule topic.
pub fn schedule_target(own: &Overrides) -> Option<&str> {
    own.get(SCHEDULE_TARGET).map(|target| target.trim()).filter(|target| !target.is_empty())
}

/// Whether a schedule topic with its own values `own` withholds due records.
pub fn is_schedule_paused(own: &Overrides) -> bool {
    TopicSetting::SCHEDULE_PAUSED.is_on(own)
}

/// Whether a topic with its own values `own` keeps records until some groups have finished them.
pub fn is_queue(own: &Overrides) -> bool {
    own.get(QUEUE_GROUPS).is_some_and(|groups| !groups.trim().is_empty())
}

/// Whether a topic with its own values `own` is a FIFO queue.
pub fn is_fifo(own: &Overrides) -> bool {
    TopicSetting::FIFO_ENABLE.is_on(own)
}

/// Whether the records of a topic with its own values `own` are added to an Iceberg table.
pub fn has_table(own: &Overrides) -> bool {
    TopicSetting::TABLE_VALUE.own(own).flatten().is_some_and(|value| value != NO_TABLE)
}

/// Whether a topic with its own values `own` uses tiered storage.
pub fn is_tiered(own: &Overrides) -> bool {
    TopicSetting::REMOTE_STORAGE_ENABLE.is_on(own)
}

/// Like [`is_tiered`], but false while uploads are suspended.
pub fn is_uploaded(own: &Overrides) -> bool {
    is_tiered(own) && !TopicSetting::REMOTE_LOG_COPY_DISABLE.is_on(own)
}

/// Like [`is_tiered`], but also true after tiering was disabled.
pub fn may_have_remote_segments(own: &Overrides) -> bool {
    is_tiered(own) || TopicSetting::REMOTE_LOG_DELETE_ON_DISABLE.is_on(own)
}

/// Whether a topic with its own values `own` keeps its records out of backups.
pub fn has_opted_out_of_backups(own: &Overrides) -> bool {
    TopicSetting::BACKUP_ENABLE.own(own) == Some(false)
}

/// Whether backups contain the records of a topic with its own values `own`. Unless they cover `all_topics`, they
/// contain only tiered ones.
pub fn is_backed_up(own: &Overrides, all_topics: bool) -> bool {
    (all_topics || is_tiered(own)) && !has_opted_out_of_backups(own)
}

impl TopicConfig {
    /// The settings of a topic with its own values `overrides`, on a broker with the configuration `broker`.
    pub fn resolve(broker: &BrokerConfig, overrides: &Overrides) -> TopicConfig {
        TopicConfig::inherit(&broker.layers, overrides)
    }

    /// Like [`TopicConfig::resolve`], for broker settings that need not form a valid configuration of this node.
    pub fn inherit(layers: &Layers, overrides: &Overrides) -> TopicConfig {
        let read = ConfigReader { layers, own: Some((Scope::Topic, overrides)) };
        TopicConfig::read(&read).unwrap_or_else(|why| unreachable!("values of topics were checked: {why}"))
    }
}

/// The fate of old records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Retention applies.
    pub delete: bool,
    /// Only the last record of each key stays. Records need keys.
    pub compact: bool,
}

impl SettingType for CleanupPolicy {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<CleanupPolicy, InvalidSetting> {
        let policies = read.list(name);
        let has = |policy: &str| policies.iter().any(|item| item == policy);
        Ok(CleanupPolicy { delete: has("delete"), compact: has("compact") })
    }
}

/// `compression.type`: the producer's codec, or a codec to which the broker recompresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionType {
    /// Keeps batches as the producer sent them.
    Producer,
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl SettingType for CompressionType {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<CompressionType, InvalidSetting> {
        Ok(match &*read.text(name) {
            "uncompressed" => CompressionType::Uncompressed,
            "gzip" => CompressionType::Gzip,
            "snappy" => CompressionType::Snappy,
            "lz4" => CompressionType::Lz4,
            "zstd" => CompressionType::Zstd,
            _ => CompressionType::Producer,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageTimestampType {
    CreateTime,
    LogAppendTime,
}

/// Replicas of a topic, by partition and broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ThrottledReplicas {
    All,
    These(BTreeSet<(i32, BrokerId)>),
}

impl ThrottledReplicas {
    pub fn include(&self, partition: i32, broker: BrokerId) -> bool {
        match self {
            ThrottledReplicas::All => true,
            ThrottledReplicas::These(replicas) => replicas.contains(&(partition, broker)),
        }
    }
}

impl SettingType for MessageTimestampType {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<MessageTimestampType, InvalidSetting> {
        let is_append_time = read.text(name) == "LogAppendTime";
        Ok(if is_append_time {
            MessageTimestampType::LogAppendTime
        } else {
            MessageTimestampType::CreateTime
        })
    }
}

/// `*` or a list of `partition:broker`.
impl SettingType for ThrottledReplicas {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<ThrottledReplicas, InvalidSetting> {
        let items = read.list(name);
        if items.iter().any(|item| item == "*") {
            return Ok(ThrottledReplicas::All);
        }
        let replica = |item: &String| {
            let (partition, broker) = item.split_once(':')?;
            Some((partition.trim().parse().ok()?, broker.trim().parse().ok()?))
        };
        Ok(ThrottledReplicas::These(items.iter().filter_map(replica).collect()))
    }
}
