//! Measures the free space of the log directories, and restores their reserves after they were full.

use common::seam::{self, Clock};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::disk::{Reserve, ReservingDisk};

const INTERVAL: Duration = Duration::from_secs(1);

/// Reserves space in all directories, and runs until the node has dropped `disk`. Clients leave `min_free_bytes` free,
/// or the default if it is negative.
pub fn watch(disk: &ReservingDisk, min_free_bytes: i64, clock: Clock) {
    let min_free = u64::try_from(min_free_bytes).ok();
    disk.refill();
    disk.measure(min_free);
    // A task for each: a disk that does not respond must not delay the others.
    for reserve in disk.reserves() {
        seam::spawn(follow(Arc::downgrade(reserve), min_free, clock));
    }
}

async fn follow(reserve: Weak<Reserve>, min_free: Option<u64>, clock: Clock) {
    loop {
        tokio::time::sleep_until(clock.next_tick(INTERVAL)).await;
        let Some(reserve) = reserve.upgrade() else { return };
        seam::run_blocking(move || reserve.update(min_free)).await;
    }
}
