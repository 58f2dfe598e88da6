//! The way of a client to a broker: over the network, or within the process if a broker runs the client.

use crate::error::TlsRequired;
use crate::lane::LinkLane;
use bytes::buf::Limit;
use bytes::{Buf, BufMut, Bytes};
use config::HostPort;
use std::collections::VecDeque;
use std::fmt::{self, Debug};
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::time::Instant;
use transport::dialer::{Dialed, Dialer};
use transport::tls::{CertificateExpiry, Stream, is_alert};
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

/// Carries requests, of which several may be in flight. All its state is in its fields, so that a wait for a response
/// can be cancelled and resumed.
pub(crate) struct Link {
    way: Way,
    /// Frames with their lengths. The first may be partly written.
    unsent: VecDeque<Bytes>,
    /// The time at which bytes last moved, or at which the wait for a response began.
    pub moved_at: Instant,
}

enum Way {
    Network(Stream, Incoming),
    /// Serves one request at a time. The mutex only makes the link `Sync`.
    Process(Arc<dyn HostBroker>, Mutex<Option<HostAnswer<'static, Bytes>>>),
    Shared(LinkLane),
}

/// The part of a response that is being read.
struct Incoming {
    /// Not zeroed first: all records of a mirror pass through here.
    bytes: Limit<Vec<u8>>,
    is_length: bool,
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
                let link = Link::new(Way::Process(host.clone(), Mutex::new(None)));
                return Ok(OpenLink { link, expires: None });
            }
            Connector::Process(host) => host.dial(id).await?,
        };
        Ok(OpenLink { link: Link::new(Way::Network(stream, Incoming::length())), expires })
    }
}

impl Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").finish_non_exhaustive()
    }
}

impl Link {
    fn new(way: Way) -> Link {
        Link { way, unsent: VecDeque::new(), moved_at: Instant::now() }
    }

    /// Two links that share this one.
    pub fn split(self) -> [Link; 2] {
        let moved_at = self.moved_at;
        let lane = match self.way {
            Way::Shared(lane) => lane,
            Way::Network(..) | Way::Process(..) => LinkLane::new(self),
        };
        [lane.another(), lane].map(|lane| Link { moved_at, ..Link::new(Way::Shared(lane)) })
    }

    /// The end of the broker's certificate. `None` without TLS.
    pub fn certificate_end(&self) -> Option<CertificateExpiry> {
        match &self.way {
            Way::Network(stream, _) => stream.peer_expiry(),
            Way::Process(..) => None,
            Way::Shared(lane) => lane.with_link(|link| link.certificate_end()),
        }
    }

    /// For a link without requests in flight: whether the broker has closed it. Costs no system call while it is open.
    pub fn is_closed(&mut self) -> bool {
        match &self.way {
            Way::Network(..) => self.poll_response(&mut Context::from_waker(Waker::noop())).is_ready(),
            Way::Process(..) => false,
            Way::Shared(lane) => lane.is_closed(),
        }
    }

    /// For a link without requests in flight. `None` unless it has a connection that no other link shares.
    pub fn idle_stream(&mut self) -> Option<&mut Stream> {
        match &mut self.way {
            Way::Network(stream, _) => Some(stream),
            Way::Process(..) => None,
            Way::Shared(lane) => lane.idle_link()?.idle_stream(),
        }
    }

    pub fn queue(&mut self, frame: Bytes) {
        match &mut self.way {
            Way::Shared(lane) => lane.queue(frame),
            Way::Network(..) | Way::Process(..) => self.unsent.push_back(frame),
        }
    }

    /// Writes the queued frames.
    pub fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let stream = match &mut self.way {
            Way::Network(stream, _) => stream,
            Way::Process(..) => return Poll::Ready(Ok(())),
            Way::Shared(lane) => return lane.with_link(|link| link.poll_send(cx)),
        };
        while let Some(frame) = self.unsent.front_mut() {
            frame.advance(ready!(Pin::new(&mut *stream).poll_write(cx, frame))?);
            self.unsent.pop_front_if(|frame| frame.is_empty());
            self.moved_at = Instant::now();
        }
        Pin::new(stream).poll_flush(cx)
    }

    /// The next response, without its length. Goes on writing, because a broker whose responses are not read stops
    /// reading requests.
    pub fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let _ = self.poll_send(cx)?;
        match &mut self.way {
            Way::Network(stream, incoming) => loop {
                while incoming.bytes.has_remaining_mut() {
                    if ready!(pin!(stream.read_buf(&mut incoming.bytes)).poll(cx))? == 0 {
                        return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
                    }
                    self.moved_at = Instant::now();
                }
                if let Some(response) = incoming.complete()? {
                    return Poll::Ready(Ok(response));
                }
            },
            Way::Process(host, serving) => {
                let serving = serving.get_mut().unwrap_or_else(PoisonError::into_inner);
                let answer = serving.get_or_insert_with(|| {
                    let (host, frame) = (host.clone(), self.unsent.pop_front().unwrap_or_default());
                    Box::pin(async move { host.serve(frame.slice(size_of::<u32>()..)).await })
                });
                let response = ready!(answer.as_mut().poll(cx));
                (*serving, self.moved_at) = (None, Instant::now());
                Poll::Ready(response)
            }
            Way::Shared(lane) => {
                let response = lane.poll_response(cx);
                self.moved_at = self.moved_at.max(lane.with_link(|link| link.moved_at));
                response
            }
        }
    }
}

impl Incoming {
    fn length() -> Incoming {
        Incoming { is_length: true, ..Incoming::body(size_of::<u32>()) }
    }

    fn body(len: usize) -> Incoming {
        Incoming { bytes: Vec::with_capacity(len).limit(len), is_length: false }
    }

    /// Goes on to the next part. Returns the response if this part was its body.
    fn complete(&mut self) -> io::Result<Option<Bytes>> {
        if !self.is_length {
            return Ok(Some(std::mem::replace(self, Incoming::length()).bytes.into_inner().into()));
        }
        let len = self.bytes.get_ref().as_slice().get_u32();
        if is_alert(len.to_be_bytes()) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, TlsRequired));
        }
        if len as usize > MAX_RESPONSE_BYTES {
            return Err(io::Error::new(io::ErrorKind::InvalidData, NOT_KAFKA));
        }
        *self = Incoming::body(len as usize);
        Ok(None)
    }
}
