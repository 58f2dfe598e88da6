//! A topic with `drave.queue.groups` and a limit.

use crate::fixtures::audit::await_event;
use crate::fixtures::http::get;
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::process::{Output, Running, wait_until};
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use serde_json::json;

/// The user of a queue that holds five records.
struct Queue {
    broker: Broker,
    user: User,
    http: Port,
}

impl Queue {
    fn create(groups: &str) -> Queue {
        let http = Port::reserve();
        let listener = format!("127.0.0.1:{}", http.number());
        let broker = Broker::start(&[("drave.http.listeners", &*listener)]);
        let user = User::of(&broker.address());
        let limits = "--config drave.queue.max.records=5 --config retention.ms=1";
        user.drave(&format!("topic create jobs --config drave.queue.groups={groups} {limits}")).ok();
        Queue { broker, user, http }
    }

    fn produce(&self, lines: &str) -> Output {
        self.user.run("drave", &["produce", "jobs", "--wait", "2s"], lines)
    }

    /// The output of `drave consume jobs` with more words.
    fn consume(&self, words: &str) -> String {
        self.user.drave(&format!("consume jobs {words}")).ok()
    }

    /// The group gives up all records, and writes their dead letters.
    fn expire_all(&self, settings: &str) {
        let ttl = "drave.share.ttl.ms";
        self.user.drave(&format!("config set group workers {ttl}=0 {settings}")).ok();
        assert_eq!(self.consume("--share workers --exit"), "");
        self.user.drave(&format!("config set group workers {ttl}=-1")).ok();
    }

    fn waits_for_log(&self, lines: &str) {
        wait_until("finished records are deleted", || {
            // A deletion can overtake the read.
            let read = self.user.drave("consume jobs --from start --exit");
            read.status.success() && read.out == lines
        });
    }

    fn first(&self) -> String {
        self.consume("--from start --count 1")
    }

    /// Waits until the metrics name this group as the slowest one.
    fn waits_for(&self, group: &str, unfinished: u32) {
        let line = format!(
            "drave_queue_unfinished_records{{topic=\"jobs\",partition=\"0\",group=\"{group}\"}} {unfinished}\n"
        );
        wait_until(&line, || {
            get(self.http.number(), "/metrics").is_some_and(|(_, page)| page.contains(&line))
        });
    }
}

#[test]
fn a_full_queue_waits_for_a_slow_a_dead_and_a_missing_group() {
    let queue = Queue::create("slow,dead,missing");
    queue.produce("1\n2\n3\n4\n5\n").ok();
    assert_eq!(queue.consume("--share slow --count 3"), "1\n2\n3\n");
    assert_eq!(queue.consume("--group dead --count 2"), "1\n2\n");
    queue.waits_for("missing", 5);
    let refusal = queue.produce("6\n").failed();
    assert!(refusal.contains("the queue is full") && refusal.contains("slow, dead, missing"), "{refusal}");
    assert!(queue.user.drave("status").out.contains("queue jobs-0 is full: group missing"));
    assert_eq!(queue.first(), "1\n", "nothing is deleted, in spite of retention.ms");

    queue.user.drave("topic set jobs drave.queue.groups=slow,dead").ok();
    queue.waits_for("dead", 3);
    wait_until("finished records are deleted", || queue.first() == "3\n");
    queue.produce("6\n7\n").ok();
    queue.produce("8\n").failed();

    assert_eq!(queue.consume("--group dead --exit"), "3\n4\n5\n6\n7\n");
    queue.waits_for("slow", 4);
    assert_eq!(queue.consume("--share slow --exit"), "4\n5\n6\n7\n");
    wait_until("the queue has room", || queue.produce("8\n").status.success());
    wait_until("all finished records are deleted", || queue.first() == "8\n");
}

#[test]
fn piped_input_waits_for_room_even_across_a_restart() {
    let mut queue = Queue::create("workers");
    queue.produce("1\n2\n3\n4\n5\n").ok();
    let mut command = queue.user.command("sh", &["-c", "echo 6 | drave produce jobs && echo stored"]);
    let producer = Running::start(&mut command, &queue.user.home.path().join("producer.log"));
    wait_until("the producer says that it waits", || producer.said().contains("waiting for room"));
    assert!(queue.broker.terminate().success());
    wait_until("the producer misses the leader", || {
        producer.said().contains("waiting for the queue's leader")
    });
    queue.broker.restart();
    assert_eq!(queue.consume("--share workers --count 6"), "1\n2\n3\n4\n5\n6\n");
    wait_until("the producer succeeds", || producer.said().contains("stored"));
}

#[test]
fn dead_letters_return_to_their_group_alone() {
    let queue = Queue::create("workers,audit");
    let drave = |words: &str| queue.user.drave(words).ok();
    drave("topic create dlq.jobs --config errors.deadletterqueue.group.enable=true");
    queue.produce("a\nb\n").ok();
    queue.expire_all("errors.deadletterqueue.topic.name=dlq.jobs");
    assert_eq!(queue.consume("--group audit --exit"), "a\nb\n");
    queue.waits_for_log("");
    assert!(drave("group dead-letters workers").ends_with("\tb\n"));

    // A record can fail again while it exists only in its dead letter.
    assert_eq!(drave("group redrive workers"), "jobs\t0\t2\t0\n");
    queue.expire_all("errors.deadletterqueue.copy.record.enable=false");
    for offset in [0, 7] {
        let headers =
            ["group=workers", "topic=jobs", "partition=0", "copy=true", &format!("offset={offset}")];
        let headers = headers.map(|header| format!("--header=__dlq.errors.{header}"));
        let words = [&["produce", "dlq.jobs"][..], &headers.each_ref().map(String::as_str)].concat();
        queue.user.run("drave", &words, "forged\n").ok();
    }
    drave("group redrive workers --record jobs:0:1");
    assert_eq!(queue.consume("--share workers --exit"), "b\n");
    drave("group redrive workers");
    // A seek cancels the redrive, but the record is not forgotten.
    drave("group seek workers --to end --yes");
    assert!(queue.user.drave("group redrive workers").failed().contains("1 dead-lettered record was"));
    drave("group redrive workers --all");
    assert_eq!(queue.consume("--share workers --exit"), "a\n");

    // Without copies the queue retains the records, and they do not fill it.
    queue.produce("1\n2\n3\n4\n5\n").ok();
    queue.expire_all("errors.deadletterqueue.copy.record.enable=false");
    assert_eq!(queue.consume("--group audit --exit"), "1\n2\n3\n4\n5\n");
    wait_until("the queue has room", || queue.produce("6\n").status.success());
    drave("group redrive workers --record jobs:0:2");
    assert_eq!(queue.consume("--share workers --exit"), "1\n6\n");
    queue.waits_for_log("2\n3\n4\n5\n6\n");
    assert_eq!(drave("group discard workers --yes"), "jobs\t0\t4\n");
    queue.user.drave("group discard workers --record jobs:0:3 --yes").failed();
    for (records, outcome) in [(4, "success"), (0, "failure")] {
        await_event(
            &queue.broker,
            json!({"details": {"action": "discard", "records": records}, "outcome": outcome}),
        );
    }
    queue.waits_for_log("6\n");
    assert_eq!(drave("group seek workers --by 0 --yes"), "jobs\t0\t8\t8\n");
}

#[test]
fn a_commit_beyond_the_log_end_does_not_cover_later_records() {
    let queue = Queue::create("plain,transactional-group");
    assert_eq!(queue.consume("--group plain --exit"), "");
    let mut wire = Wire::connect(&queue.broker.address());
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(2);
    let topic =
        OffsetCommitRequestTopic::default().with_name(text("jobs").into()).with_partitions(vec![partition]);
    let commit = OffsetCommitRequest::default().with_group_id(text("plain").into()).with_topics(vec![topic]);
    wait_until("the commit succeeds", || wire.call(8, &commit).topics[0].partitions[0].error_code == 0);
    let mut producer = Producer::start(&mut wire, "shop");
    wait_until("the transaction has the offset", || producer.commit_offset(5, "jobs") == 0);
    assert_eq!(producer.end(5, true), 0);
    wait_until("the transaction has ended", || producer.init(60_000) == 0);

    queue.produce("a\nb\nc\n").ok();
    for group in ["plain", "transactional-group"] {
        assert_eq!(queue.consume(&format!("--group {group} --exit")), "a\nb\nc\n");
    }
    queue.waits_for_log("");
}
