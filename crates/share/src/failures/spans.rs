//! Keeps the index small: the oldest copied records become spans, whose dead letters name them.
//!
//! ```text
//!   Merged ──► recover ──► Copy ──► pack ──► Span ──► unpack, for a redrive ──► Copy
//! ```
//! Each step reads dead letters, and one runs at a time. A span is made only of dead letters that agree with the index,
//! and these never change. It therefore names no record that was accepted, discarded or forged: each of those separates
//! two spans.

use super::{Failures, MAX_RANGES};
use crate::delivery::Delivery;
use crate::offsets::OffsetRange;
use crate::ranges::RangeTree;
use common::types::{
    GivenUpIndex, GivenUpRange, LeaderEpoch, LetterSpan, Offset, RedriveSource, TopicPartition,
};

/// Asks for the last dead letter of each record. The first and the last of `letters` are ones that the leader wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LetterSearch {
    pub at: TopicPartition,
    /// Batches of later leader epochs are not these dead letters.
    pub epoch: LeaderEpoch,
    pub letters: OffsetRange,
    pub records: OffsetRange,
    /// The most records in the result.
    pub limit: usize,
}

/// The offsets of a record and of its dead letter, and the leader epoch of the latter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundLetter {
    pub record: Offset,
    pub letter: Offset,
    pub epoch: LeaderEpoch,
}

/// The result of a [`LetterSearch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundLetters {
    /// In ascending order of their records.
    pub letters: Vec<FoundLetter>,
    /// The last record for which the result is complete.
    pub last: Offset,
}

/// Records in the log whose outcomes a full index has forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MergedRecords {
    pub records: OffsetRange,
    /// The partition with the dead letter of the previous failed record, if that is known.
    pub previous: Option<TopicPartition>,
    /// The most failed records in the result.
    pub limit: usize,
}

/// The failed ones among [`MergedRecords`], up to the record `last`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredRecords {
    pub failed: GivenUpIndex,
    pub last: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexRead {
    Search(LetterSearch),
    Recover(MergedRecords),
}

pub(crate) enum IndexReply {
    Found(FoundLetters),
    /// `None` if the dead letters do not show which records have failed.
    Recovered(Option<RecoveredRecords>),
}

#[derive(Clone, Copy)]
pub(crate) struct IndexSizes {
    /// The ranges from which on the index is full.
    pub ranges: usize,
    /// The most records in a span. A redrive of any of them reads all their dead letters.
    pub span: u32,
    /// The most records of one read.
    pub read: usize,
}

#[derive(Default)]
pub(crate) struct Packing {
    sizes: IndexSizes,
    step: Option<IndexStep>,
    /// The records that the present pass over the index has yet to visit.
    pass: Option<OffsetRange>,
    /// The lowest number of ranges since the last pass. Another one would not reduce it.
    irreducible: usize,
    /// No record below it is retained. `None` if there are no merged ranges to recover.
    pub(super) retained_from: Option<Offset>,
}

enum IndexStep {
    Pack(LetterSearch),
    Unpack(GivenUpRange, Vec<OffsetRange>),
    Recover(OffsetRange),
}

/// Consecutive ranges of the index that one span can replace.
#[derive(Clone, Copy)]
struct PackedRun {
    records: OffsetRange,
    span: LetterSpan,
    ranges: usize,
    /// The last dead letter that names another record between them. The span must begin after it.
    stale: Option<Offset>,
}

impl IndexSizes {
    pub const USUAL: IndexSizes = IndexSizes { ranges: MAX_RANGES, span: 2_000, read: 10_000 };
}

impl Default for IndexSizes {
    fn default() -> IndexSizes {
        IndexSizes::USUAL
    }
}

impl LetterSearch {
    /// The search for all records of a range with dead letters.
    pub fn of(range: GivenUpRange) -> Option<LetterSearch> {
        let LetterSpan { at, epoch, first, last, .. } = range.letters()?;
        let (letters, limit) = (OffsetRange { first, last }, IndexSizes::USUAL.read);
        Some(LetterSearch { at, epoch, letters, records: range.into(), limit })
    }
}

impl FoundLetters {
    fn within(&self, records: OffsetRange) -> &[FoundLetter] {
        let rest = &self.letters[self.letters.partition_point(|found| found.record < records.first)..];
        &rest[..rest.partition_point(|found| found.record <= records.last)]
    }

    /// Whether these are the dead letters that the index has for a range.
    fn confirm(&self, records: OffsetRange, span: LetterSpan) -> bool {
        let is_own = |found: &FoundLetter| {
            (span.first..=span.last).contains(&found.letter) && found.epoch <= span.epoch
        };
        let found = self.within(records);
        found.len() == span.records as usize && found.iter().all(is_own)
    }
}

impl PackedRun {
    fn of(records: OffsetRange, span: LetterSpan) -> PackedRun {
        PackedRun { records, span, ranges: 1, stale: None }
    }

    /// `next` is a later range whose dead letters are in the same partition.
    fn followed_by(self, next: PackedRun, stale: Option<Offset>) -> PackedRun {
        let records = OffsetRange { last: next.records.last, ..self.records };
        let span = LetterSpan {
            at: self.span.at,
            epoch: self.span.epoch.max(next.span.epoch),
            first: self.span.first.min(next.span.first),
            last: self.span.last.max(next.span.last),
            records: self.span.records + next.span.records,
            width: records.count(),
        };
        PackedRun { records, span, ranges: self.ranges + 1, stale: self.stale.max(stale) }
    }

    fn range(self) -> GivenUpRange {
        self.records.with_source(Some(RedriveSource::Span(self.span)))
    }
}

impl Failures {
    #[cfg(test)]
    pub(crate) fn set_sizes(&mut self, sizes: IndexSizes) {
        self.packing.sizes = sizes;
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.packing.step.is_some()
    }

    pub(crate) fn is_unpacking(&self) -> bool {
        matches!(self.packing.step, Some(IndexStep::Unpack(..)))
    }

    /// Whether a pass over the index is running or due.
    pub(super) fn is_packing(&self) -> bool {
        let Packing { sizes, pass, irreducible, .. } = self.packing;
        let due_above = sizes.ranges.max(irreducible + sizes.ranges / 8);
        pass.is_some() || self.index.range_count() > due_above
    }

    /// Whether further dead letters must wait for the pass, because they come faster than it reads.
    pub(crate) fn is_overfull(&self) -> bool {
        let Packing { sizes, pass, irreducible, .. } = self.packing;
        let most = sizes.ranges.max(irreducible) + sizes.ranges / 4;
        pass.is_some() && self.index.range_count() > most
    }

    /// The complete spans that overlap these records.
    pub(crate) fn spans_at(&self, records: OffsetRange) -> impl Iterator<Item = GivenUpRange> {
        let parts = self.within(records).filter(GivenUpRange::is_span);
        parts.filter_map(|part| self.index.range_at(part.first))
    }

    /// Begins to take the `wanted` records, which are in ascending order, out of a span.
    pub(crate) fn begin_unpack(&mut self, span: GivenUpRange, wanted: &[OffsetRange]) -> Option<IndexRead> {
        let search = LetterSearch::of(span).filter(|_| !self.is_reading())?;
        let wanted = wanted.iter().filter_map(|wanted| wanted.overlap(search.records)).collect();
        self.packing.step = Some(IndexStep::Unpack(span, wanted));
        Some(IndexRead::Search(search))
    }

    /// Begins the next step that packs or recovers records, if one is due.
    pub(crate) fn begin_read(&mut self, deliveries: &RangeTree, may_recover: bool) -> Option<IndexRead> {
        if self.is_reading() {
            return None;
        }
        let sizes = self.packing.sizes;
        let (step, read) = match self.next_pack(deliveries, sizes) {
            Some(search) => (IndexStep::Pack(search), IndexRead::Search(search)),
            None if may_recover => {
                let merged = self.next_merged(deliveries.start(), sizes)?;
                (IndexStep::Recover(merged.records), IndexRead::Recover(merged))
            }
            None => return None,
        };
        self.packing.step = Some(step);
        Some(read)
    }

    /// Ends the step. `None`: its read has failed. The index may have changed meanwhile. Returns whether the step has
    /// changed it.
    pub(crate) fn end_read(&mut self, reply: Option<IndexReply>, deliveries: &RangeTree) -> bool {
        let changes = self.changed.len();
        match (self.packing.step.take(), reply) {
            (Some(IndexStep::Pack(search)), Some(IndexReply::Found(found))) => {
                self.pack(search, &found, deliveries);
                self.passed(found.last);
            }
            (Some(IndexStep::Pack(search)), _) => self.passed(search.records.last),
            (Some(IndexStep::Unpack(span, wanted)), Some(IndexReply::Found(found))) => {
                self.unpack(span, &wanted, &found);
            }
            (Some(IndexStep::Recover(records)), Some(IndexReply::Recovered(Some(recovered)))) => {
                // A record that has returned meanwhile may be about to get its first dead letter.
                let last = recovered.last.min(deliveries.start() - 1);
                self.recover(OffsetRange { last, ..records }, &recovered.failed);
            }
            (_, Some(IndexReply::Recovered(None))) => self.packing.retained_from = None,
            _ => {}
        }
        self.changed.len() > changes
    }

    /// A pass begins when the index is full, and ends when half of it is free.
    fn next_pack(&mut self, deliveries: &RangeTree, sizes: IndexSizes) -> Option<LetterSearch> {
        let count = self.index.range_count();
        self.packing.irreducible = self.packing.irreducible.min(count);
        if !self.is_packing() {
            return None;
        }
        let rest = *self.packing.pass.get_or_insert(OffsetRange { first: 0, last: deliveries.end() });
        let run = (count > sizes.ranges / 2).then(|| self.oldest_run(rest, deliveries, sizes)).flatten();
        if run.is_none() {
            (self.packing.pass, self.packing.irreducible) = (None, count);
        }
        Some(LetterSearch { limit: sizes.read, ..LetterSearch::of(run?.range())? })
    }

    fn passed(&mut self, last: Offset) {
        self.packing.pass.iter_mut().for_each(|rest| rest.first = last + 1);
    }

    /// The first ranges that are worth a read.
    fn oldest_run(&self, rest: OffsetRange, deliveries: &RangeTree, sizes: IndexSizes) -> Option<PackedRun> {
        let mut run: Option<PackedRun> = None;
        let finished = self.within(rest).filter(|range| is_finished(deliveries, (*range).into()));
        for (range, span) in finished.filter_map(|range| Some((range, range.letters()?))) {
            let next = (span.records <= sizes.span / 2).then(|| PackedRun::of(range.into(), span));
            let longer = run.zip(next).map(|(run, next)| run.followed_by(next, None));
            match longer.filter(|it| it.span.at == span.at && it.span.records as usize <= sizes.read) {
                None if run.is_some_and(|run| run.ranges > 1) => break,
                longer => run = longer.or(next),
            }
        }
        run.filter(|run| run.ranges > 1)
    }

    fn pack(&mut self, search: LetterSearch, found: &FoundLetters, deliveries: &RangeTree) {
        let most = self.packing.sizes.span;
        let is_covered = |span: &LetterSpan| {
            let letters = OffsetRange { first: span.first, last: span.last };
            span.at == search.at
                && span.epoch <= search.epoch
                && search.letters.overlap(letters) == Some(letters)
        };
        let (mut runs, mut run) = (vec![], None::<PackedRun>);
        for range in self.index.within(search.records.first, found.last) {
            let span = range.letters().filter(|span| is_covered(span) && found.confirm(range.into(), *span));
            let next = span.map(|span| PackedRun::of(range.into(), span));
            let longer = run.zip(next).map(|(run, next)| {
                let between =
                    found.within(OffsetRange { first: run.records.last + 1, last: range.first - 1 });
                run.followed_by(next, between.iter().map(|stale| stale.letter).max())
            });
            let longer = longer.filter(|it| {
                it.stale < Some(it.span.first)
                    && it.span.records <= most
                    && is_finished(deliveries, it.records)
            });
            if longer.is_none() {
                runs.extend(run);
            }
            run = longer.or(next);
        }
        runs.into_iter().chain(run).filter(|run| run.ranges > 1).for_each(|run| self.set(run.range()));
    }

    /// The other records remain in smaller spans, none of which overlaps a wanted offset.
    fn unpack(&mut self, range: GivenUpRange, wanted: &[OffsetRange], found: &FoundLetters) {
        let Some(LetterSpan { at, epoch, .. }) = range.letters() else { return };
        let single = |found: &FoundLetter| {
            let source = RedriveSource::Copy { at, shift: found.letter - found.record, epoch };
            OffsetRange::single(found.record).with_source(Some(source))
        };
        let stay_together = |a: &FoundLetter, b: &FoundLetter| {
            let next = wanted.get(wanted.partition_point(|wanted| wanted.last < a.record));
            next.is_none_or(|next| next.first > b.record)
        };
        let parts = self.index.within(range.first, found.last).filter(|part| part.source == range.source);
        for part in Vec::from_iter(parts) {
            self.set(GivenUpRange { source: None, ..part });
            for piece in found.within(part.into()).chunk_by(stay_together) {
                let runs =
                    piece.iter().map(single).filter_map(|it| Some(PackedRun::of(it.into(), it.letters()?)));
                let run = runs.reduce(|run, next| run.followed_by(next, None)).filter(|run| run.ranges > 1);
                self.set(run.map_or_else(|| single(&piece[0]), PackedRun::range));
            }
        }
    }

    /// The merged ranges below `start`, if they begin with the first retained record. Otherwise their recovery would
    /// release nothing.
    fn next_merged(&mut self, start: Offset, sizes: IndexSizes) -> Option<MergedRecords> {
        let from = self.packing.retained_from?;
        let first = self.index.within(from, Offset::MAX).find(GivenUpRange::is_retained);
        self.packing.retained_from = first.map(|range| range.first);
        let first = first.filter(GivenUpRange::is_merged)?.first;
        let last = self.index.within(first, start - 1).filter(GivenUpRange::is_merged).last()?.last;
        let previous = self.index.within(0, first - 1).filter_map(|range| range.letters()).last();
        let previous = previous.map(|span| span.at);
        Some(MergedRecords { records: OffsetRange { first, last }, previous, limit: sizes.read })
    }

    fn recover(&mut self, records: OffsetRange, failed: &GivenUpIndex) {
        for part in Vec::from_iter(self.within(records).filter(GivenUpRange::is_merged)) {
            self.set(GivenUpRange { source: None, ..part });
            failed.within(part.first, part.last).for_each(|range| self.set(range));
        }
    }
}

/// Whether none of these records can have another outcome without a redrive.
fn is_finished(deliveries: &RangeTree, records: OffsetRange) -> bool {
    records.starting_at(deliveries.start()).is_none_or(|tracked| {
        let found = deliveries.get(tracked.first);
        found.delivery == Delivery::FINISHED && found.offsets.last >= tracked.last
    })
}
