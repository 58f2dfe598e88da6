//! Real clients against a real broker: librdkafka, kafka-python, aiokafka and kcat.

use crate::fixtures::python::script;
use crate::support::broker::Broker;
use crate::support::process::{run, wait_until};
use crate::support::survivors::python;
use std::path::Path;
use std::process::Command;
use std::thread::ScopedJoinHandle;
use std::time::Duration;
use storage::testing::skipped;

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_millis(300_000);

pub fn passes(name: &str) {
    let Some(python) = python() else { return };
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
    script(&python, name, &broker.address(), &[]);
}

#[test]
fn every_client_reads_the_records_of_the_others_in_every_codec() {
    passes("codecs.py");
}

#[test]
fn every_client_seeks_by_timestamp() {
    passes("seeks.py");
}

#[test]
fn clients_survive_a_recreated_topic() {
    passes("topics.py");
}

#[test]
fn groups_resume_at_their_committed_offsets() {
    let Some(python) = python() else { return };
    let mut broker = Broker::start(&[]);
    script(&python, "commits.py", &broker.address(), &["write"]);
    broker.kill9();
    broker.restart();
    script(&python, "commits.py", &broker.address(), &["check"]);
}

const PRODUCERS: &[&str] = &["confluent-kafka", "kafka-python", "aiokafka"];
/// Acknowledged records of each producer between two restarts.
const MIN_PROGRESS: u64 = 500;

#[test]
fn restarts_lose_duplicate_and_reorder_no_record() {
    let Some(python) = python() else { return };
    let mut broker = Broker::start(&[]);
    let address = broker.address();
    let folder = broker.scratch().to_owned();
    std::thread::scope(|scope| {
        let stop = OnDrop(|| std::fs::write(folder.join("stop"), "").unwrap());
        let produce = |client: &&'static str| {
            let args = [*client, folder.to_str().unwrap()];
            script(&python, "survive.py", &address, &args)
        };
        let runs: Vec<_> = PRODUCERS.iter().map(|client| scope.spawn(move || produce(client))).collect();
        for clean in [true, false, false] {
            progress(&folder, &runs);
            if clean {
                assert!(broker.terminate().success())
            } else {
                broker.kill9()
            }
            broker.restart();
        }
        progress(&folder, &runs);
        drop(stop);
        runs.into_iter().for_each(|run| print!("{}", run.join().unwrap()));
    });
}

/// Waits until every producer has progressed, or one has ended, whose error the caller reports.
fn progress<T>(folder: &Path, runs: &[ScopedJoinHandle<T>]) {
    let read = |client: &&str| std::fs::read_to_string(folder.join(client)).unwrap_or_default();
    let acknowledged = || PRODUCERS.iter().map(|client| read(client).parse().unwrap_or(0));
    let before: Vec<u64> = acknowledged().collect();
    wait_until("every producer gets acknowledgements", TIMEOUT, || {
        acknowledged().zip(&before).all(|(now, before)| now >= before + MIN_PROGRESS)
            || runs.iter().any(ScopedJoinHandle::is_finished)
    });
}

/// Runs a function when dropped, also if the test fails.
struct OnDrop<F: FnMut()>(F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

#[test]
fn kcat_produces_consumes_and_joins_a_group() {
    if Command::new("kcat").arg("-V").output().is_err() {
        return skipped("kcat is not installed");
    }
    let broker = Broker::start(&[]);
    let address = broker.address();
    let kcat = |args: &str, stdin: &str| {
        let mut command = Command::new("kcat");
        // By default it waits only 5 s for metadata.
        command.args(["-b", &address, "-m", "60"]).args(args.split(' '));
        run(&mut command, stdin.as_bytes(), TIMEOUT).ok()
    };
    kcat("-P -t greetings", "hello\nthere\n");
    assert_eq!(kcat("-C -t greetings -o beginning -e -q", ""), "hello\nthere\n");
    assert_eq!(kcat("-C -t greetings -o -1 -e -q", ""), "there\n");
    assert_eq!(kcat("-G readers -X auto.offset.reset=earliest -c 2 -q greetings", ""), "hello\nthere\n");
    assert!(kcat("-L -t greetings", "").contains("topic \"greetings\" with 1 partitions"));
}
