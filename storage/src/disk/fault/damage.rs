//! Damage to the medium: bytes that change or become unreadable without any call of the program.

use std::ops::Range;
use std::path::Path;

use super::names::FileRef;
use super::{FaultDisk, State};

/// A set of positions in a file.
#[derive(Default)]
pub(super) struct Ranges(Vec<Range<u64>>);

impl Ranges {
    pub(super) fn overlaps(&self, at: u64, len: usize) -> bool {
        let end = at.saturating_add(len as u64);
        self.0.iter().any(|range| range.start.max(at) < range.end.min(end))
    }

    pub(super) fn remove(&mut self, removed: Range<u64>) {
        for range in std::mem::take(&mut self.0) {
            self.insert(range.start..range.end.min(removed.start));
            self.insert(range.start.max(removed.end)..range.end);
        }
    }

    pub(super) fn insert(&mut self, range: Range<u64>) {
        if !range.is_empty() {
            self.0.push(range);
        }
    }
}

impl FaultDisk {
    /// Changes the contents of a file, but not its modification time. The whole result is durable. The range from the
    /// first to the last changed byte is not in the page cache until it is overwritten.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn damage(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let file = self.state.lock().existing_file(path);
        let mut bytes = file.lock().live.clone();
        // No lock is held, so that `change` can use the disk.
        change(&mut bytes);
        let mut state = self.state.lock();
        let mut contents = file.lock();
        state.used = state.used - contents.live.len() as u64 + bytes.len() as u64;
        let changed = difference(&contents.live, &bytes);
        contents.damaged.insert(changed);
        contents.replace(bytes);
    }

    /// Makes reads bring damaged bytes into the page cache, including the reads of the test itself.
    pub fn cache_reads(&self) {
        self.state.lock().caches_reads = true;
    }

    /// Makes reads that touch `bytes` of a file fail with EIO, until these are overwritten or truncated. The range is
    /// not in the page cache. It outlasts renames, crashes and [`FaultDisk::heal`].
    ///
    /// # Panics
    /// If there is no such file.
    pub fn make_unreadable(&self, path: &Path, bytes: Range<u64>) {
        let file = self.state.lock().existing_file(path);
        let mut contents = file.lock();
        contents.damaged.insert(bytes.clone());
        contents.unreadable.insert(bytes);
    }
}

impl State {
    fn existing_file(&self, path: &Path) -> FileRef {
        self.names.file(path).unwrap_or_else(|errno| panic!("cannot damage {}: {errno}", path.display()))
    }
}

/// The range from the first to the last byte that differs, or that only one of the two has.
pub(super) fn difference(old: &[u8], new: &[u8]) -> Range<u64> {
    let mut changed = (0..old.len().max(new.len())).filter(|at| old.get(*at) != new.get(*at));
    let Some(first) = changed.next() else { return 0..0 };
    first as u64..changed.next_back().unwrap_or(first) as u64 + 1
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::sync::Arc;

    use super::*;
    use crate::disk::{Disk, File, Open};
    use crate::time::Wall;

    fn disk_with_file(path: &Path) -> (FaultDisk, Arc<dyn File>) {
        let disk = FaultDisk::new(0);
        let file = disk.open(path, Open::Create).unwrap();
        file.write_at(&[IoSlice::new(b"abcdef")], 0).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        (disk, file)
    }

    #[test]
    fn damage_is_durable_and_uncached_and_keeps_the_modification_time() {
        let path = Path::new("/file");
        let (disk, file) = disk_with_file(path);
        disk.set_time(Wall::from_unix_ms(5));
        disk.damage(path, |bytes| bytes[2] = b'X');
        assert!(file.is_cached(0, 2) && !file.is_cached(0, 3) && file.is_cached(3, 3));
        disk.damage(path, |bytes| bytes.truncate(4));
        assert_eq!((disk.used(), disk.modified(path).unwrap()), (4, Wall::default()));
        disk.crash();
        let mut bytes = [0; 6];
        disk.open(path, Open::Read).unwrap().read_at(&mut bytes, 0).unwrap();
        assert_eq!(&bytes, b"abXd\0\0");
    }

    #[test]
    fn unreadable_bytes_belong_to_the_file_until_they_are_overwritten() {
        let path = Path::new("/file");
        let (disk, file) = disk_with_file(path);
        disk.make_unreadable(path, 2..4);
        disk.rename(path, Path::new("/other")).unwrap();
        let is_readable = |at, len| file.read_at(&mut vec![0; len], at).is_ok();
        assert!(is_readable(0, 2) && is_readable(4, 9) && !is_readable(0, 3) && !file.is_cached(3, 1));
        file.write_at(&[IoSlice::new(b"c")], 2).unwrap();
        assert!(is_readable(0, 3) && !is_readable(0, 4));
        file.write_at(&[IoSlice::new(b"d")], 3).unwrap();
        assert!(is_readable(0, 6) && file.is_cached(0, 6));
    }
}
