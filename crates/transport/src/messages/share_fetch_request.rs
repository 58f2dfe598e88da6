//! ShareFetchRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    ShareFetchRequest => ShareFetchResponse,
    key 78, versions 1..=2, flexible since 0
}

structs! {
    ShareFetchRequest {
        group_id (with_group_id): Option<GroupId>;
        member_id (with_member_id): Option<StrBytes> = Some(Default::default());
        share_session_epoch (with_share_session_epoch): i32;
        max_wait_ms (with_max_wait_ms): i32;
        min_bytes (with_min_bytes): i32;
        max_bytes (with_max_bytes): i32 = 0x7fffffff;
        max_records (with_max_records): i32;
        batch_size (with_batch_size): i32;
        share_acquire_mode (with_share_acquire_mode): i8, since(2), ignorable;
        is_renew_ack (with_is_renew_ack): bool, since(2);
        topics (with_topics): Vec<FetchTopic>;
        forgotten_topics_data (with_forgotten_topics_data): Vec<ForgottenTopic>;
    }

    FetchTopic {
        topic_id (with_topic_id): Uuid;
        partitions (with_partitions): Vec<FetchPartition>;
    }

    FetchPartition {
        partition_index (with_partition_index): i32;
        acknowledgement_batches (with_acknowledgement_batches): Vec<AcknowledgementBatch>;
    }

    AcknowledgementBatch {
        first_offset (with_first_offset): i64;
        last_offset (with_last_offset): i64;
        acknowledge_types (with_acknowledge_types): Vec<i8>;
    }

    ForgottenTopic {
        topic_id (with_topic_id): Uuid;
        partitions (with_partitions): Vec<i32>;
    }
}
