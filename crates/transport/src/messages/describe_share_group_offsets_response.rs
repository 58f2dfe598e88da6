//! DescribeShareGroupOffsetsResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    DescribeShareGroupOffsetsResponse,
    key 90, versions 0..=1, flexible since 0
}

structs! {
    DescribeShareGroupOffsetsResponse {
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32;
        /// The results for each group.
        groups (with_groups): Vec<DescribeShareGroupOffsetsResponseGroup>;
    }

    DescribeShareGroupOffsetsResponseGroup {
        /// The group identifier.
        group_id (with_group_id): GroupId;
        /// The results for each topic.
        topics (with_topics): Vec<DescribeShareGroupOffsetsResponseTopic>;
        /// The group-level error code, or 0 if there was no error.
        error_code (with_error_code): i16;
        /// The group-level error message, or null if there was no error.
        error_message (with_error_message): Option<StrBytes>;
    }

    DescribeShareGroupOffsetsResponseTopic {
        /// The topic name.
        topic_name (with_topic_name): TopicName;
        /// The unique topic ID.
        topic_id (with_topic_id): Uuid;
        partitions (with_partitions): Vec<DescribeShareGroupOffsetsResponsePartition>;
    }

    DescribeShareGroupOffsetsResponsePartition {
        /// The partition index.
        partition_index (with_partition_index): i32;
        /// The share-partition start offset.
        start_offset (with_start_offset): i64;
        /// The leader epoch of the partition.
        leader_epoch (with_leader_epoch): i32;
        /// The share-partition lag.
        lag (with_lag): i64 = -1, since(1), ignorable;
        /// The partition-level error code, or 0 if there was no error.
        error_code (with_error_code): i16;
        /// The partition-level error message, or null if there was no error.
        error_message (with_error_message): Option<StrBytes>;
    }
}
