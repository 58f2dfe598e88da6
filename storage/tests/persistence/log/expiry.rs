//! Retention of compacted logs: with `cleanup.policy=compact,delete` no record outlives `retention.ms` by more than
//! `segment.ms`, and the newest value of each key stays until then.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use storage::batch::{BatchBuilder, batches, records};
use storage::compress::Compression;
use storage::disk::fault::FaultDisk;
use storage::epochs::LeaderEpoch;
use storage::log::{CompactionLimits, LogCheckpoint, LogConfig, LogWriter, OffsetMap};
use storage::producers::AppendOrigin;
use storage::time::Wall;

use super::fixture::*;

const RETENTION_MS: i64 = 1000;
const SEGMENT_MS: i64 = 200;
/// The longest life of a record that retention checks find.
const MAX_AGE_MS: i64 = RETENTION_MS + SEGMENT_MS;
/// A producer that sets no timestamps.
const NO_TIMESTAMP: i64 = -1;

#[derive(Clone, Copy, Debug)]
enum Step {
    Put {
        key: u8,
    },
    Wait {
        ms: i64,
    },
    Compact,
    /// The power fails after this number of changes to the disk.
    CompactAndCrash {
        changes: u64,
    },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => (0u8..20).prop_map(|key| Step::Put { key }),
        4 => (0i64..150).prop_map(|ms| Step::Wait { ms }),
        2 => Just(Step::Compact),
        1 => (0u64..40).prop_map(|changes| Step::CompactAndCrash { changes }),
    ]
}

struct World {
    disk: FaultDisk,
    log: LogWriter,
    /// Whether records have timestamps.
    has_timestamps: bool,
    /// Offset and time of the newest record of each key.
    newest: BTreeMap<u8, (i64, i64)>,
    /// The time of each append.
    times: Vec<i64>,
    now: i64,
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 2000,
        segment_ms: SEGMENT_MS as u64,
        retention_ms: Some(RETENTION_MS as u64),
        compact: true,
        ..LogConfig::default()
    }
}

fn open(disk: &FaultDisk, start: LogCheckpoint, now: i64) -> LogWriter {
    LogWriter::open(env_on(Arc::new(disk.clone())), "/t-0".into(), config(), start, at(now)).unwrap()
}

impl World {
    fn new(has_timestamps: bool) -> World {
        let disk = FaultDisk::new(1);
        let now = 10_000;
        disk.set_time(Wall::from_unix_ms(now));
        World {
            log: open(&disk, CLEAN, now),
            disk,
            has_timestamps,
            newest: BTreeMap::new(),
            times: vec![],
            now,
        }
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Put { key } => self.put(key),
            Step::Wait { ms } => self.wait(ms),
            Step::Compact => self.compact(),
            Step::CompactAndCrash { changes } => {
                sync(&mut self.log);
                self.disk.power_off_after(changes);
                self.compact();
                self.disk.crash();
                let recovery_point = 0;
                let log_start_offset = self.log.log_start_offset();
                self.log = open(
                    &self.disk,
                    LogCheckpoint { recovery_point, log_start_offset, clean: false, written_end: None },
                    self.now,
                );
            }
        }
    }

    fn wait(&mut self, ms: i64) {
        self.now += ms;
        self.disk.set_time(Wall::from_unix_ms(self.now));
    }

    fn put(&mut self, key: u8) {
        self.wait(1);
        let mut batch = BatchBuilder::new(Compression::NONE);
        let timestamp = if self.has_timestamps { self.now } else { NO_TIMESTAMP };
        batch.push(timestamp, Some(&[key]), Some(b"value"), &[]);
        let offset = self.log.log_end_offset();
        self.log
            .append(&mut batch.finish().unwrap(), AppendOrigin::Client, LeaderEpoch(0), at(self.now))
            .unwrap();
        self.newest.insert(key, (offset, self.now));
        self.times.push(self.now);
    }

    /// Fails if the power does.
    fn compact(&mut self) {
        let end = self.log.log_end_offset();
        self.log.on_high_watermark(end);
        let limits =
            CompactionLimits { first_dirty: self.log.compacted_end(), last_stable: end, newest: None };
        let Ok(Some(found)) = self.log.reader().compactable(limits) else { return };
        let rules = self.log.compaction_rules(Wall::from_unix_ms(self.now));
        let Ok(compacted) = found.compact(&rules, &mut OffsetMap::new(10_000, 3), &mut |_| true) else {
            return;
        };
        let log = std::cell::RefCell::new(&mut self.log);
        _ = compacted.install(&|work| work(&mut log.borrow_mut()));
    }

    /// Runs retention and checks the records that are left.
    fn check(&mut self) {
        sync(&mut self.log);
        self.log.retain(at(self.now), self.log.log_end_offset()).unwrap();
        let left = self.offsets();
        let age = |offset: i64| self.now - self.times[offset as usize];
        let too_old: Vec<_> = left.iter().filter(|offset| age(**offset) > MAX_AGE_MS).collect();
        assert!(too_old.is_empty(), "records {too_old:?} are too old");
        for (key, (offset, time)) in &self.newest {
            assert!(
                self.now - time > RETENTION_MS || left.contains(offset),
                "the value of key {key} is missing"
            );
        }
    }

    fn offsets(&self) -> Vec<i64> {
        let mut from = self.log.log_start_offset();
        let end = self.log.log_end_offset();
        let mut found = vec![];
        while from < end {
            let Some(slice) = self.log.reader().read(from, end, 1000, true).unwrap().slice else { break };
            for batch in batches(&Bytes::from(slice.read().unwrap())) {
                let batch = batch.unwrap();
                from = batch.header.next_offset();
                found.extend(records(&batch, 1000).unwrap().iter().map(|record| record.unwrap().offset));
            }
        }
        found
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 50, ..ProptestConfig::default() })]

    #[test]
    fn compaction_does_not_delay_retention(steps in prop::collection::vec(step(), 1..200)) {
        let mut world = World::new(true);
        for step in steps {
            world.apply(step);
            world.check();
        }
    }
}

/// Appends a record to a segment of its own, and compacts all older ones.
fn put_and_compact(world: &mut World, key: u8, config: LogConfig) {
    world.log.set_config(LogConfig { segment_bytes: 80, ..config.clone() });
    world.put(key);
    world.log.set_config(config);
    world.compact();
}

/// Each round must not extend the life of the same records again.
#[test]
fn many_rounds_do_not_add_up() {
    for has_timestamps in [true, false] {
        let mut world = World::new(has_timestamps);
        for key in 0..50 {
            world.wait(SEGMENT_MS / 2);
            put_and_compact(&mut world, key, config());
            world.check();
        }
    }
}

#[test]
fn segments_that_expire_at_about_the_same_time_are_merged() {
    let mut world = World::new(true);
    (0..20).for_each(|key| put_and_compact(&mut world, key, config()));
    assert!(world.log.view().segment_count() <= 3);
}

/// In one segment with older records, they would expire with these.
#[test]
fn records_without_a_timestamp_stay_apart_from_others() {
    let mut world = World::new(true);
    put_and_compact(&mut world, 1, config());
    world.wait(SEGMENT_MS - 20);
    world.has_timestamps = false;
    put_and_compact(&mut world, 2, config());
    put_and_compact(&mut world, 3, config());
    for _ in 0..30 {
        world.wait(50);
        world.check();
    }
}

/// Segments that were merged before the policy contained `delete` expire with their newest record.
#[test]
fn delete_can_be_added_to_the_policy() {
    let mut world = World::new(true);
    for key in 0..20 {
        put_and_compact(&mut world, key, LogConfig { delete: false, ..config() });
        world.wait(SEGMENT_MS);
    }
    for key in 20..40 {
        put_and_compact(&mut world, key, config());
        world.wait(SEGMENT_MS);
        sync(&mut world.log);
        world.log.retain(at(world.now), world.log.log_end_offset()).unwrap();
    }
    world.check();
}
