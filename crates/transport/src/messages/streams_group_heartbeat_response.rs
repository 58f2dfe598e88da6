//! StreamsGroupHeartbeatResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    StreamsGroupHeartbeatResponse,
    key 88, versions 0..=1, flexible since 0
}

structs! {
    StreamsGroupHeartbeatResponse {
        throttle_time_ms (with_throttle_time_ms): i32;
        error_code (with_error_code): i16;
        error_message (with_error_message): Option<StrBytes>;
        member_id (with_member_id): StrBytes;
        member_epoch (with_member_epoch): i32;
        heartbeat_interval_ms (with_heartbeat_interval_ms): i32;
        acceptable_recovery_lag_legacy (with_acceptable_recovery_lag_legacy): i32, until(0);
        task_offset_interval_ms (with_task_offset_interval_ms): i32;
        acceptable_recovery_lag (with_acceptable_recovery_lag): i64 = -1, since(1), ignorable;
        status (with_status): Option<Vec<Status>> = Some(Default::default());
        active_tasks (with_active_tasks): Option<Vec<TaskIds>>;
        standby_tasks (with_standby_tasks): Option<Vec<TaskIds>>;
        warmup_tasks (with_warmup_tasks): Option<Vec<TaskIds>>;
        topology_description_required (with_topology_description_required): bool, since(1);
        endpoint_information_epoch (with_endpoint_information_epoch): i32;
        partitions_by_user_endpoint (with_partitions_by_user_endpoint): Option<Vec<EndpointToPartitions>>;
    }

    Status {
        status_code (with_status_code): i8;
        status_detail (with_status_detail): StrBytes;
    }

    TaskIds {
        subtopology_id (with_subtopology_id): StrBytes;
        partitions (with_partitions): Vec<i32>;
    }

    EndpointToPartitions {
        user_endpoint (with_user_endpoint): Endpoint;
        active_partitions (with_active_partitions): Vec<TopicPartition>;
        standby_partitions (with_standby_partitions): Vec<TopicPartition>;
    }

    Endpoint {
        host (with_host): StrBytes;
        port (with_port): u16;
    }

    TopicPartition {
        topic (with_topic): TopicName;
        partitions (with_partitions): Vec<i32>;
    }
}
