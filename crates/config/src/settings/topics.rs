//! Settings for the topics of this broker, and those that each topic can set for itself.

use super::{TieringConfig, settings};
use crate::key::{Key, double, flag, int, list, long, text};
use crate::topic::{CleanupPolicy, CompressionType, MessageTimestampType, ThrottledReplicas};
use std::time::Duration;

settings! {
    /// The creation and deletion of topics.
    pub struct TopicManagement {
        /// The default partition count for new topics.
        partitions: i32 = int("num.partitions").default("1").at_least(1),
        /// The default replication factor for new topics.
        replication_factor: i32 = int("default.replication.factor").default("1"),
        /// Whether a metadata request automatically creates topics that do not exist.
        auto_create: bool = flag("auto.create.topics.enable").default("true"),
        /// Whether topics can be deleted.
        can_delete: bool = flag("delete.topic.enable").default("true"),
        /// The number of deduplication ids, over all FIFO queues that a broker leads, at which it throttles senders.
        max_fifo_ids: usize = int("drave.fifo.broker.max.ids").default("4000000").at_least(10),
        /// How long a deleted topic can still be restored; 0 deletes its records immediately.
        restore_time: Duration = long("drave.topic.restore.ms").default("3600000").at_least(0),
        /// The maximum number of partitions in a DescribeTopicPartitions response.
        max_described_partitions: i32 = int("max.request.partition.size.limit").default("2000").at_least(1),
    }
}

settings! {
    /// The settings of a topic: its own values, else those of the broker. Durations are in milliseconds and sizes in
    /// bytes, as in Kafka.
    pub struct TopicConfig {
        /// Whether old records are deleted, compacted (only the latest record per key is retained), or both.
        cleanup: CleanupPolicy = list("cleanup.policy")
            .default("delete")
            .one_of(&["compact", "delete"])
            .broker("log.cleanup.policy"),
        /// How long a compacted topic retains tombstones.
        delete_retention_ms: i64 = long("delete.retention.ms")
            .default("86400000")
            .at_least(0)
            .broker("log.cleaner.delete.retention.ms"),
        /// Whether the broker rejects records whose key lacks the id of a schema in the subject TOPIC-key.
        validates_key_schemas: bool = flag("confluent.key.schema.validation").default("false"),
        /// Whether the broker rejects records whose value lacks the id of a schema in the subject TOPIC-value.
        validates_value_schemas: bool = flag("confluent.value.schema.validation").default("false"),
        /// Whether balancing leaves the replicas and leaders of this topic where they are.
        is_excluded_from_balancing: bool = flag("drave.balancer.exclude").default("false"),
        /// Acknowledges data loss up to this time (Unix epoch milliseconds), so that drave status stops reporting it.
        data_loss_acknowledged_at: i64 = long("drave.data.loss.acknowledged.at").default("0").at_least(0),
        /// Whether the broker rejects DeleteTopics, DeleteRecords and a new schedule target for this topic.
        is_protected: bool = flag("drave.deletion.protection").default("false"),
        /// Whether a FIFO queue identifies an SQS message without a MessageDeduplicationId by the SHA-256 of its body.
        fifo_hashes_bodies: bool = flag("drave.fifo.content.deduplication.enable").default("false"),
        /// Whether the deduplication ids of a FIFO queue apply to the whole queue, or to each message group.
        fifo_scope: Option<String> = text("drave.fifo.deduplication.scope")
            .default("queue")
            .one_of(&["queue", "messageGroup"]),
        /// Makes a queue with one partition a FIFO queue, which stores an SQS message only once within five minutes.
        is_fifo: bool = flag("drave.fifo.enable").default("false"),
        /// The number of deduplication ids from the last five minutes at which a FIFO queue throttles its senders.
        fifo_max_ids: usize = int("drave.fifo.max.ids").default("1000000").at_least(10),
        /// The FifoThroughputLimit that a FIFO queue reports. Drave has no quota per second in either case.
        fifo_throughput_limit: Option<String> = text("drave.fifo.throughput.limit")
            .default("perQueue")
            .one_of(&["perQueue", "perMessageGroupId"]),
        /// Makes the topic a queue: a record is deleted as soon as all of these groups have settled it.
        queue_groups: Vec<String> = list("drave.queue.groups").default(""),
        /// The partition size at which back-pressure makes producers wait for the groups in drave.queue.groups; -1
        /// means no limit.
        queue_max_bytes: i64 = long("drave.queue.max.bytes").default("-1").at_least(-1),
        /// The number of records per partition at which back-pressure makes producers wait for the groups in
        /// drave.queue.groups; -1 means no limit.
        queue_max_records: i64 = long("drave.queue.max.records").default("-1").at_least(-1),
        /// Whether a queue with a single group still looks for records that are addressed to another one. SQS's
        /// DeleteQueue of a group sets it.
        queue_checks_recipients: bool = flag("drave.queue.recipients.enable").default("false"),
        /// Whether share groups honour a per-record time to live (TTL) in the drave.ttl.ms header.
        has_record_ttl: bool = flag("drave.record.ttl.enable").default("false"),
        /// The maximum number of records that a schedule topic delivers in one batch.
        schedule_max_batch_records: usize = int("drave.schedule.max.batch.records").default("500").at_least(1),
        /// The number of pending records per partition at which a schedule topic applies back-pressure to producers; -1
        /// means no limit.
        schedule_max_records: i64 = long("drave.schedule.max.records").default("-1").at_least(-1),
        /// Whether delivery of due records from this schedule topic is paused.
        is_schedule_paused: bool = flag("drave.schedule.paused").default("false"),
        /// The target topic for delayed delivery. Each record is copied there at the time specified by its
        /// drave.deliver.at or drave.delay.ms header.
        schedule_target: Option<String> = text("drave.schedule.target").default(""),
        /// Whether share groups can use this topic as a dead-letter topic (DLQ).
        takes_dead_letters: bool = flag("errors.deadletterqueue.group.enable").default("false"),
        /// How long the files of a deleted segment remain on disk.
        file_delete_delay_ms: i64 = long("file.delete.delay.ms")
            .default("60000")
            .at_least(0)
            .broker("log.segment.delete.delay.ms"),
        /// The number of records after which a partition is flushed to disk (fsync); 1 flushes before every
        /// acknowledgement.
        flush_messages: i64 = long("flush.messages")
            .default("9223372036854775807")
            .at_least(1)
            .broker("log.flush.interval.messages"),
        /// The maximum time before a record is flushed to disk (fsync).
        flush_ms: i64 = long("flush.ms").default("9223372036854775807").at_least(0).broker("log.flush.interval.ms"),
        /// The replicas to which follower.replication.throttled.rate applies, as partition:broker, or * for all.
        follower_throttled_replicas: ThrottledReplicas = list("follower.replication.throttled.replicas")
            .default("")
            .throttled_replicas(),
        /// The number of log bytes between index entries.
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
        /// The maximum size of a record batch, after compression.
        max_message_bytes: i32 = int("max.message.bytes").default("1048588").at_least(0).broker("message.max.bytes"),
        /// How far in the future a record timestamp can be.
        message_timestamp_after_max_ms: i64 = long("message.timestamp.after.max.ms")
            .default("3600000")
            .at_least(0)
            .broker("log.message.timestamp.after.max.ms"),
        /// How far in the past a record timestamp can be.
        message_timestamp_before_max_ms: i64 = long("message.timestamp.before.max.ms")
            .default("9223372036854775807")
            .at_least(0)
            .broker("log.message.timestamp.before.max.ms"),
        /// Whether record timestamps are set by the producer (CreateTime) or by the broker (LogAppendTime).
        message_timestamp_type: MessageTimestampType = text("message.timestamp.type")
            .default("CreateTime")
            .one_of(&["CreateTime", "LogAppendTime"])
            .broker("log.message.timestamp.type"),
        /// A write with acks=all is refused if the partition has fewer in-sync replicas (ISR) than this.
        min_insync_replicas: i32 = int("min.insync.replicas").default("1").at_least(1).broker("min.insync.replicas"),
        /// The partition size above which the oldest segments are deleted; -1 means no limit.
        retention_bytes: i64 = long("retention.bytes").default("-1").broker("log.retention.bytes"),
        /// How long records are retained before they are deleted; -1 means no time limit.
        retention_ms: i64 = long("retention.ms").default("604800000").at_least(-1).broker("log.retention.ms"),
        /// The size at which the active segment is rolled.
        segment_bytes: i32 = int("segment.bytes").default("1073741824").at_least(1_048_576).broker("log.segment.bytes"),
        /// The maximum size of an index file. A new segment is rolled when the index is full.
        segment_index_bytes: i32 = int("segment.index.bytes")
            .default("10485760")
            .at_least(4)
            .broker("log.index.size.max.bytes"),
        /// Each segment rolls up to this much earlier than segment.ms, so that partitions do not all roll at once.
        segment_jitter_ms: i64 = long("segment.jitter.ms").default("0").at_least(0).broker("log.roll.jitter.ms"),
        /// The age at which the active segment is rolled even if it is not full.
        segment_ms: i64 = long("segment.ms").default("604800000").at_least(1).broker("log.roll.ms"),
        /// Whether an out-of-sync replica can be elected leader when no other replica is eligible. This can lose
        /// records.
        unclean_leader_election: bool = flag("unclean.leader.election.enable")
            .default("false")
            .broker("unclean.leader.election.enable"),
    }
    with {
        compaction: CompactionConfig,
        compression: CompressionConfig,
        tiering: TieringConfig,
    }
}

settings! {
    /// The conditions for the compaction of a log.
    pub struct CompactionConfig {
        /// The fraction of uncompacted (dirty) bytes above which a log is eligible for compaction.
        min_cleanable_dirty_ratio: f64 = double("min.cleanable.dirty.ratio")
            .default("0.5")
            .ratio(1.0)
            .broker("log.cleaner.min.cleanable.ratio"),
        /// The minimum age of a record before it can be compacted.
        min_lag_ms: i64 = long("min.compaction.lag.ms")
            .default("0")
            .at_least(0)
            .broker("log.cleaner.min.compaction.lag.ms"),
        /// The record age that triggers log compaction even if min.cleanable.dirty.ratio has not been reached.
        max_lag_ms: i64 = long("max.compaction.lag.ms")
            .default("9223372036854775807")
            .at_least(1)
            .broker("log.cleaner.max.compaction.lag.ms"),
    }
}

settings! {
    /// The codec of stored batches, and the levels for compression by the broker.
    pub struct CompressionConfig {
        /// The compression codec for stored batches. The value producer retains the codec that the producer used.
        codec: CompressionType = text("compression.type")
            .default("producer")
            .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
            .broker("compression.type"),
        /// The level for broker-side gzip compression; -1 selects gzip's default.
        gzip_level: i32 = int("compression.gzip.level").default("-1").gzip_level().broker("compression.gzip.level"),
        /// The level for broker-side lz4 compression.
        lz4_level: i32 = int("compression.lz4.level").default("9").between(1, 17).broker("compression.lz4.level"),
        /// The level for broker-side zstd compression.
        zstd_level: i32 = int("compression.zstd.level")
            .default("3")
            .between(-131_072, 22)
            .broker("compression.zstd.level"),
    }
}
