//! The server: all listeners and connections of a process, and their shutdown.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use storage::sync::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::accept::{self, ListenerProtocol};
use super::budget::MemoryBudgets;
use super::descriptors::DescriptorBudget;
use super::foreign::ForeignProtocol;
use super::listener::BoundListener;
use super::load::RequestLoad;
use super::login::PendingLogins;
use super::registry::{ConnectionLimits, ConnectionRegistry, ShutdownPhase};
use common::metrics::LogThrottle;
use common::quota::ClientQuotas;
use common::seam;
use transport::wire::client_traffic::OpenClients;
use transport::wire::node_identity::NodeIdentity;
use transport::wire::{ClientInfo, Outgoing, RequestFrame};

/// Handles requests. The next request of a connection waits until the future is ready, so that requests take effect in
/// order. The frame stays charged to the memory budget until then.
pub trait RequestHandler: Send + Sync + 'static {
    /// The identity of this node. Requests that name another one never reach the handler.
    fn identity(&self) -> Option<NodeIdentity> {
        None
    }

    /// Handles a request that takes effect without a wait, and keeps no part of its frame. `None` leaves the request to
    /// [`RequestHandler::call`], whose future costs more than most of these requests.
    fn call_at_once(&self, _peer: &Arc<ClientInfo>, _frame: &RequestFrame) -> Option<Outgoing> {
        None
    }

    fn call(&self, peer: Arc<ClientInfo>, frame: RequestFrame) -> BoxFuture<'_, Outgoing>;

    /// Whether an identified client may use the descriptors that are reserved for other nodes.
    fn is_node(&self, _peer: &ClientInfo) -> bool {
        false
    }
}

#[cfg(test)]
impl<F, Fut> RequestHandler for F
where
    F: Fn(Arc<ClientInfo>, RequestFrame) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Outgoing> + Send + 'static,
{
    fn call(&self, peer: Arc<ClientInfo>, frame: RequestFrame) -> BoxFuture<'_, Outgoing> {
        Box::pin(self(peer, frame))
    }
}

/// The configuration of all connections.
#[derive(Clone, Debug)]
pub struct ConnectionSettings {
    /// `socket.request.max.bytes`
    pub max_request_bytes: usize,
    /// `sasl.server.max.receive.size`: the limit before the login.
    pub max_login_bytes: usize,
    /// `connections.max.idle.ms`
    pub max_idle: Duration,
    /// `max.connections`
    pub max_connections: usize,
    /// `max.connections.per.ip`
    pub max_connections_per_ip: usize,
    /// `max.connections.per.ip.overrides`
    pub per_ip_overrides: HashMap<IpAddr, usize>,
    /// `socket.send.buffer.bytes`; `None` is the kernel's default.
    pub send_buffer: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` is the kernel's default.
    pub receive_buffer: Option<usize>,
    pub client_quotas: Arc<ClientQuotas>,
    /// `queued.max.request.bytes`; [`super::budget::default_budget_bytes`] if it is -1.
    pub queued_max_request_bytes: usize,
}

/// The listeners and connections of one process.
#[derive(Debug)]
pub struct Server {
    shared: Arc<ConnectionContext>,
    stop: watch::Sender<bool>,
    accepting: Mutex<Vec<JoinHandle<()>>>,
}

/// The state that all connections share.
#[derive(Debug)]
pub(super) struct ConnectionContext {
    pub settings: ConnectionSettings,
    pub budgets: MemoryBudgets,
    pub descriptors: Arc<DescriptorBudget>,
    pub registry: Arc<ConnectionRegistry>,
    pub logins: Arc<PendingLogins>,
    pub load: Arc<RequestLoad>,
    pub clients: Arc<OpenClients>,
    pub warnings: LogThrottle,
}

impl Server {
    pub fn new(settings: ConnectionSettings) -> Server {
        Server::within(settings, Arc::default())
    }

    /// A server whose connections count against a budget.
    pub fn within(settings: ConnectionSettings, descriptors: Arc<DescriptorBudget>) -> Server {
        let limits = ConnectionLimits {
            all: settings.max_connections,
            per_ip: settings.max_connections_per_ip,
            overrides: settings.per_ip_overrides.clone(),
        };
        let shared = ConnectionContext {
            budgets: MemoryBudgets::new(settings.queued_max_request_bytes),
            registry: Arc::new(ConnectionRegistry::new(limits)),
            descriptors,
            logins: Arc::default(),
            load: Arc::default(),
            clients: Arc::default(),
            warnings: LogThrottle::default(),
            settings,
        };
        Server { shared: Arc::new(shared), stop: watch::Sender::new(false), accepting: Mutex::default() }
    }

    /// Accepts connections on `listener` and passes their requests to `service`. Spawns tasks on the current runtime.
    pub fn serve(&self, listener: BoundListener, service: Arc<dyn RequestHandler>) {
        self.accept(listener, ListenerProtocol::Kafka(service));
    }

    /// The same for another protocol than Kafka's. Its connections count towards the same limits.
    pub fn serve_foreign(&self, listener: BoundListener, protocol: Arc<dyn ForeignProtocol>) {
        self.accept(listener, ListenerProtocol::Foreign(protocol));
    }

    fn accept(&self, listener: BoundListener, service: ListenerProtocol) {
        let accepting = accept::run(listener, service, self.shared.clone(), self.stop.subscribe());
        self.accepting.lock().push(seam::spawn(accepting));
    }

    /// The number of open connections.
    #[cfg(test)]
    pub fn connections(&self) -> usize {
        self.shared.registry.len()
    }

    pub fn load(&self) -> Arc<RequestLoad> {
        self.shared.load.clone()
    }

    /// A function that closes the connections that are open at its call.
    pub fn disconnector(&self) -> impl Fn() + Send + use<> {
        let registry = self.shared.registry.clone();
        move || registry.close_all()
    }

    /// The same for the connections of Kafka clients. Nodes keep theirs, and so do `drave` commands that do not
    /// consume.
    pub fn client_disconnector(&self) -> impl Fn() + Send + use<> {
        let registry = self.shared.registry.clone();
        move || registry.close_clients()
    }

    /// The same for the connections with SASL whose clients its argument chooses. It returns their number.
    pub fn login_disconnector(&self) -> impl Fn(&dyn Fn(&ClientInfo) -> bool) -> usize + Send + use<> {
        let registry = self.shared.registry.clone();
        move |chosen| registry.close_logins(chosen)
    }

    /// Closes the listeners, gives connections up to `grace` to answer the requests that they have read, and closes
    /// them.
    pub async fn stop(&self, grace: Duration) {
        self.stop.send_replace(true);
        let accepting = std::mem::take(&mut *self.accepting.lock());
        for task in accepting {
            // The task has ended or was cancelled with its runtime. The listener is closed either way.
            let _ = task.await;
        }
        self.shared.registry.advance(ShutdownPhase::Draining);
        if timeout(grace, self.shared.registry.all_closed()).await.is_err() {
            self.shared.registry.advance(ShutdownPhase::Closing);
            self.shared.registry.all_closed().await;
        }
    }
}
