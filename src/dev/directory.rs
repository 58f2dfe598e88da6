//! The temporary directory of a cluster. Its owner holds a lock on it, so an unlocked one is a leftover.

use super::warn;
use common::types::Uuid;
use std::fs::{self, DirBuilder, DirEntry, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Followed by 32 hexadecimal digits.
const PREFIX: &str = "drave-dev-";

/// Dropping it removes the directory.
pub struct DevDirectory {
    pub path: PathBuf,
    _lock: File,
}

impl DevDirectory {
    pub fn create(parent: &Path) -> io::Result<DevDirectory> {
        let parent = std::path::absolute(parent)?;
        // The nodes would write to other directories, which nothing removes.
        if parent.to_str().is_none_or(|text| text.contains(',')) {
            return Err(io::Error::other("log.dirs cannot name a path that has a comma or is not UTF-8"));
        }
        loop {
            let path = parent.join(format!("{PREFIX}{}", Uuid::new_v4().simple()));
            DirBuilder::new().mode(0o700).create(&path)?;
            // Until it is locked, another process can take it for a leftover.
            match File::open(&path).and_then(|lock| lock.lock().map(|()| lock)) {
                Ok(lock) if path.exists() => return Ok(DevDirectory { path, _lock: lock }),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// Removes the directories of this user's clusters whose supervisor was killed.
    pub fn remove_leftovers(&self) {
        let entries = self.path.parent().and_then(|parent| fs::read_dir(parent).ok());
        for entry in entries.into_iter().flatten().flatten().filter(is_own) {
            if let Ok(lock) = File::open(entry.path())
                && lock.try_lock().is_ok()
            {
                remove(&entry.path());
            }
        }
    }
}

impl Drop for DevDirectory {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

/// Does not follow a symbolic link.
fn is_own(entry: &DirEntry) -> bool {
    let name = entry.file_name();
    let id = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
    id.is_some_and(|id| id.len() == 32 && id.bytes().all(|digit| digit.is_ascii_hexdigit()))
        && entry.metadata().is_ok_and(|it| it.is_dir() && it.uid() == rustix::process::geteuid().as_raw())
}

fn remove(path: &Path) {
    if let Err(error) = fs::remove_dir_all(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        warn(&format!("cannot remove {}: {error}", path.display()));
    }
}
