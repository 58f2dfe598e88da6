//! The wait of a writer for a saturated disk.

use std::future::poll_fn;
use std::time::Duration;
use storage::disk::DiskShare;
use tokio::time::timeout;

/// A producer's five requests in flight must not reach its timeout of 30 s, and a task must notice a disk that hangs.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// Waits until the owner of `share` may continue.
pub async fn disk_turn(share: &DiskShare) {
    if share.is_waiting() {
        let _ = timeout(MAX_WAIT, poll_fn(|cx| share.poll_turn(cx))).await;
    }
}
