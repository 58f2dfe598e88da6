//! The files of the log.
//!
//! ```text
//! 00000000000000000001.wal  00000000000000000002.wal  00000000000000000003.wal
//!  Head records records ...  Head records ...          Head records ... <- appended here
//!  \___ deleted as a whole once all its entries are purged
//! ```

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::disk::{Disk, File, MAX_RESERVED_WRITE, out_of_descriptors};

use super::mark::{Mark, MarkFile};
use super::record::{Head, WalRecord, frame};
use super::secrets::create_private;
use crate::codec::weight;
use crate::settings::QuorumSettings;

/// Approximate bytes of entries in one frame. Larger batches are split.
const MAX_FRAME: u64 = 16 << 20;
/// The file that replaces all others, until it is complete.
pub(super) const REPLACEMENT: &str = "wal.tmp";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct WalFile {
    pub number: u64,
    /// The highest index in the file.
    pub max_index: Option<u64>,
    /// Bytes of the complete frames, and their checksum.
    pub len: u64,
    pub crc: u32,
}

/// The contents of the files, except for the entries.
#[derive(Debug, Default)]
pub(super) struct Layout {
    /// The first record of the next file.
    pub head: Head,
    /// Oldest first. The last one is written to.
    pub segments: VecDeque<WalFile>,
    /// The number of the last frame.
    pub frames: u64,
}

impl Layout {
    /// Bytes in the last file.
    pub fn end(&self) -> u64 {
        self.segments.back().map_or(0, |last| last.len)
    }

    pub fn last_number(&self) -> u64 {
        self.segments.back().map_or(0, |last| last.number)
    }

    pub fn add_file(&mut self, number: u64) {
        self.segments.push_back(WalFile { number, ..WalFile::default() });
    }

    /// Adds a frame to the last file.
    pub(crate) fn add_frame(&mut self, number: u64, bytes: &[u8], records: &[WalRecord]) {
        self.frames = number;
        if let Some(last) = self.segments.back_mut() {
            last.len += bytes.len() as u64;
            last.crc = crc32c::crc32c_append(last.crc, bytes);
        }
        records.iter().for_each(|record| self.note(record));
    }

    /// Updates `head` and the highest index for a record in the last file.
    fn note(&mut self, record: &WalRecord) {
        match record {
            WalRecord::Head(head) => self.head = head.clone(),
            WalRecord::Vote(vote) => self.head.vote = Some(*vote),
            WalRecord::Committed(upto) => self.head.committed = Some(*upto),
            WalRecord::Purge(upto) => self.head.purged = self.head.purged.max(Some(*upto)),
            WalRecord::Truncate(_) => {}
            WalRecord::Entry(entry) => {
                if let Some(last) = self.segments.back_mut() {
                    last.max_index = last.max_index.max(Some(entry.log_id.index));
                }
            }
        }
    }

    /// Writes a frame to `file`, which is the last one, and makes it durable.
    fn append(&mut self, file: &dyn File, records: &[WalRecord]) -> io::Result<()> {
        let number = self.frames + 1;
        let bytes = frame(number, records);
        // In parts that the reserve of a full disk can hold: a node that was away must learn which topics to delete.
        for (part, at) in bytes.chunks(MAX_RESERVED_WRITE).zip((self.end()..).step_by(MAX_RESERVED_WRITE)) {
            file.write_at(&[IoSlice::new(part)], at)?;
        }
        file.sync()?;
        self.add_frame(number, &bytes, records);
        Ok(())
    }
}

/// A durable file with the whole log, under a temporary name.
pub(super) struct Replacement {
    file: Arc<dyn File>,
    layout: Layout,
}

/// The writer of the files. Each [`Wal::write`] is durable on return.
#[derive(Debug)]
pub(crate) struct Wal {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    segment_bytes: u64,
    pub(super) layout: Layout,
    /// The last file; `None` for an empty log.
    file: Option<Arc<dyn File>>,
    pub(super) mark: MarkFile,
}

impl Wal {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        settings: &QuorumSettings,
        layout: Layout,
        file: Option<Arc<dyn File>>,
        mark: MarkFile,
    ) -> Wal {
        Wal { disk, dir: settings.dir.clone(), segment_bytes: settings.segment_bytes, layout, file, mark }
    }

    /// Writes `records` in order and makes them durable. After an error nothing may be written any more.
    pub fn write(&mut self, records: &[WalRecord]) -> io::Result<()> {
        for part in split(records) {
            self.write_frame(part)?;
        }
        self.update_mark()?;
        self.check_directory()?;
        self.delete_purged()
    }

    /// Writes to the open files of a deleted directory still succeed.
    fn check_directory(&self) -> io::Result<()> {
        match self.disk.identity(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(io::Error::other(format!("{} was deleted or renamed", self.dir.display())))
            }
            _ => Ok(()),
        }
    }

    fn write_frame(&mut self, records: &[WalRecord]) -> io::Result<()> {
        let head = self.start_file_if_full()?;
        let records = [head.as_slice(), records].concat();
        match &self.file {
            Some(file) => self.layout.append(&**file, &records),
            None => Ok(()),
        }
    }

    pub(super) fn update_mark(&mut self) -> io::Result<()> {
        let mark = Mark { frame: self.layout.frames, vote: self.layout.head.vote, ..self.mark.newest.mark };
        self.mark.write(mark)
    }

    /// Writes the head and `records` to a new file. An error does not affect the log.
    pub(super) fn write_replacement(&self, mut records: Vec<WalRecord>) -> io::Result<Replacement> {
        records.insert(0, WalRecord::Head(self.layout.head.clone()));
        let mut layout = Layout { frames: self.layout.frames, ..Layout::default() };
        // The recovery of every release ignores the files before a gap in the numbers.
        layout.add_file(self.layout.last_number() + 2);
        let temporary = self.dir.join(REPLACEMENT);
        let file = create_private(&*self.disk, &temporary)?;
        file.set_len(0)?;
        let written = split(&records).into_iter().try_for_each(|part| layout.append(&*file, part));
        if written.is_err() {
            // Frees the space of a full disk. The first error is the one to report.
            let _ = self.disk.remove(&temporary);
        }
        written.map(|()| Replacement { file, layout })
    }

    /// Continues in `new`, and deletes all other files. After an error nothing may be written any more.
    pub(super) fn replace_files(&mut self, new: Replacement) -> io::Result<()> {
        // First, because it frees a descriptor for the sync.
        self.file = Some(new.file);
        self.disk.rename(&self.dir.join(REPLACEMENT), &path(&self.dir, new.layout.last_number()))?;
        self.disk.sync_dir(&self.dir)?;
        let old = std::mem::replace(&mut self.layout, new.layout);
        self.update_mark()?;
        old.segments.iter().try_for_each(|file| self.remove(file.number))
    }

    /// Starts the next file if this one is full, and returns its first record. Without a free file descriptor, the old
    /// file simply grows.
    fn start_file_if_full(&mut self) -> io::Result<Option<WalRecord>> {
        if self.file.is_some() && self.layout.end() < self.segment_bytes {
            return Ok(None);
        }
        match self.start_file() {
            Ok(()) => Ok(Some(WalRecord::Head(self.layout.head.clone()))),
            Err(e) if self.file.is_some() && out_of_descriptors(&e) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// The name of the file is durable before the first write. If that fails, the file is deleted at once: a file with
    /// a successor, even an empty one, must not end in a torn write.
    fn start_file(&mut self) -> io::Result<()> {
        let number = self.layout.last_number() + 1;
        let path = path(&self.dir, number);
        let file = create_private(&*self.disk, &path)?;
        if let Err(e) = self.disk.sync_dir(&self.dir) {
            self.disk.remove(&path)?;
            return Err(e);
        }
        self.file = Some(file);
        self.layout.add_file(number);
        Ok(())
    }

    /// Deletes the oldest files whose entries are all purged. The purging record is durable.
    fn delete_purged(&mut self) -> io::Result<()> {
        let purged = self.layout.head.purged.map(|id| id.index);
        while self.layout.segments.len() > 1 && self.layout.segments[0].max_index <= purged {
            self.remove(self.layout.segments[0].number)?;
            self.layout.segments.pop_front();
        }
        Ok(())
    }

    fn remove(&self, number: u64) -> io::Result<()> {
        match self.disk.remove(&path(&self.dir, number)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:020}.wal"))
}

/// Splits `records` into parts of at most [`MAX_FRAME`] bytes, or of one record.
fn split(records: &[WalRecord]) -> Vec<&[WalRecord]> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut bytes = 0;
    for (i, record) in records.iter().enumerate() {
        let more = if let WalRecord::Entry(entry) = record { weight(entry) } else { 0 };
        if i > start && bytes + more > MAX_FRAME {
            parts.push(&records[start..i]);
            (start, bytes) = (i, 0);
        }
        bytes += more;
    }
    parts.push(&records[start..]);
    parts
}
