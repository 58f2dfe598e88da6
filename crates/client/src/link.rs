//! The way of a client to a broker: over the network, or within the process if a broker runs the client.

use crate::error::TlsRequired;
use bytes::{BufMut, Bytes};
use config::HostPort;
use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;
use transport::dialer::{Dialed, Dialer};
use transport::tls::{Stream, is_alert};
use transport::wire::header::COMMAND_CLIENT_ID;

const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Four bytes that are no length of a response, for example the beginning of "HTTP/1.1".
const NOT_KAFKA: &str = "it does not speak the Kafka protocol; is this the port of another service?";

/// The result of a method of [`HostBroker`].
pub type HostAnswer<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A broker that runs a client within its process, with the rights of one user.
pub trait HostBroker: Debug + Send + Sync {
    fn id(&self) -> i32;

    /// The client id of the requests, for quotas and the audit log.
    fn client_id(&self) -> &'static str {
        COMMAND_CLIENT_ID
    }

    /// Serves a request. Neither the request nor the response has its length in front.
    fn serve(&self, request: Bytes) -> HostAnswer<'_, Bytes>;

    /// Connects to another broker, which applies the rights of the same user.
    fn dial(&self, to: i32) -> HostAnswer<'_, Dialed>;
}

/// Opens the connections of a client.
#[derive(Clone, Debug)]
pub(crate) enum Connector {
    Network(Dialer),
    Process(Arc<dyn HostBroker>),
}

#[derive(Debug)]
pub(crate) enum Link {
    Network(Stream),
    Process(Arc<dyn HostBroker>),
}

#[derive(Debug)]
pub(crate) struct OpenLink {
    pub link: Link,
    /// The end of the login, with a margin. `None` if it does not end.
    pub expires: Option<Instant>,
}

impl Connector {
    /// The broker in whose process the client is.
    pub fn host(&self) -> Option<i32> {
        match self {
            Connector::Network(_) => None,
            Connector::Process(host) => Some(host.id()),
        }
    }

    pub fn client_id(&self) -> &'static str {
        match self {
            Connector::Network(_) => COMMAND_CLIENT_ID,
            Connector::Process(host) => host.client_id(),
        }
    }

    pub async fn open(&self, id: i32, address: &HostPort) -> io::Result<OpenLink> {
        let Dialed { stream, expires } = match self {
            Connector::Network(dialer) => dialer.dial_any_broker(address).await?,
            Connector::Process(host) if host.id() == id => {
                return Ok(OpenLink { link: Link::Process(host.clone()), expires: None });
            }
            Connector::Process(host) => host.dial(id).await?,
        };
        Ok(OpenLink { link: Link::Network(stream), expires })
    }
}

impl Link {
    /// Sends a frame, and returns the response without its length.
    pub async fn exchange(&mut self, frame: Bytes) -> io::Result<Bytes> {
        match self {
            Link::Network(stream) => send_and_receive(stream, &frame).await,
            Link::Process(host) => host.serve(frame.slice(size_of::<u32>()..)).await,
        }
    }
}

async fn send_and_receive(stream: &mut Stream, frame: &[u8]) -> io::Result<Bytes> {
    stream.write_all(frame).await?;
    stream.flush().await?;
    let begin = stream.read_u32().await?;
    if is_alert(begin.to_be_bytes()) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, TlsRequired));
    }
    let len = begin as usize;
    if len > MAX_RESPONSE_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, NOT_KAFKA));
    }
    // Not zeroed first: all records of a mirror pass through here.
    let mut response = Vec::with_capacity(len).limit(len);
    while response.has_remaining_mut() {
        if stream.read_buf(&mut response).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(response.into_inner().into())
}
