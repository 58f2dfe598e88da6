//! StreamsGroupHeartbeatRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse,
    key 88, versions 0..=1, flexible since 0
}

structs! {
    StreamsGroupHeartbeatRequest {
        group_id (with_group_id): GroupId;
        member_id (with_member_id): StrBytes;
        member_epoch (with_member_epoch): i32;
        endpoint_information_epoch (with_endpoint_information_epoch): i32;
        instance_id (with_instance_id): Option<StrBytes>;
        rack_id (with_rack_id): Option<StrBytes>;
        rebalance_timeout_ms (with_rebalance_timeout_ms): i32 = -1;
        topology (with_topology): Option<Topology>;
        active_tasks (with_active_tasks): Option<Vec<TaskIds>>;
        standby_tasks (with_standby_tasks): Option<Vec<TaskIds>>;
        warmup_tasks (with_warmup_tasks): Option<Vec<TaskIds>>;
        process_id (with_process_id): Option<StrBytes>;
        user_endpoint (with_user_endpoint): Option<Endpoint>;
        client_tags (with_client_tags): Option<Vec<KeyValue>>;
        task_offsets (with_task_offsets): Option<Vec<TaskOffset>>;
        task_end_offsets (with_task_end_offsets): Option<Vec<TaskOffset>>;
        shutdown_application (with_shutdown_application): bool;
    }

    Topology {
        epoch (with_epoch): i32;
        subtopologies (with_subtopologies): Vec<Subtopology>;
    }

    Subtopology {
        subtopology_id (with_subtopology_id): StrBytes;
        source_topics (with_source_topics): Vec<TopicName>;
        source_topic_regex (with_source_topic_regex): Vec<StrBytes>;
        state_changelog_topics (with_state_changelog_topics): Vec<TopicInfo>;
        repartition_sink_topics (with_repartition_sink_topics): Vec<TopicName>;
        repartition_source_topics (with_repartition_source_topics): Vec<TopicInfo>;
        copartition_groups (with_copartition_groups): Vec<CopartitionGroup>;
    }

    TopicInfo {
        name (with_name): TopicName;
        partitions (with_partitions): i32;
        replication_factor (with_replication_factor): i16;
        topic_configs (with_topic_configs): Vec<KeyValue>;
    }

    KeyValue {
        key (with_key): StrBytes;
        value (with_value): StrBytes;
    }

    CopartitionGroup {
        source_topics (with_source_topics): Vec<i16>;
        source_topic_regex (with_source_topic_regex): Vec<i16>;
        repartition_source_topics (with_repartition_source_topics): Vec<i16>;
    }

    TaskIds {
        subtopology_id (with_subtopology_id): StrBytes;
        partitions (with_partitions): Vec<i32>;
    }

    Endpoint {
        host (with_host): StrBytes;
        port (with_port): u16;
    }

    TaskOffset {
        subtopology_id (with_subtopology_id): StrBytes;
        partition (with_partition): i32;
        offset (with_offset): i64;
    }
}
