//! A tombstone has the partition and the encoding of its key.

use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::process::wait_until;

/// Keys with the partitions that librdkafka chooses among six.
const PLACED: [(&str, u8); 3] = [("ann", 3), ("bob", 2), ("eve", 0)];

fn compacted_topic(broker: &Broker) -> User {
    let user = User::of(&broker.address());
    user.drave("topic create customers -p 6 -c cleanup.policy=compact").ok();
    user
}

/// Returns the warnings.
fn delete(user: &User, key: &str) -> String {
    shell(user, &format!("echo - | drave produce customers --key {key} --null - 2>&1"))
}

#[test]
fn tombstones_follow_the_partitioner_of_the_keys_or_cause_a_warning() {
    let broker = Broker::start(&[]);
    let user = compacted_topic(&broker);
    let put = |key, partition| {
        shell(&user, &format!("echo v | drave produce customers --key {key} -p {partition}"))
    };
    for (key, partition) in PLACED {
        put(key, partition);
    }
    shell(&user, "printf 'x1:v\nx2:v\n' | drave produce customers -s :");
    for key in ["ann", "bob", "eve", "x1", "x2"] {
        assert!(delete(&user, key).contains("librdkafka"));
        let found =
            user.drave(&format!("consume customers --from start --exit --key {key} --format %p=%v,")).ok();
        let partition = found.split(',').find_map(|record| record.strip_suffix("=v")).unwrap();
        assert!(found.contains(&format!("{partition}=,")), "{found}");
    }
    for partition in 0..3 {
        put("ann", partition);
    }
    assert!(delete(&user, "ann").contains("deletes nothing"));
}

#[test]
fn the_tombstone_of_a_record_has_its_partition_and_its_encoded_key() {
    let broker = Broker::start(&[REGISTRY]);
    let user = compacted_topic(&broker);
    user.register("customers-key", "int");
    shell(&user, "echo v | drave produce customers --key 4 --encode-key -p 5");
    user.drave("produce customers --again customers:5:0 --tombstone").ok();
    let key = "\0\0\0\0\x01\x08";
    let found = user.drave("consume customers --from start --exit --format %p:%k=%v,").ok();
    assert_eq!(found, format!("5:{key}=v,5:{key}=,"));
    assert!(delete(&user, "4").contains("--encode-key"));
    user.register("customers-key", "long");
    assert!(delete(&user, "4 --encode-key").contains("several versions"));
}

#[test]
fn a_producer_who_may_not_examine_the_topic_is_warned() {
    let broker = Broker::start(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    let user = compacted_topic(&broker);
    assert_eq!(delete(&user, "ann"), "");
    user.drave("acl add User:ANONYMOUS --operation write --topic customers").ok();
    assert!(delete(&user, "ann").contains("deletes nothing"));
}

#[test]
fn the_tombstone_of_a_scheduled_record_cancels_its_key_in_all_partitions() {
    let broker = Broker::start(&[]);
    let user = compacted_topic(&broker);
    user.drave("topic create later -p 2 -c drave.schedule.target=customers").ok();
    let delayed =
        |words| shell(&user, &format!("echo v | drave produce {words} --key k -H drave.delay.ms=1h 2>&1"));
    assert!(delayed("customers").contains("delays nothing"));
    assert_eq!(["later -p 0", "later -p 1"].map(delayed), ["", ""]);
    user.drave("produce later --again later:0:0 --tombstone").ok();
    wait_until("nothing is pending", || user.drave("topic waiting later").ok().is_empty());
}
