//! Files of the command line that contain passwords or tokens.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use storage::disk::{Disk, RealDisk};

/// Replaces a file as a whole. Only the user may read it.
pub fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), |dir| RealDisk.create_dir(dir))?;
    let written = path.with_added_extension("new");
    // A file from an interrupted command may have other permissions.
    let _ = fs::remove_file(&written);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&written)?;
    file.write_all(content)?;
    file.sync_data()?;
    fs::rename(&written, path)
}
