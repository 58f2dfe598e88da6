//! The indexes of a segment in Kafka's format: offset to position, timestamp to offset, and aborted transactions.
//!
//! Positions and offsets grow from entry to entry. A lookup is a binary search for the last entry that does not exceed
//! its target, and the log file is scanned from there. The active segment keeps the newest entries in memory
//! ([`Index`]), and moves earlier ones to the file in blocks. The index of a sealed segment is searched in its file
//! ([`find`]). Every index can be rebuilt from the log, so an implausible one is not repaired but reported as
//! [`IndexError::Corrupt`].

mod blocks;
mod entry;
mod txn;

use blocks::StoredBlocks;
pub(crate) use blocks::{BLOCK_ENTRIES, IndexExcerpt};
pub use entry::{AbortedTxn, IndexEntry, OffsetEntry, TimeEntry};
pub use txn::{Aborted, collect_aborted};

use std::io::{self, IoSlice};

use thiserror::Error;

use crate::disk::File;
use crate::sync::RwLock;

/// The index cannot be used.
#[derive(Debug, Error)]
pub enum IndexError {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The log can rebuild the index.
    #[error("index is corrupt: {0}")]
    Corrupt(&'static str),
}

/// The number of entries in memory at which the active segment moves a block of them to the file.
const MAX_IN_MEMORY: usize = 128;

/// An index in memory. The log's writer changes it while readers look up entries. After [`Index::evict`], the public
/// lookups see only the newest entries, and the index cannot be truncated.
#[derive(Debug)]
pub struct Index<E> {
    base: i64,
    /// Maximum number of entries. A full index requires a new segment.
    capacity: usize,
    state: RwLock<IndexState<E>>,
}

#[derive(Debug)]
struct IndexState<E> {
    evicted: StoredBlocks<E>,
    /// The entries after the evicted ones. The last entry is never evicted.
    entries: Vec<E>,
    /// Number of leading `entries` that the file contains.
    written: usize,
}

impl<E: IndexEntry> IndexState<E> {
    fn len(&self) -> usize {
        self.evicted.entries() + self.entries.len()
    }
}

impl<E: IndexEntry> Index<E> {
    /// Creates an empty index. `max_bytes` is `segment.index.bytes`.
    pub fn new(base_offset: i64, max_bytes: usize) -> Self {
        let state = IndexState { evicted: StoredBlocks::default(), entries: Vec::new(), written: 0 };
        Self { base: base_offset, capacity: max_bytes / E::SIZE, state: RwLock::new(state) }
    }

    /// Loads and checks an index file.
    pub fn load(file: &dyn File, base_offset: i64, max_bytes: usize) -> Result<Self, IndexError> {
        let entries = read_all(file, base_offset)?;
        let written = entries.len();
        let index = Self::new(base_offset, max_bytes);
        *index.state.write() = IndexState { evicted: StoredBlocks::default(), entries, written };
        Ok(index)
    }

    /// Appends an entry. Skips an entry that does not exceed the last one. Returns `false` if the index is full.
    pub fn push(&self, entry: E) -> bool {
        let mut state = self.state.write();
        if state.len() >= self.capacity {
            return false;
        }
        if state.entries.last().is_none_or(|last| entry.follows(last)) {
            state.entries.push(entry);
        }
        true
    }

    /// Appends the final entry. If the index is full, it replaces the last one.
    pub(crate) fn push_last(&self, entry: E) {
        let mut state = self.state.write();
        if state.entries.last().is_some_and(|last| !entry.follows(last)) {
            return;
        }
        if state.len() >= self.capacity {
            state.entries.pop();
        }
        if state.len() < self.capacity {
            state.written = state.written.min(state.entries.len());
            state.entries.push(entry);
        }
    }

    /// The last entry whose key is at most `key`.
    pub fn lookup(&self, key: i64) -> Option<E> {
        self.last_where(|entry| entry.key() <= key)
    }

    /// The last entry of the prefix that `within` accepts.
    pub(crate) fn last_where(&self, within: impl Fn(&E) -> bool) -> Option<E> {
        let state = self.state.read();
        let at = state.entries.partition_point(within);
        state.entries[..at].last().copied()
    }

    /// The entries in which the accepted prefix ends, and about `more` after them.
    pub(crate) fn excerpt_around(&self, within: impl Fn(&E) -> bool, more: usize) -> IndexExcerpt<E> {
        let state = self.state.read();
        let (at, blocks) = (state.entries.partition_point(&within), state.evicted.entries() / BLOCK_ENTRIES);
        let begun = if at > 0 { blocks + 1 } else { state.evicted.begun(within) };
        let (first, end) = (begun.saturating_sub(1), blocks.min(begun + more / BLOCK_ENTRIES));
        let newest =
            state.entries[at.saturating_sub(1)..].iter().take(if end == blocks { more + 1 } else { 0 });
        state.evicted.excerpt(first..end, 0, newest.copied().collect())
    }

    /// The outline of a file with these entries: a lookup reads only the blocks that it needs, and verifies them.
    pub(crate) fn outline_of(base_offset: i64, entries: Vec<E>) -> Self {
        let index = Self::new(base_offset, usize::MAX);
        *index.state.write() =
            IndexState { evicted: StoredBlocks::default(), written: entries.len(), entries };
        // Nothing has to be written, so this cannot fail.
        let _ = index.evict(|| Ok(()));
        index
    }

    /// All entries after the first `skipped`.
    pub(crate) fn excerpt_from(&self, skipped: usize) -> IndexExcerpt<E> {
        let state = self.state.read();
        let blocks = state.evicted.entries() / BLOCK_ENTRIES;
        let first = blocks.min(skipped / BLOCK_ENTRIES);
        state.evicted.excerpt(first..blocks, skipped - first * BLOCK_ENTRIES, state.entries.clone())
    }

    /// The CRC of the complete file.
    pub(crate) fn checksum(&self) -> u32 {
        let state = self.state.read();
        crc32c::crc32c_append(state.evicted.crc(), &encode(&state.entries, self.base))
    }

    /// Drops all but the newest entries from memory, if there are many. `write` must call [`Index::flush`].
    pub(crate) fn evict(&self, write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let state = self.state.read();
        let (len, written) = (state.entries.len(), state.written);
        drop(state);
        if len < MAX_IN_MEMORY {
            return Ok(());
        }
        let count = (len - (MAX_IN_MEMORY - BLOCK_ENTRIES)) / BLOCK_ENTRIES * BLOCK_ENTRIES;
        if written < count {
            write()?;
        }
        let state = &mut *self.state.write();
        state.entries[..count].chunks(BLOCK_ENTRIES).for_each(|block| state.evicted.push(block, self.base));
        state.entries.drain(..count);
        state.written -= count;
        if state.entries.capacity() > MAX_IN_MEMORY {
            // The allocator may keep a large block that is shrunk in place.
            let mut newest = Vec::with_capacity(MAX_IN_MEMORY);
            newest.append(&mut state.entries);
            state.entries = newest;
        }
        Ok(())
    }

    pub fn last(&self) -> Option<E> {
        self.state.read().entries.last().copied()
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.state.read().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn is_full(&self) -> bool {
        self.len() >= self.capacity
    }

    /// All entries, for recovery and tools.
    pub fn entries(&self) -> Vec<E> {
        self.state.read().entries.clone()
    }

    /// Removes the entries at `offset` and above. The file contains them until the next [`Self::flush`].
    pub fn truncate(&self, offset: i64) {
        let mut state = self.state.write();
        debug_assert_eq!(state.evicted.entries(), 0);
        let keep = state.entries.partition_point(|entry| entry.offset() < offset);
        state.entries.truncate(keep);
        state.written = state.written.min(keep);
    }

    /// Appends missing entries to the file and truncates removed ones. Does not sync.
    pub fn flush(&self, file: &dyn File) -> io::Result<()> {
        let state = self.state.read();
        let from = ((state.evicted.entries() + state.written) * E::SIZE) as u64;
        let (len, bytes) = (state.entries.len(), encode(&state.entries[state.written..], self.base));
        drop(state);
        if file.len()? > from {
            file.set_len(from)?;
        }
        if !bytes.is_empty() {
            file.write_at(&[IoSlice::new(&bytes)], from)?;
        }
        self.state.write().written = len;
        Ok(())
    }
}

pub(crate) fn encode<E: IndexEntry>(entries: &[E], base_offset: i64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * E::SIZE);
    entries.iter().for_each(|entry| entry.put(base_offset, &mut bytes));
    bytes
}

/// The CRC of an index file with these entries.
pub(crate) fn checksum<E: IndexEntry>(entries: &[E], base_offset: i64) -> u32 {
    crc32c::crc32c(&encode(entries, base_offset))
}

/// Size limit for loading an index, in bytes: several times the default of `segment.index.bytes`. The log can rebuild
/// larger ones.
const MAX_FILE_BYTES: usize = 64 << 20;

/// Reads all entries of a file and checks size, order and bounds.
pub fn read_all<E: IndexEntry>(file: &dyn File, base_offset: i64) -> Result<Vec<E>, IndexError> {
    let count = entry_count::<E>(file)?;
    if count * E::SIZE > MAX_FILE_BYTES {
        return Err(IndexError::Corrupt("file is too large"));
    }
    let mut bytes = vec![0; count * E::SIZE];
    file.read_exact_at(&mut bytes, 0)?;
    let mut entries: Vec<E> = Vec::with_capacity(count);
    for chunk in bytes.chunks_exact(E::SIZE) {
        let entry = E::get(base_offset, chunk).ok_or(IndexError::Corrupt("invalid entry"))?;
        if entries.last().is_some_and(|last| !entry.follows(last)) {
            return Err(IndexError::Corrupt("entries are out of order"));
        }
        entries.push(entry);
    }
    Ok(entries)
}

fn entry_count<E: IndexEntry>(file: &dyn File) -> Result<usize, IndexError> {
    let len = file.len()? as usize;
    if !len.is_multiple_of(E::SIZE) {
        return Err(IndexError::Corrupt("size is not a multiple of the entry size"));
    }
    Ok(len / E::SIZE)
}

/// Number of entries in the last read of a search: half a page of the larger kind.
const LAST_READ_ENTRIES: usize = 128;
/// Number of entries that a sequential reader takes at a time.
pub(crate) const READ_AHEAD_ENTRIES: usize = 512;

/// Finds the last entry of a sealed index file with a key of at most `key`, in a few small reads.
pub fn find<E: IndexEntry>(file: &dyn File, base_offset: i64, key: i64) -> Result<Option<E>, IndexError> {
    find_where(file, base_offset, |entry: &E| entry.key() <= key)
}

/// Finds the last entry of the prefix of a sealed index file that `within` accepts.
pub(crate) fn find_where<E: IndexEntry>(
    file: &dyn File,
    base_offset: i64,
    within: impl Fn(&E) -> bool,
) -> Result<Option<E>, IndexError> {
    let entries = entries_around(file, base_offset, &within, 0)?;
    Ok(entries[..entries.partition_point(within)].last().copied())
}

/// Finds the first entries of a sealed index file after the prefix that `within` accepts.
pub(crate) fn find_after<E: IndexEntry>(
    file: &dyn File,
    base_offset: i64,
    within: impl Fn(&E) -> bool,
) -> Result<Vec<E>, IndexError> {
    let mut entries = entries_around(file, base_offset, &within, READ_AHEAD_ENTRIES)?;
    Ok(entries.split_off(entries.partition_point(within)))
}

/// Reads the entries in which the accepted prefix ends, and up to `more` after them.
fn entries_around<E: IndexEntry>(
    file: &dyn File,
    base_offset: i64,
    within: &dyn Fn(&E) -> bool,
    more: usize,
) -> Result<Vec<E>, IndexError> {
    let count = entry_count::<E>(file)?;
    let (mut low, mut high) = (0, count);
    while high - low > LAST_READ_ENTRIES {
        let middle = low + (high - low) / 2;
        let entry = &read_entries::<E>(file, base_offset, middle, 1)?[0];
        if within(entry) { low = middle } else { high = middle }
    }
    read_entries(file, base_offset, low, count.min(high + more) - low)
}

fn read_entries<E: IndexEntry>(
    file: &dyn File,
    base: i64,
    from: usize,
    count: usize,
) -> Result<Vec<E>, IndexError> {
    let mut bytes = vec![0; count * E::SIZE];
    file.read_exact_at(&mut bytes, (from * E::SIZE) as u64)?;
    bytes
        .chunks_exact(E::SIZE)
        .map(|chunk| E::get(base, chunk).ok_or(IndexError::Corrupt("invalid entry")))
        .collect()
}
