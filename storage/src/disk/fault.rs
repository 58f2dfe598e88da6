//! An in-memory disk that loses power, tears writes, fills up and fails on purpose, reproducibly for a seed.
//!
//! It gives only the guarantees of [`super`]. After [`FaultDisk::crash`] all synced data is present. Any part of the
//! unsynced data may be present, torn at blocks of 512 B to 4 KiB. Handles and locks from before the crash are invalid,
//! and the page cache is empty.

mod contents;
mod damage;
mod hang;
mod names;
mod rng;

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::sync::Mutex;
use crate::time::Wall;

use super::error::{after_sync, at_path};
use super::{DirEntry, Disk, File, MOST_LOADED, Open, Volume, WriteBackStep, check_may_block};
use contents::Contents;
use hang::Gate;
use names::{FileRef, Names};

pub use hang::Hang;
pub use rng::Rng;
pub use rustix::io::Errno;

/// A kind of call that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    Open,
    Read,
    Write,
    SetLen,
    Sync,
    List,
    CreateDir,
    Rename,
    Remove,
    SyncDir,
    Lock,
    Link,
    WriteBack,
}

/// Selects the matching calls that fail, counted from the injection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// Only the n-th call, counted from 1.
    Nth(u64),
    /// The n-th call and all later ones.
    From(u64),
    /// Each call with probability 1/n.
    OneIn(u32),
}

/// Makes calls of kind `op` at or below `under` fail with `errno`. A failing write first writes a prefix. A failing
/// sync or write-back loses data that was not yet on the medium, and later syncs of that file or directory succeed
/// without it.
#[derive(Clone, Debug)]
pub struct Fault {
    pub op: Op,
    pub under: PathBuf,
    pub when: When,
    pub errno: Errno,
}

/// The disk. Clones share it. Faults match the path by which a file was opened.
#[derive(Clone)]
pub struct FaultDisk {
    state: Arc<Mutex<State>>,
    gate: Arc<Gate>,
}

struct State {
    rng: Rng,
    names: Names,
    faults: Vec<(Fault, u64)>,
    locks: BTreeSet<PathBuf>,
    /// Bytes in files that have a name, and their limit.
    used: u64,
    capacity: u64,
    open: usize,
    max_open: usize,
    /// Number of modifying calls so far, and the number at which the power fails.
    changes: u64,
    power_fails_at: u64,
    /// Number of crashes so far. Identifies handles from before a crash.
    crashes: u64,
    /// The modification time of written files.
    time: Wall,
    caches_reads: bool,
    has_little_memory: bool,
}

impl fmt::Debug for FaultDisk {
    /// Omits the contents.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultDisk").finish_non_exhaustive()
    }
}

impl FaultDisk {
    /// Creates an empty disk without faults. `seed` determines the effects of crashes and random faults.
    pub fn new(seed: u64) -> FaultDisk {
        let state = State {
            rng: Rng::new(seed),
            names: Names::default(),
            faults: Vec::new(),
            locks: BTreeSet::new(),
            used: 0,
            capacity: u64::MAX,
            open: 0,
            max_open: usize::MAX,
            changes: 0,
            power_fails_at: u64::MAX,
            crashes: 0,
            time: Wall::default(),
            caches_reads: false,
            has_little_memory: false,
        };
        FaultDisk { state: Arc::new(Mutex::new(state)), gate: Arc::default() }
    }

    /// Simulates a power failure and a restart. Faults and limits stay, handles and locks become invalid, and unsynced
    /// data may be lost or torn.
    pub fn crash(&self) {
        let State { names, rng, locks, used, open, power_fails_at, crashes, .. } = &mut *self.state.lock();
        names.crash(rng);
        locks.clear();
        (*used, *open, *power_fails_at) = (names.bytes(), 0, u64::MAX);
        *crashes += 1;
    }

    /// Makes all calls fail after the next `changes` modifying calls, until [`FaultDisk::crash`].
    pub fn power_off_after(&self, changes: u64) {
        let mut state = self.state.lock();
        state.power_fails_at = state.changes.saturating_add(changes);
    }

    /// Number of modifying calls so far: all except opening existing files, reading and listing.
    pub fn changes(&self) -> u64 {
        self.state.lock().changes
    }

    pub fn inject(&self, fault: Fault) {
        self.state.lock().faults.push((fault, 0));
    }

    /// Removes all faults and limits.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.faults.clear();
        (state.capacity, state.max_open) = (u64::MAX, usize::MAX);
    }

    /// Limits the total size of all files to `bytes`. Calls that exceed it fail with ENOSPC. A write first writes the
    /// prefix that fits.
    pub fn set_capacity(&self, bytes: u64) {
        self.state.lock().capacity = bytes;
    }

    /// Makes every second sync evict its file from the page cache, and every fourth direct read fall back to the cache,
    /// as if no buffer were free.
    pub fn limit_page_cache(&self) {
        self.state.lock().has_little_memory = true;
    }

    /// Sets the modification time of files written from now on. It does not advance by itself.
    pub fn set_time(&self, time: Wall) {
        self.state.lock().time = time;
    }

    /// Total size of all files that have a name.
    pub fn used(&self) -> u64 {
        self.state.lock().used
    }

    /// Makes opening a file, and listing or syncing a directory, fail with EMFILE while `files` are open.
    pub fn set_max_open(&self, files: usize) {
        self.state.lock().max_open = files;
    }

    /// Runs a call on a path. Checks for faults before `body`, and adds the path to errors.
    fn call<T>(
        &self,
        op: Op,
        path: &Path,
        body: impl FnOnce(&mut State) -> Result<T, Errno>,
    ) -> io::Result<T> {
        self.gate.pass(path);
        let mut state = self.state.lock();
        state.check_faults(op, path).and_then(|()| body(&mut state)).map_err(|errno| at_path(path, errno))
    }
}

impl State {
    /// Counts the call and returns the error of a matching fault.
    fn check_faults(&mut self, op: Op, path: &Path) -> Result<(), Errno> {
        if self.changes >= self.power_fails_at {
            return Err(Errno::IO);
        }
        if matches!(op, Op::List | Op::SyncDir) && self.open >= self.max_open {
            return Err(Errno::MFILE);
        }
        if !matches!(op, Op::Open | Op::Read | Op::List) {
            self.changes += 1;
        }
        let State { faults, rng, .. } = self;
        let mut result = Ok(());
        for (fault, calls) in
            faults.iter_mut().filter(|(fault, _)| fault.op == op && path.starts_with(&fault.under))
        {
            if fault.matches_call(calls, rng) {
                result = Err(fault.errno);
            }
        }
        result
    }

    fn open(&mut self, path: &Path, how: Open) -> Result<FileRef, Errno> {
        if self.open >= self.max_open {
            return Err(Errno::MFILE);
        }
        match (how, self.names.file(path)) {
            (Open::CreateNew, Ok(_) | Err(Errno::ISDIR)) => Err(Errno::EXIST),
            (Open::CreateNew | Open::Create, Err(Errno::NOENT)) => {
                self.changes += 1;
                let file = self.names.create_file(path)?;
                file.lock().modified = self.time;
                Ok(file)
            }
            (_, found) => found,
        }
    }

    /// The possible length of the file, at most `len`.
    fn available_len(&self, contents: &Contents, len: u64) -> u64 {
        let free = if contents.links == 0 { u64::MAX } else { self.capacity.saturating_sub(self.used) };
        len.min((contents.live.len() as u64).saturating_add(free))
    }

    /// Changes a file's contents and updates the used space.
    fn change(&mut self, contents: &mut Contents, change: impl FnOnce(&mut Contents)) {
        let old = contents.live.len() as u64;
        change(contents);
        contents.modified = self.time;
        if contents.links > 0 {
            self.used = self.used - old + contents.live.len() as u64;
        }
    }

    fn unlinked(&mut self, files: impl IntoIterator<Item = FileRef>) {
        for file in files {
            let mut file = file.lock();
            file.links -= 1;
            if file.links == 0 {
                self.used -= file.live.len() as u64;
            }
        }
    }
}

impl Fault {
    fn matches_call(&self, calls: &mut u64, rng: &mut Rng) -> bool {
        *calls += 1;
        match self.when {
            When::Nth(n) => *calls == n,
            When::From(n) => *calls >= n,
            When::OneIn(n) => rng.one_in(n),
        }
    }
}

impl Disk for FaultDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let (contents, crashes) = self.call(Op::Open, path, |state| {
            let contents = state.open(path, how)?;
            state.open += 1;
            Ok((contents, state.crashes))
        })?;
        let writable = how != Open::Read;
        Ok(Arc::new(Handle { disk: self.clone(), contents, path: path.to_owned(), writable, crashes }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.call(Op::List, dir, |state| {
            let mut names = state.names.list(dir)?;
            // A deterministic order that no caller can rely on.
            names.sort_by_key(|(name, _)| crc32c::crc32c(name.as_bytes()));
            let entry = |(name, len): (String, Option<u64>)| DirEntry {
                name,
                is_dir: len.is_none(),
                len: len.unwrap_or(0),
            };
            Ok(names.into_iter().map(entry).collect())
        })
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.call(Op::CreateDir, dir, |state| state.names.create_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call(Op::Rename, from, |state| {
            let replaced = state.names.rename(from, to)?;
            state.unlinked(replaced);
            Ok(())
        })
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call(Op::Link, from, |state| state.names.link(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.call(Op::Remove, path, |state| {
            let files = state.names.remove(path)?;
            state.unlinked(files);
            Ok(())
        })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.gate.pass(dir);
        let mut state = self.state.lock();
        let is_on = state.changes < state.power_fails_at;
        let synced = state.check_faults(Op::SyncDir, dir).and_then(|()| state.names.sync_dir(dir));
        let State { names, rng, .. } = &mut *state;
        synced.map_err(|errno| {
            if is_on && errno != Errno::MFILE {
                names.fail_sync_dir(dir, rng);
            }
            after_sync(dir, errno)
        })
    }

    fn sync_all_after(&self, dir: &Path, change: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
        change()?;
        self.call(Op::SyncDir, dir, |state| {
            state.names.sync_all();
            Ok(())
        })
    }

    fn modified(&self, path: &Path) -> io::Result<Wall> {
        self.call(Op::Read, path, |state| Ok(state.names.file(path)?.lock().modified))
    }

    fn identity(&self, path: &Path) -> io::Result<u128> {
        self.call(Op::Read, path, |state| Ok(state.names.find(path)?.into()))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        let crashes = self.call(Op::Lock, path, |state| {
            state.open(path, Open::Create)?;
            if state.locks.insert(path.to_owned()) { Ok(state.crashes) } else { Err(Errno::WOULDBLOCK) }
        })?;
        Ok(Box::new(LockGuard { disk: self.clone(), path: path.to_owned(), crashes }))
    }

    fn volume(&self, _dir: &Path) -> io::Result<Volume> {
        let state = self.state.lock();
        Ok(Volume { total: state.capacity, free: state.capacity.saturating_sub(state.used) })
    }
}

/// A held lock.
struct LockGuard {
    disk: FaultDisk,
    path: PathBuf,
    crashes: u64,
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        let mut state = self.disk.state.lock();
        if state.crashes == self.crashes {
            state.locks.remove(&self.path);
        }
    }
}

/// An open file.
struct Handle {
    disk: FaultDisk,
    contents: FileRef,
    path: PathBuf,
    writable: bool,
    crashes: u64,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("path", &self.path).finish_non_exhaustive()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let mut state = self.disk.state.lock();
        if state.crashes == self.crashes {
            state.open -= 1;
        }
    }
}

impl Handle {
    /// Runs a call that handles an injected fault itself.
    fn call_with_fault<T>(
        &self,
        op: Op,
        body: impl FnOnce(&mut State, Result<(), Errno>) -> Result<T, Errno>,
    ) -> io::Result<T> {
        self.disk.gate.pass(&self.path);
        let mut state = self.disk.state.lock();
        let is_invalid = state.crashes != self.crashes || state.changes >= state.power_fails_at;
        let writes = matches!(op, Op::Write | Op::SetLen);
        let result = if is_invalid {
            Err(Errno::IO)
        } else if writes && !self.writable {
            Err(Errno::BADF)
        } else {
            let fault = state.check_faults(op, &self.path);
            body(&mut state, fault)
        };
        result.map_err(|errno| match op {
            Op::Sync | Op::WriteBack => after_sync(&self.path, errno),
            _ => at_path(&self.path, errno),
        })
    }

    fn call<T>(&self, op: Op, body: impl FnOnce(&mut State) -> Result<T, Errno>) -> io::Result<T> {
        self.call_with_fault(op, |state, fault| fault.and_then(|()| body(state)))
    }

    fn read_through_cache(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.call(Op::Read, |state| {
            let mut contents = self.contents.lock();
            let from = contents.live.len().min(at as usize);
            let len = buf.len().min(contents.live.len() - from);
            if contents.unreadable.overlaps(at, len) {
                return Err(Errno::IO);
            }
            contents.evicted.remove(at..at + len as u64);
            if state.caches_reads {
                contents.damaged.remove(at..at + len as u64);
            }
            buf[..len].copy_from_slice(&contents.live[from..from + len]);
            Ok(len)
        })
    }
}

impl File for Handle {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        if !self.is_cached(at, buf.len()) {
            check_may_block()?;
        }
        self.read_through_cache(buf, at)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        self.call_with_fault(Op::Write, |state, fault| {
            let mut contents = self.contents.lock();
            let wanted = if fault.is_ok() { len } else { state.rng.below(len + 1) };
            let fits = state.available_len(&contents, at + wanted as u64).saturating_sub(at) as usize;
            state.change(&mut contents, |contents| write_parts(contents, parts, at as usize, fits));
            fault.and(if fits < wanted { Err(Errno::NOSPC) } else { Ok(()) })
        })
    }

    fn len(&self) -> io::Result<u64> {
        self.call(Op::Read, |_| Ok(self.contents.lock().live.len() as u64))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.call(Op::SetLen, |state| {
            let mut contents = self.contents.lock();
            if state.available_len(&contents, len) < len {
                return Err(Errno::NOSPC);
            }
            state.change(&mut contents, |contents| contents.set_len(len as usize));
            Ok(())
        })
    }

    fn set_modified(&self, time: Wall) -> io::Result<()> {
        self.call(Op::Write, |_| {
            self.contents.lock().modified = time;
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.call_with_fault(Op::Sync, |state, fault| {
            let mut contents = self.contents.lock();
            match fault {
                Ok(()) => contents.sync(),
                Err(_) => contents.fail_sync(&mut state.rng),
            }
            if fault.is_ok() && state.has_little_memory && state.rng.one_in(2) {
                contents.evict();
            }
            fault
        })
    }

    /// A successful write-back changes nothing, because the bytes only reach the volatile cache of the device.
    fn write_back(&self, _bytes: Range<u64>, _step: WriteBackStep) -> io::Result<()> {
        self.call_with_fault(Op::WriteBack, |state, fault| {
            fault.inspect_err(|_| self.contents.lock().fail_sync(&mut state.rng))
        })
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>> {
        let mut bytes = vec![0; len];
        if self.read_through_cache(&mut bytes, 0)? < len {
            return Err(at_path(&self.path, io::ErrorKind::UnexpectedEof));
        }
        Ok(Box::new(bytes))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn is_cached(&self, at: u64, len: usize) -> bool {
        let contents = self.contents.lock();
        !contents.damaged.overlaps(at, len) && !contents.evicted.overlaps(at, len)
    }

    fn load(&self, at: u64, len: usize) -> Option<Bytes> {
        let read = |state: &mut State| {
            let mut contents = self.contents.lock();
            if state.has_little_memory && state.rng.one_in(4) {
                contents.evicted.remove(at..at + len as u64);
                return Ok(None);
            }
            Ok(contents.read_device(at as usize, len))
        };
        self.call(Op::Read, read).ok().flatten().filter(|_| len <= MOST_LOADED).map(Bytes::from)
    }
}

/// Writes the first `len` bytes of `parts`.
fn write_parts(contents: &mut Contents, parts: &[IoSlice<'_>], mut at: usize, mut len: usize) {
    for part in parts {
        let fits = &part[..part.len().min(len)];
        if !fits.is_empty() {
            contents.write(at, fits);
        }
        (at, len) = (at + fits.len(), len - fits.len());
    }
}
