//! DescribeShareGroupOffsetsRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse,
    key 90, versions 0..=1, flexible since 0
}

structs! {
    DescribeShareGroupOffsetsRequest {
        groups (with_groups): Vec<DescribeShareGroupOffsetsRequestGroup>;
    }

    DescribeShareGroupOffsetsRequestGroup {
        group_id (with_group_id): GroupId;
        topics (with_topics): Option<Vec<DescribeShareGroupOffsetsRequestTopic>> = Some(Default::default());
    }

    DescribeShareGroupOffsetsRequestTopic {
        topic_name (with_topic_name): TopicName;
        partitions (with_partitions): Vec<i32>;
    }
}
