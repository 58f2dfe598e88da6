//! DeleteGroupsResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    DeleteGroupsResponse,
    key 42, versions 0..=3, flexible since 2
}

structs! {
    DeleteGroupsResponse {
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32;
        /// The deletion results.
        results (with_results): Vec<DeletableGroupResult>;
    }

    DeletableGroupResult {
        /// The group id.
        group_id (with_group_id): GroupId;
        /// The deletion error, or 0 if the deletion succeeded.
        error_code (with_error_code): i16;
        /// The error message, or null if there was no error.
        error_message (with_error_message): Option<StrBytes>, since(3), ignorable;
    }
}
