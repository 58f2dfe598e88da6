//! AddRaftVoterRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    AddRaftVoterRequest => AddRaftVoterResponse,
    key 80, versions 0..=1, flexible since 0
}

structs! {
    AddRaftVoterRequest {
        cluster_id (with_cluster_id): Option<StrBytes> = Some(Default::default());
        timeout_ms (with_timeout_ms): i32;
        voter_id (with_voter_id): i32;
        voter_directory_id (with_voter_directory_id): Uuid;
        listeners (with_listeners): Vec<Listener>;
        ack_when_committed (with_ack_when_committed): bool = true, since(1);
    }

    Listener {
        name (with_name): StrBytes;
        host (with_host): StrBytes;
        port (with_port): u16;
    }
}
