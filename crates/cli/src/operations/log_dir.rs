//! Access to the log directory of a stopped node.

use crate::terminal::error::CommandError;
use std::io;
use std::path::Path;
use std::sync::OnceLock;
use storage::dirs::LOCK;
use storage::disk::{Disk, RealDisk, at_path};

/// Describes the metadata changes that keep a node from starting, and gives them up if the flag is set. `None` if
/// there are none. The program provides it, so that this crate does not depend on Raft.
pub type MetadataLoss = fn(&dyn Disk, &Path, bool) -> io::Result<Option<String>>;

pub(crate) static METADATA_LOSS: OnceLock<MetadataLoss> = OnceLock::new();

/// Fails if a process uses the directory.
pub fn lock(dir: &Path) -> Result<Option<Box<dyn Send + Sync>>, CommandError> {
    let path = dir.join(LOCK);
    if !path.is_file() {
        return Ok(None);
    }
    match RealDisk.lock(&path) {
        Ok(lock) => Ok(Some(lock)),
        // No node can use it either.
        Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(CommandError::Refused(format!(
            "{} is in use by a running node: stop the node first",
            dir.display()
        ))),
        Err(error) => Err(at_path(&path, error).into()),
    }
}
