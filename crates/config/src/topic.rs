//! The effective configuration of a topic, and the types of its settings.

use super::BrokerConfig;
use super::check::{InvalidSetting, Value};
use super::layers::Overrides;
use super::read::ConfigReader;
use super::settings::{SettingType, TopicConfig};
use crate::BrokerId;
use std::collections::BTreeSet;

/// The key with the target of a schedule topic.
pub const SCHEDULE_TARGET: &str = "drave.schedule.target";
pub const REMOTE_STORAGE: &str = "remote.storage.enable";
pub const CLEANUP_POLICY: &str = "cleanup.policy";

/// The target of a topic with its own values `own`, if it is a schedule topic.
pub fn schedule_target(own: &Overrides) -> Option<&str> {
    own.get(SCHEDULE_TARGET).map(|target| target.trim()).filter(|target| !target.is_empty())
}

/// Whether a topic with its own values `own` keeps records until some groups have finished them.
pub fn is_queue(own: &Overrides) -> bool {
    own.get("drave.queue.groups").is_some_and(|groups| !groups.trim().is_empty())
}

/// Whether a topic with its own values `own` uses tiered storage.
pub fn is_tiered(own: &Overrides) -> bool {
    is_true(own, REMOTE_STORAGE)
}

/// Like [`is_tiered`], but false while uploads are suspended.
pub fn is_uploaded(own: &Overrides) -> bool {
    is_tiered(own) && !is_true(own, "remote.log.copy.disable")
}

/// Like [`is_tiered`], but also true after tiering was disabled.
pub fn may_have_remote_segments(own: &Overrides) -> bool {
    is_tiered(own) || is_true(own, "remote.log.delete.on.disable")
}

fn is_true(own: &Overrides, key: &str) -> bool {
    own.get(key).is_some_and(|flag| flag.trim().eq_ignore_ascii_case("true"))
}

/// The cleanup policy that a topic with its own values `own` inherits from the broker's `default`. The default can
/// change at any time and on any broker, so it must never make compaction remove records that are still needed.
pub(super) fn inherited_cleanup(own: &Overrides, default: Value) -> Value {
    let takes_dead_letters = is_true(own, "errors.deadletterqueue.group.enable");
    match default {
        _ if is_queue(own) || schedule_target(own).is_some() => Value::List(vec!["delete".into()]),
        // Adding `delete` would expire records that the default has kept so far.
        Value::List(policies) if takes_dead_letters => {
            Value::List(policies.into_iter().filter(|policy| policy != "compact").collect())
        }
        default => default,
    }
}

impl TopicConfig {
    /// The settings of a topic with its own values `overrides`, on a broker with the configuration `broker`.
    pub fn resolve(broker: &BrokerConfig, overrides: &Overrides) -> TopicConfig {
        let read = ConfigReader { layers: &broker.layers, topic: Some(overrides) };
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
