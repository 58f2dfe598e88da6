//! Runs the guard of the node's clock: stores its trusted time, and compares it with the other nodes.

use super::components::BrokerComponents;
use super::metadata_runtime::MetadataRuntime;
use common::seam::{self, Clock, ClockDoubt, ClockGuard};
use common::types::{Mono, Now};
use config::METADATA_DIR;
use metadata::Metadata;
use peer::QuorumAdmin;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use storage::checkpoint::ClockCheckpoint;
use storage::disk::Disk;
use tokio::time::sleep_until;

const TICK: Duration = Duration::from_secs(1);
/// Between two rounds while the system clock is trusted.
const INTERVAL: Duration = Duration::from_secs(60);
/// Between two rounds otherwise. A restart prolongs a doubt by at most this time.
const DOUBT_INTERVAL: Duration = Duration::from_secs(5);

pub struct ClockKeeper {
    guard: ClockGuard,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The outcome of the last round.
    is_in_doubt: bool,
    next_round: Mono,
    /// The last reading of [`Clock::suspended_ms`].
    suspended_ms: i64,
}

impl ClockKeeper {
    /// Must precede everything that writes a timestamp. The metadata directory must be locked.
    pub fn load(mut guard: ClockGuard, components: &BrokerComponents) -> ClockKeeper {
        let (disk, dir) =
            (components.env.disk.clone(), components.config.metadata_log_dir.join(METADATA_DIR));
        match ClockCheckpoint::read(&*disk, &dir) {
            Ok(Some(stored)) => guard.resume(stored, components.clock.system_now()),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot read the last trusted time; using the system clock and the other nodes");
            }
        }
        ClockKeeper {
            guard,
            disk,
            dir,
            is_in_doubt: false,
            next_round: Mono::MIN,
            suspended_ms: Clock::suspended_ms(),
        }
    }

    /// Must also precede the first use of the settings.
    pub fn follow(&self, metadata: &Metadata) {
        self.guard.hold_all(metadata.image().restored.holds_deletions);
    }

    /// Finds a trusted time if none was stored, and continues on the metadata thread.
    pub async fn start(mut self, metadata: &MetadataRuntime) {
        self.follow(&metadata.metadata());
        let quorum = metadata.handles().service.admin.clone();
        if self.guard.clock().reading().trusted.is_none() {
            self.round(&quorum).await;
        }
        metadata.spawn(self.run(quorum, metadata.metadata()));
    }

    /// Reads the system clock, and tells the guard of a suspend that explains its step.
    fn read(&mut self) -> Now {
        let before = std::mem::replace(&mut self.suspended_ms, Clock::suspended_ms());
        self.guard.add_suspend(self.suspended_ms - before);
        self.guard.clock().system_now()
    }

    async fn run(mut self, quorum: QuorumAdmin, metadata: Metadata) {
        let clock = self.guard.clock();
        loop {
            self.follow(&metadata);
            let now = self.read();
            self.guard.observe(now);
            if self.next_round <= clock.mono() || self.is_in_doubt != clock.doubt().is_some() {
                self.round(&quorum).await;
            }
            sleep_until(clock.next_tick(TICK)).await;
        }
    }

    async fn round(&mut self, quorum: &QuorumAdmin) {
        let clock = self.guard.clock();
        if let Some(others) = quorum.other_clocks().await {
            let now = self.read();
            self.guard.compare(&others, now);
        }
        self.note_doubt(clock.doubt());
        let Some(checkpoint) = self.guard.checkpoint(clock.system_now()) else { return };
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        if let Ok(Err(error)) = seam::blocking(move || checkpoint.write(&*disk, &dir)).await {
            tracing::warn!(%error, "cannot store the trusted time; a restart may delay expiry by an hour");
        }
        self.next_round = clock.mono().plus(if self.is_in_doubt { DOUBT_INTERVAL } else { INTERVAL });
    }

    fn note_doubt(&mut self, doubt: Option<ClockDoubt>) {
        if std::mem::replace(&mut self.is_in_doubt, doubt.is_some()) == doubt.is_some() {
            return;
        }
        let Some(ClockDoubt { ahead_ms, is_outvoted }) = doubt else {
            return tracing::info!("system clock is trusted again");
        };
        let event = match (is_outvoted, ahead_ms > 0) {
            (true, _) => "disagrees with the other nodes",
            (false, true) => "jumped ahead, or the node was stopped for a long time",
            (false, false) => "jumped back",
        };
        tracing::warn!(
            ahead_hours = ahead_ms / 3_600_000,
            "system clock {event}; deletions by time are held back. If the clock is wrong, correct it within an hour; see drave status"
        );
    }
}
