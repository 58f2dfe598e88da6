//! The settings that each topic can set for itself. `rows` explains a row.

use super::rows::{rows, topic_settings};
use crate::MinInsync;
use crate::key::{Key, double, flag, int, list, long, text};
use crate::topic::{CleanupPolicy, CompressionType, MessageTimestampType, ThrottledReplicas};
use std::time::Duration;

/// Has a constant for each setting of a topic.
pub struct TopicSetting;

topic_settings! {
    /// The settings of a topic: its own values, else those of the broker. Durations are in milliseconds and sizes in
    /// bytes, as in Kafka.
    pub struct TopicConfig in GENERAL_KEYS {
        /// Whether old records are deleted, compacted (only the latest record per key is retained), or both.
        cleanup as CLEANUP_POLICY: CleanupPolicy = list("cleanup.policy")
            .default("delete")
            .one_of(&["compact", "delete"])
            .broker("log.cleanup.policy"), Essential;
        /// How long a compacted topic retains tombstones.
        delete_retention_ms as DELETE_RETENTION_MS: i64 = long("delete.retention.ms")
            .default("604800000")
            .at_least(0)
            .broker("log.cleaner.delete.retention.ms"), Essential;
        /// Whether the broker rejects records whose key lacks the id of a schema in the subject TOPIC-key.
        validates_key_schemas as KEY_SCHEMA_VALIDATION: bool =
            flag("confluent.key.schema.validation").default("false"), Copied;
        /// Whether the broker rejects records whose value lacks the id of a schema in the subject TOPIC-value.
        validates_value_schemas as VALUE_SCHEMA_VALIDATION: bool =
            flag("confluent.value.schema.validation").default("false"), Copied;
        /// Whether balancing leaves the replicas and leaders of this topic where they are.
        is_excluded_from_balancing as BALANCER_EXCLUDE: bool =
            flag("drave.balancer.exclude").default("false"), Local;
        /// Acknowledges data loss up to this time (Unix epoch milliseconds), so that drave status stops reporting it.
        data_loss_acknowledged_at as DATA_LOSS_ACKNOWLEDGED_AT: i64 =
            long("drave.data.loss.acknowledged.at").default("0").at_least(0), Local;
        /// Whether the broker rejects DeleteTopics, DeleteRecords and a new schedule target for this topic, and the
        /// schema registry keeps its schemas.
        is_protected as DELETION_PROTECTION: bool = flag("drave.deletion.protection").default("false"), Local;
        /// Whether a FIFO queue identifies an SQS message without a MessageDeduplicationId by the SHA-256 of its body.
        fifo_hashes_bodies as FIFO_CONTENT_DEDUPLICATION_ENABLE: bool =
            flag("drave.fifo.content.deduplication.enable").default("false"), Copied;
        /// Whether the deduplication ids of a FIFO queue apply to the whole queue, or to each message group.
        fifo_scope as FIFO_DEDUPLICATION_SCOPE: Option<String> =
            text("drave.fifo.deduplication.scope").default("queue").one_of(&["queue", "messageGroup"]), Copied;
        /// Makes a queue with one partition a FIFO queue, which stores an SQS message only once within five minutes.
        is_fifo as FIFO_ENABLE: bool = flag("drave.fifo.enable").default("false"), Copied;
        /// The number of deduplication ids from the last five minutes at which a FIFO queue throttles its senders.
        fifo_max_ids as FIFO_MAX_IDS: usize =
            int("drave.fifo.max.ids").default("1000000").at_least(10), Copied;
        /// The FifoThroughputLimit that a FIFO queue reports. Drave has no quota per second in either case.
        fifo_throughput_limit as FIFO_THROUGHPUT_LIMIT: Option<String> = text("drave.fifo.throughput.limit")
            .default("perQueue")
            .one_of(&["perQueue", "perMessageGroupId"]), Copied;
        /// Makes the topic a queue: a record is deleted as soon as all of these groups have settled it.
        queue_groups as QUEUE_GROUPS: Vec<String> = list("drave.queue.groups").default(""), Copied;
        /// The partition size at which back-pressure makes producers wait for the groups in drave.queue.groups; -1
        /// means no limit.
        queue_max_bytes as QUEUE_MAX_BYTES: i64 =
            long("drave.queue.max.bytes").default("-1").at_least(-1), Copied;
        /// The number of records per partition at which back-pressure makes producers wait for the groups in
        /// drave.queue.groups; -1 means no limit.
        queue_max_records as QUEUE_MAX_RECORDS: i64 =
            long("drave.queue.max.records").default("-1").at_least(-1), Copied;
        /// Whether share groups honour a per-record time to live (TTL) in the drave.ttl.ms header.
        has_record_ttl as RECORD_TTL_ENABLE: bool = flag("drave.record.ttl.enable").default("false"), Copied;
        /// The maximum number of records that a schedule topic delivers in one batch.
        schedule_max_batch_records as SCHEDULE_MAX_BATCH_RECORDS: usize =
            int("drave.schedule.max.batch.records").default("500").at_least(1), Copied;
        /// The number of pending records per partition at which a schedule topic applies back-pressure to producers; -1
        /// means no limit.
        schedule_max_records as SCHEDULE_MAX_RECORDS: i64 =
            long("drave.schedule.max.records").default("-1").at_least(-1), Copied;
        /// Whether delivery of due records from this schedule topic is paused.
        is_schedule_paused as SCHEDULE_PAUSED: bool = flag("drave.schedule.paused").default("false"), Copied;
        /// The target topic for delayed delivery. Each record is copied there at the time specified by its
        /// drave.deliver.at or drave.delay.ms header.
        schedule_target as SCHEDULE_TARGET: Option<String> = text("drave.schedule.target").default(""), Copied;
        /// The longest time for which the topic's Iceberg table waits with a commit while nobody queries it.
        table_commit_interval as TABLE_COMMIT_MS: Duration =
            long("drave.table.commit.ms").default("300000").at_least(1000).since(11), Local;
        /// How long the topic's Iceberg table keeps rows after it has committed them; -1 means no limit.
        table_retention_ms as TABLE_RETENTION_MS: i64 =
            long("drave.table.retention.ms").default("-1").at_least(-1).since(11), Local;
        /// Keeps the topic's records as an Iceberg table in the object store. Values become the columns of their
        /// schema, or one column of text or bytes.
        table_value as TABLE_VALUE: Option<String> = text("drave.table.value")
            .default("none")
            .one_of(&["none", "schema", "text", "bytes"])
            .since(11), Local;
        /// Whether replicas confirm records before they are on disk, as Kafka does. A power failure can then lose
        /// acknowledged records.
        caches_writes as WRITE_CACHING: bool =
            flag("drave.write.caching").default("false").since(11).broker("drave.write.caching"), Copied;
        /// Whether share groups can use this topic as a dead-letter topic (DLQ).
        takes_dead_letters as DEAD_LETTER_GROUP_ENABLE: bool =
            flag("errors.deadletterqueue.group.enable").default("false"), Copied;
        /// How long the files of a deleted segment remain on disk.
        file_delete_delay_ms as FILE_DELETE_DELAY_MS: i64 = long("file.delete.delay.ms")
            .default("60000")
            .at_least(0)
            .broker("log.segment.delete.delay.ms"), Copied;
        /// With write caching, any limit makes each append start a flush to disk (fsync). 1 also makes all
        /// acknowledgements wait for it, including those of acks=1.
        flush_messages as FLUSH_MESSAGES: i64 = long("flush.messages")
            .default("9223372036854775807")
            .at_least(1)
            .broker("log.flush.interval.messages"), Copied;
        /// With write caching, a limit of up to a minute makes each append start a flush to disk (fsync).
        flush_ms as FLUSH_MS: i64 = long("flush.ms")
            .default("9223372036854775807")
            .at_least(0)
            .broker("log.flush.interval.ms"), Copied;
        /// The replicas to which follower.replication.throttled.rate applies, as partition:broker, or * for all.
        follower_throttled_replicas as FOLLOWER_THROTTLED_REPLICAS: ThrottledReplicas =
            list("follower.replication.throttled.replicas").default("").throttled_replicas(), Local;
        /// The number of log bytes between index entries.
        index_interval_bytes as INDEX_INTERVAL_BYTES: i32 =
            int("index.interval.bytes").default("4096").at_least(0).broker("log.index.interval.bytes"), Copied;
        /// A segment size below the allowed minimum, for tests.
        internal_segment_bytes as INTERNAL_SEGMENT_BYTES: Option<i32> =
            int("internal.segment.bytes").internal(), Copied;
        /// The replicas to which leader.replication.throttled.rate applies, as partition:broker, or * for all.
        leader_throttled_replicas as LEADER_THROTTLED_REPLICAS: ThrottledReplicas =
            list("leader.replication.throttled.replicas").default("").throttled_replicas(), Local;
        /// The maximum size of a record batch, after compression.
        max_message_bytes as MAX_MESSAGE_BYTES: i32 =
            int("max.message.bytes").default("1048588").at_least(0).broker("message.max.bytes"), Essential;
        /// How far in the future a record timestamp can be.
        message_timestamp_after_max_ms as MESSAGE_TIMESTAMP_AFTER_MAX_MS: i64 = long("message.timestamp.after.max.ms")
            .default("3600000")
            .at_least(0)
            .broker("log.message.timestamp.after.max.ms"), Copied;
        /// How far in the past a record timestamp can be.
        message_timestamp_before_max_ms as MESSAGE_TIMESTAMP_BEFORE_MAX_MS: i64 =
            long("message.timestamp.before.max.ms")
            .default("9223372036854775807")
            .at_least(0)
            .broker("log.message.timestamp.before.max.ms"), Copied;
        /// Whether record timestamps are set by the producer (CreateTime) or by the broker (LogAppendTime).
        message_timestamp_type as MESSAGE_TIMESTAMP_TYPE: MessageTimestampType = text("message.timestamp.type")
            .default("CreateTime")
            .one_of(&["CreateTime", "LogAppendTime"])
            .broker("log.message.timestamp.type"), Essential;
        /// A write with acks=all is refused if the partition has fewer in-sync replicas (ISR) than this. If neither
        /// the topic nor the cluster sets it, it is 2 for a partition with three or more replicas, and otherwise 1.
        min_insync_replicas as MIN_INSYNC_REPLICAS: MinInsync =
            int("min.insync.replicas").at_least(1).broker("min.insync.replicas"), Local;
        /// The partition size above which the oldest segments are deleted; -1 means no limit.
        retention_bytes as RETENTION_BYTES: i64 =
            long("retention.bytes").default("-1").broker("log.retention.bytes"), Essential;
        /// How long records are retained before they are deleted; -1 means no time limit.
        retention_ms as RETENTION_MS: i64 =
            long("retention.ms").default("604800000").at_least(-1).broker("log.retention.ms"), Essential;
        /// The size at which the active segment is rolled.
        segment_bytes as SEGMENT_BYTES: i32 =
            int("segment.bytes").default("1073741824").at_least(1_048_576).broker("log.segment.bytes"), Copied;
        /// The maximum size of an index file. A new segment is rolled when the index is full.
        segment_index_bytes as SEGMENT_INDEX_BYTES: i32 = int("segment.index.bytes")
            .default("10485760")
            .at_least(4)
            .broker("log.index.size.max.bytes"), Copied;
        /// Each segment rolls up to this much earlier than segment.ms, so that partitions do not all roll at once.
        segment_jitter_ms as SEGMENT_JITTER_MS: i64 =
            long("segment.jitter.ms").default("0").at_least(0).broker("log.roll.jitter.ms"), Copied;
        /// The age at which the active segment is rolled even if it is not full.
        segment_ms as SEGMENT_MS: i64 =
            long("segment.ms").default("604800000").at_least(1).broker("log.roll.ms"), Copied;
        /// Whether an out-of-sync replica can be elected leader when no other replica is eligible. This can lose
        /// records.
        unclean_leader_election as UNCLEAN_LEADER_ELECTION_ENABLE: bool = flag("unclean.leader.election.enable")
            .default("false")
            .broker("unclean.leader.election.enable"), Local;
    }
    with {
        compaction: CompactionConfig,
        compression: CompressionConfig,
        tiering: TieringConfig,
    }
}

topic_settings! {
    /// The conditions for the compaction of a log.
    pub struct CompactionConfig in COMPACTION_KEYS {
        /// The fraction of uncompacted (dirty) bytes above which a log is eligible for compaction.
        min_cleanable_dirty_ratio as MIN_CLEANABLE_DIRTY_RATIO: f64 = double("min.cleanable.dirty.ratio")
            .default("0.5")
            .ratio(1.0)
            .broker("log.cleaner.min.cleanable.ratio"), Copied;
        /// The minimum age of a record before it can be compacted.
        min_lag_ms as MIN_COMPACTION_LAG_MS: i64 = long("min.compaction.lag.ms")
            .default("0")
            .at_least(0)
            .broker("log.cleaner.min.compaction.lag.ms"), Essential;
        /// The record age that triggers log compaction even if min.cleanable.dirty.ratio has not been reached.
        max_lag_ms as MAX_COMPACTION_LAG_MS: i64 = long("max.compaction.lag.ms")
            .default("9223372036854775807")
            .at_least(1)
            .broker("log.cleaner.max.compaction.lag.ms"), Copied;
    }
}

topic_settings! {
    /// The codec of stored batches, and the levels for compression by the broker.
    pub struct CompressionConfig in COMPRESSION_KEYS {
        /// The compression codec for stored batches. The value producer retains the codec that the producer used.
        codec as COMPRESSION_TYPE: CompressionType = text("compression.type")
            .default("producer")
            .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
            .broker("compression.type"), Copied;
        /// The level for broker-side gzip compression; -1 selects gzip's default.
        gzip_level as COMPRESSION_GZIP_LEVEL: i32 =
            int("compression.gzip.level").default("-1").gzip_level().broker("compression.gzip.level"), Copied;
        /// The level for broker-side lz4 compression.
        lz4_level as COMPRESSION_LZ4_LEVEL: i32 =
            int("compression.lz4.level").default("9").between(1, 17).broker("compression.lz4.level"), Copied;
        /// The level for broker-side zstd compression.
        zstd_level as COMPRESSION_ZSTD_LEVEL: i32 = int("compression.zstd.level")
            .default("3")
            .between(-131_072, 22)
            .broker("compression.zstd.level"), Copied;
    }
}

topic_settings! {
    /// The use of the object store by one topic.
    pub struct TieringConfig in TIERING_KEYS {
        /// Whether closed segments are uploaded to the object store (tiered storage).
        is_enabled as REMOTE_STORAGE_ENABLE: bool = flag("remote.storage.enable").default("false"), Local;
        /// The local size of a tiered partition above which uploaded segments are removed from disk; -2 uses
        /// retention.bytes.
        local_retention_bytes as LOCAL_RETENTION_BYTES: i64 = long("local.retention.bytes")
            .default("-2")
            .at_least(-2)
            .broker("log.local.retention.bytes"), Local;
        /// How long the uploaded records of a tiered topic also remain on disk; -2 uses retention.ms.
        local_retention_ms as LOCAL_RETENTION_MS: i64 =
            long("local.retention.ms").default("-2").at_least(-2).broker("log.local.retention.ms"), Local;
        /// How long after its newest record a closed segment is uploaded; -1 uses local.retention.ms.
        copy_lag_ms as REMOTE_COPY_LAG_MS: i64 =
            long("remote.copy.lag.ms").default("0").at_least(-1).broker("log.remote.copy.lag.ms"), Local;
        /// The size of newer records at which a segment is uploaded despite remote.copy.lag.ms; -1 uses
        /// local.retention.bytes.
        copy_lag_bytes as REMOTE_COPY_LAG_BYTES: i64 = long("remote.copy.lag.bytes")
            .default("-1")
            .at_least(-1)
            .broker("log.remote.copy.lag.bytes"), Local;
        /// Whether uploads are suspended. Records in the object store remain readable.
        is_copy_disabled as REMOTE_LOG_COPY_DISABLE: bool =
            flag("remote.log.copy.disable").default("false"), Local;
        /// Confirms that disabling remote.storage.enable deletes the records that are only in the object store.
        deletes_on_disable as REMOTE_LOG_DELETE_ON_DISABLE: bool =
            flag("remote.log.delete.on.disable").default("false"), Local;
        /// Whether backups contain the topic's records. With false, a restore creates the topic empty.
        allows_backups as BACKUP_ENABLE: bool = flag("drave.backup.enable").default("true"), Copied;
    }
}

impl TieringConfig {
    /// The local retention that equals the total one.
    pub(crate) const LIKE_TOTAL: i64 = -2;
}

// The settings that are no part of a partition's configuration.
rows! {
    TopicSetting::OTHER_KEYS, Topic:
    /// Has no effect. Without it, a leader that runs 0.8.0 ignores recipients in a queue with one group.
    QUEUE_RECIPIENTS_ENABLE: bool = flag("drave.queue.recipients.enable").default("false").internal(), Copied;
    /// Has no effect. Release 0.8.0 has stored it.
    QUEUE_SAVED_GROUP: Option<String> = text("drave.queue.saved.group").internal(), Local;
    /// The delay of messages that SQS clients send to the queue without DelaySeconds.
    QUEUE_SQS_DELAY_MS: Duration = int("drave.queue.sqs.delay.ms").default("0").between(0, 900_000).since(11), Copied;
    /// The group from which SQS clients receive under the topic's name. By default it is the first share group in
    /// drave.queue.groups. The controller sets it when another group becomes the first one.
    QUEUE_SQS_GROUP: Option<String> = text("drave.queue.sqs.group").since(11), Copied;
    /// The maximum size of a message that an SQS client sends to the queue, including its attributes.
    QUEUE_SQS_MAX_MESSAGE_BYTES: usize =
        int("drave.queue.sqs.max.message.bytes").default("1048576").between(1_024, 1_048_576).since(11), Copied;
    PREALLOCATE: bool = flag("preallocate").default("false").broker("log.preallocate"), Copied;
}
