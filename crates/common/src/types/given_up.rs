//! The records of a partition whose last outcome in a share group is a failure. A redrive returns only these.
//!
//! Only brokers write this index, so a forged dead letter can neither repeat a record nor replace its contents. Nodes
//! exchange these types, so their fields are final.

use super::{LeaderEpoch, Offset, ShareState, TopicPartition};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The place from which a record that was given up can be delivered again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RedriveSource {
    /// The log, until it deletes the record. No dead letter is known.
    Log,
    /// The log. The dead letter does not contain the record, so a queue retains it.
    Retained,
    /// The log, and then the dead letter in `at` whose offset is that of the record plus `shift`. It was written in
    /// the leader epoch `epoch` or before. A record that takes its offset after a truncation has a later one.
    Copy { at: TopicPartition, shift: i64, epoch: LeaderEpoch },
    /// Like `Retained`, for ranges that were merged in a full index. The group has accepted some of these records.
    Merged,
    /// Like `Copy`, but only for the records that these dead letters name.
    Span(LetterSpan),
}

/// The part of a dead-letter topic's partition that has the copies of a range's failed records. It can also have dead
/// letters of other ranges and share partitions. If several name one record, the last one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LetterSpan {
    pub at: TopicPartition,
    /// The dead letters were written in this leader epoch or before.
    pub epoch: LeaderEpoch,
    /// The offsets of the range's first and last dead letter.
    pub first: Offset,
    pub last: Offset,
    /// The number of failed records while the range has `width` offsets. A seek or a truncation can cut it.
    pub records: u32,
    pub width: i64,
}

/// Consecutive records with the same source. `None` removes them from the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenUpRange {
    pub first: Offset,
    pub last: Offset,
    pub source: Option<RedriveSource>,
}

/// The last offset and the source of each range, by its first offset. Adjacent ranges differ.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenUpIndex(BTreeMap<Offset, (Offset, RedriveSource)>);

/// The part of a share partition's state that Kafka lacks. It survives seeks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareHistory {
    /// The leader epoch of the partition at the last seek. The new start offset refers to the log of that epoch.
    pub seek_epoch: Option<LeaderEpoch>,
    pub given_up: GivenUpIndex,
}

/// The complete state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedShareState {
    pub state: ShareState,
    /// `None` until a leader or a seek has stored one.
    pub history: Option<ShareHistory>,
}

/// A write of a partition's leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareStateChange {
    pub state: ShareState,
    /// `state` is complete, and its start offset may be lower than the stored one.
    pub replaces: bool,
    /// Changes of the index, in the order in which they apply.
    pub given_up: Vec<GivenUpRange>,
}

impl GivenUpIndex {
    /// For a group whose outcomes below `end` were not recorded: it may have given up any of these records.
    pub fn unknown_below(end: Offset) -> GivenUpIndex {
        GivenUpIndex((end > 0).then_some((0, (end - 1, RedriveSource::Log))).into_iter().collect())
    }

    pub fn range_count(&self) -> usize {
        self.0.len()
    }

    /// The parts of the ranges from `first` to `last`, in ascending order.
    pub fn within(&self, first: Offset, last: Offset) -> impl Iterator<Item = GivenUpRange> {
        let from = self.0.range(..=first).next_back().map_or(first, |(from, _)| *from);
        let ranges = self.0.range(from..).take_while(move |(start, _)| **start <= last);
        let parts = ranges.map(move |(start, (end, source))| GivenUpRange {
            first: first.max(*start),
            last: last.min(*end),
            source: Some(*source),
        });
        parts.filter(|part| part.first <= part.last)
    }

    /// The complete range that contains an offset.
    pub fn range_at(&self, offset: Offset) -> Option<GivenUpRange> {
        let (&first, &(last, source)) = self.0.range(..=offset).next_back()?;
        (offset <= last).then_some(GivenUpRange { first, last, source: Some(source) })
    }

    pub fn apply(&mut self, GivenUpRange { mut first, mut last, source }: GivenUpRange) {
        // Includes the neighbours, which may have the same source.
        let touched = self.0.range(..=last.saturating_add(1)).rev();
        let touched = touched.take_while(|(_, (end, _))| *end >= first - 1);
        for (start, (end, old)) in touched.map(|(start, rest)| (*start, *rest)).collect::<Vec<_>>() {
            self.0.remove(&start);
            if Some(old) == source {
                (first, last) = (first.min(start), last.max(end));
                continue;
            }
            if start < first {
                self.0.insert(start, (first - 1, old));
            }
            if end > last {
                self.0.insert(last + 1, (end, old));
            }
        }
        self.0.extend(source.map(|source| (first, (last, source))));
    }
}

impl GivenUpRange {
    pub fn is_copied(&self) -> bool {
        matches!(self.source, Some(RedriveSource::Copy { .. }))
    }

    pub fn is_retained(&self) -> bool {
        matches!(self.source, Some(RedriveSource::Retained | RedriveSource::Merged))
    }

    pub fn is_merged(&self) -> bool {
        self.source == Some(RedriveSource::Merged)
    }

    pub fn is_span(&self) -> bool {
        matches!(self.source, Some(RedriveSource::Span(_)))
    }

    fn width(&self) -> i64 {
        (self.last - self.first).saturating_add(1)
    }

    /// The dead letters that contain the records, if there are any.
    pub fn letters(&self) -> Option<LetterSpan> {
        match self.source? {
            RedriveSource::Copy { at, shift, epoch } => {
                let [first, last] = [self.first, self.last].map(|offset| offset.saturating_add(shift));
                let records = u32::try_from(self.width()).unwrap_or(u32::MAX);
                Some(LetterSpan { at, epoch, first, last, records, width: self.width() })
            }
            RedriveSource::Span(span) => Some(span),
            RedriveSource::Log | RedriveSource::Retained | RedriveSource::Merged => None,
        }
    }

    /// The range in a cluster that has its dead letters at the same offsets of another partition, up to another leader
    /// epoch. `None`: the cluster lacks them, so a queue retains the records.
    pub fn with_letters_in(self, place: Option<(TopicPartition, LeaderEpoch)>) -> GivenUpRange {
        use RedriveSource::{Copy, Merged, Retained, Span};
        let source = self.source.map(|source| match (source, place) {
            (Copy { shift, .. }, Some((at, epoch))) => Copy { at, shift, epoch },
            (Copy { .. }, None) => Retained,
            (Span(span), Some((at, epoch))) => Span(LetterSpan { at, epoch, ..span }),
            (Span(_), None) => Merged,
            (other, _) => other,
        });
        GivenUpRange { source, ..self }
    }

    /// An upper limit of its failed records.
    pub fn max_records(&self) -> i64 {
        match self.source {
            Some(RedriveSource::Span(span)) => self.width().min(span.records.into()),
            _ => self.width(),
        }
    }

    /// The failed records of a span whose dead letters are deleted below `letters_start`. `None` if only reading them
    /// can tell, and for other ranges.
    pub fn span_records(&self, letters_start: Offset) -> Option<i64> {
        let Some(RedriveSource::Span(span)) = self.source else { return None };
        if span.last < letters_start {
            return Some(0);
        }
        (span.first >= letters_start && span.width == self.width()).then_some(span.records.into())
    }
}

impl ShareState {
    /// The offset after the last record with a state.
    pub fn end(&self) -> Offset {
        self.batches.last().map(|batch| batch.last + 1).max(self.start_offset).unwrap_or_default()
    }

    /// The leader epoch to whose log the offsets refer. `None` if that is unknown: a state without batches or history
    /// may come from a seek in any later epoch.
    pub fn log_epoch(&self, history: Option<&ShareHistory>) -> Option<LeaderEpoch> {
        let epoch = Some(self.leader_epoch).max(history.and_then(|history| history.seek_epoch));
        epoch.filter(|epoch| epoch.known().is_some() && (history.is_some() || !self.batches.is_empty()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1191),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn each_offset_has_the_source_of_its_last_change(
            changes in prop::collection::vec((0..30i64, 0..8i64, 0..3usize), 0..30),
        ) {
            let (mut index, mut model) = (GivenUpIndex::default(), [None; 40]);
            for (first, more, kind) in changes {
                let source = [None, Some(RedriveSource::Log), Some(RedriveSource::Retained)][kind];
                index.apply(GivenUpRange { first, last: first + more, source });
                model[first as usize..=(first + more) as usize].fill(source);
            }
            let found: Vec<_> = (0..40).map(|at| index.within(at, at).next()?.source).collect();
            prop_assert_eq!(found, model);
            let runs = model.chunk_by(|a, b| a == b).filter(|run| run[0].is_some());
            prop_assert_eq!(index.range_count(), runs.count());
        }
    }
}
