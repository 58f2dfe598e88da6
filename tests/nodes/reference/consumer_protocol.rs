//! Groups of the consumer protocol (KIP-848).

use crate::groups::consumer_protocol::{AT_ONCE, tell};
use crate::support::kafka::LocalKafka;

#[test]
#[ignore = "nightly, needs Kafka broker"]
fn kafka_tells_the_same_story() {
    let kafka = LocalKafka::start_with(&[AT_ONCE]);
    tell(&kafka.address());
}
