//! The progress of a share group in a partition, without anything that ties it to one cluster.

use super::{Offset, RangeValues, ShareState, ShareStateBatch, StoredDeliveryState};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Runs of records in ascending order. Each has its first and last offset, and the failed deliveries of its records, or
/// `None` if they are finished. Adjacent runs differ. Clusters exchange and store this type, so its form is final.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortableProgress(Vec<(Offset, Offset, Option<i16>)>);

impl PortableProgress {
    /// A record whose dead letter is not written yet counts as unfinished.
    pub fn of(state: &ShareState) -> PortableProgress {
        let runs = state.batches.iter().map(|batch| {
            let is_finished =
                matches!(batch.state, StoredDeliveryState::Acknowledged | StoredDeliveryState::Archived);
            (batch.first, batch.last, (!is_finished).then_some(batch.delivery_count))
        });
        PortableProgress::from_runs(runs).finished_below(state.start_offset.unwrap_or(0))
    }

    fn from_runs(runs: impl Iterator<Item = (Offset, Offset, Option<i16>)>) -> PortableProgress {
        let mut joined: Vec<(Offset, Offset, Option<i16>)> = vec![];
        for (first, last, value) in runs.filter(|(first, last, value)| first <= last && *value != Some(0)) {
            match joined.last_mut().filter(|run| (run.1 + 1, run.2) == (first, value)) {
                Some(run) => run.1 = last,
                None => joined.push((first, last, value)),
            }
        }
        PortableProgress(joined)
    }

    pub fn run_count(&self) -> usize {
        self.0.len()
    }

    /// The same, with all records below `start` finished.
    pub fn finished_below(&self, start: Offset) -> PortableProgress {
        let rest = self.0.iter().map(|&(first, last, value)| (first.max(start), last, value));
        PortableProgress::from_runs([(0, start - 1, None)].into_iter().chain(rest))
    }

    pub fn within(&self, offsets: Range<Offset>) -> PortableProgress {
        let part = |&(first, last, value): &(Offset, Offset, _)| {
            (first.max(offsets.start), last.min(offsets.end - 1), value)
        };
        PortableProgress::from_runs(self.0.iter().map(part))
    }

    pub fn first_unfinished(&self, from: Offset) -> Offset {
        self.finished().find(|(first, last)| (*first..=*last).contains(&from)).map_or(from, |run| run.1 + 1)
    }

    /// The first and last offset of each run of finished records.
    pub fn finished(&self) -> impl Iterator<Item = (Offset, Offset)> {
        self.0.iter().filter(|run| run.2.is_none()).map(|run| (run.0, run.1))
    }

    /// The same, without the finished records outside `kept`.
    pub fn finished_only_in(&self, kept: &RangeValues<()>) -> PortableProgress {
        PortableProgress::from_runs(self.0.iter().flat_map(|&(first, last, value)| match value {
            None => Vec::from_iter(kept.within(first, last).map(|(first, last, ())| (first, last, None))),
            failed => vec![(first, last, failed)],
        }))
    }

    /// Replaces the batches of a state. The finished records have no deliveries, because those were made elsewhere.
    pub fn apply_to(&self, state: &mut ShareState) {
        let batch = |(first, last, value): (Offset, Offset, Option<i16>)| ShareStateBatch {
            first,
            last,
            state: value.map_or(StoredDeliveryState::Archived, |_| StoredDeliveryState::Available),
            delivery_count: value.unwrap_or(0),
        };
        let beyond = self.within(state.start_offset.unwrap_or(0)..Offset::MAX);
        state.batches = beyond.0.into_iter().map(batch).collect();
        // This counts the finished records.
        state.truncate(Offset::MAX);
    }

    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("a vector can grow")
    }

    /// `None` if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Option<PortableProgress> {
        let (PortableProgress(runs), mut next) = (postcard::from_bytes(bytes).ok()?, 0);
        let are_valid = runs.iter().all(|&(first, last, value)| {
            let follows = std::mem::replace(&mut next, last.saturating_add(1)) <= first;
            follows
                && (first..Offset::MAX).contains(&last)
                && value.is_none_or(|it| (1..i16::MAX).contains(&it))
        });
        are_valid.then(|| PortableProgress::from_runs(runs.into_iter()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LeaderEpoch;
    use StoredDeliveryState::*;
    use proptest::prelude::*;

    fn state(start: Offset, batches: &[(Offset, Offset, StoredDeliveryState, i16)]) -> ShareState {
        let batch =
            |&(first, last, state, delivery_count)| ShareStateBatch { first, last, state, delivery_count };
        ShareState {
            state_epoch: 1,
            leader_epoch: LeaderEpoch(0),
            start_offset: Some(start),
            delivery_complete_count: 0,
            batches: batches.iter().map(batch).collect(),
        }
    }

    #[test]
    fn a_copy_has_the_finished_records_and_the_failed_deliveries() {
        let batches =
            [(2, 3, Acknowledged, 1), (5, 5, Archiving, 4), (6, 7, Acknowledged, 2), (8, 9, Archived, 0)];
        let progress = PortableProgress::decode(&PortableProgress::of(&state(2, &batches)).encode()).unwrap();
        let mut copy = state(progress.first_unfinished(0), &[]);
        progress.within(0..9).apply_to(&mut copy);
        let expected = state(4, &[(5, 5, Available, 4), (6, 8, Archived, 0)]);
        assert_eq!(copy, ShareState { delivery_complete_count: 3, ..expected });
    }

    proptest! {
        #[test]
        fn decoded_runs_are_in_order(bytes in prop::collection::vec(0..12_u8, 0..16)) {
            let runs = PortableProgress::decode(&bytes).unwrap_or_default().0;
            prop_assert!(runs.iter().all(|run| 0 <= run.0 && run.0 <= run.1));
            prop_assert!(runs.windows(2).all(|pair| pair[0].1 < pair[1].0));
        }
    }
}
