//! OffsetCommitRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    OffsetCommitRequest => OffsetCommitResponse,
    key 8, versions 2..=10, flexible since 8
}

structs! {
    OffsetCommitRequest {
        group_id (with_group_id): GroupId;
        generation_id_or_member_epoch (with_generation_id_or_member_epoch): i32 = -1;
        member_id (with_member_id): StrBytes;
        group_instance_id (with_group_instance_id): Option<StrBytes>, since(7);
        retention_time_ms (with_retention_time_ms): i64 = -1, until(4), ignorable;
        topics (with_topics): Vec<OffsetCommitRequestTopic>;
    }

    OffsetCommitRequestTopic {
        name (with_name): TopicName, until(9), ignorable;
        topic_id (with_topic_id): Uuid, since(10), ignorable;
        partitions (with_partitions): Vec<OffsetCommitRequestPartition>;
    }

    OffsetCommitRequestPartition {
        partition_index (with_partition_index): i32;
        committed_offset (with_committed_offset): i64;
        committed_leader_epoch (with_committed_leader_epoch): i32 = -1, since(6), ignorable;
        committed_metadata (with_committed_metadata): Option<StrBytes> = Some(Default::default());
    }
}
