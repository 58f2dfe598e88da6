//! UnregisterControllerResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    UnregisterControllerResponse,
    key 94, versions 0..=0, flexible since 0
}

structs! {
    UnregisterControllerResponse {
        throttle_time_ms (with_throttle_time_ms): i32;
        error_code (with_error_code): i16;
        error_message (with_error_message): Option<StrBytes> = Some(Default::default());
    }
}
