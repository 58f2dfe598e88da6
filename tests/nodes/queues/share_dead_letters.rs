//! Records that a share group rejects go to a topic for dead letters (KIP-1191).

use crate::fixtures::admin::place;
use crate::fixtures::http::get;
use crate::fixtures::share::{GROUP, Member, REJECT, TOPIC, begin_at_start, leader};
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{BOTH, BROKER, Cluster};
use crate::support::port::Port;
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, batch};

const DEAD_LETTERS: &str = "dlq.jobs";

#[test]
fn a_group_gets_no_records_until_its_dead_letter_is_written() {
    let ports = [Port::reserve(), Port::reserve()];
    let mut cluster = Cluster::prepared(&[BOTH, BROKER], &[]);
    for (id, port) in (1..).zip(&ports) {
        cluster.node(id).set("drave.http.listeners", &format!("127.0.0.1:{}", port.number()));
    }
    cluster.begin();
    let topic = Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    let leads = leader(&cluster, 1, 0);
    let address = cluster.node(leads).address();
    let user = User::of(&address);
    let settings = format!(
        "errors.deadletterqueue.topic.name={DEAD_LETTERS} errors.deadletterqueue.copy.record.enable=true"
    );
    user.drave(&format!("config set group {GROUP} {settings}")).ok();
    let mut producer = Wire::connect(&address);
    let produced = poll(|| producer.produce(TOPIC, 0, batch()).ok());
    assert_eq!((produced, producer.produce(TOPIC, 0, batch()).unwrap()), (Some(0), 1));
    begin_at_start(&address);

    let mut member = Member::connect(&address, "member", topic);
    assert_eq!(member.receive(1), [0]);
    member.acknowledge(REJECT, &[0]);
    let port = ports[leads as usize - 1].number();
    let has_metric = |line: &str| get(port, "/metrics").is_some_and(|(_, page)| page.contains(line));
    let partition = format!("{{sharegroup=\"{GROUP}\",topic=\"{TOPIC}\",partition=\"0\"}}");
    let stopped = format!("drave_sharegroup_stopped{partition} 1");
    let reason = format!("cannot write to the dead-letter topic: topic {DEAD_LETTERS} does not exist");
    wait_until("the leader says why deliveries stop", || {
        cluster.node(leads).log().contains(&reason) && has_metric(&stopped)
    });
    assert!(member.fetch(1).is_empty());
    let shown = user.drave("group show workers");
    let problem = "drave: jobs-0: delivery is blocked until these dead letters are written: 1\n";
    assert_eq!(shown.err, problem);

    // The other node leads the topic.
    let enabled = ("errors.deadletterqueue.group.enable", "true");
    place(&address, DEAD_LETTERS, &[3 - leads, leads], &[enabled]);
    assert_eq!(member.receive(1), [1]);
    wait_until("the metric counts the dead letter", || {
        has_metric(&format!("drave_sharegroup_dead_letters_total{partition} 1"))
    });
    let record = "jobs\t0\t0\t1\ta consumer has rejected the record\tkey\tvalue\n";
    assert!(user.drave("group dead-letters workers").ok().starts_with(record));
    let letters = user.drave("consume dlq.jobs --from start --exit --format %k=%v|%h\\n").ok();
    let headers = [
        "topic=jobs",
        "partition=0",
        "offset=0",
        "group=workers",
        "delivery.count=1",
        "message=a consumer has rejected the record",
    ];
    let headers = headers.map(|header| format!("__dlq.errors.{header}")).join(",");
    assert!(letters.starts_with(&format!("key=value|{headers},__dlq.errors.topic.id=")), "{letters}");

    // The group gets the record again, and a second time only if it is a dead letter again.
    assert_eq!(user.drave(&format!("group redrive {GROUP}")).ok(), format!("{TOPIC}\t0\t1\t0\n"));
    assert_eq!(member.receive(1), [0]);
    assert_eq!(user.drave(&format!("group redrive {GROUP}")).ok(), "");
}

#[test]
fn a_member_that_acknowledges_nothing_is_reported_and_gives_up_no_record() {
    let http = Port::reserve();
    let listener = format!("127.0.0.1:{}", http.number());
    let broker = Broker::start(&[
        ("drave.http.listeners", &*listener),
        ("group.share.min.record.lock.duration.ms", "1000"),
    ]);
    let user = User::of(&broker.address());
    let topic = Wire::connect(&broker.address()).create_topic(TOPIC, 1);
    user.drave("config set group workers share.record.lock.duration.ms=1000 share.delivery.count.limit=2")
        .ok();
    user.run("drave", &["produce", TOPIC], "job\n").ok();
    begin_at_start(&broker.address());
    let mut stuck = Member::connect(&broker.address(), "stuck", topic);
    (0..3).for_each(|_| assert_eq!(stuck.receive(1), [0]));
    assert!(user.drave("status").out.contains("member stuck acquires records but acknowledges none"));
    let line = format!(
        "drave_sharegroup_stuck_members{{sharegroup=\"{GROUP}\",topic=\"{TOPIC}\",partition=\"0\"}} 1"
    );
    wait_until(&line, || get(http.number(), "/metrics").is_some_and(|(_, page)| page.contains(&line)));
    assert_eq!(Member::connect(&broker.address(), "healthy", topic).receive(1), [0]);
}
