//! The file system of the operating system.

use std::fs::{self, OpenOptions};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use memmap2::MmapOptions;
use rustix::fs::{Advice, FsWord, fadvise, statfs, statvfs, syncfs};
use rustix::io::{Errno, pwrite, pwritev, retry_on_intr};

use super::cached::{self, pread_cached};
use super::direct;
use super::error::{after_sync, at_path};
use super::lock::lock;
use super::optional::{Optional, is_unsupported};
use super::read_mode::{may_wait, refuse};
use super::{DirEntry, Disk, File, Open, Volume, WriteBackStep};
use crate::time::Wall;

/// Maximum number of parts in one system call.
const IOV_MAX: usize = 1024;
/// Distance of the reads that wait for a readahead.
const READAHEAD_STEP: usize = 64 * 1024;
/// A file that was modified within this time is expected to receive further appends.
const APPEND_INTERVAL: Duration = Duration::from_secs(2);

const XFS_MAGIC: FsWord = 0x5846_5342;

/// Also writes the pages that a call without waiting has skipped.
const WRITE_AND_WAIT: libc::c_uint =
    libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;

/// The real disk. Every error names the path.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    path: PathBuf,
    calls: Calls,
}

/// The known support of optional system calls for one file.
#[derive(Debug, Default)]
struct Calls {
    pread_cached: Optional,
    pwritev: Optional,
    cache: cached::CacheProbe,
    direct: Optional,
    sendfile: Optional,
    sync_file_range: Optional,
}

/// The permissions of new files and directories, before the umask. Other users of the machine would bypass all ACLs.
pub const FILE_MODE: u32 = 0o660;
const DIR_MODE: u32 = 0o770;

impl Disk for RealDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let file = options(how).open(path).map_err(|e| at_path(path, e))?;
        Ok(Arc::new(RealFile { file, path: path.to_owned(), calls: Calls::default() }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for found in fs::read_dir(dir).map_err(|e| at_path(dir, e))? {
            let found = found.map_err(|e| at_path(dir, e))?;
            entries.extend(entry(&found)?);
        }
        Ok(entries)
    }

    fn has_dir(&self, dir: &Path) -> bool {
        fs::metadata(dir).is_ok_and(|meta| meta.is_dir())
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(DIR_MODE).create(dir).map_err(|e| match e.kind() {
            // It exists as a file.
            io::ErrorKind::AlreadyExists => at_path(dir, Errno::NOTDIR),
            _ => at_path(dir, e),
        })
    }

    fn make_private(&self, path: &Path) -> io::Result<bool> {
        use rustix::fs::Mode;
        let stat = rustix::fs::stat(path).map_err(|e| at_path(path, e))?;
        let mode = Mode::from_raw_mode(stat.st_mode);
        if !mode.intersects(Mode::RWXO) {
            return Ok(true);
        }
        // The sticky bit marks a directory that users share, such as `/tmp`.
        if stat.st_uid != rustix::process::geteuid().as_raw() || mode.contains(Mode::SVTX) {
            return Ok(false);
        }
        rustix::fs::chmod(path, mode - Mode::RWXO).map(|()| true).map_err(|e| at_path(path, e))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to).map_err(|e| at_path(from, e))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to).map_err(|e| at_path(from, e))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let is_dir = fs::symlink_metadata(path).map_err(|e| at_path(path, e))?.is_dir();
        let removed = if is_dir { fs::remove_dir_all(path) } else { fs::remove_file(path) };
        removed.map_err(|e| at_path(path, e))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir).and_then(|dir| sync_names(&dir)).map_err(|e| after_sync(dir, e))
    }

    /// The kernel reports errors that occur after the directory was opened.
    fn sync_all_after(&self, dir: &Path, change: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
        let opened = fs::File::open(dir).map_err(|e| at_path(dir, e))?;
        change()?;
        retry_on_intr(|| syncfs(&opened)).map_err(|e| after_sync(dir, e))
    }

    fn modified(&self, path: &Path) -> io::Result<Wall> {
        let modified = fs::metadata(path).and_then(|meta| meta.modified()).map_err(|e| at_path(path, e))?;
        Ok(Wall::from_unix_ms(modified.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64))
    }

    /// The inode number and, if the file system stores it, the creation time, because inode numbers are reused.
    #[expect(clippy::disallowed_methods, reason = "the nanoseconds identify a file")]
    fn identity(&self, path: &Path) -> io::Result<u128> {
        let meta = fs::metadata(path).map_err(|e| at_path(path, e))?;
        let created =
            meta.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
        Ok(u128::from(meta.ino()) << 64 | u128::from(created.as_nanos() as u64))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        let file = options(Open::Create).open(path).map_err(|e| at_path(path, e))?;
        lock(&file, path).map_err(|e| at_path(path, e))?;
        Ok(Box::new(file))
    }

    fn volume(&self, dir: &Path) -> io::Result<Volume> {
        let found = statvfs(dir).map_err(|e| at_path(dir, e))?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Volume { total: bytes(found.f_blocks), free: bytes(found.f_bavail) })
    }

    /// XFS sets aside up to the size of a growing file, for five minutes.
    fn preallocated(&self, path: &Path) -> io::Result<Option<u64>> {
        if statfs(path).map_err(|e| at_path(path, e))?.f_type != XFS_MAGIC {
            return Ok(None);
        }
        let meta = fs::metadata(path).map_err(|e| at_path(path, e))?;
        Ok(Some((meta.blocks() * 512).saturating_sub(meta.len().next_multiple_of(meta.blksize().max(1)))))
    }
}

/// Syncs a directory. Some file systems have no fsync for directories (VirtualBox's shared folders, older SMB clients).
/// There the whole file system is synced, which includes the names.
fn sync_names(dir: &fs::File) -> io::Result<()> {
    match retry_on_intr(|| rustix::fs::fsync(dir)) {
        Err(errno) if is_unsupported(errno) => Ok(syncfs(dir)?),
        synced => Ok(synced?),
    }
}

fn sync_file_range(file: &fs::File, bytes: &Range<u64>, flags: libc::c_uint) -> Result<(), Errno> {
    let (at, len) = (bytes.start as i64, (bytes.end - bytes.start) as i64);
    // SAFETY: the call accesses no memory of the process.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), at, len, flags) } {
        0 => Ok(()),
        _ => Err(Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO)),
    }
}

fn options(how: Open) -> OpenOptions {
    let mut options = fs::OpenOptions::new();
    options.read(true).mode(FILE_MODE);
    match how {
        Open::Read => &mut options,
        Open::Write => options.write(true),
        Open::Create => options.write(true).create(true),
        Open::CreateNew => options.write(true).create_new(true),
    };
    options
}

/// Returns `None` if the entry was removed after it was listed.
fn entry(found: &fs::DirEntry) -> io::Result<Option<DirEntry>> {
    let meta = match fs::metadata(found.path()) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other.map_err(|e| at_path(&found.path(), e))?,
    };
    let len = if meta.is_dir() { 0 } else { meta.len() };
    Ok(Some(DirEntry { name: found.file_name().to_string_lossy().into_owned(), is_dir: meta.is_dir(), len }))
}

impl File for RealFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.read(buf, at).map_err(|e| at_path(&self.path, e))
    }

    fn write_at(&self, parts: &[IoSlice<'_>], mut at: u64) -> io::Result<()> {
        for parts in parts.chunks(IOV_MAX) {
            at += self.write_parts(parts, at).map_err(|e| at_path(&self.path, e))?;
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata().map_err(|e| at_path(&self.path, e))?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        retry(|| self.file.set_len(len)).map_err(|e| at_path(&self.path, e))
    }

    /// Does nothing on file systems that do not allow it.
    fn set_modified(&self, time: Wall) -> io::Result<()> {
        let since_epoch = Duration::from_millis(u64::try_from(time.unix_ms()).unwrap_or_default());
        match self.file.set_modified(UNIX_EPOCH + since_epoch) {
            Err(error) if Errno::from_io_error(&error).is_some_and(is_unsupported) => Ok(()),
            set => set.map_err(|e| at_path(&self.path, e)),
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data().map_err(|e| after_sync(&self.path, e))
    }

    /// Only the first step can show that the call is unsupported: any error of the second may be that of a lost write.
    fn write_back(&self, bytes: Range<u64>, step: WriteBackStep) -> io::Result<()> {
        let call = |flags| retry_on_intr(|| sync_file_range(&self.file, &bytes, flags));
        let optional = &self.calls.sync_file_range;
        let result = match step {
            WriteBackStep::Begin => optional.call(|| call(libc::SYNC_FILE_RANGE_WRITE)),
            WriteBackStep::Finish => (!optional.is_unsupported()).then(|| call(WRITE_AND_WAIT)),
        };
        result.unwrap_or(Ok(())).map_err(|e| after_sync(&self.path, e))
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>> {
        if self.len()? < len as u64 {
            return Err(at_path(&self.path, io::ErrorKind::UnexpectedEof));
        }
        if len == 0 {
            return Ok(Box::new([]));
        }
        // SAFETY: the caller maps only written bytes (no holes), and does not truncate them while the mapping exists.
        let map = unsafe { MmapOptions::new().len(len).map(&self.file) };
        Ok(Box::new(map.map_err(|e| at_path(&self.path, e))?))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        (!self.calls.sendfile.is_unsupported()).then(|| self.file.as_fd())
    }

    fn set_unsendable(&self) {
        self.calls.sendfile.set_unsupported();
    }

    fn is_cached(&self, at: u64, len: usize) -> bool {
        self.calls.cache.is_cached(&self.file, at, len)
    }

    fn load(&self, at: u64, len: usize) -> Option<Bytes> {
        let past_the_cache = if self.receives_appends() && !self.is_cached(at, len) {
            direct::read_beside_appends(&self.file, at, len)
        } else {
            direct::read(&self.file, at, len, &self.calls.direct)
        };
        if past_the_cache.is_some() {
            return past_the_cache;
        }
        // Twice the length, so that the next part is read while this one is sent. Without the advice the reads below
        // still wait for this part.
        let _ = fadvise(&self.file, at, NonZeroU64::new(2 * len as u64), Advice::WillNeed);
        for done in (0..len).step_by(READAHEAD_STEP).chain(len.checked_sub(1)) {
            let _ = self.file.read_at(&mut [0], at + done as u64);
        }
        None
    }
}

impl RealFile {
    #[expect(clippy::disallowed_methods, reason = "the kernel sets the time of a real file")]
    fn receives_appends(&self) -> bool {
        let modified = self.file.metadata().and_then(|meta| meta.modified());
        modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < APPEND_INTERVAL))
    }

    fn read(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        let read = if may_wait() {
            None
        } else {
            self.calls.pread_cached.call(|| pread_cached(&self.file, buf, at))
        };
        match read {
            Some(Err(Errno::AGAIN)) => {
                refuse();
                Err(io::ErrorKind::WouldBlock.into())
            }
            Some(read) => Ok(read?),
            None => retry(|| self.file.read_at(buf, at)),
        }
    }

    /// Writes all `parts` and returns their length, nearly always in one call. The loop completes a short write.
    fn write_parts(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<u64> {
        let written = match parts {
            // The kernel copies no vector for a single part, as the records of a follower are.
            [part] => Some(retry_on_intr(|| pwrite(&self.file, part, at))),
            parts => self.calls.pwritev.call(|| retry_on_intr(|| pwritev(&self.file, parts, at))),
        };
        let mut skip = written.transpose()?.unwrap_or(0);
        let mut end = at;
        for part in parts {
            let done = skip.min(part.len());
            skip -= done;
            self.file.write_all_at(&part[done..], end + done as u64)?;
            end += part.len() as u64;
        }
        Ok(end - at)
    }
}

fn retry<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
            other => return other,
        }
    }
}
