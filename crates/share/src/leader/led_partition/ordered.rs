//! A ShareFetch of a group with `drave.share.order=key`: scans for keys while heads are scarce, and delivers heads.

use super::read::{MAX_COPIES, PartitionReading};
use super::{DeliveredBatches, DeliveredRecords, FetchOutcome, FetchRoom, LedPartition};
use crate::leader::keyed_reads::{READ_BYTES, ScannedKeys, read_heads, read_keys, runs};
use crate::leader::session::ShareSession;
use crate::leader::withheld::WithheldRecords;
use crate::{Acquisition, OffsetRange, SharePartition};
use bytes::Bytes;
use common::types::{ErrorCode, Offset};
use replication::partition::replica::BatchSelection;
use storage::batch::RawBatch;

/// The scans after which a ShareFetch without a head turns to its other partitions.
const MAX_SCANS: usize = 16;
/// A scan caches its batches if it is at most so many offsets ahead of the deliveries.
const CACHED_AHEAD: Offset = 2_000;

impl LedPartition {
    /// Fails with the errors of the log.
    pub(super) async fn fetch_heads(
        &self,
        session: &ShareSession,
        room: FetchRoom,
        reading: &PartitionReading<'_>,
    ) -> Result<FetchOutcome, ErrorCode> {
        let max_records = room.records as usize;
        let next_heads = || self.with_state(|state| state.heads(max_records)).unwrap_or_default();
        let mut heads = next_heads();
        // Failing keys must not hide the keys behind them.
        let needs_all =
            reading.is_probe || self.with_state(|state| state.lacks_untried_heads()) == Some(true);
        for nth in 0..MAX_SCANS {
            let is_enough = heads.len() == max_records && !needs_all;
            if is_enough || nth > 0 && !heads.is_empty() {
                break;
            }
            match self.scan(reading, heads.is_empty()).await {
                Ok(true) => heads = next_heads(),
                Err(code) if heads.is_empty() => return Err(code),
                // The scanner stays where it is, so an error recurs once the known heads are delivered.
                Ok(false) | Err(_) => break,
            }
        }
        let Some(&first) = heads.first() else { return Ok(FetchOutcome::Nothing) };
        let in_log =
            self.with_state(|state| heads.iter().take_while(|head| !state.is_absent(**head)).count());
        if let Some(count @ 1..) = in_log {
            heads.truncate(count);
            return self.deliver_heads(session, room, reading, heads).await;
        }
        let copies = self.with_state(|state| {
            state.next_copies(first, 1)?;
            state.copies_of(heads.into_iter().take(MAX_COPIES))
        });
        let Some(copies) = copies.flatten() else { return Ok(FetchOutcome::Nothing) };
        self.fetch_copies(session, room, &copies, &reading.checks).await
    }

    /// `None` if the state is not loaded.
    fn with_state<T>(&self, change: impl FnOnce(&mut SharePartition) -> T) -> Option<T> {
        let mut inner = self.inner.lock();
        let outcome = inner.state.loaded_mut().map(change);
        self.wake_task_if_due(&inner);
        outcome
    }

    /// Indexes the next records. Returns whether there were any.
    async fn scan(&self, reading: &PartitionReading<'_>, is_starved: bool) -> Result<bool, ErrorCode> {
        let Some(offsets) = self.with_state(|state| state.next_scan(reading.end)).flatten() else {
            return Ok(false);
        };
        if self.with_state(|state| state.is_absent(offsets.first)) == Some(true) {
            self.scan_copies(offsets.limited_to(MAX_COPIES as i64)).await;
            return Ok(true);
        }
        let OffsetRange { first, last } = offsets;
        let wanted = BatchSelection { first, last, max_bytes: READ_BYTES, ..reading.wanted };
        let (log, hasher, checks) = (self.log.clone(), self.order.hasher.clone(), reading.checks.clone());
        let is_near = self.with_state(|state| first - state.ranges.end() <= CACHED_AHEAD) == Some(true);
        let found = self.with_cache(self.take_cache(), false, move |cache| {
            let found = read_keys(&*log, &wanted, &hasher, is_near.then_some(cache))?;
            Ok::<_, ErrorCode>(found.map(|(covered, bytes, keys)| (covered, keys, checks.of_bytes(&bytes))))
        });
        let Some((covered, scanned, withheld)) = found.await? else {
            if is_starved {
                // Compaction has removed the last records of the log. The next batch will show it.
                self.inner.lock().unused_end = reading.end;
            }
            return Ok(false);
        };
        self.index(covered, scanned, &withheld);
        Ok(true)
    }

    /// Reads the keys of redriven records from their dead letters.
    async fn scan_copies(&self, offsets: OffsetRange) {
        let Some(copies) = self.with_state(|state| state.copies_to_scan(offsets)).flatten() else { return };
        let restored = self.letters.clone().restore(self.key.clone(), copies.clone()).await;
        self.note_restored(&mut self.inner.lock(), &copies, &restored);
        let Ok(restored) = restored else {
            self.with_state(|state| state.scan_failed(self.clock.mono()));
            return;
        };
        let records = copies.offsets.iter().map(|(offset, _)| OffsetRange::single(*offset));
        for (bytes, offsets) in restored.iter().zip(records) {
            let mut scanned = ScannedKeys::default();
            match RawBatch::first(bytes) {
                Ok(batch) => scanned.add(batch, offsets, &self.order.hasher),
                Err(error) => scanned.add_unreadable(offsets, error.to_string()),
            }
            self.index(offsets, scanned, &WithheldRecords::default());
        }
    }

    fn index(&self, offsets: OffsetRange, scanned: ScannedKeys, withheld: &WithheldRecords) {
        self.with_state(|state| state.scanned(offsets, &scanned.keys, &withheld.unwanted, &withheld.expired));
        if let Some(error) = scanned.warning
            && self.inner.lock().unreadable_warning.admit(self.clock.mono())
        {
            tracing::warn!(
                group = %self.key.group, partition = %self.log.name(), %error,
                "delivering unreadable records one at a time, because their keys are unknown"
            );
        }
    }

    async fn deliver_heads(
        &self,
        session: &ShareSession,
        room: FetchRoom,
        reading: &PartitionReading<'_>,
        heads: Vec<Offset>,
    ) -> Result<FetchOutcome, ErrorCode> {
        let (log, wanted, checks) = (self.log.clone(), reading.wanted, reading.checks.clone());
        let cache = self.take_cache();
        let is_quick = cache.is_quick(runs(&heads));
        let found = self.with_cache(cache, is_quick, move |cache| {
            read_heads(&*log, &wanted, &heads, cache).map(|found| {
                let bytes = Bytes::from(found.bytes);
                // A record can expire while it waits for its predecessors.
                let mut withheld = checks.of_bytes(&bytes);
                withheld.unwanted.extend(found.missing);
                withheld.unwanted.sort_by_key(|range| range.last);
                (heads[..found.heads].to_vec(), bytes, withheld)
            })
        });
        let (heads, bytes, withheld) = found.await?;
        let inner = &mut *self.inner.lock();
        // Under the lock, because the end of a session releases its records under it.
        session.check()?;
        if heads.is_empty() {
            inner.unused_end = reading.end;
        }
        let Some(state) = inner.state.loaded_mut() else { return Ok(FetchOutcome::Nothing) };
        let acquisition = Acquisition {
            member: &session.member,
            max_records: room.records,
            mode: room.mode,
            joins_others: room.joins_others,
            read_from: reading.wanted.first,
            batches: &[],
            skipped: &withheld.unwanted,
            expired: &withheld.expired,
        };
        let now = self.clock.mono();
        state.postpone(&withheld.held, now);
        let acquired = state.acquire_heads(session.lease, &heads, &acquisition, now);
        let is_isolated = state.is_isolated(&acquired);
        self.wake_task_if_due(inner);
        if acquired.is_empty() {
            return Ok(FetchOutcome::Nothing);
        }
        self.log.count_sent(bytes.len(), &acquired);
        Ok(FetchOutcome::Records(DeliveredRecords {
            batches: DeliveredBatches::Copies(bytes),
            acquired,
            is_isolated,
        }))
    }
}
