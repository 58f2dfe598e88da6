//! Properties of the machine.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use storage::disk::{Disk, RealDisk, WRITE_BACK_CHUNK};

/// The kernel's id of the running boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The file systems of this machine.
pub fn disk() -> Arc<dyn Disk> {
    #[cfg(feature = "simulation")]
    if let Some(host) = super::simulation::host() {
        return host.disk();
    }
    Arc::new(RealDisk)
}

/// The unit of write-back on this machine's disks, in bytes.
pub fn write_back_chunk() -> u64 {
    #[cfg(feature = "simulation")]
    if let Some(host) = super::simulation::host() {
        return host.write_back_chunk();
    }
    WRITE_BACK_CHUNK
}

/// The id of the running boot. Empty if the system has none.
pub fn boot_id() -> String {
    #[cfg(feature = "simulation")]
    if let Some(host) = super::simulation::host() {
        return host.boot_id();
    }
    std::fs::read_to_string(BOOT_ID).unwrap_or_default().trim().to_owned()
}

/// The file system that contains `dir`, or will once it is created. Unknown in a simulation.
pub fn device(dir: &Path) -> Option<u64> {
    let dir = std::path::absolute(dir).ok().filter(|_| super::can_block())?;
    dir.ancestors().find_map(|at| at.metadata().ok()).map(|found| found.dev())
}
