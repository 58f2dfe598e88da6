//! Reads the log for a ShareFetch, and locks the records for its member.

use super::lifecycle::LoadState;
use super::{Inner, LedPartition};
use crate::leader::expiry::RecordExpiry;
use crate::leader::rebuilt::BatchCache;
use crate::leader::session::ShareSession;
use crate::leader::withheld::{QueueReader, RecordChecks, WithheldRecords};
use crate::offsets::overlaps;
use crate::{AcquireMode, AcquiredRange, Acquisition, CopiedRecords, OffsetRange, SharePartition};
use bytes::Bytes;
use common::seam;
use common::types::{ErrorCode, Offset};
use replication::partition::replica::{BatchSelection, Downloads};
use std::convert::identity;
use std::sync::Arc;
use storage::disk::FileSlice;
use storage::log::{BatchRead, ReadBatch};
use storage::sync::MutexGuard;

/// The most records that one ShareFetch takes from dead letters.
pub(super) const MAX_COPIES: usize = 500;
/// Batches below both sizes cost less to send and to decode than to rebuild.
const MIN_REBUILT_BYTES: usize = 16 << 10;
const MIN_REBUILT_RECORDS: i64 = 128;
/// The factor by which a read grows at a time while the filter passes few records.
const MAX_WIDENING: i64 = 8;

/// The limits of a ShareFetch, as far as its records have not used them up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchRoom {
    pub records: i32,
    /// The first batch of a partition is taken whatever its size (KIP-74).
    pub bytes: usize,
    /// MinBytes. Fewer are left to other members, unless MaxRecords permits no more.
    pub min_bytes: usize,
    pub mode: AcquireMode,
    /// The response already has records of another partition.
    pub joins_others: bool,
}

/// Records for one member.
#[derive(Clone, Debug)]
pub struct DeliveredRecords {
    /// Whole batches, in which other members may have acquired records too.
    pub batches: DeliveredBatches,
    pub acquired: Vec<AcquiredRange>,
    /// The records are a late attempt. They may fail together with any others of the response, so it gets no more.
    pub is_isolated: bool,
}

#[derive(Clone, Debug)]
pub enum DeliveredBatches {
    Log(FileSlice),
    /// Restored from dead letters, or rebuilt with only the acquired records.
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
pub(crate) enum FetchOutcome {
    /// A waiting ShareFetch is notified when to try again.
    Nothing,
    /// The group wants none of the records that were read. The log may have others.
    Withheld,
    /// The log has only so many bytes for the member.
    TooFew(usize),
    Records(DeliveredRecords),
}

/// The only read of a share partition at this time.
pub(super) struct PartitionReading<'a> {
    partition: &'a Arc<LedPartition>,
    pub wanted: BatchSelection,
    /// The last offset that may be in flight.
    lockable_last: Offset,
    /// The end of the readable records.
    pub end: Offset,
    pub checks: RecordChecks,
    /// The only records that may be acquired, because the checks have left out the others.
    checked: OffsetRange,
    /// The circuit breaker is open.
    pub is_probe: bool,
    is_ordered: bool,
    /// `drave.share.record.limit.enable`
    limits_records: bool,
    /// Set if the records are in dead letters instead of the log.
    copies: Option<CopiedRecords>,
    /// Set if the records are being downloaded. The read then lasts beyond its request, and its end wakes a member.
    awaited: Option<Downloads>,
}

impl Drop for PartitionReading<'_> {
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

    /// The number of offsets in the batches from that of the first acquired record to that of the last.
    fn offsets_sent(&self, batches: &[ReadBatch]) -> i64 {
        let (Some(first), Some(last)) = (self.acquired.first(), self.acquired.last()) else { return 0 };
        let is_sent =
            |batch: &&ReadBatch| batch.last >= first.offsets.first && batch.first <= last.offsets.last;
        batches.iter().filter(is_sent).map(|batch| batch.last - batch.first + 1).sum()
    }
}

impl LedPartition {
    /// Locks the next available records for the member of a session.
    pub(crate) async fn fetch(
        self: &Arc<Self>,
        session: &ShareSession,
        room: FetchRoom,
    ) -> Result<FetchOutcome, ErrorCode> {
        self.check_leader()?;
        let Some(mut reading) = self.begin_read(session, room)? else { return Ok(FetchOutcome::Nothing) };
        if let Some(copies) = &reading.copies {
            return Box::pin(self.fetch_copies(session, room, copies, &reading.checks)).await;
        }
        let downloads = self.log.downloads();
        let outcome = if reading.is_ordered {
            Box::pin(self.fetch_heads(session, room, &reading)).await
        } else {
            match reading.read(room).await {
                Ok((found, withheld)) => return reading.deliver(session, room, found, withheld).await,
                Err(code) => Err(code),
            }
        };
        match outcome {
            Ok(outcome) => Ok(outcome),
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

    pub(super) fn take_cache(&self) -> BatchCache {
        self.inner.lock().cache.take().unwrap_or_else(|| BatchCache::new(&self.order.caches))
    }

    /// Runs `work` on a thread for blocking work, unless it is quick, and puts the cache back.
    pub(super) async fn with_cache<T: Send + 'static>(
        &self,
        mut cache: BatchCache,
        is_quick: bool,
        work: impl FnOnce(&mut BatchCache) -> T + Send + 'static,
    ) -> T {
        let work = move || (work(&mut cache), cache);
        let (outcome, cache) = if is_quick { work() } else { seam::run_blocking(work).await };
        self.inner.lock().cache = Some(cache);
        outcome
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
    ) -> Result<Option<PartitionReading<'_>>, ErrorCode> {
        let now = self.clock.mono();
        let offsets = self.log.published().current();
        let mut inner = self.inner.lock();
        if let Some(code) = inner.state.ended() {
            return Err(code);
        }
        let Some(state) = inner.state.loaded_mut() else { return Ok(None) };
        state.member_fetches(&session.member, now);
        state.has_leases |= session.lease.is_some();
        let (is_probe, is_ordered) = (state.is_breaker_open(), state.is_ordered());
        let must_wait = state.is_paused(&session.member, now) || inner.is_reading;
        let next = if must_wait { None } else { inner.next_read(&offsets, now) };
        if let Inner { cache: Some(cache), state: LoadState::Loaded(state), .. } = &mut *inner {
            // A batch that is kept only for retries makes room for those of other partitions.
            let next = cache.is_budget_short().then(|| state.next_acquirable(OffsetRange::ALL, 1).pop());
            cache.remove_below(next.flatten().map_or(state.ranges.start(), |next| next.first));
        }
        let is_absent = |next: &OffsetRange| inner.state.loaded().is_some_and(|it| it.is_absent(next.first));
        let deleted = next.filter(|next| !is_ordered && is_absent(next));
        let max_copies = MAX_COPIES.min(room.records as usize);
        let copies = deleted.and_then(|next| inner.state.loaded_mut()?.next_copies(next.first, max_copies));
        let Some(OffsetRange { first, last }) = next.filter(|_| deleted.is_none() || copies.is_some()) else {
            self.wake_task_if_due(&inner);
            self.serve_next(&mut inner, now);
            return Ok(None);
        };
        inner.is_reading = true;
        let isolation = inner.isolation();
        let window = inner.settings.record_lock_limit as Offset;
        let lockable_last = last.min(first.saturating_add(window - 1));
        let last = lockable_last.min(first.saturating_add(Offset::from(room.records) - 1));
        let wanted = BatchSelection { epoch: self.epoch(), first, last, max_bytes: room.bytes, isolation };
        let expiry = RecordExpiry {
            hold: self.clock.hold(),
            time_to_live: inner.settings.time_to_live,
            reads_headers: self.log.has_record_ttl(),
        };
        let finds_holes = is_probe || inner.settings.limits_records && self.log.is_compacted();
        let reader = QueueReader::of(&*self.log, self.group());
        let checks = RecordChecks { expiry, filter: inner.settings.filter.clone(), reader, finds_holes };
        Ok(Some(PartitionReading {
            partition: self,
            wanted,
            lockable_last,
            end: offsets.readable_end(isolation),
            checks,
            checked: OffsetRange::ALL,
            is_probe,
            is_ordered,
            limits_records: inner.settings.limits_records || session.lease.is_some(),
            copies,
            awaited: None,
        }))
    }
}

impl PartitionReading<'_> {
    /// Reads batches with about as many records for the member as it has room for.
    async fn read(&mut self, room: FetchRoom) -> Result<(BatchRead, WithheldRecords), ErrorCode> {
        let partition = self.partition;
        loop {
            let input = (partition.log.clone(), self.wanted);
            let read = seam::read_file_data(input, |(log, wanted)| log.read(wanted)).await;
            let found = read.map_or(Err(ErrorCode::KafkaStorageError), |(_, found)| found)?;
            if let Some((checked, withheld)) = self.check_next(&found, room).await {
                self.checked = checked;
                return Ok((found, withheld));
            }
            let withheld = self.checks.clone().withheld(&found).await;
            if let Some(error) = &withheld.warning
                && partition.inner.lock().unreadable_warning.admit(partition.clock.mono())
            {
                tracing::warn!(
                    group = %partition.key.group, partition = %partition.log.name(), %error,
                    "delivering unreadable records without applying the filter or their time to live"
                );
            }
            match self.widened(&found, &withheld, room) {
                Some(last) => self.wanted.last = last,
                None => return Ok((found, withheld)),
            }
        }
    }

    /// Whether the member gets no more records than it has room for.
    fn is_strict(&self, room: FetchRoom) -> bool {
        self.limits_records || room.mode == AcquireMode::RecordLimit
    }

    /// Checks only the part of large batches that the member has room for. `None` if the whole batches are to be
    /// checked: that ends all their withheld records at once.
    async fn check_next(&self, found: &BatchRead, room: FetchRoom) -> Option<(OffsetRange, WithheldRecords)> {
        let read = OffsetRange { first: found.batches.first()?.first, last: found.batches.last()?.last };
        let (first, records) = (self.wanted.first, i64::from(room.records));
        let is_part = self.is_strict(room) && is_small_part(records, read.count(), found.slice.as_ref()?);
        let has_gap = first < read.first || found.batches.iter().any(|batch| batch.is_aborted);
        if !self.checks.are_needed() || !is_part || has_gap {
            return None;
        }
        let rest = read.starting_at(first)?;
        let next = self.partition.inner.lock().state.loaded()?.next_acquirable(rest, records);
        let (part, checks) = (OffsetRange { first, last: next.last()?.last }, self.checks.clone());
        let withheld =
            self.excerpt(found.clone(), vec![part], move |bytes| checks.check_records(&bytes)).await?;
        let has_next =
            |ranges: &Vec<_>| next.iter().any(|offsets| overlaps(ranges, *offsets).next().is_some());
        let has_withheld = [&withheld.unwanted, &withheld.expired, &withheld.held].into_iter().any(has_next);
        (!has_withheld && withheld.warning.is_none()).then_some((part, withheld))
    }

    /// Passes the batches of a read, reduced to the `wanted` records, to `then`. `None` if they cannot be read.
    async fn excerpt<T: Send + 'static>(
        &self,
        read: BatchRead,
        wanted: Vec<OffsetRange>,
        then: impl FnOnce(Bytes) -> T + Send + 'static,
    ) -> Option<T> {
        let mut cache = self.partition.take_cache();
        cache.remove_changed(&read);
        let is_quick = cache.is_quick(wanted.iter().copied());
        self.partition.with_cache(cache, is_quick, move |cache| cache.excerpt(&read, &wanted).map(then)).await
    }

    /// The last offset of another read, if the filter leaves more than half of the room empty and the log has more.
    fn widened(&self, found: &BatchRead, withheld: &WithheldRecords, room: FetchRoom) -> Option<Offset> {
        self.checks.filter.as_ref()?;
        let read = OffsetRange { first: self.wanted.first, last: found.batches.last()?.last };
        let most = self.lockable_last.min(self.end - 1);
        let unwanted = withheld.unwanted.iter().filter_map(|offsets| offsets.overlap(read));
        let passed = read.count() - unwanted.map(OffsetRange::count).sum::<i64>();
        let factor = (i64::from(room.records) / passed.max(1)).clamp(2, MAX_WIDENING);
        let is_short = 2 * passed < i64::from(room.records) && (self.wanted.last..most).contains(&read.last);
        is_short.then(|| most.min(read.first.saturating_add(read.count().saturating_mul(factor) - 1)))
    }

    /// Acquires records. Their batches are rebuilt if the members would otherwise receive them many times over.
    async fn deliver(
        self,
        session: &ShareSession,
        room: FetchRoom,
        found: BatchRead,
        withheld: WithheldRecords,
    ) -> Result<FetchOutcome, ErrorCode> {
        let (partition, is_strict) = (self.partition, self.is_strict(room));
        let room = if is_strict { FetchRoom { mode: AcquireMode::RecordLimit, ..room } } else { room };
        let outcome = self.acquire(session, room, &found, withheld)?;
        let FetchOutcome::Records(mut records) = outcome else { return Ok(outcome) };
        if let DeliveredBatches::Log(slice) = &records.batches
            && (is_strict || records.acquired.iter().any(|range| range.delivery_count > 1))
            && is_small_part(records.count(), records.offsets_sent(&found.batches), slice)
        {
            let acquired = records.acquired.iter().map(|range| range.offsets).collect();
            let rebuilt = self.excerpt(found, acquired, identity).await;
            records.batches = rebuilt.map_or(records.batches, DeliveredBatches::Copies);
        }
        partition.log.count_sent(records.batches.size(), &records.acquired);
        Ok(FetchOutcome::Records(records))
    }

    fn acquire(
        &self,
        session: &ShareSession,
        room: FetchRoom,
        BatchRead { slice, batches }: &BatchRead,
        withheld: WithheldRecords,
    ) -> Result<FetchOutcome, ErrorCode> {
        let (Some(slice), Some(last)) = (slice, batches.last()) else {
            // Compaction has removed the last records of the log. The next batch will show it.
            let mut inner = self.partition.inner.lock();
            if !inner.state.loaded_mut().is_some_and(SharePartition::pass_turn) {
                inner.unused_end = self.end;
            }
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
        let has_withheld =
            [&withheld.unwanted, &withheld.expired, &withheld.held].iter().any(|it| !it.is_empty());
        let (acquired, is_isolated) = self.lock_records(inner, session, room, batches, withheld);
        let (Some(first), Some(last)) = (acquired.first(), acquired.last()) else {
            return Ok(if has_withheld { FetchOutcome::Withheld } else { FetchOutcome::Nothing });
        };
        let part = part_with(slice.clone(), batches, first.offsets.first, last.offsets.last);
        Ok(FetchOutcome::Records(DeliveredRecords {
            batches: DeliveredBatches::Log(part),
            acquired,
            is_isolated,
        }))
    }

    /// Also returns whether the records are isolated.
    fn lock_records(
        &self,
        mut inner: MutexGuard<'_, Inner>,
        session: &ShareSession,
        room: FetchRoom,
        batches: &[ReadBatch],
        withheld: WithheldRecords,
    ) -> (Vec<AcquiredRange>, bool) {
        let offsets = |batch: &ReadBatch| OffsetRange { first: batch.first, last: batch.last };
        // With a strict limit, a marker is often alone in its response, and librdkafka then lets its lock expire.
        let is_skipped = |batch: &&ReadBatch| {
            inner.settings.reads_committed && batch.is_aborted || self.limits_records && batch.is_control
        };
        let mut skipped = withheld.unwanted;
        skipped.extend(batches.iter().filter(is_skipped).map(offsets));
        skipped.sort_by_key(|range| range.last);
        let Some(state) = inner.state.loaded_mut() else { return (vec![], false) };
        let acquisition = Acquisition {
            member: &session.member,
            max_records: room.records,
            mode: room.mode,
            joins_others: room.joins_others,
            read_from: self.wanted.first,
            batches: &Vec::from_iter(batches.iter().filter_map(|batch| offsets(batch).overlap(self.checked))),
            skipped: &skipped,
            expired: &withheld.expired,
        };
        let now = self.partition.clock.mono();
        state.postpone(&withheld.held, now);
        let acquired = state.acquire_for(session.lease, &acquisition, now);
        let is_isolated = state.is_isolated(&acquired);
        self.partition.wake_task_if_due(&inner);
        (acquired, is_isolated)
    }
}

/// Whether rebuilding pays for so many `records` of a slice with so many `offsets`.
fn is_small_part(records: i64, offsets: i64, slice: &FileSlice) -> bool {
    2 * records < offsets && (slice.len >= MIN_REBUILT_BYTES || offsets >= MIN_REBUILT_RECORDS)
}

/// The part of a slice with the batches that contain the offsets from `first` to `last`.
fn part_with(slice: FileSlice, batches: &[ReadBatch], first: Offset, last: Offset) -> FileSlice {
    let before = batches.partition_point(|batch| batch.last < first);
    let start = before.checked_sub(1).map_or(0, |nth| batches[nth].end);
    let end = batches.iter().find(|batch| batch.last >= last).map_or(slice.len, |batch| batch.end);
    FileSlice { at: slice.at + start as u64, len: end - start, ..slice }
}
