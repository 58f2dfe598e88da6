//! The interface to the file system. Logs, checkpoints and the metadata log access the disk only through it.
//!
//! An implementation guarantees the following, and a fault-injecting one guarantees no more:
//! - A write is readable at once, and durable only after [`File::sync`] on that file returned `Ok`.
//! - A created, renamed or removed name is durable only after [`Disk::sync_dir`] on its directory returned `Ok`.
//! - After a failed `sync` the unsynced bytes of the file are in an unknown state, and `sync` must not be retried.

mod cached;
mod direct;
mod durable;
mod error;
#[cfg(feature = "testing")]
pub mod fault;
mod forward;
mod loaded;
mod lock;
mod optional;
mod preallocation;
mod read_buffer;
mod read_mode;
mod real;
mod reserve;
#[cfg(feature = "testing")]
pub mod sandbox;
mod space;
mod write_back;

pub(crate) use cached::evict;
pub use direct::MAX_READ_BYTES as MOST_LOADED;
pub(crate) use durable::create_files;
pub use durable::{create_dir_durably, parent, remove_durably, replace_file};
pub(crate) use error::is_unreadable;
pub use error::{DiskErrorKind, at_path, classify_error, is_damaged, os_code, out_of_descriptors};
pub use optional::is_unsupported;
pub use read_buffer::limit_huge_pages;
pub(crate) use read_mode::check_may_block;
pub use read_mode::{has_refused_read, may_wait, without_blocking};
pub use real::{FILE_MODE, RealDisk};
pub(crate) use reserve::RESERVE_FILE;
pub use reserve::{MAX_RESERVED_WRITE, Reserve, ReservingDisk};
pub use space::{MeasuredSpace, Space, Volume};
pub use write_back::{DiskShare, WRITE_BACK_CHUNK, WriteBack, WriteBackReport, WritePace, WritePriority};

use bytes::Bytes;
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use crate::time::Wall;

/// How [`Disk::open`] handles existing and missing files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// Read only. The file must exist.
    Read,
    /// Read and write. The file must exist.
    Write,
    /// Read and write. Creates the file if it is missing.
    Create,
    /// Read and write. The file must not exist.
    CreateNew,
}

/// The two calls of [`File::write_back`]. Between them, the device can work on several files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteBackStep {
    Begin,
    Finish,
}

/// A directory entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
    /// Size in bytes, 0 for a directory.
    pub len: u64,
}

/// A file system, or the part of it below some directories.
pub trait Disk: Send + Sync + Debug + 'static {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>>;
    /// The entries of `dir` in any order.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    /// Whether the directory exists. Implementations override this if it is cheaper than listing.
    fn has_dir(&self, dir: &Path) -> bool {
        self.list(dir).is_ok()
    }
    /// Creates `dir` and its missing parents. Succeeds if it exists.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// Removes the permissions of all but the owner and the group. False if the file stays open, because it is not
    /// this user's own. Does nothing on a disk without users.
    fn make_private(&self, _path: &Path) -> io::Result<bool> {
        Ok(true)
    }
    /// Atomically renames `from` to `to`, replacing an existing file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Creates the hard link `to`. Not every file system supports that.
    fn link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Removes a file, or a directory with its contents.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Calls `change`, then makes everything in the file system of `dir` durable. For many files at once, this takes
    /// less time than a sync for each.
    fn sync_all_after(&self, dir: &Path, change: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()>;
    /// The modification time of the file at `path`. Tools that copy or restore files may set it to any value.
    fn modified(&self, path: &Path) -> io::Result<Wall>;
    /// Identifies the file at `path`. Writes and renames keep the identity; a copy or a replacement has another one.
    fn identity(&self, path: &Path) -> io::Result<u128>;
    /// Locks the lock file at `path`, which is created if missing, until the result is dropped. Fails with `WouldBlock`
    /// if another process holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>>;
    /// The size of the file system of `dir`.
    fn volume(&self, dir: &Path) -> io::Result<Volume>;
    /// The bytes behind the end of the file that the file system has set aside for appends, and takes back when it runs
    /// out of space. `None` if it never does so.
    fn preallocated(&self, _path: &Path) -> io::Result<Option<u64>> {
        Ok(None)
    }
    /// Whether `dir` has space for records, now and later.
    fn space(&self, _dir: &Path) -> Arc<Space> {
        Arc::default()
    }
}

/// An open file. Positions are in bytes from the start of the file. There is no cursor.
pub trait File: Send + Sync + Debug {
    /// Reads up to `buf.len()` bytes; 0 at or past the end.
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize>;
    /// Writes all `parts` consecutively from `at`. After an error, any prefix may have been written.
    fn write_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()>;
    fn len(&self) -> io::Result<u64>;
    /// Truncates the file, or extends it with zeros, to `len` bytes.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Sets the modification time, until the next write.
    fn set_modified(&self, time: Wall) -> io::Result<()>;
    /// Makes all bytes written and the length durable (fdatasync).
    fn sync(&self) -> io::Result<()>;
    /// Maps the first `len` bytes. They must have been written, and the file must not be truncated below `len` while
    /// the mapping exists.
    fn map(&self, len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>>;
    /// The descriptor for sendfile. `None` if the file has none, or sendfile does not support the file.
    fn fd(&self) -> Option<BorrowedFd<'_>>;

    /// Sends written bytes to the device, which does not make them durable. An error counts as one of [`File::sync`],
    /// which may not report it again. Does nothing where the file system does not support it.
    fn write_back(&self, _bytes: Range<u64>, _step: WriteBackStep) -> io::Result<()> {
        Ok(())
    }

    /// Keeps the `len` bytes that were written at `at` from forming a backlog. Only a disk with [`WriteBack`] has one,
    /// and leaves any error to the next [`File::sync`].
    fn write_back_early(&self, _at: u64, _len: u64) {}

    /// Marks the file as unsupported by sendfile.
    fn set_unsendable(&self) {}

    /// Whether `len` bytes from `at` can probably be read without waiting for a device.
    fn is_cached(&self, _at: u64, _len: usize) -> bool {
        true
    }

    /// Reads `len` bytes from the device, at most [`MOST_LOADED`], past the page cache, so that hot data stays there.
    /// If this returns `None`, the bytes are in the page cache now, if possible. A later read reports any error.
    fn load(&self, _at: u64, _len: usize) -> Option<Bytes> {
        None
    }

    /// The whole content, if the process holds it.
    fn memory(&self) -> Option<&Bytes> {
        None
    }

    /// Whether the content occupies one of the few buffers for direct reads.
    fn holds_read_buffer(&self) -> bool {
        false
    }

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Fills `buf` from `at`. Fails with `UnexpectedEof` if the file is too short.
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        read_until_full(self, buf, at)
    }
}

/// Implements [`File::read_exact_at`] with [`File::read_at`].
pub fn read_until_full(file: &(impl File + ?Sized), buf: &mut [u8], at: u64) -> io::Result<()> {
    let mut done = 0;
    while done < buf.len() {
        match file.read_at(&mut buf[done..], at + done as u64)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            n => done += n,
        }
    }
    Ok(())
}

/// A range of an open file, which keeps the file open. The data of a fetch response.
#[derive(Clone, Debug)]
pub struct FileSlice {
    pub file: Arc<dyn File>,
    /// First byte of the range.
    pub at: u64,
    /// Length in bytes.
    pub len: usize,
}

impl FileSlice {
    /// Reads the whole slice into memory.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut buf = vec![0; self.len];
        self.file.read_exact_at(&mut buf, self.at)?;
        Ok(buf)
    }
}

/// Whether a line with a [`Disk::identity`] in hexadecimal names the file with this one. An update of the operating
/// system can make creation times known or unknown, so they count only if both are known.
pub fn is_same_file(stored: &str, identity: u128) -> bool {
    let Some(Ok(stored)) = stored.strip_suffix('\n').map(|hex| u128::from_str_radix(hex, 16)) else {
        return false;
    };
    let [(inode, created), (own_inode, own_created)] = [stored, identity].map(|it| (it >> 64, it as u64));
    stored == identity || inode != 0 && inode == own_inode && (created == 0 || own_created == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_creation_time_counts_only_if_it_is_known_twice() {
        let file = |inode: u128, created: u128| inode << 64 | created;
        for (stored, now, expected) in [
            (file(7, 5), file(7, 5), true),
            (file(7, 0), file(7, 5), true),
            (file(7, 5), file(7, 0), true),
            (file(7, 5), file(7, 6), false),
            (file(7, 0), file(8, 5), false),
        ] {
            assert_eq!(is_same_file(&format!("{stored:x}\n"), now), expected);
        }
    }
}
