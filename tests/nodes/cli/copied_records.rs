//! Records that users search for, and copy to another topic or cluster.

use crate::fixtures::user::User;
use crate::support::broker::Broker;

const RECORDS: &str = "a:{\"id\":1}\nb:{\"id\":2}\na:NONE\nc:{\"id\":2}\n";
const SHOWN: &str = "%p %o %T %k %v %h\\n";

/// A user with a topic of two partitions.
fn shop(broker: &Broker) -> User {
    let user = User::of(&broker.address());
    user.drave("topic create orders --partitions 2").ok();
    let produce = ["produce", "orders", "--separator", ":", "--null", "NONE", "--header", "source=shop"];
    user.run("drave", &produce, RECORDS).ok();
    user
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn records_are_found_by_their_parts() {
    let broker = Broker::start(&[]);
    let user = shop(&broker);
    let find = |options: &str| {
        user.drave(&format!("consume orders --from start --exit --format %k {options}")).ok().len()
    };
    for (options, found) in [
        ("--key a", 2),
        ("--grep id", 3),
        ("--field id=2", 2),
        ("--field id=2 --key c", 1),
        ("--field id=2 --count 1", 1),
        ("--header source=shop", 4),
        ("--header source=web", 0),
    ] {
        assert_eq!(find(options), found, "{options}");
    }
    let until = |position: &str| user.drave(&format!("consume orders --from start --until {position}")).ok();
    assert_eq!((until("1h").len(), until("end").lines().count()), (0, 4));
    let refused = user.drave("consume orders --group readers --key a").failed();
    assert!(refused.contains("cannot be used with"), "{refused}");
}

#[test]
fn a_copy_has_keys_headers_and_times_and_continues_later() {
    let (broker, other) = (Broker::start(&[]), Broker::start(&[]));
    let user = shop(&broker);
    let read = |address: &str, topic: &str| {
        let words = ["consume", topic, "--bootstrap", address, "--from", "start", "--exit", "-f", SHOWN];
        user.run("drave", &words, "").ok()
    };
    let original = read(&broker.address(), "orders");
    let copy = format!("topic copy orders copied --to-bootstrap {} --group copy", other.address());
    assert!(user.drave(&copy).err.ends_with("records copied: 4\n"));
    assert_eq!(sorted(&read(&other.address(), "copied")), sorted(&original));
    user.run("drave", &["produce", "orders"], "new\n").ok();
    assert!(user.drave(&copy).err.ends_with("records copied: 1\n"));

    user.drave("topic create single").ok();
    user.drave("topic copy orders single --field id=2").ok();
    assert_eq!(read(&broker.address(), "single").lines().count(), 2);
    assert!(user.drave("topic copy orders orders").failed().contains("to itself"));
}
