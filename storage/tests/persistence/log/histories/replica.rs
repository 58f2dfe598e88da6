//! A log with its checkpoints, which takes each step as a broker does.

use std::cell::RefCell;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use storage::batch::{BatchBuilder, EndTxn, Outcome, Prepared, ProducerFields, batches};
use storage::compress::Compression;
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, create_dir_durably};
use storage::epochs::LeaderEpoch;
use storage::log::{
    CompactionLimits, LogCheckpoint, LogConfig, LogCopy, LogEnv, LogWriter, Offset, OffsetMap, marker_of,
};
use storage::testing::stale_index_files;
use storage::time::Now;

use super::Step;
use super::committer::{Committer, sync};
use super::model::{Batch, Model};
use crate::log::erase::erase;
use crate::log::fixture::{CLEAN, at, env_on};

const PRODUCER: i64 = 7;
const LOG_DIRS: [&str; 2] = ["/a", "/b"];

/// A step fails only if the power does.
pub type StepResult<T = ()> = Result<T, Box<dyn Error>>;

pub struct Replica {
    disk: FaultDisk,
    env: LogEnv,
    log: LogWriter,
    committer: Committer,
    model: Model,
    /// The directory in which the metadata places the log.
    path: PathBuf,
    /// The metadata has deleted the topic whose log is in `path`.
    is_deleted: bool,
    /// The checkpoint, which can lag behind the log's.
    recovery_point: Offset,
    /// `None` for a follower.
    led_epoch: Option<LeaderEpoch>,
    elections: i32,
    clock_ms: i64,
}

fn config() -> LogConfig {
    LogConfig {
        compact: true,
        delete: false,
        delete_retention_ms: 0,
        // Each batch gets index entries, and each sync a resume point.
        index_interval_bytes: 0,
        resume_interval_bytes: 1,
        ..LogConfig::default()
    }
}

fn log_paths() -> [PathBuf; 2] {
    LOG_DIRS.map(|dir| Path::new(dir).join("t-0"))
}

impl Replica {
    /// `seed` determines what survives a power failure.
    pub fn new(seed: u64) -> Replica {
        let disk = FaultDisk::new(seed);
        LOG_DIRS.iter().for_each(|dir| create_dir_durably(&disk, dir.as_ref()).unwrap());
        let (env, [path, _]) = (env_on(Arc::new(disk.clone())), log_paths());
        Replica {
            log: LogWriter::open(env.clone(), path.clone(), config(), CLEAN, at(0)).unwrap(),
            committer: Committer::new(&env, &LOG_DIRS),
            disk,
            env,
            model: Model::default(),
            path,
            is_deleted: false,
            recovery_point: 0,
            led_epoch: None,
            elections: 0,
            clock_ms: 0,
        }
    }

    /// A segment writes its index files as it grows. This has the same effect on a small one.
    pub fn write_index_files(&mut self) {
        self.log.close().unwrap();
    }

    /// Returns `false` if the step is impossible, or changes nothing.
    pub fn take(&mut self, step: Step) -> bool {
        self.begin(step);
        self.complete(step).unwrap()
    }

    /// The power fails after `calls` changes of the disk, or else after the step. Returns whether the step had got that
    /// far.
    pub fn interrupt(&mut self, step: Step, calls: u64) -> bool {
        self.begin(step);
        let before = self.disk.changes();
        self.disk.power_off_after(calls);
        let result = self.complete(step);
        let is_off = self.disk.changes() >= before + calls;
        assert!(is_off || result.is_ok(), "{result:?}");
        self.take(Step::LosePower);
        is_off
    }

    fn begin(&mut self, step: Step) {
        self.clock_ms += 1;
        if step == Step::LosePower {
            self.disk.crash();
        }
    }

    fn complete(&mut self, step: Step) -> StepResult<bool> {
        let is_new = self.run(step)?;
        self.model.durable_end = self.model.durable_end.max(self.log.durable_end_offset());
        Ok(is_new)
    }

    fn run(&mut self, step: Step) -> StepResult<bool> {
        match step {
            Step::Append => self.append(None)?,
            Step::Abort => self.end_transaction(Outcome::Abort)?,
            Step::Commit => self.end_transaction(Outcome::Commit)?,
            Step::BeginEpoch => self.begin_epoch(),
            Step::Roll => return self.roll(),
            Step::Truncate => return self.truncate(),
            Step::Compact => return self.compact(),
            Step::Sync => return self.sync(),
            Step::CloseAndOpen => self.close_and_open()?,
            Step::KillAndOpen => self.open_after_crash(Some(self.recovery_point))?,
            Step::AppendDurably => self.append_durably()?,
            Step::AppendAndBeginCommit => return self.append_and_begin_commit(),
            Step::EndCommit => return self.committer.end_commit(&mut self.log),
            Step::SwitchJournal => return self.committer.switch(&self.log),
            Step::ExpireJournal => return self.committer.expire(),
            Step::ReleaseJournal => return self.committer.release(&mut self.log),
            Step::Retain => return self.retain(),
            Step::Erase => return self.erase(),
            Step::Recreate => self.recreate()?,
            Step::Move => self.move_log()?,
            Step::LosePower => self.open_after_power_failure()?,
        }
        Ok(true)
    }

    fn now(&self) -> Now {
        at(self.clock_ms)
    }

    fn end_transaction(&mut self, outcome: Outcome) -> StepResult {
        if self.model.last_stable() == self.model.end() {
            self.append(None)?;
        }
        self.append(Some(outcome))
    }

    /// Leaders and followers write a batch in the same way, once it has its offset and epoch.
    fn append(&mut self, marker: Option<Outcome>) -> StepResult {
        let epoch = self.led_epoch.unwrap_or(self.model.last_epoch());
        let mut batch = match marker {
            Some(outcome) => EndTxn { outcome, coordinator_epoch: LeaderEpoch(0) }
                .batch(PRODUCER, 0, self.clock_ms)
                .unwrap(),
            None => self.record(),
        };
        batch.assign(self.model.end(), epoch);
        self.model.batches.push(Batch { epoch, marker, timestamp: self.clock_ms });
        self.log.append_as_follower(&batch.to_bytes(), self.now())?;
        Ok(())
    }

    fn append_durably(&mut self) -> StepResult {
        self.end_transaction(Outcome::Commit)?;
        self.committer.commit(&mut self.log)?;
        assert_eq!(self.log.durable_end_offset(), self.model.end(), "the durable end");
        Ok(())
    }

    fn append_and_begin_commit(&mut self) -> StepResult<bool> {
        self.end_transaction(Outcome::Commit)?;
        self.committer.begin_commit(&self.log)?;
        Ok(true)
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

    fn roll(&mut self) -> StepResult<bool> {
        let before = self.log.view().segment_count();
        self.log.seal_older_than(0, self.now())?;
        Ok(self.log.view().segment_count() > before)
    }

    fn truncate(&mut self) -> StepResult<bool> {
        let offset = self.model.end() - 1;
        if offset < self.model.compacted_below.max(self.model.start) {
            return Ok(false);
        }
        self.led_epoch = None;
        self.log.forget_unwritten_epoch();
        self.recovery_point = self.recovery_point.min(self.log.recovery_point_for_truncation(offset)?);
        self.model.durable_end = self.model.durable_end.min(offset);
        assert_eq!(self.log.truncate_to(offset, self.now())?, offset);
        self.model.batches.pop();
        Ok(true)
    }

    fn compact(&mut self) -> StepResult<bool> {
        sync(&mut self.log)?;
        let limits = CompactionLimits { first_dirty: 0, last_stable: self.last_stable(), newest: None };
        let Some(segments) = self.log.reader().compactable(limits)? else { return Ok(false) };
        self.model.compacted_below = self.model.end();
        let rules = self.log.compaction_rules(self.now().wall);
        let compacted = segments.compact(&rules, &mut OffsetMap::new(1 << 10, 1), &mut |_| true)?;
        self.log.raise_purged_end(compacted.purged_end())?;
        let log = RefCell::new(&mut self.log);
        assert!(compacted.install(&|work| work(&mut log.borrow_mut()))?);
        Ok(true)
    }

    fn retain(&mut self) -> StepResult<bool> {
        let start = self.model.last_stable();
        if start <= self.model.start {
            return Ok(false);
        }
        sync(&mut self.log)?;
        self.model.start = start;
        self.log.advance_log_start(start)?;
        self.log.retain(self.now(), start)?;
        Ok(true)
    }

    fn erase(&mut self) -> StepResult<bool> {
        let start = self.model.start + 1;
        if start > self.model.last_stable() {
            return Ok(false);
        }
        sync(&mut self.log)?;
        self.model.start = start;
        self.log.advance_log_start(start)?;
        self.log.retain(self.now(), start)?;
        erase(&mut self.log)?;
        assert!(!self.log.reader().stores_records_below(start)?);
        Ok(true)
    }

    fn recreate(&mut self) -> StepResult {
        (self.model, self.recovery_point, self.is_deleted) = (Model::default(), 0, true);
        self.open(true, None)
    }

    fn move_log(&mut self) -> StepResult {
        let target = log_paths().into_iter().find(|path| *path != self.path).unwrap();
        self.remove(&target)?;
        self.log.switch_dir(LogCopy::begin(self.env.clone(), target.clone())?, self.now())?;
        self.path = target;
        Ok(())
    }

    fn remove(&self, path: &Path) -> StepResult {
        if self.disk.has_dir(path) {
            self.disk.remove(path)?;
        }
        self.env.files.forget(path);
        Ok(self.disk.sync_dir(path.parent().unwrap())?)
    }

    fn sync(&mut self) -> StepResult<bool> {
        let before = (self.disk.changes(), self.recovery_point);
        sync(&mut self.log)?;
        self.recovery_point = self.log.synced_end_offset();
        Ok((self.disk.changes(), self.recovery_point) != before)
    }

    fn close_and_open(&mut self) -> StepResult {
        self.log.close()?;
        assert_eq!(stale_index_files(&self.log), [""; 0], "after a close");
        self.recovery_point = self.log.synced_end_offset();
        self.committer.close()?;
        self.restart()?;
        self.open(true, None)
    }

    fn open_after_power_failure(&mut self) -> StepResult {
        self.open_after_crash(None)?;
        let end = self.log.log_end_offset();
        assert!((self.model.durable_end..=self.model.end()).contains(&end), "{end} of {:?}", self.model);
        self.model.batches.truncate(end as usize);
        Ok(())
    }

    fn open_after_crash(&mut self, written_end: Option<Offset>) -> StepResult {
        self.restart()?;
        self.open(false, written_end)
    }

    fn restart(&mut self) -> StepResult {
        self.env = env_on(Arc::new(self.disk.clone()));
        self.committer = Committer::after_replay(&self.env, &LOG_DIRS)?;
        Ok(())
    }

    fn open(&mut self, clean: bool, written_end: Option<Offset>) -> StepResult {
        if self.is_deleted {
            self.remove(&self.path)?;
            self.is_deleted = false;
        }
        let (recovery_point, log_start_offset) = (self.recovery_point, self.model.start);
        let start = LogCheckpoint { recovery_point, log_start_offset, clean, written_end };
        self.log = LogWriter::open(self.env.clone(), self.path.clone(), config(), start, self.now())?;
        assert!(!self.log.has_cut_intact_batches(), "the replay has reported a loss");
        self.led_epoch = None;
        Ok(())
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
        let (mut from, below, mut received) = (self.model.start, self.model.last_stable(), vec![]);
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
        for (offset, batch) in (0..).zip(&self.model.batches).skip(self.model.start as usize) {
            assert_eq!(view.epochs.epoch_at(offset), Some(batch.epoch), "the epoch at offset {offset}");
            let expected = Some((batch.epoch, self.model.end_of(batch.epoch)));
            assert_eq!(view.end_offset_for_epoch(batch.epoch), expected, "the end of an epoch");
        }
    }
}
