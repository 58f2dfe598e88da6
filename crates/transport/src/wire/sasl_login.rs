//! The messages by which a node logs in at another one.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};
use std::time::Duration;

/// First version after which tokens have a header.
const HANDSHAKE_VERSION: i16 = 1;
/// First version with the lifetime of the login.
const AUTHENTICATE_VERSION: i16 = 1;

/// The answer to a token.
#[derive(Debug, Default)]
pub struct LoginAnswer {
    pub token: Bytes,
    /// `None` if the login does not end.
    pub lifetime: Option<Duration>,
}

pub fn handshake(mechanism: &str) -> Bytes {
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_string(mechanism.to_owned()));
    frame(HANDSHAKE_VERSION, &request)
}

pub fn authenticate(token: Vec<u8>) -> Bytes {
    frame(AUTHENTICATE_VERSION, &SaslAuthenticateRequest::default().with_auth_bytes(token.into()))
}

/// The error is a message.
pub fn read_handshake(response: Bytes) -> Result<(), String> {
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
pub fn read_authenticate(response: Bytes) -> Result<LoginAnswer, String> {
    let answer: SaslAuthenticateResponse = read(response, AUTHENTICATE_VERSION)?;
    if answer.error_code != 0 {
        return Err(answer
            .error_message
            .map_or_else(|| "authentication failed".to_owned(), |text| text.to_string()));
    }
    let lifetime = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
    Ok(LoginAnswer { token: answer.auth_bytes, lifetime: lifetime.map(Duration::from_millis) })
}

/// A whole frame with its length, correlation id 0 and no client id.
fn frame<R: Request>(version: i16, request: &R) -> Bytes {
    debug_assert!(ApiKey::try_from(R::KEY).is_ok_and(|key| key.request_header_version(version) == 1));
    let mut frame = BytesMut::new();
    frame.put_i32(0);
    frame.put_i16(R::KEY);
    frame.put_i16(version);
    frame.put_i32(0);
    frame.put_i16(-1);
    // Both requests have only texts and bytes, for which encoding does not fail.
    let _ = request.encode(&mut frame, version);
    let len = frame.len() as i32 - 4;
    frame[..4].copy_from_slice(&len.to_be_bytes());
    frame.freeze()
}

fn read<R: Decodable + HeaderVersion>(mut response: Bytes, version: i16) -> Result<R, String> {
    let malformed = |_| "the node sent a malformed authentication response".to_owned();
    response.try_get_i32().map_err(|error| malformed(error.into()))?;
    R::decode(&mut response, version).map_err(malformed)
}
