//! Unusual requests that Kafka accepts.

use crate::support::broker::Broker;
use crate::support::process::poll;
use crate::support::wire::{Wire, text};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};

const TOPIC: &str = "t";

fn name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

/// Sends a request in which each `~` becomes an é in Latin-1, which is not valid UTF-8. The client id
/// contains one too.
fn call_in_latin_1<R: Request>(wire: &mut Wire, version: i16, request: &R) -> R::Response {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_client_id(Some(text("caf~")));
    let mut frame = BytesMut::new();
    header.encode(&mut frame, R::header_version(version)).unwrap();
    request.encode(&mut frame, version).unwrap();
    let frame: Vec<u8> = frame.iter().map(|byte| if *byte == b'~' { 0xe9 } else { *byte }).collect();
    wire.frame(&frame).unwrap();
    let mut answer: Bytes = wire.receive().expect("the connection stays open");
    ResponseHeader::decode(&mut answer, R::Response::header_version(version)).unwrap();
    R::Response::decode(&mut answer, version).unwrap()
}

#[test]
fn malformed_text_is_stored_as_kafka_stores_it() {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    use offset_fetch_request::OffsetFetchRequestTopic;
    let broker = Broker::start(&[]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic(TOPIC, 1);
    wire.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]));
    for version in [2, 8] {
        let partition = OffsetCommitRequestPartition::default()
            .with_committed_offset(version.into())
            .with_committed_metadata(Some(text("not~")));
        let asked =
            OffsetCommitRequestTopic::default().with_name(name(TOPIC)).with_partitions(vec![partition]);
        let commit = OffsetCommitRequest::default()
            .with_group_id(GroupId(text("group~")))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![asked]);
        let committed = poll(|| {
            let answer = call_in_latin_1(&mut wire, version, &commit);
            (answer.topics[0].partitions[0].error_code == 0).then_some(())
        });
        assert!(committed.is_some());
        let asked = OffsetFetchRequestTopic::default().with_name(name(TOPIC)).with_partition_indexes(vec![0]);
        let fetch = OffsetFetchRequest::default()
            .with_group_id(GroupId(text("group\u{fffd}")))
            .with_topics(Some(vec![asked]));
        let answer = wire.call(5, &fetch);
        let found = &answer.topics[0].partitions[0];
        assert_eq!(found.committed_offset, i64::from(version));
        assert_eq!(found.metadata.as_deref(), Some("not\u{fffd}"));
    }
}

/// A member id starts with the client id. The protocol metadata is not text, so other members must receive it
/// unchanged.
#[test]
fn malformed_client_ids_are_accepted_and_metadata_is_unchanged() {
    use join_group_request::JoinGroupRequestProtocol;
    let broker = Broker::start(&[("group.initial.rebalance.delay.ms", "0")]);
    let mut wire = Wire::connect(&broker.address());
    wire.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]));
    for version in [3, 9] {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text("range~"))
            .with_metadata(Bytes::from_static(b"\0~\xff"));
        let join = JoinGroupRequest::default()
            .with_group_id(GroupId(text(format!("g{version}"))))
            .with_session_timeout_ms(10_000)
            .with_rebalance_timeout_ms(10_000)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        let mut member = text("");
        let joined = poll(|| {
            let answer = call_in_latin_1(&mut wire, version, &join.clone().with_member_id(member.clone()));
            member = answer.member_id.clone();
            (answer.error_code == 0).then_some(answer)
        });
        let joined = joined.expect("a generation");
        assert!(joined.member_id.starts_with("caf\u{fffd}-"), "{}", joined.member_id);
        assert_eq!(joined.protocol_name.as_deref(), Some("range\u{fffd}"));
        assert_eq!(joined.members[0].metadata[..], *b"\0\xe9\xff");
    }
}

#[test]
fn requests_up_to_the_configured_size_are_accepted() {
    use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    const TOPICS: usize = 46_000;
    let broker = Broker::start(&[("socket.request.max.bytes", "4000000")]);
    let mut wire = Wire::connect(&broker.address());
    let partition = ListOffsetsPartition::default().with_timestamp(-1);
    let asked = |nth| {
        let asked = ListOffsetsTopic::default().with_name(name(&format!("one-of-many-topics-{nth:030}")));
        asked.with_partitions(vec![partition.clone()])
    };
    let request = |count| ListOffsetsRequest::default().with_topics((0..count).map(asked).collect());
    assert_eq!(wire.call(1, &request(TOPICS)).topics.len(), TOPICS);
    assert!(wire.try_call(1, &request(2 * TOPICS)).is_err(), "a request beyond socket.request.max.bytes");
}
