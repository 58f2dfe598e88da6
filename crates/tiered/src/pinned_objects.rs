//! The objects of one partition that backups need. Each manifest is read once, and only if a segment is unused.

use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::manifest::ManifestId;
use crate::object::ObjectId;
use crate::pins::HeadPins;
use crate::remainder::RemainderPointer;
use crate::remote_log::RemoteLog;
use common::types::{LeaderEpoch, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Each attempt downloads a corrupt object up to its damage.
const DAMAGE_BACKOFF: Duration = Duration::from_mins(10);

/// The objects that the head does not name, each with the time from which its deletion delay runs.
pub(crate) type UnusedNames = BTreeMap<String, Instant>;

#[derive(Default)]
pub(crate) struct PinnedObjects {
    manifests: BTreeSet<ManifestId>,
    /// The manifests that keep segments, each from an offset on.
    keeping: BTreeMap<ManifestId, Offset>,
    read: BTreeSet<ManifestId>,
    segments: BTreeMap<ObjectId, PinnedSegment>,
    /// For each segment that an erasure splits, the intact object with its records: its own, or its remainder.
    holders: BTreeMap<ObjectId, RemoteSegment>,
    /// The last failure to read such a segment, with its time.
    damage: Option<(Instant, TierError)>,
    /// [`Self::resolve`] has succeeded since the last update.
    is_complete: bool,
}

/// A segment enters and leaves the head once, so a range describes its manifests. After a reattachment it is too wide.
struct PinnedSegment {
    first: ManifestId,
    last: ManifestId,
    /// With its highest end.
    segment: RemoteSegment,
}

impl PinnedObjects {
    /// Compares the pins with the catalog.
    pub fn update(&mut self, log: &RemoteLog, pins: &HeadPins) {
        let (catalog, current) = (log.store.catalog(), pins.current.map(|manifest| manifest.id));
        self.is_complete = false;
        self.manifests.clear();
        self.keeping.clear();
        for pin in pins.all.iter().filter(|pin| pin.is_used(catalog.as_deref())) {
            self.manifests.insert(pin.id);
            let from =
                catalog.as_ref().map_or(0, |known| known.kept_from(log.id.topic, pin.id.number(), pin.last));
            // The head itself keeps the segments of the current manifest.
            if from < Offset::MAX && Some(pin.id) != current {
                self.keeping.insert(pin.id, from);
            }
        }
        self.read.retain(|id| self.keeping.contains_key(id));
        self.segments.retain(|_, segment| self.read.range(segment.first..=segment.last).next().is_some());
        self.holders.retain(|id, _| self.segments.contains_key(id));
    }

    /// For each manifest that needs records of a segment, the offset from which it does.
    fn needs(&self, id: ObjectId) -> impl Iterator<Item = Offset> {
        self.segments.get(&id).into_iter().flat_map(|PinnedSegment { first, last, segment }| {
            self.keeping.range(*first..=*last).map(|(_, from)| *from).filter(|from| *from < segment.end)
        })
    }

    fn is_needed(&self, id: ObjectId) -> bool {
        self.needs(id).next().is_some()
    }

    /// The needed segments outside the head that may have a remainder. A listing alone could miss a pointer.
    fn split_segments(
        &self,
        head: &PartitionHead,
        erased_ends: &[Offset],
        unused: &UnusedNames,
    ) -> Vec<RemoteSegment> {
        let listed = Vec::from_iter(unused.keys().filter_map(|name| Some(RemainderPointer::parse(name)?.0)));
        let is_split = |RemoteSegment { id, end, .. }: &RemoteSegment| {
            listed.contains(id) || erased_ends.iter().any(|erased| id.start < *erased && erased < end)
        };
        let split = self.segments.values().map(|pinned| pinned.segment).filter(is_split);
        split.filter(|it| self.is_needed(it.id) && head.objects().all(|id| id != it.id)).collect()
    }

    /// Finds or uploads the object with only those records of `segment` that its backups need.
    async fn update_holder(
        &mut self,
        log: &RemoteLog,
        segment: RemoteSegment,
        epoch: LeaderEpoch,
        unused: &mut UnusedNames,
    ) -> Result<(), TierError> {
        let (id, earlier) = (segment.id, self.holders.get(&segment.id).map(|holder| holder.id));
        let start = self.needs(id).min().filter(|_| log.store.allows_remainders()).unwrap_or(0);
        if earlier.is_some_and(|earlier| earlier.start >= start) {
            return Ok(());
        }
        if let Some((_, error)) = self.damage.as_ref().filter(|(since, _)| since.elapsed() < DAMAGE_BACKOFF) {
            return Err(error.clone());
        }
        let holder = RemainderPointer(id).advance(log, segment, start, epoch, unused).await;
        self.damage =
            holder.clone().err().filter(TierError::is_lost_object).map(|error| (Instant::now(), error));
        self.holders.insert(id, holder?);
        Ok(())
    }

    /// Finds out which of the `unused` segments are pinned. All count as pinned until this has succeeded.
    pub async fn resolve(
        &mut self,
        log: &RemoteLog,
        head: &PartitionHead,
        unused: &mut UnusedNames,
    ) -> Result<(), TierError> {
        self.read_manifests(log).await?;
        // Without the erasures, a remainder would pass for a failed upload.
        let Some(catalog) = log.store.catalog() else { return Ok(()) };
        let erasures = catalog.erasures.keys().filter(|erasure| erasure.topic == log.id.topic);
        for segment in self.split_segments(head, &Vec::from_iter(erasures.map(|it| it.before)), unused) {
            self.update_holder(log, segment, head.leader_epoch, unused).await?;
        }
        self.is_complete = true;
        Ok(())
    }

    async fn read_manifests(&mut self, log: &RemoteLog) -> Result<(), TierError> {
        let unread = Vec::from_iter(self.keeping.keys().copied().filter(|id| !self.read.contains(id)));
        for id in unread {
            let path = log.store.path(&id.name(log.id))?;
            let (bytes, _) = log.store.get_at(&path).await?;
            for segment in PartitionHead::decode(&bytes).ok_or(TierError::Corrupt(path))?.segments {
                let new = PinnedSegment { first: id, last: id, segment };
                let known = self.segments.entry(segment.id).or_insert(new);
                (known.first, known.last) = (known.first.min(id), known.last.max(id));
                known.segment.end = known.segment.end.max(segment.end);
            }
            self.read.insert(id);
        }
        Ok(())
    }

    pub fn contains(&self, name: &str) -> bool {
        if let Some(id) = ManifestId::parse(name) {
            return self.manifests.contains(&id);
        }
        !self.is_complete
            || RemainderPointer::parse(name).is_some_and(|pointer| self.is_needed(pointer.0))
            || self.segment_bytes(name).is_some()
    }

    /// `None` unless this is a pinned segment.
    pub fn segment_bytes(&self, name: &str) -> Option<u64> {
        let id = ObjectId::parse(name)?;
        if let Some((old, holder)) = self.holders.iter().find(|(_, holder)| holder.id == id) {
            return self.is_needed(*old).then_some(holder.bytes);
        }
        let released_from = self.holders.get(&id).map_or(Offset::MAX, |remainder| remainder.id.start);
        self.needs(id).any(|from| from < released_from).then(|| self.segments[&id].segment.bytes)
    }
}
