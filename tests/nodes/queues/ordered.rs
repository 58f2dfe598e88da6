//! Share groups with `drave.share.order=key`.

use super::share_commands::{start_member, work};
use crate::fixtures::share::{Member, REJECT, TOPIC, begin_at_start};
use crate::fixtures::user::User;
use crate::support::cluster::Cluster;
use crate::support::process::wait_until;
use crate::support::wire::Wire;
use transport::wire::header::SHARE_TURNS;
use uuid::Uuid;

const RELEASE: i8 = 2;
const NONE: [i64; 0] = [];

/// An ordered group, and a topic with these lines of `key:value` in one batch.
fn ordered(cluster: &mut Cluster, lines: &str) -> (User, Uuid) {
    let user = User::of(&cluster.bootstrap());
    let topic = Wire::connect(&user.address).create_topic(TOPIC, 1);
    user.drave(
        "config set group workers drave.share.order=key drave.share.backoff.ms=0 drave.share.breaker.ms=0",
    )
    .ok();
    user.run("drave", &["produce", TOPIC, "--separator", ":"], lines).ok();
    begin_at_start(&user.address);
    (user, topic)
}

#[test]
fn a_member_receives_a_record_once_its_predecessor_is_accepted() {
    let mut cluster = Cluster::start(1, &[]);
    let (user, topic) = ordered(&mut cluster, "a:0\na:1\nb:2\n:3\n:4\nb:5\n");
    let [mut first, mut second] = ["first", "second"].map(|name| Member::connect(&user.address, name, topic));
    assert_eq!(first.receive(10), [0, 2, 3], "an empty key is a key");
    assert_eq!(second.fetch(10), NONE);
    first.accept(&[2]);
    assert_eq!(second.receive(10), [5]);
    drop(first);
    let mut again = second.receive(10);
    assert_eq!(again, [0, 3], "the same records follow a lost connection");
    again.push(5);
    second.accept(&again);
    assert_eq!(second.receive(10), [1, 4]);
}

#[test]
fn no_member_acquires_only_offsets_that_compaction_has_removed() {
    for order in ["key", "none"] {
        let mut cluster = Cluster::start(1, &[("log.cleaner.backoff.ms", "100")]);
        let (user, topic) = ordered(&mut cluster, "a:0\na:1\na:2\n");
        let settings = format!("drave.share.order={order} drave.share.record.limit.enable=true");
        user.drave(&format!("config set group workers {settings}")).ok();
        user.drave("topic set jobs cleanup.policy=compact segment.ms=1 min.cleanable.dirty.ratio=0 --yes")
            .ok();
        user.run("drave", &["produce", TOPIC, "--key", "b"], "3\n").ok();
        wait_until("the batch is compacted", || {
            user.drave("consume jobs --from start --exit").ok() == "2\n3\n"
        });
        assert_eq!(Member::connect(&user.address, "first", topic).receive(1), [2], "{order}");
    }
}

#[test]
fn a_client_reads_the_records_of_one_key_from_rebuilt_batches() {
    let mut cluster = Cluster::start(1, &[]);
    let values: String = (0..50).map(|nth| format!("{nth:0100}\n")).collect();
    let lines: String = values.lines().map(|line| format!("a:{line}\n")).collect();
    let (user, _) = ordered(&mut cluster, &lines);
    assert_eq!(work(&user, "--count 50"), values);
}

#[test]
fn a_redriven_record_comes_from_its_copy_before_the_waiting_records_of_its_key() {
    let mut cluster = Cluster::start(1, &[]);
    let (user, topic) = ordered(&mut cluster, "a:0\na:1\na:2\n");
    user.drave("topic create dlq.jobs --config errors.deadletterqueue.group.enable=true").ok();
    user.drave("topic set jobs drave.queue.groups=workers --yes").ok();
    user.drave("config set group workers errors.deadletterqueue.topic.name=dlq.jobs").ok();
    let mut member = Member::connect(&user.address, "first", topic);
    assert_eq!(member.receive(10), [0]);
    member.acknowledge(REJECT, &[0]);
    assert_eq!(member.receive(10), [1]);
    // Any write stores the start offset.
    member.accept(&[1]);
    assert_eq!(member.receive(10), [2]);
    wait_until("the queue deletes the record", || {
        !user.drave("topic show jobs -o json").ok().contains("\"start\":0")
    });
    user.run("drave", &["produce", TOPIC, "--key", "a"], "3\n").ok();
    let redriven = user.drave("group redrive workers");
    assert!(redriven.err.contains("share group workers is ordered by key"), "{}", redriven.err);
    assert_eq!(member.fetch(10), NONE, "the key is locked");
    member.accept(&[2]);
    assert_eq!(member.receive(10), [0]);
    member.accept(&[0]);
    assert_eq!(member.receive(10), [3]);
}

#[test]
fn the_order_changes_only_without_members_and_new_partitions_cause_a_warning() {
    let mut cluster = Cluster::start(1, &[]);
    let (user, _) = ordered(&mut cluster, "a:0\n");
    let mut member = start_member(&user);
    wait_until("the member prints the job", || member.said() == "0\n");
    user.refused("config set group workers drave.share.order=none", "while the group has members");
    user.drave("config set group workers drave.share.order=key drave.share.order.lookahead=500").ok();
    member.interrupt();
    let grown = user.drave("topic set jobs --partitions 2");
    assert!(grown.err.contains("share group workers is ordered by key"), "{}", grown.err);
    grown.ok();
    user.await_success("config set group workers drave.share.order=none");
}

#[test]
fn a_failing_key_does_not_hide_later_keys_from_the_probes_of_a_breaker() {
    let mut cluster = Cluster::start(1, &[]);
    let (user, topic) = ordered(&mut cluster, &"failing:job\n".repeat(30));
    user.drave("config set group workers drave.share.breaker.ms=1 drave.share.backoff.max.ms=1").ok();
    let mut member = Member::connect(&user.address, "first", topic);
    let mut fail = || {
        let offsets = member.receive(1);
        member.acknowledge(RELEASE, &offsets);
        offsets[0]
    };
    (0..20).for_each(|_| _ = fail());
    user.run("drave", &["produce", TOPIC, "--key", "other"], "job\n").ok();
    assert!([fail(), fail()].contains(&30));
}

#[test]
fn other_brokers_learn_that_an_acknowledgement_will_unblock_records() {
    let mut cluster = Cluster::start(1, &[]);
    let (user, topic) = ordered(&mut cluster, "a:0\na:1\n");
    let is_expected = || {
        // Version 0, a correlation id, no client id, no tagged fields; then the group and the member.
        let request =
            [&SHARE_TURNS.to_be_bytes()[..], &[0, 0, 0, 0, 0, 1, 0xff, 0xff, 0], b"\x07workers\x05first"];
        let mut broker = Wire::connect(&user.address);
        broker.frame(&request.concat()).unwrap();
        // The response ends with the list of topics that have records.
        broker.receive().unwrap().last() != Some(&0)
    };
    let mut member = Member::connect(&user.address, "first", topic);
    assert_eq!(member.receive(10), [0]);
    assert!(is_expected());
    member.accept(&[0]);
    assert_eq!(member.receive(10), [1]);
    assert!(!is_expected(), "no record waits behind this one");
}
