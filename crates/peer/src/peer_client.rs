//! A connection to another node, with many requests in flight. It is opened again after a failure.

use super::addressee::Addressee;
use super::{DESCRIBE_NODE, REVERSE, VERSION};
use bytes::{BufMut, Bytes, BytesMut};
use config::HostPort;
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;
use storage::disk::out_of_descriptors;
use storage::sync::Mutex;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use transport::dialer::{Dialed, Dialer, connect};
use transport::tls::{OwnedInput, OwnedOutput};
use transport::wire::deadline;
use transport::wire::node_identity::NodeIdentity;

/// Requests that wait to be written.
const QUEUE_CAPACITY: usize = 64;
/// A connection without a byte for this time after a request counts as broken.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two replacements of a connection that may well lead to the right node.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// The time that the first attempt of a request has to arrive. A closed connection delays its caller for this long.
const FIRST_VALIDITY: Duration = Duration::from_secs(1);
/// The time for which this node extrapolates the other node's age of a connection. Their clocks drift apart.
const AGE_LIFETIME: Duration = Duration::from_secs(600);
/// The key, version and body of an ApiVersions request, which all listeners of all releases serve.
const PROBE: (i16, i16, &[u8]) = (18, 3, b"\x06drave\x06probe\0");
/// Bytes of the largest accepted response.
const MAX_RESPONSE: usize = 256 << 20;
/// Bytes of the first read of a response. That to a heartbeat takes one system call.
const READ_BUFFER: usize = 512;
/// Bytes of a response header: the correlation id and the empty tagged fields.
pub(super) const RESPONSE_HEADER: usize = 5;

/// No response: refused, no route, unknown host name, cut off, or a timeout. Callers treat them alike.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{address} cannot be reached: {reason}")]
pub struct PeerUnreachable {
    pub address: String,
    pub reason: String,
    /// The request did not leave this node, or the wrong node refused it.
    pub unsent: bool,
}

impl PeerUnreachable {
    pub(super) fn unsent(address: &impl ToString, reason: &str) -> PeerUnreachable {
        PeerUnreachable { address: address.to_string(), reason: reason.to_owned(), unsent: true }
    }
}

/// Connects on the first request. The host name is resolved for each connection.
#[derive(Debug)]
pub struct PeerClient {
    address: HostPort,
    dialer: Dialer,
    addressee: Addressee,
    reconnected_at: Mutex<Option<Instant>>,
    connection: Arc<tokio::sync::Mutex<Option<Arc<OpenConnection>>>>,
}

/// An open connection. It closes when this is dropped.
#[derive(Debug)]
pub(super) struct OpenConnection {
    requests: mpsc::Sender<Bytes>,
    pending: Arc<Mutex<PendingRequests>>,
    next_id: AtomicI32,
    /// When the login of this node ends, with some time left for the requests in flight.
    expires: Option<Instant>,
    /// The last age of this connection that the other node has reported, and when the report arrived.
    reported_age: Mutex<Option<(Duration, Instant)>>,
    tasks: Vec<JoinHandle<()>>,
}

/// The other end of an [`OpenConnection`], for the owner of its socket. Dropping it fails the requests in flight.
pub(super) struct ConnectionEnd {
    queue: tokio::sync::Mutex<mpsc::Receiver<Bytes>>,
    requests: mpsc::WeakSender<Bytes>,
    pending: Arc<Mutex<PendingRequests>>,
}

/// Whether a request may take effect after its caller has timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LateDelivery {
    Harmless,
    /// See [`deadline`].
    Refused,
}

/// The requests in flight, by correlation id.
#[derive(Debug, Default)]
struct PendingRequests {
    callers: HashMap<i32, oneshot::Sender<Bytes>>,
    /// The time of the first request since the last received byte. It counts even after its caller has given up.
    silent_since: Option<Instant>,
    closed: bool,
    /// The error that has closed the connection. With TLS 1.3, the first read shows that a certificate was refused.
    error: Option<io::Error>,
}

impl PendingRequests {
    /// The kernel reports a broken connection only after many retransmissions.
    fn is_usable(&self) -> bool {
        !self.closed && self.silent_since.is_none_or(|since| since.elapsed() < SILENCE_TIMEOUT)
    }

    /// `response` has at least [`RESPONSE_HEADER`] bytes.
    fn deliver(&mut self, response: Bytes) {
        self.silent_since = None;
        let id = i32::from_be_bytes([response[0], response[1], response[2], response[3]]);
        if let Some(caller) = self.callers.remove(&id) {
            // The caller may have given up.
            let _ = caller.send(response);
        }
    }
}

impl PeerClient {
    pub fn new(address: HostPort, dialer: Dialer) -> PeerClient {
        let (addressee, reconnected_at, connection) = Default::default();
        PeerClient { address, dialer, addressee, reconnected_at, connection }
    }

    pub(super) fn meant_for(self, addressee: Addressee) -> PeerClient {
        PeerClient { addressee, ..self }
    }

    /// Sends a request with `body` and returns the body of the response, within `limit`.
    pub async fn call(
        &self,
        key: i16,
        version: i16,
        body: &[u8],
        limit: Duration,
    ) -> Result<Bytes, PeerUnreachable> {
        self.call_with(LateDelivery::Harmless, key, version, body, limit).await
    }

    pub(super) async fn call_with(
        &self,
        late: LateDelivery,
        key: i16,
        version: i16,
        body: &[u8],
        limit: Duration,
    ) -> Result<Bytes, PeerUnreachable> {
        let mut response = self.exchange(late, key, version, body, limit).await?;
        if let Err(error) = self.addressee.verify(&self.address, &response) {
            self.close_if(|connection| !connection.is_usable());
            return Err(self.unreachable(error.to_string(), true));
        }
        Ok(response.split_off(RESPONSE_HEADER))
    }

    /// Reconnects unless `found`, from a response to `DESCRIBE_NODE`, is known to be the right node.
    pub(super) fn verify_description(&self, found: &NodeIdentity) {
        if !self.addressee.identity().is_some_and(|expected| expected.matches(found)) {
            self.addressee.warn(&self.address, found);
            self.reconnect();
        }
    }

    /// Makes the next request resolve the host name again, unless that has just happened.
    pub(super) fn reconnect(&self) {
        let mut last = self.reconnected_at.lock();
        if last.is_none_or(|last| last.elapsed() >= RECONNECT_INTERVAL) {
            *last = Some(Instant::now());
            self.close_if(|_| true);
        }
    }

    /// Requests in flight still get their responses.
    fn close_if(&self, is_due: impl FnOnce(&OpenConnection) -> bool) {
        // The lock is held for long only while a new connection opens.
        if let Ok(mut connection) = self.connection.try_lock() {
            connection.take_if(|connection| is_due(connection));
        }
    }

    /// Returns the response with its header.
    async fn exchange(
        &self,
        late: LateDelivery,
        key: i16,
        version: i16,
        body: &[u8],
        limit: Duration,
    ) -> Result<Bytes, PeerUnreachable> {
        // Any node may describe itself: a new node finds mistakes in its configuration that way.
        let to = self.addressee.identity().filter(|_| key != DESCRIBE_NODE);
        let deadline = Instant::now() + limit;
        let connection = self.connection(deadline).await?;
        let response = match to.as_ref().filter(|_| late == LateDelivery::Refused) {
            Some(to) => timeout_at(deadline, connection.call_before(deadline, key, version, to, body)).await,
            None => {
                let (id, fields) = (connection.next_id(), tagged_fields(to.as_ref()));
                timeout_at(deadline, connection.call(key, version, id, &fields, body)).await
            }
        };
        response.ok().flatten().ok_or_else(|| self.unreachable(connection.failure(), false))
    }

    async fn connection(&self, deadline: Instant) -> Result<Arc<OpenConnection>, PeerUnreachable> {
        match timeout_at(deadline, self.connection_or_open()).await {
            Ok(Ok(connection)) => Ok(connection),
            Ok(Err(error)) => Err(self.unreachable(error.to_string(), true)),
            Err(_) => Err(self.unreachable("the connection attempt timed out".into(), true)),
        }
    }

    /// Whether the node may be alive: a process accepts connections at its address, and does not turn out to be another
    /// node meanwhile.
    pub async fn dial(&self, limit: Duration) -> bool {
        tokio::select! {
            biased;
            accepts = self.accepts_connections(limit) => accepts,
            true = self.is_other_node(2 * limit), if self.addressee.identity().is_some() => false,
        }
    }

    async fn is_other_node(&self, limit: Duration) -> bool {
        let fresh =
            PeerClient::new(self.address.clone(), self.dialer.clone()).meant_for(self.addressee.clone());
        let (key, version, body) = PROBE;
        let response = fresh.exchange(LateDelivery::Harmless, key, version, body, limit).await;
        response.is_ok_and(|response| self.addressee.verify(&self.address, &response).is_err())
    }

    /// Whether a process accepts connections at the address. Opens a new connection and checks that it stays open, each
    /// within `limit`. The kernel still accepts connections for a process that is dying, and resets them when it closes
    /// the listener. A process with too many connections closes them too, but accepts the next one.
    ///
    /// Also `true` if this node lacks the resources to find out. The peer's heartbeats decide then.
    pub(super) async fn accepts_connections(&self, limit: Duration) -> bool {
        let attempt = || async { timeout(limit, connect(&self.address)).await? };
        let stream = match attempt().await {
            Ok(stream) => stream,
            Err(error) => return is_local_failure(&error),
        };
        let (mut input, _output) = stream.into_split();
        // The peer has nothing to send, but any byte proves that it is alive.
        let is_alive = timeout(limit, input.read_u8()).await.map_or(true, |ended| ended.is_ok());
        is_alive || attempt().await.err().is_none_or(|error| is_local_failure(&error))
    }

    async fn connection_or_open(&self) -> io::Result<Arc<OpenConnection>> {
        let mut connection = self.connection.clone().lock_owned().await;
        if let Some(connection) = connection.as_ref().filter(|connection| connection.is_usable()) {
            return Ok(connection.clone());
        }
        // The broken connection closes now, even if the next one fails.
        *connection = None;
        let address = self.address.clone();
        let dialer = self.dialer.clone();
        // In a task of its own, which outlives the caller's timeout. On a slow link a heartbeat times out before the
        // connection is open, and the next one finds it open.
        let opening = tokio::spawn(async move {
            let opened = Arc::new(OpenConnection::open(dialer.dial(&address).await?));
            *connection = Some(opened.clone());
            Ok(opened)
        });
        opening.await.map_err(io::Error::other)?
    }

    fn unreachable(&self, reason: String, unsent: bool) -> PeerUnreachable {
        PeerUnreachable { address: self.address.to_string(), reason, unsent }
    }
}

/// Whether this machine has no descriptor, memory or port for a connection.
fn is_local_failure(error: &io::Error) -> bool {
    out_of_descriptors(error)
        || matches!(error.kind(), io::ErrorKind::OutOfMemory | io::ErrorKind::AddrNotAvailable)
}

/// All current addresses of a host name; empty if there is none.
pub(super) async fn resolve(address: &HostPort) -> Vec<IpAddr> {
    let found = tokio::net::lookup_host((address.host.as_str(), address.port)).await;
    found.map_or(vec![], |found| found.map(|address| address.ip()).collect())
}

impl OpenConnection {
    pub fn is_usable(&self) -> bool {
        self.expires.is_none_or(|expires| Instant::now() < expires) && self.pending.lock().is_usable()
    }

    fn open(Dialed { stream, expires }: Dialed) -> OpenConnection {
        let (input, output) = stream.into_split();
        let (mut connection, end) = OpenConnection::without_socket();
        connection.expires = expires;
        connection.tasks =
            vec![tokio::spawn(write(output, end)), tokio::spawn(read(input, connection.pending.clone()))];
        connection
    }

    pub(crate) fn without_socket() -> (OpenConnection, ConnectionEnd) {
        let (requests, queue) = mpsc::channel(QUEUE_CAPACITY);
        let pending = Arc::<Mutex<PendingRequests>>::default();
        let end =
            ConnectionEnd { queue: queue.into(), requests: requests.downgrade(), pending: pending.clone() };
        let (next_id, expires, reported_age, tasks) = Default::default();
        (OpenConnection { requests, pending, next_id, expires, reported_age, tasks }, end)
    }

    /// Sends a request on a reverse connection, whose other end is known. Returns the body of the response, or the
    /// reason why there is none.
    pub async fn request(&self, key: i16, body: &[u8], deadline: Instant) -> Result<Bytes, String> {
        let fields = tagged_fields(None);
        let response = timeout_at(deadline, self.call(key, VERSION, self.next_id(), &fields, body)).await;
        response
            .ok()
            .flatten()
            .map(|response| response.slice(RESPONSE_HEADER..))
            .ok_or_else(|| self.failure())
    }

    /// Whether the process at the other end of a reverse connection runs. The response waits for no disk.
    pub async fn responds(&self, limit: Duration) -> bool {
        self.request(REVERSE, &[], Instant::now() + limit).await.is_ok()
    }

    /// The reason why a request got no response.
    fn failure(&self) -> String {
        let pending = self.pending.lock();
        match &pending.error {
            Some(error) if error.kind() != io::ErrorKind::UnexpectedEof => error.to_string(),
            _ if pending.closed => "the connection was closed".into(),
            _ => "the request timed out".into(),
        }
    }

    fn next_id(&self) -> i32 {
        self.next_id.fetch_add(1, Ordering::Relaxed) & i32::MAX
    }

    /// Sends a request that the other node begins before this call ends, or never. Repeats it if it was refused.
    async fn call_before(
        &self,
        give_up: Instant,
        key: i16,
        version: i16,
        to: &NodeIdentity,
        body: &[u8],
    ) -> Option<Bytes> {
        let mut validity = FIRST_VALIDITY;
        loop {
            let reported = self.reported_age.lock().filter(|(_, at)| at.elapsed() < AGE_LIFETIME);
            let mut expires = Instant::now();
            let (id, fields) = match reported {
                Some((age, at)) => {
                    // The last quarter lets the request take effect before its successors arrive, despite any drift.
                    expires += validity.min(give_up.duration_since(expires) / 4 * 3);
                    validity = validity.saturating_mul(4);
                    (self.next_id(), deadline::tagged_fields(to, age + expires.duration_since(at)))
                }
                None => (deadline::asking_for_age(self.next_id()), to.tagged_fields()),
            };
            let Some(response) = self.call(key, version, id, &fields, body).await else {
                // A proxy may have closed only this side.
                sleep_until(expires).await;
                return None;
            };
            let Some(age) = deadline::age_in_refusal(&response) else { return Some(response) };
            *self.reported_age.lock() = Some((age, Instant::now()));
        }
    }

    /// `None` if the connection closes before the response.
    async fn call(&self, key: i16, version: i16, id: i32, fields: &[u8], body: &[u8]) -> Option<Bytes> {
        let (caller, response) = oneshot::channel();
        {
            let mut pending = self.pending.lock();
            if pending.closed {
                return None;
            }
            pending.silent_since.get_or_insert_with(Instant::now);
            pending.callers.insert(id, caller);
        }
        let _pending = PendingRequest { pending: &self.pending, id };
        let mut frame = BytesMut::new();
        put_request(&mut frame, key, version, id, fields, body);
        self.requests.send(frame.freeze()).await.ok()?;
        response.await.ok()
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl ConnectionEnd {
    /// The next frame to send. `None` once the connection should close.
    pub async fn next_request(&self) -> Option<Bytes> {
        self.queue.lock().await.recv().await
    }

    /// Queues a frame whose response nobody awaits, unless the queue is full.
    pub(crate) fn send_unasked(&self, frame: Bytes) {
        let _ = self.requests.upgrade().map(|requests| requests.try_send(frame));
    }

    /// `response` has at least [`RESPONSE_HEADER`] bytes.
    pub fn deliver(&self, response: Bytes) {
        self.pending.lock().deliver(response);
    }
}

impl Drop for ConnectionEnd {
    fn drop(&mut self) {
        close(&self.pending);
    }
}

/// Removes a request whose caller has given up.
struct PendingRequest<'a> {
    pending: &'a Mutex<PendingRequests>,
    id: i32,
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        self.pending.lock().callers.remove(&self.id);
    }
}

/// A frame with a flexible header (v2) and no client id.
pub(super) fn addressed_frame(
    key: i16,
    version: i16,
    id: i32,
    to: Option<&NodeIdentity>,
    body: &[u8],
) -> Bytes {
    let mut frame = BytesMut::new();
    put_frame(&mut frame, key, version, id, to, body);
    frame.freeze()
}

/// Appends an [`addressed_frame`] to a buffer.
pub(super) fn put_frame(
    frame: &mut BytesMut,
    key: i16,
    version: i16,
    id: i32,
    to: Option<&NodeIdentity>,
    body: &[u8],
) {
    put_request(frame, key, version, id, &tagged_fields(to), body);
}

fn tagged_fields(to: Option<&NodeIdentity>) -> Vec<u8> {
    to.map_or_else(|| vec![0], NodeIdentity::tagged_fields)
}

fn put_request(frame: &mut BytesMut, key: i16, version: i16, id: i32, tagged_fields: &[u8], body: &[u8]) {
    const HEADER: usize = 2 + 2 + 4 + 2;
    let len = HEADER + tagged_fields.len() + body.len();
    frame.reserve(4 + len);
    frame.put_i32(len as i32);
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(id);
    frame.put_i16(-1);
    frame.put_slice(tagged_fields);
    frame.put_slice(body);
}

async fn write(mut output: OwnedOutput, end: ConnectionEnd) {
    while let Some(frame) = end.next_request().await {
        if output.write_all(&frame).await.is_err() || output.flush().await.is_err() {
            break;
        }
    }
}

async fn read(input: OwnedInput, pending: Arc<Mutex<PendingRequests>>) {
    let mut input = BufReader::with_capacity(READ_BUFFER, input);
    let ended = read_responses(&mut input, &pending).await;
    pending.lock().error = ended.err();
    close(&pending);
}

async fn read_responses(
    input: &mut BufReader<OwnedInput>,
    pending: &Mutex<PendingRequests>,
) -> io::Result<()> {
    loop {
        let len = input.read_i32().await?;
        let len = usize::try_from(len).ok().filter(|len| (RESPONSE_HEADER..=MAX_RESPONSE).contains(len));
        let len = len.ok_or(io::ErrorKind::InvalidData)?;
        let mut response = BytesMut::with_capacity(len);
        let mut input = (&mut *input).take(len as u64);
        while response.len() < len {
            if input.read_buf(&mut response).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            pending.lock().silent_since = None;
        }
        if NodeIdentity::in_refusal(&response).is_some() {
            // Also if the caller has given up.
            pending.lock().closed = true;
        }
        pending.lock().deliver(response.freeze());
    }
}

fn close(pending: &Mutex<PendingRequests>) {
    let mut pending = pending.lock();
    pending.closed = true;
    pending.callers.clear();
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::addressee::Addressees;
    use common::testing::hang_limit;
    use common::types::BrokerId;
    use tokio::net::{TcpListener, TcpStream};
    use transport::wire::ResponseChunk;

    /// The time that tests wait for a silent peer.
    pub const SHORT: Duration = Duration::from_millis(500);

    async fn listen() -> (TcpListener, PeerClient) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, PeerClient::new(HostPort { host: "127.0.0.1".into(), port }, Dialer::default()))
    }

    /// A request for any node.
    pub fn frame(key: i16, version: i16, id: i32, body: &[u8]) -> Bytes {
        addressed_frame(key, version, id, None, body)
    }

    /// Reads one request. Returns its correlation id and body.
    pub async fn request(stream: &mut TcpStream) -> (i32, Vec<u8>) {
        let (_, id, body) = keyed_request(stream).await;
        (id, body)
    }

    /// Reads one request. Returns its API key, correlation id and body.
    pub(crate) async fn keyed_request(stream: &mut TcpStream) -> (i16, i32, Vec<u8>) {
        let mut frame = vec![0; stream.read_i32().await.unwrap() as usize];
        stream.read_exact(&mut frame).await.unwrap();
        let id = i32::from_be_bytes(frame[4..8].try_into().unwrap());
        let tagged_fields = NodeIdentity::in_request(&frame).map_or(1, |to| to.tagged_fields().len());
        (i16::from_be_bytes([frame[0], frame[1]]), id, frame[10 + tagged_fields..].to_vec())
    }

    pub async fn respond(stream: &mut TcpStream, id: i32, body: &[u8]) {
        let frame = [&(5 + body.len() as i32).to_be_bytes()[..], &id.to_be_bytes(), &[0], body].concat();
        stream.write_all(&frame).await.unwrap();
    }

    #[tokio::test]
    async fn responses_may_arrive_in_any_order() {
        let (listener, client) = listen().await;
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let first = request(&mut stream).await;
            let second = request(&mut stream).await;
            respond(&mut stream, 99, b"unknown correlation id").await;
            respond(&mut stream, second.0, &second.1).await;
            respond(&mut stream, first.0, &first.1).await;
        });
        let (one, two) =
            tokio::join!(client.call(1, 0, b"one", hang_limit()), client.call(1, 0, b"two", hang_limit()));
        assert_eq!((&*one.unwrap(), &*two.unwrap()), (&b"one"[..], &b"two"[..]));
        server.await.unwrap();
    }

    async fn refuse(stream: &mut TcpStream, id: i32, age: Duration) {
        let ResponseChunk::Bytes(refusal) = &deadline::refusal(id, age).0[0] else { unreachable!() };
        stream.write_all(refusal).await.unwrap();
    }

    /// Reads one request. Returns its correlation id and deadline.
    async fn request_with_deadline(stream: &mut TcpStream) -> (i32, Duration) {
        let mut frame = vec![0; stream.read_i32().await.unwrap() as usize];
        stream.read_exact(&mut frame).await.unwrap();
        assert!(NodeIdentity::in_request(&frame).is_some());
        (i32::from_be_bytes(frame[4..8].try_into().unwrap()), deadline::in_request(&frame).unwrap())
    }

    #[tokio::test]
    async fn a_deadline_counts_from_the_last_refusal_and_precedes_the_timeout() {
        let (listener, client) = listen().await;
        let client = client.meant_for(Addressees::default().get(BrokerId(2)));
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let (mut id, mut deadline) = request_with_deadline(&mut stream).await;
            assert_eq!(deadline, Duration::ZERO);
            for age in [hang_limit(), 9 * hang_limit()] {
                refuse(&mut stream, id, age).await;
                (id, deadline) = request_with_deadline(&mut stream).await;
                assert!((age..age + hang_limit()).contains(&deadline), "{deadline:?}");
            }
            respond(&mut stream, id, b"done").await;
            stream
        };
        let call = client.call_with(LateDelivery::Refused, 1, 15, b"", hang_limit());
        assert_eq!(&*tokio::join!(call, server).0.unwrap(), b"done");
    }

    #[tokio::test]
    async fn a_call_outlasts_its_deadline_if_the_connection_closes() {
        let (listener, client) = listen().await;
        let client = client.meant_for(Addressees::default().get(BrokerId(2)));
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let accepted = Instant::now();
            let (id, _) = request_with_deadline(&mut stream).await;
            refuse(&mut stream, id, Duration::ZERO).await;
            accepted + request_with_deadline(&mut stream).await.1
        };
        let (response, expires) =
            tokio::join!(client.call_with(LateDelivery::Refused, 1, 15, b"", hang_limit()), server);
        assert!(response.is_err() && Instant::now() >= expires);
    }

    #[tokio::test]
    async fn an_abandoned_connection_is_reset() {
        let (listener, client) = listen().await;
        client.connection_or_open().await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        drop(client);
        stream.ready(tokio::io::Interest::ERROR).await.unwrap();
    }

    #[tokio::test]
    async fn a_closed_connection_is_opened_again() {
        let (listener, client) = listen().await;
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            request(&mut stream).await;
            drop(stream);
            let (mut stream, _) = listener.accept().await.unwrap();
            let (id, body) = request(&mut stream).await;
            respond(&mut stream, id, &body).await;
        });
        let lost = client.call(1, 0, b"lost", hang_limit()).await.unwrap_err();
        assert!(!lost.unsent, "it may have had an effect");
        assert_eq!(&*client.call(1, 0, b"again", hang_limit()).await.unwrap(), b"again");
        server.await.unwrap();
    }

    #[tokio::test]
    async fn a_connection_opens_although_its_caller_timed_out() {
        let (listener, client) = listen().await;
        assert!(client.call(1, 0, b"", Duration::ZERO).await.is_err());
        listener.accept().await.unwrap();
    }

    #[tokio::test]
    async fn a_peer_that_refuses_or_is_silent_is_unreachable() {
        let (listener, client) = listen().await;
        client.connection_or_open().await.unwrap();
        let silent = client.call(1, 0, b"", SHORT).await.unwrap_err();
        assert!(!silent.unsent, "{silent}");
        drop(listener);
        let port = client.address.port;
        let refused = PeerClient::new(HostPort { host: "127.0.0.1".into(), port }, Dialer::default());
        assert!(refused.call(1, 0, b"", hang_limit()).await.unwrap_err().unsent);
        assert!(!refused.dial(hang_limit()).await);
        let nowhere = PeerClient::new(HostPort { host: "no such name".into(), port }, Dialer::default());
        assert!(nowhere.call(1, 0, b"", hang_limit()).await.unwrap_err().unsent);
    }

    #[tokio::test]
    async fn a_peer_is_alive_only_if_its_connection_stays_open() {
        let (listener, client) = listen().await;
        let (is_alive, _kept) = tokio::join!(client.dial(SHORT), listener.accept());
        assert!(is_alive);
        let (is_alive, ()) =
            tokio::join!(client.dial(hang_limit()), async { drop(listener.accept().await.unwrap()) });
        assert!(is_alive, "it has too many connections");
        drop(listener.accept().await.unwrap());
        // The kernel has accepted the connection before the listener closes, as when a process dies.
        let dies = async {
            drop(listener.accept().await.unwrap());
            drop(listener);
        };
        let (is_alive, ()) = tokio::join!(client.dial(hang_limit()), dies);
        assert!(!is_alive);
    }

    /// Runs in a child process with a low limit on open files.
    #[tokio::test]
    async fn a_lack_of_descriptors_is_no_evidence_against_a_peer() {
        const CHILD: &str = "NO_DESCRIPTORS_CHILD";
        if std::env::var_os(CHILD).is_some() {
            let (_listener, client) = listen().await;
            let _all: Vec<_> = std::iter::from_fn(|| std::fs::File::open("/dev/null").ok()).collect();
            return assert!(client.dial(hang_limit()).await);
        }
        let child = std::process::Command::new("sh")
            .args(["-c", "ulimit -n 64; exec \"$0\" a_lack_of_descriptors_is_no_evidence"])
            .arg(std::env::current_exe().unwrap())
            .env(CHILD, "1")
            .output()
            .unwrap();
        assert!(String::from_utf8_lossy(&child.stdout).contains("1 passed"), "{child:?}");
    }

    #[tokio::test]
    async fn a_response_of_absurd_size_closes_the_connection() {
        let (listener, client) = listen().await;
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            request(&mut stream).await;
            stream.write_all(&i32::MAX.to_be_bytes()).await.unwrap();
            stream
        });
        assert_eq!(client.call(1, 0, b"", hang_limit()).await.unwrap_err().reason, "invalid data");
        server.await.unwrap();
    }
}
