//! Removes the end of the log (a follower whose leader has other batches) or its beginning (deleted records).
//!
//! ```text
//!         truncate
//!   ┌────────┼─────┐ ┌──────┐          ┌────────┐ ┌─ ─ ─
//!   │ a      │     │ │ b    │    ►     │ a      │ │ new     b is removed, a closed
//!   └────────┼─────┘ └──────┘          └────────┘ └─ ─ ─
//! ```
//! Later appends go to a new file. A reader of the old file may find it shorter, but never with other bytes.

use std::sync::Arc;

use crate::disk::Open;
use crate::index::TimeEntry;
use crate::producers::Obsolete;
use crate::segment::Segment;
use crate::segment::directory::if_exists;
use crate::segment::health::{AbortedIndex, Traits};
use crate::segment::names::{SNAPSHOT, file_name};
use crate::segment::verify::Expected;
use crate::time::Now;

use super::active::Active;
use super::error::LogError;
use super::flush::Occasion;
use super::recover::{Durability, rebuild, replay, replay_onto, resume, snapshots_in};
use super::resume_point::ResumePoint;
use super::roll::new_segment;
use super::truncated::{LogTail, TailPart};
use super::writer::LogWriter;
use super::{DamageEvent, LogConfig, Offset, RESUME_POINTS};

/// The position at which a log is truncated.
#[derive(Clone, Copy, Debug)]
struct CutPoint {
    /// The index of the segment.
    nth: usize,
    end_offset: Offset,
    /// Bytes to keep.
    kept: u64,
}

impl LogWriter {
    /// Removes `offset` and everything above it, durably. Only whole batches are removed or kept. Returns the new log
    /// end offset. A tiered log cannot end among its remote records, and restarts at its log start offset instead.
    #[expect(clippy::disallowed_methods, reason = "the ban applies to the callers of this method")]
    pub fn truncate_to(&mut self, offset: Offset, now: Now) -> Result<Offset, LogError> {
        self.check_alive()?;
        if offset < self.local_log_start_offset() {
            self.truncate_fully_and_start_at(offset.min(self.log_start_offset), now)?;
        } else if offset < self.log_end_offset {
            let cut = self.cut_before(offset)?;
            self.change_files(|log| {
                log.truncate_segment(cut, now)?;
                log.forget_compaction_if_empty()
            })?;
        }
        Ok(self.log_end_offset)
    }

    /// The highest recovery point that stays valid during `truncate_to(offset)`. A log that ends below its recovery
    /// point counts as damaged.
    pub fn recovery_point_for_truncation(&self, offset: Offset) -> Result<Offset, LogError> {
        if offset <= self.local_log_start_offset() {
            return Ok(0);
        }
        let end = self.cut_before(offset.min(self.log_end_offset))?.end_offset;
        // For a moment, a log that loses all records has no segment.
        Ok(if end <= self.local_log_start_offset() { 0 } else { end })
    }

    /// The local batches that `truncate_to(offset)` removes.
    pub fn tail_from(&self, offset: Offset) -> Result<LogTail, LogError> {
        let view = self.view();
        let cut = match offset.max(self.local_log_start_offset()) {
            offset if offset > view.segments[0].base_offset() => self.cut_before(offset)?,
            end_offset => CutPoint { nth: 0, end_offset, kept: 0 },
        };
        let part = |nth: usize| {
            let (segment, len) = (view.segments[nth].base_offset(), view.len_of(nth));
            if nth == cut.nth && cut.kept > 0 {
                TailPart { segment, first: cut.end_offset, bytes: cut.kept..len, is_removed_whole: false }
            } else {
                TailPart::whole(segment, len)
            }
        };
        let parts = (cut.nth..view.segments.len()).map(part).collect();
        Ok(LogTail { dir: self.shared.dir.clone(), offsets: cut.end_offset..self.log_end_offset, parts })
    }

    /// The end of the last batch that is completely below `offset`. Damage below it remains.
    fn cut_before(&self, offset: Offset) -> Result<CutPoint, LogError> {
        let view = self.view();
        let nth = view.segment_of(offset - 1);
        if let Some(damage) = view.segments[nth].health.lock().damage_at(offset - 1) {
            return Ok(CutPoint { nth, end_offset: offset, kept: damage.bytes.start });
        }
        let mut batches = view.batches(nth, offset)?;
        let cut = CutPoint { nth, end_offset: batches.end_offset(), kept: batches.cursor().at };
        if cut.end_offset < offset {
            // Only its header has shown that the next batch is not below `offset`.
            batches.next_header()?;
        }
        Ok(cut)
    }

    /// Removes all records durably and continues the log at `offset`.
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset, now: Now) -> Result<(), LogError> {
        self.change_files(|log| {
            log.log_start_offset = offset;
            log.clear(offset, now)?;
            log.forget_compaction_if_empty()
        })
    }

    /// Clears the log, its epochs and its producer state, which do not apply to the new records. Both are removed
    /// first, so that recovery after a crash does not find them with the new start.
    fn clear(&mut self, offset: Offset, now: Now) -> Result<(), LogError> {
        let snapshots = self.snapshots()?;
        self.drop_snapshots(snapshots)?;
        self.shared.remove_list()?;
        self.shared.dir.sync()?;
        Arc::make_mut(&mut self.epochs).clear();
        self.store_epochs(offset)?;
        self.start_segment_at(offset, 0, now)
    }

    /// Raises the log start offset. Records below it are deleted, and their files are removed by the next retention
    /// run. Never lowers it.
    pub fn advance_log_start(&mut self, offset: Offset) -> Result<(), LogError> {
        self.check_alive()?;
        let start = self.log_start_offset;
        let end = self.log_end_offset;
        if offset > end {
            return Err(LogError::OutOfRange { offset, start, end });
        }
        self.raise_log_start(offset);
        self.publish();
        Ok(())
    }

    pub(super) fn raise_log_start(&mut self, offset: Offset) {
        if offset > self.log_start_offset {
            self.log_start_offset = offset;
            Arc::make_mut(&mut self.epochs).truncate_from_start(offset);
        }
    }

    fn truncate_segment(&mut self, cut: CutPoint, now: Now) -> Result<(), LogError> {
        let CutPoint { nth, end_offset, kept } = cut;
        let segment = self.segments[nth].clone();
        if end_offset < self.log_start_offset {
            // The log start offset is within the batch that is removed, so nothing remains.
            return self.clear(self.log_start_offset, now);
        }
        if end_offset == segment.base_offset() {
            return self.start_segment_at(end_offset, nth, now);
        }
        // First, because recovery would take a gap before them for damage.
        self.remove_segments_from(nth + 1, now)?;
        if kept < segment.len() || segment.lacks_records() {
            let expected = Expected::new(&segment, kept, end_offset, self.epochs.clone());
            let closed =
                truncated_segment(&segment, Expected { min_end: end_offset, ..expected }, &self.config)?;
            for file in closed.write_indexes(true)? {
                self.pending.file(file);
            }
            closed.seal();
            Arc::make_mut(&mut self.segments)[nth] = closed;
        }
        self.start_segment_at(end_offset, nth + 1, now)
    }

    /// Starts a file at `base` below the end of an empty log, for a batch that contains the log start offset.
    pub(super) fn restart_below(&mut self, base: Offset, now: Now) -> Result<(), LogError> {
        self.change_files(|log| {
            let end_offset = log.log_end_offset;
            log.start_segment_at(base, 0, now)?;
            log.log_end_offset = end_offset;
            Ok(())
        })
    }

    /// Removes the segments from the nth on and starts an empty one at `offset`, the new log end offset.
    pub(super) fn start_segment_at(&mut self, offset: Offset, nth: usize, now: Now) -> Result<(), LogError> {
        let point = self.resume_point_before(offset, nth);
        if_exists(self.shared.dir.remove_file(RESUME_POINTS))?;
        let marker = if nth == 0 { self.mark_local_start(offset)? } else { None };
        self.remove_segments_from(nth, now)?;
        let fresh = new_segment(&self.shared.dir, offset, &self.config)?;
        Arc::make_mut(&mut self.segments).push(fresh.clone());
        self.active = Active::new(fresh, 0, now.wall);
        self.log_end_offset = offset;
        self.synced_end_offset = self.synced_end_offset.min(offset);
        self.durable.truncate(offset);
        self.compacted_end = self.compacted_end.min(offset);
        self.purged_end = self.purged_end.min(Some(offset));
        self.pending.invalidate_running();
        Arc::make_mut(&mut self.epochs).truncate_from_end(offset);
        self.restore_producers_at(offset, point, now)?;
        self.store_side_files(Occasion::Rebuild {
            needs_snapshot: nth > 0 && self.snapshot_at != Some(offset),
        })?;
        self.shared.dir.sync()?;
        if let Some(marker) = marker {
            self.shared.dir.remove_file(&marker)?;
            self.shared.dir.sync()?;
        }
        self.pending.names_changed();
        Ok(())
    }

    /// The last resume point of the segment before the nth, which ends at `end`. Known damage needs a full replay.
    fn resume_point_before(&self, end: Offset, nth: usize) -> Option<ResumePoint> {
        let segment = self.segments.get(nth.checked_sub(1)?)?;
        if self.lacks_producer_state || segment.needs_repair() {
            return None;
        }
        ResumePoint::find(segment, &Expected::new(segment, segment.len(), end, self.epochs.clone()), end)
    }

    fn remove_segments_from(&mut self, nth: usize, now: Now) -> Result<(), LogError> {
        let removed = Arc::make_mut(&mut self.segments).split_off(nth);
        Ok(removed.iter().rev().try_for_each(|segment| self.remove_files(segment, now))?)
    }

    /// Restores the producer state at `offset`. Snapshots above it contain truncated batches and are removed.
    pub(super) fn restore_producers_at(
        &mut self,
        offset: Offset,
        point: Option<ResumePoint>,
        now: Now,
    ) -> Result<(), LogError> {
        let (late, snapshots): (Vec<Offset>, Vec<Offset>) =
            self.snapshots()?.into_iter().partition(|at| *at > offset);
        self.drop_snapshots(late)?;
        self.snapshot_at = snapshots.last().copied();
        let (dir, segments) = (&self.shared.dir, &self.segments);
        self.expiry_file.truncate_to(dir, offset)?;
        let obsolete = Obsolete {
            producers: self.expiry_file.expired(&self.config, now.wall),
            high_watermark: if self.lacks_producer_state { 0 } else { self.producers.replicated_end() },
        };
        let replayed = match point.filter(|point| Some(point.end_offset()) > self.snapshot_at) {
            Some(mut point) => {
                point.producers.keep_unreplicated(&self.producers);
                replay_onto(point.producers, dir, &snapshots, segments, offset, obsolete)?
            }
            None => replay(dir, &snapshots, segments, offset, offset, obsolete)?,
        };
        (self.producers, self.lacks_producer_state) = (replayed.producers, !replayed.is_complete);
        if self.segments.iter().any(|segment| segment.needs_repair()) {
            self.shared.dir.report(DamageEvent::NeedsRepair);
        }
        Ok(())
    }

    /// The offsets of the producer snapshots, ascending.
    pub(super) fn snapshots(&self) -> Result<Vec<Offset>, LogError> {
        Ok(snapshots_in(&self.shared.dir)?)
    }

    pub(super) fn drop_snapshots(
        &mut self,
        snapshots: impl IntoIterator<Item = Offset>,
    ) -> Result<(), LogError> {
        for at in snapshots {
            if_exists(self.shared.dir.remove_file(&file_name(at, SNAPSHOT)))?;
            self.pending.names_changed();
        }
        Ok(())
    }
}

/// Truncates `segment` to the expected length and end offset, as a new and durable segment with its indexes in memory.
fn truncated_segment(
    segment: &Segment,
    expected: Expected,
    config: &LogConfig,
) -> Result<Arc<Segment>, LogError> {
    let (kept, offset) = (expected.len, expected.max_end);
    segment.write_indexes(false)?;
    let file = segment.open(Open::Create)?;
    let closed = Arc::new(Segment::new(segment.dir().clone(), segment.base_offset(), kept));
    closed.health.lock().traits = Traits { ends_exactly: true, ..segment.traits() };
    let missing_aborts = segment.health.lock().missing_aborts.clone();
    closed.health.lock().missing_aborts.extend(missing_aborts.iter().filter(|txn| txn.last_offset < offset));
    if segment.is_trusted(0..kept) {
        closed.health.lock().trust(0..kept);
    }
    let is_valid = !segment.needs_repair() && closed.load_indexes(config.segment_index_bytes as usize)?;
    let was_full = closed.index_is_full();
    closed.truncate_indexes(offset);
    if !is_valid || resume(&closed, config)?.is_none() || (was_full && observe_timestamps(&closed).is_err()) {
        rebuild(&closed, None, expected, Durability::COMPLETE, config)?;
        match segment.aborted_txns() {
            Ok(aborted) => aborted.into_iter().for_each(|txn| closed.add_aborted(txn)),
            Err(_) => closed.health.lock().traits.aborted = AbortedIndex::Invalid,
        }
        closed.truncate_indexes(offset);
    }
    file.set_len(closed.len())?;
    file.sync()?;
    Ok(closed)
}

/// A full time index has skipped entries. After a truncation it may lack the latest remaining timestamp.
fn observe_timestamps(segment: &Segment) -> Result<(), LogError> {
    for found in segment.scan(0, segment.len())? {
        let header = found?.header;
        segment
            .observe_timestamp(TimeEntry { timestamp: header.max_timestamp, offset: header.last_offset() });
    }
    Ok(())
}
