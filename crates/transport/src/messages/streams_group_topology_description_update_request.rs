//! StreamsGroupTopologyDescriptionUpdateRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    StreamsGroupTopologyDescriptionUpdateRequest => StreamsGroupTopologyDescriptionUpdateResponse,
    key 93, versions 0..=0, flexible since 0
}

structs! {
    StreamsGroupTopologyDescriptionUpdateRequest {
        /// The streams group identifier.
        group_id (with_group_id): GroupId;
        /// The ID of the streams group member sending the push. The broker validates that this member is still in the
        /// group; mismatches (including when the group itself has been deleted) are rejected with UNKNOWN_MEMBER_ID so
        /// the client treats itself as fenced and rejoins.
        member_id (with_member_id): StrBytes;
        /// The epoch of the topology being described.
        topology_epoch (with_topology_epoch): i32;
        /// The topology description.
        topology_description (with_topology_description): TopologyDescription;
    }

    TopologyDescription {
        /// The subtopologies that make up this topology.
        subtopologies (with_subtopologies): Vec<TopologyDescriptionSubtopology>;
        /// Global state stores used by this topology.
        global_stores (with_global_stores): Vec<TopologyDescriptionGlobalStore>;
    }

    TopologyDescriptionSubtopology {
        /// The subtopology identifier, unique within the topology.
        subtopology_id (with_subtopology_id): StrBytes;
        /// The processing nodes in this subtopology.
        nodes (with_nodes): Vec<TopologyDescriptionNode>;
    }

    TopologyDescriptionNode {
        /// The name of this node (e.g., KSTREAM-SOURCE-0000000000).
        name (with_name): StrBytes;
        /// The type of this node: 1=SOURCE, 2=PROCESSOR, 3=SINK.
        node_type (with_node_type): i8;
        /// The source topics this node reads from. Defined only for source nodes, may be empty if source topics are
        /// dynamically determined.
        source_topics (with_source_topics): Vec<TopicName>;
        /// The topic this node writes to. Defined only for sink nodes, may be null if sink topic is dynamically
        /// determined.
        sink_topic (with_sink_topic): Option<TopicName>;
        /// The state store names accessed by this node. Defined only for processor nodes.
        stores (with_stores): Vec<StrBytes>;
        /// The names of successor nodes in the processing graph. Predecessor relationships are reconstructed from this
        /// field.
        successors (with_successors): Vec<StrBytes>;
    }

    TopologyDescriptionGlobalStore {
        /// The source node providing data to the global store.
        source (with_source): TopologyDescriptionNode;
        /// The processor node that populates the global store.
        processor (with_processor): TopologyDescriptionNode;
    }
}
