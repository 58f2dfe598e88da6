//! Properties of the machine.

use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use storage::disk::{Disk, RealDisk, WRITE_BACK_CHUNK};
use storage::journal::JOURNAL_FILE_BYTES;

/// The kernel's id of the running boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// STATX_MNT_ID_UNIQUE
const UNIQUE_MOUNT_ID: StatxFlags = StatxFlags::from_bits_retain(0x4000);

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

/// Identifies the mount that contains `dir`. While it stays the same, its page cache has kept every write. Empty if the
/// kernel cannot tell: before Linux 6.8, it reuses the ids of mounts.
pub fn mount_id(dir: &Path) -> String {
    #[cfg(feature = "simulation")]
    if let Some(host) = super::simulation::host() {
        return host.boot_id();
    }
    let found = statx(CWD, dir, AtFlags::empty(), UNIQUE_MOUNT_ID);
    match (boot_id(), found) {
        (boot, Ok(found)) if !boot.is_empty() && found.stx_mask & UNIQUE_MOUNT_ID.bits() != 0 => {
            format!("{boot}/{}", found.stx_mnt_id)
        }
        _ => String::new(),
    }
}

/// The size of a journal's files. The kilobytes of a simulation fill them too.
pub fn journal_file_bytes() -> u64 {
    #[cfg(feature = "simulation")]
    if super::simulation::host().is_some() {
        return 256 << 10;
    }
    JOURNAL_FILE_BYTES
}

/// The file system that contains `dir`, or will once it is created. Unknown in a simulation.
pub fn device(dir: &Path) -> Option<u64> {
    let dir = std::path::absolute(dir).ok().filter(|_| super::can_block())?;
    dir.ancestors().find_map(|at| at.metadata().ok()).map(|found| found.dev())
}
