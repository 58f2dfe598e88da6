//! The memory of a partition at its limit of locks, counted by the allocator.

use common::testing::time;
use common::types::{LeaderEpoch, Offset, ShareState};
use share::{
    Acknowledgement, AcquireMode, Acquisition, OffsetRange, ShareLimits, SharePartition, ShareWrite,
};
use std::time::Duration;
use storage::testing::MeasuringAllocator;

const RECORDS: i64 = 2000;
const MAX_BYTES: isize = 100 * 1024;
const ACCEPT: &[i8] = &[1];
const RELEASE: &[i8] = &[2];

#[global_allocator]
static ALLOCATOR: MeasuringAllocator = MeasuringAllocator;

fn new_partition() -> SharePartition {
    let state = ShareState {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(1),
        start_offset: Some(0),
        delivery_complete_count: 0,
        batches: vec![],
    };
    let limits = ShareLimits {
        has_filter: false,
        lock_duration: Duration::from_secs(30),
        delivery_count: 5,
        backoff: Duration::from_secs(1),
        max_backoff: Duration::from_secs(60),
        breaker_pause: Duration::ZERO,
        record_locks: RECORDS as u32,
        has_dead_letter_topic: false,
    };
    SharePartition::load(state, 0, limits)
}

/// Locks the next records of a log with one batch.
fn acquire(partition: &mut SharePartition, member: &str, records: i32, at: u64) {
    let read = partition.next_read(time(at), RECORDS).expect("records to read");
    let acquisition = Acquisition {
        member,
        max_records: records,
        joins_others: false,
        mode: AcquireMode::RecordLimit,
        read_from: read.first,
        batches: &[OffsetRange { first: 0, last: RECORDS - 1 }],
        skipped: &[],
        expired: &[],
    };
    let acquired = partition.acquire(&acquisition, time(at));
    assert_eq!(acquired.iter().map(|range| range.offsets.count()).sum::<i64>(), i64::from(records));
}

fn answer(partition: &mut SharePartition, member: &str, offset: Offset) {
    let types = if offset % 2 == 0 { ACCEPT } else { RELEASE };
    let offsets = OffsetRange { first: offset, last: offset };
    let written =
        partition.acknowledge(member, &[Acknowledgement { offsets, types }], false, time(RECORDS as u64));
    assert!(written.is_ok_and(|write| write.is_some()));
}

/// The most memory of a partition whose records members lock in turn and acknowledge one by one, in this order. The
/// first write takes so long that all other acknowledgements wait for the next one.
fn most_bytes(members: &[&str], records_at_once: i32, order: impl Fn(i64) -> Offset) -> isize {
    let before = ALLOCATOR.bytes();
    let mut partition = new_partition();
    let mut most = 0;
    let fetches = RECORDS / i64::from(records_at_once);
    let member = |offset: Offset| members[(offset / i64::from(records_at_once)) as usize % members.len()];
    for fetch in 0..fetches {
        acquire(&mut partition, member(fetch * i64::from(records_at_once)), records_at_once, fetch as u64);
        most = most.max(ALLOCATOR.bytes() - before);
    }
    let mut write: Option<ShareWrite> = None;
    for offset in (0..RECORDS).map(order) {
        answer(&mut partition, member(offset), offset);
        write = write.or_else(|| partition.next_write(time(RECORDS as u64)));
        most = most.max(ALLOCATOR.bytes() - before);
    }
    partition.write_committed(write.expect("a write").number, time(RECORDS as u64));
    let write = partition.next_write(time(RECORDS as u64)).expect("a write").number;
    most = most.max(ALLOCATOR.bytes() - before);
    partition.write_committed(write, time(RECORDS as u64));
    assert_eq!(partition.stats().delivery_complete_count, RECORDS / 2 - 1);
    most.max(ALLOCATOR.bytes() - before)
}

#[test]
fn a_partition_at_its_limit_takes_at_most_100_kib() {
    let orders: [fn(i64) -> Offset; 3] =
        [|turn| turn, |turn| RECORDS - 1 - turn, |turn| turn * 1237 % RECORDS];
    for (name, order) in ["ascending", "descending", "mixed"].iter().zip(orders) {
        for (members, records) in [(&["m1"][..], RECORDS as i32), (&["m1", "m2", "m3", "m4"][..], 1)] {
            let bytes = most_bytes(members, records, order);
            assert!(bytes <= MAX_BYTES, "{name}, {records} records at once: {bytes} bytes");
        }
    }
}
