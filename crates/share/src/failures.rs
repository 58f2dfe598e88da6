//! The leader's index of the records that the group has given up, with the changes that are not yet written.

mod spans;

use crate::offsets::OffsetRange;
use common::types::{GivenUpIndex, GivenUpRange, Offset, RedriveSource, TopicPartition};
#[cfg(test)]
pub(crate) use spans::IndexSizes;
use spans::Packing;
pub use spans::{FoundLetter, FoundLetters, LetterSearch, MergedRecords, RecoveredRecords};
pub(crate) use spans::{IndexRead, IndexReply};

/// The ranges of a full index. A snapshot of the share coordinator contains all of them.
pub const MAX_RANGES: usize = 50_000;
/// The same for a group without a dead-letter topic, which can redrive only single records.
pub(crate) const MAX_RANGES_WITHOUT_LETTERS: usize = 1_000;

#[derive(Default)]
pub struct Failures {
    index: GivenUpIndex,
    /// Offsets whose entries have changed since the last write began.
    changed: Vec<OffsetRange>,
    /// The same for the write in flight.
    in_flight: Vec<OffsetRange>,
    /// Only records with a copy have entries below it.
    log_start: Offset,
    /// The partition of the last dead letters, and its log start offset.
    letters_start: Option<(TopicPartition, Offset)>,
    /// Records with a copy that a redrive has not found in the log, although it has older ones.
    lost: GivenUpIndex,
    packing: Packing,
}

impl Failures {
    pub fn stored(index: GivenUpIndex) -> Failures {
        let mut failures = Failures { index, ..Failures::default() };
        failures.packing.retained_from = Some(0);
        failures
    }

    /// Begins the index of a group whose outcomes below `end` are unknown.
    pub fn begin(end: Offset) -> Failures {
        let changed = vec![OffsetRange { first: 0, last: end }];
        Failures { changed, ..Failures::stored(GivenUpIndex::unknown_below(end)) }
    }

    pub fn within(&self, offsets: OffsetRange) -> impl Iterator<Item = GivenUpRange> {
        self.index.within(offsets.first, offsets.last)
    }

    pub fn set(&mut self, range: GivenUpRange) {
        self.index.apply(range);
        self.changed.push(range.into());
    }

    /// Adds records. Those that were given up before keep their source.
    pub fn gave_up(&mut self, offsets: OffsetRange) {
        let known: Vec<_> = self.within(offsets).collect();
        self.set(offsets.with_source(Some(RedriveSource::Log)));
        known.into_iter().for_each(|range| self.index.apply(range));
    }

    /// Notes that the log has no records at these offsets, and forgets those without a copy.
    pub fn missing(&mut self, offsets: OffsetRange) {
        for range in Vec::from_iter(self.within(offsets)) {
            if range.letters().is_some() {
                self.lost.apply(range);
            } else {
                self.set(GivenUpRange { source: None, ..range });
            }
        }
    }

    pub fn lost(&self) -> impl Iterator<Item = OffsetRange> {
        self.lost.within(0, Offset::MAX).map(OffsetRange::from)
    }

    /// The first record from `first` on that only its copy has preserved from a loss or from compaction.
    pub(crate) fn next_lost(&self, first: Offset) -> Option<Offset> {
        Some(self.lost.within(first, Offset::MAX).next()?.first)
    }

    /// Removes records whose acceptance is written.
    pub fn accepted(&mut self, offsets: OffsetRange) {
        self.index.apply(offsets.with_source(None));
        self.lost.apply(offsets.with_source(None));
    }

    pub(crate) fn log_start_moved(&mut self, log_start: Offset) {
        if log_start > self.log_start {
            let deleted =
                self.index.within(self.log_start, log_start - 1).filter(|range| range.letters().is_none());
            deleted
                .collect::<Vec<_>>()
                .into_iter()
                .for_each(|range| self.set(GivenUpRange { source: None, ..range }));
            self.log_start = log_start;
        }
    }

    /// Forgets the deleted records whose dead letters are deleted too: those in `at` below `start`, and those in
    /// partitions that no longer exist.
    pub(crate) fn letters_start_moved(
        &mut self,
        at: TopicPartition,
        start: Offset,
        exists: impl Fn(TopicPartition) -> bool,
    ) {
        if self.letters_start.replace((at, start)) == Some((at, start)) {
            return;
        }
        let is_gone = |range: &GivenUpRange| {
            range.letters().is_some_and(|own| if own.at == at { own.last < start } else { !exists(own.at) })
        };
        let gone: Vec<_> = self.index.within(0, self.log_start - 1).filter(is_gone).collect();
        gone.into_iter().for_each(|range| self.set(GivenUpRange { source: None, ..range }));
    }

    /// Makes room in a full index that spans cannot shrink. `start` is the start offset of the group.
    pub fn limit(&mut self, has_dead_letter_topic: bool, start: Offset) {
        if !has_dead_letter_topic {
            self.merge(MAX_RANGES_WITHOUT_LETTERS, self.log_start, start);
        } else if self.index.range_count() > MAX_RANGES && !self.is_packing() {
            // Only ranges that a queue retains anyway, because of an earlier record without a copy.
            let retained = self.index.within(self.log_start, Offset::MAX).find(GivenUpRange::is_retained);
            retained.into_iter().for_each(|retained| self.merge(MAX_RANGES, retained.last + 1, start));
        }
    }

    /// Joins the oldest ranges from `from` on if there are more than `max`. The outcomes between them become unknown,
    /// but no record is lost: a queue retains all of them. Copies below `start` stay, as a queue may be deleting their
    /// records.
    fn merge(&mut self, max: usize, from: Offset, start: Offset) {
        let Some(excess) = self.index.range_count().checked_sub(max + 1) else { return };
        let copied = self.index.within(from, start - 1).filter(|range| range.letters().is_some()).last();
        let first = copied.map_or(from, |range| range.last + 1);
        let oldest: Vec<_> = self.index.within(first, Offset::MAX).take(excess + 2 + max / 8).collect();
        let (Some(first), Some(last)) = (oldest.first(), oldest.last()) else { return };
        let has_letter = oldest.iter().any(|range| range.source != Some(RedriveSource::Log));
        let source = Some(if has_letter { RedriveSource::Merged } else { RedriveSource::Log });
        if oldest.len() > 1 || first.source != source {
            self.set(GivenUpRange { first: first.first, last: last.last, source });
            if has_letter {
                self.packing.retained_from = Some(self.log_start);
            }
        }
    }

    /// The changes for a write in which the `accepted` records are accepted.
    pub(crate) fn begin_write(&mut self, mut accepted: Vec<OffsetRange>) -> Vec<GivenUpRange> {
        self.in_flight = std::mem::take(&mut self.changed);
        self.in_flight.sort_by_key(|offsets| (offsets.first, offsets.last));
        self.in_flight.dedup_by(|next, kept| {
            let is_joined = next.first <= kept.last + 1;
            if is_joined {
                kept.last = kept.last.max(next.last);
            }
            is_joined
        });
        let mut changes = vec![];
        for offsets in &self.in_flight {
            changes.push(offsets.with_source(None));
            changes.extend(self.within(*offsets));
        }
        accepted.retain(|offsets| self.within(*offsets).next().is_some());
        changes.extend(accepted.iter().map(|offsets| offsets.with_source(None)));
        self.in_flight.extend(accepted);
        changes
    }

    /// The share coordinator may have applied the write or not.
    pub fn write_failed(&mut self) {
        self.changed.append(&mut self.in_flight);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{LeaderEpoch, Uuid};

    const LETTERS: TopicPartition = TopicPartition { topic: Uuid::nil(), partition: 0 };

    /// Every tenth record has a dead letter with a copy.
    fn copied(count: i64) -> Failures {
        let mut failures = Failures::default();
        for nth in 0..count {
            let source = Some(RedriveSource::Copy { at: LETTERS, shift: -9 * nth, epoch: LeaderEpoch(0) });
            failures.set(GivenUpRange { first: 10 * nth, last: 10 * nth, source });
        }
        failures
    }

    fn shown(failures: &Failures) -> Vec<(Offset, Offset, bool)> {
        failures
            .index
            .within(0, Offset::MAX)
            .map(|range| (range.first, range.last, range.is_retained()))
            .collect()
    }

    #[test]
    fn a_merge_retains_new_records_and_forgets_no_copy_that_is_needed() {
        let mut failures = copied(5);
        failures.log_start_moved(5);
        failures.merge(2, 5, 15);
        assert_eq!(shown(&failures), [(0, 0, false), (10, 10, false), (20, 40, true)]);
    }

    #[test]
    fn only_ranges_after_a_retained_record_are_merged() {
        let count = MAX_RANGES as i64 + 10;
        let mut failures = copied(count);
        failures.set_sizes(IndexSizes { ranges: usize::MAX / 2, ..IndexSizes::USUAL });
        failures.limit(true, 0);
        assert_eq!(failures.index.range_count() as i64, count);
        failures.set(OffsetRange::single(15).with_source(Some(RedriveSource::Retained)));
        failures.limit(true, 0);
        assert_eq!(shown(&failures)[..3], [(0, 0, false), (10, 10, false), (15, 15, true)]);
        assert!(failures.index.range_count() < MAX_RANGES);
    }

    #[test]
    fn a_record_is_forgotten_once_neither_topic_contains_it() {
        let mut failures = copied(3);
        failures.log_start_moved(15);
        failures.letters_start_moved(LETTERS, 1, |_| true);
        assert_eq!(shown(&failures), [(10, 10, false), (20, 20, false)]);
        failures.letters_start_moved(TopicPartition { partition: 1, ..LETTERS }, 0, |_| false);
        assert_eq!(shown(&failures), [(20, 20, false)]);
    }
}
