//! The task of one replica that is tiered or backed up. The package `tiered` states the safety rules.
//!
//! ```text
//!   leader     claim the head ─► adopt the log start and any untiered copy ─► upload ─► verify ─► pin
//!              ─► delete unused objects ─► compact
//!   follower   read the head ─► skip the records that the leader no longer has ─► verify
//!   untiered   claim the head ─► follow the disk ─► for a backup: upload and pin ─► delete unused objects
//! ```
//! Only the segments that local retention is about to remove are verified. An idle partition sends no requests.

mod aborts;
mod download;
mod followers;
mod pin;
mod replace;

pub use followers::{FollowerDisks, PeerDisks};

use super::checkpoint;
use super::data_loss::DataLoss;
use super::deletion::DeletionReason;
use super::features::ReplicaTier;
use super::replica::{BackupCopy, FetchedAt, Replica, Truncation};
use super::table::PartitionTable;
use super::truncation::truncate;
use common::metrics::TopicCount;
use common::seam::{self, Clock};
use common::types::{LeaderEpoch, Mono, Offset, Uuid, Wall};
use replace::StagedTail;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::log::LogView;
use tiered::{
    CleanerProgress, HeadWriter, PartitionHead, RemoteCompaction, RemoteSegment, RemoteStore, TierError,
    UnusedObjects, UploadedVersion,
};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep, timeout};

const MIN_BACKOFF: Duration = Duration::from_millis(250);
/// The part of a backoff that new work does not end: a fetcher repeats its request to skip records all the time.
const MAX_FORCED_BACKOFF: Duration = Duration::from_secs(1);
/// The number of task intervals after a failed compaction, whose retry downloads the dirty segments again.
const COMPACTION_BACKOFF: u32 = 4;

pub struct TieringTask {
    replica: Arc<Replica>,
    tier: Arc<ReplicaTier>,
    table: Arc<PartitionTable>,
    followers: Arc<dyn FollowerDisks>,
    clock: Clock,
    /// See [`RemoteStore::owner`]. A takeover invalidates all that the task knows about the store.
    owner: Option<Uuid>,
    writer: Option<HeadWriter>,
    /// The leader epoch in which the untiered partition was found to have no head.
    headless_in: Option<LeaderEpoch>,
    staged: Option<StagedTail>,
    /// The objects from this offset on may lack aborted transactions.
    uncompared: Option<Offset>,
    /// A first segment whose object could not be read for its erasure, and the time of the next attempt.
    unerasable: Option<(RemoteSegment, Mono)>,
    unused: UnusedObjects,
    compaction: Option<RemoteCompaction>,
    next_compaction: Mono,
    /// The last step has found a round due, while this broker was compacting another log.
    awaits_turn: bool,
    /// For the next step only.
    turn: Option<OwnedSemaphorePermit>,
}

/// The state of the log from which uploads start.
struct UploadBasis {
    /// See [`storage::log::LogWriter::compaction_mark`].
    mark: i64,
    /// The offset at which they stop.
    limit: Offset,
    version: UploadedVersion,
}

impl TieringTask {
    pub fn new(
        replica: Arc<Replica>,
        store: &Arc<RemoteStore>,
        table: Arc<PartitionTable>,
        followers: Arc<dyn FollowerDisks>,
        clock: Clock,
    ) -> TieringTask {
        let tier = replica.attach_store(store);
        TieringTask {
            replica,
            tier,
            table,
            followers,
            clock,
            owner: store.owner(),
            writer: None,
            headless_in: None,
            staged: None,
            uncompared: None,
            unerasable: None,
            unused: UnusedObjects::default(),
            compaction: None,
            next_compaction: Mono::MIN,
            awaits_turn: false,
            turn: None,
        }
    }

    /// Makes the replica's task act on a new role at once.
    pub fn wake(replica: &Replica, store: &Arc<RemoteStore>) {
        replica.attach_store(store).has_work.notify_one();
    }

    /// Runs until the replica leaves the table. May be cancelled at any time.
    pub async fn run(mut self) {
        let needs_checkpoint =
            |replica: &Replica| replica.tiering().is_tiered() && !replica.is_log_start_checkpointed();
        if needs_checkpoint(&self.replica) {
            let (table, replica) = (self.table.clone(), self.replica.clone());
            seam::run_blocking(move || checkpoint::write_starts(&table, &[replica])).await;
        }
        let (interval, mut backoff) = (self.tier.log.store.settings.task_interval, Duration::ZERO);
        while self.table.get(self.replica.id()).is_ok_and(|current| Arc::ptr_eq(&current, &self.replica)) {
            // After a crash, reads below the log start offset of the head would have to wait for the lease.
            if needs_checkpoint(&self.replica) {
                // Retention writes one checkpoint for all logs of a directory.
                self.replica.tiering().request_local_retention();
            }
            let outcome = self.step().await;
            self.turn = None;
            self.tier.log.failure.record(&outcome);
            if let Err(error) = &outcome {
                tracing::debug!(partition = %self.replica.name(), %error, "tiering failed; retrying");
            }
            backoff =
                outcome.map_or(backoff.saturating_mul(2).min(interval).max(MIN_BACKOFF), |()| Duration::ZERO);
            let forced = backoff.min(MAX_FORCED_BACKOFF);
            sleep(forced).await;
            let rest = if backoff.is_zero() { interval } else { backoff - forced };
            let _ = timeout(rest, self.work_or_turn()).await;
        }
    }

    /// Waiting logs are compacted before the one whose round has just ended.
    async fn work_or_turn(&mut self) {
        let turn = self.tier.log.store.compactions.clone().acquire_owned();
        tokio::select! {
            biased;
            permit = turn, if std::mem::take(&mut self.awaits_turn) => self.turn = permit.ok(),
            () = self.tier.has_work.notified() => {}
        }
    }

    pub(super) async fn step(&mut self) -> Result<(), TierError> {
        let owner = self.tier.log.store.owner();
        if std::mem::replace(&mut self.owner, owner) != owner {
            (self.writer, self.headless_in, self.staged, self.unused) = Default::default();
            self.tier.set_verified(Default::default());
        }
        let offsets = self.replica.published_offsets();
        let epoch = offsets.leader_epoch;
        let writer = self.writer.take().filter(|writer| writer.head().leader_epoch == epoch);
        self.compaction.take_if(|_| writer.is_none() || !offsets.leads);
        let tiering = self.replica.tiering();
        if self.replica.is_compacted() && tiering.backup().is_some_and(|backup| backup.note_erasure()) {
            tiering.request_local_retention();
        }
        let outcome = if offsets.leads && !tiering.is_tiered() && tiering.backup_copy() != BackupCopy::Kept {
            self.lead_untiered(writer, epoch).await
        } else if offsets.leads {
            self.headless_in = None;
            self.lead(writer, epoch).await
        } else if tiering.is_tiered() {
            self.follow(epoch).await
        } else {
            Ok(())
        };
        outcome.and(self.download_missing().await)
    }

    /// The log, including the deleted records that a backup has reserved.
    fn view_for_upload(&self) -> Arc<LogView> {
        let view = self.replica.reader().view();
        self.replica.tiering().backup().and_then(|backup| backup.with_reserved(&view)).map_or(view, Arc::new)
    }

    /// The log of the leader in `epoch`. A new role is published before any truncation.
    fn led_log(&self, epoch: LeaderEpoch) -> Result<Arc<LogView>, TierError> {
        let view = self.view_for_upload();
        self.replica.check_leader(epoch).map(|()| view).map_err(|_| TierError::RoleChanged)
    }

    /// `None` if the partition has nothing in the store, and is not tiered.
    async fn claim(&self, epoch: LeaderEpoch) -> Result<Option<HeadWriter>, TierError> {
        let stored = self.tier.log.load_head().await?;
        if stored.is_none() && !self.replica.tiering().is_tiered() {
            return Ok(None);
        }
        let local = (&*self.led_log(epoch)?, self.replica.reader());
        let on_lost = |offsets| self.report_loss(offsets);
        HeadWriter::claim_despite_loss(&self.tier.log, stored, epoch, local, on_lost).await.map(Some)
    }

    /// In an outage, each attempt to upload a segment ends at the claim.
    fn count_failed_claim(&self, error: &TierError) {
        let is_of_store = matches!(error, TierError::Bucket(_) | TierError::Timeout(_));
        if is_of_store && self.replica.tiering().usage().lag_segments > 0 {
            self.tier.log.counters.add(TopicCount::RemoteCopyRequests, 1);
            self.tier.log.counters.add(TopicCount::RemoteCopyErrors, 1);
        }
    }

    async fn lead(&mut self, writer: Option<HeadWriter>, epoch: LeaderEpoch) -> Result<(), TierError> {
        let writer = match writer {
            None => self.claim(epoch).await.inspect_err(|error| self.count_failed_claim(error))?,
            claimed => claimed,
        };
        let Some(mut writer) = writer else { return Ok(()) };
        let (replica, log_start) = (self.replica.clone(), writer.head().log_start);
        let local = self.led_log(epoch)?;
        if local.log_start_offset < log_start {
            // Reads below it wait for this, which in turn needs the high watermark. The next step retries.
            let adopt = move || _ = replica.delete_before(DeletionReason::RemoteStart, epoch, log_start);
            seam::run_blocking(adopt).await;
        } else if local.log_start_offset > log_start {
            writer = writer.update(None, &local).await?;
        }
        if self.replica.tiering().uploads() && writer.head().is_disk_copy() {
            writer = self.adopt_copy(writer).await?;
            if writer.head().is_disk_copy() {
                return self.sweep(writer).await;
            }
        }
        if self.replica.tiering().uploads() && writer.head().end() < self.replica.indivisible_end() {
            let start = writer.head().log_start;
            writer = self.replace_from(writer, start).await?;
        }
        writer = self.complete_objects(writer).await?;
        writer = self.verify_or_replace(writer).await?;
        let due_end = self.upload_due_end(&local).await;
        for segment in local.sealed_segments().into_iter().filter(|segment| segment.start < due_end) {
            let is_stable = segment.end <= self.replica.published_offsets().last_stable;
            if writer.head().end() < segment.end && is_stable && self.can_extend(writer.head()) {
                let start = self.upload_start(writer.head(), &segment, true);
                writer = self.upload(writer, start..segment.end).await?;
                writer = self.verify_or_replace(writer).await?;
                // The backlog of an outage can take hours, and more segments have been sealed by then.
                self.tier.log.failure.record(&Ok(()));
                self.tier.has_work.notify_one();
            }
        }
        writer = self.serve_backup(writer, &local).await?;
        let swept = self.sweep(writer).await;
        if let Some(writer) = self.writer.take() {
            self.writer = self.compact(writer).await;
        }
        swept
    }

    /// Keeps the writer for the next step, even if the sweep fails.
    async fn sweep(&mut self, mut writer: HeadWriter) -> Result<(), TierError> {
        // No head names these objects, so the sweep deletes them.
        self.staged = None;
        let swept = writer.sweep(&mut self.unused).await;
        self.writer = Some(writer);
        swept
    }

    /// The offset at which uploads for this head stop. Only the copy of an untiered log records its open transactions.
    fn upload_limit(&self, head: &PartitionHead) -> Offset {
        if head.is_disk_copy() {
            self.replica.tiering().upload_limit()
        } else {
            self.replica.published_offsets().last_stable
        }
    }

    /// In this order, the limit is beyond all that the cleaner has seen for this version of the log, and beyond the
    /// last stable offset only if a transaction is open.
    fn basis(&self, head: &PartitionHead) -> UploadBasis {
        let (replica, mark) = (&self.replica, self.replica.compaction_mark());
        let progress =
            |compacted_end| CleanerProgress { compacted_end, seen_end: replica.unseen_by_cleaner() };
        let cleaner = replica.compacted_end().map(progress);
        let limit = self.upload_limit(head);
        let version = UploadedVersion { last_stable: replica.published_offsets().last_stable, cleaner };
        UploadBasis { mark, limit, version }
    }

    /// Closed segments that begin below this offset are uploaded. A backup or an erasure overrides the copy lag.
    async fn upload_due_end(&self, local: &Arc<LogView>) -> Offset {
        let Some(lag) = self.replica.tiering().copy_lag() else { return Offset::MAX };
        let (local, now) = (local.clone(), self.clock.now().wall);
        let due_end = seam::run_blocking(move || lag.due_end(&local.extents(), now)).await;
        due_end.max(self.tier.backup_end()).max(self.replica.tiering().compaction_goal())
    }

    async fn report_loss(&self, offsets: Range<Offset>) {
        tracing::warn!(
            partition = %self.replica.name(), from = offsets.start, end = offsets.end,
            "after an unclean election or a takeover, committed records are neither on disk nor in the object store; consumers skip them"
        );
        let loss = DataLoss { partition: self.replica.id(), offsets, time: self.clock.now().wall };
        let (table, replica) = (self.table.clone(), self.replica.clone());
        seam::run_blocking(move || table.data_losses().record(&replica.dir(), loss)).await;
    }

    async fn upload(
        &mut self,
        mut writer: HeadWriter,
        offsets: Range<Offset>,
    ) -> Result<HeadWriter, TierError> {
        self.compaction.take_if(|round| offsets.start < round.end());
        let UploadBasis { mark, version, .. } = self.basis(writer.head());
        let added = self.upload_object(writer.head(), offsets, mark).await?;
        let local = self.led_log(writer.head().leader_epoch)?;
        writer.describe_uploads(&[added], version, &local);
        writer.update(Some(added), &local).await
    }

    /// Fails unless the log still has this compaction mark afterwards: tiering may have been disabled for a while.
    async fn upload_object(
        &self,
        head: &PartitionHead,
        offsets: Range<Offset>,
        mark: i64,
    ) -> Result<RemoteSegment, TierError> {
        let guard = || self.may_write(head.leader_epoch);
        let added = self.tier.log.upload(self.replica.reader(), offsets, head, &guard).await?;
        if self.replica.compaction_mark() != mark {
            return Err(TierError::Local("it was compacted during the upload".into()));
        }
        // Backup numbers follow the clock. An erasure tells by them which objects of an untiered topic precede it.
        let tiering = self.replica.tiering();
        let number = tiering.backup().and_then(|backup| backup.requested()).filter(|_| !tiering.is_tiered());
        Ok(added.with_upload_time(number.map_or(self.clock.now().wall, |it| Wall::from_unix_ms(it as i64))))
    }

    fn may_write(&self, epoch: LeaderEpoch) -> Result<(), TierError> {
        self.led_log(epoch).and_then(|_| self.tier.log.store.check_writable())
    }

    /// Takes one step of a compaction. A failure costs the writer, but does not delay uploads.
    async fn compact(&mut self, writer: HeadWriter) -> Option<HeadWriter> {
        if self.clock.mono() < self.next_compaction {
            return Some(writer);
        }
        let (outcome, log) = (self.try_compact(writer).await, &self.tier.log);
        if self.compaction.is_none() {
            log.compaction_failure.record(&outcome.as_ref().map(drop).map_err(Clone::clone));
        }
        if outcome.is_err() {
            let backoff = log.store.settings.task_interval.saturating_mul(COMPACTION_BACKOFF);
            self.next_compaction = self.clock.mono().plus(backoff);
        }
        outcome.ok()
    }

    async fn try_compact(&mut self, mut writer: HeadWriter) -> Result<HeadWriter, TierError> {
        let (mut round, cleaner) = (self.compaction.take(), self.table.cleaner_config().borrow().clone());
        let Some(policy) = &self
            .replica
            .tiering()
            .remote_compaction()
            .filter(|_| cleaner.enabled && !self.clock.holds_all())
        else {
            return Ok(writer);
        };
        let (head, now) = (writer.head().clone(), self.clock.for_expiry(self.clock.now()));
        let (epoch, sealed_end) = (head.leader_epoch, self.replica.reader().view().active_base_offset());
        let goal = self.replica.tiering().compaction_goal();
        // After an erasure, it is the backup that waits for the round.
        let is_forced = head.compacted_end.max(head.log_start) < goal;
        let end = if is_forced { sealed_end } else { sealed_end.min(self.replica.tiering().cleaner_limit()) };
        let end = end.min(self.replica.table().removal_limit(self.replica.dir().space()));
        let due_below = |limit: Offset| policy.due(&head, limit.min(end), is_forced, now.wall);
        if round.is_none() && due_below(Offset::MAX).is_some() {
            let free = || self.tier.log.store.compactions.clone().try_acquire_owned().ok();
            let Some(turn) = self.turn.take().or_else(free) else {
                self.awaits_turn = true;
                return Ok(writer);
            };
            let on_disk =
                self.followers.first_offset(self.replica.id()).await.min(self.replica.local_log_start());
            let rules = self
                .replica
                .compaction_rules(now)
                .with_copies_from(on_disk)
                .with_horizons_from(self.clock.now().wall);
            round =
                RemoteCompaction::begin(turn, &self.tier.log, &head, due_below, rules, cleaner.map_bytes())
                    .await?;
        }
        let Some(mut round) = round else { return Ok(writer) };
        self.tier.has_work.notify_one();
        let rewritten = round.step(writer.head(), policy, &|| self.may_write(epoch)).await;
        self.table.repairs().report_aborts(&self.replica, &round.take_unlisted_aborts());
        if let Some(segment) = rewritten? {
            let (compacted_end, local) = (segment.end.min(round.end()), self.led_log(epoch)?);
            writer = if round.is_done() {
                writer.finish_round(segment, compacted_end, &local).await?
            } else {
                writer.update_compacted(Some(segment), compacted_end, &local).await?
            };
        }
        if round.is_done() {
            tracing::debug!(partition = %self.replica.name(), end = round.end(), "compacted a remote log");
        } else {
            self.compaction = Some(round);
        }
        Ok(writer)
    }

    /// Replaces the objects that lack aborted transactions, so that readers of the store and new backups get them.
    async fn complete_objects(&mut self, mut writer: HeadWriter) -> Result<HeadWriter, TierError> {
        if self.tier.take_new_aborts() {
            self.uncompared = Some(self.replica.local_log_start());
        }
        while let Some(from) = self.uncompared {
            let next = writer.head().within(from..Offset::MAX).first().copied();
            if let Some(segment) = &next
                && let Some(offsets) = self.replaceable(writer.head(), segment)
                && aborts::are_missing(&self.tier.log, segment, &self.replica).await?
            {
                writer = self.upload_with_aborts(writer, offsets).await?;
            }
            self.uncompared = next.map(|segment| segment.end);
        }
        Ok(writer)
    }

    async fn upload_with_aborts(
        &mut self,
        writer: HeadWriter,
        offsets: Range<Offset>,
    ) -> Result<HeadWriter, TierError> {
        let from = offsets.start;
        let writer = self.upload_again(writer, offsets).await?;
        tracing::warn!(
            partition = %self.replica.name(), from,
            "uploaded a segment again: its object lacked aborted transactions"
        );
        self.tier.has_work.notify_one();
        Ok(writer)
    }

    /// Uploads a segment again if its object is lost or lacks aborted transactions while the records are still on disk.
    async fn verify_or_replace(&mut self, mut writer: HeadWriter) -> Result<HeadWriter, TierError> {
        let head = writer.head().clone();
        for (segment, end) in self.to_verify(&head, head.end()) {
            // If the object cannot be replaced, keeping the local segment would only fill the disk.
            if let Some(offsets) = self.replaceable(&head, &segment) {
                aborts::check_markers(&self.table, &self.replica, offsets.clone()).await;
                if aborts::are_missing(&self.tier.log, &segment, &self.replica).await? {
                    return self.upload_with_aborts(writer, offsets).await;
                }
            }
            let verified = self.verify(&segment, end, head.leader_epoch).await;
            match (verified, self.replaceable(&head, &segment)) {
                (Err(error), Some(offsets)) if error.is_lost_object() => {
                    writer = self.upload_again(writer, offsets).await.map_err(|_| error.clone())?;
                    tracing::warn!(partition = %self.replica.name(), %error, "uploaded a segment again");
                    self.tier.has_work.notify_one();
                    break;
                }
                (verified, _) => verified?,
            }
        }
        Ok(writer)
    }

    async fn follow(&self, epoch: LeaderEpoch) -> Result<(), TierError> {
        let (log, local) = (&self.tier.log, self.replica.reader().view());
        let skip =
            self.tier.take_skip().filter(|(at, _)| *at == FetchedAt { epoch, offset: local.log_end_offset });
        let local_start = local.local_log_start_offset();
        let known_end = || log.view().map_or(0, |known| known.end).max(local.log_start_offset);
        // After a failed read, the leader may have replaced the object.
        let is_outdated = known_end() < local_start || log.read_failure().is_some();
        if skip.is_none() && self.awaited().is_empty() && !is_outdated {
            return Ok(());
        }
        let stored = log.load_head().await?;
        // Without the lease, an equal epoch and owner may still be those of another cluster.
        let is_own = |head: &PartitionHead| head.owner() == self.owner && log.store.check_writable().is_ok();
        let is_claimed = stored.as_ref().is_some_and(|(head, _)| head.leader_epoch == epoch && is_own(head));
        let (head, _) = stored.unwrap_or_default();
        let mut outcome = Ok(());
        if let Some((position, offset)) = skip {
            if is_claimed {
                self.skip(&head, position, offset).await?;
            } else if let Some(cut) = self.usable_without_claim(&head, position, offset) {
                for segment in cut.within(local_start..local.log_end_offset) {
                    let last = segment.end.min(local.log_end_offset) - 1;
                    log.verify(segment, self.replica.reader().clone(), last).await?;
                }
                self.skip(&cut, position, offset).await?;
            } else {
                outcome = Err(TierError::Unclaimed);
            }
        }
        let matching_end = log.publish(&head, &self.replica.reader().view());
        if known_end() < local_start {
            log.check_not_replaced(&head, &local)?;
            return Err(TierError::Gap(known_end()..local_start));
        }
        if !is_claimed {
            return outcome;
        }
        for (segment, end) in self.to_verify(&head, matching_end) {
            self.verify(&segment, end, epoch).await?;
        }
        Ok(())
    }

    /// Without the lease no leader claims the head, yet producers may need this follower in the ISR. It takes only what
    /// the leader itself serves from that head, and its next fetch checks the epoch.
    fn usable_without_claim(
        &self,
        head: &PartitionHead,
        position: FetchedAt,
        offset: Offset,
    ) -> Option<PartitionHead> {
        let (log, local) = (&self.tier.log, self.replica.reader().view());
        // Every broker lacks the lease for a moment after its start.
        let lacks_lease = log.store.check_writable().is_err() && log.failure.lasting().is_some();
        let own = local.local_log_start_offset()..local.log_end_offset;
        let loses_nothing = own.is_empty()
            || (head.log_start <= own.start && head.matching_end(&local.epochs, own.end) >= own.end);
        let is_own = offset <= log.fork_offset(head);
        head.cut_at(offset, position.epoch).filter(|_| lacks_lease && loses_nothing && is_own)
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
        // The leader may yet replace the objects that it has uploaded for an untiered log.
        let end = if head.is_disk_copy() { 0 } else { awaited.end.min(matching_end) };
        head.within(awaited.start..end).iter().map(|segment| (*segment, segment.end.min(end))).collect()
    }

    fn awaited(&self) -> Range<Offset> {
        let may_remove = self.replica.tiering().is_tiered() && self.tier.log.store.allows_local_removal();
        let end = if may_remove { self.tier.due_end() } else { 0 };
        self.replica.tiering().verified_end().max(self.replica.local_log_start())..end
    }

    /// Releases the local segments below `end` for removal.
    async fn verify(
        &self,
        segment: &RemoteSegment,
        end: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), TierError> {
        self.tier.log.verify(segment, self.replica.reader().clone(), end - 1).await?;
        self.tier.set_verified((epoch, end));
        self.replica.tiering().request_local_retention();
        Ok(())
    }
}
