//! StreamsGroupDescribeRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    StreamsGroupDescribeRequest => StreamsGroupDescribeResponse,
    key 89, versions 0..=1, flexible since 0
}

structs! {
    StreamsGroupDescribeRequest {
        group_ids (with_group_ids): Vec<GroupId>;
        include_authorized_operations (with_include_authorized_operations): bool;
        include_topology_description (with_include_topology_description): bool, since(1);
    }
}
