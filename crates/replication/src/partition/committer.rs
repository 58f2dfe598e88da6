//! Makes the appends of one log directory durable. Nothing waits for a timer: each round takes all logs that have
//! queued up during the last one.
//!
//! ```text
//!   append ─► queue ─► small appends ──► one record of the journal ──┬─► durable end ─► high watermark, confirmations
//!                 └──► large ones, and logs that have rolled ──► in place, a few at a time ──┘
//! ```
//! A log has one commit under way, so its entries leave no gap. A file of the journal is reused or deleted only after
//! its logs are synced in place.

#[cfg(test)]
pub(crate) mod pace;
mod times;

pub use times::CommitReport;

use super::changes::WakeUps;
use super::parallel;
use super::replica::Replica;
use super::table::PartitionTable;
use common::metrics::LOG_FLUSHES;
use common::seam;
use common::types::{Offset, TopicPartition};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Weak};
use storage::dirs::DirHandle;
use storage::disk::FileSlice;
use storage::journal::{Journal, JournalRecord};
use storage::log::LogCommit;
use storage::sync::Mutex;
use times::CommitTimes;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// With more bytes waiting, the disk's bandwidth matters more than its latency, and the journal would write them twice.
const BUSY_BYTES: usize = 256 << 10;
/// Then an append of this size is worth the writes that a sync in place takes.
const IN_PLACE_BYTES: usize = 24 << 10;
/// Threads for commits in place. A file system writes its own journal once for all syncs that wait for it.
const MAX_SYNCING_THREADS: usize = 16;
/// Threads that sync the logs of a journal file that was left. They must end before the other file is full.
const RELEASING_THREADS: usize = 32;
/// The blocking threads that a committer can keep busy for good: also one for its rounds, and one for a left file.
pub const COMMITTER_THREADS: usize = MAX_SYNCING_THREADS + 2;

#[derive(Debug)]
pub struct Committer {
    dir: Arc<DirHandle>,
    table: Weak<PartitionTable>,
    /// Appends also come from threads without a runtime. `None` if the creator had none: then they commit themselves.
    runtime: Option<Handle>,
    queue: Mutex<Queue>,
    /// Held while the journal is written.
    journal: Mutex<JournalWriter>,
    has_journal: bool,
    #[cfg(test)]
    pacing: pace::Pacing,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<QueuedLog>,
    is_running: bool,
    in_place: VecDeque<QueuedLog>,
    syncing_threads: usize,
    times: CommitTimes,
}

#[derive(Debug)]
struct QueuedLog {
    replica: Weak<Replica>,
    since: Instant,
    /// Clients wait for this commit.
    is_awaited: bool,
}

/// A commit for the journal.
struct JournalCommit {
    queued: QueuedLog,
    replica: Arc<Replica>,
    commit: LogCommit,
}

#[derive(Debug)]
struct JournalWriter {
    journal: Journal,
    record: JournalRecord,
    /// The logs with entries in the current file, and in the one that was left.
    current: JournaledLogs,
    left: JournaledLogs,
    is_releasing: bool,
}

/// Each with the end of its last entry.
type JournaledLogs = BTreeMap<TopicPartition, (Weak<Replica>, Offset)>;

impl Committer {
    pub(super) fn new(dir: Arc<DirHandle>, table: &Arc<PartitionTable>, journal: Journal) -> Committer {
        Committer {
            dir,
            table: Arc::downgrade(table),
            runtime: Handle::try_current().ok(),
            queue: Mutex::default(),
            #[cfg(test)]
            pacing: Default::default(),
            has_journal: journal.max_record_bytes() > 0,
            journal: Mutex::new(JournalWriter {
                journal,
                record: JournalRecord::default(),
                current: JournaledLogs::new(),
                left: JournaledLogs::new(),
                is_releasing: false,
            }),
        }
    }

    pub fn dir(&self) -> &Arc<DirHandle> {
        &self.dir
    }

    pub fn report(&self) -> CommitReport {
        self.queue.lock().times.report(self.drained())
    }

    fn drained(&self) -> u64 {
        self.dir.space().write_back().drained()
    }

    /// Queues a log that has no commit under way. [`Committer::wake`] must follow, once the replica is unlocked.
    pub(super) fn enqueue(&self, replica: Weak<Replica>, is_awaited: bool) {
        let since = Instant::now();
        let mut queue = self.queue.lock();
        queue.times.queued(since, self.drained());
        queue.waiting.push(QueuedLog { replica, since, is_awaited });
    }

    pub(super) fn wake(self: &Arc<Self>) {
        let mut queue = self.queue.lock();
        if queue.is_running || queue.waiting.is_empty() {
            return;
        }
        queue.is_running = true;
        drop(queue);
        self.start(Committer::run);
    }

    fn start(self: &Arc<Self>, work: fn(&Arc<Committer>)) {
        #[cfg(test)]
        if self.pace(work) {
            return;
        }
        let Some(runtime) = &self.runtime else { return work(self) };
        let (_entered, committer) = (runtime.enter(), self.clone());
        seam::blocking(move || work(&committer));
    }

    fn run(self: &Arc<Self>) {
        let mut round = vec![];
        loop {
            let mut queue = self.queue.lock();
            std::mem::swap(&mut round, &mut queue.waiting);
            queue.is_running = !round.is_empty();
            drop(queue);
            if round.is_empty() {
                return;
            }
            self.commit(round.drain(..));
        }
    }

    fn commit(self: &Arc<Self>, round: impl Iterator<Item = QueuedLog>) {
        let mut commits = vec![];
        for queued in round {
            let replica = queued.replica.upgrade().filter(|_| self.uses_journal());
            match replica.and_then(|replica| Some((replica.begin_commit()?, replica))) {
                Some((commit, replica)) => commits.push(JournalCommit { queued, replica, commit }),
                None => self.commit_in_place(queued),
            }
        }
        let bytes = |commit: &JournalCommit| commit.commit.entry.bytes.len;
        let is_busy = commits.iter().map(bytes).sum::<usize>() > BUSY_BYTES;
        if is_busy {
            for large in commits.extract_if(.., |commit| bytes(commit) >= IN_PLACE_BYTES) {
                self.commit_in_place(large.queued);
            }
        }
        let mut commits = VecDeque::from(commits);
        while !commits.is_empty() {
            let (written, refused) = self.write_record(&mut commits);
            refused.into_iter().for_each(|commit| self.commit_in_place(commit.queued));
            self.note_ended(written.iter().map(|commit| &commit.queued));
            // Dropped last, so that a request finds all its partitions committed.
            let mut wake_ups = WakeUps::default();
            for JournalCommit { replica, commit, .. } in &written {
                wake_ups.merge(replica.end_commit(commit));
            }
            drop(wake_ups);
            // A backlog goes to the device at full speed, and commits wait behind it. A busy disk needs one: its
            // rounds measure the bandwidth and ration it.
            if !is_busy {
                for JournalCommit { commit, .. } in &written {
                    let FileSlice { file, at, len } = &commit.entry.bytes;
                    file.write_back_early(*at, *len as u64);
                }
            }
        }
    }

    fn uses_journal(&self) -> bool {
        self.has_journal && self.dir.has_boot_record() && self.dir.is_online()
    }

    /// Takes the first commits, at least one. Returns those that are durable, and those that the journal has refused.
    fn write_record(
        self: &Arc<Self>,
        commits: &mut VecDeque<JournalCommit>,
    ) -> (Vec<JournalCommit>, Vec<JournalCommit>) {
        let mut writer = self.journal.lock();
        let (mut added, mut refused) = writer.fill_record(commits);
        if added.is_empty() {
            return (added, refused);
        }
        let JournalWriter { journal, record, current, left, .. } = &mut *writer;
        let has_switched = journal.switch_for(record);
        if has_switched {
            *left = std::mem::take(current);
        }
        let begun = Instant::now();
        match self.dir.run(|_| journal.write(record)) {
            Ok(true) => LOG_FLUSHES.record(begun.elapsed()),
            Ok(false) => refused.append(&mut added),
            Err(error) => {
                self.dir.fail(&error);
                refused.append(&mut added);
            }
        }
        for JournalCommit { queued, replica, commit } in &added {
            current.insert(replica.id(), (queued.replica.clone(), commit.end_offset()));
        }
        drop(writer);
        if has_switched {
            self.start(Committer::release_beside_commits);
        }
        (added, refused)
    }

    fn commit_in_place(self: &Arc<Self>, queued: QueuedLog) {
        let mut queue = self.queue.lock();
        queue.in_place.push_back(queued);
        if queue.syncing_threads < MAX_SYNCING_THREADS {
            queue.syncing_threads += 1;
            drop(queue);
            self.start(Committer::sync_queued);
        }
    }

    fn sync_queued(self: &Arc<Self>) {
        loop {
            let mut queue = self.queue.lock();
            let Some(queued) = queue.in_place.pop_front() else {
                queue.syncing_threads -= 1;
                return;
            };
            drop(queue);
            let wake_ups =
                queued.replica.upgrade().map(|replica| replica.commit_in_place(self.uses_journal()));
            self.note_ended([&queued].into_iter());
            drop(wake_ups);
        }
    }

    fn note_ended<'a>(&self, ended: impl Iterator<Item = &'a QueuedLog>) {
        let now = Instant::now();
        let mut queue = self.queue.lock();
        for QueuedLog { since, is_awaited, .. } in ended {
            queue.times.ended(*since, now, *is_awaited, self.drained());
        }
    }

    /// Syncs the logs of the journal file that was left, if there is one. Log maintenance repeats it after a failure.
    /// Blocks.
    pub(super) fn release_left_file(&self) {
        self.release(|_| false);
    }

    /// Commits would wait behind many syncs at once, so the logs take turns while the current file fills slowly.
    fn release_beside_commits(self: &Arc<Self>) {
        self.release(|synced_part| self.journal.lock().journal.has_time_to_release(synced_part));
    }

    /// Syncs one log at a time while `has_time` holds for the part of them that is synced, and then all others at once.
    fn release(&self, has_time: impl Fn(f64) -> bool) {
        let mut writer = self.journal.lock();
        if writer.is_releasing || !writer.journal.has_left_file() {
            return;
        }
        writer.is_releasing = true;
        let logs = Vec::from_iter(std::mem::take(&mut writer.left));
        drop(writer);
        let sync = |(id, (replica, end)): &(_, (_, _))| self.sync_to(*id, replica, *end);
        let mut synced = vec![];
        while synced.len() < logs.len() && has_time(synced.len() as f64 / logs.len() as f64) {
            synced.push(sync(&logs[synced.len()]));
        }
        synced.extend(parallel::map(&logs[synced.len()..], RELEASING_THREADS, sync));
        let mut writer = self.journal.lock();
        writer.is_releasing = false;
        writer
            .left
            .extend(logs.into_iter().zip(synced).filter(|(_, is_synced)| !is_synced).map(|(log, _)| log));
        if writer.left.is_empty() {
            // The directory handles the error.
            let _ = self.dir.run(|_| writer.journal.release());
        }
    }

    /// Returns whether the log needs its entries no longer. A failed log is synced when it is opened again.
    fn sync_to(&self, id: TopicPartition, replica: &Weak<Replica>, end: Offset) -> bool {
        if replica.upgrade().is_some_and(|replica| replica.is_retired() || replica.sync_to(end).is_ok()) {
            return true;
        }
        let Some(table) = self.table.upgrade() else { return false };
        match table.slot(id) {
            Some(_) => table.get(id).is_ok_and(|present| present.sync().is_ok()),
            None => true,
        }
    }

    /// Blocks.
    pub(super) fn has_journal_files(&self) -> bool {
        self.journal.lock().journal.has_files()
    }

    /// Syncs the logs in the journal, and deletes its present files. Returns false if it must be repeated. Blocks.
    pub(super) fn expire_journal(&self) -> bool {
        let mut writer = self.journal.lock();
        let has_expired =
            !writer.journal.has_left_file() && self.dir.run(|_| writer.journal.expire()).is_ok();
        if has_expired {
            writer.left = std::mem::take(&mut writer.current);
            writer.record = JournalRecord::default();
        }
        drop(writer);
        self.release_left_file();
        has_expired
    }

    /// Deletes the journal for good. All logs must be closed. Blocks.
    pub(super) fn close(&self) -> io::Result<()> {
        let mut writer = self.journal.lock();
        self.dir.run(|_| writer.journal.close())
    }
}

impl JournalWriter {
    /// Returns the commits in the record, and those that can be in none.
    fn fill_record(
        &mut self,
        commits: &mut VecDeque<JournalCommit>,
    ) -> (Vec<JournalCommit>, Vec<JournalCommit>) {
        let (mut added, mut refused) = (Vec::with_capacity(commits.len()), vec![]);
        self.record.clear();
        while let Some(next) = commits.pop_front() {
            let fits = self.record.size_with(&next.commit.entry) <= self.journal.max_record_bytes();
            if !fits && !added.is_empty() {
                commits.push_front(next);
                break;
            }
            // The read fails if the log has been truncated meanwhile.
            if fits && self.record.add(&next.commit.entry).is_ok() {
                added.push(next);
            } else {
                refused.push(next);
            }
        }
        (added, refused)
    }
}
