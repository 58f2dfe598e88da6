//! Streams groups (KIP-1071).

use crate::ecosystem::streams_applications::{STREAMS, tell};
use crate::groups::streams_groups::{STORY, begin};
use crate::support::kafka::LocalKafka;

#[test]
#[ignore = "nightly, needs Kafka broker"]
fn kafka_tells_the_same_story() {
    let kafka = LocalKafka::start();
    begin(&kafka.address()).tell(STORY);
}

#[test]
#[ignore = "nightly, needs Kafka cluster, Kafka applications, Kafka tools"]
fn kafka_gives_each_instance_as_many_tasks() {
    tell(None, STREAMS);
}
