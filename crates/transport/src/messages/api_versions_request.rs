//! ApiVersionsRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    ApiVersionsRequest => ApiVersionsResponse,
    key 18, versions 0..=5, flexible since 3
}

structs! {
    ApiVersionsRequest {
        client_software_name (with_client_software_name): StrBytes, since(3), ignorable;
        client_software_version (with_client_software_version): StrBytes, since(3), ignorable;
        cluster_id (with_cluster_id): Option<StrBytes>, since(5), ignorable;
        node_id (with_node_id): i32 = -1, since(5), ignorable;
    }
}
