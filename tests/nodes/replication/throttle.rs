//! A throttled reassignment (KIP-73), started by Kafka's tool, and completed or cancelled by it.

use crate::support::cluster::Cluster;
use crate::support::process::{poll, wait_until};
use crate::support::tool_server::quick_tool;
use crate::support::wire::{Wire, batch_of};
use kafka_protocol::messages::BrokerId;
use std::time::{Duration, Instant};

const TOPIC: &str = "orders";
const RECORD: usize = 250_000;
const RECORDS: usize = 40;
/// Throttle, bytes per second.
const RATE: usize = 400_000;
/// Bytes that may exceed the rate: one second's worth, and one fetch of a partition.
const BURST: usize = RATE + (1 << 20);

/// A throttle, in bytes per second, at which a move outlasts the test.
const SLOW_RATE: usize = 10_000;

/// A partition that takes a while to move, on three of four nodes.
struct Setup {
    cluster: Cluster,
    leader: i32,
    replicas: Vec<i32>,
    /// The node that gets the new replica.
    newcomer: i32,
    tools: Tools,
}

struct Tools {
    bootstrap: String,
    plan: String,
}

impl Setup {
    fn start() -> Setup {
        let own = [("default.replication.factor", "3"), ("min.insync.replicas", "2")];
        let mut cluster = Cluster::start(4, &own);
        Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
        let (leader, replicas) = cluster.until(1, TOPIC, "a full ISR", |metadata| {
            let partition = metadata.topics.first()?.partitions.first()?;
            let replicas: Vec<i32> = partition.replica_nodes.iter().map(|id| id.0).collect();
            (partition.isr_nodes.len() == 3 && partition.leader_id.0 > 0)
                .then_some((partition.leader_id.0, replicas))
        });
        cluster.until(leader, TOPIC, "the topic", |metadata| {
            metadata.topics.first()?.partitions.first().map(drop)
        });
        let newcomer = (1..=4).find(|id| !replicas.contains(id)).unwrap();
        let target = replicas.iter().map(|id| if *id == replicas[2] { newcomer } else { *id });
        let target = target.map(|id| id.to_string()).collect::<Vec<_>>().join(",");
        let plan = cluster.node(1).scratch().join("plan.json");
        let partition = format!(r#"{{"topic":"{TOPIC}","partition":0,"replicas":[{target}]}}"#);
        std::fs::write(&plan, format!(r#"{{"version":1,"partitions":[{partition}]}}"#)).unwrap();
        let tools = Tools { bootstrap: cluster.bootstrap(), plan: plan.display().to_string() };
        let mut setup = Setup { cluster, leader, replicas, newcomer, tools };
        let mut wire = setup.wire();
        // A newly elected leader may not know of its election yet.
        for _ in 0..RECORDS {
            let taken = poll(|| wire.produce(TOPIC, 0, batch_of(&vec![7; RECORD])).ok());
            assert!(taken.is_some(), "the leader accepts no record");
        }
        setup
    }

    /// Connects to the leader.
    fn wire(&mut self) -> Wire {
        Wire::connect(&self.cluster.node(self.leader).address())
    }

    /// The log file of a node's replica, or as much of it as exists.
    fn copy(&mut self, node: i32) -> Vec<u8> {
        let log = self.cluster.node(node).data().join(format!("{TOPIC}-0/00000000000000000000.log"));
        std::fs::read(log).unwrap_or_default()
    }

    fn check_no_throttle(&self) {
        for (kind, name) in [("topics", TOPIC.to_owned()), ("brokers", self.leader.to_string())] {
            let left = self.tools.configs(kind, &name);
            assert!(!left.contains("throttled"), "{left}");
        }
    }
}

impl Tools {
    fn reassign(&self, args: &[&str]) -> String {
        let common = ["--bootstrap-server", &self.bootstrap, "--reassignment-json-file", &self.plan];
        quick_tool("kafka-reassign-partitions", &[&common[..], args].concat(), "").ok()
    }

    fn list(&self) -> String {
        quick_tool("kafka-reassign-partitions", &["--bootstrap-server", &self.bootstrap, "--list"], "").ok()
    }

    fn configs(&self, kind: &str, name: &str) -> String {
        let args = [
            "--bootstrap-server",
            &self.bootstrap,
            "--describe",
            "--entity-type",
            kind,
            "--entity-name",
            name,
        ];
        quick_tool("kafka-configs", &args, "").ok()
    }
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn a_throttled_reassignment_keeps_its_rate_and_removes_the_throttle() {
    let mut setup = Setup::start();
    let mut wire = setup.wire();
    let begun = Instant::now();
    let begun_at = setup.tools.reassign(&["--execute", "--throttle", &RATE.to_string()]);
    assert!(begun_at.contains("throttle limit was set"), "{begun_at}");
    // In-sync replicas do not wait for the new one.
    for _ in 0..5 {
        wire.produce(TOPIC, 0, batch_of(b"small")).unwrap();
    }
    let early = setup.tools.reassign(&["--verify", "--preserve-throttles"]);
    assert!(early.contains("still in progress"), "{early}");
    assert!(setup.tools.configs("topics", TOPIC).contains("throttled.replicas"));
    let done = poll(|| {
        let metadata = setup.cluster.metadata(1, TOPIC);
        let partition = &metadata.topics[0].partitions[0];
        let has = |ids: &[BrokerId], id| ids.contains(&BrokerId(id));
        let moved =
            has(&partition.isr_nodes, setup.newcomer) && !has(&partition.replica_nodes, setup.replicas[2]);
        moved.then(|| begun.elapsed())
    });
    let least = Duration::from_secs_f64((RECORDS * RECORD - BURST) as f64 / RATE as f64);
    let took = done.expect("the partition moves");
    assert!(took >= least, "moved in {took:?}, expected at least {least:?}");
    let verified = setup.tools.reassign(&["--verify"]);
    assert!(verified.contains("is completed"), "{verified}");
    setup.check_no_throttle();
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn a_cancelled_reassignment_restores_the_old_replicas() {
    let mut setup = Setup::start();
    let begun = setup.tools.reassign(&["--execute", "--throttle", &SLOW_RATE.to_string()]);
    assert!(begun.contains("Successfully started partition reassignment"), "{begun}");
    wait_until("the new replica has records", || !setup.copy(setup.newcomer).is_empty());
    let listed = setup.tools.list();
    assert!(listed.contains(&format!("adding: {}", setup.newcomer)), "{listed}");
    let cancelled = setup.tools.reassign(&["--cancel"]);
    assert!(cancelled.contains("Successfully cancelled"), "{cancelled}");
    for node in 1..=4 {
        setup.cluster.until_all(node, "the old replicas in sync", |all| {
            let ids = |of: &[BrokerId]| of.iter().map(|id| id.0).collect::<Vec<_>>();
            all.iter().all(|partition| {
                ids(&partition.replica_nodes) == setup.replicas && partition.isr_nodes.len() == 3
            })
        });
    }
    let listed = setup.tools.list();
    assert!(listed.contains("No partition reassignments found"), "{listed}");
    setup.check_no_throttle();
    let mut wire = setup.wire();
    // Acknowledged by the whole ISR: from here on the logs are equal.
    assert_eq!(wire.produce(TOPIC, 0, batch_of(b"after")).unwrap(), RECORDS as i64);
    let [first, second, third] = [0, 1, 2].map(|at| setup.copy(setup.replicas[at]));
    assert!(first.len() > RECORDS * RECORD && first == second && second == third, "the logs differ");
    let dir = setup.cluster.node(setup.newcomer).data().join(format!("{TOPIC}-0"));
    wait_until("the new replica is deleted", || !dir.exists());
}
