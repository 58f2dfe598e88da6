//! Share groups (KIP-932).

use crate::queues::share_groups::{MEMBERS, OFFSETS, answers, begin, tell};
use crate::support::kafka::LocalKafka;

#[test]
#[ignore = "slow"]
fn kafka_tells_the_same_story() {
    let Some(kafka) = LocalKafka::start() else { return };
    let mut story = begin(&kafka.address());
    tell(&mut story, MEMBERS);
    tell(&mut story, OFFSETS);
}

/// With `REWRITE_SCENARIOS=1`, this writes the expected results.
#[test]
#[ignore = "slow"]
fn kafka_gives_the_expected_responses() {
    let Some(kafka) = LocalKafka::start() else { return };
    answers("Kafka", &kafka.address(), || kafka.restart());
}
