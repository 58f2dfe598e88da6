//! Controllers with high network latency elect a leader, create topics and fail over.
//!
//! ```text
//!   node 1 ──► relay of node 2 ── each byte takes 50 ms ──► node 2
//! ```

use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::process::{poll, wait_until};
use crate::support::wire::Wire;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::JoinSet;

/// One-way delay.
const DELAY: Duration = Duration::from_millis(50);
const NODES: [i32; 3] = [1, 2, 3];
const METADATA_VERSION: i16 = 12;

/// Ports of a node for clients, controllers and brokers. Other nodes reach the last two through relays.
struct Ports {
    client: Port,
    controller: [Port; 2],
    broker: [Port; 2],
}

impl Ports {
    fn reserve() -> Ports {
        let pair = || [Port::reserve(), Port::reserve()];
        Ports { client: Port::reserve(), controller: pair(), broker: pair() }
    }

    fn keys(&self, id: i32, voters: &str) -> Vec<String> {
        let at = |name: &str, port: &Port| format!("{name}://127.0.0.1:{}", port.number());
        let client = at("PLAINTEXT", &self.client);
        let [broker, relayed] = self.broker.each_ref().map(|port| at("BROKER", port));
        let controller = at("CONTROLLER", &self.controller[0]);
        let protocols = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,BROKER:PLAINTEXT";
        vec![
            format!("node.id={id}"),
            "process.roles=broker,controller".to_owned(),
            format!("controller.quorum.voters={voters}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            "inter.broker.listener.name=BROKER".to_owned(),
            format!("listener.security.protocol.map={protocols}"),
            format!("listeners={client},{broker},{controller}"),
            format!("advertised.listeners={client},{relayed}"),
            "default.replication.factor=3".to_owned(),
            "min.insync.replicas=2".to_owned(),
        ]
    }

    /// The relays end with the returned tasks. Afterwards connections are refused, as if the machine were
    /// gone.
    fn relay(&self, runtime: &Runtime) -> JoinSet<()> {
        let mut relays = JoinSet::new();
        for [to, at] in [&self.controller, &self.broker] {
            let to = to.number();
            let at = at.number();
            relays.spawn_on(relay(at, to), runtime.handle());
        }
        relays
    }
}

async fn relay(at: u16, to: u16) {
    let listener = TcpListener::bind(("127.0.0.1", at)).await.unwrap();
    let mut connections = JoinSet::new();
    loop {
        let (near, _) = listener.accept().await.unwrap();
        connections.spawn(async move {
            // The node is not up yet: the caller's connection closes.
            let Ok(far) = TcpStream::connect(("127.0.0.1", to)).await else { return };
            near.set_nodelay(true).unwrap();
            far.set_nodelay(true).unwrap();
            let (near_in, near_out) = near.into_split();
            let (far_in, far_out) = far.into_split();
            tokio::join!(forward(near_in, far_out), forward(far_in, near_out));
        });
    }
}

/// Forwards each byte, and the end of the stream, after the delay.
async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sent, mut arriving) = unbounded_channel::<(tokio::time::Instant, Vec<u8>)>();
    let receive = async move {
        let mut bytes = vec![0; 64 << 10];
        while let Ok(len) = from.read(&mut bytes).await {
            let due = tokio::time::Instant::now() + DELAY;
            if sent.send((due, bytes[..len].to_vec())).is_err() || len == 0 {
                return;
            }
        }
    };
    let deliver = async move {
        while let Some((due, bytes)) = arriving.recv().await {
            tokio::time::sleep_until(due).await;
            if bytes.is_empty() || to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(receive, deliver);
}

fn metadata(node: &Broker) -> Option<MetadataResponse> {
    Wire::reach(&node.address()).ok()?.try_call(METADATA_VERSION, &MetadataRequest::default()).ok()
}

fn controller(node: &Broker) -> Option<i32> {
    metadata(node).map(|seen| seen.controller_id.0).filter(|id| NODES.contains(id))
}

fn create_topic(node: &Broker, name: &str) {
    Wire::connect(&node.address()).create_topic(name, 3);
}

#[test]
#[ignore = "slow"]
fn a_cluster_works_over_slow_links() {
    let runtime = Runtime::new().unwrap();
    let ports: BTreeMap<i32, Ports> = NODES.into_iter().map(|id| (id, Ports::reserve())).collect();
    let voters = ports.iter().map(|(id, ports)| format!("{id}@127.0.0.1:{}", ports.controller[1].number()));
    let voters = voters.collect::<Vec<_>>().join(",");
    let mut relays: BTreeMap<i32, JoinSet<()>> =
        ports.iter().map(|(id, ports)| (*id, ports.relay(&runtime))).collect();
    let prepare =
        |(id, ports): (&i32, &Ports)| (*id, Broker::prepare(ports.client.clone(), ports.keys(*id, &voters)));
    let mut nodes: BTreeMap<i32, Broker> = ports.iter().map(prepare).collect();
    nodes.values_mut().for_each(Broker::begin);
    let first = poll(|| {
        let whole = |node| metadata(node).is_some_and(|seen| seen.brokers.len() == NODES.len());
        nodes.values().all(whole).then(|| controller(&nodes[&1])).flatten()
    })
    .expect("the cluster starts");
    nodes.iter().for_each(|(id, node)| create_topic(node, &format!("by-{id}")));
    relays.remove(&first);
    nodes.get_mut(&first).unwrap().kill9();
    nodes.remove(&first);
    wait_until("another controller is elected", || {
        nodes.values().all(|node| controller(node).is_some_and(|id| id != first))
    });
    create_topic(nodes.values().next().unwrap(), "after");
}
