//! OffsetCommitResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    OffsetCommitResponse,
    key 8, versions 2..=10, flexible since 8
}

structs! {
    OffsetCommitResponse {
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32, since(3), ignorable;
        /// The responses for each topic.
        topics (with_topics): Vec<OffsetCommitResponseTopic>;
    }

    OffsetCommitResponseTopic {
        /// The topic name.
        name (with_name): TopicName, until(9), ignorable;
        /// The topic ID.
        topic_id (with_topic_id): Uuid, since(10), ignorable;
        /// The responses for each partition in the topic.
        partitions (with_partitions): Vec<OffsetCommitResponsePartition>;
    }

    OffsetCommitResponsePartition {
        /// The partition index.
        partition_index (with_partition_index): i32;
        /// The error code, or 0 if there was no error.
        error_code (with_error_code): i16;
    }
}
