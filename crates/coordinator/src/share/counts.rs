//! The part of a share partition's state that its start offset does not convey to a mirror.

use super::record::ShareStateSnapshot;
use common::types::{GivenUpRange, Offset, RedriveSource, ShareStateBatch, StoredDeliveryState};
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
        let (start, batches) = (snapshot.state.start_offset.unwrap_or(0), &snapshot.state.batches);
        let waiting = |first: Offset, last: Offset| {
            let first = first.max(start);
            if first > last { 0 } else { last - first + 1 - ended(batches, first, last) }
        };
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
                counts.given_up += last - first + 1 - waiting(first, last);
            }
        }
        counts
    }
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
