//! StreamsGroupDescribeRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    StreamsGroupDescribeRequest => StreamsGroupDescribeResponse,
    key 89, versions 0..=0, flexible since 0
}

structs! {
    StreamsGroupDescribeRequest {
        /// The ids of the groups to describe
        group_ids (with_group_ids): Vec<GroupId>;
        /// Whether to include authorized operations.
        include_authorized_operations (with_include_authorized_operations): bool;
    }
}
