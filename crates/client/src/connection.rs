//! A connection to one broker. Each request has the newest version that both sides support.

use super::error::{ClientError, CloseCause};
use super::link::{Connector, HostBroker, Link, OpenLink};
use crate::error::TlsRequired;
use bytes::{Bytes, BytesMut};
use config::HostPort;
use futures_util::future::select_all;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, MetadataRequest, MetadataResponse, ProduceRequest,
    RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};
use transport::messages::apis::name_or_key;
use transport::tls::CertificateExpiry;
use transport::wire::codec::decode_response;
use transport::wire::header::COMMAND_CLIENT_ID;
use transport::wire::tagged;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// For the first response, after which others may take longer. The system accepts connections for a node that hangs.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Far below the 10 minutes after which brokers close idle connections by default.
const MAX_IDLE: Duration = Duration::from_secs(60);
/// The longest silence of a broker that owes a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// First version with the name and version of the client's software.
const VERSIONS_WITH_SOFTWARE: i16 = 3;
/// A version of Metadata that all brokers since Kafka 2.1 have, and that later ones keep (KIP-896).
const COMMON_METADATA: i16 = 7;
/// UNSUPPORTED_VERSION. The response has version 0 then (KIP-511).
const UNSUPPORTED: [u8; 2] = 35_i16.to_be_bytes();

#[derive(Debug)]
pub struct ClientConnection {
    pub address: HostPort,
    link: Link,
    client_id: &'static str,
    /// The lowest and the highest supported version, by API key.
    pub versions: BTreeMap<i16, (i16, i16)>,
    /// The broker has said that it has no authorizer.
    pub(super) permits_all: bool,
    correlation_id: i32,
    /// The requests in flight, the oldest first.
    awaited: VecDeque<SentRequest>,
    is_bootstrap: bool,
    /// The end of the login, with a margin. `None` if it does not end.
    expires: Option<Instant>,
    /// Replaces [`RESPONSE_TIMEOUT`] for one request.
    pub(super) next_timeout: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
struct SentRequest {
    correlation_id: i32,
    version: i16,
    at: Instant,
}

impl ClientConnection {
    /// A connection from a broker's process to the broker with this id. The address is only for messages.
    pub async fn within(
        host: Arc<dyn HostBroker>,
        id: i32,
        address: &HostPort,
    ) -> Result<ClientConnection, ClientError> {
        ClientConnection::open(&Connector::Process(host), id, address).await
    }

    /// Connects to the broker with this id at its address.
    pub(super) async fn open(
        connector: &Connector,
        id: i32,
        address: &HostPort,
    ) -> Result<ClientConnection, ClientError> {
        let mut connection = ClientConnection::dial(connector, id, address).await?;
        connection.ask_versions(VERSIONS_WITH_SOFTWARE)?;
        if !connection.read_versions().await? {
            connection.ask_versions(0)?;
            connection.read_versions().await?;
        }
        Ok(connection)
    }

    /// Connects to a bootstrap address, and asks for [`ClientConnection::brokers`] in the same round trip.
    pub(super) async fn open_first(
        connector: &Connector,
        address: &HostPort,
    ) -> Result<ClientConnection, ClientError> {
        let mut connection = ClientConnection::dial(connector, -1, address).await?;
        connection.ask_versions(VERSIONS_WITH_SOFTWARE)?;
        connection.queue(COMMON_METADATA, &brokers_request())?;
        connection.read_versions().await?;
        match connection.versions.get(&MetadataRequest::KEY) {
            Some((..=COMMON_METADATA, COMMON_METADATA..)) => Ok(connection),
            _ => ClientConnection::open(connector, -1, address).await,
        }
    }

    /// The first request on a connection, if it is not in flight already.
    pub(super) async fn brokers(&mut self, newest: i16) -> Result<MetadataResponse, ClientError> {
        if self.awaited.is_empty() {
            self.send(newest, &brokers_request())?;
        }
        self.receive::<MetadataRequest>().await
    }

    async fn dial(
        connector: &Connector,
        id: i32,
        address: &HostPort,
    ) -> Result<ClientConnection, ClientError> {
        // A broker id comes from a response of the cluster, so the security settings have worked before.
        let is_bootstrap = id < 0;
        let cause = if is_bootstrap { CloseCause::NoResponse } else { CloseCause::Stopped };
        if let Connector::Network(dialer) = connector {
            dialer.prepare_login().await.map_err(|error| failed(address, &error, cause))?;
        }
        let opened = timeout(CONNECT_TIMEOUT, connector.open(id, address)).await;
        let OpenLink { link, expires } = match opened {
            Ok(Ok(opened)) => opened,
            Ok(Err(error)) => return Err(failed(address, &error, cause)),
            Err(_) => return Err(failed(address, &io::ErrorKind::TimedOut.into(), cause)),
        };
        Ok(ClientConnection {
            address: address.clone(),
            link,
            client_id: connector.client_id(),
            versions: BTreeMap::new(),
            permits_all: false,
            correlation_id: 0,
            awaited: VecDeque::new(),
            is_bootstrap,
            expires,
            next_timeout: None,
        })
    }

    /// Two connections that share the link of this idle one.
    pub(super) fn split(self) -> [ClientConnection; 2] {
        let ClientConnection {
            address,
            link,
            client_id,
            versions,
            permits_all,
            correlation_id,
            is_bootstrap,
            expires,
            ..
        } = self;
        link.split().map(|link| ClientConnection {
            address: address.clone(),
            link,
            client_id,
            versions: versions.clone(),
            permits_all,
            correlation_id,
            awaited: VecDeque::new(),
            is_bootstrap,
            expires,
            next_timeout: None,
        })
    }

    /// Whether the broker may close this connection soon, so that a request could be lost.
    pub fn is_stale(&self) -> bool {
        self.has_been_idle() || self.is_login_ending()
    }

    pub(super) fn has_been_idle(&self) -> bool {
        self.link.moved_at.elapsed() > MAX_IDLE
    }

    pub(super) fn is_login_ending(&self) -> bool {
        self.expires.is_some_and(|end| Instant::now() >= end)
    }

    /// Renews the login in place, because a share group releases the records of a connection that closes. `None` if
    /// that fails: a new connection then succeeds, or reports the reason.
    pub(super) async fn logged_in_again(mut self, connector: &Connector) -> Option<ClientConnection> {
        let Connector::Network(dialer) = connector else { return None };
        let stream = self.link.idle_stream().filter(|_| self.awaited.is_empty())?;
        dialer.prepare_login().await.ok()?;
        self.expires = dialer.log_in_again(stream, &self.address.host).await.ok()?;
        Some(self)
    }

    /// Whether the broker has closed this idle connection, as it does when it stops.
    pub(crate) fn is_closed(&mut self) -> bool {
        self.link.is_closed()
    }

    /// The end of the broker's certificate. `None` without TLS.
    pub fn certificate_end(&self) -> Option<CertificateExpiry> {
        self.link.certificate_end()
    }

    fn ask_versions(&mut self, version: i16) -> Result<(), ClientError> {
        let request = match version {
            VERSIONS_WITH_SOFTWARE.. => {
                versions_request().with_unknown_tagged_field(tagged::PERMITS_ALL, Bytes::new())
            }
            _ => ApiVersionsRequest::default(),
        };
        self.queue(version, &request)
    }

    /// False if the broker lacks the version of the request. The refusal of Kafka before 2.4 lists no versions.
    async fn read_versions(&mut self) -> Result<bool, ClientError> {
        let version = self.awaited.front().map_or(0, |sent| sent.version);
        // Responses to ApiVersions always have the first version of the header.
        let Ok(response) = timeout(FIRST_RESPONSE_TIMEOUT, self.next_body(ApiVersionsRequest::KEY, 0)).await
        else {
            return Err(failed(&self.address, &io::ErrorKind::TimedOut.into(), CloseCause::NoResponse));
        };
        let response = response?;
        if response.starts_with(&UNSUPPORTED) {
            return Ok(false);
        }
        let response: ApiVersionsResponse = decode_response(response, version)
            .map_err(|error| self.malformed(ApiVersionsRequest::KEY, &error))?;
        let range = |api: &kafka_protocol::messages::api_versions_response::ApiVersion| {
            (api.api_key, (api.min_version, api.max_version))
        };
        self.versions = response.api_keys.iter().map(range).collect();
        self.permits_all = response.unknown_tagged_fields.contains_key(&tagged::PERMITS_ALL);
        Ok(true)
    }

    /// Sends a request with `newest` as its highest version, and waits for the response.
    pub async fn call<R: Request>(&mut self, newest: i16, request: &R) -> Result<R::Response, ClientError> {
        // The response to a cancelled call must not pass for this one.
        self.awaited.clear();
        self.send(newest, request)?;
        self.receive::<R>().await
    }

    /// The highest version of an API that the broker supports, or -1.
    pub(crate) fn newest_version(&self, key: i16) -> i16 {
        self.versions.get(&key).map_or(-1, |(_, newest)| *newest)
    }

    /// Queues a request, which is written during the wait for a response.
    pub(crate) fn send<R: Request>(&mut self, newest: i16, request: &R) -> Result<(), ClientError> {
        let (min, max) = self.versions.get(&R::KEY).copied().unwrap_or((1, 0));
        let version = newest.min(R::VERSIONS.max).min(max);
        if version < min.max(R::VERSIONS.min) {
            let address = self.address.to_string();
            return Err(ClientError::Unsupported { address, api: name_or_key(R::KEY) });
        }
        self.queue(version, request)
    }

    /// Writes what the socket takes at once. A failure shows again in the wait for the response.
    pub(crate) fn start_sending(&mut self) {
        let _ = self.link.poll_send(&mut Context::from_waker(Waker::noop()));
    }

    /// The response to the oldest request in flight. The wait can be cancelled and resumed.
    pub(crate) async fn receive<R: Request>(&mut self) -> Result<R::Response, ClientError> {
        let version = self.awaited.front().map_or(0, |sent| sent.version);
        let header = if R::KEY == ApiVersionsRequest::KEY { 0 } else { R::Response::header_version(version) };
        let response = self.next_body(R::KEY, header).await?;
        decode_response(response, version).map_err(|error| self.malformed(R::KEY, &error))
    }

    /// The first response on any of these connections, with the index of its connection. Earlier ones are preferred.
    pub(crate) async fn receive_any<R: Request>(
        connections: Vec<&mut ClientConnection>,
    ) -> (usize, Result<R::Response, ClientError>) {
        if connections.is_empty() {
            return std::future::pending().await;
        }
        let (response, index, _) =
            select_all(connections.into_iter().map(|it| Box::pin(it.receive::<R>()))).await;
        (index, response)
    }

    fn queue<R: Request>(&mut self, version: i16, request: &R) -> Result<(), ClientError> {
        let frame = self.frame(version, request).map_err(|_| ClientError::Unsupported {
            address: self.address.to_string(),
            api: format!("{} with these options", name_or_key(R::KEY)),
        })?;
        let at = Instant::now();
        if self.awaited.is_empty() {
            self.link.moved_at = at;
        }
        self.awaited.push_back(SentRequest { correlation_id: self.correlation_id, version, at });
        self.link.queue(frame.freeze());
        Ok(())
    }

    /// Does not depend on the API, so that the program has it only once.
    async fn next_body(&mut self, key: i16, header: i16) -> Result<Bytes, ClientError> {
        let Some(&sent) = self.awaited.front() else {
            return Err(self.malformed(key, &"nothing was requested"));
        };
        let limit = self.next_timeout.unwrap_or(RESPONSE_TIMEOUT);
        let received = loop {
            match timeout_at(self.link.moved_at + limit, poll_fn(|cx| self.link.poll_response(cx))).await {
                Ok(received) => break received,
                Err(_) if self.link.moved_at.elapsed() < limit => {}
                Err(_) => break Err(io::ErrorKind::TimedOut.into()),
            }
        };
        self.awaited.pop_front();
        self.next_timeout = None;
        let mut response = received.map_err(|error| failed(&self.address, &error, self.close_cause(sent)))?;
        match ResponseHeader::decode(&mut response, header) {
            Ok(header) if header.correlation_id == sent.correlation_id => Ok(response),
            Ok(_) => Err(self.malformed(key, &"the correlation id does not match the request")),
            Err(error) => Err(self.malformed(key, &error)),
        }
    }

    /// Encodes a request with its length. Fails if the version lacks a field that is set.
    fn frame<R: Request>(&mut self, version: i16, request: &R) -> Result<BytesMut, String> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(StrBytes::from_static_str(self.client_id)));
        let mut frame = BytesMut::from(&[0; 4][..]);
        header.encode(&mut frame, R::header_version(version)).map_err(|error| error.to_string())?;
        if R::KEY == ProduceRequest::KEY {
            frame.reserve(request.compute_size(version).map_err(|error| error.to_string())?);
        }
        request.encode(&mut frame, version).map_err(|error| error.to_string())?;
        let len = frame.len() as u32 - 4;
        frame[..4].copy_from_slice(&len.to_be_bytes());
        Ok(frame)
    }

    fn close_cause(&self, sent: SentRequest) -> CloseCause {
        if self.is_bootstrap {
            CloseCause::of(sent.correlation_id, sent.at.elapsed())
        } else {
            CloseCause::Stopped
        }
    }

    fn malformed(&self, key: i16, why: &dyn std::fmt::Display) -> ClientError {
        ClientError::Malformed {
            address: self.address.to_string(),
            api: name_or_key(key),
            why: why.to_string(),
        }
    }
}

pub(super) fn versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str(COMMAND_CLIENT_ID))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")))
}

fn brokers_request() -> MetadataRequest {
    MetadataRequest::default().with_topics(Some(vec![]))
}

fn failed(address: &HostPort, error: &io::Error, cause: CloseCause) -> ClientError {
    let address = address.to_string();
    let why = error.to_string();
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
            ClientError::Closed { address, cause }
        }
        io::ErrorKind::Interrupted => ClientError::Blocked { address },
        // From the TLS handshake or the login.
        io::ErrorKind::Other => ClientError::Login { address, why },
        io::ErrorKind::TimedOut => ClientError::Unreachable { address, why: "it is not responding".into() },
        // The second kind comes from the address ::1 of localhost on a system without IPv6.
        io::ErrorKind::ConnectionRefused | io::ErrorKind::AddrNotAvailable => {
            ClientError::NotListening { address }
        }
        _ if error.get_ref().is_some_and(|cause| cause.is::<TlsRequired>()) => {
            ClientError::NeedsTls { address }
        }
        _ => ClientError::Unreachable { address, why },
    }
}
