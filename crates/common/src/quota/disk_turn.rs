//! The wait of a writer for a saturated disk.

use std::future::poll_fn;
use std::time::Duration;
use storage::disk::DiskShare;
use tokio::time::timeout;

/// A task must notice a disk that hangs, and a request to stop.
const MAX_TASK_WAIT: Duration = Duration::from_secs(5);

/// Waits until the task that owns `share` may continue.
pub async fn disk_turn(share: &DiskShare) {
    disk_turn_within(share, MAX_TASK_WAIT).await;
}

/// Waits until the owner of `share` may continue, but no longer than `limit`.
pub async fn disk_turn_within(share: &DiskShare, limit: Duration) {
    if share.is_waiting() {
        let _ = timeout(limit, poll_fn(|cx| share.poll_turn(cx))).await;
    }
}
