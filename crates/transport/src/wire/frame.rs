//! A received request frame.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;

use super::header::{HeaderError, RequestHeader};
use kafka_protocol::messages::ApiKey;
use tokio::time::Instant;

/// The version of a SaslAuthenticate request that has neither a header nor fields. No client can send this version.
pub const BARE_TOKEN: i16 = -1;

/// A request with a decoded header and an encoded body.
#[derive(Clone, Debug)]
pub struct RequestFrame {
    pub header: RequestHeader,
    /// The time at which the frame was complete.
    pub received: Instant,
    /// A slice of the receive buffer, as are records that are decoded from it.
    pub body: Bytes,
    /// The memory charge of a request from another node. Code that keeps the body after the handler has returned must
    /// keep this too; the memory is released with the last clone.
    pub hold: Option<Hold>,
    /// The other requests of its group, in order. See [`super::produce_group`].
    pub following: Vec<RequestFrame>,
}

/// A charge on a memory budget, released on drop.
pub type Hold = Arc<dyn Any + Send + Sync>;

impl RequestFrame {
    /// A SASL token without a request header, as clients send it after version 0 of SaslHandshake.
    pub fn bare_token(bytes: Bytes, received: Instant) -> RequestFrame {
        let header = RequestHeader {
            api_key: ApiKey::SaslAuthenticate as i16,
            version: BARE_TOKEN,
            correlation_id: 0,
            client_id: None,
        };
        RequestFrame { header, received, body: bytes, hold: None, following: Vec::new() }
    }

    /// Decodes the header of a frame without its length.
    pub fn read(mut bytes: Bytes, received: Instant) -> Result<RequestFrame, HeaderError> {
        let header = RequestHeader::read(&mut bytes)?;
        Ok(RequestFrame { header, received, body: bytes, hold: None, following: Vec::new() })
    }
}
