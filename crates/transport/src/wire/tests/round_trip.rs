//! Encodes and decodes requests and responses of all APIs in all versions.

use std::fmt::Debug;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request};

use super::random::{RandomBuf, random_message};
use crate::every_request;
use crate::messages::*;
use crate::wire::codec::{decode, encode_response};
use crate::wire::response::{ResponseChunk, ResponseFrame};

fn encoded<M: Encodable>(message: &M, version: i16) -> Bytes {
    let mut buf = BytesMut::new();
    message.encode(&mut buf, version).unwrap();
    buf.freeze()
}

fn requests<R: Request + Default + PartialEq + Debug + 'static>() {
    for version in R::VERSIONS.min..=R::VERSIONS.max {
        let mut random = RandomBuf::new(version as u64);
        let messages =
            [R::default(), random_message(&mut random, version), random_message(&mut random, version)];
        for message in &messages {
            // A default may have a field that the version lacks.
            if message.compute_size(version).is_err() {
                continue;
            }
            let decoded: R = decode(encoded(message, version), version).unwrap();
            assert_eq!(decoded, *message, "version {version}");
        }
    }
}

/// The only chunk of a frame.
pub fn only(chunks: ResponseFrame) -> Bytes {
    match <[ResponseChunk; 1]>::try_from(chunks.0).unwrap() {
        [ResponseChunk::Bytes(bytes)] => bytes,
        [ResponseChunk::File(_)] => panic!("a file in a plain response"),
    }
}

fn responses<R: Message + Encodable + Decodable + HeaderVersion + PartialEq + Debug>() {
    for version in R::VERSIONS.min..=R::VERSIONS.max {
        let mut random = RandomBuf::new(version as u64 + 99);
        for _ in 0..3 {
            let message: R = random_message(&mut random, version);
            let mut frame = only(encode_response(77, version, &message).unwrap());
            assert_eq!(frame.get_u32() as usize, frame.len());
            let header = ResponseHeader::decode(&mut frame, R::header_version(version)).unwrap();
            assert_eq!(header.correlation_id, 77);
            assert_eq!(R::decode(&mut frame, version).unwrap(), message, "version {version}");
            assert!(frame.is_empty());
        }
    }
}

macro_rules! walk {
    ($($request:ident),* $(,)?) => {
        $(
            requests::<$request>();
            responses::<<$request as Request>::Response>();
        )*
    };
}

#[test]
fn decoding_inverts_encoding() {
    every_request!(walk);
}

/// Compares the codec of this crate with that of `kafka_protocol`.
fn agree<Own: Encodable + Decodable, Library: Message + Encodable + Decodable>() {
    for version in Library::VERSIONS.min..=Library::VERSIONS.max {
        let mut random = RandomBuf::new(version as u64 + 5);
        for _ in 0..5 {
            let expected = encoded(&random_message::<Library>(&mut random, version), version);
            let message = Own::decode(&mut expected.clone(), version).unwrap();
            assert_eq!(encoded(&message, version), expected, "version {version}");
        }
    }
}

#[test]
fn messages_are_encoded_as_by_kafka_protocol() {
    use kafka_protocol::messages as library;
    macro_rules! agree {
        ($($message:ident),* $(,)?) => { $(agree::<$message, library::$message>();)* };
    }
    agree!(
        AddRaftVoterRequest,
        AddRaftVoterResponse,
        ApiVersionsRequest,
        ApiVersionsResponse,
        DeleteGroupsRequest,
        DeleteGroupsResponse,
        DescribeLogDirsRequest,
        DescribeLogDirsResponse,
        ListOffsetsRequest,
        ListOffsetsResponse,
        OffsetCommitRequest,
        OffsetCommitResponse,
        OffsetFetchRequest,
        OffsetFetchResponse,
        TxnOffsetCommitRequest,
        TxnOffsetCommitResponse,
    );
}

#[test]
fn the_list_of_requests_is_complete() {
    let mut listed = Vec::new();
    macro_rules! list {
        ($($request:ident),* $(,)?) => { listed.extend([$($request::KEY),*]) };
    }
    every_request!(list);
    let mut known: Vec<i16> = ApiKey::iter().map(|key| key as i16).collect();
    known.sort();
    assert_eq!(listed, known, "sorted by key");
}

#[test]
fn records_of_a_decoded_produce_are_slices_of_its_frame() {
    use crate::wire::tests::random;
    let records: Bytes = vec![5; 100_000].into();
    for version in ProduceRequest::VERSIONS.min..=ProduceRequest::VERSIONS.max {
        let mut request: ProduceRequest = random::random_message(&mut random::RandomBuf::new(3), version);
        let partition = produce_request::PartitionProduceData::default().with_records(Some(records.clone()));
        let topic = produce_request::TopicProduceData::default().with_partition_data(vec![partition]);
        request.topic_data = vec![topic];
        let body = encoded(&request, version);
        let decoded: ProduceRequest = decode(body.clone(), version).unwrap();
        let slice = decoded.topic_data[0].partition_data[0].records.clone().unwrap();
        assert_eq!(slice, records);
        assert!(body.as_ptr_range().contains(&slice.as_ptr()), "version {version}");
    }
}

#[test]
fn a_private_call_can_be_as_long_as_its_request() {
    let request =
        DescribeClusterRequest::default().with_unknown_tagged_field(10_000, vec![b' '; 3 << 20].into());
    assert!(decode::<DescribeClusterRequest>(encoded(&request, 0), 0).unwrap() == request);
}
