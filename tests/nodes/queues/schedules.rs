//! Delayed and scheduled delivery, as clients see it.

use crate::fixtures::audit::await_event;
use crate::fixtures::share::{TOPIC, leader};
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, SHORT_SESSION};
use crate::support::process::wait_until;
use crate::support::wire::Wire;
use serde_json::json;

const TARGET: &str = "due";
const WEEK_MS: &str = "604800000";
/// Versions with which each transaction has its own epoch (KIP-890).
const PRODUCE: i16 = 12;
const END_TXN: i16 = 5;

/// Writes a record to the schedule topic, with its value as key.
fn produce(user: &User, value: &str, delay_ms: &str) {
    let header = format!("drave.delay.ms={delay_ms}");
    user.run("drave", &["produce", TOPIC, "--key", value, "--header", &header], &format!("{value}\n")).ok();
}

fn cancel(user: &User, key: &str) {
    user.run("drave", &["produce", TOPIC, "--key", key, "--null", "-"], "-\n").ok();
}

/// The values in the target. Some may be missing while its leader changes.
fn delivered(user: &User) -> String {
    user.drave(&format!("consume {TARGET} --from start --exit --format %v\\n")).out
}

/// The keys of the records that wait.
fn waiting(user: &User) -> Vec<String> {
    let listed = user.drave(&format!("topic waiting {TOPIC}")).ok();
    listed.lines().filter_map(|line| Some(line.rsplit_once('\t')?.1.to_owned())).collect()
}

#[test]
fn each_record_is_delivered_once_when_it_is_due_although_the_leader_fails() {
    let mut cluster = Cluster::of_brokers(3, &[]);
    let user = User::of(&cluster.node(1).address());
    user.drave(&format!("topic create {TARGET} --replicas 3")).ok();
    user.drave(&format!("topic create {TOPIC} --replicas 3 --config drave.schedule.target={TARGET}")).ok();
    produce(&user, "now", "0");
    produce(&user, "next-week", WEEK_MS);
    produce(&user, "cancelled", WEEK_MS);
    cancel(&user, "cancelled");
    wait_until("the first record arrives", || delivered(&user) == "now\n");
    assert_eq!(waiting(&user), ["next-week"]);

    let lost = leader(&cluster, 1, 0);
    produce(&user, "soon", "3000");
    let user = User::of(&cluster.node(lost % 3 + 1).address());
    cluster.node(lost).kill9();
    leader(&cluster, lost % 3 + 1, lost);
    wait_until("the next leader delivers the second record", || delivered(&user) == "now\nsoon\n");
    produce(&user, "last", "0");
    wait_until("the last record arrives", || delivered(&user) == "now\nsoon\nlast\n");
    assert_eq!(waiting(&user), ["next-week"]);
}

#[test]
fn the_records_of_a_transaction_wait_for_its_end() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave(&format!("topic create {TARGET}")).ok();
    user.drave(&format!("topic create {TOPIC} --config drave.schedule.target={TARGET}")).ok();
    let mut wire = Wire::connect(&broker.address());
    let mut producer = Producer::start(&mut wire, "scheduler");
    for is_committed in [false, true] {
        assert_eq!(producer.produce(PRODUCE, TOPIC, 0), 0);
        produce(&user, "other", "0");
        assert_eq!(producer.end(END_TXN, is_committed), 0);
    }
    wait_until("only the second transaction arrives", || {
        let delivered = delivered(&user);
        let mut values: Vec<&str> = delivered.lines().collect();
        values.sort_unstable();
        values == ["other", "other", "value"]
    });
}

#[test]
fn records_wait_for_their_target_and_survive_a_restart() {
    let mut broker = Broker::start(&[("auto.create.topics.enable", "false")]);
    let user = User::of(&broker.address());
    user.drave(&format!("topic create {TOPIC}")).ok();
    produce(&user, "early", "0");
    user.drave(&format!("topic set {TOPIC} drave.schedule.target={TARGET}")).ok();
    wait_until("the log says why nothing is delivered", || {
        broker.log().contains(&format!("topic {TARGET} does not exist"))
    });
    assert!(user.drave("status").out.contains(&format!("schedule {TOPIC}-0 cannot deliver")));
    broker.kill9();
    broker.restart();
    user.drave(&format!("topic create {TARGET}")).ok();
    wait_until("the record arrives", || delivered(&user) == "early\n");
}

#[test]
fn a_target_takes_the_right_to_write_to_it() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = Broker::start(&[authorizer, ("allow.everyone.if.no.acl.found", "true")]);
    let user = User::of(&broker.address());
    let denial = format!("User:ANONYMOUS --operation write --topic {TARGET} --deny");
    user.drave(&format!("acl add {denial}")).ok();
    user.drave(&format!("topic create {TOPIC}")).ok();
    let creation = format!("topic create {TOPIC}.later --config drave.schedule.target={TARGET}");
    let change = format!("topic set {TOPIC} drave.schedule.target={TARGET}");
    for command in [&creation, &change] {
        assert!(user.drave(command).failed().contains("Write permission on topic due"));
    }
    user.drave(&format!("acl delete {denial}")).ok();
    for command in [&creation, &change] {
        user.drave(command).ok();
    }
}

#[test]
fn more_partitions_cause_a_warning_only_while_records_are_pending() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave(&format!("topic create {TOPIC} --config drave.schedule.target={TARGET}")).ok();
    let warns = |partitions: i32| {
        let grown = user.drave(&format!("topic set {TOPIC} --partitions {partitions}"));
        assert!(grown.status.success(), "{grown}");
        grown.err.contains("can no longer cancel")
    };
    assert!(!warns(2));
    produce(&user, "next-week", WEEK_MS);
    assert!(warns(3));
}

#[test]
fn a_rejected_record_is_set_aside_until_it_is_resent_or_discarded() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave(&format!("topic create {TOPIC} --config drave.schedule.target={TARGET}")).ok();
    user.run("drave", &["produce", TOPIC], "resent\ndiscarded\n").ok();
    produce(&user, "valid", "1ms");
    user.drave(&format!("topic create {TARGET} --config cleanup.policy=compact")).ok();
    wait_until("the valid record arrives", || delivered(&user) == "valid\n");
    assert!(user.run("drave", &["produce", TOPIC], "refused\n").failed().contains("has no key"));
    let status = user.drave("status").out;
    assert!(status.contains("has set aside 2") && status.contains("`drave topic set-aside "), "{status}");
    let set_aside = |options: &str| user.drave(&format!("topic set-aside {TOPIC}{options}"));
    set_aside(" --resend").failed();
    set_aside(" --resend --partition 0 --offset 0 --key new").ok();
    let left = set_aside("").ok();
    assert!(left.lines().count() == 1 && left.ends_with("discarded\n"), "{left}");
    set_aside(" --discard --yes").ok();
    wait_until("nothing is left", || waiting(&user).is_empty());
    assert_eq!(delivered(&user), "valid\nresent\n");
    for (action, offset, outcome) in
        [("resend", 0, "failure"), ("resend", 0, "success"), ("discard", 1, "success")]
    {
        let details = json!({"action": action, "partition": 0, "offset": offset});
        await_event(&broker, json!({"request": "SetAside", "details": details, "outcome": outcome}));
    }
    assert!(user.drave(&format!("topic waiting {TARGET}")).failed().contains("not a schedule"));
}

#[test]
fn a_producer_without_other_permissions_cancels_in_every_partition() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = Broker::start(&[authorizer, ("allow.everyone.if.no.acl.found", "true")]);
    let user = User::of(&broker.address());
    user.drave(&format!("topic create {TOPIC} --partitions 2 --config drave.schedule.target={TARGET}")).ok();
    user.drave(&format!("acl add User:ANONYMOUS --operation write --topic {TOPIC}")).ok();
    for partition in ["0", "1"] {
        user.run(
            "drave",
            &["produce", TOPIC, "-p", partition, "-k", "key", "-H", "drave.delay.ms=7d"],
            "value\n",
        )
        .ok();
    }
    produce(&user, "kept", WEEK_MS);
    cancel(&user, "key");
    user.drave(&format!("acl add User:ANONYMOUS --operation read --topic {TOPIC}")).ok();
    assert_eq!(waiting(&user), ["kept"]);
}

#[test]
fn the_copy_of_a_paused_schedule_has_only_its_pending_records() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave(&format!("topic create {TARGET}")).ok();
    user.drave(&format!("topic create {TOPIC} moved --config drave.schedule.target={TARGET}")).ok();
    produce(&user, "next-week", WEEK_MS);
    produce(&user, "now", "0");
    wait_until("the due record is delivered", || waiting(&user) == ["next-week"]);
    assert!(user.drave(&format!("topic copy {TOPIC} moved")).failed().contains("would deliver"));
    user.drave(&format!("topic set {TOPIC} drave.schedule.paused=true")).ok();
    wait_until("status shows the pause", || user.drave("status").out.contains("is paused"));
    let pending = user.drave(&format!("topic waiting {TOPIC}")).ok();
    produce(&user, "held", "0");
    user.drave(&format!("topic set {TOPIC} --reset drave.schedule.target")).ok();
    user.drave(&format!("topic copy {TOPIC} moved")).ok();
    wait_until("the copy delivers", || user.drave("topic waiting moved").ok() == pending);
    assert_eq!(delivered(&user), "now\nheld\n");
    assert!(user.drave(&format!("topic copy {TOPIC} moved")).failed().contains("not empty"));
    assert!(user.drave(&format!("topic copy moved {TARGET}")).failed().contains("is the target"));
}

#[test]
fn copies_of_large_set_aside_records_keep_their_keys_and_stay_distinct() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create later -p 2 -c drave.schedule.target=due -c max.message.bytes=1000").ok();
    for key in ["0", "1"] {
        let args = ["produce", "later", "-p", key, "-k", key, "-z", "none", "-H", "drave.deliver.at=1"];
        user.run("drave", &args, &format!("{}\n", "x".repeat(900))).ok();
    }
    user.drave("topic create due small -c max.message.bytes=70").ok();
    let set_aside = |topic: &str| user.drave(&format!("topic set-aside {topic}")).ok().lines().count();
    wait_until("both records are set aside", || set_aside("later") == 2);
    assert!(user.drave("topic set-aside later --resend").failed().contains("raise max.message.bytes"));
    assert!(user.drave("topic copy later small").failed().contains("higher max.message.bytes"));

    user.drave("topic copy later chosen --key 1 -z none").ok();
    assert!(user.drave("config show topic chosen").ok().contains("5096"));
    user.drave("topic set chosen drave.schedule.target=due").ok();
    assert_eq!(set_aside("chosen"), 1);

    user.drave("topic create merged -p 1").ok();
    user.drave("topic copy later merged").ok();
    user.drave("topic set merged drave.schedule.target=due").ok();
    user.drave("topic set-aside merged -p 0 --offset 0 --discard --yes").ok();
    assert_eq!(set_aside("merged"), 1);

    for _ in 0..2 {
        user.drave("topic copy chosen doubled --raw").ok();
    }
    user.drave("topic set doubled drave.schedule.target=due").ok();
    let refusal = user.drave("topic set-aside doubled -p 1 --offset 0 --discard --yes").failed();
    assert!(refusal.contains("2 set-aside records"), "{refusal}");
}

#[test]
fn a_schedule_is_not_copied_while_a_delivery_is_unconfirmed() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create due -c drave.queue.groups=workers -c drave.queue.max.records=1").ok();
    user.drave(&format!("topic create {TOPIC} -c drave.schedule.target=due")).ok();
    wait_until("the target is full", || {
        produce(&user, "job", "0");
        waiting(&user).len() > 3
    });
    wait_until("a batch waits", || user.drave("status").out.contains("cannot deliver"));
    assert!(user.drave(&format!("topic copy {TOPIC} moved")).failed().contains("has not acknowledged"));
}

#[test]
fn batches_have_a_limited_number_of_records() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave(&format!("topic create {TOPIC} --config drave.schedule.target={TARGET}")).ok();
    user.run("drave", &["produce", TOPIC], &"job\n".repeat(600)).ok();
    user.drave(&format!("topic create {TARGET}")).ok();
    wait_until("the records arrive", || delivered(&user).lines().count() == 600);
    for topic in [TOPIC, TARGET] {
        let segment = broker.data().join(format!("{topic}-0/00000000000000000000.log"));
        let first = storage::batch::BatchHeader::parse(&std::fs::read(segment).unwrap()).unwrap();
        assert_eq!(first.count, 500, "{topic}");
    }
}

#[test]
fn a_delivery_reaches_the_successor_of_a_frozen_leader() {
    let mut cluster = Cluster::of_brokers(3, &[SHORT_SESSION]);
    let user = User::of(&cluster.node(1).address());
    user.drave(&format!("topic create {TOPIC} --replicas 3")).ok();
    user.drave(&format!("topic create later -p 3 --replicas 1 --config drave.schedule.target={TOPIC}")).ok();
    cluster.until_whole();
    let frozen = leader(&cluster, 1, 0);
    let partitions = cluster.until(1, "later", "the topic", |seen| {
        Some(seen.topics.first()?.partitions.clone()).filter(|partitions| !partitions.is_empty())
    });
    let healthy = partitions.iter().find(|partition| partition.leader_id.0 != frozen).unwrap();
    let user = User::of(&cluster.node(healthy.leader_id.0).address());
    let schedule =
        || user.run("drave", &["produce", "later", "-p", &healthy.partition_index.to_string()], "job\n").ok();
    let arrived = || user.drave(&format!("consume {TOPIC} --from start --exit")).out.lines().count();
    schedule();
    wait_until("the first record arrives", || arrived() == 1);
    cluster.node(frozen).pause();
    schedule();
    leader(&cluster, healthy.leader_id.0, frozen);
    wait_until("the second record arrives", || arrived() == 2);
    // An offline partition does not stop commands for another one.
    schedule();
    user.drave(&format!("consume later -p {} --exit", healthy.partition_index)).ok();
}
