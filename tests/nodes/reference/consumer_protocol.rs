//! Groups of the consumer protocol (KIP-848).

use crate::groups::consumer_protocol::{AT_ONCE, tell};
use crate::support::kafka::LocalKafka;

#[test]
#[ignore = "slow"]
fn kafka_tells_the_same_story() {
    let Some(kafka) = LocalKafka::start_with(&[AT_ONCE]) else { return };
    tell(&kafka.address());
}
