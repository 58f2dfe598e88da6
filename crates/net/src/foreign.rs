//! Connections that speak another protocol than Kafka's, under the same limits on their number and time.

use super::connection::{AcceptedClient, handshake, report_failure};
use super::login::{LOGIN_TIMEOUT, PendingLogin};
use super::registry::{ConnectionControl, ShutdownPhase};
use super::server::ConnectionContext;
use super::surplus::ConnectionClass;
use futures_util::future::BoxFuture;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::{Instant, sleep_until};
use transport::tls::Stream;

pub trait ForeignProtocol: Send + Sync + 'static {
    /// Whether connections count as pending logins until [`ForeignConnection::request_admitted`].
    fn requires_login(&self) -> bool;

    /// Serves a connection. The future is dropped when the connection has to close.
    fn serve<'a>(&'a self, stream: Stream, connection: &'a ForeignConnection) -> BoxFuture<'a, ()>;
}

pub struct ForeignConnection {
    pub remote: SocketAddr,
    control: Arc<ConnectionControl>,
    max_idle: Duration,
    closes_at: Mutex<Instant>,
    pending_login: Mutex<Option<PendingLogin>>,
}

impl ForeignConnection {
    /// An identified client has sent a request, whose response can take up to `duration`.
    pub fn request_admitted(&self, duration: Duration) {
        *self.pending_login.lock() = None;
        *self.closes_at.lock() = Instant::now() + duration + self.max_idle;
    }

    /// Waits until the server begins to stop. Only the task of the connection may call it.
    pub async fn stopping(&self) {
        self.control.stopping().await;
    }

    async fn idle(&self) {
        let deadline = || Some(*self.closes_at.lock()).filter(|at| *at > Instant::now());
        while let Some(at) = deadline() {
            sleep_until(at).await;
        }
    }
}

pub(super) async fn run(
    accepted: AcceptedClient,
    protocol: Arc<dyn ForeignProtocol>,
    shared: Arc<ConnectionContext>,
) {
    let AcceptedClient { socket, remote, listener, slot, class, counted: _counted } = accepted;
    // Surplus descriptors are for nodes and commands.
    if matches!(class, ConnectionClass::Surplus(_)) {
        return shared.descriptors.count_rejection();
    }
    let tls = listener.security.tls();
    let pending_login = (tls.is_some() || protocol.requires_login()).then(|| shared.logins.add(&slot));
    let stream = match handshake(tls.as_deref(), socket, &slot).await {
        Ok((stream, _)) => stream,
        Err(reason) => return report_failure(&shared, remote, &listener.name, &reason),
    };
    let connection = ForeignConnection {
        remote,
        control: slot.control.clone(),
        // The setting can be too large for an instant.
        max_idle: shared.settings.max_idle.min(Duration::from_secs(u32::MAX.into())),
        closes_at: Mutex::new(Instant::now() + LOGIN_TIMEOUT),
        pending_login: Mutex::new(pending_login),
    };
    let closing = poll_fn(|cx| match slot.control.poll_phase(cx) {
        ShutdownPhase::Closing => Poll::Ready(()),
        ShutdownPhase::Serving | ShutdownPhase::Draining => Poll::Pending,
    });
    tokio::select! {
        biased;
        () = protocol.serve(stream, &connection) => {}
        () = closing => {}
        () = connection.idle() => {}
    }
}
