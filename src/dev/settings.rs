//! The ports and the settings of the nodes.

use super::{DevError, DevOptions};
use clap::Parser;
use config::{Args, Loaded};
use metadata::controller::NewTopic;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, getsockname, socket_with, sockopt};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::Path;
use url::Url;

const STORE_URL: &str = "drave.remote.storage.url";

/// None of these changes delivery semantics. `--override` takes precedence.
const DEFAULTS: &[&str] = &[
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
    "group.share.assignment.interval.ms=0",
    "group.streams.assignment.interval.ms=0",
    // Members of these groups learn of an assignment only by a heartbeat.
    "group.consumer.heartbeat.interval.ms=100",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.share.heartbeat.interval.ms=100",
    "group.share.min.heartbeat.interval.ms=100",
    "group.streams.heartbeat.interval.ms=100",
    "group.streams.min.heartbeat.interval.ms=100",
    // Kafka's defaults, because tests load their machine. A killed node is detected by its closed connections.
    "broker.session.timeout.ms=9000",
    "replica.lag.time.max.ms=30000",
    "drave.log.dirs.min.free.bytes=16777216",
];

/// Other names for the settings that place a node, and settings that would displace them.
const ALIASES: &[&str] = &[
    "advertised.listeners",
    "broker.id",
    "controller.quorum.bootstrap.servers",
    "drave.schema.registry.url",
    "log.dir",
    "metadata.log.dir",
];

/// A free port on the loopback interface. The socket is bound but does not listen: the kernel gives the port to nobody
/// else, a node can listen on it with `SO_REUSEADDR`, and connections are refused while that node is down.
pub struct ReservedPort {
    pub address: SocketAddr,
    _socket: OwnedFd,
}

impl ReservedPort {
    fn new() -> io::Result<ReservedPort> {
        let socket = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        sockopt::set_socket_reuseaddr(&socket, true)?;
        bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
        Ok(ReservedPort { address: SocketAddr::try_from(getsockname(&socket)?)?, _socket: socket })
    }
}

pub struct NodePorts {
    pub clients: ReservedPort,
    pub controller: ReservedPort,
    pub http: ReservedPort,
    pub registry: ReservedPort,
    /// `None` if the overrides require logins that SQS clients cannot pass.
    pub sqs: Option<ReservedPort>,
}

impl NodePorts {
    pub fn reserve() -> io::Result<NodePorts> {
        Ok(NodePorts {
            clients: ReservedPort::new()?,
            controller: ReservedPort::new()?,
            http: ReservedPort::new()?,
            registry: ReservedPort::new()?,
            sqs: Some(ReservedPort::new()?),
        })
    }
}

/// All settings of the node at `index` of `ports`, as `key=value`.
pub fn of_node(
    options: &DevOptions,
    directory: &Path,
    ports: &[NodePorts],
    index: usize,
) -> Result<Vec<String>, DevError> {
    let (id, own) = (index + 1, &ports[index]);
    let voters: Vec<_> = (1..).zip(ports).map(|(id, it)| format!("{id}@{}", it.controller.address)).collect();
    let placement = [
        format!("node.id={id}"),
        "process.roles=broker,controller".into(),
        format!("listeners=PLAINTEXT://{},CONTROLLER://{}", own.clients.address, own.controller.address),
        "controller.listener.names=CONTROLLER".into(),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("log.dirs={}", directory.join(format!("node{id}")).display()),
        format!("drave.http.listeners={}", own.http.address),
        format!("drave.schema.registry.listeners={}", own.registry.address),
        format!(
            "drave.sqs.listeners={}",
            own.sqs.as_ref().map(|it| it.address.to_string()).unwrap_or_default()
        ),
    ];
    let is_fixed = |key: &&str| ALIASES.contains(key) || placement.iter().any(|it| key_of(it) == *key);
    if let Some(key) = options.overrides.iter().map(|it| key_of(it)).find(is_fixed) {
        return Err(DevError::Usage(format!(
            "cannot override {key}: drave dev chooses the ids, addresses and directories; use drave serve instead"
        )));
    }
    let replicas = ports.len().min(3);
    let replication = [
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".into(),
        format!("offsets.topic.replication.factor={replicas}"),
        format!("transaction.state.log.replication.factor={replicas}"),
        format!("share.coordinator.state.topic.replication.factor={replicas}"),
    ];
    let defaults = DEFAULTS.iter().map(|setting| (*setting).to_owned()).chain(replication);
    let defaults = defaults.chain(object_store(options, directory));
    Ok(defaults.chain(placement).chain(options.overrides.iter().cloned()).collect())
}

/// A directory for tables and tiered topics, unless the user names a store. Disposable data needs no backups.
fn object_store(options: &DevOptions, directory: &Path) -> Vec<String> {
    let is_named = options.overrides.iter().any(|it| key_of(it) == STORE_URL);
    let Some(url) = Url::from_file_path(directory.join("store")).ok().filter(|_| !is_named) else {
        return vec![];
    };
    vec![format!("{STORE_URL}={url}"), "drave.backup.interval.ms=0".into()]
}

fn key_of(setting: &str) -> &str {
    setting.split('=').next().unwrap_or_default().trim()
}

/// Ignores the environment: its `KAFKA_*` variables belong to the application under test.
pub fn load(settings: &[String]) -> Result<Loaded, DevError> {
    let options = settings.iter().map(|setting| format!("--override={setting}"));
    let args = Args::try_parse_from(["drave".to_owned()].into_iter().chain(options));
    let args = args.map_err(|_| DevError::Usage("--override expects key=value".into()))?;
    config::load(&args, []).map_err(|error| DevError::Usage(error.to_string()))
}

/// Reads the values of `--topic`.
pub fn topics(values: &[String]) -> Result<Vec<NewTopic>, DevError> {
    let topic = |value: &String| {
        let (name, partitions) = match value.split_once(':') {
            Some((name, count)) => (name, count.parse().ok().filter(|count: &i32| *count > 0)),
            None => (value.as_str(), Some(-1)),
        };
        let invalid =
            || DevError::Usage(format!("--topic {value}: expected at least 1 partition, as in orders:6"));
        let partitions = partitions.ok_or_else(invalid)?;
        Ok(NewTopic { name: name.to_owned(), partitions, replication_factor: -1, ..NewTopic::default() })
    };
    values.iter().map(topic).collect()
}
