//! OffsetFetchResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    OffsetFetchResponse,
    key 9, versions 1..=10, flexible since 6
}

structs! {
    OffsetFetchResponse {
        throttle_time_ms (with_throttle_time_ms): i32, since(3), ignorable;
        topics (with_topics): Vec<OffsetFetchResponseTopic>, until(7);
        error_code (with_error_code): i16, since(2), until(7), ignorable;
        groups (with_groups): Vec<OffsetFetchResponseGroup>, since(8);
    }

    OffsetFetchResponseTopic {
        name (with_name): TopicName, until(7);
        partitions (with_partitions): Vec<OffsetFetchResponsePartition>, until(7);
    }

    OffsetFetchResponsePartition {
        partition_index (with_partition_index): i32, until(7);
        committed_offset (with_committed_offset): i64, until(7);
        committed_leader_epoch (with_committed_leader_epoch): i32 = -1, since(5), until(7), ignorable;
        metadata (with_metadata): Option<StrBytes> = Some(Default::default()), until(7);
        error_code (with_error_code): i16, until(7);
    }

    OffsetFetchResponseGroup {
        group_id (with_group_id): GroupId, since(8);
        topics (with_topics): Vec<OffsetFetchResponseTopics>, since(8);
        error_code (with_error_code): i16, since(8);
    }

    OffsetFetchResponseTopics {
        name (with_name): TopicName, since(8), until(9), ignorable;
        topic_id (with_topic_id): Uuid, since(10), ignorable;
        partitions (with_partitions): Vec<OffsetFetchResponsePartitions>, since(8);
    }

    OffsetFetchResponsePartitions {
        partition_index (with_partition_index): i32, since(8);
        committed_offset (with_committed_offset): i64, since(8);
        committed_leader_epoch (with_committed_leader_epoch): i32 = -1, since(8), ignorable;
        metadata (with_metadata): Option<StrBytes> = Some(Default::default()), since(8);
        error_code (with_error_code): i16, since(8);
    }
}
