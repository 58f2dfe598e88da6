//! StreamsGroupDescribeRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    StreamsGroupDescribeRequest => StreamsGroupDescribeResponse,
    key 89, versions 0..=1, flexible since 0
}

structs! {
    StreamsGroupDescribeRequest {
        /// The ids of the groups to describe
        group_ids (with_group_ids): Vec<GroupId>;
        /// Whether to include authorized operations.
        include_authorized_operations (with_include_authorized_operations): bool;
        /// Whether to include the full topology description from the topology description plugin in the response.
        include_topology_description (with_include_topology_description): bool, since(1);
    }
}
