//! AddRaftVoterRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    AddRaftVoterRequest => AddRaftVoterResponse,
    key 80, versions 0..=1, flexible since 0
}

structs! {
    AddRaftVoterRequest {
        /// The cluster id.
        cluster_id (with_cluster_id): Option<StrBytes> = Some(Default::default());
        /// The maximum time to wait for the request to complete before returning.
        timeout_ms (with_timeout_ms): i32;
        /// The replica id of the voter getting added to the topic partition.
        voter_id (with_voter_id): i32;
        /// The directory id of the voter getting added to the topic partition.
        voter_directory_id (with_voter_directory_id): Uuid;
        /// The endpoints that can be used to communicate with the voter.
        listeners (with_listeners): Vec<Listener>;
        /// When true, return a response after the new voter set is committed. Otherwise, return after the leader writes
        /// the changes locally.
        ack_when_committed (with_ack_when_committed): bool = true, since(1);
    }

    Listener {
        /// The name of the endpoint.
        name (with_name): StrBytes;
        /// The hostname.
        host (with_host): StrBytes;
        /// The port.
        port (with_port): u16;
    }
}
