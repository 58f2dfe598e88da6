//! Produce requests for one partition that arrive in one packet. Their batches are written together, and each request
//! gets the response that it would get alone.

use crate::support::broker::Broker;
use crate::support::wire::{Wire, batch, bytes_of, producing, text, timestamp};
use bytes::{Bytes, BytesMut};
use common::types::ErrorCode;
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use std::io::Write;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;

const TOPIC: &str = "grouped";

/// A batch of producer 7 with `count` records from `base_sequence` on.
fn numbered(base_sequence: i32, count: usize) -> BatchBuilder {
    let fields = ProducerFields { id: 7, epoch: 0, base_sequence };
    let mut batch = BatchBuilder::new(Compression::NONE).producer(fields);
    for _ in 0..count {
        batch.push(timestamp(), None, Some(b"value"), &[]);
    }
    batch
}

fn bytes(batch: BatchBuilder) -> Bytes {
    bytes_of(&batch.finish().unwrap())
}

fn corrupt() -> Bytes {
    let mut bytes = batch().to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    bytes.into()
}

/// Sends a request for each element of `batches` in one packet. Their correlation ids are their positions.
fn send_together(wire: &mut Wire, version: i16, acks: i16, batches: &[Bytes]) {
    let mut packet = vec![];
    for (id, records) in batches.iter().enumerate() {
        let header = RequestHeader::default()
            .with_request_api_key(ApiKey::Produce as i16)
            .with_request_api_version(version)
            .with_correlation_id(id as i32)
            .with_client_id(Some(text("test")));
        let mut frame = BytesMut::new();
        header.encode(&mut frame, ProduceRequest::header_version(version)).unwrap();
        producing(TOPIC, 0, records.clone()).with_acks(acks).encode(&mut frame, version).unwrap();
        packet.extend((frame.len() as u32).to_be_bytes());
        packet.extend(frame);
    }
    wire.socket.write_all(&packet).unwrap();
}

/// The error code and base offset in the response to the request with correlation id `id`.
fn receive(wire: &mut Wire, version: i16, id: i32) -> (i16, i64) {
    let mut frame = wire.receive().unwrap();
    let header = ResponseHeader::decode(&mut frame, ProduceResponse::header_version(version)).unwrap();
    assert_eq!(header.correlation_id, id);
    let response = ProduceResponse::decode(&mut frame, version).unwrap();
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

#[test]
fn each_request_gets_its_own_response() {
    let refused = |code: ErrorCode| (code.code(), -1);
    let cases = [
        (bytes(numbered(0, 1)), (0, 0)),
        (bytes(numbered(1, 2)), (0, 1)),
        (bytes(numbered(0, 1)), (0, 0)),
        (bytes(numbered(9, 1)), refused(ErrorCode::OutOfOrderSequenceNumber)),
        (corrupt(), refused(ErrorCode::CorruptMessage)),
        (batch(), (0, 3)),
        (bytes(numbered(3, 1).transactional()), refused(ErrorCode::TransactionalIdAuthorizationFailed)),
        (bytes(numbered(3, 1)), (0, 4)),
        (bytes(numbered(1, 2)), (0, 1)),
    ];
    let (batches, expected): (Vec<Bytes>, Vec<(i16, i64)>) = cases.into_iter().unzip();
    for (version, acks) in [(3, 1), (8, -1), (9, 1), (12, -1)] {
        let broker = Broker::start(&[]);
        let mut wire = Wire::connect(&broker.address());
        wire.create_topic(TOPIC, 1);
        send_together(&mut wire, version, acks, &batches);
        let found: Vec<_> = (0..batches.len()).map(|id| receive(&mut wire, version, id as i32)).collect();
        assert_eq!(found, expected, "version {version}, acks {acks}");
        assert_eq!(wire.produce(TOPIC, 0, batch()).unwrap(), 5);
    }
}

#[test]
fn without_acks_an_error_closes_the_connection() {
    let broker = Broker::start(&[]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic(TOPIC, 1);
    send_together(&mut wire, 9, 0, &[batch(), batch(), batch()]);
    assert_eq!(wire.produce(TOPIC, 0, batch()).unwrap(), 3);
    send_together(&mut wire, 9, 0, &[batch(), corrupt()]);
    assert!(wire.receive().is_err());
    assert_eq!(Wire::connect(&broker.address()).produce(TOPIC, 0, batch()).unwrap(), 5);
}
