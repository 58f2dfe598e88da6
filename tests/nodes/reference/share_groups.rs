//! Share groups (KIP-932).

use crate::queues::share_groups::{MEMBERS, OFFSETS, answers, begin, tell};
use crate::support::kafka::LocalKafka;

#[test]
#[ignore = "nightly, needs Kafka broker"]
fn kafka_tells_the_same_story() {
    let kafka = LocalKafka::start();
    let mut story = begin(&kafka.address());
    tell(&mut story, MEMBERS);
    tell(&mut story, OFFSETS);
}

/// With `REWRITE_SCENARIOS=1`, this writes the expected results.
#[test]
#[ignore = "nightly, needs Kafka broker"]
fn kafka_gives_the_expected_responses() {
    let mut kafka = LocalKafka::start();
    answers("Kafka", &kafka.address(), || kafka.restart());
}
