//! Decodes arbitrary bytes as a request frame: the header, then the body in the version that the header
//! names. Also as metrics of a client, and as messages of a replication stream.
#![no_main]

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::Request;
use libfuzzer_sys::fuzz_target;
use tokio::time::Instant;
use transport::every_request;
use transport::messages::*;
use transport::wire::bare_heartbeat::BareHeartbeat;
use transport::wire::replica_stream::{StreamFrame, StreamRequest};
use transport::wire::single_produce::SingleProduce;
use transport::wire::{RequestFrame, decode, otlp, text};

/// A decoded request must survive a round trip through the encoder.
fn check_round_trip<R: Request + 'static>(version: i16, body: &Bytes) {
    let Ok(request) = decode::<R>(body.clone(), version) else { return };
    let written = encoded(&request, version);
    let again: R = decode(written.clone(), version).expect("an encoded request must decode");
    assert_eq!(encoded(&again, version), written);
}

fn encoded<R: Request>(request: &R, version: i16) -> Bytes {
    let mut bytes = BytesMut::new();
    request.encode(&mut bytes, version).expect("a decoded request must encode");
    bytes.freeze()
}

/// Checks the body as a request of type `R` if the header names that API in a supported version.
fn check_if_named<R: Request + 'static>(frame: &RequestFrame) {
    let key = frame.header.api_key;
    let version = frame.header.version;
    if key == R::KEY && (R::VERSIONS.min..=R::VERSIONS.max).contains(&version) {
        check_round_trip::<R>(version, &frame.body);
    }
}

/// The codec for single batches must agree with that for all messages.
fn check_single_produce(frame: &RequestFrame) {
    let version = frame.header.version;
    let Some(single) = SingleProduce::read(&frame.body, version) else { return };
    let request: ProduceRequest = decode(frame.body.clone(), version).expect("both codecs decode the request");
    let topic = &request.topic_data[0];
    let partition = &topic.partition_data[0];
    assert_eq!((request.acks, request.timeout_ms), (single.acks, single.timeout_ms));
    assert_eq!((&topic.name.0, topic.topic_id), (&single.topic, single.topic_id));
    assert_eq!((partition.index, partition.records.as_ref()), (single.partition, Some(&single.records)));
}

/// The same for heartbeats without news.
fn check_bare_heartbeat(frame: &RequestFrame) {
    let version = frame.header.version;
    let Some(bare) = BareHeartbeat::read(&frame.body, version) else { return };
    let expected = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(bare.group).into())
        .with_member_id(text(bare.member))
        .with_member_epoch(bare.epoch)
        .with_instance_id(bare.instance.map(text));
    assert_eq!(decode::<ConsumerGroupHeartbeatRequest>(frame.body.clone(), version).ok(), Some(expected));
}

fuzz_target!(|bytes: &[u8]| {
    let _ = otlp::with_attributes(bytes, &[("client_id", "a")], 1 << 20);
    let _ = StreamRequest::decode(bytes);
    let _ = StreamFrame::decode(Bytes::copy_from_slice(bytes));
    let Ok(frame) = RequestFrame::read(Bytes::copy_from_slice(bytes), Instant::now()) else { return };
    check_single_produce(&frame);
    check_bare_heartbeat(&frame);
    macro_rules! check_as_each {
        ($($request:ident),* $(,)?) => { $(check_if_named::<$request>(&frame);)* };
    }
    every_request!(check_as_each);
});
