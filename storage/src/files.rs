//! A cache of open files. A broker has more files than descriptors, so files are opened on demand.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use crate::disk::{Disk, File, Open, out_of_descriptors};
use crate::segment::tail::TailBudget;
use crate::sync::Mutex;

/// Open files by path. The least recently used are closed first. A file that is still in use stays valid after its
/// eviction and closes with its last `Arc`. After a path is removed or renamed, [`FileCache::forget`]
/// or [`FileCache::forget_file`] must be called.
#[derive(Debug)]
pub struct FileCache {
    disk: Arc<dyn Disk>,
    state: Mutex<State>,
    pub(crate) tail_budget: TailBudget,
    /// The bytes that consumers have read past the page cache.
    pub(crate) bypassed_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// Maximum number of files.
    capacity: usize,
    /// Each [`HeldDescriptor`] is a clone.
    held: Arc<()>,
    /// The capacity includes the held descriptors.
    is_budgeted: bool,
    has_warned: bool,
    files: HashMap<Arc<Path>, Slot>,
    /// The same paths in an order in which the files of a directory are adjacent.
    sorted: BTreeSet<Arc<Path>>,
    /// Path by time of last use, the oldest first.
    uses: BTreeMap<u64, Arc<Path>>,
    clock: u64,
    /// Number of `forget` calls. A file that was opened before a call must not be cached after it.
    forgets: u64,
}

/// The right to keep one file open until it is synced, whatever the cache evicts.
#[derive(Debug)]
pub(crate) struct HeldDescriptor {
    _counted: Arc<()>,
}

#[derive(Debug)]
struct Slot {
    file: Arc<dyn File>,
    writable: bool,
    used: u64,
}

impl FileCache {
    /// A cache of at most `capacity` files (at least one) over `disk`.
    pub fn new(disk: Arc<dyn Disk>, capacity: usize) -> FileCache {
        FileCache {
            disk,
            state: Mutex::new(State { capacity: capacity.max(1), ..State::default() }),
            tail_budget: TailBudget::default(),
            bypassed_bytes: AtomicU64::new(0),
        }
    }

    /// Changes the capacity, and evicts the files beyond it. From now on, it also limits the files that await a sync.
    pub fn set_capacity(&self, capacity: usize) {
        let mut state = self.state.lock();
        (state.capacity, state.is_budgeted) = (capacity.max(1), true);
        state.close_surplus();
    }

    /// `None` if the caller has to sync and close its file at once.
    pub(crate) fn hold(&self) -> Option<HeldDescriptor> {
        let mut state = self.state.lock();
        if state.held() < state.capacity {
            return Some(HeldDescriptor { _counted: state.held.clone() });
        }
        if !std::mem::replace(&mut state.has_warned, true) {
            tracing::warn!(
                "too few file descriptors for all active partitions, so writes wait for an fsync; \
                 raise the open file limit"
            );
        }
        None
    }

    /// The number of files that stay open until they are synced.
    pub fn held_files(&self) -> usize {
        self.state.lock().held()
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Returns the cached file at `path`, or opens it as `how`. A file open for writing also serves readers. If the
    /// process is out of descriptors, closes idle files and retries.
    pub fn get(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let forgets = {
            let mut state = self.state.lock();
            if let Some(file) = state.find(path, how) {
                return Ok(file);
            }
            state.forgets
        };
        let file = self.with_free_descriptors(|| self.disk.open(path, how))?;
        let slot = Slot { file: file.clone(), writable: how != Open::Read, used: 0 };
        let mut state = self.state.lock();
        if state.forgets == forgets {
            state.put(path, slot);
        }
        Ok(file)
    }

    /// Removes `path` from the cache and, if it is a directory, all files below it.
    pub fn forget(&self, path: &Path) {
        let mut state = self.state.lock();
        state.forgets += 1;
        let following = state.sorted.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
        let below = Vec::from_iter(following.take_while(|at| at.starts_with(path)).cloned());
        let closed = Vec::from_iter(below.iter().map(|path| state.remove(path)));
        // Closing a deleted file frees its blocks, which can take long.
        drop(state);
        drop(closed);
    }

    /// Removes the file at `path` from the cache.
    pub(crate) fn forget_file(&self, path: &Path) {
        self.forget(path);
    }

    /// Number of files in the cache.
    pub fn open_files(&self) -> usize {
        self.state.lock().files.len()
    }

    /// Runs `call`, which opens a file. If the process is out of descriptors, closes idle files and retries.
    pub fn with_free_descriptors<T>(&self, call: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            match call() {
                Err(e) if out_of_descriptors(&e) && self.state.lock().close_idle() => continue,
                other => return other,
            }
        }
    }
}

impl State {
    fn held(&self) -> usize {
        if self.is_budgeted { Arc::strong_count(&self.held) - 1 } else { 0 }
    }

    fn find(&mut self, path: &Path, how: Open) -> Option<Arc<dyn File>> {
        let slot = self.files.get_mut(path)?;
        if how == Open::CreateNew || (how != Open::Read && !slot.writable) {
            return None;
        }
        self.clock += 1;
        let name = self.uses.remove(&slot.used)?;
        slot.used = self.clock;
        self.uses.insert(self.clock, name);
        Some(slot.file.clone())
    }

    fn put(&mut self, path: &Path, slot: Slot) {
        self.clock += 1;
        let used = self.clock;
        self.remove(path);
        let path = Arc::<Path>::from(path);
        self.uses.insert(used, path.clone());
        self.sorted.insert(path.clone());
        self.files.insert(path, Slot { used, ..slot });
        self.close_surplus();
    }

    fn remove(&mut self, path: &Path) -> Option<Slot> {
        let slot = self.files.remove(path)?;
        self.sorted.remove(path);
        self.uses.remove(&slot.used);
        Some(slot)
    }

    fn close_surplus(&mut self) {
        while self.files.len() > self.capacity.saturating_sub(self.held()).max(1)
            && let Some((_, path)) = self.uses.pop_first()
        {
            self.remove(&path);
        }
    }

    /// Closes some of the least recently used files that are not in use. Returns `false` if there are none.
    fn close_idle(&mut self) -> bool {
        const FILES_PER_CALL: usize = 16;
        let idle =
            |path: &&Arc<Path>| self.files.get(*path).is_some_and(|slot| Arc::strong_count(&slot.file) == 1);
        let idle: Vec<Arc<Path>> = self.uses.values().filter(idle).take(FILES_PER_CALL).cloned().collect();
        for path in &idle {
            self.remove(path);
        }
        !idle.is_empty()
    }
}
