//! Checks all files of a log, a buffer at a time, and records the damage in its segments.

mod indexes;
mod offline;
mod segment;

use std::ops::Range;
use std::sync::atomic::Ordering;

use super::error::LogError;
use super::reader::LogReader;
use super::recover::{read_snapshot, snapshots_in};
use super::segment_list::{SEGMENT_LIST, SegmentList};
use super::{DamageEvent, LogView, Offset};
use crate::checkpoint::{CheckpointError, EPOCH_CHECKPOINT, read_epochs, write_epochs};
use crate::disk::is_damaged;
use crate::segment::directory::{Directory, if_exists};
use crate::segment::names::{SNAPSHOT, file_name};
pub use offline::check_partition_dir;
use segment::SegmentCheck;

/// A damaged file, or a damaged part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The name of the file in its directory.
    pub file: String,
    /// `None` if no record is affected.
    pub offsets: Option<Range<Offset>>,
    pub cause: String,
}

impl Finding {
    pub(crate) fn of_file(file: &str, cause: impl ToString) -> Finding {
        Finding { file: file.to_owned(), offsets: None, cause: cause.to_string() }
    }
}

/// A check in progress. It takes no lock of the writer.
#[derive(Debug)]
pub struct LogCheck {
    reader: LogReader,
    /// The offsets of the remaining segments. `None` at the end.
    rest: Option<Range<Offset>>,
    only_suspects: bool,
    current: Option<SegmentCheck>,
    findings: Vec<Finding>,
}

impl LogReader {
    /// Checks the segments from the one with the offset `from` on, and then the other files.
    pub fn check(&self, from: Offset) -> LogCheck {
        let rest = Some(from..self.view().log_end_offset);
        LogCheck { reader: self.clone(), rest, only_suspects: false, current: None, findings: vec![] }
    }

    /// Inspects the segments in which a check has failed.
    pub fn check_suspects(&self) -> LogCheck {
        LogCheck { only_suspects: true, ..self.check(0) }
    }
}

impl LogCheck {
    /// Returns the number of bytes that were read, or `None` at the end. Blocks.
    pub fn step(&mut self) -> Result<Option<u64>, LogError> {
        let Some(rest) = self.rest.clone() else { return Ok(None) };
        let view = self.reader.view();
        let mut check = match self.current.take().filter(|check| view.contains(check.segment())) {
            Some(check) => check,
            None => {
                let Some(nth) = self.next_segment(&view, &rest) else { return self.finish().map(|()| None) };
                self.rest = Some(view.segments[nth].base_offset()..rest.end);
                SegmentCheck::begin(&view, nth)?
            }
        };
        let (bytes, is_complete) = check.step()?;
        if !is_complete {
            self.current = Some(check);
        } else if self.reader.settled_view().contains(check.segment()) {
            // Otherwise the segment was replaced while it was read, and its successor is checked next.
            self.rest = Some(check.end_offset()..rest.end);
            self.findings.extend(check.conclude());
        }
        Ok(Some(bytes))
    }

    fn next_segment(&self, view: &LogView, rest: &Range<Offset>) -> Option<usize> {
        (view.segment_of(rest.start)..view.segments.len()).find(|nth| {
            let segment = &view.segments[*nth];
            segment.base_offset().max(rest.start) < view.end_offset_of(*nth).min(rest.end)
                && (!self.only_suspects || segment.traits().is_suspect)
        })
    }

    /// The offset from which a later check can continue.
    pub fn position(&self) -> Offset {
        self.rest.as_ref().map_or(Offset::MAX, |rest| rest.start)
    }

    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    fn finish(&mut self) -> Result<(), LogError> {
        self.rest = None;
        let shared = self.reader.shared();
        let _between_syncs = shared.between_syncs();
        if !shared.dir.disk().has_dir(&shared.dir.path()) {
            // The repair creates it again.
            self.reader.view().segments.iter().for_each(|segment| segment.suspect());
            return Ok(());
        }
        if !self.only_suspects && !shared.has_failed() {
            let rebuilt = self.rebuild_small_files()?;
            rebuilt.iter().for_each(|finding| shared.dir.report(DamageEvent::Rebuilt(finding.clone())));
            self.findings.extend(rebuilt);
        }
        Ok(shared.store_list_in_sync()?)
    }

    /// The state in memory replaces these files. The log replaces a producer snapshot, so that is only removed.
    fn rebuild_small_files(&self) -> Result<Vec<Finding>, LogError> {
        let (shared, view) = (self.reader.shared(), self.reader.view());
        let dir = &shared.dir;
        // A later snapshot may be in the middle of being written.
        let newest = view.segments[view.segments.len() - 1].base_offset().min(view.log_end_offset - 1);
        let mut findings = damaged_snapshots(dir, newest)?;
        for finding in &findings {
            if_exists(dir.remove_file(&finding.file))?;
        }
        if let Some(finding) = damaged_epochs(dir, &view)? {
            write_epochs(dir.disk(), &dir.path(), view.epochs.entries())
                .inspect_err(|error| shared.replacement_failed(error))?;
            findings.push(finding);
        }
        let stored = SegmentList::read(dir)?.map_or(u64::MAX, |list| list.crc());
        if ![stored, u64::MAX].contains(&shared.list_crc.swap(stored, Ordering::SeqCst)) {
            findings.push(Finding::of_file(SEGMENT_LIST, "the file differs from the one that was written"));
        }
        Ok(findings)
    }
}

fn damaged_snapshots(dir: &Directory, newest: Offset) -> Result<Vec<Finding>, LogError> {
    let mut findings = vec![];
    for offset in snapshots_in(dir)?.into_iter().filter(|offset| *offset <= newest) {
        match if_exists(read_snapshot(dir, offset)) {
            Err(error) if is_damaged(&error) => {
                findings.push(Finding::of_file(&file_name(offset, SNAPSHOT), error))
            }
            read => drop(read?),
        }
    }
    Ok(findings)
}

/// The checkpoint must contain the epochs of all durable records.
fn damaged_epochs(dir: &Directory, view: &LogView) -> Result<Option<Finding>, LogError> {
    let stored = match read_epochs(dir.disk(), &dir.path()) {
        Ok(stored) => stored,
        Err(CheckpointError::Io(error)) if !is_damaged(&error) => return Err(error.into()),
        Err(error) => return Ok(Some(Finding::of_file(EPOCH_CHECKPOINT, error))),
    };
    let durable = view.log_start_offset..view.synced_end_offset;
    let mut epochs = view.epochs.entries().iter().filter(|entry| durable.contains(&entry.start_offset));
    let missing =
        epochs.find(|entry| stored.binary_search_by_key(&entry.epoch, |known| known.epoch).is_err());
    Ok(missing.map(|entry| Finding::of_file(EPOCH_CHECKPOINT, format!("epoch {} is missing", entry.epoch))))
}
