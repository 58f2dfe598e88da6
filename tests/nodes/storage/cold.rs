//! Batches that are on disk but not in the page cache: another thread looks them up, with the same result.

use crate::fixtures::http::get;
use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::wire::{Wire, batch_of, text, timestamp};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::*;
use rustix::fs::{Advice, fadvise};
use std::fs::File;
use std::io;
use std::path::Path;
use storage::batch::batches;
use storage::disk::{Disk, Open, RealDisk};
use storage::testing::skipped;

const TOPIC: &str = "old";
const BATCHES: i64 = 400;
const SEGMENT: &str = "00000000000000000000.log";

/// Reads all records, several batches at a time. Each fetch starts at the base offset of the last batch read.
fn read_all(wire: &mut Wire) -> Vec<u8> {
    let mut next = 0;
    let mut all = Vec::new();
    while next < BATCHES {
        let partition = FetchPartition::default().with_fetch_offset(next).with_partition_max_bytes(100_000);
        let asked = FetchTopic::default().with_topic(TopicName(text(TOPIC))).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_max_bytes(i32::MAX).with_topics(vec![asked]);
        let answer = wire.call(12, &request);
        let found = &answer.responses[0].partitions[0];
        assert_eq!((found.error_code, found.high_watermark), (0, BATCHES));
        let records = found.records.clone().expect("records");
        let last = batches(&records).last().expect("a batch").expect("a sound batch");
        next = last.header.last_offset() + 1;
        all.extend(records);
    }
    all
}

fn offset_of(wire: &mut Wire, timestamp: i64) -> i64 {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let asked =
        ListOffsetsTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    let answer = wire.call(5, &ListOffsetsRequest::default().with_topics(vec![asked]));
    assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    answer.topics[0].partitions[0].offset
}

/// Evicts a partition's files from the page cache. Returns whether that worked.
fn evict(partition: &Path) -> io::Result<bool> {
    for entry in std::fs::read_dir(partition)? {
        let file = File::open(entry?.path())?;
        file.sync_all()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    let file = RealDisk.open(&partition.join(SEGMENT), Open::Read)?;
    Ok(!file.is_cached(4096, 1))
}

#[test]
fn records_outside_the_page_cache_are_found_too() {
    let http = Port::reserve();
    let listener = format!("127.0.0.1:{}", http.number());
    let broker = Broker::start(&[
        ("drave.http.listeners", &*listener),
        ("log.segment.bytes", "1048576"),
        ("log.index.interval.bytes", "4096"),
    ]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic(TOPIC, 1);
    let batch = batch_of(&[7; 10_000]);
    (0..BATCHES).for_each(|offset| assert_eq!(wire.produce(TOPIC, 0, batch.clone()).unwrap(), offset));
    let warm = read_all(&mut wire);
    let partition = broker.data().join(format!("{TOPIC}-0"));
    if !evict(&partition).unwrap() {
        return skipped("this file system cannot evict pages");
    }
    assert_eq!((offset_of(&mut wire, timestamp()), offset_of(&mut wire, timestamp() + 1)), (0, -1));
    evict(&partition).unwrap();
    assert!(read_all(&mut wire) == warm, "the cold read returns different bytes");
    assert!(!broker.log().contains("offline"), "{}", broker.log());
    let (_, page) = get(http.number(), "/metrics").unwrap();
    let failures: Vec<_> = page
        .lines()
        .filter(|line| !line.starts_with('#') && line.to_lowercase().contains("failedfetchrequests"))
        .collect();
    assert!(!failures.is_empty() && failures.iter().all(|line| line.ends_with(" 0")), "{failures:?}");
}
