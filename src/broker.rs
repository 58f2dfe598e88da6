//! The composition root: the order in which a node starts and stops.
//!
//! ```text
//!  start  directories locked ─► listeners bound ─► metadata quorum ─► lift, if needed
//!         ─► registered (fenced) ─► logs open ─► unfenced ─► serving
//!  stop   partitions handed over ─► quorum handed over ─► listeners closed, responses sent
//!         ─► groups closed ─► fenced ─► logs closed and marked clean ─► quorum stopped
//! ```

mod clock_keeper;
mod components;
mod deleted_topics;
mod denied_nodes;
mod directory_locks;
mod error;
mod found_logs;
mod full_disks;
mod hanging_disks;
mod leader_proof;
mod metadata_dir;
mod metadata_runtime;
mod metadata_setup;
mod metadata_thread;
mod overload;
mod pauses;
mod redirection;
mod registered_broker;
mod registration;
mod request_gate;
mod restore_guard;
mod sqs_listeners;
mod tasks;
mod test_topics;
mod unsynced_disk;
mod write_back;

pub use error::BrokerError;

use crate::api::revocation::close_revoked;
use crate::api::{ControllerContext, Node};
use crate::services::access::tls_files;
use clock_keeper::ClockKeeper;
use common::seam::{self, Clock, ClockGuard};
use components::{BrokerComponents, DataLifetime};
use config::{Loaded, METADATA_DIR};
use directory_locks::DirectoryLocks;
use futures_util::future::BoxFuture;
use metadata_runtime::MetadataRuntime;
use net::{ConnectionSettings, NodeCheck, Server};
use registered_broker::RegisteredBroker;
use request_gate::RequestGate;
use sqs_listeners::SqsListeners;
use std::sync::Arc;
use std::time::Duration;

/// Longest wait of a stop for the responses to requests in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A running node.
pub struct Broker {
    components: BrokerComponents,
    controller: Arc<ControllerContext>,
    metadata: MetadataRuntime,
    server: Server,
    gate: Arc<RequestGate>,
    advertised: components::Advertised,
    /// `None` if the node is only a controller.
    registered: Option<RegisteredBroker>,
}

/// The state of a running node, for the invariants of a simulation.
#[cfg(feature = "simulation")]
#[derive(Clone)]
pub struct View {
    pub metadata: metadata::Metadata,
    pub replicas: Arc<replication::partition::table::PartitionTable>,
}

impl Broker {
    /// Returns once the node is ready for [`Broker::admit_clients`].
    pub fn start(loaded: Loaded) -> BoxFuture<'static, Result<Broker, BrokerError>> {
        Box::pin(Broker::open(loaded, DataLifetime::Durable))
    }

    /// Like [`Broker::start`], but never syncs a file. The data must not be used after a restart of the machine.
    pub fn start_disposable(loaded: Loaded) -> BoxFuture<'static, Result<Broker, BrokerError>> {
        Box::pin(Broker::open(loaded, DataLifetime::Disposable))
    }

    async fn open(loaded: Loaded, lifetime: DataLifetime) -> Result<Broker, BrokerError> {
        let config = Arc::new(loaded.config);
        let locks = DirectoryLocks { dirs: &config.log_dirs, kind: "log directory", key: "log.dirs" };
        locks.wait(&*seam::disk()).await?;
        let guard = ClockGuard::new(Clock::start());
        let components = BrokerComponents::open(config.clone(), guard.clock(), lifetime)?;
        for dir in components.dirs.all().iter().filter(|dir| dir.is_online()) {
            components.table.data_losses().load(&*components.env.disk, dir);
            components.table.start_reasons().load(&*components.env.disk, dir);
        }
        let metadata_locks = metadata_dir::lock(&components).await?;
        metadata_dir::verify_member_id(&components)?;
        check_settings(&components)?;
        let clock = ClockKeeper::load(guard, &components);
        let client_quotas = components.client_quotas.clone();
        let settings = ConnectionSettings { client_quotas, ..components::server_settings(&config) };
        let sqs = SqsListeners::bind(&components, &settings)?;
        let server = Server::within(settings, components.descriptors.clone());
        let listeners = components::bind(&config, &components.security)?;
        let advertised = components::advertised(&config, &listeners)?;
        let metadata = MetadataRuntime::start(&components, metadata_locks, loaded.cluster_id).await?;
        full_disks::watch(&components.reserving, config.log_maintenance.min_free_bytes, components.clock);
        write_back::start(&components.reserving, components.clock);
        hanging_disks::watch(&components.reserving, &metadata, components.clock);
        tls_files::watch(&components.security, &config.security, components.clock);
        let handles = metadata.handles();
        let controller =
            Arc::new(components.controller_context(handles.metadata.clone(), handles.service.admin.clone()));
        seam::spawn(close_revoked(controller.clone(), server.login_disconnector()));
        let nodes = controller.clone();
        let nodes = NodeCheck::new(move |client| nodes.is_peer(client));
        let gate = Arc::new(RequestGate::new(handles.service.clone(), controller.clone()));
        let clients_have_another = listeners.len() > 1;
        for listener in listeners {
            let listener = listener.for_peers(nodes.clone());
            let is_between_brokers = listener.name() == &*config.inter_broker_listener_name;
            let is_kept_open = clients_have_another && is_between_brokers;
            let listener = if is_kept_open { listener.without_connection_limit() } else { listener };
            server.serve(listener, gate.clone());
        }
        sqs.into_iter().for_each(|sqs| sqs.serve(&server, gate.clone()));
        let join_cluster = async {
            metadata.join(&components).await?;
            seam::spawn(components.security.clone().follow(config.clone(), metadata.metadata()));
            if config.roles.broker {
                RegisteredBroker::start(&components, &metadata, advertised.clone(), clock).await.map(Some)
            } else {
                clock.start(&metadata).await;
                Ok(None)
            }
        };
        let registered = tokio::select! {
            registered = join_cluster => registered?,
            failure = metadata.failure() => return Err(failure.into()),
        };
        if let Some(registered) = &registered {
            gate.report_refusal(&registered.context().problems);
            overload::watch(registered.context(), server.load(), &metadata);
            registered.start_redirection(server.client_disconnector());
            seam::spawn(gate.clone().close_while_refused(server.disconnector()));
        }
        Ok(Broker { components, controller, metadata, server, gate, advertised, registered })
    }

    /// Serves the requests of clients, which wait until then. This is a step of its own, so that a node that has served
    /// a client has an owner that can stop it cleanly.
    pub fn admit_clients(&self) {
        if let Some(registered) = &self.registered {
            self.gate.open(registered.context().clone());
        }
    }

    /// The advertised listeners as `host:port`, with the bound port instead of port 0. A node that is only a controller
    /// gives the addresses of its controller listeners.
    pub fn addresses(&self) -> Vec<String> {
        let config = &self.components.config;
        if self.registered.is_none() {
            let own =
                config.listeners.iter().filter(|it| config.controller_listener_names.contains(&it.name));
            return own.map(|listener| listener.address.to_string()).collect();
        }
        let listeners = config.advertised_listeners.iter();
        let bound =
            listeners.filter_map(|listener| self.advertised.iter().find(|it| it.name == listener.name));
        bound.map(|it| format!("{}:{}", it.host, it.port)).collect()
    }

    /// The components of this node.
    pub fn node(&self) -> Node {
        match &self.registered {
            Some(registered) => Node::Broker(registered.context().clone()),
            None => Node::Controller(self.controller.clone()),
        }
    }

    #[cfg(feature = "simulation")]
    pub fn view(&self) -> View {
        View { metadata: self.metadata.metadata(), replicas: self.components.table.clone() }
    }

    /// Returns when the node has to stop, with the reason.
    pub async fn failure(&self) -> BrokerError {
        tokio::select! {
            failure = self.metadata.failure() => failure.into(),
            () = self.components.all_dirs_failed() => BrokerError::AllDirsFailed,
            error = self.registration_lost() => error,
        }
    }

    /// Returns once this process is no longer the registered broker with its node id.
    async fn registration_lost(&self) -> BrokerError {
        let Some(registered) = &self.registered else { return std::future::pending().await };
        registered.registration().lost(self.metadata.metadata(), registered.id()).await
    }

    /// Stops cleanly: other nodes lead before this one is silent, and the next start has nothing to recover.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if self.metadata.is_running() {
                self.hand_over().await
            } else {
                self.step_down()
            }
            self.server.stop(DRAIN_TIMEOUT).await;
            if let Some(registered) = self.registered {
                registered.stop(&self.components, &self.metadata).await;
            }
            self.metadata.stop().await;
        })
    }

    /// Partitions go first, while the present controller decides. A new controller does not know yet which replicas are
    /// in sync, and the new leaders would refuse clients until they have received its metadata.
    async fn hand_over(&self) {
        if let Some(registered) = &self.registered {
            registered.hand_over(&self.metadata).await;
        }
        self.metadata.hand_over().await;
    }

    /// Without the metadata log nothing can be handed over. Waiting clients get an error and look for the new leaders.
    fn step_down(&self) {
        self.components.table.all().iter().for_each(|replica| replica.step_down());
        if let Some(registered) = &self.registered {
            registered.close_coordinators();
        }
    }
}

/// An upgrade must not stop a node whose settings an earlier release accepted. `drave status` warns about those.
fn check_settings(components: &BrokerComponents) -> Result<(), BrokerError> {
    let dir = components.config.metadata_log_dir.join(METADATA_DIR);
    if metadata_dir::is_from_earlier_release(&*components.env.disk, &dir)? {
        return Ok(());
    }
    components.config.contradictions().into_iter().next().map_or(Ok(()), |why| Err(why.into()))
}
