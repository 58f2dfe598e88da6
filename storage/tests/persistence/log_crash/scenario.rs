//! The life of one log: many runs, each of which ends with a clean shutdown, a kill or a power failure.
//!
//! ```text
//!   (interrupted recovery) ─► open ─► check ─► inject a fault ─► steps ─► close, kill or power failure
//! ```
//! Most runs have few steps or none, and the checks append nothing. An append would repair the files beside the log
//! that the previous run has left stale.

mod steps;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use storage::batch::{Prepared, next_sequence};
use storage::disk::fault::{Errno, Fault, FaultDisk, Op, Rng, When};
use storage::disk::{Disk, create_dir_durably};
use storage::files::FileCache;
use storage::log::{LogCheckpoint, LogConfig, LogCopy, LogEnv, LogError, LogWriter};
use storage::testing::stale_index_files;
use storage::time::{Mono, Now, Wall};

use super::checks;
use super::elections::Elections;
use super::history::History;
use super::journal::Journal;
use steps::Workload;

const DIR: &str = "/data/t-0";
/// The parent of all log directories.
const DIRS: &str = "/data";
const RUNS: usize = 14;
const BUSY_STEPS: usize = 40;
const BUSY_ONE_IN: u32 = 8;

pub struct Scenario {
    rng: Rng,
    dir: PathBuf,
    /// The environment that the current log shares with its copies.
    env: Option<LogEnv>,
    copy: Option<LogCopy>,
    disk: FaultDisk,
    config: LogConfig,
    workload: Workload,
    history: History,
    journal: Journal,
    start: LogCheckpoint,
    /// The checkpointed high watermark. After a kill, the log must reach it.
    high_watermark: i64,
    /// The offset at which the log was about to start again when the last run ended.
    unfinished_emptying: Option<i64>,
    now: Now,
    elections: Elections,
    /// Epoch and next sequence of each producer, as known to the producer.
    producers: BTreeMap<i64, (i16, i32)>,
    last: BTreeMap<i64, Prepared>,
}

/// The event that ended a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    PowerFailure,
    Kill,
}

impl Scenario {
    pub fn new(seed: u64) -> Scenario {
        let mut rng = Rng::new(seed);
        let disk = FaultDisk::new(seed ^ 0x5eed);
        create_dir_durably(&disk, Path::new(DIRS)).unwrap();
        let workload = Workload::draw(&mut rng);
        let compact = workload.compacts();
        let config = LogConfig {
            resume_interval_bytes: 300,
            segment_bytes: [400, 400, 1500, 20_000][rng.below(4)],
            segment_ms: [200, 500, 1 << 40][rng.below(3)],
            index_interval_bytes: [0, 200, 4096][rng.below(3)],
            segment_index_bytes: [24, 10 << 20][rng.below(2)],
            retention_ms: None,
            retention_bytes: Some(2000),
            file_delete_delay_ms: 1000,
            producer_id_expiration_ms: 1 << 50,
            compact,
            // With `delete`, compaction merges only segments within `segment_ms`.
            delete: !compact || !rng.one_in(3),
            delete_retention_ms: 0,
            ..LogConfig::default()
        };
        Scenario {
            workload,
            journal: Journal::default(),
            rng,
            dir: DIR.into(),
            env: None,
            copy: None,
            disk,
            config,
            history: History::default(),
            start: LogCheckpoint::default(),
            high_watermark: 0,
            unfinished_emptying: None,
            now: Now { mono: Mono::from_ms(1), wall: Wall::from_unix_ms(1_700_000_000_000) },
            elections: Elections::default(),
            producers: BTreeMap::new(),
            last: BTreeMap::new(),
        }
    }

    /// Returns the number of lost batches.
    pub fn run(mut self) -> usize {
        let mut lost = 0;
        let mut log = self.restart(End::PowerFailure);
        for _ in 0..RUNS {
            let end = self.run_until_end(log);
            let before = self.history.batches.len();
            log = self.restart(end);
            lost += before.saturating_sub(self.history.batches.len());
        }
        lost
    }

    /// Reopens the log and checks all of it.
    fn restart(&mut self, mut end: End) -> LogWriter {
        self.end_process(end);
        if self.rng.one_in(8) {
            self.inject_random_fault(10);
            let _ = self.open();
            end = End::PowerFailure;
            self.end_process(end);
        }
        let mut log = self.open().unwrap();
        self.journal.note("check", &log);
        self.lower_checkpoints(&log);
        self.elections.resign();
        self.check(&mut log, end);
        self.learn_sequences(&log);
        log
    }

    fn end_process(&mut self, end: End) {
        self.disk.heal();
        if end == End::PowerFailure {
            self.disk.crash();
        }
        if !self.start.clean && self.rng.one_in(2) {
            self.let_checkpoints_lag();
        }
        let has_all_writes = end == End::Kill && !self.start.clean;
        self.start.written_end = has_all_writes.then_some(self.high_watermark);
        self.journal.add((end, self.start));
    }

    /// The broker may have written its checkpoints after any earlier batch, however much was compacted since.
    fn let_checkpoints_lag(&mut self) {
        let Some(batch) = self.history.batches.get(self.rng.below(self.history.batches.len())) else {
            return;
        };
        self.lower_checkpoints_to(batch.next_offset());
    }

    fn lower_checkpoints_to(&mut self, limit: i64) {
        self.start.recovery_point = self.start.recovery_point.min(limit);
        self.high_watermark = self.high_watermark.min(limit);
    }

    fn open(&mut self) -> Result<LogWriter, LogError> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let files = Arc::new(FileCache::new(disk.clone(), 1 + self.rng.below(8)));
        let env = self.env.insert(LogEnv { disk, files }).clone();
        let opened = LogWriter::open(env, self.dir.clone(), self.config.clone(), self.start, self.now);
        self.start.clean = false;
        opened
    }

    /// Lowers the checkpoints to the log before the next append, like the broker.
    fn lower_checkpoints(&mut self, log: &LogWriter) {
        self.start.recovery_point = self.start.recovery_point.min(log.synced_end_offset());
        self.high_watermark = self.high_watermark.min(log.log_end_offset());
    }

    fn check(&mut self, log: &mut LogWriter, end: End) {
        assert_eq!(log.view().damaged_ranges(), [], "a crash was taken for damage");
        let found = checks::read_all(log, &mut self.rng);
        let before = self.history.batches.len();
        self.history.check_survivors(&found, log.log_start_offset()..log.log_end_offset());
        match end {
            End::Kill => assert!(self.history.batches.len() >= before, "a kill must not lose data"),
            End::PowerFailure => self.history.read_from_device(),
        }
        match self.unfinished_emptying.take() {
            // The files of the former log are gone.
            Some(offset)
                if offset == log.log_start_offset()
                    && offset > self.start.log_start_offset
                    && found.is_empty() =>
            {
                self.history.emptied(offset)
            }
            // The rest of a compacted log is of no use, so the follower tries again.
            Some(offset) if self.history.seen_by_cleaner > 0 => return self.empty(log, offset).unwrap(),
            _ => {}
        }
        checks::check_consistency(log, &found, &self.history, &mut self.rng);
        checks::check_stored_epochs(log, &self.disk, "recovery");
        self.check_copy();
    }

    /// Checks that the copy contains everything below its end, regardless of the log.
    fn check_copy(&mut self) {
        let (Some(copy), Some(env)) = (self.copy.take(), self.env.clone()) else { return };
        let end = copy.end().min(self.history.durable_end(0));
        if end < self.history.raised {
            return;
        }
        let start = LogCheckpoint {
            recovery_point: end,
            log_start_offset: self.history.raised,
            ..LogCheckpoint::default()
        };
        let log = LogWriter::open(env, copy.path(), self.config.clone(), start, self.now).unwrap();
        let found = checks::read_all(&log, &mut self.rng);
        let is_complete = self.history.is_copied(&found, log.log_start_offset()..end);
        assert!(is_complete, "a copy up to {end} lacks batches");
    }

    /// Producers continue from the state that the log has of them.
    fn learn_sequences(&mut self, log: &LogWriter) {
        let known = log.producers().iter();
        self.producers =
            known.map(|(id, state)| (id, (state.epoch, next_sequence(state.last_sequence())))).collect();
        // A surviving batch that is the last of its producer is still detected as a duplicate.
        let producers = &self.producers;
        self.last.retain(|id, batch| {
            let behind = (batch.header.producer_epoch, next_sequence(batch.header.last_sequence()));
            producers.get(id) == Some(&behind)
        });
    }

    fn run_until_end(&mut self, mut log: LogWriter) -> End {
        let is_busy = self.rng.one_in(BUSY_ONE_IN);
        let steps = if is_busy { BUSY_STEPS } else { self.rng.below(self.workload.max_quiet_steps + 1) };
        let power_fails = self.inject_random_fault(if is_busy { 40 } else { 10 });
        for _ in 0..steps {
            self.now = self.now.plus(Duration::from_millis(100));
            let done = self.step(&mut log);
            self.history.raised = self.history.raised.max(log.log_start_offset());
            match done.inspect_err(|error| self.journal.add(error)) {
                Ok(()) => {}
                // After a failed write or sync only the medium determines the state.
                Err(_) if log.has_failed() => return End::PowerFailure,
                Err(_) if self.rng.one_in(4) => return End::PowerFailure,
                Err(_) => {}
            }
        }
        // The page cache still shows the data that a failed close has lost, so that a kill would not reveal the loss.
        if self.rng.below(4) < self.workload.closes_of_four && self.close(&mut log).is_err() {
            return End::PowerFailure;
        }
        if !power_fails && self.rng.one_in(2) { End::Kill } else { End::PowerFailure }
    }

    fn close(&mut self, log: &mut LogWriter) -> Result<(), LogError> {
        self.journal.note("close", log);
        log.close()?;
        checks::check_stored_epochs(log, &self.disk, "a clean shutdown");
        assert_eq!(stale_index_files(log), [""; 0], "after a clean shutdown");
        self.history.synced(log.log_end_offset());
        // The process may end before it has written its checkpoints and the marker of a clean shutdown.
        if !self.rng.one_in(8) {
            self.start.recovery_point = log.log_end_offset();
            self.start.log_start_offset = log.log_start_offset();
            self.start.clean = true;
        }
        Ok(())
    }

    /// Lets one of the next `calls` of a random kind fail, or none. Returns whether the power will fail.
    fn inject_random_fault(&mut self, calls: usize) -> bool {
        let nth = 1 + self.rng.below(calls) as u64;
        let fault =
            |op, errno| self.disk.inject(Fault { op, under: DIRS.into(), when: When::Nth(nth), errno });
        let kind = self.rng.below(10);
        match kind {
            0 => fault(Op::Write, Errno::IO),
            1 => fault(Op::Sync, Errno::IO),
            2 => fault(Op::SyncDir, Errno::IO),
            3 => fault(Op::Open, Errno::MFILE),
            4 => fault(Op::Rename, Errno::IO),
            5 => fault(Op::SetLen, Errno::IO),
            6 => self.disk.set_capacity(self.disk.used() + self.rng.below(100 * calls) as u64),
            7 => self.disk.power_off_after(self.rng.below(4 * calls) as u64),
            _ => {}
        }
        kind == 7
    }
}
