//! Logs whose transaction index lacks aborts, as release 0.7.0 could leave them.

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;

use storage::batch::Outcome::{Abort, Commit};
use storage::batch::{BatchBuilder, ProducerFields, RawBatch};
use storage::compress::Compression;
use storage::disk::fault::{Errno, Fault, FaultDisk, Op, When};
use storage::index::{AbortedTxn, IndexEntry};
use storage::log::{
    CompactionError, CompactionLimits, Finding, LogCheck, LogCheckpoint, LogConfig, LogWriter, MarkerCheck,
    Offset, OffsetMap, SEGMENT_LIST, check_partition_dir,
};
use storage::testing::{forget_aborts, stale_index_files};

use super::fixture::*;

const DIR: &str = "/t-0";

struct Log {
    disk: FaultDisk,
    log: LogWriter,
}

fn open(disk: &FaultDisk, start: LogCheckpoint) -> LogWriter {
    let config = LogConfig { compact: true, resume_interval_bytes: 1, ..LogConfig::default() };
    LogWriter::open(env_on(Arc::new(disk.clone())), DIR.into(), config, start, at(0)).unwrap()
}

impl Log {
    /// A digit is a transactional record of that producer, and all have the same key. `C` and `A` commit and abort the
    /// transaction of producer 1, and `c` and `a` that of producer 2. `.` is a plain record, `|` a roll, and `!`
    /// empties the active segment's transaction index.
    fn of(story: &str) -> Log {
        let disk = FaultDisk::new(0);
        let mut log = Log { log: open(&disk, CLEAN), disk };
        log.write(story);
        log
    }

    fn write(&mut self, story: &str) {
        let log = &mut self.log;
        for step in story.chars() {
            match step {
                '1' | '2' => {
                    let id = i64::from(step as u8 - b'0');
                    let base_sequence = log.producers().get(id).map_or(0, |state| state.last_sequence() + 1);
                    let producer = ProducerFields { id, epoch: 0, base_sequence };
                    let mut batch = BatchBuilder::new(Compression::NONE).producer(producer).transactional();
                    batch.push(0, Some(b"key"), Some(b"value"), &[]);
                    append(log, batch.finish().unwrap(), 1);
                }
                'C' | 'c' => _ = end_txn(log, 1 + i64::from(step == 'c'), Commit),
                'A' | 'a' => _ = end_txn(log, 1 + i64::from(step == 'a'), Abort),
                '.' => _ = append(log, batch(1, 10, 0), 1),
                '|' => log.seal_older_than(0, at(1)).unwrap(),
                '!' => forget_aborts(&log.reader()),
                _ => unreachable!(),
            }
        }
        log.on_high_watermark(log.log_end_offset());
        sync(log);
    }

    fn checkpoint(&self, clean: bool) -> LogCheckpoint {
        LogCheckpoint { recovery_point: self.log.synced_end_offset(), clean, ..CLEAN }
    }

    fn restart(&mut self, clean: bool) {
        if clean {
            self.log.close().unwrap();
            assert_eq!(stale_index_files(&self.log), [""; 0]);
        }
        self.disk.crash();
        self.log = open(&self.disk, self.checkpoint(clean));
    }

    /// Replaces the transaction index of the first segment, which then has no checksum, like one of Kafka.
    fn with_entry(mut self, first_offset: Offset, last_offset: Offset) -> Log {
        self.log.close().unwrap();
        let entry = AbortedTxn { producer_id: 1, first_offset, last_offset, last_stable_offset: 0 };
        self.disk.damage(&Path::new(DIR).join(format!("{:020}.txnindex", 0)), |file| {
            file.clear();
            entry.put(0, file);
        });
        self.disk.damage(&Path::new(DIR).join(SEGMENT_LIST), Vec::clear);
        self.log = open(&self.disk, self.checkpoint(true));
        self
    }

    /// The first offset and the marker of each aborted transaction.
    fn aborted(&self) -> Vec<(Offset, Offset)> {
        offsets(self.log.reader().aborted_transactions(0, Offset::MAX).unwrap())
    }

    fn store(&mut self) -> Vec<(Offset, Offset)> {
        let mut added = vec![];
        self.log.add_missing_aborts(&mut added).unwrap();
        offsets(added)
    }

    fn batches(&self, mut from: Offset, end: Offset) -> Vec<RawBatch> {
        let mut all = vec![];
        while from < end {
            let stored = self.log.reader().read_stored(from..end).unwrap();
            all.extend(stored.batches.unwrap());
            from = stored.end;
        }
        all
    }

    /// The aborted transactions that an upload of these offsets lists.
    fn upload(&self, from: Offset, end: Offset) -> Vec<(Offset, Offset)> {
        let (mut markers, view) = (MarkerCheck::default(), self.log.view());
        self.batches(from, end).iter().for_each(|batch| markers.add(batch));
        let listed = self.log.reader().stored_aborted(from, end).unwrap();
        offsets(markers.complete(listed, &view, end).unwrap())
    }

    fn compact(&mut self) -> Result<(), CompactionError> {
        let limits =
            CompactionLimits { first_dirty: 0, last_stable: self.log.log_end_offset(), newest: None };
        let segments = self.log.reader().compactable(limits).unwrap().unwrap();
        let rules = self.log.compaction_rules(at(0).wall);
        let compacted = segments.compact(&rules, &mut OffsetMap::new(1 << 10, 1), &mut |_| true)?;
        let log = RefCell::new(&mut self.log);
        assert!(compacted.install(&|work| work(&mut log.borrow_mut())).unwrap());
        Ok(())
    }
}

fn offsets(aborted: Vec<AbortedTxn>) -> Vec<(Offset, Offset)> {
    aborted.iter().map(|txn| (txn.first_offset, txn.last_offset)).collect()
}

fn run(mut check: LogCheck) -> Vec<Finding> {
    while check.step().unwrap().is_some() {}
    check.findings().to_vec()
}

type Transactions = &'static [(Offset, Offset)];

/// With the aborted transactions that the index lacks, and all of them.
const WRONG: [(&str, Transactions, Transactions); 6] = [
    ("1C1A!", &[(2, 3)], &[(2, 3)]),
    ("1C1A!|.", &[(2, 3)], &[(2, 3)]),
    ("1C1|1A!", &[(2, 4)], &[(2, 4)]),
    ("1C1|.|.|A!|", &[(2, 5)], &[(2, 5)]),
    ("12A!1aA|", &[(0, 2)], &[(0, 2), (1, 4), (3, 5)]),
    ("1A|1A2a!1C|", &[(2, 3), (4, 5)], &[(0, 1), (2, 3), (4, 5)]),
];

#[test]
fn a_check_adds_the_missing_aborts_for_reads_at_once_and_then_for_good() {
    for ((story, missing, all), clean) in WRONG.into_iter().flat_map(|case| [(case, true), (case, false)]) {
        let mut log = Log::of(story);
        assert_ne!(log.aborted(), all, "{story}");
        let findings = run(log.log.reader().check(0));
        assert!(
            matches!(&findings[..], [found] if found.file.ends_with(".txnindex")),
            "{story}: {findings:?}"
        );
        assert_eq!(log.aborted(), all, "{story}");
        assert_eq!(log.store(), missing, "{story}");
        for _ in 0..2 {
            assert!(!log.log.view().needs_repair(), "{story}");
            assert_eq!((run(log.log.reader().check(0)), log.aborted()), (vec![], all.to_vec()), "{story}");
            log.restart(clean);
        }
    }
}

#[test]
fn a_check_of_a_stopped_node_reports_missing_aborts() {
    for (story, ..) in WRONG {
        let mut log = Log::of(story);
        log.log.close().unwrap();
        let found =
            check_partition_dir(Arc::new(log.disk.clone()), Path::new(DIR), log.checkpoint(true), &mut drop);
        assert_eq!(found.unwrap().len(), 1, "{story}");
    }
}

#[test]
fn the_sealed_segments_complete_an_abort_of_which_the_active_one_had_a_part() {
    let mut log = Log::of("1|1A!");
    run(log.log.reader().check(1));
    assert_eq!(log.store(), [(1, 2)]);
    run(log.log.reader().check(0).of_sealed_segments());
    assert_eq!((log.store(), log.aborted()), (vec![(0, 2)], vec![(0, 2)]));
    assert_eq!(
        run(Log::of("1C|1A!").log.reader().check(0).of_sealed_segments()),
        [],
        "the active one is not read"
    );
}

#[test]
fn a_check_resumes_before_the_transaction_that_it_is_in() {
    let log = Log::of(".|1|.|A!");
    let mut check = log.log.reader().check(0);
    let mut positions =
        Vec::from_iter(std::iter::from_fn(|| check.step().unwrap().map(|_| check.position())));
    positions.dedup();
    assert_eq!(positions, [0, 1, 4]);
}

#[test]
fn a_check_does_not_pair_records_with_a_marker_after_a_truncation() {
    let mut log = Log::of("1|..|...");
    let mut check = log.log.reader().check(0);
    // Each segment takes two steps.
    (0..4).for_each(|_| _ = check.step().unwrap());
    log.log.truncate_to(1, at(0)).unwrap();
    log.write("C.|1A");
    assert_eq!((run(check), log.aborted()), (vec![], vec![(3, 4)]));
}

#[test]
fn a_full_disk_delays_only_the_file() {
    let mut log = Log::of("1A!|");
    run(log.log.reader().check(0));
    log.disk.set_capacity(0);
    assert!(log.log.add_missing_aborts(&mut vec![]).is_err());
    assert_eq!((log.log.has_failed(), log.aborted()), (false, vec![(0, 1)]));
    log.disk.heal();
    assert_eq!(log.store(), [(0, 1)]);
}

#[test]
fn a_power_failure_while_an_index_is_replaced_shows_no_other_aborted_record() {
    for changes in 0.. {
        let mut log = Log::of("1A!2a|.|.");
        run(log.log.reader().check(0));
        log.disk.power_off_after(changes);
        let mut added = vec![];
        let is_stored = log.log.add_missing_aborts(&mut added).is_ok() && !added.is_empty();
        log.restart(false);
        // Otherwise the index does not match its checksum, and reads wait for the repair.
        if let Ok(aborted) = log.log.reader().aborted_transactions(0, Offset::MAX) {
            assert!(offsets(aborted.clone()).ends_with(&[(2, 3)]), "after {changes} changes: {aborted:?}");
        }
        if is_stored {
            return assert_eq!(log.aborted().len(), 2);
        }
    }
}

#[test]
fn a_truncation_keeps_the_missing_aborts_below_it() {
    let mut log = Log::of("1A2a!");
    run(log.log.reader().check(0));
    log.log.truncate_to(3, at(0)).unwrap();
    assert_eq!((log.aborted(), log.store()), (vec![(0, 1)], vec![(0, 1)]));
}

#[test]
fn compaction_keeps_the_committed_value() {
    for story in ["1C1A!|", "1C1|A!", "1C1|.|.|A!"] {
        let mut log = Log::of(story);
        assert!(matches!(log.compact(), Err(CompactionError::Outdated)), "{story}");
        assert_eq!(log.store().len(), 1, "{story}");
        log.compact().unwrap();
        let has_record = |batch: &&RawBatch| batch.header.count > 0 && !batch.header.attributes.is_control();
        let kept: Vec<_> =
            log.batches(0, 3).iter().filter(has_record).map(|it| it.header.base_offset).collect();
        assert_eq!(kept, [0], "{story}");
    }
}

#[test]
fn an_upload_lists_the_aborts_that_only_the_markers_show() {
    for (story, end, expected) in [
        ("1C1A!|", 4, &[(2, 3)][..]),
        ("12|.|Ca!", 2, &[(1, 4)]),
        ("12|A!a", 2, &[(0, 2), (1, 3)]),
        ("1|C1A!", 1, &[]),
    ] {
        let mut log = Log::of(story);
        assert_eq!(log.upload(0, end), expected, "{story}");
        assert_eq!(log.store().len(), expected.len().min(1), "{story}");
    }
}

#[test]
fn an_upload_reads_no_later_segment_without_need() {
    let unreadable = |log: &Log, base: Offset| {
        let under = format!("{DIR}/{base:020}.log").into();
        log.disk.inject(Fault { op: Op::Read, under, when: When::From(1), errno: Errno::ACCESS });
    };
    // No transactions, an ended one, a listed abort, and an open transaction.
    for story in ["..|.", "1C|.", ".1|A", ".1|."] {
        let log = Log::of(story);
        unreadable(&log, 2);
        log.upload(0, 2);
    }
    let log = Log::of("1|1|1|C");
    log.upload(0, 1);
    unreadable(&log, 2);
    log.upload(1, 2);
}

#[test]
fn an_abort_stays_if_its_marker_is_missing_but_not_if_another_batch_has_its_offset() {
    let mut log = Log::of("1");
    let mut later = batch(1, 10, 0);
    later.assign(2, log.log.epochs().latest().unwrap().epoch);
    log.log.append_as_follower(&later.to_bytes(), at(0)).unwrap();
    log.write("C2a|");
    let mut log = log.with_entry(0, 1);
    assert_eq!(run(log.log.reader().check(0)).len(), 1);
    assert_eq!((log.store(), log.aborted()), (vec![(4, 5)], vec![(0, 1), (4, 5)]));
    assert_eq!(log.upload(0, 6), [(0, 1), (4, 5)]);

    for last_offset in [1, 9] {
        let log = Log::of("1C2a|").with_entry(0, last_offset);
        run(log.log.reader().check(0));
        assert_eq!(log.log.reader().locally_repairable().unwrap().len(), 1, "{last_offset}");
    }
}

#[test]
fn closing_an_unchanged_log_writes_nothing() {
    for story in ["", "1A", "1A|", "1A|1"] {
        let mut log = Log::of(story);
        log.restart(true);
        let before = log.disk.changes();
        log.log.close().unwrap();
        assert_eq!(log.disk.changes(), before, "{story}");
    }
}
