//! Checks the partition directory of a stopped node without changing it.

use std::path::Path;
use std::sync::Arc;

use super::indexes::IndexCheck;
use super::segment::SegmentCheck;
use super::{Finding, damaged_snapshots};
use crate::checkpoint::{EPOCH_CHECKPOINT, read_epochs};
use crate::disk::Disk;
use crate::epochs::{EpochCache, EpochRun};
use crate::files::FileCache;
use crate::log::recover::Listing;
use crate::log::segment_list::SEGMENT_LIST;
use crate::log::{LogCheckpoint, LogEnv, LogError, MarkerCheck, Offset, WrongEpochs};
use crate::segment::Segment;
use crate::segment::directory::Directory;
use crate::segment::names::{LOG, file_name};
use crate::segment::verify::Expected;

/// The files of one segment.
const OPEN_FILES: usize = 4;

/// `progress` is called with each number of bytes that was read. The effects of a crash, which the next start repairs,
/// are not reported.
pub fn check_partition_dir(
    disk: Arc<dyn Disk>,
    path: &Path,
    start: LogCheckpoint,
    progress: &mut dyn FnMut(u64),
) -> Result<Vec<Finding>, LogError> {
    let env = LogEnv { files: Arc::new(FileCache::new(disk.clone(), OPEN_FILES)), disk };
    let dir = Directory::existing(env, path.to_owned());
    let listing = Listing::read(&dir)?;
    let durable_end = if start.clean { Offset::MAX } else { start.recovery_point };
    let mut findings = damaged_snapshots(&dir, durable_end - 1)?;
    if start.clean && listing.has_damaged_list() {
        findings.push(Finding::of_file(SEGMENT_LIST, "the file does not match its CRC"));
    }
    let epochs = read_epochs(dir.disk(), path).unwrap_or_else(|error| {
        findings.push(Finding::of_file(EPOCH_CHECKPOINT, error));
        vec![]
    });
    let epochs = Arc::new(EpochCache::from_entries(epochs).unwrap_or_default());
    if let Some(offsets) = listing.missing_front(start) {
        let missing = Finding::of_file(&file_name(offsets.start, LOG), "the segment is missing or empty");
        findings.push(Finding { offsets: Some(offsets), ..missing });
    }
    let (found, mut wrong_epochs) = (listing.used_segments(), WrongEpochs::default());
    let mut markers = MarkerCheck::default();
    for (nth, &(base, len)) in found.iter().enumerate() {
        let next = found.get(nth + 1).map(|(next, _)| *next);
        let segment = Arc::new(Segment::new(dir.clone(), base, len));
        segment.health.lock().traits.ends_exactly = listing.is_marked();
        listing.list().apply(&segment, next);
        let mut expected = Expected::new(&segment, len, next.unwrap_or(Offset::MAX), epochs.clone());
        expected.min_end = if next.is_some() { expected.min_end } else { start.durable_end() };
        expected.epochs_end = durable_end;
        let has_indexes = start.clean || next.is_some_and(|next| next < durable_end);
        let has_indexes = has_indexes && !listing.has_swap(base);
        let indexes = if has_indexes { IndexCheck::load(&segment, true)? } else { IndexCheck::default() };
        let mut check = SegmentCheck::new(&segment, expected, indexes)?;
        check.markers = markers;
        let found;
        (found, markers) = run(check, progress)?.conclude(&mut wrong_epochs)?;
        findings.extend(found.into_iter().filter(|finding| match &finding.offsets {
            Some(offsets) => {
                offsets.end > start.log_start_offset && offsets.start < durable_end.max(start.durable_end())
            }
            None => has_indexes,
        }));
    }
    // The file gets a new epoch only with the next sync.
    wrong_epochs.runs.retain(|(_, run)| {
        let durable = EpochRun { offsets: run.offsets.start..run.offsets.end.min(durable_end), ..*run };
        !durable.offsets.is_empty() && epochs.is_refuted_by(&durable)
    });
    findings.extend(wrong_epochs.findings());
    Ok(findings)
}

fn run(mut check: SegmentCheck, progress: &mut dyn FnMut(u64)) -> Result<SegmentCheck, LogError> {
    loop {
        let (bytes, is_complete) = check.step()?;
        progress(bytes);
        if is_complete {
            return Ok(check);
        }
    }
}
