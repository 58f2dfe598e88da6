//! OffsetCommitRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    OffsetCommitRequest => OffsetCommitResponse,
    key 8, versions 2..=10, flexible since 8
}

structs! {
    OffsetCommitRequest {
        /// The unique group identifier.
        group_id (with_group_id): GroupId;
        /// The generation of the group if using the classic group protocol or the member epoch if using the consumer
        /// protocol.
        generation_id_or_member_epoch (with_generation_id_or_member_epoch): i32 = -1;
        /// The member ID assigned by the group coordinator.
        member_id (with_member_id): StrBytes;
        /// The unique identifier of the consumer instance provided by end user.
        group_instance_id (with_group_instance_id): Option<StrBytes>, since(7);
        /// The time period in ms to retain the offset.
        retention_time_ms (with_retention_time_ms): i64 = -1, until(4), ignorable;
        /// The topics to commit offsets for.
        topics (with_topics): Vec<OffsetCommitRequestTopic>;
    }

    OffsetCommitRequestTopic {
        /// The topic name.
        name (with_name): TopicName, until(9), ignorable;
        /// The topic ID.
        topic_id (with_topic_id): Uuid, since(10), ignorable;
        /// Each partition to commit offsets for.
        partitions (with_partitions): Vec<OffsetCommitRequestPartition>;
    }

    OffsetCommitRequestPartition {
        /// The partition index.
        partition_index (with_partition_index): i32;
        /// The message offset to be committed.
        committed_offset (with_committed_offset): i64;
        /// The leader epoch of this partition.
        committed_leader_epoch (with_committed_leader_epoch): i32 = -1, since(6), ignorable;
        /// Any associated metadata the client wants to keep.
        committed_metadata (with_committed_metadata): Option<StrBytes> = Some(Default::default());
    }
}
