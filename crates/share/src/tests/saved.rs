//! The share coordinator as a partition's leader sees it.

use common::types::{
    GivenUpIndex, LeaderEpoch, Offset, ShareLeases, ShareState, ShareStateBatch, ShareStateChange,
    StoredDeliveryState,
};
use std::collections::BTreeMap;

#[derive(Clone, Default)]
pub struct SavedState {
    start: Option<Offset>,
    records: BTreeMap<Offset, (StoredDeliveryState, i16)>,
    pub given_up: Option<GivenUpIndex>,
    pub leases: ShareLeases,
}

impl SavedState {
    pub fn write(&mut self, state: &ShareState) {
        self.start = self.start.max(state.start_offset);
        for batch in &state.batches {
            let entry = (batch.state, batch.delivery_count);
            self.records.extend((batch.first..=batch.last).map(|offset| (offset, entry)));
        }
        if let Some(start) = self.start {
            self.records = self.records.split_off(&start);
        }
    }

    pub fn apply(&mut self, change: &ShareStateChange) {
        self.apply_leased(change, &ShareLeases::default());
    }

    pub fn apply_leased(&mut self, change: &ShareStateChange, leases: &ShareLeases) {
        if change.replaces {
            (self.start, self.records, self.leases) = Default::default();
        }
        self.leases.is_incomplete = leases.is_incomplete;
        change.state.batches.iter().for_each(|batch| self.leases.records.remove(batch.first, batch.last));
        for (first, last, lease) in leases.records.within(0, Offset::MAX) {
            self.leases.records.insert(first, last, lease);
        }
        self.write(&change.state);
        change.given_up.iter().for_each(|range| self.given_up.get_or_insert_default().apply(*range));
    }

    pub fn read(&self) -> ShareState {
        let batch = |(offset, (state, delivery_count)): (&Offset, &(StoredDeliveryState, i16))| {
            ShareStateBatch { first: *offset, last: *offset, state: *state, delivery_count: *delivery_count }
        };
        ShareState {
            state_epoch: 1,
            leader_epoch: LeaderEpoch(1),
            start_offset: self.start,
            delivery_complete_count: -1,
            batches: self.records.iter().map(batch).collect(),
        }
    }
}
