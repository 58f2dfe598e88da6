//! TxnOffsetCommitRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    TxnOffsetCommitRequest => TxnOffsetCommitResponse,
    key 28, versions 0..=6, flexible since 3
}

structs! {
    TxnOffsetCommitRequest {
        /// The ID of the transaction.
        transactional_id (with_transactional_id): TransactionalId;
        /// The ID of the group.
        group_id (with_group_id): GroupId;
        /// The current producer ID in use by the transactional ID.
        producer_id (with_producer_id): ProducerId;
        /// The current epoch associated with the producer ID.
        producer_epoch (with_producer_epoch): i16;
        /// The generation of the group if using the classic group protocol or the member epoch if using the consumer
        /// protocol.
        generation_id_or_member_epoch (with_generation_id_or_member_epoch): i32 = -1, since(3);
        /// The member ID assigned by the group coordinator.
        member_id (with_member_id): StrBytes, since(3);
        /// The unique identifier of the consumer instance provided by end user.
        group_instance_id (with_group_instance_id): Option<StrBytes>, since(3);
        /// Each topic that we want to commit offsets for.
        topics (with_topics): Vec<TxnOffsetCommitRequestTopic>;
    }

    TxnOffsetCommitRequestTopic {
        /// The topic name.
        name (with_name): TopicName, until(5), ignorable;
        /// The topic ID.
        topic_id (with_topic_id): Uuid, since(6), ignorable;
        /// The partitions inside the topic that we want to commit offsets for.
        partitions (with_partitions): Vec<TxnOffsetCommitRequestPartition>;
    }

    TxnOffsetCommitRequestPartition {
        /// The index of the partition within the topic.
        partition_index (with_partition_index): i32;
        /// The message offset to be committed.
        committed_offset (with_committed_offset): i64;
        /// The leader epoch of the last consumed record.
        committed_leader_epoch (with_committed_leader_epoch): i32 = -1, since(2), ignorable;
        /// Any associated metadata the client wants to keep.
        committed_metadata (with_committed_metadata): Option<StrBytes> = Some(Default::default());
    }
}
