//! Reads the log for a ShareFetch, and locks the records for its member.

use super::{Inner, LedPartition};
use crate::leader::expiry::RecordExpiry;
use crate::leader::session::ShareSession;
use crate::leader::withheld::{RecordChecks, WithheldRecords};
use crate::{AcquireMode, AcquiredRange, Acquisition, CopiedRecords, OffsetRange};
use bytes::Bytes;
use common::seam;
use common::types::{ErrorCode, Now, Offset};
use replication::partition::replica::{BatchSelection, Downloads};
use std::sync::Arc;
use storage::disk::FileSlice;
use storage::log::{BatchRead, ReadBatch};
use storage::sync::MutexGuard;

/// The most records that one ShareFetch takes from dead letters.
const MAX_COPIES: usize = 500;

/// The limits of a ShareFetch, as far as its records have not used them up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchRoom {
    pub records: i32,
    /// The first batch of a partition is taken whatever its size (KIP-74).
    pub bytes: usize,
    /// MinBytes. Fewer are left to other members, unless MaxRecords permits no more.
    pub min_bytes: usize,
    pub mode: AcquireMode,
}

/// Records for one member.
#[derive(Clone, Debug)]
pub struct DeliveredRecords {
    /// Whole batches, in which other members may have acquired records too.
    pub batches: DeliveredBatches,
    pub acquired: Vec<AcquiredRange>,
}

#[derive(Clone, Debug)]
pub enum DeliveredBatches {
    Log(FileSlice),
    /// Restored from dead letters.
    Copies(Bytes),
}

impl DeliveredBatches {
    pub fn size(&self) -> usize {
        match self {
            DeliveredBatches::Log(slice) => slice.len,
            DeliveredBatches::Copies(bytes) => bytes.len(),
        }
    }
}

/// The result of a ShareFetch for one partition.
pub enum FetchOutcome {
    /// A waiting ShareFetch is notified when to try again.
    Nothing,
    /// The log has only so many bytes for the member.
    TooFew(usize),
    Records(DeliveredRecords),
}

/// The only read of a share partition at this time.
struct Reading<'a> {
    partition: &'a Arc<LedPartition>,
    wanted: BatchSelection,
    /// The end of the readable records.
    end: Offset,
    checks: RecordChecks,
    /// Set if the records are in dead letters instead of the log.
    copies: Option<CopiedRecords>,
    /// Set if the records are being downloaded. The read then lasts beyond its request, and its end wakes a member.
    awaited: Option<Downloads>,
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        let Some(mut downloads) = self.awaited.take() else { return self.partition.end_read() };
        let partition = self.partition.clone();
        seam::spawn(async move {
            downloads.progress().await;
            partition.end_read();
        });
    }
}

impl DeliveredRecords {
    /// The number of acquired records.
    pub fn count(&self) -> i64 {
        self.acquired.iter().map(|range| range.offsets.count()).sum()
    }
}

impl LedPartition {
    /// Locks the next available records for the member of a session.
    pub async fn fetch(
        self: &Arc<Self>,
        session: &ShareSession,
        room: FetchRoom,
    ) -> Result<FetchOutcome, ErrorCode> {
        self.check_leader()?;
        let Some(mut reading) = self.begin_read(session, room)? else { return Ok(FetchOutcome::Nothing) };
        if let Some(copies) = &reading.copies {
            return Box::pin(self.fetch_copies(session, room, copies, &reading.checks)).await;
        }
        let (input, downloads) = ((self.log.clone(), reading.wanted), self.log.downloads());
        let read = seam::read_file_data(input, |(log, wanted)| log.read(wanted)).await;
        match read.map_or(Err(ErrorCode::KafkaStorageError), |(_, found)| found) {
            Ok(found) => {
                let withheld = reading.checks.clone().withheld(&found).await;
                if let Some(error) = &withheld.warning
                    && self.inner.lock().unreadable_warning.admit(self.clock.mono())
                {
                    tracing::warn!(
                        group = %self.key.group, partition = %self.log.name(), %error,
                        "delivering unreadable records without applying the filter or their time to live"
                    );
                }
                reading.acquire(session, room, found, withheld)
            }
            Err(ErrorCode::OffsetMovedToTieredStorage) => {
                reading.awaited = downloads;
                Ok(FetchOutcome::Nothing)
            }
            // Retention has deleted the records meanwhile.
            Err(ErrorCode::OffsetOutOfRange) => Ok(FetchOutcome::Nothing),
            Err(ErrorCode::FencedLeaderEpoch) => self.check_leader().map(|()| FetchOutcome::Nothing),
            Err(code) => self.check_leader().and(Err(code)),
        }
    }

    fn end_read(&self) {
        let mut inner = self.inner.lock();
        inner.is_reading = false;
        self.serve_next(&mut inner, self.clock.mono());
    }

    /// `None` if there is nothing to read now.
    fn begin_read(
        self: &Arc<Self>,
        session: &ShareSession,
        room: FetchRoom,
    ) -> Result<Option<Reading<'_>>, ErrorCode> {
        let Now { mono: now, wall } = self.clock.expiry_now();
        let offsets = self.log.published().current();
        let mut inner = self.inner.lock();
        if let Some(code) = inner.ended {
            return Err(code);
        }
        let Some(state) = &mut inner.state else { return Ok(None) };
        state.member_fetches(&session.member, now);
        let is_probe = state.is_breaker_open();
        let must_wait = state.is_paused(&session.member, now) || inner.is_reading;
        let next = if must_wait { None } else { inner.next_read(&offsets, now) };
        let deleted = next.filter(|next| next.first < offsets.log_start);
        let max_copies = MAX_COPIES.min(room.records as usize);
        let copies = deleted.and_then(|next| inner.state.as_mut()?.next_copies(next.first, max_copies));
        let Some(OffsetRange { first, last }) = next.filter(|_| deleted.is_none() || copies.is_some()) else {
            self.wake_task_if_due(&inner);
            self.serve_next(&mut inner, now);
            return Ok(None);
        };
        inner.is_reading = true;
        let isolation = inner.isolation();
        let last = last.min(first.saturating_add(Offset::from(room.records) - 1));
        let wanted = BatchSelection { epoch: self.epoch(), first, last, max_bytes: room.bytes, isolation };
        let expiry = RecordExpiry {
            now: wall,
            time_to_live: inner.settings.time_to_live,
            reads_headers: self.log.has_record_ttl(),
        };
        let checks = RecordChecks { expiry, filter: inner.settings.filter.clone(), is_probe };
        Ok(Some(Reading {
            partition: self,
            wanted,
            end: offsets.readable_end(isolation),
            checks,
            copies,
            awaited: None,
        }))
    }
}

impl Reading<'_> {
    fn acquire(
        self,
        session: &ShareSession,
        room: FetchRoom,
        BatchRead { slice, batches }: BatchRead,
        withheld: WithheldRecords,
    ) -> Result<FetchOutcome, ErrorCode> {
        let (Some(slice), Some(last)) = (slice, batches.last()) else {
            // Compaction has removed the last records of the log. The next batch will show it.
            self.partition.inner.lock().unused_end = self.end;
            return Ok(FetchOutcome::Nothing);
        };
        let is_all = last.last + 1 >= self.end && last.last < self.wanted.last;
        if is_all && slice.len < room.min_bytes {
            self.partition.inner.lock().unused_end = self.end;
            return Ok(FetchOutcome::TooFew(slice.len));
        }
        let inner = self.partition.inner.lock();
        // Under the lock, because the end of a session releases its records under it.
        session.check()?;
        let acquired = self.lock_records(inner, session, room, &batches, withheld);
        let (Some(first), Some(last)) = (acquired.first(), acquired.last()) else {
            return Ok(FetchOutcome::Nothing);
        };
        let batches = part_with(slice, &batches, first.offsets.first, last.offsets.last);
        self.partition.log.count_sent(batches.len, &acquired);
        Ok(FetchOutcome::Records(DeliveredRecords { batches: DeliveredBatches::Log(batches), acquired }))
    }

    fn lock_records(
        &self,
        mut inner: MutexGuard<'_, Inner>,
        session: &ShareSession,
        room: FetchRoom,
        batches: &[ReadBatch],
        withheld: WithheldRecords,
    ) -> Vec<AcquiredRange> {
        let offsets = |batch: &ReadBatch| OffsetRange { first: batch.first, last: batch.last };
        let is_skipped = |batch: &&ReadBatch| inner.settings.reads_committed && batch.is_aborted;
        let mut skipped = withheld.unwanted;
        skipped.extend(batches.iter().filter(is_skipped).map(offsets));
        skipped.sort_by_key(|range| range.last);
        let Some(state) = &mut inner.state else { return vec![] };
        let acquisition = Acquisition {
            member: &session.member,
            max_records: room.records,
            mode: room.mode,
            read_from: self.wanted.first,
            batches: &batches.iter().map(offsets).collect::<Vec<_>>(),
            skipped: &skipped,
            expired: &withheld.expired,
        };
        let acquired = state.acquire(&acquisition, self.partition.clock.mono());
        self.partition.wake_task_if_due(&inner);
        acquired
    }
}

/// The part of a slice with the batches that contain the offsets from `first` to `last`.
fn part_with(slice: FileSlice, batches: &[ReadBatch], first: Offset, last: Offset) -> FileSlice {
    let before = batches.partition_point(|batch| batch.last < first);
    let start = before.checked_sub(1).map_or(0, |nth| batches[nth].end);
    let end = batches.iter().find(|batch| batch.last >= last).map_or(slice.len, |batch| batch.end);
    FileSlice { at: slice.at + start as u64, len: end - start, ..slice }
}
