//! Decodes request bodies and encodes responses.
//!
//! Guarantees for any bytes that a client may send (`wire/tests/hostile.rs` tests them with limited address space):
//! - Decoding does not panic or hang.
//! - `socket.request.max.bytes` limits the size of the body, and [`super::bounded_body`] the numbers in it. A decoded
//!   request takes at most 320 MB more than its body.
//! - An allocation has at most as many elements as the body has bytes, or 32 Ki, each of up to about 300 bytes. Memory
//!   for elements that are not decoded stays untouched. A body of 100 MiB can thus reserve 9 GB of address space, which
//!   matters only if that is limited (`ulimit -v`, strict overcommit).
//! - Records of Produce requests are slices of the frame.

use std::str::Utf8Error;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, StrBytes};
use thiserror::Error;

use super::bounded_body::{BoundedBody, Reading};
use super::response::{ResponseChunk, ResponseFrame};
use super::sink::FrameSink;
use super::text::has_bytes;
use crate::messages::schema::SchemaMessage;

/// A body that does not match the schema of its API. The connection closes, as in Kafka.
#[derive(Debug, Error)]
#[error("malformed request, API key {api_key} version {version}: {reason}")]
pub struct BadRequest {
    pub api_key: i16,
    pub version: i16,
    pub reason: String,
    /// The limit that a well-formed request has exceeded.
    pub limit: Option<&'static str>,
}

/// The largest response, in bytes. Metadata needs far less.
const MAX_RESPONSE_LEN: usize = 256 << 20;

/// A response that is too large, or has a field that its version lacks. The handler is at fault, not the client.
#[derive(Debug, Error)]
#[error("response cannot be encoded at version {version}: {reason}")]
pub struct EncodeError {
    pub version: i16,
    pub reason: String,
}

/// Decodes a request body. Ignores bytes after the message, as Kafka does.
pub fn decode<R: Request + 'static>(body: Bytes, version: i16) -> Result<R, BadRequest> {
    // The tagged fields of DescribeCluster carry the private calls, which have their own size limits.
    let has_bytes = const { has_bytes(R::KEY) || R::KEY == ApiKey::DescribeCluster as i16 };
    let mut reading = Reading::default();
    loop {
        let mut bounded = BoundedBody::new(body.clone(), has_bytes, reading);
        match R::decode(&mut bounded, version) {
            Ok(_) if bounded.replaced => reading.is_checked = true,
            Ok(mut request) => {
                bounded.finish(&mut request);
                return Ok(request);
            }
            Err(error) if error.is::<Utf8Error>() && !reading.repairs => reading.repairs = true,
            Err(error) => return Err(bad_request(R::KEY, version, &bounded, error)),
        }
    }
}

/// Decodes a response body without trusting its lengths: brokers are clients of the sources of mirrors.
pub fn decode_response<R: Decodable>(body: Bytes, version: i16) -> anyhow::Result<R> {
    let mut reading = Reading::default();
    loop {
        let mut bounded = BoundedBody::of_response(body.clone(), reading);
        let response = R::decode(&mut bounded, version)?;
        if !bounded.replaced {
            return Ok(response);
        }
        reading.is_checked = true;
    }
}

fn bad_request(api_key: i16, version: i16, body: &BoundedBody, error: anyhow::Error) -> BadRequest {
    let limit = body.exceeded_limit();
    let reason = limit.map_or_else(|| error.to_string(), str::to_owned);
    BadRequest { api_key, version, reason, limit }
}

/// Encodes a whole response frame in one buffer of the exact size.
pub fn encode_response<R>(
    correlation_id: i32,
    version: i16,
    response: &R,
) -> Result<ResponseFrame, EncodeError>
where
    R: Message + Encodable + HeaderVersion,
{
    let size = response.compute_size(version);
    let flexible = R::header_version(version) >= 1;
    encode_frame(correlation_id, version, flexible, size, &|buf| response.encode(buf, version))
}

/// The part of [`encode_response`] that is compiled once for all APIs.
fn encode_frame(
    correlation_id: i32,
    version: i16,
    flexible: bool,
    size: anyhow::Result<usize>,
    encode_body: &dyn Fn(&mut BytesMut) -> anyhow::Result<()>,
) -> Result<ResponseFrame, EncodeError> {
    let failed = |e: &dyn std::fmt::Display| EncodeError { version, reason: e.to_string() };
    let body = size.map_err(|e| failed(&e))?;
    let len = response_header_len(flexible) + body;
    if len > MAX_RESPONSE_LEN {
        return Err(failed(&format_args!("{len} bytes exceed the limit of {MAX_RESPONSE_LEN}")));
    }
    let mut buf = BytesMut::with_capacity(4 + len);
    put_response_header(&mut buf, len, correlation_id, flexible);
    encode_body(&mut buf).map_err(|e| failed(&e))?;
    Ok(ResponseFrame(vec![ResponseChunk::Bytes(buf.freeze())]))
}

/// Encodes a whole response frame, in which records stay where they are: in their segment files, or in shared memory.
pub fn encode_around_records<R: SchemaMessage>(
    correlation_id: i32,
    version: i16,
    response: &R,
) -> Result<ResponseFrame, EncodeError> {
    let mut frame = FrameSink::new(correlation_id, R::header_version(version) >= 1);
    R::version(version)
        .and_then(|number| response.write(&mut frame, number))
        .map_err(|e| EncodeError { version, reason: e.to_string() })?;
    Ok(frame.finish())
}

/// The length of a response header: the correlation id, and an empty tag section if it is flexible.
pub(super) fn response_header_len(flexible: bool) -> usize {
    4 + usize::from(flexible)
}

/// Writes the length of the frame, which does not count itself, and the response header.
pub(super) fn put_response_header(buf: &mut BytesMut, len: usize, correlation_id: i32, flexible: bool) {
    buf.put_u32(len as u32);
    buf.put_i32(correlation_id);
    if flexible {
        buf.put_u8(0);
    }
}

/// A text as a field of a message.
pub fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}
