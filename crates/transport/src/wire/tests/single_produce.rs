//! Compares the codec for single batches with the generated one of `kafka_protocol`.

use bytes::{Bytes, BytesMut};
use common::types::Uuid;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TopicName, TransactionalId};
use kafka_protocol::protocol::{Encodable, StrBytes};

use crate::wire::encode_response;
use crate::wire::single_produce::{AppendedOffsets, SingleProduce};

const ID: Uuid = Uuid::from_u128(7 << 100);
const OLDEST: i16 = 5;
const TOPIC_ID_SINCE: i16 = 13;
const NEWEST: i16 = 13;

fn topic(version: i16, name: &str, partitions: &[i32], records: Option<&[u8]>) -> TopicProduceData {
    let data = |index: &i32| {
        PartitionProduceData::default().with_index(*index).with_records(records.map(Bytes::copy_from_slice))
    };
    let topic = TopicProduceData::default().with_partition_data(partitions.iter().map(data).collect());
    if version >= TOPIC_ID_SINCE {
        topic.with_topic_id(ID)
    } else {
        topic.with_name(TopicName(StrBytes::from_string(name.into())))
    }
}

fn encoded(version: i16, topics: Vec<TopicProduceData>) -> (ProduceRequest, Bytes) {
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(900).with_topic_data(topics);
    let body = body_of(version, &request);
    (request, body)
}

fn body_of(version: i16, request: &ProduceRequest) -> Bytes {
    let mut body = BytesMut::new();
    request.encode(&mut body, version).unwrap();
    body.freeze()
}

#[test]
fn a_request_and_its_response_equal_the_generated_ones() {
    // Their lengths take one byte or more.
    for (name, records) in [("a", vec![7; 3]), (&*"b".repeat(200), vec![8; 70_000])] {
        for version in OLDEST..=NEWEST {
            let (_, body) = encoded(version, vec![topic(version, name, &[3], Some(&records))]);
            let read = SingleProduce::read(&body, version).unwrap();
            assert_eq!((read.acks, read.timeout_ms, read.partition), (-1, 900, 3));
            assert_eq!(read.records, records);
            let appended = AppendedOffsets { base_offset: 1 << 40, log_append_time: -1, log_start: 5 };
            let partition = PartitionProduceResponse::default()
                .with_index(3)
                .with_base_offset(1 << 40)
                .with_log_append_time_ms(-1)
                .with_log_start_offset(5);
            let topic = TopicProduceResponse::default()
                .with_name(TopicName(read.topic.clone()))
                .with_topic_id(read.topic_id)
                .with_partition_responses(vec![partition]);
            let (expected_name, expected_id) =
                if version >= TOPIC_ID_SINCE { ("", ID) } else { (name, Uuid::nil()) };
            assert_eq!((&*read.topic, read.topic_id), (expected_name, expected_id));
            let expected =
                encode_response(9, version, &ProduceResponse::default().with_responses(vec![topic]));
            assert_eq!(read.response(9, version, appended).0, expected.unwrap().0, "version {version}");
        }
    }
}

#[test]
fn requests_of_another_form_are_left_to_the_general_codec() {
    for version in OLDEST..=NEWEST {
        let of = |partitions: &[i32]| topic(version, "a", partitions, Some(b"records"));
        let (single, body) = encoded(version, vec![of(&[3])]);
        assert!(SingleProduce::read(&body, version).is_some());
        assert!((0..body.len()).all(|len| SingleProduce::read(&body.slice(..len), version).is_none()));
        assert_eq!(SingleProduce::read(&[&body[..], &[0]].concat().into(), version), None);
        let others = [
            encoded(version, vec![]),
            encoded(version, vec![of(&[])]),
            encoded(version, vec![of(&[3, 4])]),
            encoded(version, vec![of(&[3]), of(&[4])]),
            encoded(version, vec![topic(version, "a", &[3], None)]),
        ];
        for (request, body) in others {
            assert_eq!(SingleProduce::read(&body, version), None, "version {version}: {request:?}");
        }
        let id = TransactionalId(StrBytes::from_static_str("shop"));
        let transactional = body_of(version, &single.with_transactional_id(Some(id)));
        assert_eq!(SingleProduce::read(&transactional, version), None);
        assert_eq!(SingleProduce::read(&body, OLDEST - 1), None);
        assert_eq!(SingleProduce::read(&body, NEWEST + 1), None);
    }
}
