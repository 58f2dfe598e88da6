//! The local part of a tiered log (KIP-405).
//!
//! ```text
//!   log start          local log start        uploaded end      log end
//!       ├─── only remote ─────┼──── both tiers ────┼── only local ──┤
//! ```
//! The epoch history covers both tiers. The log knows nothing else about the remote one.

use std::ops::Range;
use std::sync::Arc;

use super::recover::read_snapshot;
use super::{LogError, LogReader, LogView, LogWriter, Offset};
use crate::disk::{Open, replace_file};
use crate::epochs::EpochCache;
use crate::producers::Producers;
use crate::segment::Segment;
use crate::segment::names::{LOCAL_START, SNAPSHOT, file_name};
use crate::time::Now;

/// A segment of either tier, as retention sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentExtent {
    pub offsets: Range<Offset>,
    pub bytes: u64,
    /// The time from which `retention.ms` runs, in milliseconds since the epoch. `None` if it is unknown.
    pub newest: Option<i64>,
}

/// The state after the remote records that a follower skips.
#[derive(Clone, Debug)]
pub struct RemoteStart {
    pub log_start_offset: Offset,
    /// Its end becomes the local log start offset.
    pub producers: Producers,
    pub epochs: EpochCache,
}

impl LogView {
    pub fn active_base_offset(&self) -> Offset {
        self.segments.last().map_or(self.log_end_offset, |active| active.base_offset())
    }

    /// All segments. The active one has no time, because it can still change. Blocks.
    pub fn extents(&self) -> Vec<SegmentExtent> {
        let extent = |nth: usize| {
            let segment = &self.segments[nth];
            let is_final = nth + 1 < self.segments.len() && !segment.needs_repair();
            let time = is_final.then(|| segment.retention_time().ok()).flatten();
            // Local retention, which is never the longer one, verifies the time once it has expired.
            let time = time.filter(|time| time.is_none() || segment.verified_latest().is_some());
            let offsets = segment.base_offset()..self.end_offset_of(nth);
            SegmentExtent { offsets, bytes: self.len_of(nth), newest: time.map(|time| time.unwrap_or(0)) }
        };
        (0..self.segments.len()).map(extent).collect()
    }
}

impl LogReader {
    /// The producer state at the start of a segment. `None` if its snapshot is missing or damaged. Blocks.
    pub fn producers_at(&self, offset: Offset) -> Option<Producers> {
        read_snapshot(&self.shared().dir, offset).ok()
    }
}

impl LogWriter {
    pub fn local_log_start_offset(&self) -> Offset {
        if self.config.is_tiered { self.view().local_log_start_offset() } else { self.log_start_offset }
    }

    /// The records below this offset enter the object store together, and leave the disk together: they may lack
    /// tombstones and markers that another copy of the earlier records needs. 0 once the log starts in the store.
    pub fn indivisible_end(&self) -> Offset {
        let is_whole = self.segments[0].base_offset() <= self.log_start_offset;
        let is_compacted = self.config.compact || self.compacted_end > 0;
        if is_whole && is_compacted { self.purged_end() } else { 0 }
    }

    /// The number of segments that can be removed, if the first `count` are due.
    pub(super) fn divisible_count(&self, count: usize) -> usize {
        let splits = |next: &Arc<Segment>| next.base_offset() < self.indivisible_end();
        if self.config.is_tiered && self.segments.get(count).is_some_and(splits) {
            count.min(self.view().segment_of(self.log_start_offset))
        } else {
            count
        }
    }

    /// Removes all segments durably, and continues after the remote records. A crash leaves that state, a part of the
    /// old log, or an empty one.
    #[expect(clippy::disallowed_methods, reason = "the ban applies to the callers of this method")]
    pub fn restart_after_remote(&mut self, start: &RemoteStart, now: Now) -> Result<(), LogError> {
        let offset = start.producers.end();
        self.truncate_fully_and_start_at(start.log_start_offset.max(self.log_start_offset).min(offset), now)?;
        self.change_files(|log| {
            let shared = log.shared.clone();
            let dir = &shared.dir;
            log.epochs = Arc::new(start.epochs.clone());
            Arc::make_mut(&mut log.epochs).truncate_from_end(offset);
            log.store_epochs(offset)?;
            replace_file(
                dir.disk(),
                &dir.join(&file_name(offset, SNAPSHOT)),
                &start.producers.encode_complete_snapshot(),
            )?;
            log.start_segment_at(offset, 0, now)
        })
    }

    /// Lets the empty log of a topic that was restored from a backup continue after its remote records. Returns the
    /// offset up to which that proves the log committed.
    #[expect(clippy::disallowed_methods, reason = "the ban applies to the callers of this method")]
    pub fn skip_restored(&mut self, restored: &Range<Offset>, now: Now) -> Result<Offset, LogError> {
        if self.config.is_tiered
            && self.log_start_offset == self.log_end_offset
            && self.log_end_offset < restored.end
        {
            let (producers, epochs) = (Producers::starting_at(restored.end), EpochCache::default());
            self.restart_after_remote(
                &RemoteStart { log_start_offset: restored.start, producers, epochs },
                now,
            )?;
        }
        Ok(restored.end.min(self.local_log_start_offset()))
    }

    /// Ensures that recovery continues at `offset` if it finds no segment. Returns the file to remove afterwards.
    pub(super) fn mark_local_start(&self, offset: Offset) -> Result<Option<String>, LogError> {
        if !self.config.is_tiered || offset <= self.log_start_offset {
            return Ok(None);
        }
        let name = file_name(offset, LOCAL_START);
        self.shared.dir.open_file(&name, Open::Create)?;
        self.shared.dir.sync()?;
        Ok(Some(name))
    }

    /// The offset up to which retention may remove segments, and the one up to which it does so regardless of their
    /// age: the remote copy replaces a damaged segment.
    pub(super) fn removal_limits(&self, uploaded_end: Offset) -> (Offset, Offset) {
        if !self.config.is_tiered {
            return (Offset::MAX, 0);
        }
        let uploaded = self.segments.windows(2).take_while(|pair| pair[1].base_offset() <= uploaded_end);
        let damaged = uploaded.filter(|pair| pair[0].lacks_records()).last();
        let limit = uploaded_end.min(self.active.segment.base_offset()).max(self.log_start_offset);
        let end = damaged.map(|pair| pair[1].base_offset().max(self.indivisible_end()));
        let mut bases = self.segments.iter().map(|segment| segment.base_offset());
        (limit, end.and_then(|end| bases.find(|base| *base >= end)).unwrap_or(0))
    }
}
