//! Delays the upload of closed segments: `remote.copy.lag.ms` and `remote.copy.lag.bytes`.

use common::types::{Offset, Wall};
use config::{RetentionLimits, TopicConfig};
use storage::log::SegmentExtent;

/// A segment is due once it reaches either limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyLag {
    ms: Option<u64>,
    bytes: Option<u64>,
}

impl CopyLag {
    /// `None` if uploads are not delayed. No limit exceeds local retention, which would wait for the upload. A
    /// compacted topic has no delay, because its compaction waits for the upload too.
    pub(in crate::partition) fn of(topic: &TopicConfig, local: &RetentionLimits) -> Option<CopyLag> {
        let limit =
            |own: i64, retention: Option<u64>| u64::try_from(own).ok().into_iter().chain(retention).min();
        let ms = limit(topic.tiering.copy_lag_ms, local.ms);
        let bytes = limit(topic.tiering.copy_lag_bytes, local.bytes);
        (ms != Some(0) && bytes != Some(0) && !topic.cleanup.compact).then_some(CopyLag { ms, bytes })
    }

    /// The end of the due segments. `segments` ends with the active one. An unknown or future time counts as due.
    pub(in crate::partition) fn due_end(self, segments: &[SegmentExtent], now: Wall) -> Offset {
        let Some((active, closed)) = segments.split_last() else { return 0 };
        let mut newer = active.bytes + closed.iter().map(|segment| segment.bytes).sum::<u64>();
        let is_due = |segment: &&SegmentExtent| {
            newer -= segment.bytes;
            let age =
                segment.newest.and_then(|newest| u64::try_from(now.unix_ms().saturating_sub(newest)).ok());
            self.bytes.is_some_and(|limit| newer >= limit)
                || self.ms.is_some_and(|limit| age.is_none_or(|age| age >= limit))
        };
        closed.iter().take_while(is_due).last().map_or(0, |last| last.offsets.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_is_due_by_its_age_or_by_the_bytes_after_it() {
        let segment = |start: Offset, newest| SegmentExtent { offsets: start..start + 10, bytes: 10, newest };
        let due_end = |first, ms, bytes| {
            let segments = [segment(0, first), segment(10, Some(60)), segment(20, None)];
            CopyLag { ms, bytes }.due_end(&segments, Wall::from_unix_ms(100))
        };
        assert_eq!([51, 50, 40].map(|ms| due_end(Some(50), Some(ms), None)), [0, 10, 20]);
        assert_eq!([21, 20, 10].map(|bytes| due_end(Some(50), Some(99), Some(bytes))), [0, 10, 20]);
        assert_eq!([None, Some(101)].map(|first| due_end(first, Some(99), None)), [10, 10]);
        assert_eq!(due_end(None, None, None), 0);
    }
}
