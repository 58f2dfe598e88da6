//! A tombstone has the partition and the encoding of its key.

use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;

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
    for (key, partition) in PLACED {
        assert!(delete(&user, key).contains("librdkafka"));
        let found =
            user.drave(&format!("consume customers --from start --exit --key {key} --format %p=%v,")).ok();
        assert_eq!(found, format!("{partition}=v,{partition}=,"));
    }
    put("ann", (PLACED[0].1 + 1) % 6);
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
}
