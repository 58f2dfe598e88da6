//! Random histories with compaction rounds, crashes and restarts: readers always find the last committed value of each
//! key, and no deleted key returns.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use storage::batch::{BatchBuilder, Outcome, ProducerFields, batches, next_sequence, records};
use storage::compress::Codec;
use storage::disk::fault::FaultDisk;
use storage::log::{CompactionError, CompactionLimits, LogCheckpoint, LogConfig, LogWriter, OffsetMap};
use storage::time::Wall;

use super::fixture::*;

/// Bytes of an entry in the offset map.
const ENTRY: usize = 24;
const DELETE_RETENTION_MS: u64 = 100;

#[derive(Clone, Debug)]
enum Step {
    /// Each record has a key, and a value unless it is a tombstone.
    Put {
        producer: i64,
        transactional: bool,
        records: Vec<(u8, bool)>,
        codec: usize,
    },
    End {
        producer: i64,
        outcome: bool,
    },
    Wait {
        ms: i64,
    },
    Compact {
        entries: usize,
    },
    /// The power fails after this number of changes to the disk, or not at all.
    CompactAndCrash {
        changes: u64,
        forgets_recovery_point: bool,
    },
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let records =
        prop::collection::vec((prop_oneof![3 => 0u8..6, 1 => 6u8..60], prop::bool::weighted(0.7)), 1..4);
    prop_oneof![
        12 => (0i64..4, any::<bool>(), records, 0usize..5)
            .prop_map(|(producer, transactional, records, codec)| Step::Put { producer, transactional, records, codec }),
        5 => (1i64..4, any::<bool>()).prop_map(|(producer, outcome)| Step::End { producer, outcome }),
        1 => (0i64..150).prop_map(|ms| Step::Wait { ms }),
        2 => prop_oneof![1usize..10, Just(100)].prop_map(|entries| Step::Compact { entries }),
        1 => (0u64..60, any::<bool>())
            .prop_map(|(changes, forgets_recovery_point)| Step::CompactAndCrash { changes, forgets_recovery_point }),
        1 => Just(Step::Restart),
    ]
}

/// A record as it was appended.
#[derive(Clone, Debug, PartialEq)]
struct Put {
    key: u8,
    value: Option<Vec<u8>>,
    timestamp: i64,
    /// Undecided and aborted records have no effect.
    is_committed: bool,
}

struct World {
    disk: FaultDisk,
    log: RefCell<LogWriter>,
    puts: BTreeMap<i64, Put>,
    /// Offsets of each producer's open transaction.
    open: BTreeMap<i64, Vec<i64>>,
    now: i64,
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 500,
        index_interval_bytes: 100,
        compact: true,
        delete: false,
        delete_retention_ms: DELETE_RETENTION_MS,
        producer_id_expiration_ms: u64::MAX >> 1,
        ..LogConfig::default()
    }
}

fn open(disk: &FaultDisk, start: LogCheckpoint) -> RefCell<LogWriter> {
    let env = env_on(Arc::new(disk.clone()));
    RefCell::new(LogWriter::open(env, "/t-0".into(), config(), start, at(0)).unwrap())
}

impl World {
    fn new() -> World {
        let disk = FaultDisk::new(1);
        World { log: open(&disk, CLEAN), disk, puts: BTreeMap::new(), open: BTreeMap::new(), now: 1000 }
    }

    fn apply(&mut self, step: Step) {
        self.now += 1;
        match step {
            Step::Put { producer, transactional, records, codec } => {
                self.put(producer, transactional, &records, Codec::ALL[codec]);
            }
            Step::End { producer, outcome } => self.end(producer, outcome),
            Step::Wait { ms } => self.now += ms,
            Step::Compact { entries } => _ = self.compact_with(entries, |_| self.check()).unwrap(),
            Step::CompactAndCrash { changes, forgets_recovery_point } => {
                self.compact_and_crash(changes, forgets_recovery_point);
            }
            Step::Restart => {
                self.log.borrow_mut().close().unwrap();
                self.restart(CLEAN);
            }
        }
    }

    fn put(&mut self, producer: i64, transactional: bool, records: &[(u8, bool)], codec: Codec) {
        let transactional = producer > 0 && (transactional || self.open.contains_key(&producer));
        let mut log = self.log.borrow_mut();
        let mut builder = BatchBuilder::new(codec.into());
        if producer > 0 {
            let last = log.producers().get(producer).map_or(-1, |state| state.last_sequence());
            builder = builder.producer(ProducerFields {
                id: producer,
                epoch: 0,
                base_sequence: next_sequence(last),
            });
        }
        if transactional {
            builder = builder.transactional();
        }
        let base = log.log_end_offset();
        for (nth, (key, has_value)) in records.iter().enumerate() {
            let offset = base + nth as i64;
            let value = has_value.then(|| format!("{offset} of many bytes").into_bytes());
            builder.push(self.now, Some(&[*key]), value.as_deref(), &[]);
            let put = Put { key: *key, value, timestamp: self.now, is_committed: !transactional };
            self.puts.insert(offset, put);
            if transactional {
                self.open.entry(producer).or_default().push(offset);
            }
        }
        assert_eq!(append(&mut log, builder.finish().unwrap(), 1).base_offset, base);
    }

    fn end(&mut self, producer: i64, is_commit: bool) {
        let outcome = if is_commit { Outcome::Commit } else { Outcome::Abort };
        end_txn(&mut self.log.borrow_mut(), producer, outcome);
        for offset in self.open.remove(&producer).unwrap_or_default() {
            self.puts.entry(offset).and_modify(|put| put.is_committed = is_commit);
        }
    }

    /// Runs a round if there is anything to compact. Returns whether the log has changed.
    fn compact(&self, entries: usize) -> Result<bool, CompactionError> {
        let unsynced = self.log.borrow_mut().unsynced().ok().flatten();
        // Tests with a failing disk compact what they can.
        unsynced.and_then(|it| it.sync().ok()).into_iter().for_each(|it| self.log.borrow_mut().synced(it));
        self.compact_with(entries, |_| {})
    }

    /// Calls `after_step` with the bytes that each step has written.
    fn compact_with(&self, entries: usize, mut after_step: impl FnMut(u64)) -> Result<bool, CompactionError> {
        let end = self.log.borrow().log_end_offset();
        self.log.borrow_mut().on_high_watermark(end);
        let view = self.log.borrow().view();
        let first_dirty = self.log.borrow().compacted_end();
        let last_stable = view.first_unstable_offset.unwrap_or(end);
        let limits = CompactionLimits { first_dirty, last_stable, newest: None };
        let reader = self.log.borrow().reader();
        let failed = |error: String| CompactionError::Io(std::io::Error::other(error));
        let found = reader.compactable(limits).map_err(|error| failed(error.to_string()))?;
        let Some(found) = found else { return Ok(false) };
        let rules = self.log.borrow().compaction_rules(Wall::from_unix_ms(self.now));
        let mut map = OffsetMap::new(entries * ENTRY, 3);
        found.compact_in_steps(&rules, &mut map, &mut |_| true, &mut |step| {
            let (mark, (_, written)) = (self.log.borrow().compaction_mark(), step.sizes());
            let installed = step.install(&|work| work(&mut self.log.borrow_mut()));
            if !installed.map_err(|error| failed(error.to_string()))? {
                return Err(CompactionError::Outdated);
            }
            assert!(self.log.borrow().compaction_mark() > mark, "a repair notices each step");
            after_step(written);
            Ok(())
        })?;
        assert!(self.log.borrow().compacted_end() > first_dirty, "a round makes progress");
        Ok(true)
    }

    fn compact_and_crash(&mut self, changes: u64, forgets_recovery_point: bool) {
        sync(&mut self.log.borrow_mut());
        let recovery_point = if forgets_recovery_point { 0 } else { self.log.borrow().synced_end_offset() };
        self.disk.power_off_after(changes);
        _ = self.compact(100);
        self.disk.crash();
        self.restart(LogCheckpoint { recovery_point, ..CRASHED });
    }

    fn restart(&mut self, start: LogCheckpoint) {
        let end = self.log.borrow().log_end_offset();
        let compacted = self.log.borrow().compacted_end();
        let before = producers_of(&self.log.borrow());
        self.log = open(&self.disk, start);
        assert_eq!(self.log.borrow().log_end_offset(), end);
        assert_eq!(producers_of(&self.log.borrow()), before);
        self.log.borrow_mut().set_compacted_end(compacted);
    }

    fn check(&self) {
        let found = self.read_committed();
        for (offset, put) in &found {
            assert_eq!(self.puts.get(offset), Some(put), "at {offset}");
        }
        let last = |puts: &BTreeMap<i64, Put>, key: u8| {
            puts.values().rfind(|put| put.key == key && put.is_committed).and_then(|put| put.value.clone())
        };
        let keys: BTreeSet<u8> = self.puts.values().map(|put| put.key).collect();
        for key in keys {
            assert_eq!(last(&found, key), last(&self.puts, key), "key {key}");
        }
    }

    /// The records that a read_committed consumer gets, without those of open transactions. Each batch of an ended
    /// transaction has its marker.
    fn read_committed(&self) -> BTreeMap<i64, Put> {
        let log = self.log.borrow();
        let mut from = 0;
        let end = log.log_end_offset();
        let mut found = BTreeMap::new();
        let mut without_marker = BTreeSet::new();
        while from < end {
            let (read, aborted) = log.reader().read_with_aborted(from, end, 300, true).unwrap();
            let Some(slice) = read.slice else { break };
            for batch in batches(&Bytes::from(slice.read().unwrap())) {
                let batch = batch.unwrap();
                batch.check_crc().unwrap();
                assert!(batch.header.next_offset() > from, "offsets go back");
                from = batch.header.next_offset();
                let id = batch.header.producer_id;
                let base = batch.header.base_offset;
                match batch.header.attributes {
                    of if of.is_control() => _ = without_marker.remove(&id),
                    of if of.is_transactional() => _ = without_marker.insert(id),
                    _ => {}
                }
                let is_aborted = aborted
                    .iter()
                    .any(|t| t.producer_id == id && (t.first_offset..t.last_offset).contains(&base));
                if batch.header.attributes.is_control() || is_aborted {
                    continue;
                }
                for record in &records(&batch, 64 << 20).unwrap() {
                    let record = record.unwrap();
                    let is_open = self.open.get(&id).is_some_and(|open| open.contains(&record.offset));
                    let key = record.key.unwrap()[0];
                    let value = record.value.map(<[u8]>::to_vec);
                    let put = Put { key, value, timestamp: record.timestamp, is_committed: !is_open };
                    found.insert(record.offset, put);
                }
            }
        }
        assert!(without_marker.iter().eq(self.open.keys()), "{without_marker:?}: {:?}", self.open);
        found
    }
}

/// Epoch, last sequence and open transaction of each producer.
fn producers_of(log: &LogWriter) -> Vec<(i64, i16, i32, Option<i64>)> {
    let producers = log.producers().iter();
    producers.map(|(id, state)| (id, state.epoch, state.last_sequence(), state.txn_first_offset)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, ..ProptestConfig::default() })]

    #[test]
    fn compaction_keeps_the_last_committed_value_of_each_key(steps in prop::collection::vec(step(), 1..120)) {
        let mut world = World::new();
        for step in steps {
            world.apply(step);
            world.check();
        }
    }
}

/// A log in which key 1 was deleted, in the middle of segments that are otherwise full of key 2.
fn with_a_deleted_key() -> World {
    let mut world = World::new();
    world.put(0, false, &[(1, true)], Codec::None);
    for nth in 0..30 {
        world.put(0, false, &[(2, true)], Codec::None);
        if nth == 15 {
            world.put(0, false, &[(1, false)], Codec::None);
        }
    }
    world
}

#[test]
fn a_tombstone_stays_for_its_retention_time_and_is_then_removed() {
    let mut world = World::new();
    world.put(0, false, &[(1, true)], Codec::None);
    world.put(0, false, &[(1, false), (3, true)], Codec::None);
    let tombstones =
        |world: &World| world.read_committed().values().filter(|put| put.value.is_none()).count();
    for (wait_ms, expected) in [(0, 1), (60, 1), (60, 0)] {
        world.now += wait_ms;
        // The second round removes the other record of the tombstone's batch.
        let records = if wait_ms == 0 { &[(2, true)][..] } else { &[(2, true), (3, true)] };
        (0..10).for_each(|_| world.put(0, false, records, Codec::None));
        assert!(world.compact(100).unwrap());
        assert_eq!(tombstones(&world), expected, "after {wait_ms} ms");
        world.check();
    }
}

#[test]
fn a_tombstone_with_the_horizon_of_another_replica_starts_its_retention_again() {
    let mut world = World::new();
    world.put(0, false, &[(1, false)], Codec::None);
    for (is_new_replica, expected) in [(false, 1), (true, 1), (false, 0)] {
        (0..10).for_each(|_| world.put(0, false, &[(2, true)], Codec::None));
        if is_new_replica {
            world.log.borrow_mut().set_compacted_end(0);
        }
        assert!(world.compact(100).unwrap());
        assert_eq!(world.read_committed().values().filter(|put| put.value.is_none()).count(), expected);
        world.now += 2 * DELETE_RETENTION_MS as i64;
    }
}

#[test]
fn a_marker_stays_as_long_as_a_batch_of_its_transaction() {
    let mut world = World::new();
    world.put(1, true, &[(1, true)], Codec::None);
    world.end(1, true);
    for _ in 0..4 {
        (0..20).for_each(|_| world.put(0, false, &[(1, true)], Codec::None));
        world.now += 2 * DELETE_RETENTION_MS as i64;
        assert!(world.compact(100).unwrap());
        world.check();
    }
}

#[test]
fn records_after_a_truncation_are_dirty() {
    let world = with_a_deleted_key();
    assert!(world.compact(100).unwrap());
    let mut log = world.log.borrow_mut();
    assert!(log.compacted_end() > 5);
    log.truncate_to(5, at(0)).unwrap();
    assert!(log.compacted_end() <= log.log_end_offset());
}

#[test]
fn segments_are_merged_and_remain_contiguous() {
    let world = with_a_deleted_key();
    let before = world.log.borrow().view().size();
    assert!(world.compact(100).unwrap());
    let log = world.log.borrow();
    assert!(log.view().size() < before / 2);
    let files = world.disk_files();
    assert_eq!(files.iter().filter(|name| name.ends_with(".log")).count(), 2, "{files:?}");
    assert!(files.iter().all(|name| !name.ends_with(".swap") && !name.ends_with(".cleaned")), "{files:?}");
}

#[test]
fn a_truncation_or_retention_voids_a_running_round() {
    type Change = fn(&mut LogWriter);
    let changes: [(&str, Change); 2] = [
        ("truncation", |log| _ = log.truncate_to(3, at(0)).unwrap()),
        ("deletion", |log| {
            let end = log.log_end_offset();
            sync(log);
            log.advance_log_start(end - 1).unwrap();
            assert!(log.retain(at(0), end).unwrap().segments > 0);
        }),
    ];
    for (name, change) in changes {
        // The change comes before the round is accepted, or while it renames its files.
        for nth_lock in [1, 2] {
            let world = with_a_deleted_key();
            let limits = CompactionLimits { first_dirty: 0, last_stable: i64::MAX, newest: None };
            let found = world.log.borrow().reader().compactable(limits).unwrap().unwrap();
            let rules = world.log.borrow().compaction_rules(Wall::from_unix_ms(0));
            let compacted = found.compact(&rules, &mut OffsetMap::new(1000, 3), &mut |_| true).unwrap();
            let locks = RefCell::new(0);
            let installed = compacted.install(&|work| {
                *locks.borrow_mut() += 1;
                let mut log = world.log.borrow_mut();
                if *locks.borrow() == nth_lock {
                    change(&mut log);
                }
                work(&mut log);
            });
            assert!(!installed.unwrap(), "{name}, lock {nth_lock}");
            let files = world.disk_files();
            assert!(
                files.iter().all(|name| !name.ends_with(".swap") && !name.ends_with(".cleaned")),
                "{files:?}"
            );
            let end = world.log.borrow().log_end_offset();
            let start = world.log.borrow().log_start_offset();
            drop(world.log);
            let reopened = open(&world.disk, LogCheckpoint { log_start_offset: start, ..CRASHED });
            assert_eq!(reopened.borrow().log_end_offset(), end, "{name}, lock {nth_lock}");
        }
    }
}

#[test]
fn segments_wait_for_the_minimum_lag_and_the_last_stable_offset() {
    let world = with_a_deleted_key();
    let reader = world.log.borrow().reader();
    let dirty = |last_stable, newest: Option<i64>| {
        let limits = CompactionLimits { first_dirty: 0, last_stable, newest: newest.map(Wall::from_unix_ms) };
        reader.compactable(limits).unwrap().map_or(0, |found| found.dirty_bytes)
    };
    let all = dirty(i64::MAX, None);
    assert!(all > 0 && dirty(12, None) > 0 && dirty(12, None) < all);
    assert_eq!((dirty(i64::MAX, Some(0)), dirty(i64::MAX, Some(i64::MAX))), (0, all));
}

#[test]
fn a_round_can_be_stopped() {
    let world = with_a_deleted_key();
    let limits = CompactionLimits { first_dirty: 0, last_stable: i64::MAX, newest: None };
    let found = world.log.borrow().reader().compactable(limits).unwrap().unwrap();
    let rules = world.log.borrow().compaction_rules(Wall::from_unix_ms(0));
    let mut left = 4000u64;
    let stopped = found.compact(&rules, &mut OffsetMap::new(1000, 3), &mut |bytes| {
        left = left.saturating_sub(bytes);
        left > 0
    });
    assert!(matches!(stopped, Err(CompactionError::Stopped)));
    assert!(world.disk_files().iter().all(|name| !name.ends_with(".cleaned")));
}

impl World {
    fn disk_files(&self) -> Vec<String> {
        use storage::disk::Disk;
        self.disk.list("/t-0".as_ref()).unwrap().into_iter().map(|entry| entry.name).collect()
    }
}

fn keyed(key: u8, value: Option<&[u8]>, codec: Codec) -> storage::batch::Prepared {
    let mut batch = BatchBuilder::new(codec.into());
    batch.push(1, Some(&[key]), value, &[]);
    batch.finish().unwrap()
}

/// Otherwise a follower that diverged at the start of the epoch would keep its records.
#[test]
fn an_epoch_keeps_its_start_although_its_first_batches_were_removed() {
    let world = World::new();
    for nth in 0..30 {
        append(
            &mut world.log.borrow_mut(),
            keyed(1, Some(&[nth; 40]), Codec::None),
            if nth < 5 { 1 } else { 2 },
        );
    }
    sync(&mut world.log.borrow_mut());
    assert!(world.compact(100).unwrap());
    let reopened = open(&world.disk, CRASHED);
    let latest = reopened.borrow().epochs().latest().unwrap();
    assert_eq!((latest.epoch.0, latest.start_offset), (2, 5));
}

impl World {
    /// Appends a batch that decompresses to more than 32 MiB: a large value of key 1, a tombstone of key 3, and key 4.
    fn put_large(&mut self) {
        let mut batch = BatchBuilder::new(Codec::Zstd.into());
        batch.push(1, Some(&[1]), Some(&vec![0; 33 << 20]), &[]);
        batch.push(1, Some(&[3]), None, &[]);
        batch.push(1, Some(&[4]), Some(b"stays"), &[]);
        let mut log = self.log.borrow_mut();
        log.set_config(LogConfig { segment_bytes: 50_000, ..config() });
        append(&mut log, batch.finish().unwrap(), 1);
        log.set_config(config());
    }

    /// Fills a segment with key 2, and compacts the log after all delete horizons.
    fn compact_later(&mut self, entries: usize) -> Result<bool, CompactionError> {
        (0..10).for_each(|_| self.put(0, false, &[(2, true)], Codec::None));
        self.now += 10 * DELETE_RETENTION_MS as i64;
        self.compact(entries)
    }

    fn keys(&self) -> BTreeSet<u8> {
        self.read_committed().values().map(|put| put.key).collect()
    }
}

/// Release 0.4.0 counted such a batch as clean without reading it.
#[test]
fn deletions_apply_to_a_large_batch_even_if_it_counts_as_clean() {
    for is_clean in [false, true] {
        let mut world = World::new();
        world.put(0, false, &[(3, true)], Codec::None);
        world.put_large();
        world.put(0, false, &[(1, false), (5, true), (6, true), (7, true)], Codec::None);
        if is_clean {
            world.log.borrow_mut().set_compacted_end(i64::MAX);
            assert!(matches!(world.compact_later(3), Err(CompactionError::MapTooSmall)));
        }
        (0..3).for_each(|_| assert!(world.compact_later(5).unwrap()));
        assert_eq!(world.keys(), [2, 4, 5, 6, 7].into());
    }
}

/// They were written before the topic became a compacted one.
#[test]
fn records_without_a_key_are_removed() {
    let mut world = World::new();
    append(&mut world.log.borrow_mut(), batch(3, 10, 1), 1);
    assert!(world.compact_later(100).unwrap());
    assert!(world.read_committed().keys().all(|offset| *offset >= 3));
}

#[test]
fn a_marker_does_not_replace_a_record_with_the_same_key() {
    let mut world = World::new();
    let mut batch = BatchBuilder::new(Codec::None.into());
    batch.push(1, Some(&[0, 0, 0, 1]), Some(b"value"), &[]);
    append(&mut world.log.borrow_mut(), batch.finish().unwrap(), 1);
    world.put(1, true, &[(1, true)], Codec::None);
    world.end(1, true);
    assert!(world.compact_later(100).unwrap());
    assert_eq!(world.keys(), [0, 1, 2].into());
}

#[test]
fn only_the_last_batch_of_a_producer_outlasts_its_records() {
    let mut world = World::new();
    (0..6).for_each(|sequence| _ = append(&mut world.log.borrow_mut(), from_producer(7, sequence, false), 1));
    assert!(world.compact_later(100).unwrap());
    let (log, fixture) = (world.log.borrow(), Fixture::new(config()));
    let mut copy = fixture.open(CLEAN);
    while copy.log_end_offset() < log.log_end_offset() {
        let read = log.reader().read(copy.log_end_offset(), log.log_end_offset(), 1000, true).unwrap();
        copy.append_as_follower(&read.slice.unwrap().read().unwrap().into(), at(0)).unwrap();
    }
    assert_eq!((known_retries(&copy), known_retries(&log)), (vec![5], vec![1, 2, 3, 4, 5]));
}

/// A log that takes several steps. Its last records replace or delete the first ones, and some are aborted.
fn with_many_keys() -> World {
    let mut world = World::new();
    for key in 10..46 {
        world.put(i64::from(key % 6 == 0), true, &[(key, true)], Codec::None);
        if key % 6 == 1 {
            world.end(1, key % 12 == 1);
        }
    }
    (10..20).for_each(|key| world.put(0, false, &[(key, key % 2 == 0)], Codec::None));
    sync(&mut world.log.borrow_mut());
    world
}

#[test]
fn no_step_removes_a_durable_value_before_its_replacement_is_durable() {
    let (mut world, mut steps) = (with_many_keys(), 0);
    (20..40).for_each(|key| world.put(0, false, &[(key, true)], Codec::None));
    assert!(world.compact_with(100, |_| steps += 1).unwrap());
    assert_eq!(steps, 1);
}

#[test]
fn a_round_needs_space_for_only_a_few_segments() {
    let (world, mut steps) = (with_many_keys(), vec![]);
    assert!(world.compact_with(100, |written| steps.push(written)).unwrap());
    assert!(steps.len() > 2 && steps.iter().all(|bytes| *bytes <= 3 * 500), "{steps:?}");
    world.check();
}

#[test]
fn the_power_may_fail_in_any_step() {
    for changes in 0.. {
        let mut world = with_many_keys();
        let sealed_end = world.log.borrow().view().active_base_offset();
        world.compact_and_crash(changes, changes % 2 == 0);
        world.check();
        if world.log.borrow().compacted_end() == sealed_end {
            return;
        }
        (0..2).for_each(|_| assert!(world.compact_later(100).unwrap()));
        world.check();
    }
}

#[test]
fn a_truncation_voids_the_steps_before_it_too() {
    let (world, mut steps) = (with_many_keys(), 0);
    let outcome = world.compact_with(100, |_| {
        steps += 1;
        world.log.borrow_mut().truncate_to(42, at(0)).unwrap();
    });
    assert!(matches!((outcome, steps), (Err(CompactionError::Outdated), 1)));
}
