//! Notices disks that do not respond, and lets other brokers lead meanwhile.
//!
//! Writes that do not end occupy the threads of all requests. These tasks therefore run on the metadata thread, and
//! call no function that could wait for a disk.

use super::metadata_runtime::MetadataRuntime;
use common::seam::Clock;
use metadata::Metadata;
use metadata::controller::FenceBroker;
use peer::DesiredState;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::disk::{Reserve, ReservingDisk};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

const INTERVAL: Duration = Duration::from_secs(1);
/// The log names a disk that has not responded for this time.
const MAX_UNRESPONSIVE: Duration = Duration::from_secs(10);
/// Other brokers lead after this time. A sync of much data can take longer than a leader waits for a follower.
const FENCED_AFTER: Duration = Duration::from_secs(20);

/// Measures for how long the disks have not responded, until the node has dropped `disk`.
pub fn watch(disk: &ReservingDisk, metadata: &MetadataRuntime, clock: Clock) {
    for reserve in disk.reserves() {
        metadata.spawn(time_calls(Arc::downgrade(reserve), clock));
    }
}

async fn time_calls(reserve: Weak<Reserve>, clock: Clock) {
    let mut last_response = Instant::now();
    let mut last_ended = None;
    loop {
        sleep_until(clock.next_tick(INTERVAL)).await;
        let Some(reserve) = reserve.upgrade() else { return };
        let ended = reserve.space().ended_before_others();
        if ended.is_none() || ended != last_ended {
            last_response = Instant::now();
            last_ended = ended;
        }
        let time = last_response.elapsed();
        if reserve.space().set_unresponsive(time) < MAX_UNRESPONSIVE && time >= MAX_UNRESPONSIVE {
            tracing::error!("{}: the disk has not responded for {time:.0?}", reserve.dir().display());
        }
    }
}

/// Fences a broker while one of its disks hangs.
pub struct HangingDiskFence {
    pub disk: Arc<ReservingDisk>,
    pub metadata: Metadata,
    /// The command that fences this broker. It is idempotent.
    pub fence: FenceBroker,
    pub desired: watch::Sender<DesiredState>,
    pub clock: Clock,
}

impl HangingDiskFence {
    pub async fn run(self) {
        while *self.desired.borrow() != DesiredState::Stopped {
            if !self.is_a_disk_hanging() {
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

    fn is_a_disk_hanging(&self) -> bool {
        self.disk.reserves().iter().any(|reserve| reserve.space().unresponsive() >= FENCED_AFTER)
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
