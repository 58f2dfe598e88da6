//! ShareFetchResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    ShareFetchResponse,
    key 78, versions 1..=2, flexible since 0
}

structs! {
    ShareFetchResponse {
        throttle_time_ms (with_throttle_time_ms): i32;
        error_code (with_error_code): i16;
        error_message (with_error_message): Option<StrBytes>;
        acquisition_lock_timeout_ms (with_acquisition_lock_timeout_ms): i32;
        responses (with_responses): Vec<ShareFetchableTopicResponse>;
        node_endpoints (with_node_endpoints): Vec<NodeEndpoint>;
    }

    ShareFetchableTopicResponse {
        topic_id (with_topic_id): Uuid;
        partitions (with_partitions): Vec<PartitionData>;
    }

    PartitionData {
        partition_index (with_partition_index): i32;
        error_code (with_error_code): i16;
        error_message (with_error_message): Option<StrBytes>;
        acknowledge_error_code (with_acknowledge_error_code): i16;
        acknowledge_error_message (with_acknowledge_error_message): Option<StrBytes>;
        current_leader (with_current_leader): LeaderIdAndEpoch;
        records (with_records): RecordChunks;
        acquired_records (with_acquired_records): Vec<AcquiredRecords>;
    }

    LeaderIdAndEpoch {
        leader_id (with_leader_id): i32;
        leader_epoch (with_leader_epoch): i32;
    }

    AcquiredRecords {
        first_offset (with_first_offset): i64;
        last_offset (with_last_offset): i64;
        delivery_count (with_delivery_count): i16;
    }

    NodeEndpoint {
        node_id (with_node_id): BrokerId;
        host (with_host): StrBytes;
        port (with_port): i32;
        rack (with_rack): Option<StrBytes>;
    }
}
