//! Share groups (KIP-932), as members and administrators see them. Apache Kafka gives the same responses.

mod administrators;
mod members;
mod story;

use crate::fixtures::admin::coordinator;
use crate::fixtures::recordings::assert_recorded;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::kafka::tool;
use crate::support::process::poll;
use crate::support::wire::{Wire, batch};
use common::testing::{come_out_as_written, replay_lines};
use std::path::Path;
use story::{GROUP, Story};
use uuid::Uuid;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 2;
/// The number of records in each partition.
const RECORDS: i64 = 3;
pub const ONE_STATE_PARTITION: (&str, &str) = ("share.coordinator.state.topic.num.partitions", "1");
/// The groups of `tests/scenarios/share_answers` that receive records.
const READING_GROUPS: [&str; 12] = [GROUP, "g", "h", "k", "m", "n", "o", "one", "r", "s", "u", "w"];
/// The manual's settings for the behaviour of a share group in Kafka.
const KAFKAS_DEFAULTS: &str = "share.auto.offset.reset=latest share.isolation.level=read_uncommitted \
    drave.share.backoff.ms=0 drave.share.breaker.ms=0";

/// Requests of the member `a` and of an administrator, each with its result.
pub const MEMBERS: &[(&str, &str)] = &[
    ("a join topics=orders", "orders-0 orders-1"),
    ("admin describe", "Stable simple a"),
    ("admin list", "workers share Stable share"),
    ("admin offsets", "orders-0 from -1 lag -1, orders-1 from -1 lag -1"),
    // Members could lose records that they have acquired.
    ("admin alter orders-0:1", "NonEmptyGroup"),
    ("admin delete-offsets orders", "NonEmptyGroup"),
    ("admin delete", "NonEmptyGroup"),
    ("a heartbeat epoch=-1", "epoch -1"),
    ("admin describe", "Empty simple"),
    (
        "admin alter orders-0:1 orders-1:3 orders-9:0 absent-0:0",
        "orders-0 done, orders-1 done, orders-9 UnknownTopicOrPartition, absent-0 UnknownTopicOrPartition",
    ),
];

pub const OFFSETS: &[(&str, &str)] = &[
    ("admin offsets", "orders-0 from 1 lag 2, orders-1 from 3 lag 0"),
    ("admin offsets orders-0 absent-0", "orders-0 from 1 lag 2, absent-0 from -1 lag -1"),
    ("admin alter orders-0:2", "orders-0 done"),
    ("admin offsets orders-0", "orders-0 from 2 lag 1"),
    ("admin delete-offsets orders absent", "orders done, absent UnknownTopicOrPartition"),
    ("admin delete-offsets orders", "orders UnknownTopicOrPartition"),
    ("admin offsets", ""),
    ("admin offsets orders-0", "orders-0 from -1 lag -1"),
    ("admin list", "workers share Empty share"),
    ("admin delete", "done"),
    ("admin list", ""),
    ("admin delete", "GroupIdNotFound"),
    ("admin describe", "GroupIdNotFound"),
    ("admin delete-offsets orders", "GroupIdNotFound"),
    ("admin offsets", ""),
    // The offsets of a new group.
    ("admin alter orders-0:0 orders-1:1", "orders-0 done, orders-1 done"),
    ("admin offsets", "orders-0 from 0 lag 3, orders-1 from 1 lag 2"),
    ("admin delete", "done"),
];

/// Checks the result of each request.
pub fn tell(story: &mut Story, lines: &[(&str, &str)]) {
    for (line, expected) in lines {
        assert_eq!(story.run(line).join(", "), *expected, "{line}");
    }
}

/// Creates the topic with its records. Any of the brokers may lead a partition.
fn fill_topic(brokers: &[String]) -> Uuid {
    let mut wires: Vec<Wire> = brokers.iter().map(|address| Wire::connect(address)).collect();
    let topic = wires[0].create_topic(TOPIC, PARTITIONS);
    for partition in 0..PARTITIONS {
        for offset in 0..RECORDS {
            let produced =
                poll(|| wires.iter_mut().find_map(|wire| wire.produce(TOPIC, partition, batch()).ok()));
            assert_eq!(produced, Some(offset));
        }
    }
    topic
}

pub fn begin(address: &str) -> Story {
    let topic = fill_topic(&[address.to_owned()]);
    let mut story = Story::at(address).with_topic(TOPIC, topic);
    story.run("admin coordinator");
    story
}

#[test]
fn a_group_keeps_its_offsets_when_the_broker_crashes() {
    let mut broker = Broker::start(&[]);
    let mut story = begin(&broker.address());
    tell(&mut story, MEMBERS);
    broker.kill9();
    broker.restart();
    story.move_to(&broker.address());
    tell(&mut story, OFFSETS);
}

/// The leaders of the two partitions are different brokers.
#[test]
fn another_coordinator_continues() {
    let mut cluster = Cluster::of_brokers(3, &[("offsets.topic.num.partitions", "1")]);
    let addresses: Vec<String> = (1..=3).map(|id| cluster.node(id).address()).collect();
    let topic = fill_topic(&addresses);
    let dies = coordinator(&mut cluster, GROUP, 1, 0);
    let mut story = Story::at(&cluster.node(dies).address()).with_topic(TOPIC, topic);
    tell(&mut story, MEMBERS);
    cluster.node(dies).kill9();
    let now = coordinator(&mut cluster, GROUP, dies % 3 + 1, dies);
    story.move_to(&cluster.node(now).address());
    tell(&mut story, OFFSETS);
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn kafkas_tool_resets_and_deletes_offsets() {
    let broker = Broker::start(&[]);
    let mut story = begin(&broker.address());
    tell(&mut story, &[("a join topics=orders", "orders-0 orders-1"), ("a heartbeat epoch=-1", "epoch -1")]);
    let address = broker.address();
    let run = |args: &[&str]| {
        let group = ["--bootstrap-server", &address, "--group", GROUP];
        tool("kafka-share-groups", &[&group, args].concat(), "").ok()
    };
    run(&["--reset-offsets", "--topic", TOPIC, "--to-earliest", "--execute"]);
    let described = run(&["--describe"]);
    let rows = described.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let rows: Vec<_> = rows.filter(|row| row.first() == Some(&GROUP)).collect();
    let expected = ["0", "1"].map(|partition| vec![GROUP, TOPIC, partition, "0", "3"]);
    assert_eq!(rows, expected, "{described}");
    run(&["--delete-offsets", "--topic", TOPIC]);
    tell(&mut story, &[("admin offsets", "")]);
    run(&["--delete"]);
    tell(&mut story, &[("admin list", "")]);
}

/// Runs the requests of `tests/scenarios/share_answers` at a broker. `restart` kills it and starts it again.
///
/// Results are those of both brokers. After steps with the word `differs`, each result begins with a broker's name.
pub fn answers(name: &str, address: &str, mut restart: impl FnMut()) {
    let mut story = Story::at(address);
    let replay = |text: &str| {
        replay_lines(text, |line| {
            if line == "restart" {
                restart();
                story.move_to(address);
                story.await_leaders();
                return vec![];
            }
            let Some(step) = line.strip_suffix(" differs") else { return story.run(line) };
            let found = story.run(step).into_iter().map(|result| format!("{name}: {result}"));
            let mut all: Vec<String> = found.chain(results_of_others(text, line, name)).collect();
            all.sort();
            all
        })
    };
    come_out_as_written("share_answers", replay);
}

/// The results of a step that `text` has for other brokers.
fn results_of_others(text: &str, step: &str, name: &str) -> Vec<String> {
    let results = text.lines().skip_while(|line| *line != step).skip(1);
    let results = results.map_while(|line| line.strip_prefix("  "));
    results.filter(|result| !result.starts_with(name)).map(str::to_owned).collect()
}

#[test]
#[ignore = "slow"]
fn every_response_is_that_of_kafka() {
    let mut broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    for group in READING_GROUPS {
        user.drave(&format!("config set group {group} {KAFKAS_DEFAULTS}")).ok();
    }
    answers("Drave", &broker.address(), || broker.restart());
}

/// The acknowledged and released records in `__share_group_state`, as Kafka's tool prints them.
pub fn saved_deliveries(address: &str, data: &Path) -> Vec<String> {
    let mut story = begin(address);
    let steps = [
        "admin alter orders-0:1",
        "a fetch orders-0",
        "a acknowledge orders-0 epoch=1 ack:2-2=accept",
        "a acknowledge orders-0 epoch=2 ack:1-1=release",
    ];
    steps.iter().for_each(|step| _ = story.run(step));
    let log = data.join("__share_group_state-0/00000000000000000000.log");
    let args = ["--share-group-state-decoder", "--files", log.to_str().unwrap()];
    let dumped = tool("kafka-dump-log", &args, "").ok();
    let payloads = dumped.lines().filter_map(|line| line.split_once(" payload: "));
    let payloads = payloads.map(|(_, payload)| payload.to_owned());
    payloads.filter(|payload| payload.contains("deliveryState")).collect()
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn kafkas_tool_reads_the_state_topic_like_that_of_kafka() {
    let broker = Broker::start(&[ONE_STATE_PARTITION]);
    let found = saved_deliveries(&broker.address(), &broker.data());
    assert_eq!(found.len(), 2, "{found:?}");
    assert_recorded("share/deliveries.txt", &found);
}
