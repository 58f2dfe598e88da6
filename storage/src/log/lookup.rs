//! Lookups by timestamp. An index gives the position to start from, and the batches are scanned from there.

use crate::batch::{RawBatch, record_times};
use crate::epochs::LeaderEpoch;
use crate::index::TimeEntry;
use crate::segment::scan::ScanError;
use crate::segment::window::BLOCK_BYTES;

use super::Offset;
use super::error::ReadError;
use super::reader::{LogReader, ViewError};
use super::view::LogView;

const MAX_SCANNED_BYTES: u64 = 16 << 20;

/// The result of a lookup by timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampedOffset {
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

impl LogReader {
    /// The first local record below offset `below` with at least `timestamp`.
    pub fn offset_for_timestamp(
        &self,
        timestamp: i64,
        below: Offset,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        self.with_view(|view| {
            for nth in view.segment_of(view.log_start_offset)..view.segments.len() {
                if let Some(found) = first_at_or_after(view, nth, timestamp, below)? {
                    return Ok(Some(found));
                }
            }
            Ok(None)
        })
    }

    /// The first record with the latest timestamp of the log, if its offset is below `below`.
    pub fn offset_of_max_timestamp(&self, below: Offset) -> Result<Option<TimestampedOffset>, ReadError> {
        self.with_view(|view| {
            let mut latest: Option<(TimeEntry, usize)> = None;
            for nth in view.segment_of(view.log_start_offset)..view.segments.len() {
                if let Some(entry) = latest_timestamp(view, nth)?
                    && latest.is_none_or(|(l, _)| entry.timestamp > l.timestamp)
                {
                    latest = Some((entry, nth));
                }
            }
            let Some((entry, nth)) = latest else { return Ok(None) };
            let found = match first_at_or_after(view, nth, entry.timestamp, Offset::MAX)? {
                None if entry.timestamp >= 0 => scan_for_latest(view)?,
                found => found,
            };
            Ok(found.filter(|found| found.offset < below))
        })
    }
}

/// Finds the latest record if no record has the latest timestamp of the batch headers: that may be a time of arrival.
fn scan_for_latest(view: &LogView) -> Result<Option<TimestampedOffset>, ViewError> {
    let mut latest: Option<TimestampedOffset> = None;
    // From the end, because later segments tend to rule out earlier ones.
    for nth in (view.segment_of(view.log_start_offset)..view.segments.len()).rev() {
        let mut least = latest.map_or(0, |latest| latest.timestamp);
        if latest_timestamp(view, nth)?.is_none_or(|entry| entry.timestamp < least) {
            continue;
        }
        let mut batches = view.batches(nth, view.segments[nth].base_offset().max(view.log_start_offset))?;
        while let Some(batch) = batches.next_batch()? {
            if batch.header.max_timestamp >= least
                && let Some(found) =
                    latest_record(&batch, view.log_start_offset)?.filter(|it| it.timestamp >= least)
            {
                (latest, least) = (Some(found), found.timestamp.saturating_add(1));
            }
        }
    }
    Ok(latest)
}

/// The first record of a batch with its latest timestamp, from the offset `start` on.
fn latest_record(batch: &RawBatch, start: Offset) -> Result<Option<TimestampedOffset>, ReadError> {
    let mut latest: Option<TimestampedOffset> = None;
    for record in record_times(batch)? {
        let (timestamp, offset) = record?;
        if offset >= start && latest.is_none_or(|latest| timestamp > latest.timestamp) {
            let leader_epoch = batch.header.partition_leader_epoch;
            latest = Some(TimestampedOffset { timestamp, offset, leader_epoch });
        }
    }
    Ok(latest)
}

/// A small active segment has no checksummed timestamp after a restart, and is cheap to scan once.
fn latest_timestamp(view: &LogView, nth: usize) -> Result<Option<TimeEntry>, ScanError> {
    let segment = &view.segments[nth];
    if nth + 1 == view.segments.len() && segment.len() < MAX_SCANNED_BYTES {
        segment.verify_latest()?;
    }
    segment.latest_timestamp()
}

/// The first record of the nth segment, from the log start offset on, with at least `timestamp`.
fn first_at_or_after(
    view: &LogView,
    nth: usize,
    timestamp: i64,
    below: Offset,
) -> Result<Option<TimestampedOffset>, ViewError> {
    let segment = &*view.segments[nth];
    if latest_timestamp(view, nth)?.is_none_or(|latest| latest.timestamp < timestamp) {
        return if may_be_missing(view, nth, timestamp) {
            Err(ScanError::AwaitsRepair.into())
        } else {
            Ok(None)
        };
    }
    let from = segment.offset_before(timestamp)?.max(view.log_start_offset);
    let wanted =
        |at: i64, offset: Offset| at >= timestamp && offset >= view.log_start_offset && offset < below;
    let mut batches = view.batches(nth, from)?;
    batches.window.read_bytes = 4 * BLOCK_BYTES;
    while let Some(batch) = batches.next_batch()?.filter(|batch| batch.header.base_offset < below) {
        if batch.header.max_timestamp >= timestamp
            && let Some(record) = first_record(&batch, wanted)?
        {
            return Ok(Some(record));
        }
    }
    Ok(None)
}

/// Whether the record may be in a damaged part of the nth segment, because the next segment does not begin earlier.
fn may_be_missing(view: &LogView, nth: usize, timestamp: i64) -> bool {
    let next = || view.batches(nth + 1, view.end_offset_of(nth)).ok()?.next_header().ok()?;
    let is_next_earlier =
        || nth + 1 < view.segments.len() && next().is_some_and(|first| first.max_timestamp < timestamp);
    view.segments[nth].lacks_records() && !is_next_earlier()
}

/// The first record of a batch whose timestamp and offset are `wanted`.
pub fn first_record(
    batch: &RawBatch,
    wanted: impl Fn(i64, Offset) -> bool,
) -> Result<Option<TimestampedOffset>, ReadError> {
    for record in record_times(batch)? {
        let (timestamp, offset) = record?;
        if wanted(timestamp, offset) {
            let leader_epoch = batch.header.partition_leader_epoch;
            return Ok(Some(TimestampedOffset { timestamp, offset, leader_epoch }));
        }
    }
    Ok(None)
}
