//! One attempt to repair a replica.

use super::RepairState;
use super::merge::Merge;
use super::source::{PeerLog, Peers};
use crate::partition::deletion::DeletionReason;
use crate::partition::replica::Replica;
use crate::partition::table::PartitionTable;
use crate::partition::{checkpoint, truncation};
use common::quota::disk_turn;
use common::seam::{self, Clock};
use common::types::{BrokerId, Offset};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use storage::checkpoint::OffsetFile;
use storage::disk::{DiskShare, WritePriority};
use storage::log::{DamagedRange, Finding, LogError, ReadError, SegmentRewrite, StoredRange};
use transport::wire::integrity::ranges_cover;

pub(super) struct Attempt {
    pub replica: Arc<Replica>,
    pub table: Arc<PartitionTable>,
    pub peers: Arc<dyn Peers>,
    pub clock: Clock,
    /// The other replicas, those in the ISR first.
    pub others: Vec<BrokerId>,
}

/// The reason why a step has had no result.
#[derive(Debug)]
pub(super) enum RepairError {
    /// This log or the peer's has changed, or has shown more damage.
    Changed,
    Unavailable(BrokerId),
    /// The peer has the records, but they cannot be verified, or it lacks others that a compacted log must be compared
    /// with.
    Unsuitable(BrokerId),
    Failed(LogError),
}

impl From<LogError> for RepairError {
    fn from(error: LogError) -> RepairError {
        RepairError::Failed(error)
    }
}

impl From<io::Error> for RepairError {
    fn from(error: io::Error) -> RepairError {
        RepairError::Failed(error.into())
    }
}

impl Attempt {
    /// Returns the state of any damage that remains. `logged` has the findings of earlier attempts.
    pub async fn run(&self, logged: &mut Vec<Finding>) -> RepairState {
        match self.repair(logged).await {
            Ok(state) => state,
            Err(RepairError::Failed(error)) => {
                if let LogError::Io(error) = &error {
                    self.replica.dir().handle_error(error);
                }
                RepairState::Failed(error.to_string())
            }
            Err(_) => RepairState::Repairing,
        }
    }

    async fn repair(&self, logged: &mut Vec<Finding>) -> Result<RepairState, RepairError> {
        self.inspect().await?;
        self.log_findings(logged);
        self.drop_lost_tail().await;
        let mut state = RepairState::Repairing;
        let mut done = Offset::MIN;
        while let Some(damaged) = self.next_damage(done) {
            done = damaged.offsets.end;
            // The most hopeful state, because `Lost` allows the loss of all ranges to be accepted.
            match self.repair_range(&damaged).await? {
                Some(RepairState::Lost) if state != RepairState::Repairing => {}
                Some(remaining) => state = remaining,
                None => {}
            }
        }
        self.inspect().await?;
        for segment in self.blocking(|replica| replica.reader().locally_repairable()).await? {
            self.rewrite(segment.clone(), None, &[]).await?;
            self.log_repair(&segment, None);
        }
        self.inspect().await?;
        // The positions of the remaining damage may have changed.
        *logged = self.replica.reader().view().findings();
        Ok(state)
    }

    fn next_damage(&self, from: Offset) -> Option<DamagedRange> {
        self.replica.reader().view().damaged_ranges().into_iter().find(|range| range.offsets.end > from)
    }

    async fn inspect(&self) -> Result<(), RepairError> {
        let (table, now) = (self.table.clone(), self.clock.now());
        let prepared = self.blocking(move |replica| {
            table.repairs().add_missing_aborts(replica)?;
            replica.change_for_repair(&mut |log| {
                log.restore_directory(replica.id().topic)?;
                log.prepare_repair(now)
            })
        });
        prepared.await?;
        let mut check = self.replica.reader().check_suspects();
        loop {
            let stepped;
            (stepped, check) = seam::run_blocking(move || (check.step(), check)).await;
            if stepped?.is_none() {
                return Ok(());
            }
        }
    }

    fn log_findings(&self, logged: &mut Vec<Finding>) {
        let found = self.replica.reader().view().findings();
        let log_start = self.replica.published_offsets().log_start;
        let is_new = |found: &&Finding| {
            !logged.contains(found) && found.offsets.as_ref().is_none_or(|offsets| offsets.end > log_start)
        };
        for Finding { file, offsets, cause } in found.iter().filter(is_new) {
            let (partition, dir) = (self.replica.name(), self.replica.dir());
            let offsets = offsets.as_ref().map(inclusive);
            tracing::error!(%partition, dir = %dir.path().display(), %file, offsets, %cause, "a segment is damaged");
            self.table.repairs().state.lock().totals.detected += 1;
            self.table.repairs().publish(&self.replica, RepairState::Repairing);
        }
        *logged = found;
    }

    fn log_repair(&self, offsets: &Range<Offset>, source: Option<BrokerId>) {
        let (offsets, source) = (inclusive(offsets), source.map(|id| id.0));
        tracing::info!(partition = %self.replica.name(), offsets, source, "repaired a segment");
        self.table.repairs().count_repair(&self.replica, self.clock.now().wall);
    }

    /// The fetcher replaces the end of a follower's log, and also finds out where it has diverged.
    async fn drop_lost_tail(&self) {
        let Some((position, tail)) = self.replica.droppable_tail() else { return };
        let (table, now, start) = (self.table.clone(), self.clock.now(), tail.start);
        let dropped =
            self.blocking(move |replica| truncation::drop_lost_tail(&table, replica, position, start, now));
        if dropped.await.is_ok() {
            tracing::info!(partition = %self.replica.name(), offsets = inclusive(&tail), "fetching the damaged end of the log again");
            self.table.repairs().count_repair(&self.replica, now.wall);
        }
    }

    /// `None` if the range is no longer damaged.
    async fn repair_range(&self, damaged: &DamagedRange) -> Result<Option<RepairState>, RepairError> {
        let offsets = &damaged.offsets;
        let deleted = Offset::MIN..self.replica.published_offsets().log_start;
        let mut state = if offsets.end <= deleted.end || self.others.is_empty() {
            RepairState::Lost
        } else {
            let Some(state) = self.copy_from_any(damaged).await? else { return Ok(None) };
            state
        };
        self.replica.tiering().request_local_retention();
        if state == RepairState::Lost && self.replica.tiering().may_be_uploaded(offsets.end) {
            // Retention removes the segment once its remote copy is verified.
            state = RepairState::Repairing;
        }
        let accepted = self.table.repairs().state.lock().accepted.get(&self.replica.id()).cloned();
        let lost = offsets.start.max(deleted.end)..offsets.end;
        let is_accepted = accepted.is_some_and(|consent| {
            (consent.force || state == RepairState::Lost)
                && ranges_cover(&consent.ranges, std::slice::from_ref(&lost))
        });
        if !lost.is_empty() && !is_accepted {
            return Ok(Some(state));
        }
        self.rewrite(self.segment_of(offsets.start)?, None, std::slice::from_ref(offsets)).await?;
        if !lost.is_empty() {
            tracing::warn!(partition = %self.replica.name(), offsets = inclusive(&lost), "skipped lost records");
            DeletionReason::AcceptedLoss.count();
            self.table.repairs().state.lock().totals.lost_offsets += (lost.end - lost.start) as u64;
            self.table.repairs().note_end_of_damage(&self.replica, self.clock.now().wall);
        }
        self.inspect().await.map(|()| None)
    }

    /// `None` if the whole range was copied.
    async fn copy_from_any(&self, damaged: &DamagedRange) -> Result<Option<RepairState>, RepairError> {
        let (mut unavailable, mut unsuitable, mut log_starts) = (vec![], vec![], vec![]);
        let mut has_changed = false;
        for is_last_resort in [false, true] {
            let candidates =
                if is_last_resort { std::mem::take(&mut unsuitable) } else { self.others.clone() };
            for broker in candidates {
                let mut merge = Merge::new(self, PeerLog::new(self, broker, is_last_resort));
                match self.copy(&mut merge, damaged).await {
                    Ok(true) => return self.check_copied(damaged).await.map(|()| None),
                    Ok(false) if merge.source.has_unverified => unsuitable.push(broker),
                    Ok(false) => log_starts.push(merge.source.log().start),
                    Err(RepairError::Changed) => has_changed = true,
                    Err(RepairError::Unavailable(broker)) => unavailable.push(broker),
                    Err(RepairError::Unsuitable(broker)) => unsuitable.push(broker),
                    Err(failure) => return Err(failure),
                }
            }
            if has_changed {
                return Err(RepairError::Changed);
            }
            if !unavailable.is_empty() {
                return Ok(Some(RepairState::Waiting(unavailable)));
            }
        }
        if !unsuitable.is_empty() {
            return Ok(Some(RepairState::Unverified(unsuitable)));
        }
        self.adopt_log_start(damaged, log_starts.into_iter().min().unwrap_or(0)).await?;
        Ok(Some(RepairState::Lost))
    }

    /// The peer may have had only a part of the range.
    async fn check_copied(&self, damaged: &DamagedRange) -> Result<(), RepairError> {
        self.inspect().await?;
        match self.next_damage(damaged.offsets.start) {
            Some(rest) if rest.offsets.start < damaged.offsets.end => Err(RepairError::Changed),
            _ => Ok(()),
        }
    }

    /// Records at the start of the log that all other replicas have deleted are not lost.
    async fn adopt_log_start(&self, damaged: &DamagedRange, theirs: Offset) -> Result<(), RepairError> {
        let offsets = self.replica.published_offsets();
        let start = theirs.min(damaged.offsets.end).min(offsets.high_watermark);
        if !(damaged.offsets.start..start).contains(&offsets.log_start) {
            return Ok(());
        }
        self.blocking(move |replica| replica.adopt_peer_start(start)).await?;
        Err(RepairError::Changed)
    }

    /// Returns `false` if the peer has no part of the range.
    async fn copy(&self, merge: &mut Merge<'_>, damaged: &DamagedRange) -> Result<bool, RepairError> {
        if !merge.plan(damaged).await? {
            return Ok(false);
        }
        let segment = self.segment_of(damaged.offsets.start)?;
        if merge.adds_later {
            self.align(merge, &segment).await?;
        }
        self.rewrite(segment, Some(merge), &[]).await?;
        self.log_repair(&damaged.offsets, Some(merge.source.broker));
        Ok(true)
    }

    /// Aligns the other segments of a compacted log. Values are dropped before their tombstones, and added after them,
    /// so the log is consistent after each segment.
    async fn align(&self, merge: &mut Merge<'_>, damaged: &Range<Offset>) -> Result<(), RepairError> {
        let (table, now) = (self.table.clone(), self.clock.now());
        // The cleaner must compare all keys again before it removes a tombstone.
        let reset = self.blocking(move |replica| {
            replica.change_for_repair(&mut |log| log.restart_compaction(now))?;
            Ok::<_, LogError>(checkpoint::write(&table, &replica.dir(), &[OffsetFile::Cleaner])?)
        });
        reset.await?;
        let mut earlier = self.replica.reader().view().sealed_segments();
        let later = earlier.split_off(earlier.partition_point(|segment| segment.start < damaged.end));
        earlier.retain(|segment| merge.drops_earlier && segment.end <= damaged.start);
        for segment in earlier.into_iter().chain(later.into_iter().rev()) {
            if merge.changes(segment.clone()).await? {
                self.rewrite(segment, Some(merge), &[]).await?;
            }
        }
        Ok(())
    }

    fn segment_of(&self, offset: Offset) -> Result<Range<Offset>, RepairError> {
        let segments = self.replica.reader().view().sealed_segments();
        segments.into_iter().find(|segment| segment.contains(&offset)).ok_or(RepairError::Changed)
    }

    /// Replaces a segment by its own batches, or by the merged ones. The damaged ranges in `lost` become gaps.
    async fn rewrite(
        &self,
        mut offsets: Range<Offset>,
        mut merge: Option<&mut Merge<'_>>,
        lost: &[Range<Offset>],
    ) -> Result<(), RepairError> {
        let segment = offsets.clone();
        let mut output =
            self.blocking(|replica| replica.begin_rewrite(segment)).await?.ok_or(RepairError::Changed)?;
        let mut outcome = Ok(());
        let share = DiskShare::default();
        while !offsets.is_empty() && outcome.is_ok() {
            disk_turn(&share).await;
            let next = match &mut merge {
                Some(merge) => merge.next(offsets.clone()).await.map(|(range, _)| range),
                None => self.read_own(offsets.clone()).await,
            };
            // Consumers may be waiting, and the records have one replica too few.
            self.replica.charge(&share, WritePriority::Producer, next.as_ref().map_or(0, stored_bytes));
            let at = offsets.start;
            offsets.start = next.as_ref().map_or(at, |next| next.end);
            let is_lost = lost.contains(&(at..offsets.start));
            (outcome, output) = self
                .blocking(move |replica| {
                    (next.and_then(|next| Ok(write(replica, &mut output, at, next, is_lost)?)), output)
                })
                .await;
        }
        self.blocking(move |replica| {
            let installed = outcome.and_then(|()| Ok(replica.install_rewrite(&mut output)?));
            output.discard();
            installed?.then_some(()).ok_or(RepairError::Changed)
        })
        .await
    }

    pub(crate) async fn read_own(&self, offsets: Range<Offset>) -> Result<StoredRange, RepairError> {
        self.blocking(|replica| replica.reader().read_stored(offsets)).await.map_err(|error| match error {
            ReadError::Io(error) => error.into(),
            _ => RepairError::Changed,
        })
    }

    pub async fn blocking<T: Send + 'static>(&self, work: impl FnOnce(&Replica) -> T + Send + 'static) -> T {
        let replica = self.replica.clone();
        seam::run_blocking(move || work(&replica)).await
    }
}

fn write(
    replica: &Replica,
    output: &mut SegmentRewrite,
    at: Offset,
    range: StoredRange,
    is_lost: bool,
) -> io::Result<()> {
    // The size of a missing segment is not known in advance.
    replica.check_space_for_copy(stored_bytes(&range) as u64)?;
    match range.batches {
        Some(batches) => batches.iter().try_for_each(|batch| output.push(batch)),
        None if is_lost => replica.omit_lost(output, at..range.end),
        None => output.keep_damaged(at..range.end),
    }
}

fn stored_bytes(range: &StoredRange) -> usize {
    range.batches.iter().flatten().map(|batch| batch.bytes.len()).sum()
}

fn inclusive(offsets: &Range<Offset>) -> String {
    format!("{}-{}", offsets.start, offsets.end - 1)
}
