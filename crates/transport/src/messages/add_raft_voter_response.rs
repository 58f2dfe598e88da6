//! AddRaftVoterResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    AddRaftVoterResponse,
    key 80, versions 0..=1, flexible since 0
}

structs! {
    AddRaftVoterResponse {
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32;
        /// The error code, or 0 if there was no error.
        error_code (with_error_code): i16;
        /// The error message, or null if there was no error.
        error_message (with_error_message): Option<StrBytes> = Some(Default::default());
    }
}
