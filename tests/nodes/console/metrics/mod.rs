//! Metrics and health checks of three nodes, as Prometheus and orchestrators read them.

mod balancer;
mod cordon;
mod damage;
mod mirrors;
mod schemas;
mod story;
mod tiering;

use crate::fixtures::http::{get, get_within};
use crate::support::cluster::{BOTH, Cluster, SHORT_SESSION};
use crate::support::port::Port;
use crate::support::process::{Running, poll, require, run, wait_until};
use crate::support::wire::{Wire, batch, text};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, TopicName};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::Duration;
use uuid::Uuid;

const TOPIC: &str = "orders";
const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs");

struct Monitored {
    cluster: Cluster,
    ports: Vec<Port>,
    /// The metrics that had another value than 0.
    seen: RefCell<BTreeSet<String>>,
}

impl Monitored {
    fn start() -> Monitored {
        let mut monitored = Monitored::prepare();
        monitored.cluster.begin();
        monitored
    }

    fn prepare() -> Monitored {
        let ports: Vec<Port> = (0..3).map(|_| Port::reserve()).collect();
        // Records are synced, and refused while a replica is missing.
        let own = [
            ("log.flush.interval.messages", "1"),
            ("min.insync.replicas", "3"),
            ("group.initial.rebalance.delay.ms", "0"),
            SHORT_SESSION,
        ];
        let mut cluster = Cluster::prepared(&[BOTH; 3], &own);
        for (id, port) in (1..).zip(&ports) {
            cluster.node(id).set("drave.http.listeners", &format!("127.0.0.1:{}", port.number()));
        }
        Monitored { cluster, ports, seen: RefCell::default() }
    }

    /// Status and body. `None` if the node does not respond.
    fn get(&self, node: i32, path: &str) -> Option<(String, String)> {
        let port = self.ports[node as usize - 1].number();
        get_within(Duration::from_secs(2), port, path)
    }

    fn scrape(&self, node: i32, path: &str) -> BTreeMap<String, f64> {
        let Some((status, page)) = self.get(node, path) else { return BTreeMap::new() };
        assert!(status.contains("200"), "{status}: {page}");
        let samples = page.lines().filter(|line| !line.starts_with('#'));
        let samples: BTreeMap<_, _> = samples
            .filter_map(|line| line.rsplit_once(' '))
            .map(|(series, value)| (series.to_owned(), value.parse().expect(series)))
            .collect();
        let changed = samples.iter().filter(|(_, value)| **value != 0.0);
        let family = |series: &str| series.split('{').next().unwrap_or_default().to_owned();
        self.seen.borrow_mut().extend(changed.map(|(series, _)| family(series)));
        samples
    }

    /// The sum of a series over the nodes.
    fn sum(&self, path: &str, series: &str) -> f64 {
        (1..=3).filter_map(|node| self.scrape(node, path).get(series).copied()).sum()
    }

    fn until(&self, series: &str, wanted: impl Fn(f64) -> bool) {
        let reached = poll(|| wanted(self.sum("/metrics", series)).then_some(()));
        assert!(reached.is_some(), "{series} is {}", self.sum("/metrics", series));
    }

    fn leader(&self) -> i32 {
        self.cluster.until(1, TOPIC, "a leader with all replicas in sync", |metadata| {
            let partition = metadata.topics.first()?.partitions.first()?;
            (partition.isr_nodes.len() == 3 && partition.leader_id.0 > 0).then_some(partition.leader_id.0)
        })
    }

    /// Produces and fetches, with an error too. On a busy machine, some of it fails: a replica may be missing, or the
    /// leader change.
    fn make_traffic(&mut self, topic: Uuid) {
        let leader = self.leader();
        let mut wire = Wire::connect(&self.cluster.node(leader).address());
        let _ = wire.produce(TOPIC, 0, batch());
        let _ = wire.fetch(topic, 0, 0);
        let _ = wire.produce("no-such-topic", 0, batch());
    }
}

/// The address of the broker that coordinates a group.
fn coordinator(cluster: &mut Cluster, group: &str) -> String {
    let find = FindCoordinatorRequest::default().with_key(text(group));
    let address = cluster.node(1).address();
    let found = poll(|| {
        let found = Wire::connect(&address).call(3, &find);
        (found.error_code == 0).then_some(found.port)
    });
    format!("127.0.0.1:{}", found.expect("a coordinator"))
}

/// Commits an offset for a group that reads no further.
pub fn commit(cluster: &mut Cluster, group: &str, offset: i64) {
    let coordinator = coordinator(cluster, group);
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text(TOPIC)))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic]);
    let committed = poll(|| {
        let response = Wire::connect(&coordinator).call(8, &request);
        (response.topics[0].partitions[0].error_code == 0).then_some(())
    });
    assert!(committed.is_some(), "the offset cannot be committed");
}

/// Queries of Cruise Control and of Confluent's dashboards.
#[test]
fn other_names_are_served_on_request() {
    let monitored = Monitored::start();
    for (path, series) in [
        ("/metrics?names=jmx", "kafka_network_RequestChannel_Value{name=\"RequestQueueSize\"}"),
        ("/metrics?names=jmx", "kafka_server_BrokerTopicMetrics_OneMinuteRate{name=\"BytesInPerSec\"}"),
        (
            "/metrics?names=jmx",
            "kafka_network_RequestMetrics_999thPercentile{name=\"TotalTimeMs\",request=\"FetchFollower\"}",
        ),
        ("/metrics?names=confluent", "kafka_server_brokertopicmetrics_bytesinpersec"),
        ("/metrics?names=confluent", "kafka_server_raft_metrics_current_leader"),
    ] {
        wait_until(&format!("{path}: {series}"), || monitored.scrape(1, path).contains_key(series));
    }
    for (path, status) in [("/metrics?names=x", "400"), ("/nothing", "404"), ("/health/live", "200")] {
        let answer = poll(|| monitored.get(1, path)).expect("an answer");
        assert!(answer.0.contains(status), "{path}: {answer:?}");
    }
}

#[test]
#[ignore = "slow, needs prometheus"]
fn prometheus_accepts_the_metrics_and_answers_the_queries_of_the_dashboard() {
    require(&["prometheus", "promtool"]);
    let mut monitored = Monitored::start();
    let topic = Wire::connect(&monitored.cluster.node(1).address()).create_topic(TOPIC, 1);
    let leader = monitored.leader();
    monitored.make_traffic(topic);
    commit(&mut monitored.cluster, "slow", 0);
    let (_, page) = poll(|| monitored.get(leader, "/metrics")).expect("the metrics");
    let checked = run(Command::new("promtool").args(["check", "metrics"]), page.as_bytes());
    // Dashboards query these labels.
    let has_other_problem =
        checked.err.lines().any(|line| !line.ends_with("should be written in 'snake_case' not 'camelCase'"));
    assert!(!has_other_problem, "{checked}");
    let alerts = format!("{DOCS}/monitoring/alerts.yml");
    let names = format!("{DOCS}/monitoring/other-names.yml");
    run(Command::new("promtool").args(["check", "rules", &alerts, &names]), b"").ok();

    let dir = tempfile::tempdir().unwrap();
    let port = Port::reserve();
    let targets: Vec<String> =
        monitored.ports.iter().map(|port| format!("127.0.0.1:{}", port.number())).collect();
    let config = format!(
        "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: ['{alerts}', '{names}']\nscrape_configs:\n- job_name: drave\n  static_configs: [{{targets: [{}]}}]\n",
        targets.join(", ")
    );
    let file = dir.path().join("prometheus.yml");
    std::fs::write(&file, config).unwrap();
    let mut command = Command::new("prometheus");
    command.arg(format!("--config.file={}", file.display()));
    command.arg(format!("--storage.tsdb.path={}", dir.path().join("data").display()));
    command.arg(format!("--web.listen-address=127.0.0.1:{}", port.number()));
    let _prometheus = Running::start(&mut command, &dir.path().join("log"));
    let query = |query: &str| {
        let query: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        get(port.number(), &format!("/api/v1/query?query={query}")).map_or(String::new(), |(_, body)| body)
    };
    let is_found = |text: &str| text.contains(r#""status":"success""#) && text.contains(r#""value":["#);
    let dashboard = std::fs::read_to_string(format!("{DOCS}/monitoring/dashboard.json")).unwrap();
    let exprs =
        dashboard.lines().filter_map(|line| line.trim().strip_prefix(r#""expr": ""#)?.strip_suffix(r#"","#));
    // This cluster has no object store.
    for expr in exprs.filter(|expr| !expr.contains("drave_backup_")) {
        let expr = expr.replace("\\\"", "\"").replace("$__rate_interval", "10s").replace("$cluster", "");
        wait_until(&expr, || {
            // Rates need it.
            monitored.make_traffic(topic);
            is_found(&query(&expr))
        });
    }
    let names = std::fs::read_to_string(&names).unwrap();
    for name in names.lines().filter_map(|line| line.trim().strip_prefix("- record: ")) {
        wait_until(name, || is_found(&query(name)));
    }
    let alerts = std::fs::read_to_string(&alerts).unwrap();
    let rules: BTreeMap<&str, &str> = alerts
        .split("- alert: ")
        .skip(1)
        .filter_map(|rule| {
            Some((rule.lines().next()?, rule.lines().find_map(|line| line.trim().strip_prefix("expr: "))?))
        })
        .collect();
    for (name, expr) in &rules {
        // The unread records are an hour old.
        let is_active = *name == "GroupFallsBehind";
        wait_until(name, || is_found(&query(expr)) == is_active);
    }
    monitored.cluster.node(leader).kill9();
    for name in ["NodeDown", "PartitionsUnderReplicated"] {
        wait_until(name, || is_found(&query(rules[name])));
    }
}
