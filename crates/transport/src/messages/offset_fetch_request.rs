//! OffsetFetchRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    OffsetFetchRequest => OffsetFetchResponse,
    key 9, versions 1..=10, flexible since 6
}

structs! {
    OffsetFetchRequest {
        /// The group to fetch offsets for.
        group_id (with_group_id): GroupId, until(7);
        /// Each topic we would like to fetch offsets for, or null to fetch offsets for all topics.
        topics (with_topics): Option<Vec<OffsetFetchRequestTopic>> = Some(Default::default()), until(7);
        /// Each group we would like to fetch offsets for.
        groups (with_groups): Vec<OffsetFetchRequestGroup>, since(8);
        /// Whether broker should hold on returning unstable offsets but set a retriable error code for the partitions.
        require_stable (with_require_stable): bool, since(7);
    }

    OffsetFetchRequestTopic {
        /// The topic name.
        name (with_name): TopicName, until(7);
        /// The partition indexes we would like to fetch offsets for.
        partition_indexes (with_partition_indexes): Vec<i32>, until(7);
    }

    OffsetFetchRequestGroup {
        /// The group ID.
        group_id (with_group_id): GroupId, since(8);
        /// The member id.
        member_id (with_member_id): Option<StrBytes>, since(9), ignorable;
        /// The member epoch if using the new consumer protocol (KIP-848).
        member_epoch (with_member_epoch): i32 = -1, since(9), ignorable;
        /// Each topic we would like to fetch offsets for, or null to fetch offsets for all topics.
        topics (with_topics): Option<Vec<OffsetFetchRequestTopics>> = Some(Default::default()), since(8);
    }

    OffsetFetchRequestTopics {
        /// The topic name.
        name (with_name): TopicName, since(8), until(9), ignorable;
        /// The topic ID.
        topic_id (with_topic_id): Uuid, since(10), ignorable;
        /// The partition indexes we would like to fetch offsets for.
        partition_indexes (with_partition_indexes): Vec<i32>, since(8);
    }
}
