//! Hostile request bodies for all APIs and versions, in a process with one gigabyte of address space. An allocation
//! from an unchecked length would abort it.

use std::process::Command;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::Request;

use super::random::{RandomBuf, random_message};
use crate::every_request;
use crate::messages::*;
use crate::wire::codec::{decode, encode_response};

/// Address space in KiB.
const ADDRESS_SPACE: usize = 1 << 20;
/// The largest body in bytes.
const LARGE_BODY: usize = 4 << 20;
const CHILD: &str = "HOSTILE_BYTES_CHILD";

/// False lengths, as `int32` and as varint, some of them valid when shifted by a byte.
const FALSE_LENGTHS: [&[u8]; 6] = [
    &[0x7f, 0xff, 0xff, 0xff],
    &[0x0f, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0xff, 0xff, 0xff, 0x7f],
    &[0x80, 0x80, 0x80, 0x80, 0x08],
    &[0x00, 0x80, 0x00, 0x00],
];

#[test]
fn hostile_bytes_cost_little_memory() {
    if std::env::var_os(CHILD).is_some() {
        return attack_everything();
    }
    let executable = std::env::current_exe().unwrap();
    let status = Command::new("sh")
        .args(["-c", &format!("ulimit -v {ADDRESS_SPACE}; exec \"$0\" \"$@\"")])
        .arg(executable)
        .args(["--exact", "wire::tests::hostile::hostile_bytes_cost_little_memory", "--test-threads=1"])
        .env(CHILD, "1")
        .env("RUST_BACKTRACE", "0")
        .status()
        .unwrap();
    assert!(status.success(), "{status}");
}

fn attack_everything() {
    macro_rules! all {
        ($($request:ident),* $(,)?) => { $(attack::<$request>();)* };
    }
    every_request!(all);
}

fn attack<R: Request + 'static>() {
    for version in R::VERSIONS.min..=R::VERSIONS.max {
        for length in FALSE_LENGTHS {
            repeated::<R>(length, 64, version);
        }
        repeated::<R>(FALSE_LENGTHS[version as usize % FALSE_LENGTHS.len()], LARGE_BODY, version);
        let mut random = RandomBuf::new(version as u64 + 7);
        for _ in 0..2 {
            spliced::<R>(&mut random, version);
        }
        for _ in 0..20 {
            let len = random.below(200);
            let noise: Bytes = (0..len).map(|_| random.next() as u8).collect();
            let _ = decode::<R>(noise, version);
        }
    }
}

/// A body of one repeated false length.
fn repeated<R: Request + 'static>(length: &[u8], len: usize, version: i16) {
    let _ = decode::<R>(length.repeat(len.div_ceil(length.len())).into(), version);
}

/// A valid message with a false length inserted at each position in turn.
fn spliced<R: Request + 'static>(random: &mut RandomBuf, version: i16) {
    let message: R = random_message(random, version);
    let mut valid = BytesMut::new();
    message.encode(&mut valid, version).unwrap();
    for at in 0..valid.len().min(100) {
        for length in
            [FALSE_LENGTHS[at % FALSE_LENGTHS.len()], FALSE_LENGTHS[random.below(FALSE_LENGTHS.len())]]
        {
            let mut body = BytesMut::from(&valid[..at]);
            body.extend_from_slice(length);
            body.extend_from_slice(&valid[at..]);
            let _ = decode::<R>(body.freeze(), version);
        }
    }
}

#[test]
fn a_request_with_too_many_entries_is_refused_with_its_limit() {
    let limit_of_names = |count, version| {
        let request = DescribeGroupsRequest::default().with_groups(vec![GroupId("g".into()); count]);
        decode::<DescribeGroupsRequest>(encoded(&request, version), version).err().map(|error| error.limit)
    };
    for version in [0, 5] {
        assert_eq!(limit_of_names(500_000, version), None);
        assert!(limit_of_names(500_001, version).flatten().unwrap().contains("500,000 entries"));
    }
    let topic = describe_producers_request::TopicRequest::default().with_partition_indexes(vec![0; 500_000]);
    let nested = DescribeProducersRequest::default().with_topics(vec![topic; 4]);
    let refused = decode::<DescribeProducersRequest>(encoded(&nested, 0), 0).unwrap_err();
    assert!(refused.limit.unwrap().contains("2,000,000 numeric"));
    let false_length = Bytes::from_static(FALSE_LENGTHS[0]);
    assert_eq!(decode::<DescribeGroupsRequest>(false_length, 0).unwrap_err().limit, None);
}

fn encoded(request: &impl Request, version: i16) -> Bytes {
    let mut body = BytesMut::new();
    request.encode(&mut body, version).unwrap();
    body.freeze()
}

/// The members share their metadata, so that the test itself needs little memory.
#[test]
fn responses_above_the_size_limit_are_not_encoded() {
    let member =
        join_group_response::JoinGroupResponseMember::default().with_metadata(vec![0; 1 << 20].into());
    let members = |count| JoinGroupResponse::default().with_members(vec![member.clone(); count]);
    assert!(encode_response(1, 5, &members(1)).is_ok());
    assert!(encode_response(1, 5, &members(300)).is_err());
}
