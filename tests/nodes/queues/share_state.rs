//! The share coordinator of a running broker (KIP-932). The requests of other brokers are those of
//! `tests/data/private-messages.txt`: group `a:b` and partition 300 of a topic that does not exist.

use crate::support::broker::Broker;
use crate::support::process::poll;
use crate::support::wire::{Wire, text};
use bytes::Bytes;
use common::testing::private_message;
use common::types::ErrorCode;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FindCoordinatorRequest, ListOffsetsRequest, TopicName};

const SHARE: i8 = 2;
const TOPIC: &str = "__share_group_state";
const EARLIEST: i64 = -2;
const KEY: &str = "a:b:AAAAAAAAAAAAAAAAAAAAoQ:300";
/// An error is a 1 and its code, in the encoding of postcard.
const REFUSED: u8 = 1;
const COORDINATOR_ERRORS: [ErrorCode; 3] =
    [ErrorCode::CoordinatorLoadInProgress, ErrorCode::CoordinatorNotAvailable, ErrorCode::NotCoordinator];

/// The error code in the response to FindCoordinator.
fn find(wire: &mut Wire, version: i16, key: &str) -> i16 {
    let request =
        FindCoordinatorRequest::default().with_key_type(SHARE).with_coordinator_keys(vec![text(key)]);
    wire.call(version, &request).coordinators[0].error_code
}

/// The body of the response to a private request.
fn ask(wire: &mut Wire, request: &str) -> Bytes {
    send(wire, &private_message(&format!("request.share_state.{request}")))
}

/// Loads the state as a new leader does. The request has the fields of the retired `read`, under another number.
fn load(wire: &mut Wire) -> Bytes {
    const VARIANT: usize = 15;
    let mut request = private_message("request.share_state.read");
    request[VARIANT] = private_message("request.share_state.load")[VARIANT];
    send(wire, &request)
}

fn send(wire: &mut Wire, request: &[u8]) -> Bytes {
    let answered = poll(|| {
        wire.frame(&request[4..]).unwrap();
        let body = wire.receive().unwrap().slice(5..);
        (!COORDINATOR_ERRORS.into_iter().any(|code| is_refused(&body, code))).then_some(body)
    });
    answered.expect("a coordinator")
}

fn is_refused(body: &[u8], code: ErrorCode) -> bool {
    *body == [REFUSED, 2 * code.code() as u8]
}

fn response(name: &str) -> Vec<u8> {
    private_message(&format!("response.share_state.{name}")).split_off(9)
}

fn log_start(wire: &mut Wire) -> i64 {
    let partition = ListOffsetsPartition::default().with_timestamp(EARLIEST);
    let topic =
        ListOffsetsTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    wire.call(2, &ListOffsetsRequest::default().with_topics(vec![topic])).topics[0].partitions[0].offset
}

#[test]
fn progress_survives_a_crash_but_not_its_topic() {
    let mut broker = Broker::start(&[("share.coordinator.state.topic.num.partitions", "1")]);
    let mut wire = Wire::connect(&broker.address());
    assert_eq!(
        find(&mut wire, 5, KEY),
        ErrorCode::InvalidRequest.code(),
        "the version has no share coordinators"
    );
    assert_eq!(find(&mut wire, 6, "a:b"), ErrorCode::InvalidRequest.code());
    assert_eq!(find(&mut wire, 6, KEY), 0);
    assert_eq!(ask(&mut wire, "initialize"), response("done"));
    assert!(!load(&mut wire).starts_with(&[REFUSED]));
    let initial = ask(&mut wire, "summary");
    assert_eq!(ask(&mut wire, "write"), response("done"));
    let written = ask(&mut wire, "summary");
    assert!(written != initial && !written.starts_with(&[REFUSED]));
    broker.kill9();
    broker.restart();
    let mut wire = Wire::connect(&broker.address());
    assert_eq!(ask(&mut wire, "summary"), written);
    broker.set("share.coordinator.state.topic.prune.interval.ms", "20");
    assert!(broker.terminate().success());
    broker.restart();
    let mut wire = Wire::connect(&broker.address());
    let forgotten = poll(|| (ask(&mut wire, "summary") == response("summary.none")).then_some(()));
    forgotten.expect("the state of a topic that does not exist is deleted");
    let emptied = poll(|| (log_start(&mut wire) > 0).then_some(()));
    emptied.expect("outdated records are deleted");
}
