//! ListOffsetsRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    ListOffsetsRequest => ListOffsetsResponse,
    key 2, versions 1..=11, flexible since 6
}

structs! {
    ListOffsetsRequest {
        /// The broker ID of the requester, or -1 if this request is being made by a normal consumer.
        replica_id (with_replica_id): BrokerId;
        /// This setting controls the visibility of transactional records. Using READ_UNCOMMITTED (isolation_level = 0)
        /// makes all records visible. With READ_COMMITTED (isolation_level = 1), non-transactional and COMMITTED
        /// transactional records are visible. To be more concrete, READ_COMMITTED returns all data from offsets smaller
        /// than the current LSO (last stable offset), and enables the inclusion of the list of aborted transactions in
        /// the result, which allows consumers to discard ABORTED transactional records.
        isolation_level (with_isolation_level): i8, since(2);
        /// Each topic in the request.
        topics (with_topics): Vec<ListOffsetsTopic>;
        /// The timeout to await a response in milliseconds for requests that require reading from remote storage for
        /// topics enabled with tiered storage.
        timeout_ms (with_timeout_ms): i32, since(10), ignorable;
    }

    ListOffsetsTopic {
        /// The topic name.
        name (with_name): TopicName;
        /// Each partition in the request.
        partitions (with_partitions): Vec<ListOffsetsPartition>;
    }

    ListOffsetsPartition {
        /// The partition index.
        partition_index (with_partition_index): i32;
        /// The current leader epoch.
        current_leader_epoch (with_current_leader_epoch): i32 = -1, since(4), ignorable;
        /// The current timestamp.
        timestamp (with_timestamp): i64;
    }
}
