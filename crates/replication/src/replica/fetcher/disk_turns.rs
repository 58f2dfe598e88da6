//! Leaves a partition out of the fetches while it waits for its turn at a saturated disk. The other partitions of the
//! fetcher, such as those of small producers, are not delayed.

use super::transfer::Transfer;
use super::{Fetcher, FollowedPartition};
use crate::replica::leader_connection::LeaderConnections;
use std::time::Duration;
use storage::disk::WritePriority;
use tokio::time::Instant;

/// A fetch cannot be interrupted cheaply, so it waits at the leader for no longer than this.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// A fraction of the time after which a silent follower leaves the ISR.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// A stream cannot leave out partitions. Starting one is pointless until none has waited for this time.
const STREAM_DELAY: Duration = Duration::from_secs(2);
/// After this time without a response of its disk, a follower must not hold up the producers any longer.
const MAX_DISK_SILENCE: Duration = Duration::from_secs(2);

impl FollowedPartition {
    pub(super) fn charge_disk(&self, bytes: usize) {
        if !self.has_committed && !self.replica.is_in_sync() {
            self.replica.charge(&self.disk_share, WritePriority::Background, bytes);
        } else if bytes > 0 {
            self.replica.charge(&self.disk_share, WritePriority::InSyncReplica, bytes);
        }
    }

    pub(super) fn waits_for_working_disk(&self) -> bool {
        self.disk_share.is_waiting() && self.replica.dir().space().unresponsive() < MAX_DISK_SILENCE
    }
}

impl<L: LeaderConnections> Fetcher<L> {
    pub(super) fn check_again_soon(&mut self) {
        self.throttled_until =
            self.throttled_until.into_iter().chain([Instant::now() + CHECK_INTERVAL]).min();
    }

    /// Some partitions are left out of the next fetch. The leader must judge them by their lag, not by their silence.
    pub(super) fn wait_for_disk(&mut self) {
        let now = Instant::now();
        self.check_again_soon();
        self.next_stream = Some(now + STREAM_DELAY);
        if self.disk_reported_at.is_none_or(|at| now - at >= REPORT_INTERVAL) {
            self.disk_reported_at = Some(now);
            (self.reporter)(self.context.progress(&self.session, &self.partitions, &Transfer::default()));
        }
    }
}
