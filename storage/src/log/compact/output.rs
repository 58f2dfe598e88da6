//! Writes the compacted batches to new segments, in files with the suffix `.cleaned`.

use std::sync::Arc;

use crate::batch::{BatchHeader, EndTxn};
use crate::log::{LogConfig, Offset};
use crate::producers::{Obsolete, Producers};
use crate::segment::Segment;
use crate::segment::builder::SegmentBuilder;
use crate::segment::directory::Directory;
use crate::segment::names::CLEANED;
use crate::time::Wall;

use super::filter::emptied;
use super::times::SegmentTimes;
use super::{CompactionError, CompactionRules};

/// Kafka stores positions as signed integers of 32 bits.
const MAX_SEGMENT_BYTES: u64 = i32::MAX as u64;

pub(super) struct Output<'a> {
    dir: Arc<Directory>,
    config: &'a LogConfig,
    /// The start of the round.
    now: Wall,
    current: Option<OpenSegment>,
    done: Vec<Arc<Segment>>,
    /// The size of all new segments.
    bytes: u64,
    /// Finds the aborted transactions whose data is left, like recovery.
    producers: Producers,
    /// The times of the source segment.
    source: SegmentTimes,
    /// The last batch of the source, if it was removed.
    removed: Option<BatchHeader>,
    /// The offset after the last batch of the source.
    end: Offset,
}

struct OpenSegment {
    builder: SegmentBuilder,
    /// The times of its sources.
    times: SegmentTimes,
}

impl<'a> Output<'a> {
    pub fn new(dir: Arc<Directory>, rules: &'a CompactionRules, start: Offset) -> Output<'a> {
        Output {
            dir,
            config: &rules.config,
            now: rules.now,
            current: None,
            done: Vec::new(),
            bytes: 0,
            producers: Producers::starting_at(start),
            source: SegmentTimes::default(),
            removed: None,
            end: start,
        }
    }

    /// Continues with a source segment that ends at `end`: in the current new segment if the configuration allows its
    /// size and the times of its records, otherwise in another.
    pub(crate) fn begin_source(&mut self, source: &Segment, end: Offset) -> Result<(), CompactionError> {
        self.source = SegmentTimes::of(source).inspect_err(|error| source.note_error(error))?;
        let can_merge = self.can_merge(source, self.source, end);
        match self.current.as_mut().filter(|_| can_merge) {
            Some(current) => current.times = current.times.merged(self.source),
            None => self.start_segment(source.base_offset())?,
        }
        Ok(())
    }

    /// Whether the output has the size of a segment, and would continue with a new one for this source.
    pub(crate) fn is_full_before(&self, source: &Segment, end: Offset) -> bool {
        self.bytes >= u64::from(self.config.segment_bytes)
            && SegmentTimes::of(source).is_ok_and(|times| !self.can_merge(source, times, end))
    }

    fn can_merge(&self, source: &Segment, times: SegmentTimes, end: Offset) -> bool {
        self.current.as_ref().is_some_and(|current| {
            current.has_space_for(source, end, self.config)
                && current.times.can_merge(times, self.config, self.now)
        })
    }

    /// Adds a batch.
    pub fn push(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        marker: Option<EndTxn>,
    ) -> Result<(), CompactionError> {
        // A new delete horizon can make a batch larger.
        let is_too_large = |current: &OpenSegment| {
            !current.builder.segment.is_empty()
                && current.builder.segment.len() + bytes.len() as u64 > MAX_SEGMENT_BYTES
        };
        if self.current.as_ref().is_none_or(is_too_large) {
            self.start_segment(self.end)?;
        }
        self.bytes += bytes.len() as u64;
        let aborted = self.producers.replay(header, marker, Obsolete::ALL);
        if let Some(current) = &mut self.current {
            current.builder.push(header, bytes)?;
            aborted.into_iter().for_each(|txn| current.builder.segment.add_aborted(txn));
        }
        (self.removed, self.end) = (None, header.next_offset());
        Ok(())
    }

    /// Skips a batch that has lost all records.
    pub fn skip(&mut self, header: &BatchHeader) {
        (self.removed, self.end) = (Some(*header), header.next_offset());
    }

    /// Completes all segments.
    pub fn finish(mut self) -> Result<Vec<Arc<Segment>>, CompactionError> {
        self.finish_segment()?;
        Ok(self.done)
    }

    fn start_segment(&mut self, base: Offset) -> Result<(), CompactionError> {
        self.finish_segment()?;
        let builder = SegmentBuilder::create(&self.dir, base, CLEANED, self.config)?;
        self.current = Some(OpenSegment { builder, times: self.source });
        Ok(())
    }

    /// Makes the current segment durable. Its last batch must end where the next segment begins.
    fn finish_segment(&mut self) -> Result<(), CompactionError> {
        if let Some(last) = self.removed.take()
            && self.current.is_some()
        {
            let empty = emptied(&last)?;
            self.push(&empty.header, &empty.to_bytes(), None)?;
        }
        if let Some(current) = self.current.take() {
            self.done.push(current.builder.finish(Some(current.times.modified))?);
        }
        Ok(())
    }
}

impl OpenSegment {
    fn has_space_for(&self, source: &Segment, end: Offset, config: &LogConfig) -> bool {
        self.builder.segment.len() + source.len() <= u64::from(config.segment_bytes)
            && !self.builder.segment.index_is_full()
            && end - self.builder.segment.base_offset() <= i64::from(i32::MAX)
    }
}
