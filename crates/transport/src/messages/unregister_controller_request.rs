//! UnregisterControllerRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    UnregisterControllerRequest => UnregisterControllerResponse,
    key 94, versions 0..=0, flexible since 0
}

structs! {
    UnregisterControllerRequest {
        controller_id (with_controller_id): i32;
    }
}
