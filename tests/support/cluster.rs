//! A cluster of brokers of this build.

use super::broker::{Broker, this_build};
use super::port::Port;
use super::process::{poll, wait_until};
use super::wire::{Wire, text};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{DescribeClusterRequest, MetadataRequest, MetadataResponse, TopicName};
use std::path::Path;

const METADATA_VERSION: i16 = 12;
/// A node with both roles.
pub const BOTH: &str = "broker,controller";
pub const BROKER: &str = "broker";
pub const CONTROLLER: &str = "controller";

/// As the value of a key: the key is not set, so that the product's default applies.
const UNSET: &str = "{unset}";
const SESSION_TIMEOUT: &str = "broker.session.timeout.ms";
const MAX_LAG: &str = "replica.lag.time.max.ms";
/// A busy machine can stall a node for longer than the default timeouts. A killed node is fenced at once regardless.
/// This is below the 30 s for which a node with an empty disk waits for the end of its predecessor's session.
const LONG_TIMEOUT_MS: &str = "20000";
/// For tests of failover, which must tolerate new leaders and ISR changes at any time.
pub const DEFAULT_TIMEOUTS: [(&str, &str); 2] = [(SESSION_TIMEOUT, UNSET), DEFAULT_LAG];
pub const DEFAULT_LAG: (&str, &str) = (MAX_LAG, UNSET);
/// For tests that wait until a frozen node is fenced, but tolerate no other fencing.
pub const SHORT_SESSION: (&str, &str) = (SESSION_TIMEOUT, "3000");
/// 50 partitions for each coordinator. Creating and replicating them would be most of the work of many tests.
pub const DEFAULT_COORDINATORS: [(&str, &str); 3] = [
    ("offsets.topic.num.partitions", UNSET),
    ("transaction.state.log.num.partitions", UNSET),
    ("share.coordinator.state.topic.num.partitions", UNSET),
];
/// For tests of what a cluster derives from its size.
pub const DEFAULT_DURABILITY: [(&str, &str); 3] = [
    ("default.replication.factor", UNSET),
    ("offsets.topic.replication.factor", UNSET),
    ("min.insync.replicas", UNSET),
];

/// Nodes are numbered from 1. The initial ones have both roles unless their roles are given.
pub struct Cluster {
    nodes: Vec<Broker>,
    /// Nodes with the broker role.
    brokers: Vec<i32>,
    controllers: Vec<Port>,
    /// The ports of further listeners, and the former ports of controllers, which other nodes may still call.
    ports: Vec<Port>,
    /// Controller addresses of the initial nodes, for `controller.quorum.bootstrap.servers`.
    servers: String,
    overrides: Vec<String>,
}

impl Cluster {
    /// Starts `count` nodes with these keys, in whose values `{id}` is the node id. Returns once all are
    /// ready.
    pub fn start(count: usize, own: &[(&str, &str)]) -> Cluster {
        Cluster::of(&vec![BOTH; count], own)
    }

    /// Like [`Cluster::start`], but node 1 is the only controller. Several controllers replace an active one that
    /// stalls for 350 ms, whatever the settings. No partition moves then, but a pending command times out.
    pub fn steady(count: usize, own: &[(&str, &str)]) -> Cluster {
        let mut roles = vec![BROKER; count];
        roles[0] = BOTH;
        Cluster::of(&roles, own)
    }

    /// Like [`Cluster::steady`], for tests that may stop any broker. The only controller is a further node.
    pub fn of_brokers(count: usize, own: &[(&str, &str)]) -> Cluster {
        Cluster::of(&[vec![BROKER; count], vec![CONTROLLER]].concat(), own)
    }

    /// Starts a node for each of these roles.
    pub fn of(roles: &[&str], own: &[(&str, &str)]) -> Cluster {
        Cluster::running(this_build(), roles, own)
    }

    /// Starts a node for each of these roles with the binary `program`.
    pub fn running(program: &Path, roles: &[&str], own: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::prepared(roles, own);
        cluster.nodes.iter_mut().for_each(|node| node.install(program));
        cluster.begin();
        cluster
    }

    /// Creates a node for each of these roles without starting it.
    pub fn prepared(roles: &[&str], own: &[(&str, &str)]) -> Cluster {
        let controllers: Vec<Port> = roles.iter().map(|_| Port::reserve()).collect();
        let at = roles.iter().zip(&controllers).zip(1..).filter(|((roles, _), _)| **roles != BROKER);
        let at: Vec<_> = at.map(|((_, port), id)| (id, format!("127.0.0.1:{}", port.number()))).collect();
        let voters: Vec<_> = at.iter().map(|(id, at)| format!("{id}@{at}")).collect();
        let servers: Vec<_> = at.into_iter().map(|(_, at)| at).collect();
        let count = roles.iter().filter(|roles| **roles != CONTROLLER).count();
        let mut overrides = vec![
            format!("default.replication.factor={count}"),
            format!("offsets.topic.replication.factor={count}"),
            format!("min.insync.replicas={}", count / 2 + 1),
            format!("{SESSION_TIMEOUT}={LONG_TIMEOUT_MS}"),
            format!("{MAX_LAG}={LONG_TIMEOUT_MS}"),
        ];
        overrides.extend(DEFAULT_COORDINATORS.map(|(key, _)| format!("{key}=6")));
        let nodes = vec![];
        let brokers = vec![];
        let ports = vec![];
        let servers = servers.join(",");
        let mut cluster = Cluster { nodes, brokers, controllers, ports, servers, overrides };
        own.iter().for_each(|(key, value)| cluster.set(key, value));
        roles.iter().for_each(|roles| {
            let voters = format!("controller.quorum.voters={}", voters.join(","));
            cluster.prepare(roles, voters);
        });
        cluster
    }

    /// Starts all nodes. Returns once they are ready.
    pub fn begin(&mut self) {
        self.nodes.iter_mut().for_each(Broker::begin);
        self.nodes.iter_mut().for_each(Broker::await_ready);
    }

    /// Adds a listener to a node from its next start on. Returns its address.
    pub fn add_listener(&mut self, id: i32, name: &str, protocol: &str) -> String {
        let port = Port::reserve();
        let address = format!("127.0.0.1:{}", port.number());
        self.ports.push(port);
        let node = self.node(id);
        let added = |key: &str, more: &str| format!("{},{more}", node.value(key).unwrap_or_default());
        let listeners = added("listeners", &format!("{name}://{address}"));
        let protocols = added("listener.security.protocol.map", &format!("{name}:{protocol}"));
        node.set("listeners", &listeners);
        node.set("listener.security.protocol.map", &protocols);
        address
    }

    /// Starts the next node, which the others do not know yet. Returns its id once it is ready.
    pub fn join(&mut self, roles: &str) -> i32 {
        let id = self.add(roles);
        self.node(id).restart();
        id
    }

    /// Like [`Cluster::join`], but does not start the node.
    pub fn add(&mut self, roles: &str) -> i32 {
        self.controllers.push(Port::reserve());
        self.prepare(roles, format!("controller.quorum.bootstrap.servers={}", self.servers))
    }

    /// Adds a key to the configuration of nodes that join later.
    pub fn set(&mut self, key: &str, value: &str) {
        self.overrides.retain(|pair| !pair.starts_with(&format!("{key}=")));
        if value != UNSET {
            self.overrides.push(format!("{key}={value}"));
        }
    }

    /// Creates the next node without starting it. Returns its id.
    fn prepare(&mut self, roles: &str, quorum: String) -> i32 {
        let id = self.nodes.len() as i32 + 1;
        let (port, keys) = self.keys(id, roles, quorum);
        self.nodes.push(Broker::prepare(port, keys));
        if roles != CONTROLLER {
            self.brokers.push(id);
        }
        id
    }

    /// Configuration of a node, and its client port, or its controller port if it is only a controller.
    fn keys(&self, id: i32, roles: &str, quorum: String) -> (Port, Vec<String>) {
        let controller = &self.controllers[id as usize - 1];
        let port = if roles == CONTROLLER { controller.clone() } else { Port::reserve() };
        let at = |name, port: &Port| format!("{name}://127.0.0.1:{}", port.number());
        let for_clients = (roles != CONTROLLER).then(|| at("PLAINTEXT", &port));
        let for_nodes = (roles != BROKER).then(|| at("CONTROLLER", controller));
        let listeners: Vec<_> = for_clients.into_iter().chain(for_nodes).collect();
        let overrides = self.overrides.iter().map(|key| key.replace("{id}", &id.to_string()));
        let own = [
            format!("node.id={id}"),
            format!("process.roles={roles}"),
            quorum,
            "controller.listener.names=CONTROLLER".to_owned(),
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned(),
            format!("listeners={}", listeners.join(",")),
        ];
        (port, own.into_iter().chain(overrides).collect())
    }

    /// Gives a stopped node another controller port.
    pub fn move_controller(&mut self, id: i32) {
        let port = Port::reserve();
        let old = std::mem::replace(&mut self.controllers[id as usize - 1], port);
        let new = self.controller(id);
        self.node(id).replace(&format!(":{}", old.number()), new.trim_start_matches("127.0.0.1"));
        self.ports.push(old);
    }

    /// Writes the configuration of a node to a file, for tools that need it.
    pub fn properties(&self, id: i32) -> String {
        let node = &self.nodes[id as usize - 1];
        let file = node.scratch().join("node.properties");
        std::fs::write(&file, node.keys().join("\n")).unwrap();
        file.display().to_string()
    }

    /// Value of `--bootstrap-controller`.
    pub fn controller(&self, id: i32) -> String {
        format!("127.0.0.1:{}", self.controllers[id as usize - 1].number())
    }

    pub fn node(&mut self, id: i32) -> &mut Broker {
        &mut self.nodes[id as usize - 1]
    }

    /// Value of `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        let at = self.brokers.iter().map(|id| self.nodes[*id as usize - 1].address());
        at.collect::<Vec<_>>().join(",")
    }

    /// Metadata of the cluster and one topic, from `node`.
    pub fn metadata(&self, node: i32, topic: &str) -> MetadataResponse {
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))));
        self.metadata_of(node, Some(vec![topic]))
    }

    /// Metadata of these topics, or of all, from `node`.
    pub fn metadata_of(&self, node: i32, topics: Option<Vec<MetadataRequestTopic>>) -> MetadataResponse {
        let request = MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false);
        let mut wire = Wire::connect(&self.nodes[node as usize - 1].address());
        wire.call(METADATA_VERSION, &request)
    }

    /// Waits until the metadata of `node` satisfies `wanted`. Returns its result.
    pub fn until<T>(
        &self,
        node: i32,
        topic: &str,
        what: &str,
        wanted: impl Fn(&MetadataResponse) -> Option<T>,
    ) -> T {
        let found = poll(|| wanted(&self.metadata(node, topic)));
        found.unwrap_or_else(|| panic!("node {node}: {what}: {:?}", self.metadata(node, topic)))
    }

    /// Waits until the partitions of all topics satisfy `wanted` in the metadata of `node`.
    pub fn until_all(&self, node: i32, what: &str, wanted: impl Fn(&[&MetadataResponsePartition]) -> bool) {
        let seen = poll(|| {
            let seen = self.metadata_of(node, None);
            wanted(&seen.topics.iter().flat_map(|topic| &topic.partitions).collect::<Vec<_>>()).then_some(())
        });
        assert!(seen.is_some(), "node {node}: {what}: {:?}", self.metadata_of(node, None));
    }

    /// Whether `node` knows that `broker` is fenced.
    pub fn is_fenced(&self, node: i32, broker: i32) -> bool {
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
        let response = Wire::connect(&self.nodes[node as usize - 1].address()).call(2, &request);
        response.brokers.iter().any(|known| known.broker_id.0 == broker && known.is_fenced)
    }

    /// Kills a broker and deletes its data. Returns once `witness` knows that it is fenced: a successor that listened
    /// on its port before would have to wait for the end of its session.
    pub fn wipe(&mut self, broker: i32, witness: i32) {
        self.node(broker).kill9();
        std::fs::remove_dir_all(self.node(broker).data()).unwrap();
        wait_until("the wiped broker is fenced", || self.is_fenced(witness, broker));
    }

    /// Waits until every broker shows all replicas of all partitions in sync.
    pub fn until_whole(&self) {
        for node in &self.brokers {
            self.until_all(*node, "a full ISR", |partitions| {
                partitions.iter().all(|partition| partition.isr_nodes.len() == partition.replica_nodes.len())
            });
        }
    }
}
