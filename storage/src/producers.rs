//! The state of each producer in a partition: its last batches (idempotence, KIP-98) and its open transaction.
//!
//! [`Producers::check`] decides on a batch without changing anything, and [`Producers::apply`] registers a written
//! batch. A failed write therefore leaves no trace. Followers and recovery only apply. The state is a function of the
//! log. Snapshots save recovery from reading the whole log.

mod expiry;
mod snapshot;
mod state;

pub(crate) use expiry::{Expired, Expiry, Obsolete, SPARED_WRITERS};
pub use snapshot::SnapshotError;
pub use state::{BatchMark, ProducerState};

use std::collections::BTreeMap;

use thiserror::Error;

use crate::batch::{BatchHeader, EndTxn, Outcome, next_sequence};
use crate::epochs::LeaderEpoch;
use crate::index::AbortedTxn;

/// The bit in the ids of producers that may repeat their last batch after an outage of any length, as the leaders of
/// schedule topics do. Their state outlasts `producer.id.expiration.ms`. Allocated ids never get this high.
pub const LONG_LIVED_PRODUCER: i64 = 1 << 62;

/// The sender of a batch, which determines the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer. Epoch, sequence, duplicates and transaction are checked.
    Client,
    /// A coordinator that writes offsets of a transaction. They have no sequence.
    Coordinator,
}

/// The decision on a valid batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendDecision {
    Append,
    /// The batch is already in the log. The response waits until the first copy is replicated.
    Duplicate(BatchMark),
}

/// A batch of a producer is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProducerError {
    /// INVALID_PRODUCER_EPOCH
    #[error("producer {id} has epoch {current}, but the batch has {epoch}")]
    Epoch { id: i64, epoch: i16, current: i16 },
    /// OUT_OF_ORDER_SEQUENCE_NUMBER
    #[error("producer {id} is at sequence {last}, but the batch begins at {sequence}")]
    Sequence { id: i64, sequence: i32, last: i32 },
    /// INVALID_TXN_STATE
    #[error("producer {id} has an open transaction, but the batch is not transactional")]
    NotTransactional { id: i64 },
    /// TRANSACTION_COORDINATOR_FENCED
    #[error("producer {id} has a marker of coordinator epoch {current}, but the new marker has {epoch}")]
    CoordinatorFenced { id: i64, epoch: LeaderEpoch, current: LeaderEpoch },
}

/// The state of all producers of one partition.
#[derive(Clone, Debug, Default)]
pub struct Producers {
    states: BTreeMap<i64, ProducerState>,
    /// Open transactions: producer id by first offset.
    open: BTreeMap<i64, i64>,
    /// Ended transactions whose marker may be above the high watermark: offset of the marker by first offset.
    unreplicated: BTreeMap<i64, i64>,
    /// The producers that the next check may remove.
    last_check: Option<Expiry>,
    /// The entries of `states` and `unreplicated` after the last removal of obsolete ones.
    trimmed_entries: usize,
    /// The end of the applied batches.
    end: i64,
}

impl Producers {
    /// An empty state for a log that continues at `end`.
    pub fn starting_at(end: i64) -> Self {
        Self { end, ..Self::default() }
    }

    /// Copies the state of producer `id` from `written`, unless it is already present. [`Producers::check`] reads no
    /// other state. Batches that are not written yet can thus be applied to a separate value, which then decides on the
    /// next ones.
    pub(crate) fn copy_producer(&mut self, id: i64, written: &Producers) {
        if let Some(state) = written.states.get(&id) {
            self.states.entry(id).or_insert_with(|| state.clone());
        }
    }

    /// Adds the transactions whose markers are not replicated, from a `later` state of the same log. A snapshot omits
    /// them, because they depend on the high watermark.
    pub(crate) fn keep_unreplicated(&mut self, later: &Producers) {
        let end = self.end;
        self.unreplicated.extend(later.unreplicated.iter().filter(|(_, marker)| **marker < end));
    }

    /// Checks whether a data batch may be appended. Batches without a producer id always may.
    pub fn check(&self, header: &BatchHeader, origin: AppendOrigin) -> Result<AppendDecision, ProducerError> {
        let Some(state) = self.states.get(&header.producer_id) else {
            // The state may have expired or been deleted, so any sequence is accepted (KIP-360).
            return Ok(AppendDecision::Append);
        };
        if origin == AppendOrigin::Client
            && let Some(mark) = state.duplicate(header)
        {
            return Ok(AppendDecision::Duplicate(*mark));
        }
        check_epoch(state, header)?;
        if origin == AppendOrigin::Client {
            check_sequence(state, header)?;
        }
        if state.txn_first_offset.is_some() && !header.attributes.is_transactional() {
            return Err(ProducerError::NotTransactional { id: header.producer_id });
        }
        Ok(AppendDecision::Append)
    }

    /// Checks whether a transaction marker may be appended. With `bumps_epoch` the coordinator gives each transaction
    /// its own epoch (KIP-890, transaction.version 2). A marker with the current epoch is then outdated, unless it
    /// repeats the last one.
    pub fn check_marker(
        &self,
        id: i64,
        epoch: i16,
        marker: EndTxn,
        bumps_epoch: bool,
    ) -> Result<(), ProducerError> {
        let Some(state) = self.states.get(&id) else { return Ok(()) };
        let current = state.epoch;
        let is_repeated = epoch == current && (state.txn_first_offset.is_none() || epoch == i16::MAX);
        let is_outdated = if bumps_epoch { epoch <= current && !is_repeated } else { epoch < current };
        if is_outdated {
            return Err(ProducerError::Epoch { id, epoch, current });
        }
        if marker.coordinator_epoch < state.coordinator_epoch {
            let epoch = marker.coordinator_epoch;
            let current = state.coordinator_epoch;
            return Err(ProducerError::CoordinatorFenced { id, epoch, current });
        }
        Ok(())
    }

    /// Registers a batch of the log. `marker` is the record of a control batch that ends a transaction. Returns an
    /// aborted transaction, which belongs into `.txnindex`.
    pub fn apply(&mut self, header: &BatchHeader, marker: Option<EndTxn>) -> Option<AbortedTxn> {
        self.end = self.end.max(header.next_offset());
        if !header.has_producer_id() {
            return None;
        }
        match marker {
            Some(marker) => self.apply_marker(header, marker),
            // Compaction has removed the transaction of a control batch without a record.
            None if header.attributes.is_control() => None,
            None => {
                self.apply_data(header);
                None
            }
        }
    }

    fn apply_data(&mut self, header: &BatchHeader) {
        let state = self.states.entry(header.producer_id).or_default();
        state.note_batch(header);
        if header.attributes.is_transactional() && state.txn_first_offset.is_none() {
            state.txn_first_offset = Some(header.base_offset);
            self.open.insert(header.base_offset, header.producer_id);
        }
    }

    fn apply_marker(&mut self, header: &BatchHeader, marker: EndTxn) -> Option<AbortedTxn> {
        let state = self.states.entry(header.producer_id).or_default();
        let first_offset = state.note_marker(header, marker);
        let first_offset = first_offset?;
        let last_offset = header.last_offset();
        self.open.remove(&first_offset);
        self.unreplicated.insert(first_offset, last_offset);
        let last_stable_offset = self.first_open().unwrap_or(last_offset + 1);
        let aborted =
            AbortedTxn { producer_id: header.producer_id, first_offset, last_offset, last_stable_offset };
        (marker.outcome == Outcome::Abort).then_some(aborted)
    }

    /// The first offset of the oldest open transaction.
    pub fn first_open(&self) -> Option<i64> {
        self.open.keys().next().copied()
    }

    /// The first offset that read_committed consumers must not see: the start of the first transaction that is open, or
    /// whose marker is not yet below the high watermark.
    pub fn first_unstable(&self) -> Option<i64> {
        let ended = self.unreplicated.keys().next().copied();
        self.first_open().into_iter().chain(ended).min()
    }

    /// Forgets ended transactions whose marker is below `high_watermark` or below a raised log start offset.
    pub fn on_high_watermark(&mut self, high_watermark: i64) {
        self.unreplicated.retain(|_, last_offset| *last_offset >= high_watermark);
    }

    /// An offset below which all markers are replicated.
    pub(crate) fn replicated_end(&self) -> i64 {
        self.unreplicated.values().copied().min().unwrap_or(self.end)
    }

    pub fn has_open_transaction(&self, id: i64) -> bool {
        self.states.get(&id).is_some_and(|state| state.txn_first_offset.is_some())
    }

    /// Forgets the producers of the records below `end`, which come from another cluster: this one may assign the same
    /// ids. Markers leave no offset in the state, so theirs are recognised by their time. Schedules keep their ids.
    pub(crate) fn forget_foreign(&mut self, end: i64, last_marker_at: i64) {
        self.states.retain(|id, state| {
            if *id >= LONG_LIVED_PRODUCER || state.txn_first_offset.is_some_and(|first| first < end) {
                return true;
            }
            if state.batches.is_empty() {
                return state.last_timestamp > last_marker_at;
            }
            while state.batches.pop_front_if(|mark| mark.last_offset < end).is_some() {
                state.coordinator_epoch = LeaderEpoch::NONE;
            }
            !state.batches.is_empty()
        });
    }

    /// The producers, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &ProducerState)> {
        self.states.iter().map(|(id, state)| (*id, state))
    }

    /// The producers with an open transaction, ordered by id.
    pub fn in_transaction(&self) -> impl Iterator<Item = (i64, &ProducerState)> {
        let mut ids: Vec<i64> = self.open.values().copied().collect();
        ids.sort_unstable();
        ids.into_iter().filter_map(|id| Some((id, self.get(id)?)))
    }

    pub fn get(&self, id: i64) -> Option<&ProducerState> {
        self.states.get(&id)
    }

    pub fn len(&self) -> usize {
        self.states.len()
    }

    pub fn is_empty(&self) -> bool {
        self.states.is_empty()
    }

    /// All batches below this offset are applied.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Skips to `offset`, because the log has no batches between [`Self::end`] and it.
    pub fn advance_to(&mut self, offset: i64) {
        self.end = self.end.max(offset);
    }
}

fn check_epoch(state: &ProducerState, header: &BatchHeader) -> Result<(), ProducerError> {
    if header.producer_epoch >= state.epoch {
        return Ok(());
    }
    Err(ProducerError::Epoch { id: header.producer_id, epoch: header.producer_epoch, current: state.epoch })
}

/// Sequences are consecutive within an epoch. A new epoch begins at 0.
fn check_sequence(state: &ProducerState, header: &BatchHeader) -> Result<(), ProducerError> {
    let same_epoch = header.producer_epoch == state.epoch;
    let last = if same_epoch { state.last_sequence() } else { -1 };
    if header.base_sequence == next_sequence(last) {
        return Ok(());
    }
    Err(ProducerError::Sequence { id: header.producer_id, sequence: header.base_sequence, last })
}
