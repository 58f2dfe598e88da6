//! The messages by which a node logs in at another one, and a client at any broker.

use super::codec::decode_response;
use super::header::COMMAND_CLIENT_ID;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};
use std::time::Duration;

/// First version after which tokens have a header.
const HANDSHAKE_VERSION: i16 = 1;
/// First version with the lifetime of the login. All releases of Drave have it, and Kafka since 2.2.
pub(crate) const AUTHENTICATE_VERSION: i16 = 1;
/// Every broker has this version of ApiVersions. Before the login, it answers only one such request.
const VERSIONS_VERSION: i16 = 0;

/// The answer to a token.
#[derive(Debug, Default)]
pub(crate) struct LoginAnswer {
    pub token: Bytes,
    /// `None` if the login does not end.
    pub lifetime: Option<Duration>,
}

/// It has the client id, by which a node without free connections tells a command from other clients.
pub fn versions() -> Bytes {
    frame(VERSIONS_VERSION, Some(COMMAND_CLIENT_ID), &ApiVersionsRequest::default())
}

pub fn handshake(mechanism: &str) -> Bytes {
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_string(mechanism.to_owned()));
    frame(HANDSHAKE_VERSION, None, &request)
}

pub fn authenticate(token: Vec<u8>, version: i16) -> Bytes {
    frame(version, None, &SaslAuthenticateRequest::default().with_auth_bytes(token.into()))
}

/// Returns the version of SaslAuthenticate to use. The error is a message.
pub(crate) fn read_versions(response: Bytes) -> Result<i16, String> {
    let answer: ApiVersionsResponse = read(response, VERSIONS_VERSION)?;
    let negotiate = |key: ApiKey, oldest: i16, newest: i16| {
        let offered = answer.api_keys.iter().find(|api| api.api_key == key as i16);
        let common = offered.map(|api| api.min_version.max(oldest)..=api.max_version.min(newest));
        common.and_then(Iterator::max).ok_or_else(|| {
            format!(
                "the broker offers no supported version of {key:?}; a SASL login needs Kafka 1.0 or later"
            )
        })
    };
    negotiate(ApiKey::SaslHandshake, HANDSHAKE_VERSION, HANDSHAKE_VERSION)?;
    negotiate(ApiKey::SaslAuthenticate, 0, AUTHENTICATE_VERSION)
}

/// The error is a message.
pub(crate) fn read_handshake(response: Bytes) -> Result<(), String> {
    let answer: SaslHandshakeResponse = read(response, HANDSHAKE_VERSION)?;
    match answer.error_code {
        0 => Ok(()),
        code => {
            let enabled: Vec<&str> = answer.mechanisms.iter().map(|mechanism| mechanism.as_str()).collect();
            Err(format!(
                "the node rejected the SASL mechanism (error {code}); enabled mechanisms: {}",
                enabled.join(", ")
            ))
        }
    }
}

/// The error is a message.
pub(crate) fn read_authenticate(response: Bytes, version: i16) -> Result<LoginAnswer, String> {
    let answer: SaslAuthenticateResponse = read(response, version)?;
    if answer.error_code != 0 {
        return Err(answer
            .error_message
            .map_or_else(|| "authentication failed".to_owned(), |text| text.to_string()));
    }
    let lifetime = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
    Ok(LoginAnswer { token: answer.auth_bytes, lifetime: lifetime.map(Duration::from_millis) })
}

/// A whole frame with its length and correlation id 0.
fn frame<R: Request>(version: i16, client_id: Option<&str>, request: &R) -> Bytes {
    debug_assert!(ApiKey::try_from(R::KEY).is_ok_and(|key| key.request_header_version(version) == 1));
    let mut frame = BytesMut::new();
    frame.put_i32(0);
    frame.put_i16(R::KEY);
    frame.put_i16(version);
    frame.put_i32(0);
    frame.put_i16(client_id.map_or(-1, |id| id.len() as i16));
    frame.put_slice(client_id.unwrap_or_default().as_bytes());
    // The requests have only texts and bytes, for which encoding does not fail.
    let _ = request.encode(&mut frame, version);
    let len = frame.len() as i32 - 4;
    frame[..4].copy_from_slice(&len.to_be_bytes());
    frame.freeze()
}

fn read<R: Decodable + HeaderVersion>(mut response: Bytes, version: i16) -> Result<R, String> {
    let malformed = |_| "the node sent a malformed authentication response".to_owned();
    response.try_get_i32().map_err(|error| malformed(error.into()))?;
    decode_response(response, version).map_err(malformed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::api_versions_response::ApiVersion;
    use kafka_protocol::protocol::Encodable;

    fn response(body: &impl Encodable, version: i16) -> Bytes {
        let mut bytes = vec![0; 4];
        body.encode(&mut bytes, version).unwrap();
        bytes.into()
    }

    fn negotiated(handshake: (i16, i16), authenticate: Option<(i16, i16)>) -> Result<i16, String> {
        let api = |key: ApiKey, (min, max)| {
            ApiVersion::default().with_api_key(key as i16).with_min_version(min).with_max_version(max)
        };
        let mut apis = vec![api(ApiKey::SaslHandshake, handshake)];
        apis.extend(authenticate.map(|range| api(ApiKey::SaslAuthenticate, range)));
        read_versions(response(&ApiVersionsResponse::default().with_api_keys(apis), 0))
    }

    #[test]
    fn a_login_uses_the_newest_common_version() {
        assert_eq!(negotiated((0, 1), Some((0, 0))), Ok(0));
        assert_eq!(negotiated((0, 1), Some((0, 2))), Ok(1));
        assert!(negotiated((0, 0), None).unwrap_err().contains("SaslHandshake"));
        assert!(negotiated((0, 1), Some((2, 3))).unwrap_err().contains("SaslAuthenticate"));
    }

    #[test]
    fn a_login_of_version_0_does_not_end() {
        let answer = SaslAuthenticateResponse::default().with_auth_bytes(Bytes::from_static(b"\xff\0"));
        let answer = read_authenticate(response(&answer, 0), 0).unwrap();
        assert_eq!((&answer.token[..], answer.lifetime), (&b"\xff\0"[..], None));
    }

    #[test]
    fn a_list_that_is_longer_than_its_response_is_refused() {
        let response = Bytes::from([&[0; 6][..], &i32::MAX.to_be_bytes()].concat());
        assert!(read_versions(response.clone()).is_err() && read_handshake(response).is_err());
    }
}
