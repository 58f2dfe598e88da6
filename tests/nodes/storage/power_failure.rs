//! A node with default settings on a real file system, whose block device is copied under load.

use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::process::{poll, require, wait_until};
use crate::support::small_disk::{FileSystem, SmallDisk};
use crate::support::wire::{Wire, batch_of};
use std::sync::Mutex;
use storage::batch::batches;
use storage::testing::skipped;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 8;
const FAILURES: usize = 3;
/// Acknowledgements between two failures.
const LOAD: usize = 1_500;

struct Acknowledged {
    partition: i32,
    offset: i64,
    value: Vec<u8>,
}

#[test]
#[ignore = "needs root, mkfs.ext4, mkfs.xfs"]
fn copies_of_an_ext4_device_have_every_acknowledged_record() {
    lose_power_under_load(FileSystem::Ext4);
}

#[test]
#[ignore = "needs root, mkfs.xfs"]
fn copies_of_an_xfs_device_have_every_acknowledged_record() {
    lose_power_under_load(FileSystem::Xfs);
}

fn lose_power_under_load(kind: FileSystem) {
    require(&["xfs_io"]);
    let folder = tempfile::tempdir().unwrap();
    let mut disk = match SmallDisk::format(folder.path().join("disk"), kind) {
        Ok(disk) => disk,
        Err(error) => return skipped(format!("cannot mount {kind:?}: {error}")),
    };
    let port = Port::reserve();
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{}", port.number());
    let mut broker = Broker::prepare(port, vec![listeners]);
    broker.set("log.dirs", &folder.path().join("disk/data").display().to_string());
    broker.restart();
    let address = broker.address();
    let topic = Wire::connect(&address).create_topic(TOPIC, PARTITIONS);
    let acknowledged = Mutex::new(vec![]);
    for failure in 1..=FAILURES {
        let before = acknowledged.lock().unwrap().len();
        let promised = std::thread::scope(|scope| {
            for partition in 0..PARTITIONS {
                let (wire, acknowledged) = (Wire::connect(&address), &acknowledged);
                scope.spawn(move || produce(wire, partition, failure, acknowledged));
            }
            wait_until("the producers advance", || acknowledged.lock().unwrap().len() >= before + LOAD);
            let promised = acknowledged.lock().unwrap().len();
            disk.cut_off();
            broker.kill9();
            promised
        });
        acknowledged.lock().unwrap().truncate(promised);
        disk = disk.replace_by_copy();
        broker.restart();
        check(Wire::connect(&address), topic, &acknowledged.lock().unwrap());
    }
}

/// Ends with the connection. Two partitions get batches that are synced in place when they meet.
fn produce(mut wire: Wire, partition: i32, round: usize, acknowledged: &Mutex<Vec<Acknowledged>>) {
    for number in 0.. {
        let mut value = format!("{round} {partition} {number} ").into_bytes();
        value.resize(if partition < 2 && number % 8 == 0 { 150_000 } else { 100 }, b'.');
        match wire.produce(TOPIC, partition, batch_of(&value)) {
            Ok(offset) => acknowledged.lock().unwrap().push(Acknowledged { partition, offset, value }),
            Err(error) if error.to_string().starts_with("error code") => {}
            Err(_) => return,
        }
    }
}

fn check(mut wire: Wire, topic: uuid::Uuid, acknowledged: &[Acknowledged]) {
    for partition in 0..PARTITIONS {
        // Each batch has one record, so its position is its offset.
        let mut stored = vec![];
        loop {
            let fetched = poll(|| wire.fetch(topic, partition, stored.len() as i64).ok()).expect("a leader");
            if fetched.is_empty() {
                break;
            }
            stored.extend(batches(&fetched).flatten().map(|batch| batch.body()));
        }
        for Acknowledged { offset, value, .. } in acknowledged.iter().filter(|it| it.partition == partition) {
            // The last byte is the number of headers.
            let found =
                stored.get(*offset as usize).is_some_and(|batch| batch[..batch.len() - 1].ends_with(value));
            assert!(found, "partition {partition} has lost offset {offset}, and ends at {}", stored.len());
        }
    }
}
