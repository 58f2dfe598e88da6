//! Replication streams, as another node sees them. It asks for no partitions, so that it need not be a replica.

use crate::support::broker::Broker;
use crate::support::wire::{Wire, text};
use bytes::Bytes;
use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use std::io::Result;
use std::time::{Duration, Instant};
use transport::wire::replica_stream::{KEY, PerPartition, StreamFrame, StreamRequest, StreamStart, VERSION};

const MAX_WAIT: Duration = Duration::from_secs(3);
/// Correlation id and tagged fields.
const RESPONSE_HEADER: usize = 5;

fn send(wire: &mut Wire, request: &StreamRequest) {
    let correlation_id = [0; 4];
    let no_client_id = [0xff; 2];
    let no_tags = [0];
    let header = [&KEY.to_be_bytes()[..], &VERSION.to_be_bytes(), &correlation_id, &no_client_id, &no_tags];
    wire.frame(&[&header.concat()[..], &request.encode()].concat()).unwrap();
}

fn receive(wire: &mut Wire) -> Result<StreamFrame> {
    let response: Bytes = wire.receive()?.slice(RESPONSE_HEADER..);
    Ok(StreamFrame::decode(response).expect("a frame"))
}

/// Gives a right on the cluster to another user. Without any ACL, all users have all rights.
fn withdraw_rights(wire: &mut Wire) {
    const CLUSTER: i8 = 4;
    const LITERAL: i8 = 3;
    const CLUSTER_ACTION: i8 = 9;
    const ALLOW: i8 = 3;
    let acl = AclCreation::default()
        .with_resource_type(CLUSTER)
        .with_resource_name(text("kafka-cluster"))
        .with_resource_pattern_type(LITERAL)
        .with_principal(text("User:another"))
        .with_host(text("*"))
        .with_operation(CLUSTER_ACTION)
        .with_permission_type(ALLOW);
    let answer = wire.call(3, &CreateAclsRequest::default().with_creations(vec![acl]));
    assert_eq!(answer.results[0].error_code, 0, "{answer:?}");
}

#[test]
fn a_stream_ends_when_the_follower_loses_its_rights() {
    // The first frame is due this long after the start of the broker.
    let due = Instant::now() + MAX_WAIT;
    let broker = Broker::start(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    let mut follower = Wire::connect(&broker.address());
    let start = StreamStart {
        replica: 2,
        broker_epoch: 1,
        session_id: 0,
        max_wait_ms: MAX_WAIT.as_millis() as i32,
        max_bytes: 1,
        partitions: vec![],
    };
    send(&mut follower, &StreamRequest::Start(start));
    assert_eq!(receive(&mut follower).unwrap(), StreamFrame::Parts(PerPartition::new()));
    send(&mut follower, &StreamRequest::Acknowledge(PerPartition::new()));
    withdraw_rights(&mut Wire::connect(&broker.address()));
    let is_in_time = Instant::now() < due;
    let next = receive(&mut follower).unwrap();
    assert!(next == StreamFrame::End || !is_in_time, "{next:?}");
    send(&mut follower, &StreamRequest::Acknowledge(PerPartition::new()));
    assert!(receive(&mut follower).is_err(), "the connection is closed");
}
