//! TxnOffsetCommitRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    TxnOffsetCommitRequest => TxnOffsetCommitResponse,
    key 28, versions 0..=6, flexible since 3
}

structs! {
    TxnOffsetCommitRequest {
        transactional_id (with_transactional_id): TransactionalId;
        group_id (with_group_id): GroupId;
        producer_id (with_producer_id): ProducerId;
        producer_epoch (with_producer_epoch): i16;
        generation_id_or_member_epoch (with_generation_id_or_member_epoch): i32 = -1, since(3);
        member_id (with_member_id): StrBytes, since(3);
        group_instance_id (with_group_instance_id): Option<StrBytes>, since(3);
        topics (with_topics): Vec<TxnOffsetCommitRequestTopic>;
    }

    TxnOffsetCommitRequestTopic {
        name (with_name): TopicName, until(5), ignorable;
        topic_id (with_topic_id): Uuid, since(6), ignorable;
        partitions (with_partitions): Vec<TxnOffsetCommitRequestPartition>;
    }

    TxnOffsetCommitRequestPartition {
        partition_index (with_partition_index): i32;
        committed_offset (with_committed_offset): i64;
        committed_leader_epoch (with_committed_leader_epoch): i32 = -1, since(2), ignorable;
        committed_metadata (with_committed_metadata): Option<StrBytes> = Some(Default::default());
    }
}
