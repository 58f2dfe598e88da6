//! The entries of an active segment that are only in the index file, so that the heap does not grow with the log.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::{IndexEntry, IndexError, encode};
use crate::disk::File;

pub(crate) const BLOCK_ENTRIES: usize = 120;

/// The first entry of each block, which lets a lookup read one block, and the CRC of the file up to the block's end.
#[derive(Debug)]
pub(super) struct StoredBlocks<E>(Vec<(E, u32)>);

impl<E> Default for StoredBlocks<E> {
    fn default() -> Self {
        StoredBlocks(Vec::new())
    }
}

impl<E: IndexEntry> StoredBlocks<E> {
    pub fn entries(&self) -> usize {
        self.0.len() * BLOCK_ENTRIES
    }

    pub fn crc(&self) -> u32 {
        self.crc_before(self.0.len())
    }

    fn crc_before(&self, block: usize) -> u32 {
        self.0[..block].last().map_or(0, |(_, crc)| *crc)
    }

    pub fn push(&mut self, block: &[E], base: i64) {
        self.0.push((block[0], crc32c::crc32c_append(self.crc(), &encode(block, base))));
    }

    /// The number of blocks that begin in the accepted prefix.
    pub fn begun(&self, within: impl Fn(&E) -> bool) -> usize {
        self.0.partition_point(|(first, _)| within(first))
    }

    pub fn excerpt(&self, blocks: Range<usize>, skipped: usize, newest: Vec<E>) -> IndexExcerpt<E> {
        let crcs = [blocks.start, blocks.end].map(|block| self.crc_before(block));
        IndexExcerpt { blocks, crcs, skipped, newest }
    }
}

/// Consecutive entries of an index. Reading them needs no lock, because stored blocks never change.
pub(crate) struct IndexExcerpt<E> {
    blocks: Range<usize>,
    /// Before and after the blocks.
    crcs: [u32; 2],
    /// The number of leading entries to leave out.
    skipped: usize,
    /// The entries that follow the blocks.
    newest: Vec<E>,
}

impl<E: IndexEntry> IndexExcerpt<E> {
    /// Calls `open` only if some entries are not in memory.
    pub fn read(
        self,
        base: i64,
        open: impl FnOnce() -> io::Result<Arc<dyn File>>,
    ) -> Result<Vec<E>, IndexError> {
        let mut entries = self.newest;
        if !self.blocks.is_empty() {
            let mut bytes = vec![0; self.blocks.len() * BLOCK_ENTRIES * E::SIZE];
            open()?.read_exact_at(&mut bytes, (self.blocks.start * BLOCK_ENTRIES * E::SIZE) as u64)?;
            if crc32c::crc32c_append(self.crcs[0], &bytes) != self.crcs[1] {
                return Err(IndexError::Corrupt("the file has changed since it was written"));
            }
            let newest = std::mem::replace(&mut entries, Vec::with_capacity(bytes.len() / E::SIZE));
            entries.extend(bytes.chunks_exact(E::SIZE).filter_map(|entry| E::get(base, entry)).chain(newest));
        }
        entries.drain(..self.skipped.min(entries.len()));
        Ok(entries)
    }
}
