//! Replicas move between the log directories of a running broker.

use crate::support::broker::Broker;
use crate::support::kafka::tool;
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, batch_of, text};
use kafka_protocol::error::ResponseError as Code;
use kafka_protocol::messages::alter_replica_log_dirs_request::*;
use kafka_protocol::messages::*;
use std::sync::atomic::{AtomicBool, Ordering};
use storage::batch::batches;

const TOPIC: &str = "moved";

/// Requests a move of one partition to `dir`. Returns the error code.
pub(super) fn move_to(wire: &mut Wire, topic: &str, partition: i32, dir: &str) -> i16 {
    let topic = TopicName(text(topic));
    let topic = AlterReplicaLogDirTopic::default().with_name(topic).with_partitions(vec![partition]);
    let dir = AlterReplicaLogDir::default().with_path(text(dir)).with_topics(vec![topic]);
    let answer = wire.call(2, &AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]));
    answer.results[0].partitions[0].error_code
}

/// Log directory of partition 0 of the topic.
fn current_dir(wire: &mut Wire) -> String {
    let dirs = wire.call(4, &DescribeLogDirsRequest::default().with_topics(None)).results;
    let holds = |dir: &describe_log_dirs_response::DescribeLogDirsResult| {
        let own = dir.topics.iter().filter(|topic| topic.name.as_str() == TOPIC);
        own.flat_map(|topic| &topic.partitions).any(|partition| !partition.is_future_key)
    };
    let dir = dirs.iter().find(|dir| holds(dir)).expect("the topic has a log directory");
    dir.log_dir.to_string()
}

#[test]
fn alter_replica_log_dirs_returns_kafkas_error_for_each_partition() {
    let broker = Broker::start(&[("log.dirs", "one,two")]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic(TOPIC, 1);
    let dir = current_dir(&mut wire);
    for (topic, partition, dir, code) in [
        (TOPIC, 0, &*dir, 0),
        (TOPIC, 0, "three", Code::LogDirNotFound.code()),
        (TOPIC, 0, "", Code::LogDirNotFound.code()),
        (TOPIC, 1, &*dir, Code::UnknownTopicOrPartition.code()),
        (TOPIC, -1, &*dir, Code::UnknownTopicOrPartition.code()),
        ("another", 0, &*dir, Code::UnknownTopicOrPartition.code()),
    ] {
        assert_eq!(move_to(&mut wire, topic, partition, dir), code, "{topic}-{partition} to {dir:?}");
    }
}

/// A log directory without the partition.
fn other_dir(wire: &mut Wire) -> String {
    let current = current_dir(wire);
    let dirs = wire.call(4, &DescribeLogDirsRequest::default().with_topics(None)).results;
    let other = dirs.iter().map(|dir| dir.log_dir.to_string()).find(|dir| *dir != current);
    other.expect("there are two directories")
}

/// Stops the producer, also if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Produces single records until stopped, across restarts of the broker. Returns offset and value of each
/// acknowledged one.
fn produce(address: &str, stop: &AtomicBool) -> Vec<(i64, String)> {
    let mut acknowledged = vec![];
    for number in 0.. {
        let value = format!("{number:06}{}", "x".repeat(2_000));
        let append =
            || Wire::reach(address).and_then(|mut wire| wire.produce(TOPIC, 0, batch_of(value.as_bytes())));
        let Some(offset) = poll(|| append().ok().or(stop.load(Ordering::Relaxed).then_some(-1))) else {
            panic!("the partition accepts no more records");
        };
        if offset >= 0 {
            acknowledged.push((offset, value));
        }
        if stop.load(Ordering::Relaxed) {
            break;
        }
    }
    acknowledged
}

/// Each acknowledged record is at its offset.
fn check_records(wire: &mut Wire, id: uuid::Uuid, acknowledged: &[(i64, String)]) {
    let mut left = acknowledged.iter().peekable();
    let mut from = 0;
    while let Some((last, _)) = left.clone().last() {
        let records = wire.fetch(id, 0, from).unwrap();
        assert!(!records.is_empty(), "nothing at {from}, but {last} was acknowledged");
        for batch in batches(&records) {
            let batch = batch.unwrap();
            from = batch.header.next_offset();
            if let Some((_, value)) = left.next_if(|(offset, _)| *offset == batch.header.base_offset) {
                let holds = batch.bytes.windows(value.len()).any(|bytes| bytes == value.as_bytes());
                assert!(holds, "a different record at {}", batch.header.base_offset);
            }
        }
    }
}

#[test]
fn acknowledged_records_survive_moves_and_kills() {
    let mut broker = Broker::start(&[("log.dirs", "one,two")]);
    let mut wire = Wire::connect(&broker.address());
    let id = wire.create_topic(TOPIC, 1);
    let stop = AtomicBool::new(false);
    let address = broker.address();
    let acknowledged = std::thread::scope(|scope| {
        let producer = scope.spawn(|| produce(&address, &stop));
        let stops = StopOnDrop(&stop);
        for round in 0..8 {
            let target = other_dir(&mut wire);
            assert_eq!(move_to(&mut wire, TOPIC, 0, &target), 0);
            if round % 2 == 1 {
                broker.restart();
                wire = Wire::connect(&address);
            }
            // A move that was interrupted continues after the restart.
            wait_until("the replica has moved", || current_dir(&mut wire) == target);
        }
        drop(stops);
        producer.join().unwrap()
    });
    assert!(acknowledged.len() > 8);
    check_records(&mut wire, id, &acknowledged);
    broker.restart();
    check_records(&mut Wire::connect(&address), id, &acknowledged);
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn kafkas_tool_moves_replicas_and_moves_them_back() {
    let broker = Broker::start(&[("log.dirs", "one,two")]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic(TOPIC, 1);
    let file = broker.scratch().join("moves.json").display().to_string();
    let reassign = |action: &str| {
        let args = ["--bootstrap-server", &broker.address(), "--reassignment-json-file", &file, action];
        tool("kafka-reassign-partitions", &args, "").ok()
    };
    let before = current_dir(&mut wire);
    let other = other_dir(&mut wire);
    for dir in [&before, &other, &before] {
        let partition = format!(r#"{{"topic":"{TOPIC}","partition":0,"replicas":[1],"log_dirs":["{dir}"]}}"#);
        std::fs::write(&file, format!(r#"{{"version":1,"partitions":[{partition}]}}"#)).unwrap();
        let said = reassign("--execute");
        let wanted =
            format!("Successfully started moving log directory to {dir} for replica {TOPIC}-0 with broker 1");
        assert!(said.contains(&wanted), "{said}");
        wait_until("the replica has moved", || current_dir(&mut wire) == *dir);
        let said = reassign("--verify");
        assert!(
            said.contains(&format!("Reassignment of replica {TOPIC}-0-1 completed successfully.")),
            "{said}"
        );
    }
}
