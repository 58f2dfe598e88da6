//! Topics with `cleanup.policy=compact`, as clients see them while they are compacted.

use crate::support::broker::Broker;
use crate::support::kafka::tool;
use crate::support::process::{coordinated, wait_until};
use crate::support::wire::{Wire, bytes_of, text, timestamp};
use bytes::Bytes;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest, TopicName,
};
use std::collections::BTreeMap;
use std::path::Path;
use storage::batch::{BatchBuilder, batches, records};
use storage::compress::Compression;

/// New topics are compacted, often and in small segments.
const COMPACTED: &[(&str, &str)] = &[
    ("log.cleanup.policy", "compact"),
    ("log.cleaner.backoff.ms", "20"),
    ("log.cleaner.min.cleanable.ratio", "0.01"),
    ("log.segment.bytes", "1048576"),
    ("offsets.topic.segment.bytes", "1048576"),
    ("offsets.topic.num.partitions", "1"),
];
/// The log message after a round.
const COMPACTED_LOG: &str = "compacted a log";
const KEYS: usize = 100;

/// The values of all keys as of one round of writes.
fn values(round: usize) -> BTreeMap<Vec<u8>, Vec<u8>> {
    (0..KEYS).map(|key| (vec![key as u8], format!("{round:01000}").into_bytes())).collect()
}

fn batch_of(values: &BTreeMap<Vec<u8>, Vec<u8>>) -> Bytes {
    let mut batch = BatchBuilder::new(Compression::NONE);
    values.iter().for_each(|(key, value)| batch.push(timestamp(), Some(key), Some(value), &[]));
    bytes_of(&batch.finish().unwrap())
}

/// Reads the topic up to `end`. Returns the last value of each key, and the number of records.
fn read(wire: &mut Wire, topic: uuid::Uuid, end: i64) -> (BTreeMap<Vec<u8>, Vec<u8>>, usize) {
    let mut last = BTreeMap::new();
    let mut count = 0;
    let mut next = 0;
    while next < end {
        let fetched = wire.fetch(topic, 0, next).unwrap();
        for batch in batches(&fetched) {
            let batch = batch.unwrap();
            assert!(batch.header.next_offset() > next, "an offset was returned again");
            next = batch.header.next_offset();
            for record in &records(&batch, usize::MAX).unwrap() {
                let record = record.unwrap();
                last.insert(record.key.unwrap().to_vec(), record.value.unwrap().to_vec());
                count += 1;
            }
        }
    }
    (last, count)
}

#[test]
fn a_consumer_gets_the_last_value_of_each_key_while_the_log_is_compacted() {
    const ROUNDS: usize = 200;
    let broker = Broker::start(COMPACTED);
    let topic = Wire::connect(&broker.address()).create_topic("states", 1);
    let end = (ROUNDS * KEYS) as i64;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut producer = Wire::connect(&broker.address());
            for round in 0..ROUNDS {
                producer.produce("states", 0, batch_of(&values(round))).unwrap();
            }
        });
        let mut consumer = Wire::connect(&broker.address());
        for _ in 0..5 {
            assert!(read(&mut consumer, topic, end).0 == values(ROUNDS - 1));
        }
    });
    wait_until("the log is compacted", || {
        let (last, count) = read(&mut Wire::connect(&broker.address()), topic, end);
        assert!(last == values(ROUNDS - 1));
        count < end as usize / 2
    });
}

/// Bytes of all segments of a partition.
fn log_size(partition: &Path) -> u64 {
    let files = std::fs::read_dir(partition).unwrap().map(|file| file.unwrap());
    let is_log = |file: &std::fs::DirEntry| file.path().extension().is_some_and(|kind| kind == "log");
    files.filter(is_log).filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

/// A coordinator reads its whole partition before it serves the groups.
#[test]
#[ignore = "slow"]
fn a_coordinator_has_little_to_load_after_a_million_commits() {
    const PARTITIONS: i32 = 1000;
    let mut broker = Broker::start(COMPACTED);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic("orders", PARTITIONS);
    let find = FindCoordinatorRequest::default().with_key(text("readers"));
    wait_until("the group has a coordinator", || wire.call(3, &find).error_code == 0);
    for offset in 0..1_000_000 / i64::from(PARTITIONS) {
        let partition = |index| {
            OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset)
        };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName(text("orders")))
            .with_partitions((0..PARTITIONS).map(partition).collect());
        let commit =
            OffsetCommitRequest::default().with_group_id(GroupId(text("readers"))).with_topics(vec![topic]);
        let answer =
            coordinated(|| wire.call(7, &commit), |answer| answer.topics[0].partitions[0].error_code);
        assert!(answer.topics[0].partitions.iter().all(|partition| partition.error_code == 0), "{answer:?}");
    }
    let partition = broker.data().join("__consumer_offsets-0");
    // The active segment, and what is left of the others.
    wait_until("the commits are compacted", || log_size(&partition) < 3 << 20);
    broker.restart();
    let mut wire = Wire::connect(&broker.address());
    let fetch = OffsetFetchRequest::default().with_group_id(GroupId(text("readers"))).with_topics(None);
    wait_until("the group is loaded", || {
        let answer = wire.call(7, &fetch);
        answer.error_code == 0 && answer.topics[0].partitions.len() == PARTITIONS as usize
    });
}

/// Kafka's own test program writes keys and tombstones, and compares the compacted topics with what it wrote.
#[test]
#[ignore = "slow, needs Kafka tools"]
fn kafkas_compaction_tester_passes() {
    let broker = Broker::start_logging_compactions(COMPACTED);
    let address = broker.address();
    let load = ["--messages", "200000", "--topics", "2", "--percent-deletes", "20", "--sleep", "3"];
    let args = [&["--bootstrap-server", address.as_str()], &load[..]].concat();
    let output = tool("kafka-log-compaction-tester", &args, "").ok();
    assert!(output.contains(" 0 mismatches"), "{output}");
    broker.await_log(COMPACTED_LOG);
}
