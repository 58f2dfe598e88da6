//! Kafka's producer snapshot, version 1: `<20-digit end offset>.snapshot`.
//!
//! ```text
//! version i16 = 1 | crc32c u32 of the rest | count i32 | per producer: id i64, epoch i16, last sequence i32,
//! last offset i64, offset delta i32, timestamp i64, coordinator epoch i32, first offset of the open transaction i64
//!   | per earlier batch, newest first: producer id i64, last sequence i32, last offset i64, offset delta i32,
//! timestamp i64
//! ```
//! Kafka's entries contain only the last batch of each producer. Drave appends all batches in flight before it
//! acknowledges one, so it needs the earlier ones too. Kafka ignores the bytes after its entries. Snapshots of
//! Kafka and of earlier releases end there.

use std::ops::RangeInclusive;

use thiserror::Error;

use super::state::KEPT_BATCHES;
use super::{BatchMark, ProducerState, Producers};
use crate::epochs::LeaderEpoch;

const VERSION: i16 = 1;
/// Version and CRC.
const CRC_END: usize = 6;
/// Version, CRC and count.
const HEAD_LEN: usize = 10;
const ENTRY_LEN: usize = 46;
const EARLIER_BATCH_LEN: usize = 32;

/// The snapshot is unusable. An older one or the log itself replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SnapshotError {
    #[error("snapshot has unsupported version {0}: only 1 is supported")]
    Version(i16),
    #[error("snapshot is corrupt: its CRC does not match")]
    Crc,
    #[error("snapshot size does not match its number of entries")]
    Size,
    #[error("snapshot contains producer {0} twice, or two transactions with the same first offset")]
    Twice(i64),
    #[error("snapshot contains a batch that cannot precede those of producer {0}")]
    EarlierBatch(i64),
}

impl Producers {
    pub(crate) const SNAPSHOT_HEAD_LEN: usize = HEAD_LEN;

    /// The possible sizes of an intact snapshot file that begins with these bytes.
    pub(crate) fn snapshot_lens([.., a, b, c, d]: [u8; HEAD_LEN]) -> RangeInclusive<u64> {
        let count = i32::from_be_bytes([a, b, c, d]).max(0) as u64;
        let least = HEAD_LEN as u64 + count * ENTRY_LEN as u64;
        least..=least + count * ((KEPT_BATCHES - 1) * EARLIER_BATCH_LEN) as u64
    }

    /// Encodes the snapshot file, whose name contains [`Producers::end`], as Kafka does.
    pub fn encode_snapshot(&self) -> Vec<u8> {
        self.encode(false)
    }

    /// Like [`Producers::encode_snapshot`], with all batches that the producers may retry.
    pub fn encode_complete_snapshot(&self) -> Vec<u8> {
        self.encode(true)
    }

    /// The least size of the snapshot file.
    pub(crate) fn snapshot_len(&self) -> usize {
        HEAD_LEN + self.states.len() * ENTRY_LEN
    }

    fn encode(&self, is_complete: bool) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.snapshot_len());
        out.extend_from_slice(&VERSION.to_be_bytes());
        out.resize(CRC_END, 0);
        out.extend_from_slice(&(self.states.len() as i32).to_be_bytes());
        for (id, state) in &self.states {
            put_entry(&mut out, *id, state);
        }
        for (id, state) in self.states.iter().filter(|_| is_complete) {
            state.batches.iter().rev().skip(1).for_each(|mark| put_batch(&mut out, *id, mark));
        }
        let crc = crc32c::crc32c(&out[CRC_END..]).to_be_bytes();
        out[CRC_END - crc.len()..CRC_END].copy_from_slice(&crc);
        out
    }

    /// Decodes the snapshot file named after `end`.
    pub fn decode_snapshot(bytes: &[u8], end: i64) -> Result<Self, SnapshotError> {
        let (version, rest) = bytes.split_first_chunk().ok_or(SnapshotError::Size)?;
        match i16::from_be_bytes(*version) {
            VERSION => {}
            other => return Err(SnapshotError::Version(other)),
        }
        let (crc, body) = rest.split_first_chunk().ok_or(SnapshotError::Size)?;
        if u32::from_be_bytes(*crc) != crc32c::crc32c(body) {
            return Err(SnapshotError::Crc);
        }
        let (count, rest) = body.split_first_chunk().ok_or(SnapshotError::Size)?;
        let count = usize::try_from(i32::from_be_bytes(*count)).map_err(|_| SnapshotError::Size)?;
        let (entries, earlier) =
            rest.split_at_checked(count.saturating_mul(ENTRY_LEN)).ok_or(SnapshotError::Size)?;
        let mut producers = Self::starting_at(end);
        for entry in entries.as_chunks::<ENTRY_LEN>().0 {
            let (id, state) = get_entry(entry).ok_or(SnapshotError::Size)?;
            let open = state.txn_first_offset.and_then(|first| producers.open.insert(first, id));
            if open.is_some() || producers.states.insert(id, state).is_some() {
                return Err(SnapshotError::Twice(id));
            }
        }
        for batch in earlier.chunks(EARLIER_BATCH_LEN) {
            let (id, mark) = get_batch(batch).ok_or(SnapshotError::Size)?;
            let state = producers.states.get_mut(&id).filter(|state| state.may_follow(&mark));
            state.ok_or(SnapshotError::EarlierBatch(id))?.batches.push_front(mark);
        }
        Ok(producers)
    }
}

fn put_entry(out: &mut Vec<u8>, id: i64, state: &ProducerState) {
    let last = state.last_batch();
    out.extend_from_slice(&id.to_be_bytes());
    out.extend_from_slice(&state.epoch.to_be_bytes());
    out.extend_from_slice(&state.last_sequence().to_be_bytes());
    out.extend_from_slice(&state.last_offset().to_be_bytes());
    out.extend_from_slice(&last.map_or(0, |mark| mark.offset_delta).to_be_bytes());
    out.extend_from_slice(&state.last_timestamp.to_be_bytes());
    out.extend_from_slice(&state.coordinator_epoch.0.to_be_bytes());
    out.extend_from_slice(&state.txn_first_offset.unwrap_or(-1).to_be_bytes());
}

/// Decodes an entry. Always succeeds for [`ENTRY_LEN`] bytes.
fn get_entry(bytes: &[u8]) -> Option<(i64, ProducerState)> {
    let timestamp = i64::from_be_bytes(at(bytes, 26)?);
    let mark = BatchMark {
        last_sequence: i32::from_be_bytes(at(bytes, 10)?),
        last_offset: i64::from_be_bytes(at(bytes, 14)?),
        offset_delta: i32::from_be_bytes(at(bytes, 22)?),
        timestamp,
    };
    let first_offset = i64::from_be_bytes(at(bytes, 38)?);
    let state = ProducerState {
        epoch: i16::from_be_bytes(at(bytes, 8)?),
        coordinator_epoch: LeaderEpoch(i32::from_be_bytes(at(bytes, 34)?)),
        last_timestamp: timestamp,
        txn_first_offset: (first_offset >= 0).then_some(first_offset),
        batches: if mark.last_offset >= 0 { [mark].into() } else { [].into() },
    };
    Some((i64::from_be_bytes(at(bytes, 0)?), state))
}

fn put_batch(out: &mut Vec<u8>, id: i64, mark: &BatchMark) {
    out.extend_from_slice(&id.to_be_bytes());
    out.extend_from_slice(&mark.last_sequence.to_be_bytes());
    out.extend_from_slice(&mark.last_offset.to_be_bytes());
    out.extend_from_slice(&mark.offset_delta.to_be_bytes());
    out.extend_from_slice(&mark.timestamp.to_be_bytes());
}

fn get_batch(bytes: &[u8]) -> Option<(i64, BatchMark)> {
    let mark = BatchMark {
        last_sequence: i32::from_be_bytes(at(bytes, 8)?),
        last_offset: i64::from_be_bytes(at(bytes, 12)?),
        offset_delta: i32::from_be_bytes(at(bytes, 20)?),
        timestamp: i64::from_be_bytes(at(bytes, 24)?),
    };
    Some((i64::from_be_bytes(at(bytes, 0)?), mark))
}

fn at<const N: usize>(bytes: &[u8], from: usize) -> Option<[u8; N]> {
    bytes.get(from..)?.first_chunk().copied()
}
