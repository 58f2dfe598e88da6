//! DescribeLogDirsRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    DescribeLogDirsRequest => DescribeLogDirsResponse,
    key 35, versions 1..=5, flexible since 2
}

structs! {
    DescribeLogDirsRequest {
        topics (with_topics): Option<Vec<DescribableLogDirTopic>> = Some(Default::default());
    }

    DescribableLogDirTopic {
        topic (with_topic): TopicName;
        partitions (with_partitions): Vec<i32>;
    }
}
