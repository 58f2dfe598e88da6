//! ShareAcknowledgeResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    ShareAcknowledgeResponse,
    key 79, versions 1..=2, flexible since 0
}

structs! {
    ShareAcknowledgeResponse {
        throttle_time_ms (with_throttle_time_ms): i32;
        error_code (with_error_code): i16;
        error_message (with_error_message): Option<StrBytes>;
        acquisition_lock_timeout_ms (with_acquisition_lock_timeout_ms): i32, since(2), ignorable;
        responses (with_responses): Vec<ShareAcknowledgeTopicResponse>;
        node_endpoints (with_node_endpoints): Vec<NodeEndpoint>;
    }

    ShareAcknowledgeTopicResponse {
        topic_id (with_topic_id): Uuid;
        partitions (with_partitions): Vec<PartitionData>;
    }

    PartitionData {
        partition_index (with_partition_index): i32;
        error_code (with_error_code): i16;
        error_message (with_error_message): Option<StrBytes>;
        current_leader (with_current_leader): LeaderIdAndEpoch;
    }

    LeaderIdAndEpoch {
        leader_id (with_leader_id): i32;
        leader_epoch (with_leader_epoch): i32;
    }

    NodeEndpoint {
        node_id (with_node_id): BrokerId;
        host (with_host): StrBytes;
        port (with_port): i32;
        rack (with_rack): Option<StrBytes>;
    }
}
