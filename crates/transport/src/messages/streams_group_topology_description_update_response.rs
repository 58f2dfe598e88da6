//! StreamsGroupTopologyDescriptionUpdateResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    StreamsGroupTopologyDescriptionUpdateResponse,
    key 93, versions 0..=0, flexible since 0
}

structs! {
    StreamsGroupTopologyDescriptionUpdateResponse {
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32;
        /// The top-level error code, or 0 if there was no error.
        error_code (with_error_code): i16;
        /// The top-level error message, or null if there was no error.
        error_message (with_error_message): Option<StrBytes>;
    }
}
