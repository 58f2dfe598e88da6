//! Applies committed entries to the state machine, and takes and installs its snapshots.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use parking_lot::Mutex;
use storage::disk::{DiskErrorKind, classify_error};
use tokio::sync::watch;

use crate::codec::malformed;
use crate::eraser::DroppedSecrets;
use crate::machine::{FrozenState, LogPosition, StateMachine};
use crate::settings::DiskExecutor;
use crate::snapshot::{Data, Snapshots, Stored};
use crate::types::{LogId, SnapshotMeta, StoredMembership, Types};

pub(crate) type RaftSnapshot = openraft::type_config::alias::SnapshotOf<Types, Data>;

/// The most entries that are handed to another thread at a time.
const ENTRIES_PER_TURN: usize = 64;

/// Passes openraft's calls to the [`AppliedState`], on another thread if they can take long.
pub(crate) struct Applier {
    /// Never contended, because openraft awaits each call.
    state: Arc<Mutex<AppliedState>>,
    snapshots: Arc<Snapshots>,
    executor: DiskExecutor,
}

/// The state machine and the last applied entry. They live in memory: a restart begins with the newest snapshot.
struct AppliedState {
    machine: Box<dyn StateMachine>,
    applied: Option<LogId>,
    membership: StoredMembership,
    dropped: watch::Sender<DroppedSecrets>,
}

impl Applier {
    pub fn new(machine: Box<dyn StateMachine>, snapshots: Arc<Snapshots>, executor: DiskExecutor) -> Applier {
        let (membership, dropped) = Default::default();
        let state = Arc::new(Mutex::new(AppliedState { machine, applied: None, membership, dropped }));
        Applier { state, snapshots, executor }
    }

    pub fn dropped_secrets(&self) -> watch::Receiver<DroppedSecrets> {
        self.state.lock().dropped.subscribe()
    }

    fn builder(&mut self) -> Builder {
        let state = self.state.lock();
        Builder {
            meta: SnapshotMeta { last_log_id: state.applied, last_membership: state.membership.clone() },
            frozen: Mutex::new(Some(state.machine.freeze())),
            snapshots: self.snapshots.clone(),
            executor: self.executor.clone(),
        }
    }
}

impl AppliedState {
    fn note_dropped_secret(&mut self, index: u64) {
        if self.machine.has_dropped_secret() {
            self.dropped.send_modify(|dropped| dropped.dropped_at = Some(index));
        }
    }

    fn apply(&mut self, (entry, proposer): EntryResponder<Types>) -> io::Result<()> {
        let log_id = entry.log_id;
        let answer = match entry.payload {
            EntryPayload::Blank => Bytes::new(),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(log_id), membership);
                Bytes::new()
            }
            EntryPayload::Normal(command) => {
                let answer = catch_panic(|| self.machine.apply(at(log_id), &command.0))?;
                self.note_dropped_secret(log_id.index);
                answer
            }
        };
        self.applied = Some(log_id);
        if let Some(proposer) = proposer {
            proposer.send(answer);
        }
        Ok(())
    }

    fn restore(&mut self, meta: SnapshotMeta, snapshot: &[u8]) -> io::Result<()> {
        let position = meta.last_log_id.map(at).unwrap_or_default();
        let restored = catch_panic(|| self.machine.restore(position, snapshot))?;
        restored.map_err(|e| malformed(format!("the snapshot up to {position:?} cannot be read: {e}")))?;
        self.note_dropped_secret(position.index);
        if let Some(filter) = self.machine.dropped_secrets() {
            self.dropped.send_modify(|dropped| dropped.restored = Some((position.index, filter)));
        }
        (self.applied, self.membership) = (meta.last_log_id, meta.last_membership);
        Ok(())
    }
}

/// openraft stops on an error, but does not notice a panic in the task that applies entries. After a panic the machine
/// is not used again.
fn catch_panic<T>(work: impl FnOnce() -> T) -> io::Result<T> {
    let caught = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
    caught.map_err(|_| io::Error::other("the state machine panicked"))
}

pub(crate) fn at(log_id: LogId) -> LogPosition {
    LogPosition { term: log_id.leader_id.term, index: log_id.index }
}

impl RaftStateMachine<Types> for Applier {
    type SnapshotData = Data;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.state.lock();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let mut turns = entries.ready_chunks(ENTRIES_PER_TURN);
        while let Some(turn) = turns.next().await {
            let state = self.state.clone();
            self.executor
                .compute(move || turn.into_iter().try_for_each(|entry| state.lock().apply(entry?)))
                .await?;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        (force || self.state.lock().applied.is_some()).then(|| self.builder())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.builder()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Data) -> io::Result<()> {
        let bytes = self.executor.run({
            let snapshots = self.snapshots.clone();
            let meta = meta.clone();
            move || store(&snapshots, meta, &data)
        });
        let (bytes, state, meta) = (bytes.await?, self.state.clone(), meta.clone());
        self.executor.compute(move || state.lock().restore(meta, &bytes)).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        Ok(self.snapshots.newest().map(to_raft))
    }
}

/// Reads a received snapshot and makes it durable.
fn store(snapshots: &Snapshots, meta: SnapshotMeta, data: &Data) -> io::Result<Bytes> {
    let bytes = data.read()?;
    snapshots.write(meta, |out| out.write_all(&bytes))?;
    Ok(bytes)
}

fn to_raft(stored: Stored) -> RaftSnapshot {
    Snapshot { meta: stored.meta, snapshot: stored.data }
}

/// Tells openraft that there is no new snapshot.
fn no_snapshot() -> RaftSnapshot {
    Snapshot { meta: SnapshotMeta::default(), snapshot: Data::Received(Bytes::new()) }
}

/// Writes a frozen view to disk while the machine continues.
pub(crate) struct Builder {
    meta: SnapshotMeta,
    frozen: Mutex<Option<FrozenState>>,
    snapshots: Arc<Snapshots>,
    executor: DiskExecutor,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Data;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let frozen =
            self.frozen.get_mut().take().ok_or_else(|| malformed("a snapshot builder works only once"))?;
        let snapshots = self.snapshots.clone();
        let meta = self.meta.clone();
        match self.executor.run(move || snapshots.write(meta, frozen)).await {
            Err(e) if matches!(classify_error(&e), DiskErrorKind::Process | DiskErrorKind::Full) => {
                tracing::warn!(error = %e, "failed to write a metadata snapshot; retrying later");
                Ok(self.snapshots.newest().map_or_else(no_snapshot, to_raft))
            }
            stored => stored.map(to_raft),
        }
    }
}
