//! Notices disks that do not respond, and lets other brokers lead meanwhile. A log directory that
//! [`IsolatingDisk`] isolates goes offline alone. Any other disk fences the broker.
//!
//! Writes that do not end occupy the threads of all requests. These tasks therefore run on the metadata thread, and
//! call no function that could wait for a disk.

use super::metadata_runtime::MetadataRuntime;
use common::seam::{Clock, IsolatingDisk};
use metadata::Metadata;
use metadata::controller::FenceBroker;
use peer::DesiredState;
use replication::partition::table::PartitionTable;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::dirs::LogDirs;
use storage::disk::{Reserve, ReservingDisk};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

const INTERVAL: Duration = Duration::from_secs(1);
/// The log names a disk that has not responded for this time.
const MAX_UNRESPONSIVE: Duration = Duration::from_secs(10);
/// Other brokers lead after this time. A sync of much data can take longer than a leader waits for a follower.
const FENCED_AFTER: Duration = Duration::from_secs(20);
/// The same for an isolated log directory, which should be offline by then.
const ISOLATED_FENCED_AFTER: Duration = Duration::from_secs(40);

/// Measures for how long the disks have not responded, until the node has dropped `disk`.
pub fn watch(disk: &ReservingDisk, metadata: &MetadataRuntime, clock: Clock) {
    for reserve in disk.reserves() {
        metadata.spawn(time_calls(Arc::downgrade(reserve), clock));
    }
}

async fn time_calls(reserve: Weak<Reserve>, clock: Clock) {
    let (mut calls, mut rounds) = (Standstill::default(), Standstill::default());
    loop {
        sleep_until(clock.next_tick(INTERVAL)).await;
        let Some(reserve) = reserve.upgrade() else { return };
        let space = reserve.space();
        // Small writes to the page cache still succeed while the large writers wait for a round that does not end.
        let time = calls.at(space.ended_before_others()).max(rounds.at(space.write_back().awaited_round()));
        if space.set_unresponsive(time) < MAX_UNRESPONSIVE && time >= MAX_UNRESPONSIVE {
            tracing::error!("{}: the disk has not responded for {time:.0?}", reserve.dir().display());
        }
    }
}

/// The time for which pending work has made no progress.
#[derive(Default)]
struct Standstill(Option<(u64, Instant)>);

impl Standstill {
    /// `progress` is `None` without pending work.
    fn at(&mut self, progress: Option<u64>) -> Duration {
        if progress != self.0.map(|(last, _)| last) {
            self.0 = progress.map(|progress| (progress, Instant::now()));
        }
        self.0.map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }
}

/// Fences a broker while one of its disks hangs, unless it can serve without that disk.
pub struct HangingDiskFence {
    pub disk: Arc<ReservingDisk>,
    pub isolating: Arc<IsolatingDisk>,
    pub dirs: Arc<LogDirs>,
    pub table: Arc<PartitionTable>,
    /// The runtime of the request threads.
    pub requests: Handle,
    pub metadata: Metadata,
    /// The command that fences this broker. It is idempotent.
    pub fence: FenceBroker,
    pub desired: watch::Sender<DesiredState>,
    pub clock: Clock,
}

impl HangingDiskFence {
    pub async fn run(self) {
        let mut last_progress = Instant::now();
        while *self.desired.borrow() != DesiredState::Stopped {
            let has_abandoned = self.fail_abandoned_dirs();
            if !has_abandoned || self.makes_progress().await {
                last_progress = Instant::now();
            }
            if !self.is_a_disk_hanging() && last_progress.elapsed() < FENCED_AFTER {
                // The sender of the heartbeats unfences the broker.
                self.change(DesiredState::Fenced, DesiredState::Serving);
            } else if self.has_successors() {
                if self.change(DesiredState::Serving, DesiredState::Fenced) {
                    tracing::error!(
                        "other brokers take over leadership until the disk responds; stop this node to \
                         repair it"
                    );
                }
                // Without a controller, the next attempt follows.
                let _ = timeout(INTERVAL, self.metadata.submit(self.fence.clone())).await;
            }
            sleep_until(self.clock.next_tick(INTERVAL)).await;
        }
    }

    /// The caller that abandoned a directory may have ignored its error. Returns whether there is such a directory.
    fn fail_abandoned_dirs(&self) -> bool {
        let mut has_abandoned = false;
        for dir in self.dirs.all() {
            if let Some(error) = self.isolating.failure(dir.path()) {
                // Its disk calls fail at once.
                dir.fail(&error);
                has_abandoned = true;
            }
        }
        has_abandoned
    }

    /// Whether request threads run and partitions change their roles. Page faults and sendfile cannot be abandoned.
    async fn makes_progress(&self) -> bool {
        let (table, index) = (self.table.clone(), self.metadata.image().applied.index);
        let mut probe = self.requests.spawn(async move { table.roles_assigned(index).await });
        let has_ended = timeout(INTERVAL, &mut probe).await.is_ok();
        probe.abort();
        has_ended
    }

    fn is_a_disk_hanging(&self) -> bool {
        self.disk.reserves().iter().any(|reserve| {
            let is_isolated = self.isolating.is_isolated(reserve.dir());
            reserve.space().unresponsive() >= if is_isolated { ISOLATED_FENCED_AFTER } else { FENCED_AFTER }
        })
    }

    fn has_successors(&self) -> bool {
        self.metadata.image().brokers.iter().any(|other| other.id != self.fence.id && !other.fenced)
    }

    /// Returns whether the state was `from`. A broker that is stopping remains so.
    fn change(&self, from: DesiredState, to: DesiredState) -> bool {
        self.desired.send_if_modified(|desired| {
            let is_from = *desired == from;
            if is_from {
                *desired = to;
            }
            is_from
        })
    }
}
