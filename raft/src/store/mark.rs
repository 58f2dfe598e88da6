//! The mark: what a member must still know if its log is damaged.
//!
//! ```text
//! two slots, a block apart, each: length (4) | sequence (8) | mark | crc32c of sequence and mark (4)
//! ```
//!
//! The mark is written after each frame is durable, so it never claims too much: not after a power failure, and not
//! after an earlier release, which ignores it, has appended frames. Most writes are not synced. They go to one slot,
//! while the other keeps the last synced mark.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use storage::disk::{Disk, File, Open, replace_file};

use crate::codec::Coded;
use crate::damage::{ReadFrom, finding, read_file};
use crate::types::Vote;

pub(super) const FILE: &str = "wal.mark";
const SLOT: usize = 4096;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Mark {
    pub node_id: u64,
    /// The number of a durable frame. A log that ends before it is damaged, not torn.
    pub frame: u64,
    pub vote: Option<Vote>,
    pub has_other_voters: bool,
}

/// A mark in the file.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Slot {
    index: usize,
    sequence: u64,
    pub mark: Mark,
}

impl Slot {
    /// The newest intact slot. `None` if the file is missing or damaged.
    pub fn read(disk: &dyn Disk, dir: &Path, source: ReadFrom) -> io::Result<Option<Slot>> {
        let bytes = match read_file(disk, &dir.join(FILE), source) {
            Ok(bytes) => bytes,
            Err(error) => return finding(error).map(|_| None),
        };
        let slots = bytes.chunks(SLOT).take(2).enumerate();
        let intact = slots.filter_map(|(index, slot)| Slot::parse(index, bytes.slice_ref(slot)));
        Ok(intact.max_by_key(|slot| slot.sequence))
    }

    fn parse(index: usize, mut bytes: Bytes) -> Option<Slot> {
        let mut body = <Bytes as Coded>::get(&mut bytes).ok()?;
        if bytes.try_get_u32().ok()? != crc32c::crc32c(&body) {
            return None;
        }
        let sequence = u64::get(&mut body).ok()?;
        let mark = Mark {
            node_id: u64::get(&mut body).ok()?,
            frame: u64::get(&mut body).ok()?,
            vote: Option::<Vote>::get(&mut body).ok()?,
            has_other_voters: bool::get(&mut body).ok()?,
        };
        Some(Slot { index, sequence, mark })
    }

    fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        self.sequence.put(&mut body);
        self.mark.node_id.put(&mut body);
        self.mark.frame.put(&mut body);
        self.mark.vote.put(&mut body);
        self.mark.has_other_voters.put(&mut body);
        let crc = crc32c::crc32c(&body);
        let mut out = Vec::new();
        Bytes::from(body).put(&mut out);
        out.put_u32(crc);
        out
    }
}

/// Stays open and is overwritten in place, so that it needs neither a free descriptor nor free space.
#[derive(Debug)]
pub(super) struct MarkFile {
    file: Arc<dyn File>,
    pub newest: Slot,
    /// The index of the slot with the last synced mark.
    synced: usize,
}

impl MarkFile {
    pub fn create(disk: &dyn Disk, dir: &Path, mark: Mark) -> io::Result<MarkFile> {
        let newest = Slot { index: 0, sequence: 0, mark };
        let mut bytes = newest.encode();
        bytes.resize(2 * SLOT, 0);
        replace_file(disk, &dir.join(FILE), &bytes)?;
        Ok(MarkFile { file: disk.open(&dir.join(FILE), Open::Write)?, newest, synced: 0 })
    }

    pub fn open(disk: &dyn Disk, dir: &Path, newest: Slot) -> io::Result<MarkFile> {
        let file = disk.open(&dir.join(FILE), Open::Write)?;
        file.sync()?;
        Ok(MarkFile { file, newest, synced: newest.index })
    }

    /// Syncs only what a repair depends on: whether there are other voters, and the first vote of each term.
    pub fn write(&mut self, mark: Mark) -> io::Result<()> {
        let before = self.newest.mark;
        if mark == before {
            return Ok(());
        }
        self.newest = Slot { index: 1 - self.synced, sequence: self.newest.sequence + 1, mark };
        self.file.write_at(&[IoSlice::new(&self.newest.encode())], (self.newest.index * SLOT) as u64)?;
        let term = |mark: Mark| mark.has_other_voters.then(|| mark.vote.map(|vote| vote.leader_id.term));
        if term(mark) == term(before) { Ok(()) } else { self.sync() }
    }

    pub fn sync(&mut self) -> io::Result<()> {
        if self.synced != self.newest.index {
            self.file.sync()?;
            self.synced = self.newest.index;
        }
        Ok(())
    }
}
