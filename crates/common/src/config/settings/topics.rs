//! Settings for the topics of this broker, and those that each topic can set for itself.

use super::settings;
use crate::config::key::{Key, double, flag, int, list, long, text};
use crate::config::topic::{CleanupPolicy, CompressionType, MessageTimestampType, ThrottledReplicas};
use std::time::Duration;

settings! {
    /// The creation and deletion of topics.
    pub struct TopicManagement {
        /// The number of partitions of a topic that is created without one.
        partitions: i32 = int("num.partitions").default("1").at_least(1),
        /// The replication factor of a topic that is created without one.
        replication_factor: i32 = int("default.replication.factor").default("1"),
        /// Whether a metadata request creates the topics that do not exist.
        auto_create: bool = flag("auto.create.topics.enable").default("true"),
        /// Whether topics can be deleted.
        can_delete: bool = flag("delete.topic.enable").default("true"),
        /// The time for which a deleted topic can be restored; 0 deletes its records at once.
        restore_time: Duration = long("drave.topic.restore.ms").default("3600000").at_least(0),
        /// The largest number of partitions in a DescribeTopicPartitions response.
        max_described_partitions: i32 = int("max.request.partition.size.limit").default("2000").at_least(1),
    }
}

settings! {
    /// The settings of a topic: its own values, else those of the broker. Durations are in milliseconds and sizes in
    /// bytes, as in Kafka.
    pub struct TopicConfig {
        /// Whether old records are deleted, compacted (only the last record of each key stays), or both.
        cleanup: CleanupPolicy = list("cleanup.policy")
            .default("delete")
            .one_of(&["compact", "delete"])
            .broker("log.cleanup.policy"),
        /// The time for which a compacted topic keeps tombstones.
        delete_retention_ms: i64 = long("delete.retention.ms")
            .default("86400000")
            .at_least(0)
            .broker("log.cleaner.delete.retention.ms"),
        /// The time, in milliseconds since 1970, up to which drave status no longer reports lost records.
        data_loss_acknowledged_at: i64 = long("drave.data.loss.acknowledged.at").default("0").at_least(0),
        /// Whether the broker refuses DeleteTopics, DeleteRecords and a new schedule target for this topic.
        is_protected: bool = flag("drave.deletion.protection").default("false"),
        /// The groups that must have finished a record before the topic deletes it. It then does so at once.
        queue_groups: Vec<String> = list("drave.queue.groups").default(""),
        /// The bytes in a partition at which producers wait for the groups in drave.queue.groups; -1 means no limit.
        queue_max_bytes: i64 = long("drave.queue.max.bytes").default("-1").at_least(-1),
        /// The records in a partition at which producers wait for the groups in drave.queue.groups; -1 means no limit.
        queue_max_records: i64 = long("drave.queue.max.records").default("-1").at_least(-1),
        /// Whether share groups give up a record at the age in its header drave.ttl.ms.
        has_record_ttl: bool = flag("drave.record.ttl.enable").default("false"),
        /// The most records that a schedule topic delivers in one batch.
        schedule_max_batch_records: usize = int("drave.schedule.max.batch.records").default("500").at_least(1),
        /// The pending records in a partition of a schedule topic at which producers wait; -1 means no limit.
        schedule_max_records: i64 = long("drave.schedule.max.records").default("-1").at_least(-1),
        /// Whether a schedule topic holds back its due records.
        is_schedule_paused: bool = flag("drave.schedule.paused").default("false"),
        /// The topic to which each record is copied when it is due, by its header drave.deliver.at or drave.delay.ms.
        schedule_target: Option<String> = text("drave.schedule.target").default(""),
        /// Whether share groups may write dead letters to the topic.
        takes_dead_letters: bool = flag("errors.deadletterqueue.group.enable").default("false"),
        /// The time for which the files of a deleted segment stay on disk.
        file_delete_delay_ms: i64 = long("file.delete.delay.ms")
            .default("60000")
            .at_least(0)
            .broker("log.segment.delete.delay.ms"),
        /// The number of records after which a partition is synced to disk; 1 means before each acknowledgement.
        flush_messages: i64 = long("flush.messages")
            .default("9223372036854775807")
            .at_least(1)
            .broker("log.flush.interval.messages"),
        /// The longest time before a record is synced to disk.
        flush_ms: i64 = long("flush.ms").default("9223372036854775807").at_least(0).broker("log.flush.interval.ms"),
        /// The replicas to which follower.replication.throttled.rate applies, as partition:broker, or * for all.
        follower_throttled_replicas: ThrottledReplicas = list("follower.replication.throttled.replicas")
            .default("")
            .throttled_replicas(),
        /// The bytes of a log between two index entries.
        index_interval_bytes: i32 = int("index.interval.bytes")
            .default("4096")
            .at_least(0)
            .broker("log.index.interval.bytes"),
        /// A segment size below the allowed minimum, for tests.
        internal_segment_bytes: Option<i32> = int("internal.segment.bytes").internal(),
        /// The replicas to which leader.replication.throttled.rate applies, as partition:broker, or * for all.
        leader_throttled_replicas: ThrottledReplicas = list("leader.replication.throttled.replicas")
            .default("")
            .throttled_replicas(),
        /// The largest record batch that is accepted, after compression.
        max_message_bytes: i32 = int("max.message.bytes").default("1048588").at_least(0).broker("message.max.bytes"),
        /// How far the timestamp of a record may lie in the future.
        message_timestamp_after_max_ms: i64 = long("message.timestamp.after.max.ms")
            .default("3600000")
            .at_least(0)
            .broker("log.message.timestamp.after.max.ms"),
        /// How far the timestamp of a record may lie in the past.
        message_timestamp_before_max_ms: i64 = long("message.timestamp.before.max.ms")
            .default("9223372036854775807")
            .at_least(0)
            .broker("log.message.timestamp.before.max.ms"),
        /// Whether the timestamp of a record is set by the producer (CreateTime) or at the append (LogAppendTime).
        message_timestamp_type: MessageTimestampType = text("message.timestamp.type")
            .default("CreateTime")
            .one_of(&["CreateTime", "LogAppendTime"])
            .broker("log.message.timestamp.type"),
        /// The number of in-sync replicas that a write with acks=all needs.
        min_insync_replicas: i32 = int("min.insync.replicas").default("1").at_least(1).broker("min.insync.replicas"),
        /// The size above which a partition deletes its oldest segments; -1 means no limit.
        retention_bytes: i64 = long("retention.bytes").default("-1").broker("log.retention.bytes"),
        /// The age at which records are deleted; -1 means never.
        retention_ms: i64 = long("retention.ms").default("604800000").at_least(-1).broker("log.retention.ms"),
        /// The size at which a new segment is started.
        segment_bytes: i32 = int("segment.bytes").default("1073741824").at_least(1_048_576).broker("log.segment.bytes"),
        /// The largest index file; a full one starts a new segment.
        segment_index_bytes: i32 = int("segment.index.bytes")
            .default("10485760")
            .at_least(4)
            .broker("log.index.size.max.bytes"),
        /// The largest random time that is subtracted from segment.ms.
        segment_jitter_ms: i64 = long("segment.jitter.ms").default("0").at_least(0).broker("log.roll.jitter.ms"),
        /// The age at which a new segment is started even if the old one is not full.
        segment_ms: i64 = long("segment.ms").default("604800000").at_least(1).broker("log.roll.ms"),
        /// Whether a replica that is not in sync may become leader if no other can, which can lose records.
        unclean_leader_election: bool = flag("unclean.leader.election.enable")
            .default("false")
            .broker("unclean.leader.election.enable"),
    }
    with {
        compaction: CompactionConfig,
        compression: CompressionConfig,
    }
}

settings! {
    /// The conditions for the compaction of a log.
    pub struct CompactionConfig {
        /// The share of uncompacted bytes that a log must exceed to be compacted.
        min_cleanable_dirty_ratio: f64 = double("min.cleanable.dirty.ratio")
            .default("0.5")
            .ratio(1.0)
            .broker("log.cleaner.min.cleanable.ratio"),
        /// The age that a record must reach to be compacted.
        min_lag_ms: i64 = long("min.compaction.lag.ms")
            .default("0")
            .at_least(0)
            .broker("log.cleaner.min.compaction.lag.ms"),
        /// The age of a record at which its log is compacted even if min.cleanable.dirty.ratio is not reached.
        max_lag_ms: i64 = long("max.compaction.lag.ms")
            .default("9223372036854775807")
            .at_least(1)
            .broker("log.cleaner.max.compaction.lag.ms"),
    }
}

settings! {
    /// The codec of stored batches, and the levels for compression by the broker.
    pub struct CompressionConfig {
        /// The codec in which batches are stored; with producer they keep the codec of the producer.
        codec: CompressionType = text("compression.type")
            .default("producer")
            .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
            .broker("compression.type"),
        /// The level at which the broker compresses with gzip; -1 is the default of gzip.
        gzip_level: i32 = int("compression.gzip.level").default("-1").gzip_level().broker("compression.gzip.level"),
        /// The level at which the broker compresses with lz4.
        lz4_level: i32 = int("compression.lz4.level").default("9").between(1, 17).broker("compression.lz4.level"),
        /// The level at which the broker compresses with zstd.
        zstd_level: i32 = int("compression.zstd.level")
            .default("3")
            .between(-131_072, 22)
            .broker("compression.zstd.level"),
    }
}
