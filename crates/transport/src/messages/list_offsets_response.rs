//! ListOffsetsResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    ListOffsetsResponse,
    key 2, versions 1..=11, flexible since 6
}

structs! {
    ListOffsetsResponse {
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32, since(2), ignorable;
        /// Each topic in the response.
        topics (with_topics): Vec<ListOffsetsTopicResponse>;
    }

    ListOffsetsTopicResponse {
        /// The topic name.
        name (with_name): TopicName;
        /// Each partition in the response.
        partitions (with_partitions): Vec<ListOffsetsPartitionResponse>;
    }

    ListOffsetsPartitionResponse {
        /// The partition index.
        partition_index (with_partition_index): i32;
        /// The partition error code, or 0 if there was no error.
        error_code (with_error_code): i16;
        /// The timestamp associated with the returned offset.
        timestamp (with_timestamp): i64 = -1;
        /// The returned offset.
        offset (with_offset): i64 = -1;
        /// The leader epoch associated with the returned offset.
        leader_epoch (with_leader_epoch): i32 = -1, since(4);
    }
}
