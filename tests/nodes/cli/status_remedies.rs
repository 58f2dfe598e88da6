//! The commands that `drave status` recommends end their problems.

use crate::fixtures::http::get;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{BOTH, BROKER, CONTROLLER, Cluster, DEFAULT_DURABILITY};
use crate::support::port::Port;
use crate::support::process::wait_until;
use crate::support::sample::{Sample, section};
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};

/// Waits for the problem, and returns its remedy.
fn remedy(user: &User, problem: &str) -> String {
    let mut found = None;
    wait_until(problem, || {
        let listed = user.drave("status").out;
        let row = listed.lines().find(|row| row.contains(problem));
        found = row.and_then(|row| row.split('\t').nth(2)).map(str::to_owned);
        found.is_some()
    });
    found.unwrap()
}

/// Runs the command of the remedy that contains `choice`, and waits for the end of the problem.
fn resolve(user: &User, problem: &str, choice: &str) {
    let remedy = remedy(user, problem);
    let command = remedy.split('`').find(|part| part.starts_with("drave ") && part.contains(choice));
    user.run("sh", &["-c", command.expect(&remedy)], "").ok();
    wait_until("the problem ends", || !user.drave("status").out.contains(problem));
}

/// Requests the metadata of a topic, which creates it if possible. Returns the number of replicas of each partition.
fn use_topic(user: &User, name: &str) -> Vec<usize> {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let response = Wire::connect(&user.address).call(8, &request.with_allow_auto_topic_creation(true));
    response.topics[0].partitions.iter().map(|partition| partition.replica_nodes.len()).collect()
}

#[test]
fn status_metrics_and_log_show_a_problem_until_its_remedy_is_run() {
    let http = Port::reserve();
    let broker = Broker::start(&[("drave.http.listeners", &format!("127.0.0.1:{}", http.number()))]);
    let user = User::of(&broker.address());
    let has_gauge = |count: u8| {
        let line = format!("drave_problems{{kind=\"queue\",severity=\"error\"}} {count}\n");
        get(http.number(), "/metrics").unwrap().1.contains(&line)
    };
    assert_eq!(user.drave("status").ok(), "");
    user.drave("topic create jobs --config drave.queue.groups=workers --config drave.queue.max.records=2")
        .ok();
    user.drave("topic create later --config drave.schedule.target=due --config drave.schedule.paused=true")
        .ok();
    user.drave("topic create safe --config min.insync.replicas=2").ok();
    for topic in ["jobs", "later"] {
        user.run("drave", &["produce", topic], "1\n2\n").ok();
    }

    let full = "queue jobs-0 is full";
    remedy(&user, full);
    assert!(has_gauge(1));
    resolve(&user, full, "topic set");
    assert!(has_gauge(0));
    broker.await_log(&format!("resolved: {full}"));
    assert_eq!(broker.log().matches(full).count(), 2);

    resolve(&user, "schedule later is paused", "topic set");
    resolve(&user, "schedule later-0 cannot deliver", "topic create");
    user.drave("topic set due --partitions 2").ok();
    resolve(&user, "schedule later delivers to only 1 of the 2 partitions of due", "topic set");
    resolve(&user, "replication factor is below min.insync.replicas", "topic set");
    user.wait_for("status");
}

#[test]
fn the_settings_of_brokers_take_effect_although_the_controller_lacks_them() {
    let mut cluster = Cluster::prepared(&[CONTROLLER], &DEFAULT_DURABILITY);
    cluster.begin();
    let own = [("num.partitions", "4"), ("default.replication.factor", "2"), ("min.insync.replicas", "2")];
    own.iter().for_each(|(key, value)| cluster.set(key, value));
    let first = cluster.join(BROKER);
    let user = User::of(&cluster.node(first).address());
    use_topic(&user, "__transaction_state");
    remedy(&user, "__transaction_state cannot be created: it requires 2 brokers, but the cluster has 1");

    cluster.join(BROKER);
    user.wait_for("ready --nodes 2");
    resolve(&user, "is configured with min.insync.replicas=2, but the cluster uses 1", "config set");
    let shapes = ["__transaction_state", "automatic"].map(|topic| use_topic(&user, topic));
    assert_eq!(shapes, [vec![2; 6], vec![2; 4]]);
    wait_until("no warning is left", || user.drave("status").out.is_empty());
}

#[test]
fn internal_topics_of_a_single_node_get_their_durability_when_the_cluster_grows() {
    let registry = Port::reserve();
    let mut cluster = Cluster::prepared(&[BOTH], &DEFAULT_DURABILITY);
    cluster.node(1).set("drave.schema.registry.listeners", &format!("127.0.0.1:{}", registry.number()));
    cluster.begin();
    let user = User::of(&cluster.node(1).address());
    let topics = ["__consumer_offsets", "__transaction_state", "__share_group_state", "_schemas"];
    user.run("drave", &["schema", "add", "a-value", "-", "--format", "avro"], r#""string""#).ok();
    topics.iter().for_each(|topic| _ = use_topic(&user, topic));
    assert_eq!(user.wait_for("status"), "");

    cluster.join(BROKER);
    cluster.join(BROKER);
    user.wait_for("ready --nodes 3");
    for topic in topics {
        resolve(&user, &format!("{topic} has replication factor 1 instead of 3"), "--replicas");
    }
    for topic in &topics[1..] {
        resolve(&user, &format!("{topic} has min.insync.replicas=1 instead of 2"), "topic set");
    }
    wait_until("no warning is left", || user.drave("status").out.is_empty());
}

#[test]
#[ignore = "slow"]
fn lost_records_are_reported_after_a_restart_until_the_loss_is_acknowledged() {
    let mut cluster = Cluster::of(&[BOTH, BROKER, BROKER], &[]);
    let user = User::of(&cluster.node(1).address());
    user.drave("topic create orders --replicas 1").ok();
    resolve(&user, "replication factor is below min.insync.replicas=2: orders-0", "partition move");
    user.drave("topic set orders min.insync.replicas=1 unclean.leader.election.enable=true").ok();
    user.drave("partition move orders 0 --to 2,3").ok();
    assert_eq!(user.wait_for("status"), "");

    cluster.node(3).terminate();
    user.run("drave", &["produce", "orders"], "1\n2\n").ok();
    cluster.node(2).terminate();
    cluster.node(3).restart();
    user.run("drave", &["produce", "orders"], "3\n").ok();
    cluster.node(2).restart();
    let lost = "orders-0 lost acknowledged records: offsets 0 to 1";
    let page = include_str!("../../../docs/operate/troubleshooting.md");
    let incident =
        section(page, "Records were lost").replace("payments", "orders").replace("100 to 149", "0 to 1");
    let (counts, copy) =
        ("unhealthy: 1 problem, 1 warning", "PHjDh-W6S3-7bFlJL5bRpA.0.100.150.1798848925934");
    user.await_sample(Sample::all(&incident).remove(0).ignoring(&[
        counts,
        copy,
        "1798848938136",
        "/var/lib/drave/data",
    ]));
    cluster.node(2).terminate();
    cluster.node(2).restart();
    resolve(&user, lost, "topic set");
    user.wait_for("status");
}
