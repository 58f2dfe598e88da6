//! The recorded responses are those of Apache Kafka. `REWRITE_SCENARIOS=1` records them again.

use crate::fixtures::recordings::check_recording;
use crate::protocol::quotas;
use crate::queues::share_groups;
use crate::security::{rights, tokens};
use crate::support::kafka::LocalKafka;

#[test]
#[ignore = "nightly, needs Kafka broker"]
fn quotas_and_limited_topic_changes() {
    let kafka = LocalKafka::start();
    check_recording("quotas.txt", &quotas::answers(&kafka.address()));
    drop(kafka);
    quotas::check_topic_changes(&LocalKafka::start().address());
}

#[test]
#[ignore = "nightly, needs Kafka broker"]
fn delegation_tokens() {
    let kafka = LocalKafka::start_at(tokens::settings);
    check_recording("delegation-tokens.txt", &tokens::token_answers(&tokens::users_of(kafka.port())));
}

#[test]
#[ignore = "nightly, needs Kafka broker"]
fn the_share_state_topic() {
    let kafka = LocalKafka::start_with(&[share_groups::ONE_STATE_PARTITION]);
    check_recording("share/deliveries.txt", &share_groups::saved_deliveries(&kafka.address(), &kafka.data()));
}

#[test]
#[ignore = "nightly, needs Kafka broker"]
fn the_effects_of_rights() {
    let kafka = LocalKafka::start_at(rights::settings);
    let file = crate::fixtures::recordings::recording("rights.txt");
    let found = rights::results(&kafka.address(), false) + &file[file.find(rights::UNRECORDED).unwrap()..];
    check_recording("rights.txt", &Vec::from_iter(found.lines().map(String::from)));
}
