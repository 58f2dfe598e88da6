//! OffsetFetchResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    OffsetFetchResponse,
    key 9, versions 1..=10, flexible since 6
}

structs! {
    OffsetFetchResponse {
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32, since(3), ignorable;
        /// The responses per topic.
        topics (with_topics): Vec<OffsetFetchResponseTopic>, until(7);
        /// The top-level error code, or 0 if there was no error.
        error_code (with_error_code): i16, since(2), until(7), ignorable;
        /// The responses per group id.
        groups (with_groups): Vec<OffsetFetchResponseGroup>, since(8);
    }

    OffsetFetchResponseTopic {
        /// The topic name.
        name (with_name): TopicName, until(7);
        /// The responses per partition.
        partitions (with_partitions): Vec<OffsetFetchResponsePartition>, until(7);
    }

    OffsetFetchResponsePartition {
        /// The partition index.
        partition_index (with_partition_index): i32, until(7);
        /// The committed message offset.
        committed_offset (with_committed_offset): i64, until(7);
        /// The leader epoch.
        committed_leader_epoch (with_committed_leader_epoch): i32 = -1, since(5), until(7), ignorable;
        /// The partition metadata.
        metadata (with_metadata): Option<StrBytes> = Some(Default::default()), until(7);
        /// The error code, or 0 if there was no error.
        error_code (with_error_code): i16, until(7);
    }

    OffsetFetchResponseGroup {
        /// The group ID.
        group_id (with_group_id): GroupId, since(8);
        /// The responses per topic.
        topics (with_topics): Vec<OffsetFetchResponseTopics>, since(8);
        /// The group-level error code, or 0 if there was no error.
        error_code (with_error_code): i16, since(8);
    }

    OffsetFetchResponseTopics {
        /// The topic name.
        name (with_name): TopicName, since(8), until(9), ignorable;
        /// The topic ID.
        topic_id (with_topic_id): Uuid, since(10), ignorable;
        /// The responses per partition.
        partitions (with_partitions): Vec<OffsetFetchResponsePartitions>, since(8);
    }

    OffsetFetchResponsePartitions {
        /// The partition index.
        partition_index (with_partition_index): i32, since(8);
        /// The committed message offset.
        committed_offset (with_committed_offset): i64, since(8);
        /// The leader epoch.
        committed_leader_epoch (with_committed_leader_epoch): i32 = -1, since(8), ignorable;
        /// The partition metadata.
        metadata (with_metadata): Option<StrBytes> = Some(Default::default()), since(8);
        /// The partition-level error code, or 0 if there was no error.
        error_code (with_error_code): i16, since(8);
    }
}
