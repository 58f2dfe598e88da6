//! Applies committed entries to the state machine, and takes and installs its snapshots.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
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
use crate::types::{Entry, LogId, SnapshotMeta, StoredMembership, Types};

pub(crate) type RaftSnapshot = openraft::type_config::alias::SnapshotOf<Types, Data>;

/// The state machine and the last applied entry. They live in memory: a restart begins with the newest snapshot.
pub(crate) struct Applier {
    /// Never contended. The lock only makes the machine `Sync`.
    machine: Mutex<Box<dyn StateMachine>>,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshots: Arc<Snapshots>,
    executor: DiskExecutor,
    dropped: watch::Sender<DroppedSecrets>,
}

impl Applier {
    pub fn new(machine: Box<dyn StateMachine>, snapshots: Arc<Snapshots>, executor: DiskExecutor) -> Applier {
        let (membership, dropped) = Default::default();
        Applier { machine: Mutex::new(machine), applied: None, membership, snapshots, executor, dropped }
    }

    pub fn dropped_secrets(&self) -> watch::Receiver<DroppedSecrets> {
        self.dropped.subscribe()
    }

    fn note_dropped_secret(&mut self, index: u64) {
        if self.machine.get_mut().has_dropped_secret() {
            self.dropped.send_modify(|dropped| dropped.dropped_at = Some(index));
        }
    }

    fn apply_one(&mut self, entry: Entry) -> io::Result<Bytes> {
        let log_id = entry.log_id;
        let answer = match entry.payload {
            EntryPayload::Blank => Bytes::new(),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(log_id), membership);
                Bytes::new()
            }
            EntryPayload::Normal(command) => {
                let machine = self.machine.get_mut();
                let answer = catch_panic(|| machine.apply(at(log_id), &command.0))?;
                self.note_dropped_secret(log_id.index);
                answer
            }
        };
        self.applied = Some(log_id);
        Ok(answer)
    }

    fn builder(&mut self) -> Builder {
        Builder {
            meta: SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() },
            frozen: Mutex::new(Some(self.machine.get_mut().freeze())),
            snapshots: self.snapshots.clone(),
            executor: self.executor.clone(),
        }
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
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, proposer)) = entries.try_next().await? {
            let answer = self.apply_one(entry)?;
            if let Some(proposer) = proposer {
                proposer.send(answer);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        (force || self.applied.is_some()).then(|| self.builder())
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
        let bytes = bytes.await?;
        let position = meta.last_log_id.map(at).unwrap_or_default();
        let machine = self.machine.get_mut();
        let restored = catch_panic(|| machine.restore(position, &bytes))?;
        restored.map_err(|e| malformed(format!("the snapshot up to {position:?} cannot be read: {e}")))?;
        self.note_dropped_secret(position.index);
        if let Some(filter) = self.machine.get_mut().dropped_secrets() {
            self.dropped.send_modify(|dropped| dropped.restored = Some((position.index, filter)));
        }
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        Ok(())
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
