//! A copy of a log in another log directory, which replaces the original once it has caught up.
//!
//! ```text
//!   original   ■■■■■■■■■ ■■■■■■■■■ ■■■■░░     sealed segments have indexes and snapshots, the last one grows
//!   copy       ■■■■■■■■■ ■■■■■■■■■ ■■■        everything below `end` is durable
//! ```
//! Bytes that a view covers never change, so the copy needs no lock. Segments that the original has removed are removed
//! from the copy in the next step.

use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use thiserror::Error;

use crate::checkpoint::{TOPIC_ID_FILE, write_epochs};
use crate::disk::{File, MOST_LOADED, Open, evict, is_damaged};
use crate::epochs::EpochEntry;
use crate::segment::Segment;
use crate::segment::directory::{Directory, if_exists};
use crate::segment::names::{LOG, OFFSET_INDEX, SNAPSHOT, TIME_INDEX, TXN_INDEX, file_name};
use crate::time::Now;

use super::durable::DurableEnd;
use super::error::LogError;
use super::offset_mark::OffsetMark;
use super::reader::LogReader;
use super::recover::MARKER_FILE;
use super::view::LogView;
use super::writer::LogWriter;
use super::{LogEnv, Offset};

/// A copy in progress.
#[derive(Debug)]
pub struct LogCopy {
    dir: Arc<Directory>,
    /// The copied segments, from the first one of the original on.
    parts: Vec<Part>,
    /// The epochs in the checkpoint file of the copy.
    epochs: Option<Vec<EpochEntry>>,
    /// The offsets in the copy's files of [`OffsetMark::OF_COMPACTION`].
    marks: [Option<Offset>; 2],
    end: Offset,
}

#[derive(Debug)]
struct Part {
    /// The segment of the original.
    segment: Arc<Segment>,
    /// Durable bytes of the copied log file.
    copied: u64,
    /// The indexes are copied too.
    is_sealed: bool,
}

/// A step of the copy failed.
#[derive(Debug, Error)]
pub enum CopyError {
    #[error("cannot read the original log: {0}")]
    Source(io::Error),
    #[error("the original log is damaged")]
    Damaged,
    #[error("cannot write the copy of the log: {0}")]
    Target(#[from] io::Error),
}

/// Progress of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copied {
    pub bytes: u64,
    /// Bytes left to copy.
    pub left: u64,
}

impl From<CopyError> for io::Error {
    fn from(error: CopyError) -> io::Error {
        match error {
            CopyError::Source(error) | CopyError::Target(error) => error,
            damaged @ CopyError::Damaged => io::Error::other(damaged),
        }
    }
}

impl LogCopy {
    /// Starts a copy in the new directory `dir`.
    pub fn begin(env: LogEnv, dir: PathBuf) -> io::Result<LogCopy> {
        Ok(LogCopy {
            dir: Directory::open(env, dir)?,
            parts: Vec::new(),
            epochs: None,
            marks: [None; 2],
            end: 0,
        })
    }

    pub fn path(&self) -> PathBuf {
        self.dir.path()
    }

    /// Renames the directory within its parent. Durable once the parent is synced.
    pub fn rename(&self, to: &Path) -> io::Result<()> {
        self.dir.rename(to)
    }

    /// The copy durably contains all records below this offset.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Number of copied bytes.
    pub fn size(&self) -> u64 {
        self.parts.iter().map(|part| part.copied).sum()
    }

    /// The approximate number of records that the copy lacks. Assumes records of equal size within a segment.
    pub fn lag(&self, log: &LogReader) -> Offset {
        let view = log.view();
        let reached = self.parts.last().and_then(|part| {
            let nth = view.segments.iter().position(|segment| Arc::ptr_eq(segment, &part.segment))?;
            let base = part.segment.base_offset();
            let len = view.len_of(nth).max(1);
            let records = i128::from(view.end_offset_of(nth) - base);
            Some(base + (records * i128::from(part.copied) / i128::from(len)) as Offset)
        });
        (view.log_end_offset - reached.unwrap_or(view.log_start_offset)).max(0)
    }

    /// Copies about `max_bytes` and makes them durable. Blocks.
    pub fn step(&mut self, log: &LogReader, max_bytes: u64) -> Result<Copied, CopyError> {
        let view = log.view();
        let is_stale_view = |error: &io::Error| {
            let may_be = matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof);
            may_be && log.view().file_changes != view.file_changes
        };
        match self.step_towards(&view, max_bytes) {
            // A segment was removed or truncated meanwhile. The next step starts with a newer view.
            Err(CopyError::Source(error)) if is_stale_view(&error) => {
                Ok(Copied { bytes: 0, left: view.size().max(1) })
            }
            Err(CopyError::Source(error)) if is_damaged(&error) => {
                view.segments[self.parts.len().saturating_sub(1)].suspect();
                Err(CopyError::Damaged)
            }
            other => other,
        }
    }

    fn step_towards(&mut self, view: &LogView, max_bytes: u64) -> Result<Copied, CopyError> {
        let mut names_changed = self.remove_outdated(view)?;
        let before = self.size();
        let wanted = view.size().saturating_sub(before);
        if self.parts.is_empty() {
            for name in [MARKER_FILE, TOPIC_ID_FILE] {
                copy_file(view.segments[0].dir(), &self.dir, name)?;
            }
        }
        let mut max_bytes = max_bytes;
        for nth in 0..view.segments.len() {
            let done = self.parts.get(nth).map_or(0, |part| part.copied);
            names_changed |= self.copy_segment(view, nth, max_bytes)?;
            max_bytes = max_bytes.saturating_sub(self.parts[nth].copied - done);
            if max_bytes == 0 {
                break;
            }
        }
        if names_changed {
            self.dir.sync()?;
        }
        self.write_epochs(view.epochs.entries_below(view.log_end_offset))?;
        self.copy_marks(view.segments[0].dir())?;
        self.end = self.end_in(view);
        let bytes = self.size() - before;
        Ok(Copied { bytes, left: wanted.saturating_sub(bytes) })
    }

    /// Removes the files of segments that the original no longer has. Returns whether there were any.
    fn remove_outdated(&mut self, view: &LogView) -> io::Result<bool> {
        let is_first = |part: &Part| Arc::ptr_eq(&view.segments[0], &part.segment);
        let first = self.parts.iter().position(is_first).unwrap_or(self.parts.len());
        let mut old: Vec<Part> = self.parts.drain(..first).collect();
        let both = self.parts.iter().zip(view.segments.iter());
        let kept = both.take_while(|(part, segment)| Arc::ptr_eq(segment, &part.segment)).count();
        old.extend(self.parts.drain(kept..));
        for part in &old {
            let snapshot = file_name(part.segment.base_offset(), SNAPSHOT);
            for name in part.segment.file_names().iter().chain([&snapshot]) {
                if_exists(self.dir.remove_file(name))?;
            }
        }
        Ok(!old.is_empty())
    }

    /// Copies at most `max_bytes` of the nth segment, and its other files once the segment is complete. Returns whether
    /// a file was created.
    fn copy_segment(&mut self, view: &LogView, nth: usize, max_bytes: u64) -> Result<bool, CopyError> {
        let segment = &view.segments[nth];
        let is_new = self.parts.len() == nth;
        let base = segment.base_offset();
        if is_new {
            copy_file(segment.dir(), &self.dir, &file_name(base, SNAPSHOT))?;
            self.dir.open_file(&file_name(base, LOG), Open::Create)?.set_len(0)?;
            self.parts.push(Part { segment: segment.clone(), copied: 0, is_sealed: false });
        }
        let part = &mut self.parts[nth];
        let len = view.len_of(nth);
        let end = len.min(part.copied.saturating_add(max_bytes));
        if end > part.copied {
            let to = self.dir.open_file(&file_name(base, LOG), Open::Write)?;
            let from = segment.file().map_err(CopyError::Source)?;
            segment.check_cached(&*from, part.copied..end);
            copy_bytes(&*from, part.copied..end, &*to, part.copied)?;
            part.copied = end;
        }
        let is_complete = nth + 1 < view.segments.len() && part.copied == len;
        if is_complete && !part.is_sealed {
            for kind in [OFFSET_INDEX, TIME_INDEX, TXN_INDEX] {
                copy_file(segment.dir(), &self.dir, &file_name(base, kind))?;
            }
            part.is_sealed = true;
            return Ok(true);
        }
        Ok(is_new)
    }

    /// Writes the epochs. The recovery point may only advance once they are in the file.
    fn write_epochs(&mut self, entries: &[EpochEntry]) -> io::Result<()> {
        if self.epochs.as_deref() != Some(entries) {
            let dir = &self.dir;
            dir.files().with_free_descriptors(|| write_epochs(dir.disk(), &dir.path(), entries))?;
            self.epochs = Some(entries.to_vec());
        }
        Ok(())
    }

    fn copy_marks(&mut self, from: &Directory) -> Result<(), CopyError> {
        for (mark, copied) in OffsetMark::OF_COMPACTION.into_iter().zip(&mut self.marks) {
            let stored = mark.read(from).map_err(CopyError::Source)?;
            if stored != *copied {
                stored.map_or_else(|| mark.remove(&self.dir), |offset| mark.write(&self.dir, offset))?;
                *copied = stored;
            }
        }
        Ok(())
    }

    fn end_in(&self, view: &LogView) -> Offset {
        let is_whole = |(nth, part): (usize, &Part)| part.copied == view.len_of(nth);
        let whole = self.parts.iter().enumerate().take_while(|part| is_whole(*part)).count();
        view.segments.get(whole).map_or(view.log_end_offset, |next| next.base_offset())
    }
}

impl LogWriter {
    /// Copies the remaining data and continues the log in the directory of `copy`. Readers are not affected. On an
    /// error the log stays in its directory. Blocks.
    pub fn switch_dir(&mut self, mut copy: LogCopy, now: Now) -> Result<(), LogError> {
        self.check_alive()?;
        self.void_compaction()?;
        if self.active.len() > 0 {
            // Readers may have the old file open, so the next append must go to a new segment.
            self.roll(now)?;
        }
        while copy.step(&self.reader(), u64::MAX).map_err(io::Error::from)?.left > 0 {}
        let shared = self.shared.clone();
        let mut syncs = shared.between_syncs();
        self.check_alive()?;
        shared.dir.relocate(copy.path());
        let base = self.log_end_offset;
        let fresh = Arc::new(Segment::new(shared.dir.clone(), base, 0));
        fresh.start_indexes(self.config.segment_index_bytes as usize);
        if let Some(last) = Arc::make_mut(&mut self.segments).last_mut() {
            *last = fresh.clone();
        }
        self.activate(fresh, now);
        self.segments.iter().for_each(|segment| segment.health.lock().distrust(0..segment.len()));
        self.removed.clear();
        if let Some(expiry) = self.expiry_file.get() {
            self.expiry_file.store(&shared.dir, expiry);
        }
        self.synced_end_offset = self.log_end_offset;
        self.durable = DurableEnd::after_recovery(self.log_end_offset, self.end_position());
        syncs.moved_in = self.pending.reset();
        syncs.epochs.replaced_by(copy.epochs.as_deref().unwrap_or_default());
        shared.list_crc.store(0, Ordering::SeqCst);
        self.pending.names_changed();
        self.publish();
        Ok(())
    }
}

/// Copies a file durably, if it exists.
fn copy_file(from: &Directory, to: &Directory, name: &str) -> Result<(), CopyError> {
    let source = if_exists(from.open_file(name, Open::Read)).map_err(CopyError::Source)?;
    let Some(source) = source else { return Ok(()) };
    let target = to.open_file(name, Open::Create)?;
    target.set_len(0)?;
    copy_bytes(&*source, 0..source.len().map_err(CopyError::Source)?, &*target, 0)
}

/// Copies a range to the position `at` durably. Data that was not in the page cache is removed from it again, because
/// producers and consumers need the space.
pub(super) fn copy_bytes(
    from: &dyn File,
    Range { start, end }: Range<u64>,
    to: &dyn File,
    at: u64,
) -> Result<(), CopyError> {
    let mut cold = Vec::new();
    let mut next = start;
    while next < end {
        let len = (end - next).min(MOST_LOADED as u64) as usize;
        let (bytes, was_cold) = read_past_cache(from, next, len).map_err(CopyError::Source)?;
        let position = at + (next - start);
        cold.extend(was_cold.then_some((position, len as u64)));
        to.write_at(&[IoSlice::new(&bytes)], position)?;
        next += len as u64;
    }
    to.sync()?;
    cold.into_iter().for_each(|(at, len)| evict(to, at, len));
    Ok(())
}

/// Reads `len` bytes. Data that is not in the page cache stays out of it, up to [`MOST_LOADED`] bytes. Returns whether
/// it did.
fn read_past_cache(from: &dyn File, at: u64, len: usize) -> io::Result<(Bytes, bool)> {
    if !from.is_cached(at, len)
        && let Some(bytes) = from.load(at, len)
    {
        return Ok((bytes, true));
    }
    let mut bytes = vec![0; len];
    from.read_exact_at(&mut bytes, at)?;
    Ok((bytes.into(), false))
}
