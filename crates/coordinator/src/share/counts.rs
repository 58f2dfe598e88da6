//! The part of a share partition's state that its start offset does not convey.

use super::record::ShareStateSnapshot;
use common::types::{
    GivenUpRange, Offset, RedriveSource, ShareState, ShareStateBatch, StoredDeliveryState, TopicPartition,
};
use serde::{Deserialize, Serialize};

/// Numbers of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareCounts {
    /// Redriven records that only their dead letters contain.
    pub redriven: i64,
    /// Waiting records with a failed delivery.
    pub attempted: i64,
    /// Dead-lettered records that a redrive would return.
    pub given_up: i64,
}

impl ShareCounts {
    pub(super) fn of(snapshot: &ShareStateSnapshot, log_start: Offset) -> ShareCounts {
        let (batches, waiting) =
            (&snapshot.state.batches, |first, last| waiting(&snapshot.state, first, last));
        let attempted = batches.iter().filter(|batch| batch.delivery_count > 0);
        let mut counts = ShareCounts {
            attempted: attempted.map(|batch| waiting(batch.first, batch.last)).sum(),
            ..ShareCounts::default()
        };
        for range in snapshot.history.iter().flat_map(|history| history.given_up.within(0, Offset::MAX)) {
            let GivenUpRange { first, last, source } = range;
            if range.is_copied() {
                counts.redriven += waiting(first, last.min(log_start - 1));
            }
            if source != Some(RedriveSource::Log) {
                counts.given_up += range.max_records().min(last - first + 1 - waiting(first, last));
            }
        }
        counts
    }
}

/// The dead-lettered records that have not returned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AwaitingRedrive {
    pub records: i64,
    /// Further ones are in these spans, which were cut. Only reading their dead letters can tell how many.
    pub cut_spans: Vec<GivenUpRange>,
    /// An unknown number of further ones are in merged ranges.
    pub has_merged: bool,
}

impl AwaitingRedrive {
    /// `letters_start` gives the log start offset of a partition of a dead-letter topic: the copies below it are
    /// deleted.
    pub(super) fn of(
        snapshot: &ShareStateSnapshot,
        letters_start: impl Fn(TopicPartition) -> Offset,
    ) -> AwaitingRedrive {
        let (state, mut found) = (&snapshot.state, AwaitingRedrive::default());
        for mut range in snapshot.history.iter().flat_map(|history| history.given_up.within(0, Offset::MAX)) {
            let GivenUpRange { first, last, source } = range;
            let ended_from =
                |first| if first > last { 0 } else { last - first + 1 - waiting(state, first, last) };
            match source {
                None | Some(RedriveSource::Log) => {}
                Some(RedriveSource::Retained) => found.records += ended_from(first),
                Some(RedriveSource::Copy { at, shift, .. }) => {
                    found.records += ended_from(first.max(letters_start(at).saturating_sub(shift)));
                }
                Some(RedriveSource::Merged) => found.has_merged = true,
                Some(RedriveSource::Span(span)) => {
                    // Only a seek returns the records of a span, and then all from the start offset on.
                    if waiting(state, first, last) > 0 {
                        range.last = state.start_offset.unwrap_or(0) - 1;
                    }
                    match range.span_records(letters_start(span.at)) {
                        Some(records) => found.records += records,
                        None => found.cut_spans.extend((first <= range.last).then_some(range)),
                    }
                }
            }
        }
        found
    }
}

/// The records from `first` to `last` that are yet to be delivered.
fn waiting(state: &ShareState, first: Offset, last: Offset) -> i64 {
    let first = first.max(state.start_offset.unwrap_or(0));
    if first > last { 0 } else { last - first + 1 - ended(&state.batches, first, last) }
}

/// The records from `first` to `last` that are not delivered again.
fn ended(batches: &[ShareStateBatch], first: Offset, last: Offset) -> i64 {
    let later = batches[batches.partition_point(|batch| batch.last < first)..].iter();
    later
        .take_while(|batch| batch.first <= last)
        .filter(|batch| batch.state != StoredDeliveryState::Available)
        .map(|batch| batch.last.min(last) - batch.first.max(first) + 1)
        .sum()
}
