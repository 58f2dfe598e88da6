//! Compares the codec for heartbeats without news with the generated one of `kafka_protocol`.

use bytes::BytesMut;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::{Encodable, Message};
use std::time::Duration;

use crate::wire::bare_heartbeat::BareHeartbeat;
use crate::wire::{decode, encode_response, text};

const NEWEST: i16 = ConsumerGroupHeartbeatRequest::VERSIONS.max;

fn request(heartbeat: BareHeartbeat<'_>) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(heartbeat.group).into())
        .with_member_id(text(heartbeat.member))
        .with_member_epoch(heartbeat.epoch)
        .with_instance_id(heartbeat.instance.map(text))
}

fn body_of(version: i16, request: &ConsumerGroupHeartbeatRequest) -> BytesMut {
    let mut body = BytesMut::new();
    request.encode(&mut body, version).unwrap();
    body
}

#[test]
fn a_request_and_its_response_equal_the_generated_ones() {
    // Their lengths take one byte or more.
    let long = "é".repeat(200);
    for (member, instance) in [("m", None), (&*long, Some(&*long))] {
        for version in 0..=NEWEST {
            let heartbeat = BareHeartbeat { group: "shop", member, epoch: 70_000, instance };
            assert_eq!(BareHeartbeat::read(&body_of(version, &request(heartbeat)), version), Some(heartbeat));
            let expected = ConsumerGroupHeartbeatResponse::default()
                .with_member_id(Some(text(member)))
                .with_member_epoch(70_000)
                .with_heartbeat_interval_ms(5_000);
            let expected = encode_response(9, version, &expected).unwrap();
            assert_eq!(heartbeat.response(9, Duration::from_secs(5)).0, expected.0, "version {version}");
        }
    }
}

#[test]
fn requests_with_news_are_left_to_the_general_codec() {
    let bare = || request(BareHeartbeat { group: "shop", member: "m", epoch: 3, instance: None });
    for version in 0..=NEWEST {
        let body = body_of(version, &bare());
        assert!((0..body.len()).all(|len| BareHeartbeat::read(&body[..len], version).is_none()));
        assert!([-1, NEWEST + 1].iter().all(|other| BareHeartbeat::read(&body, *other).is_none()));
        let others = [
            bare().with_rack_id(Some(text(""))),
            bare().with_rebalance_timeout_ms(0),
            bare().with_subscribed_topic_names(Some(vec![])),
            bare().with_server_assignor(Some(text(""))),
            bare().with_topic_partitions(Some(vec![])),
        ];
        for request in others {
            assert_eq!(BareHeartbeat::read(&body_of(version, &request), version), None, "{request:?}");
        }
    }
    let with_regex = bare().with_subscribed_topic_regex(Some(text("")));
    assert_eq!(BareHeartbeat::read(&body_of(NEWEST, &with_regex), NEWEST), None);
}

#[test]
fn both_codecs_agree_whichever_byte_is_changed() {
    let heartbeat = BareHeartbeat { group: "shop", member: "m", epoch: 3, instance: Some("i") };
    let body = body_of(NEWEST, &request(heartbeat));
    for (at, byte) in (0..body.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
        let mut changed = body.clone();
        changed[at] = byte;
        if let Some(read) = BareHeartbeat::read(&changed, NEWEST) {
            assert_eq!(decode(changed.clone().freeze(), NEWEST).ok(), Some(request(read)), "{changed:?}");
        }
    }
}
