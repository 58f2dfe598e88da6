//! The parts of a topic's configuration that a replica uses.

use crate::partition::durability::MAX_UNSYNCED_AGE;
use crate::partition::features::{CopyLag, QueueSettings, TierSettings};
use common::timing::{TargetRules, TimingRules};
use common::types::millis;
use config::{
    CompactionConfig, CompressionConfig, CompressionType, MessageTimestampType, ThrottledReplicas,
    TopicConfig, TopicFeature, TopicPolicy,
};
use std::time::Duration;
use storage::compress;
use storage::log::LogConfig;
use storage::validate::ValidationRules;
use tiered::CompactionPolicy;

/// Shared by all partitions of a topic.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicaSettings {
    pub log: LogConfig,
    pub rules: ValidationRules,
    /// Records count as replicated once they are in the page cache, except for transaction markers.
    pub caches_writes: bool,
    /// `flush.messages` or `flush.ms` ask for syncs before the periodic one, even with write caching.
    pub has_flush_limit: bool,
    /// `flush.messages=1`: `acks=1` waits for the leader's sync.
    pub syncs_every_acknowledgement: bool,
    pub min_insync: config::MinInsync,
    pub compaction: CompactionConfig,
    /// `cleanup.policy` contains `delete`: DeleteRecords is allowed.
    pub may_delete: bool,
    /// `drave.record.ttl.enable`
    pub has_record_ttl: bool,
    /// `confluent.key.schema.validation` and `confluent.value.schema.validation`
    pub validates_schemas: [bool; 2],
    pub has_table: bool,
    pub takes_dead_letters: bool,
    /// `None` if headers with times have no meaning in the topic.
    pub timing: Option<TimingRules>,
    /// `drave.schedule.max.records` of a schedule topic.
    pub max_pending: Option<i64>,
    /// `None` if no group has to finish the records.
    pub queue: Option<QueueSettings>,
    /// `None` without `remote.storage.enable`.
    pub tier: Option<TierSettings>,
    pub backup_copy: BackupCopy,
    /// Replicas that replication throttles limit (KIP-73), as leaders and as followers.
    pub leader_throttled: ThrottledReplicas,
    pub follower_throttled: ThrottledReplicas,
}

/// The fate of a partition's objects, as far as backups decide it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupCopy {
    /// Backups contain the partition.
    Maintained,
    /// They do not, and the objects follow the rules of tiering.
    Kept,
    /// They do not, and objects of earlier backups remain only as long as those.
    Discarded,
}

impl BackupCopy {
    /// Unless backups cover `all_topics`, they contain only tiered ones.
    pub fn of(topic: &TopicConfig, all_topics: bool) -> BackupCopy {
        let tiering = &topic.tiering;
        if tiering.allows_backups && (all_topics || tiering.is_enabled) {
            BackupCopy::Maintained
        } else if tiering.is_enabled || tiering.deletes_on_disable {
            BackupCopy::Kept
        } else {
            BackupCopy::Discarded
        }
    }
}

impl ReplicaSettings {
    /// `producer_id_expiration` is a key of the broker, not of the topic.
    pub fn of(topic: &TopicConfig, producer_id_expiration: Duration) -> ReplicaSettings {
        let policy = TopicPolicy::of(topic);
        let (is_schedule, has_ttl) = (policy.has(TopicFeature::Schedule), topic.has_record_ttl);
        let timing = TimingRules { is_schedule, has_ttl, target: None };
        ReplicaSettings {
            log: log_config(topic, &policy, producer_id_expiration),
            rules: rules(topic),
            caches_writes: topic.caches_writes && topic.flush_messages != 1,
            has_flush_limit: topic.flush_messages < i64::MAX || millis(topic.flush_ms) <= MAX_UNSYNCED_AGE,
            syncs_every_acknowledgement: topic.flush_messages == 1,
            min_insync: topic.min_insync_replicas,
            compaction: topic.compaction.clone(),
            may_delete: topic.cleanup.delete,
            has_record_ttl: topic.has_record_ttl,
            validates_schemas: [topic.validates_key_schemas, topic.validates_value_schemas],
            has_table: policy.has(TopicFeature::Table),
            takes_dead_letters: topic.takes_dead_letters,
            timing: (is_schedule || has_ttl).then_some(timing),
            max_pending: Some(topic.schedule_max_records).filter(|limit| is_schedule && *limit >= 0),
            queue: QueueSettings::of(topic),
            tier: topic.tiering.is_enabled.then(|| TierSettings {
                uploads: !topic.tiering.is_copy_disabled,
                copy_lag: CopyLag::of(topic, &policy.local_retention),
                stays_on_disk: false,
                retention_ms: policy.retention.ms,
                retention_bytes: policy.retention.bytes,
                compaction: topic.cleanup.compact.then(|| CompactionPolicy {
                    limits: topic.compaction.clone(),
                    segment_bytes: topic.effective_segment_bytes().max(0) as u64,
                    period_ms: topic.cleanup.delete.then_some(topic.segment_ms.unsigned_abs()),
                }),
            }),
            backup_copy: BackupCopy::of(topic, false),
            leader_throttled: topic.leader_throttled_replicas.clone(),
            follower_throttled: topic.follower_throttled_replicas.clone(),
        }
    }

    /// Ignores local retention, so that reads never need the object store.
    pub(in crate::partition) fn keep_on_disk(&mut self) {
        if let Some(tier) = &mut self.tier {
            tier.stays_on_disk = true;
            (self.log.retention_ms, self.log.retention_bytes) = (tier.retention_ms, tier.retention_bytes);
        }
    }

    /// `file.delete.delay.ms`
    pub fn delete_delay(&self) -> Duration {
        Duration::from_millis(self.log.file_delete_delay_ms)
    }
}

fn log_config(topic: &TopicConfig, policy: &TopicPolicy, producer_id_expiration: Duration) -> LogConfig {
    let tiering = &topic.tiering;
    let positive = |value: i64| value.max(0) as u64;
    // Records must leave the active segment before they reach the maximum lag (KIP-354).
    let max_segment_ms = if topic.cleanup.compact { topic.compaction.max_lag_ms } else { i64::MAX };
    LogConfig {
        segment_bytes: topic.effective_segment_bytes().max(0) as u32,
        segment_ms: positive(topic.segment_ms.min(max_segment_ms)),
        segment_jitter_ms: positive(topic.segment_jitter_ms),
        index_interval_bytes: topic.index_interval_bytes.max(0) as u32,
        segment_index_bytes: topic.segment_index_bytes.max(0) as u32,
        resume_interval_bytes: LogConfig::RESUME_INTERVAL_BYTES,
        retention_ms: policy.local_retention.ms,
        retention_bytes: policy.local_retention.bytes,
        is_tiered: tiering.is_enabled,
        delete: topic.cleanup.delete || tiering.is_enabled,
        compact: topic.cleanup.compact,
        delete_retention_ms: positive(topic.delete_retention_ms),
        file_delete_delay_ms: positive(topic.file_delete_delay_ms),
        producer_id_expiration_ms: producer_id_expiration.as_millis() as u64,
    }
}

/// The requirements of a topic as the target of a schedule.
pub fn target_rules(topic: &TopicConfig) -> TargetRules {
    TargetRules { validation: rules(topic), has_ttl: topic.has_record_ttl }
}

fn rules(topic: &TopicConfig) -> ValidationRules {
    ValidationRules {
        max_message_bytes: topic.max_message_bytes.max(0) as usize,
        timestamp_type: match topic.message_timestamp_type {
            MessageTimestampType::CreateTime => storage::batch::TimestampType::CreateTime,
            MessageTimestampType::LogAppendTime => storage::batch::TimestampType::LogAppendTime,
        },
        before_max_ms: topic.message_timestamp_before_max_ms,
        after_max_ms: topic.message_timestamp_after_max_ms,
        retention_ms: TopicPolicy::of(topic).retention.ms,
        compacted: topic.cleanup.compact,
        compression: compression(&topic.compression),
        ..ValidationRules::default()
    }
}

/// `None` keeps the producer's compression.
fn compression(wanted: &CompressionConfig) -> Option<compress::Compression> {
    let with = |codec, level| Some(compress::Compression { codec, level });
    match wanted.codec {
        CompressionType::Producer => None,
        CompressionType::Uncompressed => with(compress::Codec::None, None),
        CompressionType::Gzip => with(compress::Codec::Gzip, Some(wanted.gzip_level)),
        CompressionType::Snappy => with(compress::Codec::Snappy, None),
        CompressionType::Lz4 => with(compress::Codec::Lz4, Some(wanted.lz4_level)),
        CompressionType::Zstd => with(compress::Codec::Zstd, Some(wanted.zstd_level)),
    }
}
