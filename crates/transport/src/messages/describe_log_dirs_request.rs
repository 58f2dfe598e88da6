//! DescribeLogDirsRequest. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

request! {
    DescribeLogDirsRequest => DescribeLogDirsResponse,
    key 35, versions 1..=5, flexible since 2
}

structs! {
    DescribeLogDirsRequest {
        /// Each topic that we want to describe log directories for, or null for all topics.
        topics (with_topics): Option<Vec<DescribableLogDirTopic>> = Some(Default::default());
    }

    DescribableLogDirTopic {
        /// The topic name.
        topic (with_topic): TopicName;
        /// The partition indexes.
        partitions (with_partitions): Vec<i32>;
    }
}
