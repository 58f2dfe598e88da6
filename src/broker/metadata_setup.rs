//! The settings of the metadata thread, from the configuration and the directories.

use super::components::{self, BrokerComponents};
use super::error::MetadataRuntimeError;
use super::metadata_dir;
use super::restore_guard::CopyMarker;
use crate::services::access::node_security::NodeSecurity;
use common::types::Uuid;
use config::{BrokerConfig, HostPort};
use metadata::ControllerEnv;
use metadata::controller::Policy;
use peer::{Bootstrap, LateBrokers, LocalMember, MemberAddress, Pledge};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::{DirKind, LogDirs, PartitionDir};
use storage::disk::Disk;
use storage::kafka_uuid;
use transport::dialer::Dialers;

/// Between two heartbeats of the quorum's leader. After `ELECTION_MAX` without a heartbeat, a voter waits a random time
/// between `ELECTION_MIN` and `ELECTION_MAX`, then starts an election. With shorter times, nodes on busy processors
/// would replace a leader that is alive.
const HEARTBEAT: Duration = Duration::from_millis(100);
const ELECTION_MIN: Duration = Duration::from_millis(500);
const ELECTION_MAX: Duration = Duration::from_millis(800);
/// The metadata log stays in memory, where an entry takes several times its size. The entries before the latest
/// snapshot get this part of the memory, and so do those after it.
const LOG_MEMORY_DIVISOR: usize = 64;

/// New partitions in one request, as in Kafka.
const MAX_PARTITIONS_PER_REQUEST: usize = 10_000;

pub struct MetadataSetup {
    pub settings: raft::QuorumSettings,
    pub disk: Arc<dyn Disk>,
    pub controller: ControllerEnv,
    pub bootstrap: Bootstrap,
    pub copy_marker: CopyMarker,
    /// The metadata log may lack committed entries.
    pub is_in_doubt: bool,
    /// The listeners for other nodes: name and address to bind.
    pub listeners: Vec<(String, HostPort)>,
    pub backlog: i32,
    pub server: net::ConnectionSettings,
    pub descriptors: Arc<net::DescriptorBudget>,
    /// `inter.broker.listener.name`.
    pub broker_listener: String,
    /// The session timeout of brokers.
    pub session: Duration,
    /// Between two rounds of preferred leader elections; `None` if they are disabled.
    pub rebalance_interval: Option<Duration>,
    pub auto_join: bool,
    pub late: LateBrokers,
    pub dialers: Dialers,
    pub security: NodeSecurity,
}

impl MetadataSetup {
    /// `dir` holds the metadata log. `cluster_id` is the configured one.
    pub fn new(
        components: &BrokerComponents,
        dir: PathBuf,
        cluster_id: Option<String>,
    ) -> Result<MetadataSetup, MetadataRuntimeError> {
        let disk = components.env.disk.clone();
        let config = &components.config;
        let member = metadata_dir::member_id(&*disk, &dir)?;
        let controller = ControllerEnv {
            node: config.node_id,
            policy: Policy {
                config: BrokerConfig::clone(config),
                max_partitions_per_request: MAX_PARTITIONS_PER_REQUEST,
            },
            clock: components.clock,
            fresh_id: Box::new(kafka_uuid::fresh),
        };
        let defaults = raft::QuorumSettings::new(member, dir.clone());
        let log_bytes = (config::available_memory() / LOG_MEMORY_DIVISOR) as u64;
        let settings = raft::QuorumSettings {
            snapshot_bytes: defaults.snapshot_bytes.min(log_bytes),
            keep_bytes: defaults.keep_bytes.min(log_bytes),
            executor: disk_executor(),
            heartbeat: HEARTBEAT,
            election_min: ELECTION_MIN,
            election_max: ELECTION_MAX,
            ..defaults
        };
        let names = &config.controller_listener_names;
        let listeners = config.listeners.iter().filter(|listener| names.contains(&listener.name));
        let bootstrap = Bootstrap {
            existing_partition: existing_partition(&components.dirs)?.map(|path| (dir.clone(), path)),
            cluster_id: known_cluster_id(components)?.or(cluster_id),
            ..bootstrap(
                config,
                member,
                metadata_dir::directory_id(components)?,
                Pledge::open(disk.clone(), &dir)?,
            )
        };
        Ok(MetadataSetup {
            bootstrap,
            copy_marker: CopyMarker::read(disk.clone(), &dir)?,
            is_in_doubt: false,
            settings,
            disk,
            controller,
            listeners: listeners.map(|listener| (listener.name.clone(), listener.address.clone())).collect(),
            backlog: config.sockets.listen_backlog,
            server: components::server_settings(config),
            descriptors: components.descriptors.clone(),
            broker_listener: config.inter_broker_listener_name.clone(),
            session: Duration::from_millis(config.heartbeats.session_timeout_ms.max(1) as u64),
            rebalance_interval: config.controllers.leader_rebalance_interval(),
            auto_join: config.roles.controller && config.controllers.auto_join,
            late: components.contact.late.clone(),
            dialers: components.dialers.clone(),
            security: components.security.clone(),
        })
    }
}

fn bootstrap(config: &BrokerConfig, member: u64, directory: Uuid, pledge: Pledge) -> Bootstrap {
    let voters = config.controllers.voters.iter().map(|voter| (Some(voter.id), voter.address.clone()));
    let mut controllers: Vec<_> = voters.collect();
    if controllers.is_empty() {
        controllers.extend(config.controllers.bootstrap_servers.iter().map(|at| (None, at.clone())));
    }
    let own = controllers.iter().find(|(id, _)| *id == Some(config.node_id)).map(|(_, at)| at.clone());
    // The address of a sole voter need not be reachable.
    controllers.retain(|(id, _)| *id != Some(config.node_id) || config.controllers.voters.len() > 1);
    let at = own.unwrap_or_else(|| address_for_peers(config));
    let node = config.node_id;
    let is_controller = config.roles.controller;
    let listeners = listeners_for_nodes(config, &at);
    let address = MemberAddress { node, at, directory, is_controller, listeners: vec![] };
    let me = LocalMember { member, address, listeners };
    Bootstrap { me, cluster_id: None, existing_partition: None, controllers, pledge }
}

/// All listeners by which other nodes may reach this one, if there are several. `at` is the address of the first.
fn listeners_for_nodes(config: &BrokerConfig, at: &HostPort) -> Vec<(String, HostPort)> {
    let names = &config.controller_listener_names;
    let listeners: Vec<_> = if config.roles.controller {
        let first = names.first().map(|name| (name.clone(), at.clone()));
        let others = names.iter().skip(1).filter_map(|name| named_listener(config, name, &at.host));
        first.into_iter().chain(others).collect()
    } else {
        let advertised = config.advertised_listeners.iter();
        advertised.map(|listener| (listener.name.clone(), listener.address.clone())).collect()
    };
    if listeners.len() > 1 { listeners } else { vec![] }
}

/// A listener and its address, with `own_host` instead of a wildcard address.
fn named_listener(config: &BrokerConfig, name: &str, own_host: &str) -> Option<(String, HostPort)> {
    let bound = config.listeners.iter().find(|listener| listener.name == name)?;
    let host = match bound.address.host.as_str() {
        "" | "0.0.0.0" | "::" => own_host,
        host => host,
    };
    Some((name.to_owned(), HostPort { host: host.to_owned(), port: bound.address.port }))
}

/// The cluster id in the directories of this node.
pub(crate) fn known_cluster_id(
    components: &BrokerComponents,
) -> Result<Option<String>, MetadataRuntimeError> {
    let in_metadata_dir = metadata_dir::properties(components)?.and_then(|known| known.cluster_id);
    Ok(components.dirs.cluster_id().or(in_metadata_dir))
}

/// The address at which other nodes reach this one: that of the controller listener, or else of the listener for
/// brokers.
fn address_for_peers(config: &BrokerConfig) -> HostPort {
    if let Some(advertised) = &config.advertised_controller {
        return advertised.clone();
    }
    let first = config.controller_listener_names.first();
    let bound = config.listeners.iter().find(|listener| Some(&listener.name) == first);
    let mut advertised = config.advertised_listeners.iter();
    let advertised = advertised.find(|listener| listener.name == config.inter_broker_listener_name);
    let found = bound.or(advertised).map(|listener| listener.address.clone());
    let at = found.unwrap_or(HostPort { host: String::new(), port: 0 });
    let is_any_interface = ["", "0.0.0.0", "::"].contains(&at.host.as_str());
    let host = if is_any_interface { config.host_name().to_owned() } else { at.host };
    HostPort { host, port: at.port }
}

/// A partition in the log directories that belongs to a cluster. With the empty image of a new cluster it would
/// become a stray.
fn existing_partition(dirs: &LogDirs) -> io::Result<Option<PathBuf>> {
    if dirs.cluster_id().is_none() {
        return Ok(None);
    }
    for dir in dirs.all() {
        let partitions = match dir.partitions() {
            Err(_) if !dir.is_online() => continue,
            partitions => partitions?,
        };
        let is_in_use = |found: &PartitionDir| matches!(found.kind, DirKind::Current | DirKind::Future);
        if let Some(partition) = partitions.into_iter().find(is_in_use) {
            return Ok(Some(partition.path));
        }
    }
    Ok(None)
}

/// The executor for the quorum's disk operations.
fn disk_executor() -> raft::DiskExecutor {
    #[cfg(feature = "simulation")]
    if let Some(host) = common::seam::simulation::host() {
        return raft::DiskExecutor::Paced(raft::DiskPace::new(move || host.metadata_turn()));
    }
    raft::DiskExecutor::Threads
}
