//! Listening sockets.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use thiserror::Error;

use common::seam::net::{TcpListener, listen};
use common::types::look_up;
use std::fmt;
use transport::tls::ServerSecurity;
use transport::wire::ClientInfo;

/// A listener that is bound but does not accept connections yet.
#[derive(Debug)]
pub struct BoundListener {
    pub(super) socket: TcpListener,
    pub(super) is_kept_open: bool,
    pub(super) terms: ListenerTerms,
}

/// The properties of a listener that its connections need.
#[derive(Clone, Debug)]
pub(super) struct ListenerTerms {
    pub name: Arc<str>,
    pub security: Arc<ServerSecurity>,
    /// `None` if no client of this listener may act as a node.
    pub nodes: Option<NodeCheck>,
}

/// Decides whether an identified client may send the large frames of nodes. The handler authorizes each request.
#[derive(Clone)]
pub struct NodeCheck(Arc<dyn Fn(&ClientInfo) -> bool + Send + Sync>);

impl NodeCheck {
    pub fn new(check: impl Fn(&ClientInfo) -> bool + Send + Sync + 'static) -> NodeCheck {
        NodeCheck(Arc::new(check))
    }
}

impl fmt::Debug for NodeCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeCheck")
    }
}

impl ListenerTerms {
    /// `None` if no client of this listener may act as a node.
    pub fn is_node(&self, client: &ClientInfo) -> Option<bool> {
        self.nodes.as_ref().map(|NodeCheck(check)| check(client))
    }
}

/// A listener that cannot be opened. The message says how to correct it.
#[derive(Debug, Error)]
pub enum BindError {
    #[error("listener {name}: cannot resolve host {host:?} ({source}); correct `listeners`")]
    Unresolved { name: Arc<str>, host: String, source: io::Error },
    #[error(
        "listener {name}: {address} is in use; stop the process that uses it, or set another port in `listeners`"
    )]
    Busy { name: Arc<str>, address: SocketAddr },
    #[error("listener {name}: cannot listen on {address}: {source}")]
    Failed { name: Arc<str>, address: SocketAddr, source: io::Error },
}

impl BoundListener {
    /// Binds `host:port`. An empty host is every address, port 0 any free port. Must run inside a tokio runtime.
    /// `backlog` is the length of the kernel's accept queue, which `net.core.somaxconn` limits.
    pub fn bind(name: &str, host: &str, port: u16, backlog: i32) -> Result<BoundListener, BindError> {
        let name: Arc<str> = name.into();
        let address = resolve(&name, host, port)?;
        let socket = listen(address, backlog).or_else(|error| without_ipv6(address, backlog, error));
        let socket = socket.map_err(|source| match source.kind() {
            io::ErrorKind::AddrInUse => BindError::Busy { name: name.clone(), address },
            _ => BindError::Failed { name: name.clone(), address, source },
        })?;
        let terms = ListenerTerms { name, security: Arc::default(), nodes: None };
        Ok(BoundListener { socket, is_kept_open: false, terms })
    }

    /// Secures the listener with TLS, SASL or both.
    #[must_use]
    pub fn secured_by(self, security: Arc<ServerSecurity>) -> BoundListener {
        BoundListener { terms: ListenerTerms { security, ..self.terms }, ..self }
    }

    /// Accepts private requests of other nodes too. From other clients, and on other listeners, such a request closes
    /// its connection before it is received, so that clients cannot use the memory that is reserved for nodes.
    #[must_use]
    pub fn for_peers(self, nodes: NodeCheck) -> BoundListener {
        BoundListener { terms: ListenerTerms { nodes: Some(nodes), ..self.terms }, ..self }
    }

    /// Accepts connections beyond `max.connections`. For a listener that clients do not use.
    #[must_use]
    pub fn without_connection_limit(self) -> BoundListener {
        BoundListener { is_kept_open: true, ..self }
    }

    /// The name in `listeners`.
    pub fn name(&self) -> &str {
        &self.terms.name
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// An empty host is every address. Of a name's addresses the first IPv4 address is chosen, as in Java, or else the
/// first of all.
fn resolve(name: &Arc<str>, host: &str, port: u16) -> Result<SocketAddr, BindError> {
    if host.is_empty() {
        return Ok((Ipv6Addr::UNSPECIFIED, port).into());
    }
    let unresolved = |source| BindError::Unresolved { name: name.clone(), host: host.to_owned(), source };
    let literal = host.trim_start_matches('[').trim_end_matches(']');
    let found = look_up(literal, port).map_err(unresolved)?;
    let chosen = found.iter().find(|address| address.is_ipv4()).or(found.first());
    chosen.copied().ok_or_else(|| unresolved(io::ErrorKind::NotFound.into()))
}

/// On a machine without IPv6, listens on every IPv4 address instead of every address.
fn without_ipv6(address: SocketAddr, backlog: i32, error: io::Error) -> io::Result<TcpListener> {
    if error.kind() == io::ErrorKind::AddrInUse || address.ip() != Ipv6Addr::UNSPECIFIED {
        return Err(error);
    }
    listen((Ipv4Addr::UNSPECIFIED, address.port()).into(), backlog)
}
