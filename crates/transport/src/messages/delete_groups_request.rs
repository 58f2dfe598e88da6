//! DeleteGroupsRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    DeleteGroupsRequest => DeleteGroupsResponse,
    key 42, versions 0..=3, flexible since 2
}

structs! {
    DeleteGroupsRequest {
        groups_names (with_groups_names): Vec<GroupId>;
    }
}
