//! Real clients against a real broker: librdkafka, kafka-python, aiokafka and kcat.

use crate::support::broker::Broker;
use crate::support::process::run;
use crate::support::python::run_client;
use crate::support::survivors::{PYTHON_CLIENTS, Survivors};
use std::process::Command;

pub fn passes(name: &str) {
    // Otherwise a client that still asks for a deleted topic would recreate it.
    let overrides = [
        ("group.min.session.timeout.ms", "1000"),
        ("group.consumer.min.session.timeout.ms", "1000"),
        ("group.consumer.session.timeout.ms", "3000"),
        ("group.consumer.min.heartbeat.interval.ms", "100"),
        ("group.consumer.heartbeat.interval.ms", "300"),
        ("auto.create.topics.enable", "false"),
    ];
    let broker = Broker::start(&overrides);
    run_client(name, &broker.address(), &[]);
}

#[test]
#[ignore = "needs Python clients, kcat"]
fn every_client_reads_the_records_of_the_others_in_every_codec() {
    passes("codecs.py");
}

#[test]
#[ignore = "slow, needs Python clients, kcat"]
fn every_client_seeks_by_timestamp() {
    passes("seeks.py");
}

#[test]
#[ignore = "slow, needs Python clients, kcat"]
fn clients_survive_a_recreated_topic() {
    passes("topics.py");
}

#[test]
#[ignore = "needs Python clients"]
fn groups_resume_at_their_committed_offsets() {
    let mut broker = Broker::start(&[]);
    run_client("commits.py", &broker.address(), &["write"]);
    broker.kill9();
    broker.restart();
    run_client("commits.py", &broker.address(), &["check"]);
}

#[test]
#[ignore = "slow, needs Python clients"]
fn restarts_lose_duplicate_and_reorder_no_record() {
    let mut broker = Broker::start(&[]);
    // A single broker has no successor, so the clients have no reason to give up a request early.
    let patient = [("DRAVE_REQUEST_TIMEOUT_MS", "60000")];
    let clients = Survivors::of_script("survive.py", PYTHON_CLIENTS.to_vec(), &broker.address(), &patient);
    clients.endure("a stop", || {
        assert!(broker.terminate().success());
        broker.restart();
    });
    for name in ["a kill", "another kill"] {
        clients.endure(name, || broker.restart());
    }
    clients.end();
}

#[test]
#[ignore = "needs kcat"]
fn kcat_produces_consumes_and_joins_a_group() {
    let broker = Broker::start(&[]);
    let address = broker.address();
    let kcat = |args: &str, stdin: &str| {
        let mut command = Command::new("kcat");
        // By default it waits only 5 s for metadata.
        command.args(["-b", &address, "-m", "60"]).args(args.split(' '));
        run(&mut command, stdin.as_bytes()).ok()
    };
    kcat("-P -t greetings", "hello\nthere\n");
    assert_eq!(kcat("-C -t greetings -o beginning -e -q", ""), "hello\nthere\n");
    assert_eq!(kcat("-C -t greetings -o -1 -e -q", ""), "there\n");
    assert_eq!(kcat("-G readers -X auto.offset.reset=earliest -c 2 -q greetings", ""), "hello\nthere\n");
    assert!(kcat("-L -t greetings", "").contains("topic \"greetings\" with 1 partitions"));
}
