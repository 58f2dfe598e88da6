//! DeleteGroupsResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    DeleteGroupsResponse,
    key 42, versions 0..=3, flexible since 2
}

structs! {
    DeleteGroupsResponse {
        throttle_time_ms (with_throttle_time_ms): i32;
        results (with_results): Vec<DeletableGroupResult>;
    }

    DeletableGroupResult {
        group_id (with_group_id): GroupId;
        error_code (with_error_code): i16;
        error_message (with_error_message): Option<StrBytes>, since(3), ignorable;
    }
}
