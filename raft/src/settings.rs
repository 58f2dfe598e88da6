//! Settings of a member.

use std::fmt;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

/// Runs blocking disk work.
#[derive(Clone, Debug, Default)]
pub enum DiskExecutor {
    /// On threads of its own, so that a slow disk delays no timer.
    #[default]
    Threads,
    /// At once, in the calling task: for deterministic tests.
    Inline,
    /// In the runtime of the caller, after a delay: for a deterministic simulation of slow disks.
    Paced(DiskPace),
}

/// The delay before each piece of disk work.
#[derive(Clone)]
pub struct DiskPace(Arc<dyn Fn() -> Delay + Send + Sync>);

type Delay = Pin<Box<dyn Future<Output = ()> + Send>>;

impl DiskPace {
    pub fn new(delay: impl Fn() -> Delay + Send + Sync + 'static) -> DiskPace {
        DiskPace(Arc::new(delay))
    }

    pub(crate) async fn delay(&self) {
        (self.0)().await
    }
}

impl fmt::Debug for DiskPace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DiskPace")
    }
}

impl DiskExecutor {
    /// Runs work that grows with the size of the state, so that no heartbeat waits for it. It does not wait for a disk.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        if matches!(self, DiskExecutor::Threads) { self.run(work).await } else { work() }
    }

    #[expect(clippy::disallowed_methods, reason = "simulations use another executor")]
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        match self {
            DiskExecutor::Inline => work(),
            DiskExecutor::Paced(pace) => {
                pace.delay().await;
                work()
            }
            DiskExecutor::Threads => {
                tokio::task::spawn_blocking(work).await.unwrap_or_else(|e| Err(io::Error::other(e)))
            }
        }
    }
}

/// The defaults are for production.
#[derive(Clone, Debug)]
pub struct QuorumSettings {
    /// The id of this member. It is created with `dir`, and never used for another directory.
    pub node_id: u64,
    /// The directory of the log and its snapshots; created if missing. Nothing else may write there.
    pub dir: PathBuf,
    /// The log comes from a backup: this member cannot be elected before it has compared logs with all other voters.
    pub is_restored: bool,
    pub executor: DiskExecutor,
    pub heartbeat: Duration,
    /// After `election_max` without a heartbeat, which is the length of a lease, a follower waits a random time between
    /// the two and starts an election. A response to a vote may take `election_min`, with its write to the disk.
    pub election_min: Duration,
    pub election_max: Duration,
    /// The time without a request of the leader after which a majority may replace it before its lease ends. It has to
    /// exceed short freezes of a machine.
    pub silence: Duration,
    /// A snapshot is taken after this many committed entries, ...
    pub snapshot_entries: u64,
    /// ... or after this many bytes of log.
    pub snapshot_bytes: u64,
    /// Entries that are kept behind a snapshot, for followers that lag: at most this many, ...
    pub keep_entries: u64,
    /// ... and at most this many bytes.
    pub keep_bytes: u64,
    /// Bytes of a log file before the next one is started. Old files are deleted as a whole.
    pub segment_bytes: u64,
}

impl QuorumSettings {
    pub fn new(node_id: u64, dir: impl Into<PathBuf>) -> QuorumSettings {
        QuorumSettings {
            node_id,
            dir: dir.into(),
            is_restored: false,
            executor: DiskExecutor::Threads,
            heartbeat: Duration::from_millis(250),
            election_min: Duration::from_millis(1000),
            election_max: Duration::from_millis(2000),
            silence: Duration::from_millis(350),
            snapshot_entries: 50_000,
            snapshot_bytes: 64 << 20,
            keep_entries: 100_000,
            keep_bytes: 64 << 20,
            segment_bytes: 16 << 20,
        }
    }

    /// The shortest time from the last heartbeat until a voter replaces the leader without the agreement of others.
    pub fn election_timeout(&self) -> Duration {
        self.election_max + self.election_min
    }
}

pub(crate) fn openraft_config(settings: &QuorumSettings) -> Config {
    let millis = |time: Duration| time.as_millis() as u64;
    Config {
        cluster_name: "drave".into(),
        heartbeat_interval: millis(settings.heartbeat),
        election_timeout_min: millis(settings.election_min),
        election_timeout_max: millis(settings.election_max),
        // `Timers` sends the heartbeats, and enables elections while they may be needed.
        enable_tick: false,
        enable_elect: false,
        enable_pre_vote: Some(true),
        // A leader that restarts may have lost entries that it had sent but not synced. In the same term it would write
        // others at their positions. In a new term it cannot.
        enable_leader_restore: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(settings.snapshot_entries),
        max_in_snapshot_log_to_keep: settings.keep_entries,
        install_snapshot_timeout: 60_000,
        // The disk of a member may be restored from a backup. Its log is then shorter than what it has acknowledged,
        // and the leader has to send the rest again. `Candidates` prevents the loss of committed entries if that member
        // votes before it has caught up. One case is not covered: there is no leader, and the members with the newest
        // entries do not respond within three seconds of its start. Then the others may elect a leader that lacks those
        // entries.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}
