//! The task of one tiered replica. The package `tiered` states the safety rules.
//!
//! ```text
//!   leader     claim the head ─► adopt the log start ─► upload sealed segments ─► verify ─► delete unused objects
//!   follower   read the head ─► skip the records that the leader no longer has ─► verify
//! ```
//! Only the segments that local retention is about to remove are verified. An idle partition sends no requests.

use super::checkpoint;
use super::replica::{FetchedAt, Replica, ReplicaTier, Truncation};
use super::table::PartitionTable;
use super::truncation::truncate;
use common::seam::{self, Clock};
use common::types::{LeaderEpoch, Offset};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::log::LogView;
use tiered::{HeadWriter, PartitionHead, RemoteSegment, RemoteStore, TierError, UnusedObjects};
use tokio::time::{sleep, timeout};

const MIN_BACKOFF: Duration = Duration::from_millis(250);
/// The part of a backoff that new work does not end: a fetcher repeats its request to skip records all the time.
const MAX_FORCED_BACKOFF: Duration = Duration::from_secs(1);

pub struct TieringTask {
    replica: Arc<Replica>,
    tier: Arc<ReplicaTier>,
    table: Arc<PartitionTable>,
    clock: Clock,
    writer: Option<HeadWriter>,
    unused: UnusedObjects,
}

impl TieringTask {
    pub fn new(
        replica: Arc<Replica>,
        store: &Arc<RemoteStore>,
        table: Arc<PartitionTable>,
        clock: Clock,
    ) -> TieringTask {
        let tier = replica.attach_store(store);
        TieringTask { replica, tier, table, clock, writer: None, unused: UnusedObjects::default() }
    }

    /// Makes the replica's task act on a new role at once.
    pub fn wake(replica: &Replica, store: &Arc<RemoteStore>) {
        replica.attach_store(store).has_work.notify_one();
    }

    /// Runs until the replica leaves the table. May be cancelled at any time.
    pub async fn run(mut self) {
        if !self.replica.is_log_start_checkpointed() {
            let (table, replica) = (self.table.clone(), self.replica.clone());
            seam::run_blocking(move || checkpoint::write_starts(&table, &[replica])).await;
        }
        let (interval, mut backoff) = (self.tier.log.store.settings.task_interval, Duration::ZERO);
        while self.table.get(self.replica.id()).is_ok_and(|current| Arc::ptr_eq(&current, &self.replica)) {
            let outcome = self.step().await;
            self.tier.log.failure.record(&outcome);
            if let Err(error) = &outcome {
                tracing::debug!(partition = %self.replica.name(), %error, "tiering failed; retrying");
            }
            backoff =
                outcome.map_or(backoff.saturating_mul(2).min(interval).max(MIN_BACKOFF), |()| Duration::ZERO);
            let forced = backoff.min(MAX_FORCED_BACKOFF);
            sleep(forced).await;
            let rest = if backoff.is_zero() { interval } else { backoff - forced };
            let _ = timeout(rest, self.tier.has_work.notified()).await;
        }
    }

    pub(super) async fn step(&mut self) -> Result<(), TierError> {
        let offsets = self.replica.published_offsets();
        let epoch = offsets.leader_epoch;
        let writer = self.writer.take().filter(|writer| writer.head().leader_epoch == epoch);
        if offsets.leads {
            self.lead(writer, epoch).await
        } else if self.replica.is_tiered() {
            self.follow(epoch).await
        } else {
            Ok(())
        }
    }

    /// The log of the leader in `epoch`. A new role is published before any truncation.
    fn led_log(&self, epoch: LeaderEpoch) -> Result<Arc<LogView>, TierError> {
        let view = self.replica.reader().view();
        self.replica.check_leader(epoch).map(|()| view).map_err(|_| TierError::RoleChanged)
    }

    async fn lead(&mut self, writer: Option<HeadWriter>, epoch: LeaderEpoch) -> Result<(), TierError> {
        let mut writer = match writer {
            Some(writer) => writer,
            None => match self.tier.log.load_head().await? {
                None if !self.replica.is_tiered() => return Ok(()),
                stored => HeadWriter::claim(&self.tier.log, stored, epoch, &*self.led_log(epoch)?).await?,
            },
        };
        let (replica, log_start) = (self.replica.clone(), writer.head().log_start);
        let local = self.led_log(epoch)?;
        if local.log_start_offset < log_start {
            // Reads below it wait for this, which in turn needs the high watermark.
            seam::run_blocking(move || replica.advance_log_start(epoch, log_start)).await;
        } else if local.log_start_offset > log_start {
            writer = writer.update(None, &local).await?;
        }
        writer = self.verify_or_replace(writer).await?;
        for segment in local.sealed_segments() {
            let start = writer.head().end();
            let is_stable = segment.end <= self.replica.published_offsets().last_stable;
            if start < segment.end && is_stable && self.replica.uploads() {
                writer = self.upload(writer, start..segment.end).await?;
                writer = self.verify_or_replace(writer).await?;
                // The backlog of an outage can take hours, and more segments have been sealed by then.
                self.tier.log.failure.record(&Ok(()));
                self.tier.has_work.notify_one();
            }
        }
        self.writer.insert(writer).sweep(&mut self.unused).await
    }

    async fn upload(&self, writer: HeadWriter, offsets: Range<Offset>) -> Result<HeadWriter, TierError> {
        let epoch = writer.head().leader_epoch;
        let guard = || self.led_log(epoch).and_then(|_| self.tier.log.store.check_writable());
        let added = self.tier.log.upload(self.replica.reader(), offsets, epoch, &guard).await?;
        writer.update(Some(added), &*self.led_log(epoch)?).await
    }

    /// Uploads a segment again if its object is lost while the records are still on disk.
    async fn verify_or_replace(&self, mut writer: HeadWriter) -> Result<HeadWriter, TierError> {
        let head = writer.head().clone();
        for (segment, end) in self.to_verify(&head, head.end()) {
            let offsets = segment.offsets().start.max(head.log_start)..segment.end;
            let can_upload = self.replica.uploads()
                && offsets.start >= self.replica.local_log_start()
                && offsets.end <= self.replica.published_offsets().last_stable;
            match self.verify(&segment, end, head.leader_epoch).await {
                Err(error) if error.is_lost_object() && can_upload => {
                    writer = self.upload(writer, offsets).await.map_err(|_| error.clone())?;
                    tracing::warn!(partition = %self.replica.name(), %error, "uploaded a segment again");
                    self.tier.has_work.notify_one();
                    break;
                }
                verified => verified?,
            }
        }
        Ok(writer)
    }

    async fn follow(&self, epoch: LeaderEpoch) -> Result<(), TierError> {
        let (log, local) = (&self.tier.log, self.replica.reader().view());
        let skip = self
            .tier
            .skip
            .lock()
            .take()
            .filter(|(at, _)| *at == FetchedAt { epoch, offset: local.log_end_offset });
        let local_start = local.local_log_start_offset();
        let known_end = || log.view().map_or(0, |known| known.end).max(local.log_start_offset);
        // After a failed read, the leader may have replaced the object.
        let is_outdated = known_end() < local_start || log.read_failure().is_some();
        if skip.is_none() && self.awaited().is_empty() && !is_outdated {
            return Ok(());
        }
        let stored = log.load_head().await?;
        let is_claimed = stored.as_ref().is_some_and(|(head, _)| head.leader_epoch == epoch);
        let (head, _) = stored.unwrap_or_default();
        if let Some((position, offset)) = skip.filter(|_| is_claimed) {
            self.skip(&head, position, offset).await?;
        }
        let matching_end = log.publish(&head, &self.replica.reader().view());
        if known_end() < local_start {
            return Err(TierError::Gap(known_end()..local_start));
        }
        if !is_claimed {
            return skip.map_or(Ok(()), |_| Err(TierError::Unclaimed));
        }
        for (segment, end) in self.to_verify(&head, matching_end) {
            self.verify(&segment, end, epoch).await?;
        }
        Ok(())
    }

    async fn skip(&self, head: &PartitionHead, position: FetchedAt, offset: Offset) -> Result<(), TierError> {
        let start = self.tier.log.start_at(head, offset).await?;
        let (table, replica, now) = (self.table.clone(), self.replica.clone(), self.clock.now());
        self.tier.log.forget();
        let restart = move || truncate(&table, &replica, position, Truncation::SkipRemote(&start), now);
        let local_start =
            seam::run_blocking(restart).await.map_err(|code| TierError::Local(code.to_string()))?;
        tracing::info!(partition = %self.replica.name(), local_start, "replication continues after the remote records");
        Ok(())
    }

    /// The remote segments that local retention waits for, each with the offset up to which it does.
    fn to_verify(&self, head: &PartitionHead, matching_end: Offset) -> Vec<(RemoteSegment, Offset)> {
        let awaited = self.awaited();
        let end = awaited.end.min(matching_end);
        head.within(awaited.start..end).iter().map(|segment| (*segment, segment.end.min(end))).collect()
    }

    fn awaited(&self) -> Range<Offset> {
        let end = if self.replica.is_tiered() { *self.tier.due_end.lock() } else { 0 };
        self.replica.verified_end().max(self.replica.local_log_start())..end
    }

    /// Releases the local segments below `end` for removal.
    async fn verify(
        &self,
        segment: &RemoteSegment,
        end: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), TierError> {
        self.tier.log.verify(segment, self.replica.reader().clone(), end - 1).await?;
        *self.tier.verified.lock() = (epoch, end);
        self.replica.request_local_retention();
        Ok(())
    }
}
