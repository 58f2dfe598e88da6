//! The operations of a run.

use bytes::Bytes;
use storage::batch::{BatchBuilder, EndTxn, Outcome, Prepared, ProducerFields, next_sequence};
use storage::compress::Compression;
use storage::disk::fault::Rng;
use storage::epochs::LeaderEpoch;
use storage::log::{
    Append, AppendError, CompactionError, CompactionLimits, LogCopy, LogError, LogWriter, OffsetMap,
};
use storage::producers::AppendOrigin;

use super::{DIRS, Scenario};
use crate::log_crash::checks;
use crate::log_crash::history::Batch;
use Step::*;

/// Enough for all keys of a log.
const OFFSET_MAP_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    AppendPlain,
    AppendIdempotent,
    EndTransaction,
    AppendAsFollower,
    WinElection,
    Repeat,
    Sync,
    WriteCheckpoints,
    Truncate,
    RestartBehindLeader,
    DeleteRecords,
    Retain,
    UnlinkOldFiles,
    CopyOrMove,
    Compact,
}

/// Steps with their weights.
type Mix = &'static [(Step, usize)];

const EVERYTHING: Mix = &[
    (AppendPlain, 6),
    (AppendIdempotent, 10),
    (EndTransaction, 4),
    (AppendAsFollower, 5),
    (WinElection, 4),
    (Repeat, 2),
    (Sync, 4),
    (WriteCheckpoints, 2),
    (Truncate, 2),
    (RestartBehindLeader, 1),
    (DeleteRecords, 1),
    (Retain, 1),
    (UnlinkOldFiles, 2),
    (CopyOrMove, 2),
    (Compact, 4),
];

// Some states need a long sequence of particular steps. These mixes reach them often.
const EMPTY_EPOCHS: Mix =
    &[(WinElection, 3), (AppendAsFollower, 3), (Truncate, 1), (Sync, 1), (DeleteRecords, 1)];
const COMPACTED_TRANSACTIONS: Mix =
    &[(AppendPlain, 5), (AppendIdempotent, 5), (EndTransaction, 2), (Compact, 2), (Truncate, 1)];
const COMPACTED_TAILS: Mix = &[(AppendPlain, 4), (WriteCheckpoints, 2), (Truncate, 2), (Compact, 2)];

/// The steps of a seed, and their parameters.
pub struct Workload {
    /// Repeated ones are more frequent.
    steps: Vec<Step>,
    keys: usize,
    /// The ids of the active ones.
    producers: Vec<i64>,
    pub max_quiet_steps: usize,
    /// So many of four runs end with a clean shutdown, after which no checkpoint lags.
    pub closes_of_four: usize,
}

impl Workload {
    pub fn draw(rng: &mut Rng) -> Workload {
        let mix = [EMPTY_EPOCHS, COMPACTED_TRANSACTIONS, COMPACTED_TAILS].get(rng.below(7)).copied();
        let mut steps = vec![AppendPlain];
        for (step, weight) in mix.unwrap_or(EVERYTHING) {
            // The other seeds lack some steps and favour others, so that none always hides the effects of another.
            let factor = if mix.is_some() { 2 } else { [0, 1, 1, 3][rng.below(4)] };
            steps.extend(std::iter::repeat_n(*step, weight * factor));
        }
        if mix.is_none() && rng.one_in(2) {
            steps.retain(|step| *step != Compact);
        }
        let (max_quiet_steps, closes_of_four) = match mix {
            Some(EMPTY_EPOCHS) => (2, 3),
            _ => (5, 2),
        };
        let (keys, producers) = ([1, 3, 30][rng.below(3)], (0..[1, 2, 6][rng.below(3)]).collect());
        Workload { steps, keys, producers, max_quiet_steps, closes_of_four }
    }

    pub fn compacts(&self) -> bool {
        self.steps.contains(&Compact)
    }
}

impl Scenario {
    pub(super) fn step(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let step = self.workload.steps[self.rng.below(self.workload.steps.len())];
        self.journal.note(step, log);
        match step {
            AppendPlain => self.append_plain(log),
            AppendIdempotent => self.append_idempotent(log),
            EndTransaction => self.end_transaction(log),
            AppendAsFollower => self.append_as_follower(log),
            WinElection => self.win_election(log),
            Repeat => self.repeat(log),
            Sync => self.sync(log),
            WriteCheckpoints => self.write_checkpoints(log),
            Truncate => self.truncate(log),
            RestartBehindLeader => self.restart_behind_leader(log),
            DeleteRecords => self.delete_records(log),
            Retain => Ok(log.retain(self.now, log.log_end_offset()).map(drop)?),
            UnlinkOldFiles => Ok(log.take_old_files(self.now).unlink().map_err(LogError::Io)?),
            CopyOrMove => self.copy_or_move(log),
            Compact => self.compact(log),
        }
    }

    /// The epoch stays empty unless an append follows.
    fn win_election(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        self.elections.resign();
        self.lead(log);
        Ok(())
    }

    fn lead(&mut self, log: &mut LogWriter) -> LeaderEpoch {
        self.elections.lead(log, &mut self.rng)
    }

    fn write_checkpoints(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        // Each has its own interval.
        if !self.rng.one_in(4) {
            self.start.recovery_point = log.synced_end_offset();
        }
        if !self.rng.one_in(4) {
            self.high_watermark = log.log_end_offset();
        }
        Ok(())
    }

    /// Advances a copy in another directory, or continues the log in it.
    fn copy_or_move(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let Some(env) = self.env.clone() else { return Ok(()) };
        let mut copy = match self.copy.take() {
            Some(copy) => copy,
            None => {
                LogCopy::begin(env, format!("{DIRS}/{}", self.rng.next_u64()).into()).map_err(LogError::Io)?
            }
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

    /// Truncates the log like a follower that has diverged.
    fn truncate(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        let most = [6, 60][self.rng.below(2)];
        let offset = end - self.rng.below((end - start) as usize + 1).min(self.rng.below(most)) as i64;
        if offset < self.history.seen_by_cleaner && self.rng.one_in(4) {
            // The removed records may have replaced older ones, so a follower copies the log again.
            return self.empty(log, start);
        }
        let offset = offset.max(self.history.seen_by_cleaner);
        self.prepare_truncation(log.recovery_point_for_truncation(offset)?);
        let cut = log.truncate_to(offset, self.now);
        if cut.is_ok() || log.has_failed() {
            self.history.truncated(offset, cut.is_ok());
        }
        self.finish_truncation(log, cut.map(drop), offset < end)
    }

    /// Drops all records, like a follower whose leader has deleted more than the follower has.
    fn restart_behind_leader(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let offset = log.log_end_offset() + 1 + self.rng.below(5) as i64;
        self.empty(log, offset)
    }

    pub(super) fn empty(&mut self, log: &mut LogWriter, offset: i64) -> Result<(), AppendError> {
        self.prepare_truncation(0);
        self.history.begin_emptying(offset);
        let emptied = log.truncate_fully_and_start_at(offset, self.now);
        match emptied {
            Ok(()) => self.history.emptied(offset),
            Err(_) => self.unfinished_emptying = log.has_failed().then_some(offset),
        }
        self.finish_truncation(log, emptied, true)
    }

    /// Lowers the checkpoints first, like the broker.
    fn prepare_truncation(&mut self, limit: i64) {
        self.lower_checkpoints_to(limit);
        self.elections.resign();
        self.last.clear();
        // Until its next step the copy contains the truncated batches.
        self.copy = None;
    }

    fn finish_truncation(
        &mut self,
        log: &LogWriter,
        result: Result<(), LogError>,
        has_changed: bool,
    ) -> Result<(), AppendError> {
        self.lower_checkpoints(log);
        self.learn_sequences(log);
        result?;
        if has_changed {
            checks::check_stored_epochs(log, &self.disk, "a truncation");
        }
        Ok(())
    }

    /// Compacts the synced records. The checkpoints stay behind. A transaction marker needs three rounds to go.
    fn compact(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        // The producer snapshot at the synced end may be of a later roll. If a power failure destroys it, only another
        // replica can restore the state of a producer whose batches are compacted away.
        let mut high_watermark = log.synced_end_offset() - 1;
        if !self.rng.one_in(3) {
            if let Some(unsynced) = log.unsynced()? {
                log.synced(unsynced.sync()?);
            }
            high_watermark = log.log_end_offset();
            self.history.synced(high_watermark);
        }
        self.copy = None;
        log.on_high_watermark(high_watermark);
        let last_stable = log.view().first_unstable_offset.unwrap_or(high_watermark).min(high_watermark);
        for _ in 0..[1, 3][self.rng.below(2)] {
            // As after the loss of the cleaner's checkpoint, a round then runs without new records.
            let first_dirty = if self.rng.one_in(4) { log.compacted_end() } else { 0 };
            let limits = CompactionLimits { first_dirty, last_stable, newest: None };
            if let Err(error) = self.compact_once(log, limits, high_watermark) {
                return Err(LogError::Io(std::io::Error::other(error)).into());
            }
        }
        Ok(())
    }

    fn compact_once(
        &mut self,
        log: &mut LogWriter,
        limits: CompactionLimits,
        high_watermark: i64,
    ) -> Result<(), CompactionError> {
        let Ok(Some(segments)) = log.reader().compactable(limits) else { return Ok(()) };
        self.history.seen_by_cleaner = self.history.seen_by_cleaner.max(high_watermark);
        let rules = log.compaction_rules(self.now.wall);
        let log = std::cell::RefCell::new(log);
        segments.compact_in_steps(
            &rules,
            &mut OffsetMap::new(OFFSET_MAP_BYTES, 3),
            &mut |_| true,
            &mut |step| {
                let raised = log.borrow_mut().raise_purged_end(step.purged_end());
                let installed = raised
                    .inspect_err(|_| step.discard())
                    .and_then(|()| step.install(&|work| work(&mut log.borrow_mut())));
                if installed.is_ok_and(|is_installed| is_installed) {
                    Ok(())
                } else {
                    Err(CompactionError::Outdated)
                }
            },
        )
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
        let id = self.workload.producers[self.rng.below(self.workload.producers.len())];
        // An open transaction contains only transactional batches.
        let is_transactional = log.producers().has_open_transaction(id) || self.rng.one_in(2);
        self.append_as_producer(log, id, is_transactional)
    }

    fn append_as_producer(
        &mut self,
        log: &mut LogWriter,
        id: i64,
        is_transactional: bool,
    ) -> Result<(), AppendError> {
        let (mut epoch, mut base_sequence) = self.producers.get(&id).copied().unwrap_or((0, 0));
        if self.rng.one_in(5) {
            (epoch, base_sequence) = (epoch + 1, 0);
        }
        let batch = self.batch(ProducerFields { id, epoch, base_sequence }, is_transactional);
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
        let leader_epoch = self.lead(log);
        bytes.assign(log.log_end_offset(), leader_epoch);
        let result = log.append_marker((id, epoch), marker, false, leader_epoch, self.now);
        self.record(vec![Batch::new(bytes.to_bytes())], result.map(drop))?;
        if self.rng.one_in(3) { Ok(()) } else { self.retire_producer(log, id) }
    }

    /// A last batch lets compaction remove the producer's transaction. No later marker ends it if recovery reopens it.
    fn retire_producer(&mut self, log: &mut LogWriter, id: i64) -> Result<(), AppendError> {
        let producers = &mut self.workload.producers;
        let step = producers.len() as i64;
        producers.iter_mut().filter(|active| **active == id).for_each(|active| *active += step);
        self.append_as_producer(log, id, false)
    }

    /// Appends batches from a leader, with gaps between them.
    fn append_as_follower(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
        let mut epoch = self.elections.follow(log, &self.history);
        let mut offset = log.log_end_offset();
        let mut batches = Vec::new();
        for _ in 0..1 + self.rng.below(4) {
            let mut batch = self.batch(ProducerFields::NONE, false);
            offset += self.rng.below(3) as i64;
            epoch = self.elections.epoch_of_next_batch(epoch, offset, &mut self.rng);
            batch.assign(offset, epoch);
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
        let (mut batch, end) = (batch.clone(), log.log_end_offset());
        let leader_epoch = self.lead(log);
        match log.append(&mut batch, AppendOrigin::Client, leader_epoch, self.now)? {
            Append::Duplicate(_) => assert_eq!(log.log_end_offset(), end),
            Append::Done(_) => panic!("appended twice: {:?}", batch.header),
        }
        Ok(())
    }

    fn append(&mut self, log: &mut LogWriter, mut batch: Prepared) -> Result<Option<Batch>, AppendError> {
        let leader_epoch = self.lead(log);
        let result = log.append(&mut batch, AppendOrigin::Client, leader_epoch, self.now);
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
    fn sync(&mut self, log: &mut LogWriter) -> Result<(), AppendError> {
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
            // A marker goes only after all records of its transaction, so these have the same key.
            let key = [if transactional { 0 } else { self.rng.below(self.workload.keys) as u8 }];
            builder.push(timestamp, Some(&key), Some(&value), &[]);
        }
        builder.finish().unwrap()
    }
}
