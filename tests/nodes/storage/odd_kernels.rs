//! Reads and sends work on kernels and file systems that lack some system calls.

use crate::support::broker::Broker;
use crate::support::wire::{Wire, batch_of};
use rustix::fs::{Advice, fadvise};
use std::fs::File;
use storage::batch::batches;
use storage::disk::fault::Errno;
use storage::disk::sandbox::{Call, refuse};
use storage::testing::skipped;

const TOPIC: &str = "load";
const BATCHES: i64 = 300;

/// Starts a broker for which these system calls fail. Fails if the kernel has no seccomp filters.
fn start_without(refused: &[(Call, Errno)]) -> std::io::Result<Broker> {
    let start = || {
        refuse(refused)?;
        Ok(Broker::start(&[("log.segment.bytes", "1048576"), ("log.index.interval.bytes", "4096")]))
    };
    // The filter applies to this thread and the processes that it starts.
    std::thread::scope(|scope| scope.spawn(start).join().unwrap())
}

/// Evicts the partition's files from the page cache, if the file system can.
fn evict(broker: &Broker) {
    for entry in std::fs::read_dir(broker.data().join(format!("{TOPIC}-0"))).unwrap() {
        let file = File::open(entry.unwrap().path()).unwrap();
        file.sync_all().unwrap();
        fadvise(&file, 0, None, Advice::DontNeed).unwrap();
    }
}

/// Reads all records from `offset` to `end` and counts their offsets.
fn read_from(wire: &mut Wire, topic: uuid::Uuid, offset: i64, end: i64) -> i64 {
    let mut next = offset;
    while next < end {
        let records = wire.fetch(topic, 0, next).unwrap();
        for batch in batches(&records) {
            let batch = batch.expect("a whole batch");
            batch.check_crc().expect("the bytes that were produced");
            assert_eq!(batch.header.base_offset, next);
            next = batch.header.next_offset();
        }
    }
    next - offset
}

#[test]
fn old_and_new_records_are_read_without_optional_system_calls() {
    let all = [Call::FADVISE, Call::PREADV2, Call::PWRITEV, Call::SENDFILE];
    let cases = [
        vec![(Call::PREADV2, Errno::PERM), (Call::SENDFILE, Errno::NOSYS)],
        vec![(Call::MINCORE, Errno::PERM)],
        all.map(|call| (call, Errno::PERM)).to_vec(),
        all.map(|call| (call, Errno::INVAL)).to_vec(),
    ];
    for refused in cases {
        let broker = match start_without(&refused) {
            Ok(broker) => broker,
            Err(error) => return skipped(format!("no seccomp filters here: {error}")),
        };
        let mut wire = Wire::connect(&broker.address());
        let topic = wire.create_topic(TOPIC, 1);
        let batch = batch_of(&[7; 10_000]);
        (0..BATCHES).for_each(|offset| assert_eq!(wire.produce(TOPIC, 0, batch.clone()).unwrap(), offset));
        evict(&broker);
        assert_eq!(read_from(&mut wire, topic, 0, BATCHES), BATCHES, "{refused:?}");
        assert_eq!(wire.produce(TOPIC, 0, batch.clone()).unwrap(), BATCHES);
        assert_eq!(read_from(&mut wire, topic, BATCHES, BATCHES + 1), 1, "{refused:?}");
        let log = broker.log();
        assert!(!log.contains("offline") && !log.contains("ERROR"), "{refused:?}: {log}");
    }
}
