//! A log with its checkpoints, which takes each step as a broker does.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use storage::batch::{BatchBuilder, EndTxn, Outcome, Prepared, ProducerFields, batches};
use storage::compress::Compression;
use storage::disk::fault::FaultDisk;
use storage::epochs::LeaderEpoch;
use storage::log::{CompactionLimits, LogCheckpoint, LogConfig, LogWriter, Offset, OffsetMap, marker_of};
use storage::testing::stale_index_files;
use storage::time::Now;

use super::Step;
use super::model::{Batch, Model};
use crate::log::fixture::{CLEAN, at, env_on, sync};

const PRODUCER: i64 = 7;

pub struct Replica {
    disk: FaultDisk,
    log: LogWriter,
    model: Model,
    /// The checkpoint, which can lag behind the log's.
    recovery_point: Offset,
    /// `None` for a follower.
    led_epoch: Option<LeaderEpoch>,
    elections: i32,
    clock_ms: i64,
}

fn open(disk: &FaultDisk, start: LogCheckpoint, now: Now) -> LogWriter {
    let config = LogConfig {
        compact: true,
        delete: false,
        delete_retention_ms: 0,
        // Each batch gets index entries, and each sync a resume point.
        index_interval_bytes: 0,
        resume_interval_bytes: 1,
        ..LogConfig::default()
    };
    LogWriter::open(env_on(Arc::new(disk.clone())), "/t-0".into(), config, start, now).unwrap()
}

impl Replica {
    pub fn new() -> Replica {
        let disk = FaultDisk::new(0);
        let (log, model) = (open(&disk, CLEAN, at(0)), Model::default());
        Replica { disk, log, model, recovery_point: 0, led_epoch: None, elections: 0, clock_ms: 0 }
    }

    /// A segment writes its index files as it grows. This has the same effect on a small one.
    pub fn write_index_files(&mut self) {
        self.log.close().unwrap();
    }

    /// Returns `false` if the step is impossible, or changes nothing.
    pub fn take(&mut self, step: Step) -> bool {
        self.clock_ms += 1;
        match step {
            Step::Append => self.append(None),
            Step::Abort => self.end_transaction(Outcome::Abort),
            Step::Commit => self.end_transaction(Outcome::Commit),
            Step::BeginEpoch => self.begin_epoch(),
            Step::Roll => return self.roll(),
            Step::Truncate => return self.truncate(),
            Step::Compact => return self.compact(),
            Step::Sync => return self.sync(),
            Step::CloseAndOpen => self.close_and_open(),
            Step::KillAndOpen => self.open(false),
        }
        true
    }

    fn now(&self) -> Now {
        at(self.clock_ms)
    }

    fn end_transaction(&mut self, outcome: Outcome) {
        if self.model.last_stable() == self.model.end() {
            self.append(None);
        }
        self.append(Some(outcome));
    }

    /// Leaders and followers write a batch in the same way, once it has its offset and epoch.
    fn append(&mut self, marker: Option<Outcome>) {
        let epoch = self.led_epoch.unwrap_or(self.model.last_epoch());
        let mut batch = match marker {
            Some(outcome) => EndTxn { outcome, coordinator_epoch: LeaderEpoch(0) }
                .batch(PRODUCER, 0, self.clock_ms)
                .unwrap(),
            None => self.record(),
        };
        batch.assign(self.model.end(), epoch);
        self.log.append_as_follower(&batch.to_bytes(), self.now()).unwrap();
        self.model.batches.push(Batch { epoch, marker, timestamp: self.clock_ms });
    }

    fn record(&self) -> Prepared {
        let base_sequence = self.model.batches.iter().filter(|batch| batch.marker.is_none()).count() as i32;
        let producer = ProducerFields { id: PRODUCER, epoch: 0, base_sequence };
        let mut builder = BatchBuilder::new(Compression::NONE).producer(producer).transactional();
        builder.push(self.clock_ms, Some(b"key"), Some(&self.clock_ms.to_be_bytes()), &[]);
        builder.finish().unwrap()
    }

    fn begin_epoch(&mut self) {
        self.elections += 1;
        self.led_epoch = Some(LeaderEpoch(self.elections));
        self.log.begin_epoch(LeaderEpoch(self.elections));
    }

    fn roll(&mut self) -> bool {
        let before = self.log.view().segment_count();
        self.log.seal_older_than(0, self.now()).unwrap();
        self.log.view().segment_count() > before
    }

    fn truncate(&mut self) -> bool {
        let offset = self.model.end() - 1;
        if offset < self.model.compacted_below {
            return false;
        }
        self.led_epoch = None;
        self.log.forget_unwritten_epoch();
        self.recovery_point =
            self.recovery_point.min(self.log.recovery_point_for_truncation(offset).unwrap());
        assert_eq!(self.log.truncate_to(offset, self.now()).unwrap(), offset);
        self.model.batches.pop();
        true
    }

    fn compact(&mut self) -> bool {
        sync(&mut self.log);
        let limits = CompactionLimits { first_dirty: 0, last_stable: self.last_stable(), newest: None };
        let Some(segments) = self.log.reader().compactable(limits).unwrap() else { return false };
        let rules = self.log.compaction_rules(self.now().wall);
        let compacted = segments.compact(&rules, &mut OffsetMap::new(1 << 10, 1), &mut |_| true).unwrap();
        self.log.raise_purged_end(compacted.purged_end()).unwrap();
        let log = RefCell::new(&mut self.log);
        assert!(compacted.install(&|work| work(&mut log.borrow_mut())).unwrap());
        self.model.compacted_below = self.model.end();
        true
    }

    fn sync(&mut self) -> bool {
        let before = (self.disk.changes(), self.recovery_point);
        sync(&mut self.log);
        self.recovery_point = self.log.synced_end_offset();
        (self.disk.changes(), self.recovery_point) != before
    }

    fn close_and_open(&mut self) {
        self.log.close().unwrap();
        assert_eq!(stale_index_files(&self.log), [""; 0], "after a close");
        self.recovery_point = self.log.synced_end_offset();
        self.open(true);
    }

    fn open(&mut self, clean: bool) {
        let (recovery_point, written_end) = (self.recovery_point, (!clean).then_some(self.recovery_point));
        let start = LogCheckpoint { recovery_point, log_start_offset: 0, clean, written_end };
        self.log = open(&self.disk, start, self.now());
        self.led_epoch = None;
    }

    /// With all batches replicated.
    fn last_stable(&mut self) -> Offset {
        self.log.on_high_watermark(self.log.log_end_offset());
        self.log.view().first_unstable_offset.unwrap_or(self.log.log_end_offset())
    }

    pub fn check(&mut self) {
        assert_eq!(self.log.log_end_offset(), self.model.end(), "the log end offset");
        assert_eq!(self.last_stable(), self.model.last_stable(), "the last stable offset");
        self.check_records();
        self.check_epochs();
        let mut check = self.log.reader().check(0);
        while check.step().unwrap().is_some() {}
        assert_eq!(check.findings(), []);
        assert!(!self.log.view().needs_repair());
    }

    fn check_records(&self) {
        let (mut expected, first_unreplaced) = (self.model.committed(), self.model.first_unreplaced());
        let received = self.consume();
        expected.retain(|record| record.0 >= first_unreplaced || received.contains(record));
        assert_eq!(received, expected, "the records of a read_committed consumer");
        for (offset, timestamp) in received {
            let found = self.log.reader().offset_for_timestamp(timestamp, Offset::MAX).unwrap();
            assert_eq!(found.map(|found| found.offset), Some(offset), "the first offset at time {timestamp}");
        }
    }

    /// The offsets and timestamps that a read_committed consumer receives. As in a client, an aborted transaction
    /// lasts from its first offset to the next abort marker.
    fn consume(&self) -> Vec<(Offset, i64)> {
        let (mut from, below, mut received) = (0, self.model.last_stable(), vec![]);
        while from < below {
            let (read, mut aborted) =
                self.log.reader().read_with_aborted(from, below, 1 << 20, true).unwrap();
            for batch in batches(&Bytes::from(read.slice.unwrap().read().unwrap())) {
                let batch = batch.unwrap();
                let (header, offset) = (batch.header, batch.header.base_offset);
                if marker_of(&batch).is_some_and(|marker| marker.outcome == Outcome::Abort) {
                    aborted.retain(|txn| txn.first_offset > offset);
                }
                let is_aborted = aborted.iter().any(|txn| txn.first_offset <= offset);
                if !header.attributes.is_control() && header.count > 0 && !is_aborted {
                    received.push((offset, header.max_timestamp));
                }
            }
            from = read.end_offset;
        }
        received
    }

    /// A consumer or a follower truncates to the end that the log reports for its last epoch.
    fn check_epochs(&self) {
        let view = self.log.view();
        for (offset, batch) in (0..).zip(&self.model.batches) {
            assert_eq!(view.epochs.epoch_at(offset), Some(batch.epoch), "the epoch at offset {offset}");
            let expected = Some((batch.epoch, self.model.end_of(batch.epoch)));
            assert_eq!(view.end_offset_for_epoch(batch.epoch), expected, "the end of an epoch");
        }
    }
}
