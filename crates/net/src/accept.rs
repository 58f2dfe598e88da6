//! The accept loop of a listener. It survives errors of single connections and a full file table.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tracing::debug;

use super::connection::{self, AcceptedClient};
use super::foreign::{self, ForeignProtocol};
use super::listener::BoundListener;
use super::server::{ConnectionContext, ConnectionSettings, RequestHandler};
use super::surplus::SurplusConnections;
use super::time_slice;
use common::metrics::{CONNECTIONS, ConnectionGroup};
use common::seam::CatchPanic;
use common::seam::net::{TcpStream, tune};

/// The pause after an accept failed for lack of file descriptors or memory. The connection stays in the kernel's accept
/// queue.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

pub(super) enum ListenerProtocol {
    Kafka(Arc<dyn RequestHandler>),
    Foreign(Arc<dyn ForeignProtocol>),
}

/// Accepts connections until `stop` is true, then closes the listening socket.
pub(super) async fn run(
    listener: BoundListener,
    service: ListenerProtocol,
    shared: Arc<ConnectionContext>,
    mut stop: watch::Receiver<bool>,
) {
    let surplus = SurplusConnections::new(shared.descriptors.clone());
    loop {
        let accepted = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            accepted = listener.socket.accept() => accepted,
        };
        match accepted {
            Ok((stream, remote)) => {
                start_connection(stream, remote, &listener, &surplus, &service, &shared).await
            }
            Err(e) if is_client_error(&e) => debug!("accept failed: {e}"),
            Err(e) => {
                shared
                    .warnings
                    .warn(format_args!("listener {}: cannot accept connections: {e}", listener.name()));
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Whether the client closed the connection before it was accepted.
fn is_client_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted)
}

async fn start_connection(
    stream: TcpStream,
    remote: SocketAddr,
    listener: &BoundListener,
    surplus: &Arc<SurplusConnections>,
    service: &ListenerProtocol,
    shared: &Arc<ConnectionContext>,
) {
    // IPv4 clients of a dual-stack socket have IPv4-mapped addresses.
    let remote = SocketAddr::new(remote.ip().to_canonical(), remote.port());
    let slot = match shared.registry.register(remote.ip(), listener.is_kept_open) {
        Ok(slot) => slot,
        Err(refusal) => {
            return shared.warnings.warn(format_args!(
                "listener {}: rejected a connection from {remote}: {refusal}",
                listener.name()
            ));
        }
    };
    if !listener.is_kept_open
        && let Err(delay) = shared.settings.client_quotas.admit_connection(remote.ip())
    {
        shared.warnings.warn(format_args!(
            "listener {}: rejected a connection from {remote}: reached connection_creation_rate for this \
             address",
            listener.name()
        ));
        let Some(descriptor) = shared.descriptors.take(remote.ip()) else { return };
        // The client would try again at once.
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            drop((stream, slot, descriptor));
        });
        return;
    }
    let ConnectionSettings { send_buffer, receive_buffer, .. } = shared.settings;
    if let Err(e) = tune(&stream, send_buffer, receive_buffer) {
        return debug!("{remote}: {e}");
    }
    let Some(class) = surplus.admit(&slot, remote.ip()).await else { return };
    let counted = CONNECTIONS.open(ConnectionGroup::Listener(listener.terms.name.clone()));
    let accepted =
        AcceptedClient { socket: stream, remote, listener: listener.terms.clone(), slot, class, counted };
    match service {
        ListenerProtocol::Kafka(service) => {
            let task = CatchPanic(Box::pin(connection::run(accepted, service.clone(), shared.clone())));
            tokio::spawn(time_slice::timed(task, shared.load.clone()));
        }
        ListenerProtocol::Foreign(protocol) => {
            tokio::spawn(CatchPanic(Box::pin(foreign::run(accepted, protocol.clone(), shared.clone()))));
        }
    }
}
