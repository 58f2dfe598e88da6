//! Partition directories that the metadata does not know, and journal files that were set aside. They stay until an
//! operator deletes them.

use common::seam;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::Disk;
use tokio::sync::watch;
use tokio::time::sleep;

/// Between two looks whether the directories still exist.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Clones share the paths.
#[derive(Clone, Debug, Default)]
pub struct StrayDirectories(watch::Sender<BTreeSet<PathBuf>>);

impl StrayDirectories {
    pub(super) fn add(&self, path: PathBuf) {
        self.0.send_modify(|paths| _ = paths.insert(path));
    }

    pub fn all(&self) -> BTreeSet<PathBuf> {
        self.0.borrow().clone()
    }

    /// Forgets the directories that were deleted, so that no problem check waits for a disk. Never returns.
    pub async fn follow_deletions(self, disk: Arc<dyn Disk>) {
        while self.0.subscribe().wait_for(|paths| !paths.is_empty()).await.is_ok() {
            sleep(CHECK_INTERVAL).await;
            let (mut gone, disk) = (self.all(), disk.clone());
            let gone = seam::run_blocking(move || {
                gone.retain(|path| disk.identity(path).is_err());
                gone
            });
            let gone = gone.await;
            self.0.send_modify(|paths| paths.retain(|path| !gone.contains(path)));
        }
    }
}
