//! The settings with which a topic would delete or reject copied or imported records.

use super::topic_settings::DescribedSettings;
use client::{ClientError, ClusterClient, NewRecord};
use common::seam::Clock;
use config::{TopicFeature, TopicPolicy, TopicSetting};
use std::collections::BTreeMap;
use storage::batch::{HEADER_LEN, Prepared};
use storage::compress::{Codec, Compression};

pub(crate) const BEFORE_MAX: &str = TopicSetting::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.name;
pub(crate) const AFTER_MAX: &str = TopicSetting::MESSAGE_TIMESTAMP_AFTER_MAX_MS.name;
pub(crate) const TIMESTAMP_TYPE: &str = TopicSetting::MESSAGE_TIMESTAMP_TYPE.name;
/// Half of it applies if the topic's limit is unknown.
const BATCH_BYTES: usize = 512 << 10;

/// The effective settings of a topic. Empty if the user may not describe them.
#[derive(Clone, Debug, Default)]
pub(crate) struct TopicLimits {
    pub values: BTreeMap<String, String>,
    pub policy: TopicPolicy,
}

/// The properties of records that are subject to limits.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecordExtent {
    /// The lowest and the highest timestamp.
    pub times: Option<(i64, i64)>,
    /// The size of the largest partition.
    pub partition_bytes: u64,
    pub largest_batch: usize,
}

impl RecordExtent {
    /// A negative timestamp stands for none.
    pub(crate) fn add_time(&mut self, timestamp: i64) {
        if timestamp >= 0 {
            let (lowest, highest) = self.times.unwrap_or((timestamp, timestamp));
            self.times = Some((lowest.min(timestamp), highest.max(timestamp)));
        }
    }
}

impl TopicLimits {
    pub fn new(values: BTreeMap<String, String>) -> TopicLimits {
        TopicLimits { policy: TopicPolicy::of_values(&values), values }
    }

    pub async fn of(cluster: &mut ClusterClient, topic: &str) -> Result<TopicLimits, ClientError> {
        Ok(DescribedSettings::of(cluster, topic)
            .await?
            .map(|settings| TopicLimits::new(settings.0))
            .unwrap_or_default())
    }

    /// The size up to which records share a batch. It leaves room for the overhead of the batch and its codec.
    pub(crate) fn batch_budget(&self) -> usize {
        let room = |limit: usize| (limit / 2).min(limit.saturating_sub(2 * HEADER_LEN));
        self.max_batch_bytes().map_or(BATCH_BYTES / 2, |limit| BATCH_BYTES.min(room(limit)))
    }

    pub fn has(&self, key: &str, word: &str) -> bool {
        self.values.get(key).is_some_and(|value| value.contains(word))
    }

    pub fn is_compacted(&self) -> bool {
        self.policy.has(TopicFeature::Compaction)
    }

    /// Kafka and 0.8.0, which lack this setting, delete a record at once if it arrives older than the retention.
    fn keeps_late_records(&self) -> bool {
        self.values.contains_key(TopicSetting::WRITE_CACHING.name)
    }

    /// The value of a limit, if it is in effect.
    pub fn limit(&self, key: &str) -> Option<i64> {
        let limit = match key {
            _ if key == TopicSetting::RETENTION_MS.name => {
                self.policy.retention.ms.filter(|_| !self.keeps_late_records())?
            }
            _ if key == TopicSetting::RETENTION_BYTES.name => self.policy.retention.bytes?,
            BEFORE_MAX | AFTER_MAX if self.has(TIMESTAMP_TYPE, "LogAppendTime") => return None,
            _ => self.values.get(key)?.trim().parse().ok()?,
        };
        i64::try_from(limit).ok().filter(|limit| *limit < i64::MAX)
    }

    pub fn max_batch_bytes(&self) -> Option<usize> {
        self.limit(TopicSetting::MAX_MESSAGE_BYTES.name).map(|limit| limit as usize)
    }

    /// The settings that conflict with these records, and the values that they need.
    pub fn needed(&self, records: &RecordExtent) -> BTreeMap<&'static str, String> {
        let now = Clock::wall().unix_ms();
        let (oldest, newest) = records.times.unwrap_or((now, now));
        let largest = records.largest_batch as i64;
        let demands = [
            (TopicSetting::RETENTION_MS.name, now - oldest, -1),
            (TopicSetting::RETENTION_BYTES.name, records.partition_bytes as i64, -1),
            (TopicSetting::MAX_MESSAGE_BYTES.name, largest, largest),
            (BEFORE_MAX, now - oldest, i64::MAX),
            (AFTER_MAX, newest - now, i64::MAX),
        ];
        let conflicts = demands
            .into_iter()
            .filter(|(key, demand, _)| self.limit(key).is_some_and(|limit| *demand > limit));
        conflicts.map(|(key, _, value)| (key, value.to_string())).collect()
    }

    /// Warns if the records will lose their timestamps.
    pub(crate) fn warn_of_append_time(&self, topic: &str) {
        if self.has(TIMESTAMP_TYPE, "LogAppendTime") {
            crate::terminal::output::warn(&format!(
                "{topic} uses {TIMESTAMP_TYPE}=LogAppendTime: the record timestamps will be overwritten"
            ));
        }
    }

    /// Builds the batch of one existing record. Falls back to other codecs if it exceeds `max.message.bytes`, because
    /// the original producer may have used a more effective one.
    pub(crate) fn fitting_batch(&self, codec: Codec, record: NewRecord<'_>) -> Result<Prepared, ClientError> {
        let build = |codec| record.alone(Compression::from(codec));
        let fits = |batch: &Prepared| self.max_batch_bytes().is_none_or(|limit| batch.size() <= limit);
        let preferred = build(codec)?;
        if fits(&preferred) {
            return Ok(preferred);
        }
        Ok([Codec::None, Codec::Gzip, Codec::Zstd]
            .into_iter()
            .flat_map(build)
            .find(fits)
            .unwrap_or(preferred))
    }
}

/// The command that gives a topic these settings.
pub(crate) fn set_command(topic: &str, settings: &BTreeMap<&str, String>) -> String {
    let assignments = settings.iter().map(|(key, value)| format!(" {key}={value}"));
    format!("drave topic set {topic}{}", assignments.collect::<String>())
}
