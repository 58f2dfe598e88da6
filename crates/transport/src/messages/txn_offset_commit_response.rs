//! TxnOffsetCommitResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    TxnOffsetCommitResponse,
    key 28, versions 0..=6, flexible since 3
}

structs! {
    TxnOffsetCommitResponse {
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32;
        /// The responses for each topic.
        topics (with_topics): Vec<TxnOffsetCommitResponseTopic>;
    }

    TxnOffsetCommitResponseTopic {
        /// The topic name.
        name (with_name): TopicName, until(5), ignorable;
        /// The topic ID.
        topic_id (with_topic_id): Uuid, since(6), ignorable;
        /// The responses for each partition in the topic.
        partitions (with_partitions): Vec<TxnOffsetCommitResponsePartition>;
    }

    TxnOffsetCommitResponsePartition {
        /// The partition index.
        partition_index (with_partition_index): i32;
        /// The error code, or 0 if there was no error.
        error_code (with_error_code): i16;
    }
}
