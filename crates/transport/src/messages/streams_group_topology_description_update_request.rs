//! StreamsGroupTopologyDescriptionUpdateRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    StreamsGroupTopologyDescriptionUpdateRequest => StreamsGroupTopologyDescriptionUpdateResponse,
    key 93, versions 0..=0, flexible since 0
}

structs! {
    StreamsGroupTopologyDescriptionUpdateRequest {
        group_id (with_group_id): GroupId;
        member_id (with_member_id): StrBytes;
        topology_epoch (with_topology_epoch): i32;
        topology_description (with_topology_description): TopologyDescription;
    }

    TopologyDescription {
        subtopologies (with_subtopologies): Vec<TopologyDescriptionSubtopology>;
        global_stores (with_global_stores): Vec<TopologyDescriptionGlobalStore>;
    }

    TopologyDescriptionSubtopology {
        subtopology_id (with_subtopology_id): StrBytes;
        nodes (with_nodes): Vec<TopologyDescriptionNode>;
    }

    TopologyDescriptionNode {
        name (with_name): StrBytes;
        node_type (with_node_type): i8;
        source_topics (with_source_topics): Vec<TopicName>;
        sink_topic (with_sink_topic): Option<TopicName>;
        stores (with_stores): Vec<StrBytes>;
        successors (with_successors): Vec<StrBytes>;
    }

    TopologyDescriptionGlobalStore {
        source (with_source): TopologyDescriptionNode;
        processor (with_processor): TopologyDescriptionNode;
    }
}
