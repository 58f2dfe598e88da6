//! Waits for the locks of the log directories. A killed process holds them until the kernel has ended it.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use storage::dirs::LOCK;
use storage::disk::{Disk, Open};
use tokio::time::{Instant, sleep};

/// Longest wait for the other process to end.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Directories, and the configuration key that names them.
pub struct DirectoryLocks<'a> {
    pub dirs: &'a [PathBuf],
    /// For messages.
    pub kind: &'static str,
    pub key: &'static str,
}

impl DirectoryLocks<'_> {
    /// Waits until no other process has locked the directories. Does not lock them itself, and creates nothing.
    pub async fn wait(&self, disk: &dyn Disk) -> io::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        let mut is_reported = false;
        for dir in self.dirs {
            while is_locked(disk, dir) {
                if Instant::now() >= deadline {
                    return Err(self.in_use(dir));
                }
                if !is_reported {
                    tracing::info!(
                        "{}: another process is using this {}. Waiting up to {TIMEOUT:?} for it to exit",
                        dir.display(),
                        self.kind
                    );
                    is_reported = true;
                }
                sleep(RETRY_INTERVAL).await;
            }
        }
        Ok(())
    }

    fn in_use(&self, dir: &Path) -> io::Error {
        let dir = dir.display();
        let DirectoryLocks { kind, key, .. } = self;
        let text = format!(
            "{dir}: another process is using this {kind}. Stop that process, or set {key} to another directory"
        );
        io::Error::new(io::ErrorKind::ResourceBusy, text)
    }
}

/// Other errors appear when the directory is opened.
fn is_locked(disk: &dyn Disk, dir: &Path) -> bool {
    let lock = dir.join(LOCK);
    disk.open(&lock, Open::Read).is_ok()
        && disk.lock(&lock).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::disk::fault::FaultDisk;

    fn locks(dirs: &[PathBuf]) -> DirectoryLocks<'_> {
        DirectoryLocks { dirs, kind: "log directory", key: "log.dirs" }
    }

    #[tokio::test(start_paused = true)]
    async fn waits_for_another_process_to_end() {
        let disk = FaultDisk::new(1);
        let dirs = ["/a", "/b", "/new"].map(PathBuf::from);
        dirs[..2].iter().for_each(|dir| disk.create_dir(dir).unwrap());
        let held = dirs[..2].iter().map(|dir| disk.lock(&dir.join(LOCK)).unwrap()).collect::<Vec<_>>();
        let started = Instant::now();
        let release = async {
            sleep(TIMEOUT / 2).await;
            drop(held);
        };
        let (waited, ()) = tokio::join!(async { locks(&dirs).wait(&disk).await }, release);
        waited.unwrap();
        assert!(started.elapsed() < TIMEOUT);
        assert!(!disk.has_dir(&dirs[2]));
        drop(disk.lock(&dirs[0].join(LOCK)).expect("it is not locked"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_error_names_the_directory_and_its_key() {
        let disk = FaultDisk::new(1);
        let dirs = [PathBuf::from("/a")];
        disk.create_dir(&dirs[0]).unwrap();
        let _held = disk.lock(&dirs[0].join(LOCK)).unwrap();
        let error = locks(&dirs).wait(&disk).await.unwrap_err().to_string();
        for part in ["/a: another process", "Stop that process", "log.dirs"] {
            assert!(error.contains(part), "{error}");
        }
    }
}
