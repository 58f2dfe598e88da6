//! The leader's changes of a head, and the search for the objects that it no longer names.

use crate::deletion::UnusedObjects;
use crate::disk_copy::UploadedVersion;
use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::manifest::{ManifestId, ManifestRef};
use crate::object::ObjectId;
use crate::pins::HeadPins;
use crate::remainder::RemainderPointer;
use crate::remote_log::RemoteLog;
use common::seam::bucket::{ObjectVersion, PutCondition};
use common::types::{LeaderEpoch, Offset};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use storage::log::{LogReader, LogView};
use tokio::time::Instant;

/// The right to change a head. A failed write consumes it, because the outcome is unknown.
pub struct HeadWriter {
    log: Arc<RemoteLog>,
    head: Arc<PartitionHead>,
    version: ObjectVersion,
    /// The objects that neither the head nor [`UnusedObjects`] names. `None` if only a listing can find them.
    dropped: Option<Vec<String>>,
}

/// Of a segment or a manifest. A pointer has that of its old segment.
fn object_id(name: &str) -> Option<ObjectId> {
    let manifest = || ManifestId::parse(name).map(|manifest| manifest.0);
    ObjectId::parse(name).or_else(manifest).or_else(|| RemainderPointer::parse(name).map(|pointer| pointer.0))
}

/// The first offsets of the log, if they have left the disk and the holder of the lease has deleted them.
fn deleted_offsets(head: &PartitionHead, local: &LogView) -> Option<Range<Offset>> {
    let first_stored = if head.segments.is_empty() { Offset::MAX } else { head.log_start };
    let offsets = local.log_start_offset..first_stored.min(local.local_log_start_offset());
    (!offsets.is_empty()).then_some(offsets)
}

/// Whether the copy of a compacted log lacks keys once it is claimed. Only the leader that has begun an upload is sure
/// to have the records that complete it.
fn must_begin_again(head: &PartitionHead, claimed: &PartitionHead) -> bool {
    claimed.is_unfinished_copy() && (claimed.leader_epoch != head.leader_epoch || claimed.end() < head.end())
}

impl HeadWriter {
    /// Fences all earlier writers. `local` is the untiered log of the leader in `epoch`, so it has all records.
    pub async fn claim(
        log: &Arc<RemoteLog>,
        stored: Option<(Arc<PartitionHead>, ObjectVersion)>,
        epoch: LeaderEpoch,
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        let (head, version) = HeadWriter::or_empty(log, stored).await?;
        let mut next = HeadWriter::successor(log, &head, epoch, local).await?;
        next.copy.get_or_insert_default();
        if must_begin_again(&head, &next) {
            next.clear(local.log_start_offset);
        }
        HeadWriter::replace(log, &head, version, next, local).await
    }

    /// Like [`HeadWriter::claim`], for a tiered log. Skips the offsets that an unclean election has left without any
    /// object. `on_lost` receives them before the head changes, so that no crash hides the loss.
    pub async fn claim_despite_loss<Reported: Future<Output = ()>>(
        log: &Arc<RemoteLog>,
        stored: Option<(Arc<PartitionHead>, ObjectVersion)>,
        epoch: LeaderEpoch,
        (local, reader): (&LogView, &LogReader),
        on_lost: impl Fn(Range<Offset>) -> Reported,
    ) -> Result<HeadWriter, TierError> {
        let (head, version) = HeadWriter::or_empty(log, stored).await?;
        let (local_start, is_foreign) = (local.local_log_start_offset(), head.owner() != log.store.owner());
        let mut next = HeadWriter::successor(log, &head, epoch, local).await?;
        if must_begin_again(&head, &next) {
            // The leader replaces it before it ends the copy.
            next.copy.get_or_insert_default().cleaner = None;
        }
        if is_foreign && local.log_start_offset < next.log_start {
            // The other cluster has deleted records that were only in the store.
            on_lost(local.log_start_offset..next.log_start).await;
        }
        // An outdated copy of the store has a gap too, but no later leader has written other records in its place.
        let is_older = |offset| local.epochs.epoch_at(offset).is_some_and(|own| own < head.leader_epoch);
        let is_overwritten = !is_foreign
            && head.matching_end(&local.epochs, local.log_end_offset) < head.end()
            && is_older(next.end())
            && is_older(local_start - 1);
        while is_overwritten && next.end() < local_start {
            on_lost(log.skip_lost(&mut next, local, reader.clone()).await?).await;
            log.reattach(&mut next, local).await?;
        }
        HeadWriter::replace(log, &head, version, next, local).await
    }

    /// The loss of a head must not release the pins of earlier backups.
    async fn or_empty(
        log: &RemoteLog,
        stored: Option<(Arc<PartitionHead>, ObjectVersion)>,
    ) -> Result<(Arc<PartitionHead>, Option<ObjectVersion>), TierError> {
        if let Some((head, version)) = stored {
            return Ok((head, Some(version)));
        }
        let mut head = PartitionHead::default();
        if log.store.catalog().is_none_or(|catalog| catalog.last_number > 0) {
            let names = log.store.list(&log.prefix).await?;
            let parse = |name: &String| ManifestId::parse(name).filter(|id| id.name(log.id) == *name);
            head.extension.pins = HeadPins::recovered(&Vec::from_iter(names.iter().filter_map(parse)));
        }
        Ok((Arc::new(head), None))
    }

    /// The head with only the records of the leader in `epoch`.
    async fn successor(
        log: &RemoteLog,
        head: &Arc<PartitionHead>,
        epoch: LeaderEpoch,
        local: &LogView,
    ) -> Result<PartitionHead, TierError> {
        let mut matching_end = log.publish(head, local);
        if let Err(error) = log.store.check_writable() {
            return Err(match deleted_offsets(head, local) {
                Some(offsets) => TierError::Gap(offsets),
                None => log.check_not_replaced(head, local).err().unwrap_or(error),
            });
        }
        let (mut next, owner) = (PartitionHead::clone(head), log.store.owner());
        if head.owner() != owner {
            // Both clusters have continued the same epochs, so these prove nothing about the records on disk.
            matching_end = matching_end.min(local.local_log_start_offset());
            let names = log.store.list(&log.prefix).await?;
            next.extension.foreign = names.iter().filter_map(|name| object_id(name)).collect();
            next.change_owner(owner, matching_end);
            next.extension.pins.current = None;
            next.extension.pins.diverge_from(0);
        } else if head.leader_epoch > epoch {
            return Err(TierError::Fenced(head.leader_epoch));
        }
        next.extension.foreign.retain(|id| id.epoch > epoch);
        next.leader_epoch = epoch;
        next.detach_from(matching_end, local.local_log_start_offset());
        next.follow(local.log_start_offset, &local.epochs);
        log.reattach(&mut next, local).await?;
        Ok(next)
    }

    async fn replace(
        log: &Arc<RemoteLog>,
        head: &PartitionHead,
        version: Option<ObjectVersion>,
        mut next: PartitionHead,
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        if next.end() < local.local_log_start_offset() {
            // The URL may be wrong. Further uploads would spread the log over two stores.
            return Err(TierError::Gap(next.end()..local.local_log_start_offset()));
        }
        next.follow(local.log_start_offset, &local.epochs);
        next.close_outdated_pin(head, log.store.catalog().as_deref());
        let matching_end = head.matching_end(&local.epochs, local.log_end_offset);
        let condition = version.map_or(PutCondition::IfAbsent, PutCondition::IfUnchanged);
        let writer = HeadWriter::write(log.clone(), next, condition, local).await?;
        if matching_end < head.end() && !head.segments.is_empty() {
            tracing::warn!(
                topic = %log.counters.topic, prefix = log.prefix, from = matching_end, end = head.end(),
                "the new leader lacks records that were uploaded; they no longer belong to the partition"
            );
        }
        Ok(writer)
    }

    pub fn head(&self) -> &Arc<PartitionHead> {
        &self.head
    }

    /// Records how contiguous uploads came about, if the head is the copy of an untiered log. The next write must add
    /// them to the head.
    pub fn describe_uploads(&mut self, added: &[RemoteSegment], version: UploadedVersion, local: &LogView) {
        let start = self.head.log_start.max(local.log_start_offset);
        if self.head.is_disk_copy() {
            let head = Arc::make_mut(&mut self.head);
            if let Some(cleaner) = version.cleaner {
                let begins_copy = added.first().is_some_and(|first| first.id.start <= start);
                let earlier = if begins_copy { 0 } else { head.replacing_end() };
                head.cleaner_end = Some(earlier.max(cleaner.seen_end));
            }
            let copy = head.copy.get_or_insert_default();
            added.iter().for_each(|segment| copy.add(segment, version, segment.id.start <= start));
        }
    }

    /// Lets replicas rely on the former copy of an untiered log. It must have no unstable segments.
    pub async fn end_copy(self, local: &LogView) -> Result<HeadWriter, TierError> {
        let mut next = PartitionHead::clone(&self.head);
        next.copy = None;
        self.commit(next, &[], local).await
    }

    /// Adds the next segment, or replaces those with its offsets. Adopts the leader's log start offset.
    pub async fn update(
        self,
        added: Option<RemoteSegment>,
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        self.update_compacted(added, 0, local).await
    }

    /// Like [`HeadWriter::update`]. Afterwards at least the records below `compacted_end` are compacted.
    pub async fn update_compacted(
        self,
        added: Option<RemoteSegment>,
        compacted_end: Offset,
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        let mut next = PartitionHead::clone(&self.head);
        added.into_iter().for_each(|added| next.insert(added));
        next.compacted_end = next.compacted_end.max(compacted_end);
        self.commit(next, added.as_slice(), local).await
    }

    /// Like [`HeadWriter::update_compacted`], for the last segment of a round.
    pub async fn finish_round(
        mut self,
        added: RemoteSegment,
        compacted_end: Offset,
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        Arc::make_mut(&mut self.head).has_recent_round = true;
        self.update_compacted(Some(added), compacted_end, local).await
    }

    /// Replaces the first segment by its remainder from the head's log start offset on.
    pub async fn replace_first(
        self,
        remainder: RemoteSegment,
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        let mut next = PartitionHead::clone(&self.head);
        next.replace_first(remainder);
        self.commit(next, &[remainder], local).await
    }

    /// Writes [`PartitionHead::ending_with`]. The `tail` must reach the end of the head.
    pub async fn replace_tail(
        self,
        tail: &[RemoteSegment],
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        let next = self.head.ending_with(tail);
        self.commit(next, tail, local).await
    }

    /// For the copy of an untiered log: drops the segments that the disk no longer has, or all unless the copy
    /// `is_wanted`. A copy that lacks the first records of the disk begins again. An unchanged copy costs no request.
    pub async fn follow_disk(mut self, local: &LogView, is_wanted: bool) -> Result<HeadWriter, TierError> {
        if !self.head.is_disk_copy() {
            // Tiering was disabled in this leader epoch.
            Arc::make_mut(&mut self.head).copy.get_or_insert_default();
        }
        let (head, start) = (&self.head, local.log_start_offset);
        let begins_again = head.log_start > start || (!is_wanted && !head.segments.is_empty());
        if !begins_again
            && head.detached.is_empty()
            && head.segments.first().is_none_or(|first| first.end > start)
        {
            return if is_wanted { Ok(self) } else { self.close_pin(local).await };
        }
        let mut next = PartitionHead::clone(head);
        next.detached.clear();
        if begins_again {
            next.clear(start);
        }
        self.commit(next, &[], local).await
    }

    /// Pins the head's records for the running backup `number`. Sends no request if they have a manifest already.
    pub async fn pin(self, number: u64, local: &LogView) -> Result<(HeadWriter, ManifestRef), TierError> {
        self.update_and_pin(None, number, local).await
    }

    /// [`HeadWriter::update`] and [`HeadWriter::pin`] with one write of the head.
    pub async fn update_and_pin(
        mut self,
        added: Option<RemoteSegment>,
        number: u64,
        local: &LogView,
    ) -> Result<(HeadWriter, ManifestRef), TierError> {
        let is_unchanged = added.is_none() && local.log_start_offset <= self.head.log_start;
        if let Some(current) = self.head.extension.pins.current.filter(|_| is_unchanged) {
            return Ok((self, current));
        }
        let mut next = PartitionHead::clone(&self.head);
        added.into_iter().for_each(|added| next.insert(added));
        self.follow(&mut next, local);
        let manifest = self.log.store.add_manifest(self.log.id, &next, number).await?;
        if let Some(dropped) = &mut self.dropped {
            dropped.push(manifest.id.name(self.log.id));
        }
        next.extension.pins.add(manifest, self.log.store.catalog().as_deref());
        Ok((self.write_next(next, added.as_slice(), local).await?, manifest))
    }

    /// Keeps later backups from pinning the current manifest. Sends no request if there is none.
    pub async fn close_pin(self, local: &LogView) -> Result<HeadWriter, TierError> {
        if self.head.extension.pins.current.is_none() { Ok(self) } else { self.rewrite(local).await }
    }

    /// Writes the head again, even if its object is lost, and makes the next backup write a new manifest.
    pub async fn rewrite(self, local: &LogView) -> Result<HeadWriter, TierError> {
        let mut next = PartitionHead::clone(&self.head);
        next.extension.pins.current = None;
        if self.log.load_head().await?.is_some() {
            return self.commit(next, &[], local).await;
        }
        HeadWriter::write(self.log, next, PutCondition::IfAbsent, local).await
    }

    fn follow(&self, next: &mut PartitionHead, local: &LogView) {
        next.follow(local.log_start_offset, &local.epochs);
        if let Some(copy) = &mut next.copy {
            copy.retain(&next.segments);
        }
        next.close_outdated_pin(&self.head, self.log.store.catalog().as_deref());
    }

    async fn commit(
        self,
        mut next: PartitionHead,
        added: &[RemoteSegment],
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        self.follow(&mut next, local);
        self.write_next(next, added, local).await
    }

    async fn write_next(
        mut self,
        next: PartitionHead,
        added: &[RemoteSegment],
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        if let Some(dropped) = &mut self.dropped {
            let used: BTreeSet<ObjectId> = next.objects().collect();
            let known = self.head.objects().chain(added.iter().map(|added| added.id));
            dropped.extend(known.filter(|id| !used.contains(id)).map(|id| self.log.object_name(id)));
        }
        let written =
            HeadWriter::write(self.log, next, PutCondition::IfUnchanged(self.version), local).await?;
        Ok(HeadWriter { dropped: self.dropped, ..written })
    }

    async fn write(
        log: Arc<RemoteLog>,
        next: PartitionHead,
        condition: PutCondition,
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        let (head, version) = log.write_head(next, condition).await?;
        log.publish(&head, local);
        Ok(HeadWriter { log, head, version, dropped: None })
    }

    /// Deletes dropped segments and the remains of failed uploads, unless pinned. Must not run during an upload.
    ///
    /// Later heads add only objects of later epochs, so this is safe even if the leader has been deposed.
    pub async fn sweep(&mut self, objects: &mut UnusedObjects) -> Result<(), TierError> {
        self.log.check_owner(&self.head)?;
        let (store, unused) = (&self.log.store, &mut objects.found);
        if let Some(dropped) = &mut self.dropped {
            unused.extend(dropped.drain(..).map(|name| (name, Instant::now())));
        } else {
            let used: BTreeSet<ObjectId> = self.head.objects().collect();
            let (epoch, foreign) = (self.head.leader_epoch, &self.head.extension.foreign);
            let is_unused =
                |id: ObjectId| (id.epoch <= epoch || foreign.contains(&id)) && !used.contains(&id);
            let names = store.list(&self.log.prefix).await?.into_iter();
            let found = names.filter(|name| object_id(name).is_some_and(is_unused));
            let since = |name: &String| unused.get(name).copied().unwrap_or_else(Instant::now);
            *unused = found.map(|name| (name.clone(), since(&name))).collect();
            self.dropped = Some(vec![]);
        }
        objects.delete_due(&self.log, &self.head).await
    }
}
