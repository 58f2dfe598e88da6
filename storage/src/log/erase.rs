//! Erases the deleted records of the first segment, which retention removes only once all its records are deleted.
//!
//! ```text
//!   the log start offset rises ── 6 h ─► the segment is sealed ── 6 h ─► it is rewritten, if it still exists
//! ```
//! Each deleted batch leaves its header, and control batches stay. So the new segment has the name, the offsets, the
//! epochs and the producer state of the old one, and a crash may leave either.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::error::LogError;
use super::rewrite::SegmentRewrite;
use super::shared::Shared;
use super::{CompactionError, LogView, Offset};
use crate::batch::{
    BatchBuilder, BatchHeader, BuildError, Prepared, RawBatch, RecordError, record_times, retain_records,
};
use crate::compress::Compression;
use crate::disk::{FileSlice, MOST_LOADED, Open};
use crate::segment::directory::Directory;
use crate::segment::verify::Verifier;
use crate::time::Wall;

/// An active segment that is sealed early can still be removed whole, if the deletions continue.
const SEAL_AFTER: Duration = Duration::from_hours(6);
/// Leaves the other half of a day for the rewrites of all logs, and for the deletion delay of the object store.
const ERASE_AFTER: Duration = Duration::from_hours(12);
/// Deletions within this time share the time of the first one, which bounds their number.
const PRECISION: Duration = Duration::from_hours(1);
/// Each line has a time and an offset. Kafka and earlier releases ignore the file.
const FILE: &str = "drave-deletion-times";
const MAX_FILE_BYTES: u64 = 4096;

/// The offsets below which records were deleted so long ago that their erasure is due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErasureDue {
    /// An active segment with such records is to be sealed.
    pub seal_below: Offset,
    /// At most `seal_below`.
    pub erase_below: Offset,
}

/// The recent log start offsets, each with the time since which it applies.
///
/// Only the time of an erasure depends on them, so the file is neither synced nor verified.
#[derive(Debug, Default)]
pub(super) struct DeletionTimes {
    /// `None` until the file is read.
    starts: Option<Vec<(Wall, Offset)>>,
    pub due: ErasureDue,
}

impl DeletionTimes {
    pub fn note(&mut self, dir: &Directory, start: Offset, now: Wall) {
        if start == 0 && self.starts.is_none() {
            return;
        }
        let known = self.starts.take().unwrap_or_else(|| read(dir));
        let starts = with_start(known.clone(), start, now);
        if starts != known
            && let Err(error) = write(dir, &starts)
        {
            tracing::warn!(dir = %dir.path().display(), %error,
                "cannot store the time of a deletion: a restart would delay the erasure of its records");
        }
        self.due = ErasureDue {
            seal_below: start_at(&starts, now.minus(SEAL_AFTER)),
            erase_below: start_at(&starts, now.minus(ERASE_AFTER)),
        };
        self.starts = Some(starts);
    }
}

fn with_start(mut starts: Vec<(Wall, Offset)>, start: Offset, now: Wall) -> Vec<(Wall, Offset)> {
    // A truncation can lower the start, and the clock can be set back.
    starts.retain(|(_, offset)| *offset <= start);
    starts.iter_mut().for_each(|(time, _)| *time = now.min(*time));
    match starts.last_mut() {
        Some((_, offset)) if *offset == start => {}
        Some((time, offset)) if now.since(*time) < PRECISION => *offset = start,
        _ => starts.push((now, start)),
    }
    let overdue = start_at(&starts, now.minus(ERASE_AFTER));
    starts.retain(|(_, offset)| *offset >= overdue);
    starts
}

fn start_at(starts: &[(Wall, Offset)], time: Wall) -> Offset {
    starts.iter().filter(|(since, _)| *since <= time).map(|(_, offset)| *offset).max().unwrap_or(0)
}

fn read(dir: &Directory) -> Vec<(Wall, Offset)> {
    let parse = |line: &str| {
        let (time, offset) = line.split_once(' ')?;
        Some((Wall::from_unix_ms(time.parse().ok()?), offset.parse().ok()?))
    };
    let file = dir.files().with_free_descriptors(|| dir.disk().open(&dir.join(FILE), Open::Read));
    let bytes =
        file.and_then(|file| FileSlice { len: file.len()?.min(MAX_FILE_BYTES) as usize, file, at: 0 }.read());
    String::from_utf8_lossy(&bytes.unwrap_or_default()).lines().filter_map(parse).collect()
}

fn write(dir: &Directory, starts: &[(Wall, Offset)]) -> io::Result<()> {
    let text: String = starts.iter().map(|(time, offset)| format!("{} {offset}\n", time.unix_ms())).collect();
    let file = dir.files().with_free_descriptors(|| dir.disk().open(&dir.join(FILE), Open::Create))?;
    file.write_at(&[IoSlice::new(text.as_bytes())], 0)?;
    file.set_len(text.len() as u64)
}

/// Whether the first segment has records below `offset`. It is read only as far as no earlier call has. Blocks.
pub(super) fn has_records_below(view: &LogView, offset: Offset) -> Result<bool, LogError> {
    let segment = &view.segments[0];
    let (from, end) = (segment.erased_end.load(Relaxed), offset.min(view.end_offset_of(0)));
    if from >= end {
        return Ok(false);
    }
    let mut batches = view.batches(0, from)?;
    while let Some(batch) = batches.next_batch()?.filter(|batch| batch.header.base_offset < end) {
        if kept_from(&batch, end).map_err(io::Error::other)?.contains(&false) {
            return Ok(true);
        }
        segment.erased_end.store(batch.header.next_offset().min(end), Relaxed);
    }
    segment.erased_end.store(end, Relaxed);
    Ok(false)
}

/// For each record, whether it remains if the log starts at `start`. Empty for a batch that is not affected.
fn kept_from(batch: &RawBatch, start: Offset) -> Result<Vec<bool>, RecordError> {
    let header = &batch.header;
    if header.base_offset >= start || header.count == 0 || header.attributes.is_control() {
        return Ok(vec![]);
    }
    if header.next_offset() <= start {
        return Ok(vec![false]);
    }
    record_times(batch)?.map(|record| record.map(|(_, offset)| offset >= start)).collect()
}

/// The batch without its records below `start`. It keeps its offsets, its producer, and the time from which it expires.
pub fn erase_below(batch: RawBatch, start: Offset) -> Result<RawBatch, CompactionError> {
    let (kept, from) = (kept_from(&batch, start)?, &batch.header);
    if !kept.contains(&false) {
        return Ok(batch);
    }
    let rest = if kept.contains(&true) {
        let (header, body) = retain_records(&batch, &kept, from.delete_horizon())?;
        let header = BatchHeader { max_timestamp: from.max_timestamp, ..header };
        Prepared::sealed(header, body.into()).map_err(BuildError::from)?
    } else {
        BatchBuilder::new(Compression::NONE).finish_as(from)?
    };
    Ok(RawBatch { header: rest.header, bytes: rest.to_bytes() })
}

/// Writes the first segment again. It ends with [`SegmentErasure::discard`], also after its installation.
#[derive(Debug)]
pub struct SegmentErasure {
    pub(super) shared: Arc<Shared>,
    pub(super) batches: Verifier,
    pub(super) start: Offset,
    pub(super) rewrite: SegmentRewrite,
}

impl SegmentErasure {
    /// Copies the next batches, and returns their size. `None` once the new files are complete and durable. Blocks.
    pub fn step(&mut self) -> Result<Option<usize>, LogError> {
        let mut bytes = 0;
        while bytes < MOST_LOADED
            && let Some(batch) = self.batches.next_batch()?
        {
            bytes += batch.bytes.len();
            self.rewrite.push(&erase_below(batch, self.start).map_err(io::Error::other)?)?;
        }
        if bytes > 0 {
            return Ok(Some(bytes));
        }
        self.rewrite.finish()?;
        self.announce(true);
        self.shared.store_list()?;
        Ok(None)
    }

    /// Removes the new files unless they are installed. Blocks.
    pub fn discard(self) {
        self.announce(false);
        self.rewrite.discard();
    }

    /// Keeps recovery from comparing the new files with the listed size and checksums of the old ones.
    fn announce(&self, is_being_replaced: bool) {
        self.rewrite.source.health.lock().traits.is_being_replaced = is_being_replaced;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(hour: i64) -> Wall {
        Wall::from_unix_ms(hour * 3_600_000)
    }

    #[test]
    fn continual_deletions_need_one_entry_for_each_hour_of_the_delay() {
        let mut starts = vec![];
        for minute in 1..=6000 {
            starts = with_start(starts, minute, Wall::from_unix_ms(minute * 60_000));
        }
        assert_eq!((starts.len(), start_at(&starts, hour(88))), (13, 88 * 60));
    }

    #[test]
    fn neither_a_clock_that_was_ahead_nor_a_truncation_leaves_a_wrong_entry() {
        assert_eq!(with_start(vec![(hour(900), 5)], 5, hour(20)), [(hour(20), 5)]);
        assert_eq!(with_start(vec![(hour(1), 5)], 3, hour(20)), [(hour(20), 3)]);
    }
}
