//! The disk of a node of `drave dev`, which skips every sync, and leaves write-back to the kernel. Syncs take half the
//! time of a start, and protect only against a failure of the machine, which such a cluster does not survive. A killed
//! process loses nothing.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use storage::disk::{Disk, File, Open, WriteBackStep};
use storage::forward_calls;

#[derive(Debug)]
pub struct UnsyncedDisk(pub Arc<dyn Disk>);

#[derive(Debug)]
struct UnsyncedFile(Arc<dyn File>);

#[deny(clippy::missing_trait_methods)]
impl Disk for UnsyncedDisk {
    forward_calls!(|disk| disk.0 => list, has_dir, create_dir, make_private, rename, link, remove, modified, identity,
        lock, volume, preallocated, space);

    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(UnsyncedFile(self.0.open(path, how)?)))
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_all_after(&self, _: &Path, change: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
        change()
    }
}

#[deny(clippy::missing_trait_methods)]
impl File for UnsyncedFile {
    forward_calls!(|file| file.0 => read_at, read_exact_at, write_at, len, is_empty, set_len, set_modified, map,
        write_back_early, fd, set_unsendable, is_cached, load, memory, holds_read_buffer);

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn write_back(&self, _: Range<u64>, _: WriteBackStep) -> io::Result<()> {
        Ok(())
    }
}
