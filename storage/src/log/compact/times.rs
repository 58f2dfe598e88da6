//! The times that decide which neighbouring segments compaction merges.

use crate::log::LogConfig;
use crate::segment::Segment;
use crate::segment::scan::ScanError;
use crate::time::Wall;

/// The times of a segment, by which its records expire.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SegmentTimes {
    /// `None` without records.
    records: Option<RecordTimes>,
    /// The modification time of the log file, from which records without a timestamp expire.
    pub modified: Wall,
}

#[derive(Clone, Copy, Debug)]
struct RecordTimes {
    /// The timestamp of the first record in milliseconds, -1 without one.
    first: i64,
    /// The time from which retention counts.
    newest: i64,
}

impl SegmentTimes {
    pub fn of(segment: &Segment) -> Result<SegmentTimes, ScanError> {
        let modified = segment.modified()?;
        let Some(newest) = segment.retention_time()? else {
            return Ok(SegmentTimes { records: None, modified });
        };
        let mut batches = segment.scan(0, segment.len())?;
        // Compaction leaves batches without records.
        let first = batches.find(|batch| batch.as_ref().map_or(true, |batch| batch.header.count > 0));
        let first = first.transpose()?.map_or(newest, |batch| batch.header.max_timestamp);
        Ok(SegmentTimes { records: Some(RecordTimes { first, newest }), modified })
    }

    /// The times of a segment with the records of this one and the next.
    pub fn merged(self, next: SegmentTimes) -> SegmentTimes {
        let records = match (self.records, next.records) {
            (Some(RecordTimes { first, newest }), Some(next)) => {
                Some(RecordTimes { first, newest: newest.max(next.newest) })
            }
            (records, next) => records.or(next),
        };
        SegmentTimes { records, modified: self.modified.max(next.modified) }
    }

    /// Whether retention may remove the records of both segments together.
    ///
    /// With `delete` in the policy, a merged segment covers at most `segment.ms`, like one that the log's writer fills.
    /// The limit applies to the first record: between the newest records of two segments, each round would add
    /// `segment.ms` to the life of the same records. Records without a timestamp are never merged: their age is unknown
    /// once they share a file with newer ones.
    pub(crate) fn can_merge(self, next: SegmentTimes, config: &LogConfig, now: Wall) -> bool {
        let (Some(own), Some(next)) = (self.records, next.records) else { return true };
        let has_expired = |times: RecordTimes| config.has_expired(times.newest, now);
        let covered = own.newest.max(next.newest).saturating_sub(own.first.min(next.first));
        !config.delete || (!has_expired(own) && !has_expired(next) && covered <= config.segment_ms as i64)
    }
}
