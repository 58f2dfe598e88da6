//! The memory of a million waiting records, counted by the allocator.

use schedule::{Schedule, ScheduleProgress};
use storage::batch::{BatchBuilder, RawBatch};
use storage::compress::Compression;
use storage::epochs::LeaderEpoch;
use storage::testing::MeasuringAllocator;

const RECORDS: u64 = 1_000_000;
const BATCH: u64 = 1_000;
const MAX_BYTES: isize = 100 << 20;

#[global_allocator]
static ALLOCATOR: MeasuringAllocator = MeasuringAllocator;

/// A batch whose records have keys and times without an order.
fn batch(first: u64) -> RawBatch {
    let mut batch = BatchBuilder::new(Compression::NONE);
    for number in first..first + BATCH {
        let delay = (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 34).to_string();
        let header = (&b"drave.delay.ms"[..], Some(delay.as_bytes()));
        batch.push(1, Some(&number.to_be_bytes()), Some(b"value"), &[header]);
    }
    let mut batch = batch.finish().unwrap();
    batch.assign(first as i64, LeaderEpoch(1));
    RawBatch::first(&batch.to_bytes()).unwrap()
}

#[test]
fn a_million_waiting_records_take_less_than_100_mib() {
    let before = ALLOCATOR.bytes();
    let mut schedule = Schedule::new(&ScheduleProgress::default(), 0);
    for first in (0..RECORDS).step_by(BATCH as usize) {
        schedule.apply(&batch(first)).unwrap();
    }
    assert_eq!(schedule.len() as u64, RECORDS);
    let bytes = ALLOCATOR.bytes() - before;
    assert!(bytes <= MAX_BYTES, "{bytes} bytes");
}
