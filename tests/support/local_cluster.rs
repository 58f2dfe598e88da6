//! A cluster from configuration files for Apache Kafka, of Kafka's nodes or of this build's.

use super::broker::data_dir;
use super::kafka::{tool, tool_command};
use super::port::Port;
use super::process::{Running, poll, wait_until};
use super::wire::Wire;
use kafka_protocol::messages::MetadataRequest;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

pub const NODES: i32 = 3;
const CLUSTER_ID: &str = "ZHJhdmUtdGVzdC1rYWZrYQ";
/// From the client port of a node to its controller port.
const CONTROLLER_PORT_DISTANCE: u16 = 100;
/// From the client port of a node to its port with SASL.
const SASL_PORT_DISTANCE: u16 = 200;

/// Nodes are numbered from 1, and killed when this is dropped.
pub struct LocalCluster {
    running: BTreeMap<i32, Running>,
    /// The binary of the nodes. `None` for Apache Kafka.
    program: Option<&'static Path>,
    variables: Vec<(&'static str, String)>,
    nodes: i32,
    folder: TempDir,
    ports: Vec<Port>,
}

impl LocalCluster {
    /// Starts [`NODES`] nodes with these `key=value` pairs. Returns once they know each other.
    pub fn start(program: Option<&'static Path>, settings: &[&str]) -> LocalCluster {
        LocalCluster::of(program, NODES, &[], |_| settings.join("\n")).await_brokers()
    }

    /// Like [`LocalCluster::start`], with the further listener CLIENTS, which requires SASL.
    pub fn with_sasl(program: Option<&'static Path>, settings: &[&str]) -> LocalCluster {
        let lines = |port| {
            let (sasl, controller) = (port + SASL_PORT_DISTANCE, port + CONTROLLER_PORT_DISTANCE);
            let advertised = format!("PLAINTEXT://127.0.0.1:{port},CLIENTS://127.0.0.1:{sasl}");
            format!(
                "listeners={advertised},CONTROLLER://127.0.0.1:{controller}
advertised.listeners={advertised}
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT
{}",
                settings.join("\n")
            )
        };
        LocalCluster::of(program, NODES, &[], lines).await_brokers()
    }

    /// Starts one node with these environment variables. The two ports after its client port are free for listeners.
    pub fn single(
        program: Option<&'static Path>,
        variables: &[(&'static str, String)],
        settings: impl Fn(u16) -> String,
    ) -> LocalCluster {
        LocalCluster::of(program, 1, variables, settings)
    }

    fn await_brokers(self) -> LocalCluster {
        for node in 1..=NODES {
            let mut wire = Wire::connect(&self.address(node));
            wait_until("a node knows all brokers", || {
                wire.call(12, &MetadataRequest::default()).brokers.len() == NODES as usize
            });
        }
        self
    }

    /// `settings` returns the last lines of the configuration of the node with a client port.
    fn of(
        program: Option<&'static Path>,
        nodes: i32,
        variables: &[(&'static str, String)],
        settings: impl Fn(u16) -> String,
    ) -> LocalCluster {
        let distances =
            (0..NODES as u16).flat_map(|nth| [nth, CONTROLLER_PORT_DISTANCE + nth, SASL_PORT_DISTANCE + nth]);
        let ports = Port::reserve_at(&Vec::from_iter(distances));
        let mut cluster = LocalCluster {
            running: BTreeMap::new(),
            program,
            variables: variables.to_vec(),
            nodes,
            folder: data_dir(),
            ports,
        };
        for node in 1..=nodes {
            let file = cluster.file(node, "properties");
            std::fs::write(&file, cluster.properties(node) + &settings(cluster.port(node))).unwrap();
            if program.is_none() {
                tool("kafka-storage", &["format", "-t", CLUSTER_ID, "-c", file.to_str().unwrap()], "").ok();
            }
        }
        (1..=nodes).for_each(|node| cluster.begin(node));
        (1..=nodes).for_each(|node| cluster.await_ready(node));
        cluster
    }

    fn properties(&self, node: i32) -> String {
        let controller = |node| format!("127.0.0.1:{}", self.port(node) + CONTROLLER_PORT_DISTANCE);
        let voters =
            Vec::from_iter((1..=self.nodes).map(|node| format!("{node}@{}", controller(node)))).join(",");
        let (address, controller, data) = (self.address(node), controller(node), self.data(node));
        let (replicas, majority) = (self.nodes, self.nodes / 2 + 1);
        format!(
            "process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
listeners=PLAINTEXT://{address},CONTROLLER://{controller}
advertised.listeners=PLAINTEXT://{address}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
log.dirs={}
default.replication.factor={replicas}
offsets.topic.replication.factor={replicas}
transaction.state.log.replication.factor={replicas}
share.coordinator.state.topic.replication.factor={replicas}
min.insync.replicas={majority}
transaction.state.log.min.isr={majority}
share.coordinator.state.topic.min.isr={majority}
group.initial.rebalance.delay.ms=0
",
            data.display()
        )
    }

    fn begin(&mut self, node: i32) {
        let mut command = self.program.map_or_else(|| tool_command("kafka-server-start"), Command::new);
        command.envs(self.variables.clone());
        let running = Running::start(command.arg(self.file(node, "properties")), &self.file(node, "log"));
        self.running.insert(node, running);
    }

    fn await_ready(&mut self, node: i32) {
        let line = if self.program.is_some() { " ready on " } else { "Kafka Server started" };
        let running = self.running.get_mut(&node).expect("the node runs");
        wait_until("a node is ready", || {
            assert!(!running.ended(), "node {node} ended during its start");
            running.said().contains(line)
        });
    }

    /// Kills a node if it runs, and starts it again. Returns once it is ready.
    pub fn restart(&mut self, node: i32) {
        self.kill(node);
        self.begin(node);
        self.await_ready(node);
    }

    pub fn kill(&mut self, node: i32) {
        self.running.remove(&node);
    }

    /// Stops a node cleanly.
    pub fn stop(&mut self, node: i32) {
        self.running.remove(&node).expect("the node runs").terminate();
    }

    /// Value of `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        (1..=self.nodes).map(|node| self.address(node)).collect::<Vec<_>>().join(",")
    }

    pub fn port(&self, node: i32) -> u16 {
        self.ports[0].number() + node as u16 - 1
    }

    pub fn address(&self, node: i32) -> String {
        format!("127.0.0.1:{}", self.port(node))
    }

    /// The address of the listener CLIENTS of [`LocalCluster::with_sasl`].
    pub fn sasl_address(&self, node: i32) -> String {
        format!("127.0.0.1:{}", self.port(node) + SASL_PORT_DISTANCE)
    }

    pub fn data(&self, node: i32) -> PathBuf {
        self.file(node, "data")
    }

    /// The log of a node's last start.
    pub fn log(&self, node: i32) -> String {
        std::fs::read_to_string(self.file(node, "log")).unwrap()
    }

    fn file(&self, node: i32, extension: &str) -> PathBuf {
        self.folder.path().join(format!("node{node}.{extension}"))
    }

    /// Asks one running node after the other until `ask` returns a value.
    #[track_caller]
    pub fn ask<T>(&self, what: &str, ask: impl Fn(&mut Wire) -> Option<T>) -> T {
        let ask_node = |node: &i32| ask(&mut Wire::reach(&self.address(*node)).ok()?);
        poll(|| self.running.keys().find_map(ask_node)).unwrap_or_else(|| panic!("timed out: {what}"))
    }
}
