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

/// Topics of three bytes each exceed the number limit; the same number of topics with long names does not.
#[test]
fn large_requests_are_limited_in_numbers_but_not_in_text() {
    const TOPICS: usize = 1_000_000;
    let body = |topic: &[u8]| {
        let before_topics = [0xff, 0xff, 0xff, 0xff, 0, 0xc1, 0x84, 0x3d];
        Bytes::from([&before_topics[..], &topic.repeat(TOPICS), &[0]].concat())
    };
    let refused = decode::<ListOffsetsRequest>(body(&[1, 1, 0]), 6).unwrap_err();
    assert!(refused.reason.contains("numeric"), "{refused}");
    let named = [&[41][..], &[b'n'; 40], &[1, 0]].concat();
    assert_eq!(decode::<ListOffsetsRequest>(body(&named), 6).unwrap().topics.len(), TOPICS);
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
