//! Request headers. They are parsed by hand because the reader of `kafka_protocol` does not check that they are
//! complete.

use std::ops::Range;

use bytes::{Buf, Bytes};
use kafka_protocol::protocol::StrBytes;
use storage::varint::{self, VarintError};
use thiserror::Error;

use super::text::replace_malformed;
use crate::messages::apis::request_header_version;

/// API keys of private requests between the nodes of a cluster. They are not advertised, and their headers are flexible
/// (v2).
pub const PEER_KEYS: Range<i16> = 20_000..20_100;

/// The private API of the share coordinator.
pub const SHARE_STATE: i16 = PEER_KEYS.start + 7;

/// The private API of replication streams.
pub const REPLICA_STREAM: i16 = PEER_KEYS.start + 8;

/// The private API by which a broker acts for a user of its console.
pub const ACT_FOR_USER: i16 = PEER_KEYS.start + 9;

/// The private API by which leaders apply the priorities of a share group together.
pub const SHARE_TURNS: i16 = PEER_KEYS.start + 11;

/// The private API by which a damaged replica reads from another one.
pub const REPAIR_READ: i16 = PEER_KEYS.start + 12;

/// The private API by which a follower reports that it is still receiving a response.
pub const FETCH_PROGRESS: i16 = PEER_KEYS.start + 13;

/// Private APIs that brokers use among themselves.
pub const BROKER_KEYS: [i16; 6] =
    [SHARE_STATE, REPLICA_STREAM, ACT_FOR_USER, SHARE_TURNS, REPAIR_READ, FETCH_PROGRESS];

/// The client id of the `drave` commands.
pub const COMMAND_CLIENT_ID: &str = "drave";

/// Whether the API belongs to the metadata quorum, as all private ones do that brokers do not use among themselves. The
/// memory that is reserved for nodes is for its requests.
pub fn is_quorum_api(api_key: i16) -> bool {
    PEER_KEYS.contains(&api_key) && !BROKER_KEYS.contains(&api_key)
}

/// A request header of version 1 or 2. Tagged fields are skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    pub api_key: i16,
    pub version: i16,
    pub correlation_id: i32,
    /// A slice of the frame. Copy it to keep it, or the whole frame stays in memory.
    pub client_id: Option<StrBytes>,
}

/// A malformed header. The connection closes, because no response is possible.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum HeaderError {
    #[error("incomplete request header")]
    Short,
    #[error("unknown API key {0}")]
    UnknownKey(i16),
    #[error("negative API version {0}")]
    NegativeVersion(i16),
    #[error("negative client id length")]
    BadClientId,
    #[error(transparent)]
    Varint(#[from] VarintError),
}

impl RequestHeader {
    /// Removes the header from the front of a frame without its length.
    pub fn read(frame: &mut Bytes) -> Result<RequestHeader, HeaderError> {
        let mut rest = &frame[..];
        let api_key = rest.try_get_i16().map_err(|_| HeaderError::Short)?;
        let version = rest.try_get_i16().map_err(|_| HeaderError::Short)?;
        let flexible = header_version(api_key, version)? >= 2;
        let correlation_id = rest.try_get_i32().map_err(|_| HeaderError::Short)?;
        let client_id = read_client_id(&mut rest)?.map(|id| text_of(frame, id));
        if flexible {
            skip_tagged_fields(&mut rest)?;
        }
        let len = frame.len() - rest.len();
        frame.advance(len);
        Ok(RequestHeader { api_key, version, correlation_id, client_id })
    }
}

pub(super) fn header_version(api_key: i16, version: i16) -> Result<i16, HeaderError> {
    if version < 0 {
        return Err(HeaderError::NegativeVersion(version));
    }
    if PEER_KEYS.contains(&api_key) {
        return Ok(2);
    }
    request_header_version(api_key, version).ok_or(HeaderError::UnknownKey(api_key))
}

pub(super) fn read_client_id<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, HeaderError> {
    match rest.try_get_i16().map_err(|_| HeaderError::Short)? {
        -1 => Ok(None),
        len if len < 0 => Err(HeaderError::BadClientId),
        len => take(rest, len as usize).map(Some),
    }
}

/// A slice of the frame, or a copy if it contains malformed UTF-8.
fn text_of(frame: &Bytes, bytes: &[u8]) -> StrBytes {
    StrBytes::from_utf8(frame.slice_ref(bytes))
        .unwrap_or_else(|_| StrBytes::from_string(replace_malformed(bytes)))
}

pub(super) fn skip_tagged_fields(rest: &mut &[u8]) -> Result<(), HeaderError> {
    find_tagged_field(rest, u32::MAX).map(drop)
}

/// Reads all tagged fields, and returns the value of the one with the `wanted` tag.
pub(super) fn find_tagged_field<'a>(
    rest: &mut &'a [u8],
    wanted: u32,
) -> Result<Option<&'a [u8]>, HeaderError> {
    let mut found = None;
    for _ in 0..read_varint(rest)? {
        let tag = read_varint(rest)?;
        let len = read_varint(rest)?;
        let value = take(rest, len as usize)?;
        found = found.or((tag == wanted).then_some(value));
    }
    Ok(found)
}

#[inline]
pub(super) fn read_varint(rest: &mut &[u8]) -> Result<u32, HeaderError> {
    Ok(varint::unsigned(u32::BITS, || rest.split_off_first().copied().ok_or(HeaderError::Short))? as u32)
}

/// A compact string or compact bytes; `None` for null.
pub(super) fn take_compact<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, HeaderError> {
    read_varint(rest)?.checked_sub(1).map(|len| take(rest, len as usize)).transpose()
}

pub(super) fn take<'a>(rest: &mut &'a [u8], len: usize) -> Result<&'a [u8], HeaderError> {
    rest.split_off(..len).ok_or(HeaderError::Short)
}
