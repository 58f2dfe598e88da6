//! Lookups by timestamp. An index gives the position to start from, and the batches are scanned from there.

use bytes::Bytes;

use crate::batch::{RawBatch, record_times};
use crate::epochs::LeaderEpoch;
use crate::index::TimeEntry;
use crate::segment::Segment;
use crate::segment::scan::{Scan, ScannedBatch, read_batch};

use super::Offset;
use super::error::ReadError;
use super::reader::{LogReader, ViewError};
use super::view::LogView;

/// Limit for the decompressed records of one batch, far above the limit for producers. The records are streamed, not
/// held in memory.
const DECOMPRESSED_LIMIT: usize = 1 << 30;

/// The result of a lookup by timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampedOffset {
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

impl LogReader {
    /// The first record below offset `below` with at least `timestamp`.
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
                if let Some(entry) = view.segments[nth].latest_timestamp()?
                    && latest.is_none_or(|(l, _)| entry.timestamp > l.timestamp)
                {
                    latest = Some((entry, nth));
                }
            }
            match latest {
                Some((entry, nth)) => first_at_or_after(view, nth, entry.timestamp, below),
                None => Ok(None),
            }
        })
    }
}

/// The first record of the nth segment, from the log start offset on, with at least `timestamp`.
fn first_at_or_after(
    view: &LogView,
    nth: usize,
    timestamp: i64,
    below: Offset,
) -> Result<Option<TimestampedOffset>, ViewError> {
    let segment = &*view.segments[nth];
    let len = view.len_of(nth);
    if segment.latest_timestamp()?.is_none_or(|latest| latest.timestamp < timestamp) {
        return Ok(None);
    }
    let from = segment.offset_before(timestamp)?.max(view.log_start_offset);
    let wanted =
        |at: i64, offset: Offset| at >= timestamp && offset >= view.log_start_offset && offset < below;
    let Some(at) = segment.find(from, len)? else { return Ok(None) };
    for found in Scan::new(segment.file()?, at, len) {
        let found = found?;
        if found.header.base_offset >= below {
            break;
        }
        if found.header.max_timestamp >= timestamp
            && let Some(record) = first_record(segment, &found, wanted)?
        {
            return Ok(Some(record));
        }
    }
    Ok(None)
}

fn first_record(
    segment: &Segment,
    found: &ScannedBatch,
    wanted: impl Fn(i64, Offset) -> bool,
) -> Result<Option<TimestampedOffset>, ViewError> {
    let bytes = Bytes::from(read_batch(&*segment.file()?, found)?);
    let batch = RawBatch { header: found.header, bytes };
    for record in record_times(&batch, DECOMPRESSED_LIMIT).map_err(ReadError::from)? {
        let (timestamp, offset) = record.map_err(ReadError::from)?;
        if wanted(timestamp, offset) {
            let leader_epoch = found.header.partition_leader_epoch;
            return Ok(Some(TimestampedOffset { timestamp, offset, leader_epoch }));
        }
    }
    Ok(None)
}
