//! StreamsGroupDescribeResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    StreamsGroupDescribeResponse,
    key 89, versions 0..=1, flexible since 0
}

structs! {
    StreamsGroupDescribeResponse {
        throttle_time_ms (with_throttle_time_ms): i32;
        groups (with_groups): Vec<DescribedGroup>;
    }

    DescribedGroup {
        error_code (with_error_code): i16;
        error_message (with_error_message): Option<StrBytes>;
        group_id (with_group_id): GroupId;
        group_state (with_group_state): StrBytes;
        group_epoch (with_group_epoch): i32;
        assignment_epoch (with_assignment_epoch): i32;
        topology (with_topology): Option<Topology>;
        members (with_members): Vec<Member>;
        authorized_operations (with_authorized_operations): i32 = -2147483648;
        topology_description (with_topology_description): Option<TopologyDescription>, since(1);
        topology_description_status (with_topology_description_status): i8, since(1);
        assignor_name (with_assignor_name): Option<StrBytes>, since(1), ignorable;
    }

    Topology {
        epoch (with_epoch): i32;
        subtopologies (with_subtopologies): Option<Vec<Subtopology>>;
    }

    Subtopology {
        subtopology_id (with_subtopology_id): StrBytes;
        source_topics (with_source_topics): Vec<TopicName>;
        repartition_sink_topics (with_repartition_sink_topics): Vec<TopicName>;
        state_changelog_topics (with_state_changelog_topics): Vec<TopicInfo>;
        repartition_source_topics (with_repartition_source_topics): Vec<TopicInfo>;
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

    Member {
        member_id (with_member_id): StrBytes;
        member_epoch (with_member_epoch): i32;
        instance_id (with_instance_id): Option<StrBytes>;
        rack_id (with_rack_id): Option<StrBytes>;
        client_id (with_client_id): StrBytes;
        client_host (with_client_host): StrBytes;
        topology_epoch (with_topology_epoch): i32;
        process_id (with_process_id): StrBytes;
        user_endpoint (with_user_endpoint): Option<Endpoint>;
        client_tags (with_client_tags): Vec<KeyValue>;
        task_offsets (with_task_offsets): Vec<TaskOffset>;
        task_end_offsets (with_task_end_offsets): Vec<TaskOffset>;
        assignment (with_assignment): Assignment;
        target_assignment (with_target_assignment): Assignment;
        is_classic (with_is_classic): bool;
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

    Assignment {
        active_tasks (with_active_tasks): Vec<TaskIds>;
        standby_tasks (with_standby_tasks): Vec<TaskIds>;
        warmup_tasks (with_warmup_tasks): Vec<TaskIds>;
    }

    TaskIds {
        subtopology_id (with_subtopology_id): StrBytes;
        partitions (with_partitions): Vec<i32>;
    }

    TopologyDescription {
        subtopologies (with_subtopologies): Vec<TopologyDescriptionSubtopology>, since(1);
        global_stores (with_global_stores): Vec<TopologyDescriptionGlobalStore>, since(1);
    }

    TopologyDescriptionSubtopology {
        subtopology_id (with_subtopology_id): StrBytes, since(1);
        nodes (with_nodes): Vec<TopologyDescriptionNode>, since(1);
    }

    TopologyDescriptionNode {
        name (with_name): StrBytes, since(1);
        node_type (with_node_type): i8, since(1);
        source_topics (with_source_topics): Vec<TopicName>, since(1);
        sink_topic (with_sink_topic): Option<TopicName>, since(1);
        stores (with_stores): Vec<StrBytes>, since(1);
        successors (with_successors): Vec<StrBytes>, since(1);
    }

    TopologyDescriptionGlobalStore {
        source (with_source): TopologyDescriptionNode, since(1);
        processor (with_processor): TopologyDescriptionNode, since(1);
    }
}
