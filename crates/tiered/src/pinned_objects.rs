//! The objects of one partition that backups need. Each manifest is read once, and only if a segment is unused.

use crate::error::TierError;
use crate::head::PartitionHead;
use crate::manifest::ManifestId;
use crate::object::ObjectId;
use crate::pins::HeadPins;
use crate::remote_log::RemoteLog;
use common::types::Offset;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct PinnedObjects {
    manifests: BTreeSet<ManifestId>,
    /// The manifests that keep segments, each from an offset on.
    keeping: BTreeMap<ManifestId, Offset>,
    read: BTreeSet<ManifestId>,
    segments: BTreeMap<ObjectId, PinnedSegment>,
}

/// A segment enters and leaves the head once, so a range describes its manifests. After a reattachment it is too wide.
struct PinnedSegment {
    first: ManifestId,
    last: ManifestId,
    end: Offset,
    bytes: u64,
}

impl PinnedObjects {
    /// Compares the pins with the catalog.
    pub fn update(&mut self, log: &RemoteLog, pins: &HeadPins) {
        let (catalog, current) = (log.store.catalog(), pins.current.map(|manifest| manifest.id));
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
    }

    /// All segments count as pinned until this has succeeded.
    pub(crate) async fn read_manifests(&mut self, log: &RemoteLog) -> Result<(), TierError> {
        let unread = Vec::from_iter(self.keeping.keys().copied().filter(|id| !self.read.contains(id)));
        for id in unread {
            let path = log.store.path(&id.name(log.id))?;
            let (bytes, _) = log.store.get_at(&path).await?;
            for segment in PartitionHead::decode(&bytes).ok_or(TierError::Corrupt(path))?.segments {
                let new = PinnedSegment { first: id, last: id, end: segment.end, bytes: segment.bytes };
                let known = self.segments.entry(segment.id).or_insert(new);
                (known.first, known.last) = (known.first.min(id), known.last.max(id));
                known.end = known.end.max(segment.end);
            }
            self.read.insert(id);
        }
        Ok(())
    }

    pub fn contains(&self, name: &str) -> bool {
        match ManifestId::parse(name) {
            Some(id) => self.manifests.contains(&id),
            None => self.read.len() < self.keeping.len() || self.segment_bytes(name).is_some(),
        }
    }

    /// `None` unless this is a pinned segment.
    pub fn segment_bytes(&self, name: &str) -> Option<u64> {
        let segment = self.segments.get(&ObjectId::parse(name)?)?;
        let mut manifests = self.keeping.range(segment.first..=segment.last);
        manifests.any(|(_, from)| *from < segment.end).then_some(segment.bytes)
    }
}
