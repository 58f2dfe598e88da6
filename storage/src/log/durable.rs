//! The durable end of a log: the records below it are synced in place, or are in the journal.
//!
//! ```text
//!        synced end                 durable end                log end
//!   ─────────┼──── in the journal ──────┼──── in the page cache ──┤
//! ```
//! A log's entries carry its *key*, which is the name of an empty file in its directory. The replay applies an entry
//! only where that file is. Before the log changes written bytes, it syncs them and removes the file, which voids all
//! its entries at once, needs no space, and does not involve the journal.

use std::io;
use std::ops::Range;

use super::Offset;
use crate::journal::{JournalEntry, JournalKey};
use crate::segment::directory::Directory;

const KEY_PREFIX: &str = "drave-journal-key.";

pub(super) fn key_file(key: JournalKey) -> String {
    format!("{KEY_PREFIX}{:016x}", key.0)
}

pub(super) fn parse_key_file(name: &str) -> Option<JournalKey> {
    u64::from_str_radix(name.strip_prefix(KEY_PREFIX)?, 16).ok().map(JournalKey)
}

/// The upper half of a key identifies its directory, and the lower half is random.
pub(super) fn new_key(dir: &Directory) -> io::Result<JournalKey> {
    Ok(JournalKey(identity(dir)? << 32 | JournalKey::random().0 >> 32))
}

/// False if `dir` is a copy. Two logs with one key would get each other's bytes in a replay.
pub(super) fn is_own_key(dir: &Directory, key: JournalKey) -> io::Result<bool> {
    Ok(key.0 >> 32 == identity(dir)?)
}

fn identity(dir: &Directory) -> io::Result<u64> {
    Ok(crc32c::crc32c(&dir.disk().identity(&dir.path())?.to_be_bytes()).into())
}

/// The end of a log at some time.
#[derive(Clone, Copy, Debug)]
pub(super) struct EndPosition {
    pub offset: Offset,
    /// The base offset and the length of the active segment.
    pub segment: Offset,
    pub len: u64,
}

/// The bytes after the durable end, for the journal.
#[derive(Debug)]
pub struct LogCommit {
    pub entry: JournalEntry,
    pub(super) end: EndPosition,
}

impl LogCommit {
    /// The durable end once the entry is written.
    pub fn end_offset(&self) -> Offset {
        self.end.offset
    }
}

#[derive(Debug, Default)]
pub(super) struct DurableEnd {
    offset: Offset,
    /// The place of `offset` in the files, if it is known.
    position: Option<EndPosition>,
    pub key: Option<JournalKey>,
    /// No transaction marker outside these offsets awaits its sync.
    markers: Range<Offset>,
}

impl DurableEnd {
    pub fn after_recovery(synced_end: Offset, log_end: EndPosition) -> DurableEnd {
        let position = Some(log_end).filter(|end| end.offset == synced_end);
        DurableEnd { offset: synced_end, position, key: None, markers: 0..0 }
    }

    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// The length of the durable part of `segment`, if the durable end is in it.
    pub fn len_in(&self, segment: Offset) -> Option<u64> {
        self.position.filter(|position| position.segment == segment).map(|position| position.len)
    }

    pub fn advance(&mut self, to: EndPosition) {
        if to.offset >= self.offset {
            (self.offset, self.position) = (to.offset, Some(to));
        }
    }

    pub fn truncate(&mut self, end: Offset) {
        (self.offset, self.position) = (self.offset.min(end), None);
        self.markers.end = self.markers.end.min(end);
    }

    pub fn add_marker(&mut self, offset: Offset) {
        if self.first_awaited_marker().is_none() {
            self.markers.start = offset;
        }
        self.markers.end = offset + 1;
    }

    /// A lower bound for the offsets of the markers that are not durable.
    pub fn first_awaited_marker(&self) -> Option<Offset> {
        let first = self.markers.start.max(self.offset);
        (first < self.markers.end).then_some(first)
    }
}
