//! OffsetFetchRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    OffsetFetchRequest => OffsetFetchResponse,
    key 9, versions 1..=10, flexible since 6
}

structs! {
    OffsetFetchRequest {
        group_id (with_group_id): GroupId, until(7);
        topics (with_topics): Option<Vec<OffsetFetchRequestTopic>> = Some(Default::default()), until(7);
        groups (with_groups): Vec<OffsetFetchRequestGroup>, since(8);
        require_stable (with_require_stable): bool, since(7);
    }

    OffsetFetchRequestTopic {
        name (with_name): TopicName, until(7);
        partition_indexes (with_partition_indexes): Vec<i32>, until(7);
    }

    OffsetFetchRequestGroup {
        group_id (with_group_id): GroupId, since(8);
        member_id (with_member_id): Option<StrBytes>, since(9), ignorable;
        member_epoch (with_member_epoch): i32 = -1, since(9), ignorable;
        topics (with_topics): Option<Vec<OffsetFetchRequestTopics>> = Some(Default::default()), since(8);
    }

    OffsetFetchRequestTopics {
        name (with_name): TopicName, since(8), until(9), ignorable;
        topic_id (with_topic_id): Uuid, since(10), ignorable;
        partition_indexes (with_partition_indexes): Vec<i32>, since(8);
    }
}
