//! An index of a segment: partly in memory while the segment grows, in its file afterwards.

use std::io;
use std::sync::Arc;

use crate::disk::{File, Open, evict};
use crate::index::{self, Index, IndexEntry, IndexError, IndexExcerpt, READ_AHEAD_ENTRIES};
use crate::log::Offset;
use crate::sync::RwLock;

use super::directory::{Directory, if_exists};
use super::names::file_name;

#[derive(Debug)]
pub(crate) struct IndexSlot<E> {
    name: String,
    base: Offset,
    memory: RwLock<Option<Index<E>>>,
}

impl<E: IndexEntry> IndexSlot<E> {
    /// The index in its file. The file may be missing.
    pub fn in_file(base: Offset, kind: &str) -> IndexSlot<E> {
        IndexSlot { name: file_name(base, kind), base, memory: RwLock::new(None) }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Starts an empty index in memory. Writing it replaces the file.
    pub fn start(&self, max_bytes: usize) {
        *self.memory.write() = Some(Index::new(self.base, max_bytes));
    }

    /// Replaces all entries in memory at once. Writing them replaces the file.
    pub fn replace(&self, entries: &[E]) {
        let index = Index::new(self.base, usize::MAX);
        entries.iter().for_each(|entry| _ = index.push(*entry));
        *self.memory.write() = Some(index);
    }

    /// Loads the file for appending. A missing file is an empty index.
    pub fn load(&self, dir: &Directory, max_bytes: usize) -> Result<(), IndexError> {
        let index = match if_exists(dir.open_file(&self.name, Open::Read))? {
            Some(file) => Index::load(&*file, self.base, max_bytes)?,
            None => Index::new(self.base, max_bytes),
        };
        *self.memory.write() = Some(index);
        Ok(())
    }

    /// Applies `ask` to the index in memory. `None` if the index is not in memory.
    pub fn in_memory<T>(&self, ask: impl FnOnce(&Index<E>) -> T) -> Option<T> {
        self.memory.read().as_ref().map(ask)
    }

    /// The last entry whose key is at most `key`.
    pub fn lookup(&self, dir: &Directory, key: i64) -> Result<Option<E>, IndexError> {
        self.last_where(dir, |entry| entry.key() <= key)
    }

    /// The last entry of the prefix that `within` accepts.
    pub(crate) fn last_where(
        &self,
        dir: &Directory,
        within: impl Fn(&E) -> bool,
    ) -> Result<Option<E>, IndexError> {
        if let Some(Some(newest)) = self.in_memory(|index| index.last_where(&within)) {
            return Ok(Some(newest));
        }
        if let Some(entries) = self.read(dir, |index| index.excerpt_around(&within, 0))? {
            return Ok(entries[..entries.partition_point(within)].last().copied());
        }
        match if_exists(dir.open_file(&self.name, Open::Read))? {
            Some(file) => index::find_where(&*file, self.base, within),
            None => Ok(None),
        }
    }

    /// The first entries after the prefix that `within` accepts.
    pub(crate) fn entries_after(
        &self,
        dir: &Directory,
        within: impl Fn(&E) -> bool,
    ) -> Result<Vec<E>, IndexError> {
        if let Some(mut entries) =
            self.read(dir, |index| index.excerpt_around(&within, READ_AHEAD_ENTRIES))?
        {
            entries.drain(..entries.partition_point(within));
            return Ok(entries);
        }
        match if_exists(dir.open_file(&self.name, Open::Read))? {
            Some(file) => index::find_after(&*file, self.base, within),
            None => Ok(Vec::new()),
        }
    }

    /// Like [`Self::entries`], but neither an open descriptor nor the page cache hides damage of the file.
    pub(crate) fn entries_on_device(&self, dir: &Directory) -> Result<Vec<E>, IndexError> {
        if self.in_memory(|index| index.entries().len() == index.len()) == Some(true) {
            return self.entries(dir);
        }
        dir.files().forget_file(&dir.join(&self.name));
        if let Some(file) = if_exists(dir.open_file(&self.name, Open::Read))? {
            evict(&*file, 0, 0);
        }
        self.entries(dir)
    }

    pub fn entries(&self, dir: &Directory) -> Result<Vec<E>, IndexError> {
        if let Some(entries) = self.read(dir, |index| index.excerpt_from(0))? {
            return Ok(entries);
        }
        match if_exists(dir.open_file(&self.name, Open::Read))? {
            Some(file) => index::read_all(&*file, self.base),
            None => Ok(Vec::new()),
        }
    }

    /// `None` if the segment is sealed.
    pub fn read(
        &self,
        dir: &Directory,
        select: impl FnOnce(&Index<E>) -> IndexExcerpt<E>,
    ) -> Result<Option<Vec<E>>, IndexError> {
        self.in_memory(select).map(|excerpt| self.read_excerpt(dir, excerpt)).transpose()
    }

    pub(crate) fn read_excerpt(
        &self,
        dir: &Directory,
        excerpt: IndexExcerpt<E>,
    ) -> Result<Vec<E>, IndexError> {
        excerpt.read(self.base, || dir.open_file(&self.name, Open::Read))
    }

    /// Moves all but the newest entries to the file, without a sync. After an error they stay in memory; the roll or
    /// the shutdown, which needs the file, reports it.
    pub fn evict(&self, dir: &Directory) {
        self.in_memory(|index| index.evict(|| index.flush(&*dir.open_file(&self.name, Open::Create)?)));
    }

    /// Writes missing entries and returns the file, which must be synced. With `even_empty` an empty index gets a file
    /// too.
    pub fn write(&self, dir: &Directory, even_empty: bool) -> io::Result<Option<Arc<dyn File>>> {
        let memory = self.memory.read();
        let Some(index) = memory.as_ref() else { return Ok(None) };
        let how = if index.is_empty() && !even_empty { Open::Write } else { Open::Create };
        let file = if_exists(dir.open_file(&self.name, how))?;
        if let Some(file) = &file {
            index.flush(&**file)?;
        }
        Ok(file)
    }

    /// Drops the index from memory. The file must be written.
    pub fn release(&self) {
        *self.memory.write() = None;
    }
}
