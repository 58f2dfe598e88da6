//! File operations that leave either the old or the new state after a power failure.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Disk, File, Open};

/// Replaces the file at `path`:
///
/// ```text
///   write path.tmp ─▶ sync it ─▶ rename to path ─▶ sync the directory
/// ```
///
/// A `.tmp` file left by a crash is overwritten by the next call. Calls for the same path must not overlap.
pub fn replace_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let tmp = with_suffix(path, ".tmp");
    let written = write(disk, &tmp, bytes).and_then(|file| file.sync());
    let written = written.and_then(|()| disk.rename(&tmp, path));
    if written.is_err() {
        // Frees the space of a full disk. The first error is the one to report.
        let _ = disk.remove(&tmp);
    }
    written.and_then(|()| disk.sync_dir(parent(path)))
}

/// Creates many files below `root`, which is one file system, as [`replace_file`] would, but with two syncs for all of
/// them. After an error, none of them exists.
pub(crate) fn create_files(disk: &dyn Disk, root: &Path, files: &[(PathBuf, String)]) -> io::Result<()> {
    let tmp = |path: &Path| with_suffix(path, ".tmp");
    let mut write =
        || files.iter().try_for_each(|(path, text)| write(disk, &tmp(path), text.as_bytes()).map(drop));
    let mut rename = || files.iter().try_for_each(|(path, _)| disk.rename(&tmp(path), path));
    let created = disk.sync_all_after(root, &mut write).and_then(|()| disk.sync_all_after(root, &mut rename));
    if created.is_err() {
        for (path, _) in files {
            // The first error is the one to report.
            let _ = disk.remove(&tmp(path));
            let _ = disk.remove(path);
        }
    }
    created
}

/// Creates `dir` and its missing parents durably.
pub fn create_dir_durably(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let missing = dir.ancestors().take_while(|at| !at.as_os_str().is_empty() && !disk.has_dir(at)).count();
    disk.create_dir(dir)?;
    dir.ancestors().take(missing).try_for_each(|made| disk.sync_dir(parent(made)))
}

/// Removes a file or directory durably.
pub fn remove_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    disk.remove(path)?;
    disk.sync_dir(parent(path))
}

/// The directory that contains `path`.
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn write(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<Arc<dyn File>> {
    let file = disk.open(path, Open::Create)?;
    file.write_at(&[IoSlice::new(bytes)], 0)?;
    // Last: after a truncation to 0, ext4 writes the file to the disk when it is closed.
    file.set_len(bytes.len() as u64)?;
    Ok(file)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}
