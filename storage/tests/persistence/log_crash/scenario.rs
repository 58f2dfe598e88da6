//! Random operations and disk errors on one log, with power failures and kills in between.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use storage::batch::{BatchBuilder, EndTxn, Outcome, Prepared, ProducerFields, next_sequence};
use storage::compress::Compression;
use storage::disk::fault::{Errno, Fault, FaultDisk, Op, Rng, When};
use storage::disk::{Disk, create_dir_durably};
use storage::epochs::LeaderEpoch;
use storage::files::FileCache;
use storage::log::{Append, AppendError, LogCheckpoint, LogConfig, LogCopy, LogEnv, LogError, LogWriter};
use storage::producers::AppendOrigin;
use storage::time::{Mono, Now, Wall};

use super::checks;
use super::history::{Batch, History};

const DIR: &str = "/data/t-0";
/// The parent of all log directories.
const DIRS: &str = "/data";
const STEPS: usize = 50;

pub struct Scenario {
    rng: Rng,
    dir: PathBuf,
    /// The environment that the current log shares with its copies.
    env: Option<LogEnv>,
    copy: Option<LogCopy>,
    disk: FaultDisk,
    config: LogConfig,
    history: History,
    start: LogCheckpoint,
    now: Now,
    leader_epoch: LeaderEpoch,
    /// Epoch and next sequence of each producer, as known to the producer.
    producers: BTreeMap<i64, (i16, i32)>,
    last: BTreeMap<i64, Prepared>,
}

/// The event that ended a run.
enum End {
    PowerFailure,
    Kill,
}

impl Scenario {
    pub fn new(seed: u64) -> Scenario {
        let mut rng = Rng::new(seed);
        let disk = FaultDisk::new(seed ^ 0x5eed);
        create_dir_durably(&disk, Path::new("/data")).unwrap();
        let config = LogConfig {
            resume_interval_bytes: 300,
            segment_bytes: [400, 1500, 20_000][rng.below(3)],
            segment_ms: [500, 1 << 40][rng.below(2)],
            index_interval_bytes: [0, 200, 4096][rng.below(3)],
            segment_index_bytes: [24, 10 << 20][rng.below(2)],
            retention_ms: None,
            retention_bytes: Some(2000),
            file_delete_delay_ms: 1000,
            producer_id_expiration_ms: 1 << 50,
            compact: rng.below(3) == 0,
            ..LogConfig::default()
        };
        let now = Now { mono: Mono::from_ms(1), wall: Wall::from_unix_ms(1_700_000_000_000) };
        let history = History::default();
        let start = LogCheckpoint::default();
        let producers = BTreeMap::new();
        let last = BTreeMap::new();
        let dir = DIR.into();
        let env = None;
        let copy = None;
        Scenario {
            rng,
            dir,
            env,
            copy,
            disk,
            config,
            history,
            start,
            now,
            leader_epoch: LeaderEpoch(0),
            producers,
            last,
        }
    }

    /// Runs the log through several crashes. Returns the number of lost batches.
    pub fn run(mut self) -> usize {
        let mut lost = 0;
        for _ in 0..3 {
            let end = self.run_until_crash();
            let before = self.history.batches.len();
            self.disk.heal();
            if let End::PowerFailure = end {
                self.disk.crash();
            }
            self.check_after_restart(matches!(end, End::Kill));
            lost += before.saturating_sub(self.history.batches.len());
        }
        lost
    }

    fn open(&mut self) -> Result<LogWriter, LogError> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let files = Arc::new(FileCache::new(disk.clone(), 1 + self.rng.below(8)));
        let env = self.env.insert(LogEnv { disk, files }).clone();
        LogWriter::open(env, self.dir.clone(), self.config.clone(), self.start, self.now)
    }

    /// Reopens the log without faults and checks all of it.
    fn check_after_restart(&mut self, was_killed: bool) {
        let mut log = self.open().unwrap();
        self.start.clean = false;
        self.lower_recovery_point(&log);
        let found = checks::read_all(&log, &mut self.rng);
        let before = self.history.batches.len();
        self.history.check_survivors(&found, log.log_start_offset());
        assert!(!was_killed || self.history.batches.len() >= before, "a kill must not lose data");
        checks::check_consistency(&log, &self.history, &mut self.rng);
        assert_eq!(log.view().damaged_ranges(), [], "a crash was taken for damage");
        self.check_copy();
        self.check_next_offset(&mut log);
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
            clean: false,
            written_end: None,
        };
        let log = LogWriter::open(env, copy.path(), self.config.clone(), start, self.now).unwrap();
        let found = checks::read_all(&log, &mut self.rng);
        let all = &self.history.batches;
        let wanted = &all[self.history.count_below(log.log_start_offset())..self.history.count_below(end)];
        assert!(found.starts_with(wanted), "a copy up to {end} lacks batches");
    }

    /// Checks that a new batch is appended after all existing ones, so that no offset is used twice.
    fn check_next_offset(&mut self, log: &mut LogWriter) {
        let end = log.log_end_offset();
        // A segment that a follower began after a gap may have survived without its first batch.
        assert!(end >= self.history.end(0) && end <= self.history.highest, "the log ends at {end}");
        let mut batch = self.batch(ProducerFields::NONE, false);
        let Append::Done(done) =
            log.append(&mut batch, AppendOrigin::Client, self.leader_epoch, self.now).unwrap()
        else {
            panic!("no producer, no duplicate");
        };
        assert_eq!(done.base_offset, end);
        self.history.appended(Batch::new(batch.to_bytes()));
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

    fn run_until_crash(&mut self) -> End {
        let power_fails = self.inject_random_fault();
        let Ok(mut log) = self.open() else { return End::PowerFailure };
        self.learn_sequences(&log);
        for _ in 0..STEPS {
            self.now = self.now.plus(Duration::from_millis(100));
            let done = self.step(&mut log);
            self.history.raised = self.history.raised.max(log.log_start_offset());
            match done {
                Ok(()) => {}
                // After a failed write or sync only the medium determines the state.
                Err(_) if log.has_failed() => return End::PowerFailure,
                Err(_) if self.rng.one_in(4) => return End::PowerFailure,
                Err(_) => {}
            }
        }
        if self.rng.one_in(4) {
            match log.close() {
                Ok(()) => {
                    self.history.synced(log.log_end_offset());
                    self.start.clean = true;
                }
                // The page cache still shows the lost data, so that a kill would not reveal the loss.
                Err(_) => return End::PowerFailure,
            }
        }
        if !power_fails && self.rng.one_in(3) { End::Kill } else { End::PowerFailure }
    }

    /// Injects a random fault, or none. Returns whether the power will fail during the run.
    fn inject_random_fault(&mut self) -> bool {
        let nth = 1 + self.rng.below(40) as u64;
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
            6 => self.disk.set_capacity(self.disk.used() + self.rng.below(4000) as u64),
            7 => self.disk.power_off_after(self.rng.below(150) as u64),
            _ => {}
        }
        kind == 7
    }

    fn step(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        match self.rng.below(20) {
            0..5 => self.append_plain(log),
            5..9 => self.append_idempotent(log),
            9 => self.end_transaction(log),
            10 => self.append_as_follower(log),
            11 => {
                self.leader_epoch = self.leader_epoch.next();
                log.begin_epoch(self.leader_epoch);
                Ok(())
            }
            12 => self.repeat(log),
            13 => {
                self.start.recovery_point = log.synced_end_offset();
                Ok(())
            }
            14 if self.rng.one_in(2) => self.truncate(log),
            15 if self.rng.one_in(3) => self.delete_records(log),
            16 if self.rng.one_in(3) => Ok(log.retain(self.now, log.log_end_offset()).map(drop)?),
            17 => Ok(log.take_old_files(self.now).unlink().map_err(LogError::Io)?),
            18 => Ok(self.copy_or_move(log)?),
            _ => Ok(self.sync(log)?),
        }
    }

    /// Advances a copy in another directory, or continues the log in it.
    fn copy_or_move(&mut self, log: &mut LogWriter) -> Result<(), LogError> {
        let Some(env) = self.env.clone() else { return Ok(()) };
        let mut copy = match self.copy.take() {
            Some(copy) => copy,
            None => LogCopy::begin(env, format!("{DIRS}/{}", self.rng.next_u64()).into())?,
        };
        if self.rng.one_in(3) {
            let path = copy.path();
            log.switch_dir(copy, self.now)?;
            self.dir = path;
            self.history.synced(log.log_end_offset());
            return Ok(());
        }
        if copy.step(&log.reader(), self.rng.below(3000) as u64).is_ok() {
            self.copy = Some(copy);
        }
        Ok(())
    }

    /// Truncates the log like a follower that has diverged. The recovery point is lowered first, like in the broker's
    /// checkpoint.
    fn truncate(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        let offset = end - self.rng.below((end - start) as usize + 1).min(self.rng.below(60)) as i64;
        self.start.recovery_point = self.start.recovery_point.min(log.recovery_point_for_truncation(offset)?);
        self.producers.clear();
        self.last.clear();
        let cut = log.truncate_to(offset, self.now);
        self.lower_recovery_point(log);
        self.history.truncated(offset, cut.is_ok());
        // Until its next step the copy contains the truncated batches.
        self.copy = None;
        self.learn_sequences(log);
        Ok(cut.map(drop)?)
    }

    /// Lowers the recovery point to the synced end offset before the next append, like the broker.
    fn lower_recovery_point(&mut self, log: &LogWriter) {
        self.start.recovery_point = self.start.recovery_point.min(log.synced_end_offset());
    }

    /// Raises the log start offset. It is stored at once, or only after a power failure.
    fn delete_records(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        log.advance_log_start(start + self.rng.below((end - start) as usize + 1) as i64)?;
        if self.rng.one_in(2) {
            self.start.log_start_offset = log.log_start_offset();
        }
        Ok(())
    }

    fn append_plain(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let batch = self.batch(ProducerFields::NONE, false);
        self.append(log, batch).map(drop)
    }

    fn append_idempotent(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let id = 1 + self.rng.below(6) as i64;
        let (mut epoch, mut base_sequence) = self.producers.get(&id).copied().unwrap_or((0, 0));
        if self.rng.one_in(10) {
            (epoch, base_sequence) = (epoch + 1, 0);
        }
        // Half of the producers are transactional. An open transaction contains only transactional batches.
        let batch = self.batch(ProducerFields { id, epoch, base_sequence }, id % 2 == 0);
        if let Some(done) = self.append(log, batch.clone())? {
            self.producers.insert(id, (epoch, next_sequence(done.header.last_sequence())));
            self.last.insert(id, batch);
        }
        Ok(())
    }

    fn end_transaction(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let open = log.producers().iter().find(|(id, _)| log.producers().has_open_transaction(*id));
        let Some((id, epoch)) = open.map(|(id, state)| (id, state.epoch)) else { return Ok(()) };
        let outcome = [Outcome::Abort, Outcome::Commit][self.rng.below(2)];
        let marker = EndTxn { outcome, coordinator_epoch: LeaderEpoch(0) };
        let mut bytes = marker.batch(id, epoch, self.now.wall.unix_ms()).unwrap();
        bytes.assign(log.log_end_offset(), self.leader_epoch);
        let result = log.append_marker((id, epoch), marker, false, self.leader_epoch, self.now);
        self.record(vec![Batch::new(bytes.to_bytes())], result.map(drop))
    }

    /// Appends batches from a leader, with gaps between them.
    fn append_as_follower(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let mut offset = log.log_end_offset();
        let mut batches = Vec::new();
        for _ in 0..1 + self.rng.below(4) {
            let mut batch = self.batch(ProducerFields::NONE, false);
            batch.assign(offset + self.rng.below(3) as i64, self.leader_epoch);
            offset = batch.header.next_offset();
            batches.push(Batch::new(batch.to_bytes()));
        }
        let all: Vec<u8> = batches.iter().flat_map(|batch| batch.bytes.to_vec()).collect();
        let result = log.append_as_follower(&Bytes::from(all), self.now);
        // The append consists of several writes. The batches before the failed one are in the log.
        let done = batches.partition_point(|batch| batch.next_offset() <= log.log_end_offset());
        let rest = batches.split_off(done);
        batches.into_iter().for_each(|batch| self.history.appended(batch));
        if rest.is_empty() { result.map(drop) } else { self.record(rest, result.map(drop)) }
    }

    /// Repeats the last batch of a producer that missed the response.
    fn repeat(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let Some((_, batch)) = self.last.iter().nth(self.rng.below(self.last.len())) else { return Ok(()) };
        let end = log.log_end_offset();
        match log.append(&mut batch.clone(), AppendOrigin::Client, self.leader_epoch, self.now)? {
            Append::Duplicate(_) => assert_eq!(log.log_end_offset(), end),
            Append::Done(_) => panic!("appended twice: {:?}", batch.header),
        }
        Ok(())
    }

    fn append(&mut self, log: &mut LogWriter, mut batch: Prepared) -> Result<Option<Batch>, AppendError> {
        let result = log.append(&mut batch, AppendOrigin::Client, self.leader_epoch, self.now);
        let written = Batch::new(batch.to_bytes());
        self.record(vec![written.clone()], result.map(drop)).map(|()| Some(written))
    }

    /// Records the outcome of an append of `batches`.
    fn record(&mut self, batches: Vec<Batch>, result: Result<(), AppendError>) -> Result<(), AppendError> {
        match &result {
            Ok(()) => batches.into_iter().for_each(|batch| self.history.appended(batch)),
            Err(AppendError::Log(_)) => self.history.failed(batches),
            Err(refused) => panic!("{refused}"),
        }
        result
    }

    /// Syncs the log. Sometimes the power fails before the log is notified, and sometimes an append happens meanwhile.
    fn sync(&mut self, log: &mut LogWriter) -> Result<(), LogError> {
        let Some(unsynced) = log.unsynced()? else { return Ok(()) };
        let end = unsynced.up_to();
        if self.rng.one_in(4) {
            let _ = self.append_plain(log);
        }
        let synced = unsynced.sync()?;
        self.history.synced(end);
        if !self.rng.one_in(8) {
            log.synced(synced);
        }
        Ok(())
    }

    fn batch(&mut self, producer: ProducerFields, transactional: bool) -> Prepared {
        let mut builder = BatchBuilder::new(Compression::NONE).producer(producer);
        if transactional {
            builder = builder.transactional();
        }
        for _ in 0..1 + self.rng.below(3) {
            let timestamp = self.now.wall.unix_ms() - self.rng.below(300) as i64;
            let value = vec![self.rng.next_u64() as u8; self.rng.below(90)];
            builder.push(timestamp, Some(b"key"), Some(&value), &[]);
        }
        builder.finish().unwrap()
    }
}
