//! DescribeShareGroupOffsetsResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    DescribeShareGroupOffsetsResponse,
    key 90, versions 0..=1, flexible since 0
}

structs! {
    DescribeShareGroupOffsetsResponse {
        throttle_time_ms (with_throttle_time_ms): i32;
        groups (with_groups): Vec<DescribeShareGroupOffsetsResponseGroup>;
    }

    DescribeShareGroupOffsetsResponseGroup {
        group_id (with_group_id): GroupId;
        topics (with_topics): Vec<DescribeShareGroupOffsetsResponseTopic>;
        error_code (with_error_code): i16;
        error_message (with_error_message): Option<StrBytes>;
    }

    DescribeShareGroupOffsetsResponseTopic {
        topic_name (with_topic_name): TopicName;
        topic_id (with_topic_id): Uuid;
        partitions (with_partitions): Vec<DescribeShareGroupOffsetsResponsePartition>;
    }

    DescribeShareGroupOffsetsResponsePartition {
        partition_index (with_partition_index): i32;
        start_offset (with_start_offset): i64;
        leader_epoch (with_leader_epoch): i32;
        lag (with_lag): i64 = -1, since(1), ignorable;
        error_code (with_error_code): i16;
        error_message (with_error_message): Option<StrBytes>;
    }
}
