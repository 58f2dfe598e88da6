//! The parts of a node that exist before it knows its cluster, and the objects that are built from them.

use super::error::BrokerError;
use super::unsynced_disk::UnsyncedDisk;
use crate::api::fetch::session::FetchSessionCache;
use crate::api::{BrokerContext, ControllerContext};
use crate::services::Services;
use crate::services::access::node_security::NodeSecurity;
use crate::services::tiering::Tiering;
use common::quota::ClientQuotas;
use common::seam::{self, Clock, IsolatingDisk};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, TopicPartition};
use config::BrokerConfig;
use host::LocalBroker;
use host::metadata_wait::{MetadataWait, UNKNOWN_TOPIC_INTERVAL};
use metadata::Metadata;
use metadata::controller::{AlterPartition, FailedLog, IsrProposal, LogsFailed};
use metadata::image;
use net::{BindError, BoundListener, ConnectionSettings, DescriptorBudget, budget};
use peer::{BrokerConnector, QuorumAdmin};
use replication::partition::moves;
use replication::partition::repair::RepairContext;
use replication::partition::state::IsrChange;
use replication::partition::state::LagLimits;
use replication::partition::table::PartitionTable;
use replication::replica::{
    AlterIsr, FetcherContext, Fetchers, IsrManager, IsrProposals, IsrResponse, LeaderReachability,
    ProposalReceiver,
};
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::{DirsError, LogDirs};
use storage::disk::{Disk, ReservingDisk};
use storage::files::FileCache;
use storage::kafka_uuid;
use storage::log::LogEnv;
use tiered::RemoteStore;
use tokio::sync::watch;
use transport::dialer::Dialers;
use transport::tls::report_own_certificates;

/// The parts that all others share.
pub struct BrokerComponents {
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub env: LogEnv,
    /// The disk of `env`.
    pub reserving: Arc<ReservingDisk>,
    /// The disk below `reserving`.
    pub isolating: Arc<IsolatingDisk>,
    pub dirs: Arc<LogDirs>,
    pub table: Arc<PartitionTable>,
    pub contact: Arc<LeaderReachability>,
    pub lifetime: DataLifetime,
    /// Open connections to other nodes.
    pub dialers: Dialers,
    pub security: NodeSecurity,
    pub client_quotas: Arc<ClientQuotas>,
    pub descriptors: Arc<DescriptorBudget>,
    failures: watch::Receiver<usize>,
    remote_store: Option<Arc<RemoteStore>>,
}

#[derive(Clone, Copy)]
pub enum DataLifetime {
    Durable,
    /// Until the machine stops, at the latest.
    Disposable,
}

impl BrokerComponents {
    /// Locks and reads the log directories; formats empty ones.
    pub fn open(
        config: Arc<BrokerConfig>,
        clock: Clock,
        lifetime: DataLifetime,
    ) -> Result<BrokerComponents, BrokerError> {
        // The directory of `drave dev` has the nodes' logs and their default store. A user's store outlives it.
        let disposable = match lifetime {
            DataLifetime::Durable => None,
            DataLifetime::Disposable => config.log_dirs.first().and_then(|dir| dir.parent()),
        };
        let remote_store = RemoteStore::open(&config.remote_storage, disposable)?;
        let descriptors = net::raise_descriptor_limit();
        // The metadata directory is usually one of the log directories, or in one.
        let metadata_dir = Some(&config.metadata_log_dir);
        let metadata_dir =
            metadata_dir.filter(|dir| !config.log_dirs.iter().any(|log_dir| dir.starts_with(log_dir)));
        let isolating = IsolatingDisk::new(&config.log_dirs, &config.metadata_log_dir);
        let isolating = Arc::new(isolating.map_err(DirsError::Io)?);
        let disk: Arc<dyn Disk> = match lifetime {
            DataLifetime::Durable => isolating.clone(),
            DataLifetime::Disposable => Arc::new(UnsyncedDisk(isolating.clone())),
        };
        let reserving = Arc::new(ReservingDisk::with_write_back(
            disk,
            super::write_back::by_disk(config.log_dirs.iter().chain(metadata_dir).cloned()),
        ));
        let disk: Arc<dyn Disk> = reserving.clone();
        let files = Arc::new(FileCache::new(disk.clone(), descriptors));
        let descriptors =
            DescriptorBudget::new(descriptors, config.listeners.len()).with_files(files.clone());
        let (failed, failures) = watch::channel(0);
        let on_failure = Arc::new(move |_: &_| failed.send_modify(|count| *count += 1));
        let dirs =
            LogDirs::open(&disk, &config.log_dirs, config.node_id.0, &mut kafka_uuid::fresh, on_failure)?;
        let dialers = Dialers::new(&config.security)?;
        let security = NodeSecurity::new(&config, dialers.clone())?;
        report_own_certificates(&config.security);
        Ok(BrokerComponents {
            dialers,
            security,
            client_quotas: Arc::default(),
            descriptors: Arc::new(descriptors),
            clock,
            env: LogEnv { disk, files },
            reserving,
            isolating,
            dirs: Arc::new(dirs),
            table: Arc::default(),
            contact: Arc::default(),
            lifetime,
            failures,
            remote_store,
            config,
        })
    }

    /// Writes the present mounts to the log directories, once the controller knows what a crash may have lost. If that
    /// fails, the directory has no journal, and its next start counts as one after a power failure.
    pub fn record_boot(&self, broker_epoch: BrokerEpoch) {
        for dir in self.dirs.all().iter().filter(|dir| dir.is_online()) {
            if let Err(error) = dir.record_boot(&seam::mount_id(dir.path()), broker_epoch.0) {
                tracing::warn!(dir = %dir.path().display(), %error, "failed to write boot.id; all logs of the directory are synced in place");
            }
        }
    }

    /// The number of directories that have failed since the start.
    pub fn failures(&self) -> watch::Receiver<usize> {
        self.failures.clone()
    }

    pub(crate) async fn all_dirs_failed(&self) {
        let all = self.dirs.all().len();
        if self.failures.clone().wait_for(|failed| *failed >= all).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Listeners in the form of a registration.
pub type Advertised = Vec<image::BrokerEndpoint>;

/// Binds the listeners for clients. None accepts connections yet.
pub fn bind(config: &BrokerConfig, security: &NodeSecurity) -> Result<Vec<BoundListener>, BindError> {
    let for_clients =
        config.listeners.iter().filter(|listener| !config.controller_listener_names.contains(&listener.name));
    let backlog = config.sockets.listen_backlog;
    for_clients
        .map(|listener| {
            let address = &listener.address;
            let bound = BoundListener::bind(&listener.name, &address.host, address.port, backlog)?;
            Ok(bound.secured_by(security.of(&listener.name)))
        })
        .collect()
}

/// The listeners that clients connect to. Port 0 is replaced by the bound port.
pub fn advertised(config: &BrokerConfig, bound: &[BoundListener]) -> Result<Advertised, BrokerError> {
    let mut listeners = vec![];
    for listener in &config.advertised_listeners {
        let mut port = listener.address.port;
        if port == 0
            && let Some(bound) = bound.iter().find(|bound| bound.name() == listener.name.as_str())
        {
            port = bound.local_addr()?.port();
        }
        let name = listener.name.clone();
        let host = listener.address.host.clone();
        listeners.push(image::BrokerEndpoint { name, host, port, protocol: listener.protocol as i16 });
    }
    // A node that is only a controller does not know `inter.broker.listener.name`, and uses the first listener.
    listeners.sort_by_key(|listener| listener.name != config.inter_broker_listener_name);
    Ok(listeners)
}

/// Longer than any node runs, without an overflow when it is added to a clock.
const NO_TIMEOUT: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Share sessions have a quarter of the memory budget in addition, and at least so many bytes.
const MIN_SHARE_SESSION_BYTES: usize = 8 << 20;

fn memory_budget(config: &BrokerConfig) -> usize {
    match usize::try_from(config.sockets.queued_max_request_bytes) {
        Ok(bytes) if bytes > 0 => bytes,
        _ => budget::default_budget_bytes(),
    }
}

pub(crate) fn server_settings(config: &BrokerConfig) -> ConnectionSettings {
    let sockets = &config.sockets;
    ConnectionSettings {
        max_request_bytes: sockets.request_max_bytes,
        max_login_bytes: config.security.logins.max_request_bytes.max(0) as usize,
        max_idle: sockets.max_idle.unwrap_or(NO_TIMEOUT),
        max_connections: sockets.max_connections,
        max_connections_per_ip: sockets.max_connections_per_ip,
        per_ip_overrides: per_ip_overrides(&sockets.max_connections_per_ip_overrides),
        send_buffer: usize::try_from(sockets.send_buffer_bytes).ok(),
        receive_buffer: usize::try_from(sockets.receive_buffer_bytes).ok(),
        client_quotas: Arc::default(),
        queued_max_request_bytes: memory_budget(config),
    }
}

/// A host name stands for all its current addresses.
fn per_ip_overrides(overrides: &BTreeMap<String, usize>) -> HashMap<IpAddr, usize> {
    let mut limits = HashMap::new();
    for (host, limit) in overrides {
        match (host.as_str(), 0).to_socket_addrs() {
            Ok(found) => limits.extend(found.map(|address| (address.ip(), *limit))),
            Err(error) => {
                tracing::warn!(%host, %error, "max.connections.per.ip.overrides: cannot resolve the host")
            }
        }
    }
    limits
}

/// Limit of fetch sessions of followers. Real clusters stay far below it.
const FOLLOWER_SESSIONS: usize = 10_000;

/// Fetchers that connect to the leaders' listeners for brokers.
pub type PeerFetchers = Fetchers<Arc<BrokerConnector>>;

impl BrokerComponents {
    /// The fetchers of the partitions that other brokers lead.
    pub fn fetchers(&self, metadata: Metadata, broker_epoch: BrokerEpoch) -> PeerFetchers {
        let listener = self.config.inter_broker_listener_name.clone();
        Fetchers::new(FetcherContext {
            me: self.config.node_id,
            broker_epoch,
            leaders: Arc::new(BrokerConnector::new(metadata, listener, self.dialers.to_brokers.clone())),
            contact: self.contact.clone(),
            table: self.table.clone(),
            clock: self.clock,
            settings: self.config.replication.clone(),
            catches_up_in_bulk: !self.config.is_set("replica.fetch.max.bytes"),
        })
    }

    /// The task that proposes ISR changes for the partitions that this broker leads.
    pub(crate) fn isr_keeper(
        &self,
        metadata: Metadata,
        epoch: BrokerEpoch,
        proposed: ProposalReceiver,
    ) -> IsrManager<IsrController> {
        let controller = IsrController { metadata, broker: self.config.node_id, epoch };
        IsrManager::new(controller, proposed, self.table.clone(), self.clock, LagLimits::of(&self.config))
    }

    /// The task that moves replicas between the log directories of this broker.
    pub fn mover(&self, metadata: Metadata, broker_epoch: BrokerEpoch) -> moves::MoverContext {
        moves::MoverContext {
            me: self.config.node_id,
            broker_epoch,
            env: self.env.clone(),
            table: self.table.clone(),
            metadata,
            clock: self.clock,
            at_once: self.dirs.all().len(),
        }
    }

    /// The task that repairs damaged replicas.
    pub(crate) fn repairer(&self, metadata: Metadata, broker_epoch: BrokerEpoch) -> RepairContext {
        let listener = self.config.inter_broker_listener_name.clone();
        RepairContext {
            me: self.config.node_id,
            broker_epoch,
            table: self.table.clone(),
            brokers: BrokerConnector::new(metadata.clone(), listener, self.dialers.to_brokers.clone()),
            metadata,
            clock: self.clock,
        }
    }

    /// The context of the request handlers that need no broker.
    pub(crate) fn controller_context(&self, metadata: Metadata, quorum: QuorumAdmin) -> ControllerContext {
        let (quotas, security) = (self.client_quotas.clone(), self.security.clone());
        let context = ControllerContext::new(self.config.clone(), metadata, quorum, quotas, security);
        ControllerContext { descriptors: self.descriptors.clone(), ..context }
    }

    /// The context of the request handlers.
    pub fn context(&self, metadata: Metadata, quorum: QuorumAdmin, isr: IsrProposals) -> Arc<BrokerContext> {
        let config = self.config.clone();
        let controller = self.controller_context(metadata.clone(), quorum);
        let broker = LocalBroker {
            id: config.node_id,
            config: config.clone(),
            clock: self.clock,
            metadata,
            replicas: self.table.clone(),
        };
        let session_bytes = MIN_SHARE_SESSION_BYTES.max(memory_budget(&config) / 4);
        let tiering = Tiering::new(self.remote_store.clone());
        Arc::new(BrokerContext {
            id: config.node_id,
            clock: self.clock,
            controller,
            replicas: self.table.clone(),
            contact: self.contact.clone(),
            services: Arc::new(Services::new(broker, &self.dialers.to_brokers, session_bytes, tiering)),
            dirs: self.dirs.clone(),
            fetch_sessions: FetchSessionCache::new(config.fetch.max_sessions),
            follower_sessions: FetchSessionCache::new(FOLLOWER_SESSIONS),
            isr,
            producer_ids: Default::default(),
            metadata_wait: MetadataWait::new(UNKNOWN_TOPIC_INTERVAL),
            leader_proof: MetadataWait::new(Duration::ZERO),
            telemetry: Default::default(),
            is_redirecting: Default::default(),
        })
    }
}

/// Sends the ISR changes of this broker to the controller.
pub struct IsrController {
    metadata: Metadata,
    broker: BrokerId,
    epoch: BrokerEpoch,
}

impl AlterIsr for IsrController {
    async fn alter(&self, changes: Vec<(TopicPartition, IsrChange)>) -> Result<IsrResponse, ErrorCode> {
        let partitions = changes.into_iter().map(|(at, change)| IsrProposal {
            topic: at.topic,
            partition: at.partition,
            leader_epoch: change.leader_epoch,
            partition_epoch: change.partition_epoch,
            isr: change.isr,
        });
        let partitions = partitions.collect();
        let command = AlterPartition { broker: self.broker, epoch: self.epoch, partitions };
        let answers = self.metadata.submit(command).await?;
        Ok(IsrResponse { answers, image_index: self.metadata.image().applied.index })
    }

    async fn hand_over(&self, logs: Vec<FailedLog>) -> Result<(), ErrorCode> {
        self.metadata
            .submit_committed(LogsFailed { broker: self.broker, broker_epoch: self.epoch, logs })
            .await
    }
}
