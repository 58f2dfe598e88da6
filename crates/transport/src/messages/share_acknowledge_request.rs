//! ShareAcknowledgeRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    ShareAcknowledgeRequest => ShareAcknowledgeResponse,
    key 79, versions 1..=2, flexible since 0
}

structs! {
    ShareAcknowledgeRequest {
        group_id (with_group_id): Option<GroupId>;
        member_id (with_member_id): Option<StrBytes> = Some(Default::default());
        share_session_epoch (with_share_session_epoch): i32;
        is_renew_ack (with_is_renew_ack): bool, since(2);
        topics (with_topics): Vec<AcknowledgeTopic>;
    }

    AcknowledgeTopic {
        topic_id (with_topic_id): Uuid;
        partitions (with_partitions): Vec<AcknowledgePartition>;
    }

    AcknowledgePartition {
        partition_index (with_partition_index): i32;
        acknowledgement_batches (with_acknowledgement_batches): Vec<AcknowledgementBatch>;
    }

    AcknowledgementBatch {
        first_offset (with_first_offset): i64;
        last_offset (with_last_offset): i64;
        acknowledge_types (with_acknowledge_types): Vec<i8>;
    }
}
