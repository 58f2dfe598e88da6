//! TxnOffsetCommitResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    TxnOffsetCommitResponse,
    key 28, versions 0..=6, flexible since 3
}

structs! {
    TxnOffsetCommitResponse {
        throttle_time_ms (with_throttle_time_ms): i32;
        topics (with_topics): Vec<TxnOffsetCommitResponseTopic>;
    }

    TxnOffsetCommitResponseTopic {
        name (with_name): TopicName, until(5), ignorable;
        topic_id (with_topic_id): Uuid, since(6), ignorable;
        partitions (with_partitions): Vec<TxnOffsetCommitResponsePartition>;
    }

    TxnOffsetCommitResponsePartition {
        partition_index (with_partition_index): i32;
        error_code (with_error_code): i16;
    }
}
