//! Reads from a view of the log, without a lock, while the writer appends.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::disk::{FileSlice, is_damaged};
use crate::index::AbortedTxn;
use crate::segment::scan::{Scan, ScanError};

use super::Offset;
use super::error::ReadError;
use super::select::{Verify, Wanted, select};
use super::shared::Shared;
use super::view::LogView;

/// A reader of one log. Clones share its state.
#[derive(Clone, Debug)]
pub struct LogReader {
    shared: Arc<Shared>,
}

/// The result of a read: whole batches of one segment.
#[derive(Clone, Debug)]
pub struct LogRead {
    /// `None` if there are no batches in the range, or the first one exceeds the size limit.
    pub slice: Option<FileSlice>,
    /// The offset after the slice. Without a slice, the offset that the read started from.
    pub end_offset: Offset,
    pub stop: ReadEnd,
    /// The view of this read.
    pub view: Arc<LogView>,
}

/// The reason for the end of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadEnd {
    /// The end of the requested range.
    Range,
    /// The size limit.
    Bytes,
    /// More batches are ready, but a read does not cross segments, damage, or the end of a verified buffer.
    Segment,
}

impl LogReader {
    pub(super) fn new(shared: Arc<Shared>) -> LogReader {
        LogReader { shared }
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Whether a write or sync has failed. The log is then read-only.
    pub fn has_failed(&self) -> bool {
        self.shared.has_failed()
    }

    /// The current view.
    pub fn view(&self) -> Arc<LogView> {
        self.shared.view()
    }

    /// Reads whole batches, from the one that contains `from` to the last one that begins below `below`, at most
    /// `max_bytes`. With `at_least_one` the first batch is returned regardless of its size, so that every reader makes
    /// progress.
    pub fn read(
        &self,
        from: Offset,
        below: Offset,
        max_bytes: u64,
        at_least_one: bool,
    ) -> Result<LogRead, ReadError> {
        let wanted = self.for_consumer(from, below, max_bytes, at_least_one);
        self.with_view(|view| read(view, wanted))
    }

    /// Like [`Self::read`], with at least one batch. Also verifies bytes that were written or verified before.
    pub fn read_verified(&self, from: Offset, below: Offset, max_bytes: u64) -> Result<LogRead, ReadError> {
        let (at_least_one, verify) = (true, Verify::Always);
        let wanted = Wanted { from, below, last: None, max_bytes, at_least_one, verify, is_consumer: false };
        self.with_view(|view| read(view, wanted))
    }

    /// Like [`Self::read`]. A follower checks the CRCs itself, so recent records need no check of the page cache.
    pub fn read_for_follower(
        &self,
        from: Offset,
        below: Offset,
        max_bytes: u64,
        at_least_one: bool,
    ) -> Result<LogRead, ReadError> {
        let verify = if self.shared.is_fresh(from) { Verify::IfSuspect } else { Verify::UnlessTrusted };
        let wanted = Wanted { from, below, last: None, max_bytes, at_least_one, verify, is_consumer: false };
        self.with_view(|view| read(view, wanted))
    }

    pub(super) fn for_consumer(
        &self,
        from: Offset,
        below: Offset,
        max_bytes: u64,
        at_least_one: bool,
    ) -> Wanted {
        let verify = if self.shared.is_fresh(from) { Verify::IfEvicted } else { Verify::UnlessTrusted };
        Wanted { from, below, last: None, max_bytes, at_least_one, verify, is_consumer: true }
    }

    /// From now on, all reads of the present records check that they are still in the page cache. Also releases their
    /// copies in memory. Must be called soon after appends.
    pub fn age_records(&self) {
        let view = self.view();
        self.shared.fresh_from.store(view.log_end_offset, Ordering::Relaxed);
        view.segments[view.segments.len() - 1].tail.clear();
    }

    /// The aborted transactions that overlap `from..below`, in the order of their markers.
    pub fn aborted_transactions(&self, from: Offset, below: Offset) -> Result<Vec<AbortedTxn>, ReadError> {
        self.with_view(|view| {
            check_range(view, from)?;
            Ok(view.aborted_transactions(from, below)?)
        })
    }

    /// Like [`Self::aborted_transactions`], for the batches that are still on disk, even below the log start offset.
    pub fn stored_aborted(&self, from: Offset, below: Offset) -> Result<Vec<AbortedTxn>, ReadError> {
        self.with_view(|view| Ok(view.aborted_transactions(from.max(view.segments[0].base_offset()), below)?))
    }

    /// Like [`Self::read`], with the aborted transactions that the batches may belong to. Both come from one view:
    /// compaction removes them together.
    pub fn read_with_aborted(
        &self,
        from: Offset,
        below: Offset,
        max_bytes: u64,
        at_least_one: bool,
    ) -> Result<(LogRead, Vec<AbortedTxn>), ReadError> {
        let wanted = self.for_consumer(from, below, max_bytes, at_least_one);
        self.with_view(|view| {
            let found = read(view, wanted)?;
            match view.aborted_transactions(from, found.end_offset) {
                Err(ScanError::AwaitsRepair) if !has_transactions(found.slice.as_ref()) => {
                    Ok((found, vec![]))
                }
                aborted => Ok((found, aborted?)),
            }
        })
    }

    /// Runs `read` on the current view. Repeats it on a newer view if files were removed or truncated meanwhile.
    pub(super) fn with_view<T>(
        &self,
        mut read: impl FnMut(&Arc<LogView>) -> Result<T, ViewError>,
    ) -> Result<T, ReadError> {
        loop {
            let view = self.view();
            let error = match read(&view) {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            if !error.may_be_stale_view() || !self.has_changed_files(&view) {
                return Err(error.into());
            }
        }
    }

    /// Whether files of the view `seen` have been removed, replaced or truncated.
    pub fn has_changed_files(&self, seen: &LogView) -> bool {
        seen.file_changes != self.settled_view().file_changes
    }

    /// The view after a running removal or truncation of files.
    pub(super) fn settled_view(&self) -> Arc<LogView> {
        let _no_file_change = self.shared.changing_files.read();
        self.view()
    }
}

fn has_transactions(slice: Option<&FileSlice>) -> bool {
    let batches = slice.map(|slice| Scan::new(slice.file.clone(), slice.at, slice.at + slice.len as u64));
    !batches
        .into_iter()
        .flatten()
        .all(|found| found.is_ok_and(|found| !found.header.attributes.is_transactional()))
}

/// An error while reading from one view.
#[derive(Debug)]
pub(super) enum ViewError {
    Read(ReadError),
    Scan(ScanError),
}

impl ViewError {
    /// Whether the error may come from files that changed after the view was published.
    fn may_be_stale_view(&self) -> bool {
        matches!(self, ViewError::Scan(error) if error.is_damage())
    }
}

impl From<ReadError> for ViewError {
    fn from(error: ReadError) -> ViewError {
        ViewError::Read(error)
    }
}

impl<E: Into<ScanError>> From<E> for ViewError {
    fn from(error: E) -> ViewError {
        ViewError::Scan(error.into())
    }
}

impl From<ViewError> for ReadError {
    fn from(error: ViewError) -> ReadError {
        match error {
            ViewError::Read(e) => e,
            ViewError::Scan(ScanError::Io(e)) if e.kind() == io::ErrorKind::WouldBlock => {
                ReadError::WouldWait
            }
            ViewError::Scan(ScanError::Io(e)) if !is_damaged(&e) => ReadError::Io(e),
            ViewError::Scan(damage) => ReadError::Damaged(damage.to_string()),
        }
    }
}

pub(super) fn check_range(view: &LogView, offset: Offset) -> Result<(), ReadError> {
    let start = view.log_start_offset;
    let end = view.log_end_offset;
    if offset < start || offset > end {
        return Err(ReadError::OutOfRange { offset, start, end });
    }
    if offset < view.local_log_start_offset() {
        return Err(ReadError::NotLocal { local_start: view.local_log_start_offset() });
    }
    Ok(())
}

pub(super) fn read(view: &Arc<LogView>, wanted: Wanted) -> Result<LogRead, ViewError> {
    let from = wanted.from;
    check_range(view, from)?;
    let selected = select(view, Wanted { below: wanted.below.min(view.log_end_offset), ..wanted })?;
    let stop = selected.as_ref().map_or(ReadEnd::Range, |t| t.stop);
    let slice = selected.and_then(|t| Some((t.slice?, t.end_offset)));
    let (slice, end_offset) = slice.map_or((None, from), |(slice, end)| (Some(slice), end));
    Ok(LogRead { slice, end_offset, stop, view: view.clone() })
}
