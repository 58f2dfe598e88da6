//! Clients, records and tools move from Apache Kafka to this build.

use crate::fixtures::user::{drave, sum};
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::kafka::{LocalKafka, tool_command};
use crate::support::process::{Running, wait_until};
use crate::support::python::{client_command, run_client};
use std::collections::BTreeSet;
use tempfile::TempDir;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/migrate/back-to-kafka.md");
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// The mirror follows at this distance, in records, when consumers move.
const NEWEST: u64 = 4000;
/// The page promises several hundred for each partition.
const MAX_DUPLICATES: usize = 3 * 500;

fn records(bootstrap: &str) -> u64 {
    sum(bootstrap, "topic show orders", 6)
}

/// The last records of each partition, in any order.
fn newest(bootstrap: &str) -> BTreeSet<String> {
    let found = drave(bootstrap, "consume orders --from -5 --exit");
    found.ok().lines().map(str::to_owned).collect()
}

fn committed(bootstrap: &str) -> u64 {
    sum(bootstrap, "group show readers", 2)
}

fn follows(copy: u64, original: u64) -> bool {
    copy > 1000 && copy + NEWEST > original
}

/// The clients of a service, and the mirror between two clusters.
struct Service {
    folder: TempDir,
    started: usize,
}

impl Service {
    fn client(&mut self, bootstrap: &str, args: &[&str]) -> Running {
        self.started += 1;
        let mut command = client_command("migrate.py");
        command.arg(bootstrap).args(args);
        Running::start(&mut command, &self.folder.path().join(format!("client-{}", self.started)))
    }

    /// Starts MirrorMaker 2 with the file on the page.
    fn mirror(&mut self, from: &str, to: &str) -> Running {
        let page = std::fs::read_to_string(PAGE).unwrap();
        let file = page.split("```properties\n").nth(1).unwrap().split("```").next().unwrap();
        let file = file.replace("drave1:9092", from).replace("kafka1:9092", to);
        let path = self.folder.path().join("mirror.properties");
        std::fs::write(&path, file).unwrap();
        self.started += 1;
        let log = self.folder.path().join(format!("mirror-{}", self.started));
        Running::start(tool_command("connect-mirror-maker").arg(path), &log)
    }

    /// Follows the page. The producer writes numbers from `first` on. Returns the first number that it has not written.
    fn moves(&mut self, from: &str, to: &str, first: usize) -> usize {
        let mut producer = self.client(from, &["produce", "orders", &first.to_string()]);
        let mut consumer = self.client(from, &["consume", "orders", "readers"]);
        wait_until("the consumer reads", || consumer.said().lines().count() > 1000);
        let mut mirror = self.mirror(from, to);
        wait_until("the mirror is close behind", || {
            assert!(!mirror.ended(), "MirrorMaker 2 ended");
            follows(records(to), records(from)) && follows(committed(to), committed(from))
        });
        consumer.terminate();
        let left_at = committed(from);
        wait_until("the offsets of the group have arrived", || {
            committed(to) + MAX_DUPLICATES as u64 > left_at
        });
        let mut new_consumer = self.client(to, &["consume", "orders", "readers"]);
        producer.terminate();
        let next = last_number(&producer).to_string();
        wait_until("the mirror has copied everything", || newest(to) == newest(from));
        mirror.terminate();
        let mut new_producer = self.client(to, &["produce", "orders", &next]);
        let begun = records(to);
        wait_until("the producer writes", || records(to) > begun + 1000);
        new_producer.terminate();
        let end = last_number(&new_producer);
        wait_until("the consumer has read everything", || {
            let read = numbers(&new_consumer);
            (end - 3..end).all(|last_of_a_partition| read.contains(&last_of_a_partition))
        });
        new_consumer.terminate();
        check_numbers(&[numbers(&consumer), numbers(&new_consumer)], first..end);
        end
    }
}

/// The numbers that a client has printed, without the warnings of its library.
pub fn numbers(client: &Running) -> Vec<usize> {
    client.said().lines().filter_map(|line| line.parse().ok()).collect()
}

fn last_number(client: &Running) -> usize {
    *numbers(client).last().expect("the producer prints a number at its end")
}

/// The consumers have read each number, and those of a partition in order.
fn check_numbers(read: &[Vec<usize>], expected: std::ops::Range<usize>) {
    let all: BTreeSet<usize> = read.concat().into_iter().collect();
    let missing: Vec<usize> = expected.clone().filter(|number| !all.contains(number)).collect();
    assert!(missing.is_empty(), "{} numbers are lost, first {:?}", missing.len(), missing.first());
    let duplicates = read.concat().len() - all.len();
    assert!(duplicates <= MAX_DUPLICATES, "{duplicates} duplicates");
    eprintln!("{} records, {duplicates} duplicates", expected.len());
    for consumer in read {
        for partition in 0..3 {
            let own: Vec<_> = consumer.iter().filter(|number| **number % 3 == partition).collect();
            assert!(own.is_sorted(), "the records of a partition have another order");
        }
    }
}

#[test]
#[ignore = "slow, needs Kafka broker, Kafka applications, Kafka tools, Python clients"]
fn clients_move_from_kafka_to_this_build_and_back() {
    let authorizer = [("authorizer.class.name", AUTHORIZER), ("super.users", "User:ANONYMOUS")];
    let kafka = LocalKafka::start_with(&authorizer);
    let cluster = Cluster::start(3, &authorizer);
    let old = kafka.address();
    let new = cluster.bootstrap();
    drave(&old, "topic create orders --partitions 3 --config retention.ms=123456789").ok();
    drave(&old, "acl add User:al --operation read --topic orders").ok();
    let mut service = Service { folder: tempfile::tempdir().unwrap(), started: 0 };
    let next = service.moves(&old, &new, 0);
    assert!(drave(&new, "config show topic orders").ok().contains("retention.ms\t123456789"));
    assert!(drave(&new, "acl list").ok().contains("User:al\tallow\tread\ttopic\torders"));
    drave(&old, "topic delete orders --yes").ok();
    drave(&old, "group delete readers --yes").ok();
    service.moves(&new, &old, next);
}

fn program_of_a_tool(name: &str, settings: &[(&str, &str)]) {
    let broker = Broker::start(settings);
    run_client(name, &broker.address(), &[]);
}

#[test]
#[ignore = "slow, needs Python clients"]
fn a_schema_registry_finds_its_schemas_at_every_start() {
    program_of_a_tool("registry.py", &[("log.cleaner.backoff.ms", "100")]);
}

#[test]
#[ignore = "slow, needs Python clients"]
fn consoles_administer_a_cluster() {
    program_of_a_tool("consoles.py", &[]);
}
