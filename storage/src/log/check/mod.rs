//! Checks all files of a log, a buffer at a time, and records the damage in its segments.

mod indexes;
mod offline;
mod segment;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::epoch_file::EpochFile;
use super::error::LogError;
use super::reader::LogReader;
use super::recover::{read_snapshot, snapshots_in};
use super::segment_list::{SEGMENT_LIST, SegmentList};
use super::{DamageEvent, LogView, MarkerCheck, Offset, WrongEpochs};
use crate::disk::is_damaged;
use crate::segment::Segment;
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
    /// The check ends with the segment before this offset, unless transactions continue there.
    wanted_end: Offset,
    current: Option<SegmentCheck>,
    continued: ContinuedTransactions,
    findings: Vec<Finding>,
    wrong_epochs: WrongEpochs,
}

/// The transactions that are open at the end of the checked segments.
#[derive(Debug, Default)]
struct ContinuedTransactions {
    markers: MarkerCheck,
    /// The segments that these transactions span. If one has left the log, a marker may have gone unseen.
    segments: Vec<Arc<Segment>>,
}

impl ContinuedTransactions {
    fn pass(&mut self, segment: Arc<Segment>, markers: MarkerCheck) {
        self.segments.push(segment);
        let begun = |first| self.segments.partition_point(|segment| segment.base_offset() <= first);
        let ended = markers.first_open().map_or(self.segments.len(), |first| begun(first).saturating_sub(1));
        self.segments.drain(..ended);
        self.markers = markers;
    }
}

impl LogReader {
    /// Checks the segments from the one with the offset `from` on, and then the other files.
    pub fn check(&self, from: Offset) -> LogCheck {
        let rest = Some(from..self.view().log_end_offset);
        let (current, continued, findings, wrong_epochs) = Default::default();
        let (reader, only_suspects, wanted_end) = (self.clone(), false, Offset::MAX);
        LogCheck { reader, rest, only_suspects, wanted_end, current, continued, findings, wrong_epochs }
    }

    /// Inspects the segments in which a check has failed.
    pub fn check_suspects(&self) -> LogCheck {
        LogCheck { only_suspects: true, ..self.check(0) }
    }
}

impl LogCheck {
    /// Omits the active segment, unless it has the markers of earlier records.
    pub fn of_sealed_segments(self) -> LogCheck {
        LogCheck { wanted_end: self.reader.view().active_base_offset(), ..self }
    }

    /// Returns the number of bytes that were read, or `None` at the end. Blocks.
    pub fn step(&mut self) -> Result<Option<u64>, LogError> {
        let Some(rest) = self.rest.clone() else { return Ok(None) };
        let view = self.reader.view();
        let mut check = match self.current.take().filter(|check| view.contains(check.segment())) {
            Some(check) => check,
            None => {
                let Some(nth) = self.next_segment(&view, &rest) else { return self.finish().map(|()| None) };
                let base = view.segments[nth].base_offset();
                if self.only_suspects && base != rest.start {
                    self.continued = ContinuedTransactions::default();
                }
                self.rest = Some(base..rest.end);
                let mut check = SegmentCheck::begin(&view, nth)?;
                check.markers = self.continued.markers.clone();
                check
            }
        };
        let (bytes, is_complete) = check.step()?;
        if is_complete {
            self.conclude(check, rest.end)?;
        } else {
            self.current = Some(check);
        }
        Ok(Some(bytes))
    }

    fn conclude(&mut self, check: SegmentCheck, end: Offset) -> Result<(), LogError> {
        let (view, segment) = (self.reader.settled_view(), check.segment().clone());
        if !view.contains(&segment) {
            // It was replaced while it was read, and its successor is checked next.
            return Ok(());
        }
        let is_outdated = !self.continued.segments.iter().all(|earlier| view.contains(earlier));
        if is_outdated && check.markers.has_unlisted_abort_from_before(&segment) {
            self.rest = Some(self.position()..end);
            self.continued = ContinuedTransactions::default();
            return Ok(());
        }
        self.rest = Some(check.end_offset()..end);
        let (findings, markers) = check.conclude(&mut self.wrong_epochs)?;
        self.findings.extend(findings);
        self.continued.pass(segment, markers);
        Ok(())
    }

    fn next_segment(&self, view: &LogView, rest: &Range<Offset>) -> Option<usize> {
        if rest.start >= self.wanted_end && self.continued.segments.is_empty() {
            return None;
        }
        (view.segment_of(rest.start)..view.segments.len()).find(|nth| {
            let segment = &view.segments[*nth];
            segment.base_offset().max(rest.start) < view.end_offset_of(*nth).min(rest.end)
                && (!self.only_suspects || segment.traits().is_suspect)
        })
    }

    /// The offset from which a later check can continue. It precedes the transactions whose markers are still ahead.
    pub fn position(&self) -> Offset {
        let first_open = self.continued.segments.first().map(|segment| segment.base_offset());
        self.rest.as_ref().map_or(Offset::MAX, |rest| first_open.unwrap_or(rest.start))
    }

    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// The findings that only the writer can repair.
    pub fn wrong_epochs(&self) -> &WrongEpochs {
        &self.wrong_epochs
    }

    fn finish(&mut self) -> Result<(), LogError> {
        self.rest = None;
        self.findings.extend(self.wrong_epochs.findings());
        let shared = self.reader.shared();
        let mut syncs = shared.between_syncs();
        if !shared.dir.disk().has_dir(&shared.dir.path()) {
            // The repair creates it again.
            self.reader.view().segments.iter().for_each(|segment| segment.suspect());
            return Ok(());
        }
        if !self.only_suspects && !shared.has_failed() {
            let rebuilt = self.rebuild_small_files(&mut syncs.epochs)?;
            rebuilt.iter().for_each(|finding| shared.dir.report(DamageEvent::Rebuilt(finding.clone())));
            self.findings.extend(rebuilt);
        }
        Ok(shared.store_list_in_sync()?)
    }

    /// The state in memory replaces these files. The log replaces a producer snapshot, so that is only removed.
    fn rebuild_small_files(&self, epochs: &mut EpochFile) -> Result<Vec<Finding>, LogError> {
        let (shared, view) = (self.reader.shared(), self.reader.view());
        let dir = &shared.dir;
        // A later snapshot may be in the middle of being written.
        let newest = view.segments[view.segments.len() - 1].base_offset().min(view.log_end_offset - 1);
        let mut findings = damaged_snapshots(dir, newest)?;
        for finding in &findings {
            if_exists(dir.remove_file(&finding.file))?;
        }
        findings.extend(epochs.check(dir).inspect_err(|error| shared.replacement_failed(error))?);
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
