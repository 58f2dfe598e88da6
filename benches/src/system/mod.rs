//! The measured systems: processes of this machine, or a broker at an address.

mod confined;
mod drave;
mod floor;
mod kafka;
mod network;
mod object_store;
mod process;
mod sampler;
mod volume;

pub use confined::Confined;
pub use drave::Build;
pub use kafka::{home as kafka_home, java_version};
pub use network::{Zones, isolate_ports};
pub use object_store::{Minio, StoreProxy, read_http_body};
pub use process::{Process, ending_with_us, on_path, said_by};
pub use volume::Volume;

use crate::load::wire::Wire;
use crate::load::{sasl, tls, topics};
use crate::measure;
use crate::work::{KAFKA, TUNED_KAFKA};
use anyhow::{Context, Result};
use common::types::Uuid;
use sampler::Sampler;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Instant;
use tempfile::TempDir;

/// Between the ports of a node's listeners for clients, without and with TLS.
const TLS_DISTANCE: u16 = 50;
/// Likewise for SASL_SSL.
const SASL_SSL_DISTANCE: u16 = 40;
/// Likewise for SQS.
const SQS_DISTANCE: u16 = 30;
/// Likewise for distant clients.
const FAR_DISTANCE: u16 = 20;
/// From the first port of a system to its listeners for replication between zones, and to those for HTTP.
const REPLICATION_DISTANCE: u16 = 60;
const HTTP_DISTANCE: u16 = 70;

/// Paths and addresses of the systems.
#[derive(Clone, Debug)]
pub struct Programs {
    pub drave: Build,
    /// Builds of Drave to compare with.
    pub earlier: Vec<Build>,
    /// Directory of Apache Kafka.
    pub kafka: Option<PathBuf>,
    pub kcat: Option<PathBuf>,
    pub minio: Option<PathBuf>,
    /// Running brokers: name and address.
    pub others: Vec<(String, String)>,
    /// Directory for the data of the systems.
    pub scratch: PathBuf,
    /// Directory in which the brokers' logs are kept.
    pub logs: Option<PathBuf>,
}

impl Programs {
    /// Installed size in bytes; `None` for a broker at an address.
    pub fn size_of(&self, kind: &Kind) -> Result<Option<u64>> {
        match kind {
            Kind::Drave(build) => Ok(Some(build.program.metadata()?.len())),
            Kind::Kafka | Kind::TunedKafka(_) => {
                self.kafka.as_ref().map(|home| size_in(&home.join("libs"))).transpose()
            }
            Kind::Floor | Kind::Other { .. } => Ok(None),
        }
    }
}

/// Total size of the files in a directory, bytes.
fn size_in(dir: &Path) -> Result<u64> {
    std::fs::read_dir(dir)?.map(|file| Ok(file?.metadata()?.len())).sum()
}

/// Broker settings that replace defaults of Kafka.
pub type Tuning = &'static [(&'static str, &'static str)];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Floor,
    Drave(Build),
    Kafka,
    TunedKafka(Tuning),
    /// A running broker at an address. Only client-side figures are measured.
    Other {
        name: String,
        address: String,
    },
}

impl Kind {
    pub fn name(&self) -> &str {
        match self {
            Kind::Floor => "Floor",
            Kind::Drave(build) => &build.name,
            Kind::Kafka => KAFKA,
            Kind::TunedKafka(_) => TUNED_KAFKA,
            Kind::Other { name, .. } => name,
        }
    }
}

/// Configuration of a system.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Setup {
    /// Number of nodes. With three, everything has three replicas.
    pub nodes: usize,
    /// Broker settings in addition to the defaults.
    pub overrides: Vec<(String, String)>,
    /// Whether the floor syncs before it responds.
    pub syncs: bool,
    /// Whether brokers have another listener, with TLS.
    pub has_tls: bool,
    /// Whether brokers have another listener, with SASL_SSL, through which they also replicate.
    pub has_sasl_ssl: bool,
    /// Whether the nodes reach each other through the delay of [`Zones`].
    pub has_zones: bool,
    /// Whether brokers have another listener, which clients reach through the delay of [`Zones`].
    pub has_far_clients: bool,
    /// Whether each node has a [`Volume`].
    pub has_slow_volumes: bool,
    /// Whether each node of Drave serves SQS and its metrics.
    pub has_sqs: bool,
}

/// A running system.
pub struct System {
    pub kind: Kind,
    /// The start of the warm-up. A system may have waited for that of another one since its own start.
    pub first_round: OnceLock<Instant>,
    addresses: Vec<String>,
    processes: Vec<Process>,
    volumes: Vec<Volume>,
    sampler: Option<Sampler>,
    setup: Setup,
    programs: Programs,
    /// Deleted after the processes have ended.
    dir: Option<TempDir>,
}

impl System {
    pub fn start(kind: &Kind, programs: &Programs, setup: &Setup) -> Result<System> {
        let dir = tempfile::Builder::new().prefix("drave-bench-").tempdir_in(&programs.scratch)?;
        let mut system = System {
            kind: kind.clone(),
            first_round: OnceLock::new(),
            addresses: vec![],
            processes: vec![],
            volumes: vec![],
            sampler: None,
            setup: setup.clone(),
            programs: programs.clone(),
            dir: Some(dir),
        };
        if setup.has_tls || setup.has_sasl_ssl {
            std::fs::write(key_store(system.dir()), tls::key_store())?;
            std::fs::write(sasl::trust_store(system.dir()), tls::trust_store())?;
        }
        if setup.has_slow_volumes {
            let mount = |node| Volume::mount(&system.dir().join(format!("node{node}/data")));
            system.volumes = (1..=setup.nodes).map(mount).collect::<Result<_>>()?;
        }
        system.run().with_context(|| format!("{} does not start", kind.name()))?;
        Ok(system)
    }

    /// Starts the processes on the existing data.
    fn run(&mut self) -> Result<()> {
        let dir = self.dir().to_owned();
        (self.addresses, self.processes) = match &self.kind {
            Kind::Floor => floor::start(&dir, &self.setup)?,
            Kind::Drave(build) => build.start(&dir, &self.setup)?,
            Kind::Kafka => kafka::start(self.kafka_home()?, &dir, &self.setup)?,
            Kind::TunedKafka(tuning) => kafka::start_tuned(self.kafka_home()?, &dir, &self.setup, tuning)?,
            Kind::Other { address, .. } => (vec![address.clone()], vec![]),
        };
        self.sampler = Some(Sampler::start(self.pids()));
        Ok(())
    }

    /// The start of the first node's process, which excludes the formatting of Kafka's directories.
    pub fn first_spawn(&self) -> Option<Instant> {
        self.processes.first().map(|process| process.spawned)
    }

    /// Seconds since the start, and the memory of all processes in MiB.
    pub fn memory(&self) -> Vec<(f64, f64)> {
        self.sampler.as_ref().map(Sampler::samples).unwrap_or_default()
    }

    /// Data directory of the system.
    pub fn dir(&self) -> &Path {
        self.dir.as_ref().expect("there until the system is dropped").path()
    }

    /// Log directory of the node at `address`. No node may have been killed.
    pub fn log_dir(&self, address: &str) -> Result<PathBuf> {
        let nth = self.addresses.iter().position(|own| own == address).context("no node has this address")?;
        Ok(self.dir().join(format!("node{}/data", nth + 1)))
    }

    /// Bootstrap address.
    pub fn address(&self) -> &str {
        &self.addresses[0]
    }

    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    pub fn volumes(&self) -> &[Volume] {
        &self.volumes
    }

    /// The ISR shrinks that the partitions' leaders have counted, on slow volumes.
    pub fn isr_shrinks(&self) -> Result<u32> {
        let of_node = |node| match &self.kind {
            Kind::Drave(build) => build.metric(node, "kafka_server_replicamanager_isrshrinks_total"),
            Kind::Kafka | Kind::TunedKafka(_) => kafka::isr_shrinks(self.dir(), node),
            Kind::Floor | Kind::Other { .. } => anyhow::bail!("only started brokers count ISR shrinks"),
        };
        (1..=self.setup.nodes).map(of_node).sum()
    }

    /// The address of the same node's listener with TLS, if it has one.
    pub fn client_address(&self, plaintext: &str) -> String {
        if !self.setup.has_tls {
            return plaintext.to_owned();
        }
        format!("{}{}", tls::SCHEME, other_listener(plaintext, TLS_DISTANCE))
    }

    /// Bootstrap address with SASL_SSL.
    pub fn sasl_ssl_address(&self) -> String {
        other_listener(self.address(), SASL_SSL_DISTANCE)
    }

    /// Bootstrap address for distant clients.
    pub fn far_address(&self) -> String {
        other_listener(self.address(), FAR_DISTANCE).replace("127.0.0.1", network::FAR)
    }

    /// The SQS listener of the node with this id.
    pub fn sqs_address(&self, node: usize) -> String {
        other_listener(&self.addresses[node - 1], SQS_DISTANCE)
    }

    /// A metric of the node with this id.
    pub fn metric(&self, node: usize, name: &str) -> Result<u32> {
        let Kind::Drave(build) = &self.kind else { anyhow::bail!("only nodes of Drave serve metrics") };
        build.metric(node, name)
    }

    pub fn nodes(&self) -> usize {
        self.addresses.len()
    }

    /// Processes whose CPU and memory are measured.
    pub fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(|process| process.pid).collect()
    }

    /// Memory of all processes, MiB.
    pub fn resident(&self) -> Result<f64> {
        self.pids().into_iter().map(measure::resident).sum()
    }

    fn kafka_home(&self) -> Result<&Path> {
        self.programs.kafka.as_deref().context("no Apache Kafka")
    }

    /// One of Apache Kafka's scripts.
    pub fn kafka_tool(&self, script: &str) -> Result<Command> {
        Ok(Command::new(self.kafka_home()?.join("bin").join(script)))
    }

    pub fn kcat(&self) -> Result<Command> {
        Ok(Command::new(self.programs.kcat.as_ref().context("no kcat")?))
    }

    /// Creates a topic with a replica on every node. Returns the address of each partition's leader.
    pub fn create(&self, topic: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<Vec<String>> {
        match self.kind {
            // The floor creates files on the first append, and one node leads all of them.
            Kind::Floor => Ok(vec![self.addresses[0].clone(); partitions as usize]),
            Kind::Drave(_) | Kind::Kafka | Kind::TunedKafka(_) | Kind::Other { .. } => {
                topics::create(self.address(), topic, partitions, self.nodes().min(3) as i16, configs)
            }
        }
    }

    /// The id by which consumers fetch a topic.
    pub fn topic_id(&self, topic: &str) -> Result<Uuid> {
        match self.kind {
            Kind::Floor => Ok(crate::floor::topic_id(topic)),
            Kind::Drave(_) | Kind::Kafka | Kind::TunedKafka(_) | Kind::Other { .. } => {
                topics::id(&mut Wire::connect(self.address())?, topic)
            }
        }
    }

    pub fn delete(&self, topic: &str) -> Result<()> {
        match self.kind {
            Kind::Floor => self.addresses.iter().try_for_each(|address| floor::forget(address)),
            Kind::Drave(_) => {
                topics::delete(self.address(), topic)?;
                drave::await_removal(self.dir(), self.setup.nodes, topic)
            }
            Kind::Kafka | Kind::TunedKafka(_) | Kind::Other { .. } => topics::delete(self.address(), topic),
        }
    }

    /// Kills a node, counted from 0, and removes it from the system. Returns its address.
    pub fn kill(&mut self, node: usize) -> Result<String> {
        self.processes.remove(node).end(true)?;
        Ok(self.addresses.remove(node))
    }

    /// Kills a node, counted from 0, without waiting for its end.
    pub fn send_kill(&mut self, node: usize) {
        self.processes[node].send_kill();
    }

    fn keep_logs(&self) -> Result<()> {
        let (Some(logs), Kind::Drave(_) | Kind::Kafka | Kind::TunedKafka(_)) =
            (&self.programs.logs, &self.kind)
        else {
            return Ok(());
        };
        let kept = logs.join(self.dir().file_name().context("no directory name")?);
        std::fs::create_dir_all(&kept)?;
        for node in 1..=self.setup.nodes {
            std::fs::copy(self.dir().join(format!("node{node}/log")), kept.join(format!("node{node}.log")))?;
        }
        eprintln!("      logs of {}: {}", self.kind.name(), kept.display());
        Ok(())
    }

    /// Starts the last node of Drave, which was killed, with an empty disk. Returns the time of that start.
    pub fn replace_last(&mut self, address: String) -> Result<Instant> {
        let Kind::Drave(build) = &self.kind else { anyhow::bail!("only nodes of Drave are replaced") };
        self.addresses.push(address.clone());
        std::fs::remove_dir_all(self.log_dir(&address)?)?;
        rustix::fs::sync();
        let begun = Instant::now();
        self.processes.push(build.spawn(self.dir(), self.setup.nodes)?);
        Ok(begun)
    }

    /// Stops or kills all processes. Their data remains.
    pub fn end(&mut self, killed: bool) -> Result<()> {
        for process in &mut self.processes {
            process.end(killed)?;
        }
        self.processes.clear();
        Ok(())
    }

    /// Starts all processes again on their data, without waiting until they serve.
    pub fn start_again(&mut self) -> Result<()> {
        let dir = self.dir().to_owned();
        let nodes = 1..=self.setup.nodes;
        self.processes = match &self.kind {
            Kind::Drave(build) => nodes.map(|node| build.spawn(&dir, node)).collect::<Result<_>>()?,
            Kind::Kafka | Kind::TunedKafka(_) => {
                let home = self.kafka_home()?;
                nodes.map(|node| kafka::spawn(home, &dir, node)).collect::<Result<_>>()?
            }
            Kind::Floor | Kind::Other { .. } => anyhow::bail!("only brokers are started again"),
        };
        Ok(())
    }
}

impl Drop for System {
    fn drop(&mut self) {
        self.processes.iter_mut().for_each(Process::send_kill);
        if let Err(error) = self.keep_logs() {
            eprintln!("      the logs of {} cannot be kept: {error:#}", self.kind.name());
        }
        // Without the limits of its volume, a process in an fsync ends sooner.
        self.volumes.clear();
        // The processes must end before their data is deleted.
        self.processes.clear();
    }
}

fn other_listener(plaintext: &str, distance: u16) -> String {
    let (host, port) = plaintext.rsplit_once(':').expect("a host and a port");
    format!("{host}:{}", port.parse::<u16>().expect("a port is a number") + distance)
}

/// Configuration of one node, in the form that both brokers read.
fn properties(dir: &Path, setup: &Setup, node: usize, port: u16) -> String {
    let controller = |node: usize| port + 100 + node as u16;
    let (bound, peer) = if setup.has_zones { ("0.0.0.0", network::FAR) } else { ("127.0.0.1", "127.0.0.1") };
    let voters: Vec<String> =
        (1..=setup.nodes).map(|node| format!("{node}@{peer}:{}", controller(node))).collect();
    let replicas = setup.nodes.min(3);
    let client = port + node as u16 - 1;
    let mut lines = vec![
        "process.roles=broker,controller".into(),
        format!("node.id={node}"),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("listeners=PLAINTEXT://127.0.0.1:{client},CONTROLLER://{bound}:{}", controller(node)),
        format!("advertised.listeners=PLAINTEXT://127.0.0.1:{client}"),
        "controller.listener.names=CONTROLLER".into(),
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".into(),
        format!("log.dirs={}", dir.join(format!("node{node}/data")).display()),
        format!("offsets.topic.replication.factor={replicas}"),
        format!("default.replication.factor={replicas}"),
        format!("min.insync.replicas={}", replicas.min(2)),
        "group.initial.rebalance.delay.ms=0".into(),
        // Data that is read again must not expire.
        "log.retention.ms=-1".into(),
    ];
    if setup.has_tls || setup.has_sasl_ssl {
        let (name, protocol, distance) = if setup.has_tls {
            ("TLS", "SSL", TLS_DISTANCE)
        } else {
            ("SASL_SSL", "SASL_SSL", SASL_SSL_DISTANCE)
        };
        let listener = format!(",{name}://127.0.0.1:{}", client + distance);
        lines[3] += &listener;
        lines[4] += &listener;
        lines[6] += &format!(",{name}:{protocol}");
        lines.push(format!("ssl.cipher.suites={}", tls::CIPHER_SUITE));
        lines.push("ssl.keystore.type=PEM".into());
        lines.push(format!("ssl.keystore.location={}", key_store(dir).display()));
    }
    if setup.has_sasl_ssl {
        lines.extend(sasl::broker_settings(dir));
    }
    if setup.has_zones {
        let replication = port + REPLICATION_DISTANCE + node as u16;
        lines[3] += &format!(",BROKERS://{bound}:{replication}");
        lines[4] += &format!(",BROKERS://{peer}:{replication},CONTROLLER://{peer}:{}", controller(node));
        lines[6] += ",BROKERS:PLAINTEXT";
        lines.push("inter.broker.listener.name=BROKERS".into());
    }
    if setup.has_far_clients {
        lines[3] += &format!(",FAR://0.0.0.0:{}", client + FAR_DISTANCE);
        lines[4] += &format!(",FAR://{}:{}", network::FAR, client + FAR_DISTANCE);
        lines[6] += ",FAR:PLAINTEXT";
    }
    if setup.has_sqs {
        lines.push(format!("drave.sqs.listeners=127.0.0.1:{}", client + SQS_DISTANCE));
    }
    if setup.has_slow_volumes || setup.has_sqs {
        lines.push(format!("drave.http.listeners=127.0.0.1:{}", port + HTTP_DISTANCE + node as u16));
    }
    lines.extend(setup.overrides.iter().map(|(key, value)| format!("{key}={value}")));
    lines.join("\n") + "\n"
}

/// Writes the configuration of all nodes; returns their client addresses.
fn write_properties(dir: &Path, setup: &Setup, port: u16) -> Result<Vec<String>> {
    for node in 1..=setup.nodes {
        std::fs::create_dir_all(dir.join(format!("node{node}")))?;
        std::fs::write(properties_of(dir, node), properties(dir, setup, node, port))?;
    }
    Ok((0..setup.nodes as u16).map(|nth| format!("127.0.0.1:{}", port + nth)).collect())
}

/// All nodes have the same key.
fn key_store(dir: &Path) -> PathBuf {
    dir.join("tls.pem")
}

fn properties_of(dir: &Path, node: usize) -> PathBuf {
    dir.join(format!("node{node}/server.properties"))
}
