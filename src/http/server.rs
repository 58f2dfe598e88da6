//! The listeners, their connection limits, and TLS.

use super::connection::{self, IDLE_TIMEOUT, REQUEST_TIMEOUT};
use super::handshakes::HttpsSelector;
use super::login::{Visitor, VisitorCertificate};
use super::routes::HttpRoutes;
use crate::api::Node;
use common::seam;
use config::HostPort;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use transport::tls::Stream;

/// For each listener. Further connections wait in its backlog.
const MAX_CONNECTIONS: usize = 100;
/// Fewer, so that idle browsers and scrapers leave connections for health checks.
const MAX_KEPT_ALIVE: usize = MAX_CONNECTIONS / 2;
/// The pause after an accept failed for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The first byte of a client that uses TLS.
const TLS_HANDSHAKE: u8 = 0x16;

#[derive(Debug, Error)]
#[error("{0}: cannot listen on {1}: {2}; correct the address")]
pub struct HttpBindError(&'static str, HostPort, io::Error);

pub struct HttpServer {
    listeners: Vec<TcpListener>,
}

struct Shared {
    routes: HttpRoutes,
    node: Arc<OnceLock<Node>>,
    keep_alive: Semaphore,
    tls: HttpsSelector,
}

impl HttpServer {
    /// Skips an address that is in use: several nodes may share a machine, and each must still serve Kafka clients.
    pub fn bind(addresses: &[HostPort]) -> Result<HttpServer, HttpBindError> {
        let mut listeners = vec![];
        for address in addresses {
            match listen(address) {
                Ok(listener) => listeners.push(listener),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    tracing::warn!(
                        "{address} is in use, so this node cannot serve metrics there; set \
                         drave.http.listeners to another address"
                    );
                }
                Err(error) => return Err(HttpBindError("drave.http.listeners", address.clone(), error)),
            }
        }
        Ok(HttpServer { listeners })
    }

    /// Fails if any address of this setting is in use.
    pub(crate) fn bind_all(
        setting: &'static str,
        addresses: &[HostPort],
    ) -> Result<HttpServer, HttpBindError> {
        let listeners =
            addresses.iter().map(|it| listen(it).map_err(|error| HttpBindError(setting, it.clone(), error)));
        Ok(HttpServer { listeners: listeners.collect::<Result<_, _>>()? })
    }

    /// The first address that was bound.
    pub fn address(&self) -> Option<SocketAddr> {
        self.listeners.first()?.local_addr().ok()
    }

    /// Serves until the current runtime ends. TLS is available once `node` is set, because it has the certificate.
    pub fn spawn(self, routes: HttpRoutes, node: Arc<OnceLock<Node>>, tls: HttpsSelector) {
        let shared = Arc::new(Shared { routes, node, tls, keep_alive: Semaphore::new(MAX_KEPT_ALIVE) });
        for listener in self.listeners {
            match tokio::net::TcpListener::from_std(listener) {
                Ok(listener) => _ = seam::spawn(accept(listener, shared.clone())),
                Err(error) => tracing::warn!(%error, "an HTTP listener cannot accept connections"),
            }
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "simulated nodes have no HTTP server")]
fn listen(address: &HostPort) -> io::Result<TcpListener> {
    // The second address is for machines without IPv6.
    let every: [SocketAddr; 2] =
        [(Ipv6Addr::UNSPECIFIED, address.port).into(), (Ipv4Addr::UNSPECIFIED, address.port).into()];
    let listener = match address.host.as_str() {
        "" => TcpListener::bind(&every[..])?,
        host => TcpListener::bind((host, address.port))?,
    };
    listener.set_nonblocking(true)?;
    Ok(listener)
}

async fn accept(listener: tokio::net::TcpListener, shared: Arc<Shared>) {
    let connections = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Ok(permit) = connections.clone().acquire_owned().await {
        let Ok((socket, remote)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        // IPv4 clients of a dual-stack socket have IPv4-mapped addresses.
        let remote = SocketAddr::new(remote.ip().to_canonical(), remote.port());
        let shared = shared.clone();
        seam::spawn(async move {
            if let Ok(Some((stream, visitor))) = timeout(REQUEST_TIMEOUT, shared.open(socket, remote)).await {
                connection::serve(&shared.routes, &shared.keep_alive, stream, &visitor).await;
            }
            drop(permit);
        });
    }
}

impl Shared {
    /// Completes a TLS handshake if the client begins one. `None` if that fails, or if the client sends nothing.
    async fn open(&self, socket: TcpStream, remote: SocketAddr) -> Option<(Stream, Visitor)> {
        socket.set_nodelay(true).ok()?;
        let mut first = [0];
        let Ok(Ok(1)) = timeout(IDLE_TIMEOUT, socket.peek(&mut first)).await else { return None };
        let socket = seam::net::of_kernel(socket);
        if first != [TLS_HANDSHAKE] {
            return Some((Stream::Plain(socket), Visitor::plain(remote)));
        }
        let (tls, listener) = (self.tls)(self.node.get()?)?;
        let (stream, name) = tls.accept(socket).await.ok()?;
        let certificate = name.map(|name| VisitorCertificate { listener: listener.to_owned(), name });
        Some((stream, Visitor { remote, is_encrypted: true, certificate }))
    }
}
