//! OffsetCommitResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    OffsetCommitResponse,
    key 8, versions 2..=10, flexible since 8
}

structs! {
    OffsetCommitResponse {
        throttle_time_ms (with_throttle_time_ms): i32, since(3), ignorable;
        topics (with_topics): Vec<OffsetCommitResponseTopic>;
    }

    OffsetCommitResponseTopic {
        name (with_name): TopicName, until(9), ignorable;
        topic_id (with_topic_id): Uuid, since(10), ignorable;
        partitions (with_partitions): Vec<OffsetCommitResponsePartition>;
    }

    OffsetCommitResponsePartition {
        partition_index (with_partition_index): i32;
        error_code (with_error_code): i16;
    }
}
