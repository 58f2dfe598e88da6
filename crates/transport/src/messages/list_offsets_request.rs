//! ListOffsetsRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    ListOffsetsRequest => ListOffsetsResponse,
    key 2, versions 1..=11, flexible since 6
}

structs! {
    ListOffsetsRequest {
        replica_id (with_replica_id): BrokerId;
        isolation_level (with_isolation_level): i8, since(2);
        topics (with_topics): Vec<ListOffsetsTopic>;
        timeout_ms (with_timeout_ms): i32, since(10), ignorable;
    }

    ListOffsetsTopic {
        name (with_name): TopicName;
        partitions (with_partitions): Vec<ListOffsetsPartition>;
    }

    ListOffsetsPartition {
        partition_index (with_partition_index): i32;
        current_leader_epoch (with_current_leader_epoch): i32 = -1, since(4), ignorable;
        timestamp (with_timestamp): i64;
    }
}
