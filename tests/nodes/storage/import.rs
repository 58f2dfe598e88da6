//! `drave import`: the records of stopped nodes.

use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::{User, drave};
use crate::support::broker::{Broker, this_build};
use crate::support::kafka::LocalKafka;
use crate::support::process::{Output, Running, run, wait_until};
use crate::support::wire::{Wire, batch, batch_at};
use std::path::Path;
use std::process::Command;

fn produce(bootstrap: &str, topic: &str, args: &[&str], lines: &str) {
    let mut command = Command::new(this_build());
    command.args(["produce", topic]).args(args).env("DRAVE_BOOTSTRAP", bootstrap);
    run(&mut command, lines.as_bytes()).ok();
}

/// Records with keys, compressed ones, and one of an aborted transaction.
fn fill(bootstrap: &str) {
    drave(bootstrap, "topic create orders --partitions 2").ok();
    let with_keys: String = (0..100).map(|key| format!("{key}:value {key}\n")).collect();
    produce(bootstrap, "orders", &["--separator", ":"], &with_keys);
    produce(bootstrap, "orders", &["--compression", "zstd"], &"compressed\n".repeat(100));
    let mut wire = Wire::connect(bootstrap);
    let mut producer = Producer::start(&mut wire, "shop");
    assert_eq!((producer.produce(12, "orders", 0), producer.end(5, false)), (0, 0));
    // The last ones are the aborted record and the marker, which the coordinator writes after its response.
    wait_until("the marker of the transaction", || log_ends(bootstrap) == 202);
}

/// The sum of the log end offsets of all partitions.
fn log_ends(bootstrap: &str) -> u64 {
    let partitions = drave(bootstrap, "topic show orders").ok();
    partitions.lines().map(|line| line.rsplit('\t').next().unwrap().parse::<u64>().unwrap()).sum()
}

/// All committed records with their keys and times, in the order of each partition.
fn contents(bootstrap: &str, topic: &str) -> Vec<String> {
    // Without offsets: markers of transactions have some in the old log.
    let format = "%p %T %k %v %h\\n";
    let mut command = Command::new(this_build());
    command.args(["consume", topic, "--from", "start", "--exit", "--committed", "--format", format]);
    let found = run(command.env("DRAVE_BOOTSTRAP", bootstrap), b"").ok();
    let mut lines: Vec<String> = found.lines().map(str::to_owned).collect();
    lines.sort_by_key(|line| line.split(' ').next().map(str::to_owned));
    lines
}

fn import(dir: &Path, bootstrap: &str) -> Output {
    drave(bootstrap, &format!("import {} --yes", dir.display()))
}

/// The log directory of a stopped node with the records of [`fill`], and these records.
fn stopped_node() -> (Broker, Vec<String>) {
    let mut old = Broker::start(&[]);
    fill(&old.address());
    let expected = contents(&old.address(), "orders");
    assert_eq!(expected.len(), 200);
    old.terminate();
    (old, expected)
}

#[test]
fn the_directory_of_a_stopped_node_is_imported_once() {
    let (mut old, expected) = stopped_node();
    let new = Broker::start(&[]);
    old.restart();
    assert!(import(&old.data(), &new.address()).failed().contains("stop the node first"));
    old.terminate();
    assert_eq!(import(&old.data(), &new.address()).ok().matches("\tcopy").count(), 2);
    assert_eq!(contents(&new.address(), "orders"), expected);
    assert_eq!(import(&old.data(), &new.address()).ok().matches("it is complete").count(), 2);
    assert_eq!(contents(&new.address(), "orders"), expected);
    let settings = drave(&new.address(), "config show topic orders").ok();
    assert!(settings.contains("retention.ms\t-1"), "old records stay: {settings}");
    produce(&new.address(), "orders", &[], "written since\n");
    assert_eq!(import(&old.data(), &new.address()).ok().matches("it is complete").count(), 2);
    assert_eq!(contents(&new.address(), "orders").len(), 201);
}

#[test]
#[ignore = "slow, needs Kafka broker"]
fn the_directory_of_a_stopped_kafka_is_imported() {
    let mut kafka = LocalKafka::start_with(&[]);
    fill(&kafka.address());
    let expected = contents(&kafka.address(), "orders");
    kafka.stop();
    let broker = Broker::start(&[]);
    import(&kafka.data(), &broker.address()).ok();
    assert_eq!(contents(&broker.address(), "orders"), expected);
}

/// The records themselves show how far it came, wherever it was killed.
#[test]
fn an_import_that_was_killed_continues_without_gap_or_duplicate() {
    let mut old = Broker::start(&[]);
    let new = Broker::start(&[]);
    let mut wire = Wire::connect(&old.address());
    wire.create_topic("orders", 1);
    // Each record in a batch of its own, all of them equal.
    (0..1000).for_each(|offset| assert_eq!(wire.produce("orders", 0, batch()).unwrap(), offset));
    produce(
        &old.address(),
        "orders",
        &[],
        &(0..1000).map(|number| format!("{number}\n")).collect::<String>(),
    );
    let expected = contents(&old.address(), "orders");
    old.terminate();
    let end = || {
        let shown = drave(&new.address(), "topic show orders").out;
        shown.lines().find_map(|row| row.split('\t').nth(6)?.parse::<u64>().ok()).unwrap_or(0)
    };
    for _ in 0..3 {
        let before = end();
        let mut command = Command::new(this_build());
        command.args(["import", old.data().to_str().unwrap(), "--yes"]).env("DRAVE_BOOTSTRAP", new.address());
        let killed = Running::start(&mut command, &new.scratch().join("import"));
        wait_until("some records are copied", || end() > before || end() == 2000);
        drop(killed);
    }
    import(&old.data(), &new.address()).ok();
    assert_eq!(contents(&new.address(), "orders"), expected);
}

#[test]
fn records_that_cannot_be_copied_are_named_and_do_not_stop_the_others() {
    let mut old = Broker::start(&[("log.retention.ms", "-1")]);
    for topic in ["busy", "expiring", "good", "large"] {
        drave(&old.address(), &format!("topic create {topic} --config max.message.bytes=3000000")).ok();
        produce(&old.address(), topic, &[], "first\nsecond\n");
    }
    produce(&old.address(), "large", &[], &"x".repeat(2_000_000));
    // Its records have times of 1970.
    Wire::connect(&old.address()).produce("expiring", 0, batch_at(1_000, b"old")).unwrap();
    old.terminate();
    let new = Broker::start(&[("log.retention.check.interval.ms", "3600000")]);
    let address = new.address();
    for command in
        ["busy", "expiring --config retention.ms=604800000", "large --config max.message.bytes=1000000"]
    {
        drave(&address, &format!("topic create {command}")).ok();
    }
    produce(&address, "busy", &[], "of its owner\n");
    let said = import(&old.data(), &address).failed();
    let last = said.lines().last().unwrap();
    assert!(last.contains("busy-0 (the target partition contains different records"), "{last}");
    assert!(last.contains("drave topic set large max.message.bytes=20000"), "{last}");
    let counts = |topic| contents(&address, topic).len();
    assert_eq!(["busy", "expiring", "good", "large"].map(counts), [1, 3, 2, 0]);
    drave(&address, "topic set large max.message.bytes=3000000").ok();
    drave(&address, "topic delete busy --yes").ok();
    import(&old.data(), &address).ok();
    assert_eq!(["busy", "expiring", "good", "large"].map(counts), [2, 3, 2, 3]);
}

#[test]
fn partitions_that_kafka_has_marked_as_stray_are_imported() {
    let (old, expected) = stopped_node();
    let new = Broker::start(&[]);
    let data = old.data();
    for partition in ["orders-0", "orders-1"] {
        let stray = format!("{partition}.5f0c27f2d0b84cf39e5b0ea6d6bd6dd5-stray");
        std::fs::rename(data.join(partition), data.join(stray)).unwrap();
    }
    import(&data, &new.address()).ok();
    assert_eq!(contents(&new.address(), "orders"), expected);
}

#[test]
fn a_limit_that_is_lowered_while_the_prompt_waits_is_respected() {
    let (mut old, new) = (Broker::start(&[]), Broker::start(&[]));
    drave(&old.address(), "topic create orders").ok();
    for _ in 0..3 {
        produce(&old.address(), "orders", &[], &"x".repeat(600));
    }
    old.terminate();
    let user = User::of(&new.address());
    user.drave("topic create orders --config retention.ms=-1").ok();
    let mut terminal = user.terminal(&format!("drave import {}", old.data().display()));
    terminal.await_text("[y/N]");
    user.drave("topic set orders max.message.bytes=1000").ok();
    terminal.finish("y\n").ok();
    assert_eq!(log_ends(&new.address()), 3);
}

#[test]
fn a_wrong_folder_is_explained() {
    let (old, _) = stopped_node();
    let data = old.data();
    for (folder, answer) in [
        (data.parent().unwrap().to_owned(), "data instead"),
        (data.join("orders-1"), "is a single partition: import its parent directory with --topic orders"),
        (data.join("orders-1").join("missing"), "No such file"),
        (data.join("drave-metadata"), "contains no partitions: import a log directory"),
    ] {
        let said = import(&folder, "127.0.0.1:9").failed();
        assert!(said.contains(answer), "{}: {said}", folder.display());
    }
}
