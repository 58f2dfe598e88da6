//! Tests of request headers.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestHeader as CrateHeader};
use kafka_protocol::protocol::{Encodable, StrBytes};
use proptest::prelude::*;
use tokio::time::Instant;

use crate::wire::RequestFrame;
use crate::wire::header::{HeaderError, PEER_KEYS};

fn encoded(header: &CrateHeader, header_version: i16, body: &[u8]) -> Bytes {
    let mut buf = BytesMut::new();
    header.encode(&mut buf, header_version).unwrap();
    buf.extend_from_slice(body);
    buf.freeze()
}

#[test]
fn headers_are_decoded_beyond_the_newest_version_too() {
    for key in ApiKey::iter() {
        for version in 0..=key.valid_versions().max + 1 {
            let header = CrateHeader::default()
                .with_request_api_key(key as i16)
                .with_request_api_version(version)
                .with_correlation_id(-5)
                .with_client_id(Some(StrBytes::from_static_str("a client")));
            let header_version = key.request_header_version(version);
            let header = match header_version {
                2 => header.with_unknown_tagged_field(300, Bytes::from(vec![1; 200])),
                _ => header,
            };
            let frame =
                RequestFrame::read(encoded(&header, header_version, b"body"), Instant::now()).unwrap();
            assert_eq!((frame.header.api_key, frame.header.version), (key as i16, version));
            assert_eq!(frame.header.correlation_id, -5);
            assert_eq!(frame.header.client_id.as_deref(), Some("a client"));
            assert_eq!(&frame.body[..], b"body", "{key:?} {version}");
        }
    }
}

#[test]
fn malformed_headers_are_refused() {
    use HeaderError::*;
    let cases: [(&[u8], HeaderError); 6] = [
        (&[], Short),
        (&[0], Short),
        (&[0, 18, 0, 0, 0, 0, 0], Short),
        (&[3, 231, 0, 0, 0, 0, 0, 0, 255, 255], UnknownKey(999)),
        (&[0, 18, 255, 255, 0, 0, 0, 0, 255, 255], NegativeVersion(-1)),
        (&[0, 18, 0, 0, 0, 0, 0, 0, 255, 254], BadClientId),
    ];
    for (bytes, error) in cases {
        assert_eq!(
            RequestFrame::read(Bytes::copy_from_slice(bytes), Instant::now()).unwrap_err(),
            error,
            "{bytes:?}"
        );
    }
}

#[test]
fn malformed_utf8_in_a_client_id_is_replaced() {
    let frame =
        RequestFrame::read(Bytes::from_static(b"\0\x03\0\0\0\0\0\0\0\x04caf\xe9body"), Instant::now())
            .unwrap();
    assert_eq!(frame.header.client_id.as_deref(), Some("caf\u{fffd}"));
    assert_eq!(frame.body[..], *b"body");
}

#[test]
fn private_apis_have_flexible_headers() {
    let header = CrateHeader::default().with_request_api_key(PEER_KEYS.start).with_client_id(None);
    let frame = RequestFrame::read(encoded(&header, 2, b"raft"), Instant::now()).unwrap();
    assert_eq!((frame.header.client_id, &frame.body[..]), (None, &b"raft"[..]));
}

proptest! {
    #[test]
    fn random_bytes_do_not_panic(mut bytes in prop::collection::vec(any::<u8>(), 0..64), key in 0_i16..100) {
        let _ = RequestFrame::read(Bytes::copy_from_slice(&bytes), Instant::now());
        if bytes.len() > 2 {
            bytes[..2].copy_from_slice(&key.to_be_bytes());
            let _ = RequestFrame::read(bytes.into(), Instant::now());
        }
    }
}
