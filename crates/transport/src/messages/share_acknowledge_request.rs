//! ShareAcknowledgeRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    ShareAcknowledgeRequest => ShareAcknowledgeResponse,
    key 79, versions 1..=2, flexible since 0
}

structs! {
    ShareAcknowledgeRequest {
        /// The group identifier.
        group_id (with_group_id): Option<GroupId>;
        /// The member ID.
        member_id (with_member_id): Option<StrBytes> = Some(Default::default());
        /// The current share session epoch: 0 to open a share session; -1 to close it; otherwise increments for
        /// consecutive requests.
        share_session_epoch (with_share_session_epoch): i32;
        /// Whether Renew type acknowledgements present in AcknowledgementBatches.
        is_renew_ack (with_is_renew_ack): bool, since(2);
        /// The topics containing records to acknowledge.
        topics (with_topics): Vec<AcknowledgeTopic>;
    }

    AcknowledgeTopic {
        /// The unique topic ID.
        topic_id (with_topic_id): Uuid;
        /// The partitions containing records to acknowledge.
        partitions (with_partitions): Vec<AcknowledgePartition>;
    }

    AcknowledgePartition {
        /// The partition index.
        partition_index (with_partition_index): i32;
        /// Record batches to acknowledge.
        acknowledgement_batches (with_acknowledgement_batches): Vec<AcknowledgementBatch>;
    }

    AcknowledgementBatch {
        /// First offset of batch of records to acknowledge.
        first_offset (with_first_offset): i64;
        /// Last offset (inclusive) of batch of records to acknowledge.
        last_offset (with_last_offset): i64;
        /// Array of acknowledge types - 0:Gap,1:Accept,2:Release,3:Reject,4:Renew.
        acknowledge_types (with_acknowledge_types): Vec<i8>;
    }
}
