//! The effective configuration of a node.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use super::check::InvalidSetting;
use super::layers::{Layers, Overrides};
use super::memory;
use super::network::NetworkConfig;
use super::read::ConfigReader;
use super::security::{NameChanges, SecurityConfig};
use super::settings::*;
use super::{HostPort, Listener, rules};
use crate::{BrokerId, TopicSetting};

/// The directory of the metadata log, in `metadata.log.dir`.
pub const METADATA_DIR: &str = "drave-metadata";
pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";
pub const MIN_INSYNC_REPLICAS: &str = TopicSetting::MIN_INSYNC_REPLICAS.name;

/// `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    pub broker: bool,
    pub controller: bool,
}

/// The heartbeats of brokers to the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerHeartbeats {
    pub interval_ms: i32,
    pub session_timeout_ms: i32,
}

/// Defaults that depend on the machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostEnvironment {
    /// Advertised for listeners on all interfaces.
    pub host_name: String,
    /// The base of relative data directories.
    pub working_dir: PathBuf,
}

/// The settings of a node. Durations are in milliseconds and sizes in bytes, as in Kafka. Unless noted, -1 means no
/// limit.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerConfig {
    pub(super) layers: Layers,
    host_environment: HostEnvironment,
    last_dynamic: LastDynamic,

    pub node_id: BrokerId,
    pub roles: Roles,
    pub rack: Option<String>,

    /// All listeners to bind, including those of the controller.
    pub listeners: Vec<Listener>,
    /// The listeners in Metadata responses. Port 0 stands for the port that was bound.
    pub advertised_listeners: Vec<Listener>,
    /// The address of this controller for other nodes, if `advertised.listeners` has one.
    pub advertised_controller: Option<HostPort>,
    pub controller_listener_names: Vec<String>,
    pub security: SecurityConfig,
    pub inter_broker_listener_name: String,
    pub heartbeats: BrokerHeartbeats,

    /// Log directories as absolute paths. Never empty.
    pub log_dirs: Vec<PathBuf>,
    pub metadata_log_dir: PathBuf,

    pub controllers: ControllerSettings,
    pub topics: TopicManagement,
    pub sockets: SocketSettings,
    pub fetch: FetchSettings,
    pub replication: ReplicationSettings,
    pub throttled_rates: ThrottledRates,
    pub log_maintenance: LogMaintenanceSettings,
    pub cleaner: CleanerSettings,
    pub scrub: ScrubSettings,
    pub balancer: BalancerSettings,
    pub remote_storage: RemoteStorageSettings,
    pub group_coordinator: GroupCoordinatorSettings,
    pub classic_groups: ClassicGroupSettings,
    pub consumer_groups: ConsumerGroupSettings,
    pub share_groups: ShareGroupDefaults,
    pub streams_groups: StreamsGroupDefaults,
    pub dead_letter_topics: DeadLetterTopicSettings,
    pub offsets: OffsetSettings,
    pub transactions: TransactionSettings,
    pub share_state: ShareStateSettings,
    pub monitoring: MonitoringSettings,
    pub telemetry: TelemetrySettings,
}

/// The last result of [`BrokerConfig::shared_with_dynamic`]. It is no part of the configuration.
#[derive(Clone, Debug, Default)]
struct LastDynamic(Arc<Mutex<Option<Arc<BrokerConfig>>>>);

impl PartialEq for LastDynamic {
    fn eq(&self, _: &LastDynamic) -> bool {
        true
    }
}

impl Default for BrokerConfig {
    /// The configuration without any settings: one node on `localhost:9092`.
    fn default() -> BrokerConfig {
        BrokerConfig::new(Layers::default(), HostEnvironment::default())
            .unwrap_or_else(|why| unreachable!("the table's defaults fit each other: {why}"))
    }
}

impl BrokerConfig {
    /// Resolves `layers`. Each value was checked before; this checks their combinations.
    pub fn new(layers: Layers, host_environment: HostEnvironment) -> Result<BrokerConfig, InvalidSetting> {
        let read = ConfigReader::of(&layers);
        rules::check(&read)?;
        let network = NetworkConfig::read(&read, &host_environment.host_name)?;
        let log_dirs = read.log_dirs(&host_environment.working_dir)?;
        let config = BrokerConfig::read(&read, network, log_dirs, &host_environment)?;
        Ok(BrokerConfig { layers, ..config })
    }

    /// The host name of the machine.
    pub fn host_name(&self) -> &str {
        &self.host_environment.host_name
    }

    /// Whether a setting has an explicit value, even if that equals the default.
    pub fn is_set(&self, name: &'static str) -> bool {
        self.layers.is_set(name)
    }

    /// `min.insync.replicas` in the file of this node.
    pub fn configured_min_insync(&self) -> Option<usize> {
        self.layers.fixed.get(MIN_INSYNC_REPLICAS)?.trim().parse().ok()
    }

    /// The log directories that receive no new replicas (KIP-1066). `dynamic` overrides the static value.
    pub fn cordoned_dirs(&self, dynamic: Option<&str>) -> Vec<&PathBuf> {
        let fixed = self.layers.fixed.get(CORDONED_LOG_DIRS).map(String::as_str);
        let names = crate::check::split_list(dynamic.or(fixed).unwrap_or_default());
        let is_named = |dir: &&PathBuf| {
            names.iter().any(|name| name == "*" || self.host_environment.working_dir.join(name) == **dir)
        };
        self.log_dirs.iter().filter(is_named).collect()
    }

    /// The same configuration with other dynamic values: `default` for all brokers, `own` for this one.
    pub fn with_dynamic(&self, default: &Overrides, own: &Overrides) -> Result<BrokerConfig, InvalidSetting> {
        let layers = self.layers_with(default, own);
        BrokerConfig::new(layers, self.host_environment.clone())
    }

    /// Like [`BrokerConfig::with_dynamic`], but resolves the settings again only if the dynamic values have changed.
    pub fn shared_with_dynamic(
        &self,
        default: &Overrides,
        own: &Overrides,
    ) -> Result<Arc<BrokerConfig>, InvalidSetting> {
        let mut last = self.last_dynamic.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &*last {
            Some(known) if known.layers.default == *default && known.layers.own == *own => Ok(known.clone()),
            _ => Ok(last.insert(Arc::new(self.with_dynamic(default, own)?)).clone()),
        }
    }

    /// The static values of this node, below these dynamic ones.
    pub fn layers_with(&self, default: &Overrides, own: &Overrides) -> Layers {
        Layers { fixed: self.layers.fixed.clone(), default: default.clone(), own: own.clone() }
    }

    /// The security settings with these dynamic values, and the allowed changes of certificates.
    pub fn dynamic_security(
        &self,
        default: &Overrides,
        own: &Overrides,
    ) -> Result<(SecurityConfig, NameChanges), InvalidSetting> {
        let resolved = |dynamic| crate::load::with_resolved_secrets(&self.layers.fixed, dynamic);
        let layers = self.layers_with(&resolved(default)?, &resolved(own)?);
        let read = ConfigReader::of(&layers);
        let allowed = NameChanges {
            distinguished_name: read.flag("ssl.allow.dn.changes"),
            fewer_alternative_names: read.flag("ssl.allow.san.changes"),
        };
        Ok((NetworkConfig::read(&read, &self.host_environment.host_name)?.security, allowed))
    }

    fn read(
        read: &ConfigReader<'_>,
        network: NetworkConfig,
        log_dirs: Vec<PathBuf>,
        host: &HostEnvironment,
    ) -> Result<BrokerConfig, InvalidSetting> {
        Ok(BrokerConfig {
            layers: Layers::default(),
            host_environment: host.clone(),
            last_dynamic: LastDynamic::default(),
            node_id: read.node_id()?,
            roles: read.roles()?,
            rack: read.optional_text("broker.rack"),
            listeners: network.listeners,
            advertised_listeners: network.advertised,
            advertised_controller: network.advertised_controller,
            controller_listener_names: network.controller_names,
            security: network.security,
            inter_broker_listener_name: network.inter_broker_name,
            heartbeats: read.heartbeats(),
            metadata_log_dir: read.metadata_log_dir(&host.working_dir, &log_dirs),
            log_dirs,
            controllers: ControllerSettings::read(read)?,
            topics: TopicManagement::read(read)?,
            sockets: SocketSettings::read(read)?,
            fetch: FetchSettings::read(read)?,
            replication: ReplicationSettings::read(read)?,
            throttled_rates: ThrottledRates::read(read)?,
            log_maintenance: LogMaintenanceSettings::read(read)?,
            cleaner: memory::cleaner(read, memory::available_memory())?,
            scrub: ScrubSettings::read(read)?,
            balancer: BalancerSettings::read(read)?,
            remote_storage: memory::remote_storage(read, memory::available_memory())?,
            group_coordinator: GroupCoordinatorSettings::read(read)?,
            classic_groups: ClassicGroupSettings::read(read)?,
            consumer_groups: ConsumerGroupSettings::read(read)?,
            share_groups: ShareGroupDefaults::read(read)?,
            streams_groups: StreamsGroupDefaults::read(read)?,
            dead_letter_topics: DeadLetterTopicSettings::read(read)?,
            offsets: OffsetSettings::read(read)?,
            transactions: TransactionSettings::read(read)?,
            share_state: ShareStateSettings::read(read)?,
            monitoring: MonitoringSettings::read(read)?,
            telemetry: TelemetrySettings::read(read)?,
        })
    }
}
