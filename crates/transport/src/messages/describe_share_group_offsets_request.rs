//! DescribeShareGroupOffsetsRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse,
    key 90, versions 0..=1, flexible since 0
}

structs! {
    DescribeShareGroupOffsetsRequest {
        /// The groups to describe offsets for.
        groups (with_groups): Vec<DescribeShareGroupOffsetsRequestGroup>;
    }

    DescribeShareGroupOffsetsRequestGroup {
        /// The group identifier.
        group_id (with_group_id): GroupId;
        /// The topics to describe offsets for, or null for all topic-partitions.
        topics (with_topics): Option<Vec<DescribeShareGroupOffsetsRequestTopic>> = Some(Default::default());
    }

    DescribeShareGroupOffsetsRequestTopic {
        /// The topic name.
        topic_name (with_topic_name): TopicName;
        /// The partitions.
        partitions (with_partitions): Vec<i32>;
    }
}
