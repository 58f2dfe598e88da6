//! Opens HTTP connections, and keeps a few for later requests.

use super::HttpError;
use super::yielding::{MeterSlot, YieldingStream};
use crate::resolver::RESOLVER;
use crate::tls::{ClientTls, Stream};
use bytes::Bytes;
use common::seam::bucket::TransferMeter;
use common::seam::net::{self, TcpStream};
use config::HostPort;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use std::io;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use url::Url;

/// For each address of a host, which may have one that this node cannot reach.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Firewalls drop idle connections silently, and a request on such a connection would time out.
const MAX_IDLE_TIME: Duration = Duration::from_secs(30);
/// Enough for the parallel downloads from an object store.
const MAX_IDLE_CONNECTIONS: usize = 32;
/// Received bytes are copied once more, and should still be in the CPU cache then. Also limits response headers.
const READ_BUFFER_BYTES: usize = 128 << 10;

#[derive(Debug)]
pub(super) struct HttpPool {
    tls: Option<ClientTls>,
    /// Each with the end of its last response.
    idle: Mutex<Vec<(PooledConnection, Instant)>>,
}

#[derive(Debug)]
pub(super) struct PooledConnection {
    server: HostPort,
    sender: SendRequest<Full<Bytes>>,
    meter: MeterSlot,
    /// Owns the socket. Dropping it closes the connection, even if the server hangs.
    _task: JoinSet<hyper::Result<()>>,
}

impl HttpPool {
    pub fn new(tls: Option<ClientTls>) -> HttpPool {
        HttpPool { tls, idle: Mutex::default() }
    }

    /// The body of the response can be read as long as the connection exists.
    pub async fn send(
        &self,
        url: &Url,
        request: Request<Full<Bytes>>,
    ) -> Result<(PooledConnection, Response<Incoming>), HttpError> {
        let (host, port) = url.host_str().zip(url.port_or_known_default()).ok_or(HttpError::Scheme)?;
        let server = HostPort { host: host.trim_matches(['[', ']']).to_owned(), port };
        if let Some(mut connection) = self.take(&server)
            && let Ok(response) = connection.send(request.clone()).await
        {
            return Ok((connection, response));
        }
        let mut connection = self.open(server).await?;
        let response = connection.send(request).await?;
        Ok((connection, response))
    }

    /// Takes back a connection whose response was read completely.
    pub fn keep(&self, connection: PooledConnection) {
        let mut idle = self.idle.lock();
        if idle.len() < MAX_IDLE_CONNECTIONS {
            idle.push((connection, Instant::now()));
        }
    }

    fn take(&self, server: &HostPort) -> Option<PooledConnection> {
        let mut idle = self.idle.lock();
        idle.retain(|(connection, since)| since.elapsed() < MAX_IDLE_TIME && !connection.sender.is_closed());
        let newest = idle.iter().rposition(|(connection, _)| connection.server == *server)?;
        Some(idle.remove(newest).0)
    }

    async fn open(&self, server: HostPort) -> Result<PooledConnection, HttpError> {
        let socket = connect(&server).await?;
        socket.set_nodelay(true)?;
        // Otherwise a slow upload looks silent while megabytes drain from the kernel's buffer.
        common::seam::net::limit_unsent(&socket, 64 << 10);
        let stream = match &self.tls {
            Some(tls) => tls.connect(&server.host, socket).await?,
            None => Stream::Plain(socket),
        };
        let meter = MeterSlot::default();
        // Otherwise the connection copies each body, and keeps a buffer of that size.
        let (sender, connection) = http1::Builder::new()
            .writev(true)
            .max_buf_size(READ_BUFFER_BYTES)
            .handshake(TokioIo::new(YieldingStream(stream, meter.clone())))
            .await?;
        let mut task = JoinSet::new();
        task.spawn(connection);
        Ok(PooledConnection { server, sender, meter, _task: task })
    }
}

impl PooledConnection {
    async fn send(&mut self, request: Request<Full<Bytes>>) -> hyper::Result<Response<Incoming>> {
        *self.meter.lock() = TransferMeter::current();
        self.sender.ready().await?;
        self.sender.send_request(request).await
    }
}

/// Connects to the first address of the host that accepts in time.
async fn connect(server: &HostPort) -> io::Result<TcpStream> {
    let mut failure = io::Error::from(io::ErrorKind::NotFound);
    for address in RESOLVER.resolve(server).await? {
        match timeout(CONNECT_TIMEOUT, net::connect(address)).await {
            Ok(Ok(socket)) => return Ok(socket),
            Ok(Err(error)) => failure = error,
            Err(elapsed) => failure = elapsed.into(),
        }
    }
    Err(failure)
}
