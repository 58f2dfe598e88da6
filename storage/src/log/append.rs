//! Appends: check the batch, write it in one call, then update the state and publish it.

use std::io::{self, IoSlice};

use bytes::Bytes;
use smallvec::SmallVec;

use crate::batch::{BatchHeader, EndTxn, HEADER_LEN, Prepared, RawBatch, batches, records};
use crate::epochs::LeaderEpoch;
use crate::producers::{AppendDecision, AppendOrigin, BatchMark, SPARED_WRITERS};
use crate::time::Now;

use super::Offset;
use super::active::{Addition, Rollback};
use super::error::{AppendError, LogError};
use super::writer::LogWriter;

/// The batches that a follower usually receives at a time, at most. A producer has up to five requests in flight.
const USUAL_BATCHES: usize = 5;

/// The outcome of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Append {
    Done(Appended),
    /// The producer has appended this batch before, so nothing was written. The response waits until `last_offset` is
    /// replicated, like the first one.
    Duplicate(Appended),
}

/// The offsets of appended batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The log end offset after the append.
    pub log_end_offset: Offset,
    pub log_start_offset: Offset,
    /// Latest timestamp, in milliseconds since the epoch. The append time under `LogAppendTime`.
    pub max_timestamp: i64,
    pub bytes: u64,
}

/// A batch to apply to the state once it is written.
#[derive(Clone, Copy, Debug)]
pub(super) struct AppendedBatch {
    pub header: BatchHeader,
    pub marker: Option<EndTxn>,
}

impl LogWriter {
    /// Appends a validated batch as the leader of `leader_epoch` and assigns the next offsets.
    pub fn append(
        &mut self,
        batch: &mut Prepared,
        origin: AppendOrigin,
        leader_epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Append, AppendError> {
        self.check_alive()?;
        if let AppendDecision::Duplicate(mark) = self.producers.check(&batch.header, origin)? {
            return Ok(Append::Duplicate(self.duplicate(mark)));
        }
        self.append_next(batch, None, leader_epoch, now).map(Append::Done)
    }

    /// Appends the marker that ends a transaction of producer `id`. For `bumps_epoch` see
    /// [`crate::producers::Producers::check_marker`].
    pub fn append_marker(
        &mut self,
        (id, epoch): (i64, i16),
        marker: EndTxn,
        bumps_epoch: bool,
        leader_epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Appended, AppendError> {
        self.check_alive()?;
        self.producers.check_marker(id, epoch, marker, bumps_epoch)?;
        let mut batch = marker.batch(id, epoch, now.wall.unix_ms())?;
        self.append_next(&mut batch, Some(marker), leader_epoch, now)
    }

    /// Appends batches from the leader unchanged. Offsets may have gaps but never go back. Only the first batch of an
    /// empty log may begin below the log start offset.
    pub fn append_as_follower(&mut self, records: &Bytes, now: Now) -> Result<Appended, AppendError> {
        self.check_alive()?;
        let found = self.check_follows(records)?;
        let base = self.first_offset_of(&found);
        if base < self.log_end_offset {
            self.restart_below(base, now)?;
        }
        let mut batches = &found[..];
        let mut bytes = &records[..];
        while !batches.is_empty() {
            let group;
            (group, batches) = batches.split_at(count_within(batches, self.config.segment_bytes.into()));
            let written;
            (written, bytes) = bytes.split_at(size(group) as usize);
            self.write(&[IoSlice::new(written)], group, now)?;
        }
        Ok(self.appended(base, self.log_end_offset - 1, -1, records.len() as u64))
    }

    fn append_next(
        &mut self,
        batch: &mut Prepared,
        marker: Option<EndTxn>,
        leader_epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Appended, AppendError> {
        let header = self.place(batch, self.log_end_offset, leader_epoch)?;
        let head: [u8; HEADER_LEN] = batch.head();
        self.write(&batch.parts(&head), &[AppendedBatch { header, marker }], now)?;
        Ok(self.done(&header))
    }

    /// Assigns the offsets from `base` on to a batch that fits into a segment. Returns its header.
    pub(super) fn place(
        &self,
        batch: &mut Prepared,
        base: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<BatchHeader, AppendError> {
        let bytes = batch.size() as u64;
        let limit = u64::from(self.config.segment_bytes);
        if bytes > limit {
            return Err(AppendError::TooLarge { bytes, limit });
        }
        batch.assign(base, leader_epoch);
        match batch.header {
            header if header.next_offset() <= base => Err(AppendError::Exhausted),
            header => Ok(header),
        }
    }

    /// Parses `records` and checks that all batches are valid and that none begins before the end of the previous one.
    fn check_follows(&self, records: &Bytes) -> Result<SmallVec<AppendedBatch, USUAL_BATCHES>, AppendError> {
        let mut found = SmallVec::new();
        let mut end = self.log_end_offset;
        for batch in batches(records) {
            let batch = batch?;
            batch.check_crc()?;
            let offset = batch.header.base_offset;
            let next = batch.header.next_offset();
            let around_start = found.is_empty() && self.log_start_offset == end && next > end;
            if next <= offset || offset < end && !around_start {
                return Err(AppendError::NotNext { offset, end });
            }
            end = next;
            found.push(AppendedBatch { header: batch.header, marker: marker_of(&batch) });
        }
        Ok(found)
    }

    /// Writes `batches`, whose bytes are `parts`, in one call, then updates the state.
    pub(super) fn write(
        &mut self,
        parts: &[IoSlice<'_>],
        batches: &[AppendedBatch],
        now: Now,
    ) -> Result<(), AppendError> {
        self.roll_if_needed(self.addition(batches), self.first_offset_of(batches), now)?;
        let was_idle = !self.shared.is_fresh(self.log_end_offset - 1);
        self.active.write(parts, was_idle).map_err(|(error, rollback)| self.write_failed(error, rollback))?;
        self.sync_active_later()?;
        for batch in batches {
            self.apply(batch);
        }
        if self.producers.len() > SPARED_WRITERS && self.expiry_file.get().is_none() {
            // Without the file, recovery would take the earlier writers of old records for expired.
            self.expiry_file.store(&self.shared.dir, self.producers.implied_expiry());
        }
        self.publish();
        self.active.segment.evict_index_entries();
        Ok(())
    }

    pub(super) fn addition(&self, batches: &[AppendedBatch]) -> Addition {
        Addition {
            bytes: size(batches),
            max_timestamp: batches.iter().map(|b| b.header.max_timestamp).max().unwrap_or(-1),
            last_offset: batches.last().map_or(self.log_end_offset, |b| b.header.last_offset()),
        }
    }

    fn write_failed(&self, error: io::Error, rollback: Rollback) -> AppendError {
        if rollback == Rollback::Failed {
            self.shared.fail();
        }
        LogError::Io(error).into()
    }

    fn apply(&mut self, batch: &AppendedBatch) {
        let header = &batch.header;
        self.active.apply(header, &self.config);
        self.note_epoch(header.partition_leader_epoch, header.base_offset);
        if let Some(aborted) = self.producers.apply(header, batch.marker) {
            self.active.segment.add_aborted(aborted);
        }
        if batch.marker.is_some() {
            self.durable.add_marker(header.base_offset);
        }
        self.log_end_offset = header.next_offset();
    }

    fn first_offset_of(&self, batches: &[AppendedBatch]) -> Offset {
        batches.first().map_or(self.log_end_offset, |b| b.header.base_offset)
    }

    /// The outcome for a batch that is written.
    pub(super) fn done(&self, header: &BatchHeader) -> Appended {
        let bytes = header.size() as u64;
        self.appended(header.base_offset, header.last_offset(), header.max_timestamp, bytes)
    }

    /// The outcome for a repeated batch, from the first copy.
    pub(super) fn duplicate(&self, first: BatchMark) -> Appended {
        self.appended(first.base_offset(), first.last_offset, first.timestamp, 0)
    }

    fn appended(&self, base_offset: Offset, last_offset: Offset, max_timestamp: i64, bytes: u64) -> Appended {
        let log_start_offset = self.log_start_offset;
        let log_end_offset = self.log_end_offset;
        Appended { base_offset, last_offset, log_end_offset, log_start_offset, max_timestamp, bytes }
    }
}

fn size(batches: &[AppendedBatch]) -> u64 {
    batches.iter().map(|b| b.header.size() as u64).sum()
}

/// The number of first batches that have at most `limit` bytes together, but at least one.
fn count_within(batches: &[AppendedBatch], limit: u64) -> usize {
    let mut bytes = 0;
    let fits = |batch: &&AppendedBatch| {
        bytes += batch.header.size() as u64;
        bytes <= limit
    };
    batches.iter().take_while(fits).count().max(1)
}

/// Limit for the decompressed record of a marker, which has a few bytes.
const MARKER_MAX_BYTES: usize = 4096;

/// The transaction marker in a control batch. `None` for data and for other control records.
pub fn marker_of(batch: &RawBatch) -> Option<EndTxn> {
    if !batch.header.attributes.is_control() {
        return None;
    }
    let records = records(batch, MARKER_MAX_BYTES).ok()?;
    EndTxn::parse(&records.iter().next()?.ok()?)
}
