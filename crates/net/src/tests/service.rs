//! The test service, and a client for it.
//!
//! The first byte of a request selects its outcome:
//!
//! | byte | outcome |
//! |---|---|
//! | `n` | an immediate response |
//! | `w` | a response after the request's gate opens; until then the request has not taken effect |
//! | `l` | a parked response, which is ready after the gate opens |
//! | `h` | as `l`, while it keeps the memory charge of the request |
//! | `e` | as `l`, but the response is empty |
//! | `x` | no response |
//! | `t` | no response; the request takes a millisecond of a paused clock, and does not yield |
//! | `c` | the connection closes |
//! | `b` | a response of 64 KiB |
//! | `f` | the file of the service |
//! | `s` | an immediate response; [`RepeatingStream`] takes over the connection |

use common::testing::hang_limit;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::FutureExt;
use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use storage::disk::{FileSlice, WriteBack, WritePriority};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::stream::RepeatingStream;
use crate::{BoundListener, ConnectionSettings, NodeCheck, Server};
use transport::wire::header::PEER_KEYS;
use transport::wire::{ClientInfo, Outgoing, RequestFrame, ResponseChunk, ResponseFrame};

pub const BIG_REPLY: usize = 64 * 1024;

#[derive(Clone, Default)]
pub struct TestService {
    pub gates: Arc<Mutex<HashMap<i32, Arc<Semaphore>>>>,
    /// Requests that were passed to the service.
    pub started: Arc<AtomicUsize>,
    /// Parked responses.
    pub parked: Arc<AtomicUsize>,
    pub file: Option<FileSlice>,
    /// Is charged for each request.
    pub disk: Arc<WriteBack>,
}

/// Is counted until it is dropped.
struct Counted(Arc<AtomicUsize>);

impl Counted {
    fn new(count: &Arc<AtomicUsize>) -> Counted {
        count.fetch_add(1, Ordering::SeqCst);
        Counted(count.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl TestService {
    fn gate(&self, id: i32) -> Arc<Semaphore> {
        self.gates.lock().entry(id).or_insert_with(|| Arc::new(Semaphore::new(0))).clone()
    }

    pub fn open(&self, id: i32) {
        self.gate(id).add_permits(1);
    }

    pub async fn handle(self, frame: RequestFrame) -> Outgoing {
        self.started.fetch_add(1, Ordering::SeqCst);
        let id = frame.header.correlation_id;
        let gate = self.gate(id);
        match frame.body[0] {
            b'n' => Outgoing::Now(reply(id, &[ResponseChunk::Bytes(frame.body)])),
            b's' => Outgoing::Stream(reply(id, &[]), Box::<RepeatingStream>::default()),
            b'x' => Outgoing::Nothing,
            b't' => {
                tokio::time::advance(Duration::from_millis(1)).now_or_never();
                Outgoing::Nothing
            }
            b'c' => Outgoing::Close("requested by the test"),
            b'b' => Outgoing::Now(reply(id, &[ResponseChunk::Bytes(vec![7; BIG_REPLY].into())])),
            b'f' => Outgoing::Now(reply(
                id,
                &[ResponseChunk::File(self.file.unwrap()), ResponseChunk::Bytes("end".into())],
            )),
            b'w' => {
                let _ = gate.acquire().await.unwrap();
                Outgoing::Now(reply(id, &[ResponseChunk::Bytes(frame.body)]))
            }
            b'e' => Outgoing::Later(Box::pin(async move {
                let _ = gate.acquire().await.unwrap();
                ResponseFrame::default()
            })),
            b'h' => Outgoing::Later(Box::pin(async move {
                let _charge = frame.hold;
                let _ = gate.acquire().await.unwrap();
                reply(id, &[ResponseChunk::Bytes(frame.body)])
            })),
            b'l' => {
                let counted = Counted::new(&self.parked);
                Outgoing::Later(Box::pin(async move {
                    let _ = gate.acquire().await.unwrap();
                    drop(counted);
                    reply(id, &[ResponseChunk::Bytes(frame.body)])
                }))
            }
            other => panic!("unknown request {other}"),
        }
    }
}

fn reply(id: i32, body: &[ResponseChunk]) -> ResponseFrame {
    let len: usize = body.iter().map(ResponseChunk::len).sum();
    let mut head = BytesMut::new();
    head.put_u32(4 + len as u32);
    head.put_i32(id);
    let mut chunks = vec![ResponseChunk::Bytes(head.freeze())];
    chunks.extend(body.iter().map(|chunk| match chunk {
        ResponseChunk::Bytes(bytes) => ResponseChunk::Bytes(bytes.clone()),
        ResponseChunk::File(slice) => ResponseChunk::File(slice.clone()),
    }));
    ResponseFrame(chunks)
}

pub fn settings() -> ConnectionSettings {
    ConnectionSettings {
        max_request_bytes: 1 << 20,
        max_login_bytes: 64 << 10,
        max_idle: Duration::from_secs(600),
        max_connections: usize::MAX,
        max_connections_per_ip: usize::MAX,
        per_ip_overrides: Default::default(),
        send_buffer: None,
        receive_buffer: None,
        client_quotas: Default::default(),
        queued_max_request_bytes: 1 << 30,
    }
}

/// Starts a server for clients and nodes. Returns it and its address.
pub fn serve(settings: ConnectionSettings, service: &TestService) -> (Server, SocketAddr) {
    serve_on(
        BoundListener::bind("TEST", "127.0.0.1", 0, 64).unwrap().for_peers(NodeCheck::new(|_| true)),
        settings,
        service,
    )
}

/// Starts a server for clients only.
pub fn serve_clients(settings: ConnectionSettings, service: &TestService) -> (Server, SocketAddr) {
    serve_on(BoundListener::bind("TEST", "127.0.0.1", 0, 64).unwrap(), settings, service)
}

fn serve_on(
    listener: BoundListener,
    settings: ConnectionSettings,
    service: &TestService,
) -> (Server, SocketAddr) {
    let address = listener.local_addr().unwrap();
    let server = Server::new(settings);
    let service = service.clone();
    let handle = move |client: Arc<ClientInfo>, frame: RequestFrame| {
        client.disk_share.charge(&service.disk, WritePriority::Producer, frame.body.len());
        service.clone().handle(frame)
    };
    server.serve(listener, Arc::new(handle));
    (server, address)
}

/// A frame with the header of a Produce request.
pub fn request(id: i32, body: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    frame.put_u32(10 + body.len() as u32);
    frame.put_i16(ApiKey::Produce as i16);
    frame.put_i16(3);
    frame.put_i32(id);
    frame.put_i16(-1);
    frame.put_slice(body);
    frame
}

/// A frame with the header of a client's Fetch request.
pub fn fetch_request(id: i32, body: &[u8]) -> Vec<u8> {
    let mut frame = request(id, body);
    frame[4..6].copy_from_slice(&(ApiKey::Fetch as i16).to_be_bytes());
    frame
}

/// A frame with the header of a private request, which is flexible.
pub fn peer_request(id: i32, body: &[u8]) -> Vec<u8> {
    let mut frame = request(id, &[&[0], body].concat());
    frame[4..6].copy_from_slice(&PEER_KEYS.start.to_be_bytes());
    frame
}

pub struct Client(pub TcpStream);

impl Client {
    pub async fn connect(address: SocketAddr) -> Client {
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Client(stream)
    }

    pub async fn send(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).await.unwrap();
    }

    /// The correlation id and body of the next response; `None` if the server has closed the connection.
    pub async fn reply(&mut self) -> Option<(i32, Bytes)> {
        let len = self.0.read_u32().await.ok()? as usize;
        let id = self.0.read_i32().await.ok()?;
        let mut body = vec![0; len - 4];
        self.0.read_exact(&mut body).await.ok()?;
        Some((id, body.into()))
    }

    pub async fn call(&mut self, id: i32, body: &[u8]) -> Option<Bytes> {
        self.send(&request(id, body)).await;
        let (answered, body) = self.reply().await?;
        assert_eq!(answered, id);
        Some(body)
    }

    /// Waits until the server closes the connection, without another response.
    pub async fn closed(&mut self) {
        assert_eq!(self.reply().await, None);
    }
}

/// Fails the test if `work` takes longer than the hang limit.
pub async fn in_time<T>(work: impl Future<Output = T>) -> T {
    timeout(hang_limit(), work).await.expect("test step timed out")
}
