//! Applications move from three nodes of Apache Kafka to three of Drave, while nodes are killed on both sides.

use super::migration::numbers;
use super::streams_applications::count_words;
use crate::fixtures::mirrors::{SMALL, delete_before};
use crate::fixtures::user::{User, sum};
use crate::support::cluster::Cluster;
use crate::support::kafka::tool_command;
use crate::support::local_cluster::LocalCluster;
use crate::support::process::{Running, poll, wait_until};
use crate::support::python::client_command;
use std::collections::BTreeMap;

fn client(user: &User, program: &str, args: &[&str]) -> Running {
    Running::start(client_command(program).arg(&user.address).args(args), &user.home.path().join(program))
}

/// A librdkafka group, a Java group, and a Streams application.
fn applications(user: &User) -> [Running; 3] {
    let (mut java, folder) = (tool_command("kafka-console-consumer"), user.home.path());
    java.args([
        "--bootstrap-server",
        &user.address,
        "--topic",
        "orders",
        "--group",
        "java",
        "--from-beginning",
    ]);
    [
        client(user, "migrate.py", &["consume", "orders", "librdkafka"]),
        Running::start(&mut java, &folder.join("java")),
        count_words(&user.address, "classic", &folder.join("streams")),
    ]
}

fn ends(user: &User, topic: &str) -> usize {
    sum(&user.address, &format!("topic show {topic}"), 6) as usize
}

fn await_growth(user: &User, topic: &str) {
    let before = ends(user, topic);
    wait_until("the mirror copies", || ends(user, topic) > before + 200);
}

/// The offsets and values of each key.
fn by_key(user: &User, words: &str) -> BTreeMap<String, Vec<String>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for (key, rest) in user
        .drave(&format!("consume {words} --from start --exit"))
        .out
        .lines()
        .filter_map(|it| it.split_once('='))
    {
        found.entry(key.into()).or_default().push(rest.into());
    }
    found
}

#[test]
#[ignore = "slow, needs Kafka cluster, Kafka applications, Kafka tools, Python clients"]
fn applications_move_without_a_lost_or_repeated_record() {
    let settings = [
        "log.cleaner.backoff.ms=500",
        "offsets.topic.num.partitions=3",
        "transaction.state.log.num.partitions=3",
    ];
    let mut kafka = LocalCluster::start(None, &settings);
    let mut cluster = Cluster::start(3, &SMALL);
    let (old, new) = (User::of(&kafka.bootstrap()), User::of(&cluster.bootstrap()));
    let compacted =
        "compacted -p 1 -c cleanup.policy=compact -c segment.ms=1000 -c min.cleanable.dirty.ratio=0.01";
    for topic in ["orders -p 3", "payments -p 3", "words -p 3", "counts -p 1", "deleted -p 1", compacted] {
        old.drave(&format!("topic create {topic} -r 3")).ok();
    }
    old.drave("quota set --client slow producer_byte_rate=1000").ok();
    old.await_text(&format!("mirror check --from-bootstrap {}", old.address), "quota ClientId:slow");
    let mut producer = client(&old, "mirrored.py", &[]);
    wait_until("compaction", || {
        ends(&old, "compacted") > 200 + old.records("compacted").map_or(1 << 20, |it| it.len())
    });
    delete_before(&old, "deleted", 13);
    new.follow(&old);
    for node in [1, 2] {
        await_growth(&new, "orders");
        kafka.kill(node);
        cluster.node(node).kill9();
        await_growth(&new, "orders");
        kafka.restart(node);
        cluster.node(node).restart();
        [&old, &new].iter().for_each(|user| {
            wait_until("in sync", || user.drave("ready --in-sync --wait 5s").status.success())
        });
    }
    delete_before(&old, "deleted", 105);
    let mut before = applications(&old);
    wait_until("the groups read", || before[..2].iter().all(|it| numbers(it).len() > 200));
    wait_until("Streams commits", || {
        !by_key(&new, r"counts --committed --count 9 --format %k=%v\n").is_empty()
    });
    new.refused("mirror promote m --yes", "members at the source");
    before.iter_mut().for_each(|application| application.terminate());
    await_growth(&new, "orders");
    producer.terminate();
    let total = numbers(&producer).pop().unwrap_or_else(|| panic!("{}", producer.said()));
    new.await_success("mirror promote m --yes");

    for topic in
        ["orders", "payments", "payments --committed", "words", "counts", "counts --committed", "deleted"]
    {
        new.await_copy(&old, topic);
    }
    let last = |user| {
        Vec::from_iter(
            by_key(user, r"compacted --format %k=%o/%T/%v\n").into_values().map(|mut all| all.pop()),
        )
    };
    assert_eq!((last(&new).len(), last(&new)), (50, last(&old)));
    drop(kafka);
    let after = applications(&new);
    for (first, second) in before.iter().zip(&after).take(2) {
        let read = || [numbers(first), numbers(second)].concat();
        let mut all = poll(|| Some(read()).filter(|all| all.len() >= total)).expect("the group reads on");
        all.sort_unstable();
        assert!(all.into_iter().eq(0..total), "{} of {total} records", read().len());
    }
    let counts = || by_key(&new, r"counts --committed --format %k=%v\n").into_values();
    wait_until("all words are counted", || counts().flatten().count() >= total);
    for (key, found) in counts().enumerate() {
        assert!(
            found.into_iter().eq((1..=(key..total).step_by(7).count()).map(|count| count.to_string())),
            "key {key}"
        );
    }
}
