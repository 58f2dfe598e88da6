//! Strings that are not valid UTF-8.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Encodable, Request, StrBytes};

use super::random::{RandomBuf, random_message};
use crate::every_request;
use crate::messages::*;
use crate::wire::codec::decode;
use crate::wire::text::{each_bytes_field, has_bytes, replace_malformed};

#[test]
fn malformed_sequences_are_replaced_as_java_does() {
    let cases: [(&[u8], &str); 10] = [
        (b"caf\xc3\xa9", "café"),
        (b"caf\xe9", "caf\u{fffd}"),
        (b"\xe9t\xe9", "\u{fffd}t\u{fffd}"),
        (b"\xff\xfe", "\u{fffd}\u{fffd}"),
        // An incomplete character.
        (b"\xf0\x9f\x98x", "\u{fffd}x"),
        // An overlong slash.
        (b"\xc0\xaf", "\u{fffd}\u{fffd}"),
        // A surrogate, a pair of surrogates, and an incomplete one.
        (b"\xed\xa0\x80\x80", "\u{fffd}\u{fffd}"),
        (b"\xed\xa0\xbd\xed\xb8\x80", "\u{fffd}\u{fffd}"),
        (b"\xed\xa0x\x80", "\u{fffd}x\u{fffd}"),
        (b"", ""),
    ];
    for (bytes, text) in cases {
        assert_eq!(replace_malformed(bytes), text, "{bytes:x?}");
    }
}

/// A valid request in which each `a` is replaced by 0xff, which UTF-8 does not have. Nearly all letters are in strings.
fn malformed<R: Request>(random: &mut RandomBuf, version: i16) -> Bytes {
    let mut body = BytesMut::new();
    random_message::<R>(random, version).encode(&mut body, version).unwrap();
    body.iter().map(|byte| if *byte == b'a' { 0xff } else { *byte }).collect()
}

fn accepts_malformed_strings<R: Request + Debug + 'static>() {
    for version in R::VERSIONS.min..=R::VERSIONS.max {
        let mut random = RandomBuf::new(version as u64 + 3);
        for _ in 0..5 {
            let request = decode::<R>(malformed::<R>(&mut random, version), version);
            request.unwrap_or_else(|error| panic!("{error}"));
        }
    }
}

/// The number of fields of type `bytes` in the `Debug` output, without tags, which have numbers as names.
fn debug_bytes_fields(request: &impl Debug) -> usize {
    let shown = format!("{request:?}").replace("Some(b\"", "b\"");
    let names = shown.split(": b\"").map(|before| before.chars().last());
    names.filter(|last| last.is_some_and(|c| c.is_ascii_lowercase())).count()
        - usize::from(shown.ends_with(|c: char| c.is_ascii_lowercase()))
}

fn knows_the_fields_of_type_bytes<R: Request + Debug + 'static>() {
    for version in R::VERSIONS.min..=R::VERSIONS.max {
        let mut random = RandomBuf::new(version as u64 + 5);
        for _ in 0..5 {
            let mut request: R = random_message(&mut random, version);
            let mut known = 0;
            each_bytes_field(&mut request, |_| known += 1);
            assert_eq!(known, debug_bytes_fields(&request), "version {version}: {request:?}");
            assert!(known == 0 || has_bytes(R::KEY));
        }
    }
}

macro_rules! check {
    ($($request:ident),* $(,)?) => {
        $(
            accepts_malformed_strings::<$request>();
            knows_the_fields_of_type_bytes::<$request>();
        )*
    };
}

#[test]
fn all_requests_accept_malformed_strings() {
    every_request!(check);
}

#[test]
fn fields_of_type_bytes_stay_unchanged() {
    use join_group_request::JoinGroupRequestProtocol;
    for version in [5, 9] {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str("~range"))
            .with_metadata(Bytes::from_static(b"~\xfe\0\xe9"));
        let request = JoinGroupRequest::default()
            .with_member_id(StrBytes::from_static_str("~member"))
            .with_protocols(vec![protocol.clone(), protocol]);
        let mut body = BytesMut::new();
        request.encode(&mut body, version).unwrap();
        let body = body.iter().map(|byte| if *byte == b'~' { 0xff } else { *byte }).collect();
        let request: JoinGroupRequest = decode(body, version).unwrap();
        assert_eq!(request.member_id.as_str(), "\u{fffd}member");
        for protocol in &request.protocols {
            assert_eq!(protocol.name.as_str(), "\u{fffd}range");
            assert_eq!(protocol.metadata[..], *b"\xff\xfe\0\xe9");
        }
    }
}
