//! The steps from an accepted socket to a connection that receives requests.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::time::timeout;

use super::{Connection, OpenConnection, log_close};
use crate::close::CloseReason;
use crate::disconnect::DisconnectDetector;
use crate::idle::IdleTimer;
use crate::listener::ListenerTerms;
use crate::login::LOGIN_TIMEOUT;
use crate::reader::FrameReader;
use crate::registry::ConnectionSlot;
use crate::replies::Replies;
use crate::server::{ConnectionContext, RequestHandler};
use crate::surplus::ConnectionClass;
use common::audit::{AuditEvent, AuditOutcome, AuditedClient};
use common::metrics::{CONNECTIONS, CountedConnection};
use common::seam::net::TcpStream;
use transport::tls::{ServerTls, Stream};
use transport::wire::ClientInfo;

/// A client whose connection was accepted.
pub(crate) struct AcceptedClient {
    pub socket: TcpStream,
    pub remote: SocketAddr,
    pub listener: ListenerTerms,
    pub slot: ConnectionSlot,
    pub class: ConnectionClass,
    pub counted: Option<CountedConnection>,
}

/// Logs the reason if the connection closes instead.
pub(super) async fn open(
    accepted: AcceptedClient,
    service: Arc<dyn RequestHandler>,
    shared: Arc<ConnectionContext>,
) -> Option<Box<OpenConnection>> {
    let remote = accepted.remote;
    let name = accepted.listener.name.clone();
    match try_open(accepted, &*service, &shared).await {
        Ok(opened) => Some(opened),
        Err(reason) => {
            report_failure(&shared, remote, &name, &reason);
            None
        }
    }
}

pub(crate) fn report_failure(
    shared: &ConnectionContext,
    remote: SocketAddr,
    name: &Arc<str>,
    reason: &CloseReason,
) {
    if reason.is_fault() {
        CONNECTIONS.login(name, false);
    }
    if let CloseReason::Handshake(error) = reason
        && error.is_refused_client()
    {
        let (address, listener) = (remote.ip().to_string(), Some(name.to_string()));
        let client = AuditedClient { address, listener, ..AuditedClient::default() };
        AuditEvent::certificate_login(client).record(&AuditOutcome::failure(error));
    }
    log_close(shared, remote, name, reason);
}

/// Completes the TLS handshake, if the listener uses TLS. Also returns the name in the client's certificate.
pub(crate) async fn handshake(
    tls: Option<&ServerTls>,
    socket: TcpStream,
    slot: &ConnectionSlot,
) -> Result<(Stream, Option<String>), CloseReason> {
    let Some(tls) = tls else { return Ok((Stream::Plain(socket), None)) };
    // Boxed, because connections without TLS need no memory for it.
    let handshake = Box::pin(timeout(LOGIN_TIMEOUT, tls.accept(socket)));
    tokio::select! {
        biased;
        opened = handshake => Ok(opened.map_err(|_| CloseReason::NoLogin)??),
        () = slot.control.stopping() => Err(CloseReason::Stopped),
    }
}

async fn try_open(
    accepted: AcceptedClient,
    service: &dyn RequestHandler,
    shared: &Arc<ConnectionContext>,
) -> Result<Box<OpenConnection>, CloseReason> {
    let AcceptedClient { socket, remote, listener, slot, class, counted } = accepted;
    let tls = listener.security.tls();
    let sasl = listener.security.sasl();
    let pending_login = (tls.is_some() || sasl.is_some()).then(|| shared.logins.add(&slot));
    let (stream, certificate) = handshake(tls.as_deref(), socket, &slot).await?;
    if tls.is_some() && sasl.is_none() {
        CONNECTIONS.login(&listener.name, true);
    }
    let is_by_certificate = certificate.is_some() && sasl.is_none();
    let peer = ClientInfo::new(slot.id, remote, listener.name.clone()).identified_by(sasl, certificate);
    if is_by_certificate {
        peer.hold_login(AuditEvent::certificate_login(peer.audited(None)).hold());
    }
    let peer = Arc::new(peer);
    shared.clients.add(&peer);
    if peer.login.is_some() {
        slot.control.track_login(&peer);
    }
    let max_idle = shared.settings.max_idle;
    let max_idle = if peer.is_identified() { max_idle } else { max_idle.min(LOGIN_TIMEOUT) };
    let mut reader = FrameReader::new(shared.settings.max_login_bytes, false);
    let mut connection = Connection {
        replies: Replies::default(),
        idle: IdleTimer::new(max_idle),
        disconnect: DisconnectDetector::default(),
        slot,
        class,
        listener,
        pending_login,
        held_login: None,
        stream_handler: None,
        peer,
        shared: shared.clone(),
    };
    if connection.peer.is_identified() {
        connection.admit(&mut reader, service);
    }
    Ok(Box::new(OpenConnection { stream, reader, connection, _counted: counted }))
}
