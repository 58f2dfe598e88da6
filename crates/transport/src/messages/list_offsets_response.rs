//! ListOffsetsResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    ListOffsetsResponse,
    key 2, versions 1..=11, flexible since 6
}

structs! {
    ListOffsetsResponse {
        throttle_time_ms (with_throttle_time_ms): i32, since(2), ignorable;
        topics (with_topics): Vec<ListOffsetsTopicResponse>;
    }

    ListOffsetsTopicResponse {
        name (with_name): TopicName;
        partitions (with_partitions): Vec<ListOffsetsPartitionResponse>;
    }

    ListOffsetsPartitionResponse {
        partition_index (with_partition_index): i32;
        error_code (with_error_code): i16;
        timestamp (with_timestamp): i64 = -1;
        offset (with_offset): i64 = -1;
        leader_epoch (with_leader_epoch): i32 = -1, since(4);
    }
}
