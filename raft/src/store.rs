//! The log of the quorum: votes, entries, truncations, purges and the commit point, in the order of openraft's calls.
//!
//! ```text
//!  openraft --append--> WalState (readable at once)
//!               \-----> WalWriter --one frame, one fdatasync--> Wal files
//!                          \--then, in order--> callbacks
//! ```

mod check;
mod loss;
mod mark;
mod record;
mod recover;
mod secrets;
mod startup;
mod state;
#[cfg(test)]
mod tests;
mod wal;
mod writer;

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use storage::disk::{Disk, remove_durably, replace_file};
use tokio::sync::oneshot;

pub use self::loss::accept_loss;
use self::mark::Mark;
pub(crate) use self::record::WalRecord;
#[cfg(test)]
pub(crate) use self::record::{Head, WalFrame, frame};
use self::recover::ReplayedWal;
pub(crate) use self::secrets::create_private;
pub(crate) use self::startup::open;
pub use self::startup::{DIVERGED, LOST_ENTRIES, REPAIR_GUARD, check_files, log_owner};
use self::state::WalState;
use self::wal::Wal;
use self::writer::{WalJob, WalWriter};
use crate::codec::weight;
use crate::settings::QuorumSettings;
use crate::types::{Entry, LogId, Types, Vote};

/// Bytes of entries in one message to a peer. A single larger entry is sent alone.
const MAX_READ: u64 = 1 << 20;

/// Clones share the log.
#[derive(Clone, Debug)]
pub(crate) struct Store {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<WalState>,
    writer: WalWriter,
    /// Approximate bytes of the entries behind the newest snapshot.
    bytes_since_snapshot: AtomicU64,
    is_repairing: AtomicBool,
    /// The greatest entry that a leader has made this process drop.
    dropped: Mutex<Option<LogId>>,
}

impl Store {
    /// Blocks on the disk.
    fn start(
        disk: Arc<dyn Disk>,
        settings: &QuorumSettings,
        log: ReplayedWal,
        is_repairing: bool,
    ) -> io::Result<Store> {
        let (wal, state) = log.open(disk, settings)?;
        let bytes_since_snapshot = AtomicU64::new(state.weight);
        let writer = WalWriter::start(wal, &settings.executor)?;
        let is_repairing = AtomicBool::new(is_repairing);
        let (state, dropped) = (Mutex::new(state), Mutex::default());
        let shared = Shared { state, writer, bytes_since_snapshot, is_repairing, dropped };
        Ok(Store { shared: Arc::new(shared) })
    }

    /// The log was damaged at startup, and may still lack entries that this member has acknowledged.
    pub fn is_repairing(&self) -> bool {
        self.shared.is_repairing.load(Ordering::Relaxed)
    }

    /// Deletes the guard, once the appended entries are durable.
    pub(crate) async fn finish_repair(&self) -> io::Result<()> {
        let removed = self.with_wal(|wal| Ok(remove_durably(&*wal.disk, &wal.dir.join(REPAIR_GUARD))));
        if let Err(e) = removed.await?
            && e.kind() != io::ErrorKind::NotFound
        {
            return Err(e);
        }
        if self.shared.is_repairing.swap(false, Ordering::Relaxed) {
            tracing::info!("repaired the metadata log from the quorum");
        }
        Ok(())
    }

    /// Records whether a damaged log could be fetched from another voter.
    pub(crate) fn note_voters(&self, has_other_voters: bool) {
        self.shared.writer.submit(WalJob::Run(Box::new(move |wal: &mut Wal| {
            let mark = Mark { has_other_voters, ..wal.mark.newest.mark };
            wal.mark.write(mark)
        })));
    }

    /// Nothing was ever written.
    pub fn is_empty(&self) -> bool {
        let state = self.shared.state.lock();
        state.last().is_none() && state.vote.is_none()
    }

    pub fn last(&self) -> Option<LogId> {
        self.shared.state.lock().last()
    }

    pub(crate) fn dropped(&self) -> Option<LogId> {
        *self.shared.dropped.lock()
    }

    /// The term of the last durable vote.
    pub fn term(&self) -> u64 {
        self.shared.state.lock().vote.map_or(0, |vote| vote.leader_id.term)
    }

    /// Whether a leader of `term` with these `ids` and `entries` in its log lacks a committed entry of this member. A
    /// leader that does not know the commit point yet has all of them.
    pub(crate) fn is_contradicted_by(
        &self,
        term: u64,
        mut ids: impl Iterator<Item = LogId>,
        entries: &[Entry],
    ) -> bool {
        let state = self.shared.state.lock();
        state.vote.is_none_or(|vote| vote.leader_id.term <= term)
            && (ids.any(|id| state.excludes(id)) || entries.iter().any(|entry| state.excludes_entry(entry)))
    }

    /// Has the next start set this log aside.
    pub(crate) async fn mark_diverged(&self) -> io::Result<()> {
        self.with_wal(|wal| replace_file(&*wal.disk, &wal.dir.join(DIVERGED), b"")).await
    }

    /// Approximate bytes of the entries behind the newest snapshot.
    pub(crate) fn bytes_since_snapshot(&self) -> u64 {
        self.shared.bytes_since_snapshot.load(Ordering::Relaxed)
    }

    /// Called after a snapshot up to `index`.
    pub(crate) fn note_snapshot(&self, index: u64) {
        let state = self.shared.state.lock();
        let rest = state.entries.range(index + 1..).map(|(_, entry)| weight(entry)).sum();
        self.shared.bytes_since_snapshot.store(rest, Ordering::Relaxed);
    }

    /// The highest index to purge, so that at most `limit` bytes of entries remain.
    pub(crate) fn purge_point(&self, limit: u64) -> Option<u64> {
        self.shared.state.lock().purge_point(limit)
    }

    /// Writes what is pending. Nothing may be written afterwards.
    pub async fn close(&self) -> io::Result<()> {
        self.wait(WalJob::Close).await
    }

    /// Submits `work` at once, to run between two writes. Its error fails the log.
    fn with_wal<T, W>(&self, work: W) -> impl Future<Output = io::Result<T>> + use<T, W>
    where
        T: Send + 'static,
        W: FnOnce(&mut Wal) -> io::Result<T> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let job = move |wal: &mut Wal| work(wal).map(|result| drop(sender.send(result)));
        self.shared.writer.submit(WalJob::Run(Box::new(job)));
        async move { receiver.await.map_err(|_| io::Error::other("the log writer has stopped")) }
    }

    async fn write(&self, record: WalRecord) -> io::Result<()> {
        self.wait(|done| WalJob::Write(vec![record], done)).await
    }

    async fn wait(&self, job: impl FnOnce(writer::Done) -> WalJob) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.shared.writer.submit(job(Box::new(move |outcome| drop(sender.send(outcome)))));
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the log's writer thread has died")))
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        Ok(self.shared.state.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.state.lock().vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let first = bytes == 0;
            bytes += weight(entry);
            first || bytes <= MAX_READ
        };
        Ok(self
            .shared
            .state
            .lock()
            .entries
            .range(start..end)
            .map(|(_, entry)| entry)
            .take_while(fits)
            .cloned()
            .collect())
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Store;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let state = self.shared.state.lock();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last() })
    }

    async fn get_log_reader(&mut self) -> Store {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.write(WalRecord::Vote(*vote)).await?;
        self.shared.state.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(upto) = committed {
            self.shared.state.lock().committed = committed;
            self.shared.writer.submit(WalJob::Committed(upto));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.state.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let records: Vec<WalRecord> = entries.into_iter().map(WalRecord::Entry).collect();
        {
            let mut state = self.shared.state.lock();
            let before = state.weight;
            records.iter().for_each(|record| state.apply(record.clone()));
            self.shared
                .bytes_since_snapshot
                .fetch_add(state.weight.saturating_sub(before), Ordering::Relaxed);
        }
        self.shared.writer.submit(WalJob::Write(records, Box::new(|outcome| callback.io_completed(outcome))));
        Ok(())
    }

    /// Durable on return. A snapshot that replaces the truncated entries is in a file of its own. After a crash it must
    /// not meet entries that contradict it.
    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let dropped = self.last().filter(|last| Some(*last) > last_log_id).max(self.dropped());
        *self.shared.dropped.lock() = dropped;
        let record = WalRecord::Truncate(last_log_id);
        self.shared.state.lock().apply(record.clone());
        self.write(record).await
    }

    /// Needs no wait: the snapshot that replaces the entries is durable.
    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        let record = WalRecord::Purge(log_id);
        self.shared.state.lock().apply(record.clone());
        self.shared.writer.submit(WalJob::Write(vec![record], Box::new(drop)));
        Ok(())
    }
}
