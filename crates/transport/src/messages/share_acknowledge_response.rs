//! ShareAcknowledgeResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    ShareAcknowledgeResponse,
    key 79, versions 1..=2, flexible since 0
}

structs! {
    ShareAcknowledgeResponse {
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32;
        /// The top level response error code.
        error_code (with_error_code): i16;
        /// The top-level error message, or null if there was no error.
        error_message (with_error_message): Option<StrBytes>;
        /// The time in milliseconds for which the acquired records are locked.
        acquisition_lock_timeout_ms (with_acquisition_lock_timeout_ms): i32, since(2), ignorable;
        /// The response topics.
        responses (with_responses): Vec<ShareAcknowledgeTopicResponse>;
        /// Endpoints for all current leaders enumerated in PartitionData with error NOT_LEADER_OR_FOLLOWER.
        node_endpoints (with_node_endpoints): Vec<NodeEndpoint>;
    }

    ShareAcknowledgeTopicResponse {
        /// The unique topic ID.
        topic_id (with_topic_id): Uuid;
        /// The topic partitions.
        partitions (with_partitions): Vec<PartitionData>;
    }

    PartitionData {
        /// The partition index.
        partition_index (with_partition_index): i32;
        /// The error code, or 0 if there was no error.
        error_code (with_error_code): i16;
        /// The error message, or null if there was no error.
        error_message (with_error_message): Option<StrBytes>;
        /// The current leader of the partition.
        current_leader (with_current_leader): LeaderIdAndEpoch;
    }

    LeaderIdAndEpoch {
        /// The ID of the current leader or -1 if the leader is unknown.
        leader_id (with_leader_id): i32;
        /// The latest known leader epoch.
        leader_epoch (with_leader_epoch): i32;
    }

    NodeEndpoint {
        /// The ID of the associated node.
        node_id (with_node_id): BrokerId;
        /// The node's hostname.
        host (with_host): StrBytes;
        /// The node's port.
        port (with_port): i32;
        /// The rack of the node, or null if it has not been assigned to a rack.
        rack (with_rack): Option<StrBytes>;
    }
}
