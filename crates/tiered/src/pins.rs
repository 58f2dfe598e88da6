//! The manifests that a head pins, without I/O.

use crate::head::PartitionHead;
use crate::manifest::{ManifestId, ManifestRef};
use common::backup_catalog::BackupCatalog;
use common::types::Offset;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The end of a range that future backups may still extend.
const OPEN: u64 = u64::MAX;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeadPins {
    pub all: Vec<ManifestPin>,
    /// The manifest that has exactly the head's records.
    pub current: Option<ManifestRef>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ManifestPin {
    pub id: ManifestId,
    /// The last backup that may have received it. The id has the first one.
    pub last: u64,
    /// The end of the manifest, as long as the head's later records continue it.
    continued_at: Option<Offset>,
}

impl ManifestPin {
    pub fn is_used(&self, catalog: Option<&BackupCatalog>) -> bool {
        catalog.is_none_or(|catalog| catalog.is_used(self.id.number(), self.last))
    }
}

impl HeadPins {
    /// For a head that was lost. Each manifest may have been used until the next one.
    pub fn recovered(manifests: &[ManifestId]) -> HeadPins {
        let pin = |&id: &ManifestId| {
            let next =
                manifests.iter().map(|other| other.number()).filter(|other| *other > id.number()).min();
            ManifestPin { id, last: next.map_or(OPEN, |next| next - 1), continued_at: None }
        };
        HeadPins { all: manifests.iter().map(pin).collect(), current: None }
    }

    /// Also forgets the released pins, which are not worth a write of their own.
    pub fn add(&mut self, manifest: ManifestRef, catalog: Option<&BackupCatalog>) {
        for pin in &mut self.all {
            pin.last = pin.last.min(manifest.id.number().saturating_sub(1));
        }
        self.all.retain(|pin| pin.is_used(catalog));
        self.all.push(ManifestPin { id: manifest.id, last: OPEN, continued_at: Some(manifest.end) });
        self.current = Some(manifest);
    }

    /// A new object has the records with these offsets, but may lack the earlier ones of its first batch. A manifest
    /// that ends within it would be joined there, and needs that batch whole.
    pub(crate) fn diverge_within(&mut self, offsets: Range<Offset>) {
        for pin in &mut self.all {
            pin.continued_at.take_if(|end| offsets.start < *end && *end < offsets.end);
        }
    }

    /// The records from `offset` on are being replaced by other ones.
    pub(crate) fn diverge_from(&mut self, offset: Offset) {
        for pin in &mut self.all {
            pin.continued_at.take_if(|end| offset < *end);
        }
    }
}

impl PartitionHead {
    /// Whether a backup after this one has written a manifest.
    pub fn has_manifest_after(&self, number: u64) -> bool {
        self.extension.pins.all.iter().any(|pin| pin.id.number() > number)
    }

    /// Ends the open range if the records differ from those `before`. An earlier leader has served only backups that
    /// began before this one's election, so the catalog knows them.
    pub(crate) fn close_outdated_pin(&mut self, before: &PartitionHead, catalog: Option<&BackupCatalog>) {
        let is_changed = self.log_start != before.log_start || self.segments != before.segments;
        let pins = &mut self.extension.pins;
        pins.current.take_if(|_| is_changed);
        if let Some(catalog) = catalog.filter(|_| pins.current.is_none()) {
            for pin in pins.all.iter_mut().filter(|pin| pin.last == OPEN) {
                pin.last = catalog.last_number.max(pin.id.number());
            }
        }
    }

    /// The records of a manifest, whose contents are `saved`, followed by the later ones of this live head. `None` if
    /// records between them are deleted, their histories differ, or compaction may have removed a tombstone or a value
    /// whose replacement is not uploaded.
    pub fn continuing(&self, manifest: &ManifestRef, saved: &PartitionHead) -> Option<PartitionHead> {
        let end = self.extension.pins.all.iter().find(|pin| pin.id == manifest.id)?.continued_at?;
        let tail = self.within(end..Offset::MAX);
        // An upload may have merged the last segments of the manifest with later records.
        let joint = tail.first().map_or(end, |first| first.id.start);
        if self.log_start > end
            || self.compacted_end > joint.max(saved.compacted_end)
            || self.is_unfinished_copy()
        {
            return None;
        }
        let mut joined = saved.clone();
        joined.segments = saved.within(saved.log_start..joint).to_vec();
        if let Some(last) = joined.segments.last_mut() {
            last.end = joint;
        }
        joined.segments.extend(tail);
        if let Some(copy) = &self.copy {
            joined.copy.get_or_insert_default().unstable.extend(&copy.unstable);
        }
        joined.leader_epoch = joined.leader_epoch.max(self.leader_epoch);
        joined.follow(saved.log_start, &self.epochs());
        Some(joined)
    }
}
