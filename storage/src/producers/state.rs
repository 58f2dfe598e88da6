//! The state of one producer.

use std::collections::VecDeque;

use crate::batch::{BatchHeader, EndTxn, NO_TIMESTAMP};
use crate::epochs::LeaderEpoch;

/// Number of batches kept for duplicate detection: as many as a producer may have in flight.
pub(super) const KEPT_BATCHES: usize = 5;

/// Sequence and offsets of an appended batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchMark {
    pub last_sequence: i32,
    pub last_offset: i64,
    /// The offset delta of the last record.
    pub offset_delta: i32,
    /// The batch's max timestamp, milliseconds since the epoch.
    pub timestamp: i64,
}

impl BatchMark {
    pub fn base_offset(&self) -> i64 {
        self.last_offset - i64::from(self.offset_delta)
    }

    pub fn base_sequence(&self) -> i32 {
        ((i64::from(self.last_sequence) - i64::from(self.offset_delta)) & i64::from(i32::MAX)) as i32
    }
}

/// The state of one producer in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerState {
    pub epoch: i16,
    /// Epoch of the coordinator that wrote the last marker, `NONE` before the first one.
    pub coordinator_epoch: LeaderEpoch,
    /// Max timestamp of the last batch, in milliseconds since the epoch.
    pub last_timestamp: i64,
    /// First offset of the open transaction.
    pub txn_first_offset: Option<i64>,
    pub(super) batches: VecDeque<BatchMark>,
}

impl Default for ProducerState {
    fn default() -> Self {
        Self {
            epoch: -1,
            coordinator_epoch: LeaderEpoch::NONE,
            last_timestamp: NO_TIMESTAMP,
            txn_first_offset: None,
            batches: VecDeque::new(),
        }
    }
}

impl ProducerState {
    /// The last batch of the current epoch.
    pub fn last_batch(&self) -> Option<&BatchMark> {
        self.batches.back()
    }

    /// The batches that the producer may retry, oldest first.
    pub fn batches(&self) -> impl DoubleEndedIterator<Item = &BatchMark> {
        self.batches.iter()
    }

    /// Whether the known batches can be the ones after `earlier`.
    pub(super) fn may_follow(&self, earlier: &BatchMark) -> bool {
        self.batches.len() < KEPT_BATCHES
            && self.batches.front().is_some_and(|next| earlier.last_offset < next.last_offset)
    }

    /// -1 if the current epoch has written no data.
    pub fn last_sequence(&self) -> i32 {
        self.last_batch().map_or(-1, |mark| mark.last_sequence)
    }

    /// The earlier copy of the batch with `header`, if any.
    pub(super) fn duplicate(&self, header: &BatchHeader) -> Option<&BatchMark> {
        let same = |mark: &&BatchMark| {
            mark.base_sequence() == header.base_sequence && mark.last_sequence == header.last_sequence()
        };
        if header.producer_epoch == self.epoch { self.batches.iter().find(same) } else { None }
    }

    pub(super) fn note_batch(&mut self, header: &BatchHeader) {
        self.enter_epoch(header.producer_epoch);
        if self.batches.len() == KEPT_BATCHES {
            self.batches.pop_front();
        }
        // Many producers send a single batch.
        self.batches.reserve_exact(1);
        self.batches.push_back(BatchMark {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        });
        self.last_timestamp = header.max_timestamp;
    }

    /// Ends the transaction and returns its first offset.
    pub(super) fn note_marker(&mut self, header: &BatchHeader, marker: EndTxn) -> Option<i64> {
        self.enter_epoch(header.producer_epoch);
        self.coordinator_epoch = marker.coordinator_epoch;
        self.last_timestamp = header.max_timestamp;
        self.txn_first_offset.take()
    }

    fn enter_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }

    /// The offset of the last data batch. -1 if the current epoch has written none.
    pub(super) fn last_offset(&self) -> i64 {
        self.last_batch().map_or(-1, |mark| mark.last_offset)
    }

    /// Whether the producer has no open transaction, and its last timestamp is at most `timestamp`.
    pub(super) fn is_idle_since(&self, timestamp: i64) -> bool {
        self.txn_first_offset.is_none() && self.last_timestamp <= timestamp
    }
}
