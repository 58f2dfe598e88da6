//! `drave check`, `drave partition accept-loss`, and the scrubber's progress across restarts.

use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{BROKER, CONTROLLER, Cluster};
use crate::support::process::{Output, wait_until};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use storage::checkpoint::read_topic_id;
use storage::disk::RealDisk;

const NO_SCRUBBER: (&str, &str) = ("drave.scrub.enable", "false");
const ACCEPT: &str = "partition accept-loss orders 0";

/// Produces three batches with one record each.
fn fill(user: &User, partition: &str) {
    for line in ["apples\n", "pears\n", "plums\n"] {
        user.run("drave", &["produce", "orders", "--partition", partition], line).ok();
    }
}

/// Changes the record at offset 1.
fn damage(broker: &Broker, partition: &str) {
    let path = broker.data().join(format!("orders-{partition}/00000000000000000000.log"));
    let find = |word: &[u8]| fs::read(&path).ok()?.windows(word.len()).position(|bytes| bytes == word);
    wait_until("the replica has all records", || find(b"plums").is_some());
    let file = File::options().write(true).open(&path).unwrap();
    file.write_all_at(b"b", find(b"pears").unwrap() as u64).unwrap();
    file.sync_all().unwrap();
}

#[track_caller]
fn expect(user: &User, words: &str, code: i32, text: &str) -> Output {
    let output = user.drave(words);
    assert!(output.status.code() == Some(code) && output.err.contains(text), "{output}");
    output
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, (SystemTime, Vec<u8>)> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(contents(&path));
        } else {
            files.insert(
                path.clone(),
                (path.metadata().unwrap().modified().unwrap(), fs::read(path).unwrap()),
            );
        }
    }
    files
}

#[test]
fn a_check_waits_for_the_repair_and_fails_without_a_node() {
    let mut cluster = Cluster::steady(3, &[NO_SCRUBBER]);
    let user = User::of(&cluster.bootstrap());
    user.drave("topic create orders --replicas 3").ok();
    fill(&user, "0");
    assert_eq!(expect(&user, "check", 0, "no damage found").out, "");
    expect(&user, "check nothing", 3, "does not exist");
    expect(&user, "check --node 44", 3, "node 44 does not exist");

    damage(cluster.node(2), "0");
    expect(&user, "check orders --node 1", 0, "checked 1 replica ");
    let found = expect(&user, "check orders --output json", 0, "all damage is repaired").out;
    let row: Value = serde_json::from_str(found.lines().next().unwrap()).unwrap();
    assert!(row["node"] == 2 && row["topic"] == "orders" && row["state"] == "repaired", "{row}");
    expect(&user, "check orders", 0, "no damage found");

    assert!(cluster.node(3).terminate().success());
    for words in ["check", "check orders", "check --node 3"] {
        assert!(expect(&user, words, 1, "incomplete").out.contains("3\t-\t-\t-\t-\tunchecked"));
    }
    user.drave("check --node 1,2").ok();
}

#[test]
fn a_dedicated_controller_is_checked() {
    let mut cluster = Cluster::of(&[CONTROLLER, BROKER], &[]);
    let user = User::of(&cluster.node(2).address());
    expect(&user, "check", 0, "no damage found");
    expect(&user, "check --node 1", 0, "checked 0 replicas");
}

#[test]
fn accepting_a_loss_needs_a_confirmation_and_is_logged() {
    let broker = Broker::start(&[NO_SCRUBBER]);
    let user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    fill(&user, "0");
    expect(&user, &format!("{ACCEPT} --yes --force"), 1, "no lost records");
    expect(&user, "partition accept-loss orders 7 --yes", 3, "does not exist");

    damage(&broker, "0");
    for _ in 0..2 {
        assert!(expect(&user, "check", 1, "accept-loss").out.contains("orders\t0\t1\t1\tlost"));
        assert_eq!(expect(&user, ACCEPT, 2, "--yes").out, "orders\t0\t1\t1\n");
    }
    user.drave(&format!("{ACCEPT} --yes")).ok();
    assert_eq!(user.drave("consume orders --from start --exit").ok(), "apples\nplums\n");
    let loss = serde_json::json!({"resource": "Topic:orders", "details": {"action": "accept-loss", "offsets": [[1, 1]]}});
    crate::fixtures::audit::await_event(&broker, loss);
    user.drave("check").ok();
}

#[test]
fn the_intact_records_and_the_groups_of_a_damaged_topic_remain_accessible() {
    let broker = Broker::start(&[NO_SCRUBBER]);
    let user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    fill(&user, "0");
    user.drave("group seek billing --create consumer --topic orders --to 1 --yes").ok();
    damage(&broker, "0");
    expect(&user, "check", 1, "accept-loss");
    assert!(user.drave("group show billing").ok().contains("orders\t0\t1\t3\t2"));
    expect(&user, "topic copy orders saved --from 2", 0, "records copied: 1");
}

#[test]
fn a_replica_without_space_for_its_repair_hands_over_and_does_not_become_the_only_one() {
    let mut cluster = Cluster::steady(3, &[NO_SCRUBBER]);
    let user = User::of(&cluster.bootstrap());
    user.drave("topic create orders --replicas 3").ok();
    fill(&user, "0");
    damage(cluster.node(3), "0");
    assert!(cluster.node(3).terminate().success());
    cluster.node(3).set("drave.log.dirs.min.free.bytes", &(1_u64 << 60).to_string());
    cluster.node(3).restart();
    cluster.until_whole();
    user.drave("partition move orders 0 --to 3,1,2").ok();
    assert_eq!(user.drave("consume orders --from start --exit").ok(), "apples\npears\nplums\n");
    expect(&user, "check orders", 1, "");
    expect(&user, "partition move orders 0 --to 3 --yes", 1, "repair them first");
}

#[test]
fn both_commands_need_alter_on_the_cluster() {
    let broker = Broker::start(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    let user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    user.drave("acl add User:ANONYMOUS --operation all --on-cluster").ok();
    user.drave("check").ok();
    user.drave("acl add User:ANONYMOUS --operation alter --on-cluster --deny").ok();
    wait_until("the ACL applies", || user.drave("check").status.code() == Some(5));
    expect(&user, "check orders", 5, "");
    expect(&user, &format!("{ACCEPT} --yes"), 5, "");
}

#[test]
fn the_directory_of_a_stopped_node_is_checked_and_not_changed() {
    let mut broker = Broker::start(&[NO_SCRUBBER]);
    let (user, data) = (User::of(&broker.address()), broker.data());
    let check = format!("check --dir {}", data.display());
    user.drave("topic create orders --partitions 2").ok();
    ["0", "1"].iter().for_each(|partition| fill(&user, partition));
    expect(&user, &check, 1, "stop the node first");
    assert!(broker.terminate().success());
    expect(&user, &check, 0, "no damage found");
    expect(&user, &format!("{check}/orders-0"), 3, "is not a log directory");
    expect(&user, &format!("{check} nothing"), 3, "no partition of topic nothing");

    damage(&broker, "0");
    fs::remove_dir_all(data.join("orders-1")).unwrap();
    let small_files = ["meta.properties", "replication-offset-checkpoint", "orders-0/partition.metadata"];
    small_files.iter().for_each(|name| fs::write(data.join(name), "?").unwrap());
    let is_wal = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "wal");
    let wal = contents(&data).into_keys().find(is_wal).unwrap();
    File::options().write(true).open(wal).unwrap().write_all_at(b"damage", 100).unwrap();
    let before = contents(&data);
    let found = expect(&user, &check, 1, "not repaired").out;
    for text in small_files.into_iter().chain(["0000.log", ".wal", "orders\t1\t0\t2\tdamaged"]) {
        assert!(found.contains(text), "{text}: {found}");
    }
    assert!(contents(&data) == before, "the check has changed a file");
}

#[test]
fn the_scrubber_resumes_its_pass_after_a_restart() {
    let mut broker = Broker::start(&[NO_SCRUBBER, ("drave.scrub.interval.ms", "1000")]);
    let user = User::of(&broker.address());
    user.drave("topic create orders --partitions 2").ok();
    fill(&user, "0");
    assert!(broker.terminate().success());
    let topic = read_topic_id(&RealDisk, &broker.data().join("orders-1")).unwrap().unwrap();
    let path = broker.data().join("scrub-progress");
    let unfinished = format!("5 -1 {topic} 1 0\n");
    fs::write(&path, &unfinished).unwrap();

    broker.set("drave.scrub.enable", "true");
    broker.restart();
    let progress = || fs::read_to_string(&path).unwrap();
    wait_until("the scrubber saves its progress", || progress() != unfinished);
    assert!(progress().starts_with("5 1"), "the pass that began at 5 ms has not ended: {}", progress());
    // The next pass begins with the first partition again.
    damage(&broker, "0");
    broker.await_log("a segment is damaged");
}
