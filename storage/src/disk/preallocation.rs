//! The space that XFS holds behind the ends of a directory's files. It counts as free, or a volume with many growing
//! segments would be full at half its size.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use super::Disk;
use crate::sync::Mutex;

/// XFS preallocates nothing for a shorter file, and at least this much for a longer one.
pub(super) const PREALLOCATION_UNIT: u64 = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Preallocation {
    /// Whether the file system preallocates. Unknown until the first measurement.
    applies: OnceLock<bool>,
    /// The files that may have such space. Only these are measured, so idle partitions cost nothing.
    files: Mutex<BTreeSet<PathBuf>>,
    bytes: AtomicU64,
}

impl Preallocation {
    pub fn applies(&self) -> bool {
        self.applies.get() == Some(&true)
    }

    pub fn watch(&self, path: &Path) {
        let mut files = self.files.lock();
        if !files.contains(path) {
            files.insert(path.to_owned());
        }
    }

    /// As of the last measurement.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Blocks.
    pub fn measure(&self, disk: &dyn Disk, dir: &Path) {
        if self.applies.get().is_none()
            && let Ok(bytes) = disk.preallocated(dir)
        {
            self.applies.get_or_init(|| bytes.is_some());
        }
        let mut files = std::mem::take(&mut *self.files.lock());
        let mut total = 0;
        files.retain(|path| {
            let bytes = disk.preallocated(path).ok().flatten().unwrap_or(0);
            total += bytes;
            // A smaller surplus may be the file's own metadata, which stays.
            bytes >= PREALLOCATION_UNIT
        });
        self.files.lock().append(&mut files);
        self.bytes.store(total, Ordering::Relaxed);
    }
}
