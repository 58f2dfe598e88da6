//! Chooses the id of a new schema. Records may carry any id that this registry or its source has ever assigned.

use super::RegistryCode::NotPermitted;
use super::SubjectPermission::AlterConfigs;
use super::records::retirement;
use super::routes::{RegistryCall, reply};
use super::{ID_PLACEHOLDER, RegistryResult, RegistryState};
use crate::SchemaSource;
use md5::{Digest, Md5};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// After a restore, a failover or an import, the source may have assigned ids that were not copied.
const SKIPPED_IDS: i32 = 1000;
/// A gap of so many ids is as good as any wider one.
const WIDE_GAP: i32 = 1 << 20;

impl RegistryCall<'_> {
    pub fn new_id(&mut self) -> RegistryResult<i32> {
        let state = self.state;
        let new_copy = self.context.copy.filter(|copy| state.retired.values().all(|guid| guid != copy));
        let skipped = if new_copy.is_some() { SKIPPED_IDS } else { 0 };
        let imported = state.highest_imported_id.map_or(0, |id| id.saturating_add(SKIPPED_IDS));
        let mut previous = state.max_id.saturating_add(skipped).max(imported);
        if previous == i32::MAX {
            // The retirement keeps later registrations out of the highest ids too.
            let end = new_copy.filter(|_| state.max_id < i32::MAX);
            self.records.extend(end.map(|guid| retirement(i32::MAX, guid, None)));
            let (start, width) = state.widest_gap();
            if width <= skipped {
                return Err(NotPermitted.because("The registry has no schema id left"));
            }
            previous = start + skipped;
        }
        self.records.extend(new_copy.map(|guid| retirement(previous, guid, None)));
        Ok(previous + 1)
    }

    /// The ids that an import can give only to the schema with that GUID. Confluent's API has no such list.
    pub(crate) fn list_retired(&self) -> RegistryResult<String> {
        self.authorize(AlterConfigs, None)?;
        let all = self.state.aborted.iter().chain(&self.state.retired);
        reply(BTreeMap::from_iter(all.filter(|(id, _)| !self.state.schemas.contains_key(*id))))
    }
}

impl RegistryState {
    pub(super) fn has_used(&self, id: i32) -> bool {
        self.schemas.contains_key(&id) || self.retired.contains_key(&id) || self.aborted.contains_key(&id)
    }

    /// Whether an id that was retired with the GUID of this schema stood for this schema, and is free for it. A
    /// reference names only a version, which may have been deleted and registered with another content since.
    pub(super) fn was_id_of(&self, id: i32, source: &SchemaSource) -> bool {
        let is_same = |context: &Uuid| *context == self.context_of(source);
        !self.schemas.contains_key(&id)
            && source.text != ID_PLACEHOLDER
            && self.retired_contexts.get(&id).map_or(source.references.is_empty(), is_same)
    }

    /// The id in use that a retired id stands for. Releases up to 0.6.0 gave a returning schema a new id.
    pub(super) fn successor(&self, id: i32) -> Option<i32> {
        self.ids_by_guid(*self.retired.get(&id)?).find(|new| self.was_id_of(id, &self.schemas[new].source))
    }

    pub(super) fn context_of(&self, source: &SchemaSource) -> Uuid {
        let (mut hash, mut seen, mut waiting) =
            (Md5::new_with_prefix(source.kind.name()), BTreeSet::new(), vec![source]);
        while let Some(source) = waiting.pop() {
            for version in source.references.iter().filter_map(|it| self.version(&it.subject, it.version)) {
                let schema = &self.schemas[&version.id];
                hash.update(schema.guid);
                waiting.extend(seen.insert(schema.guid).then_some(&schema.source));
            }
        }
        Uuid::from_bytes(hash.finalize().into())
    }

    /// The id before a run of ids that were never used, and the length of that run.
    fn widest_gap(&self) -> (i32, i32) {
        let used = self.schemas.keys().chain(self.retired.keys()).chain(self.aborted.keys());
        let used = BTreeSet::from_iter(used.chain(&self.left_out_ids).map(|id| *id.max(&0)).chain([0]));
        let gaps = used.iter().zip(used.iter().skip(1)).map(|(start, end)| (*start, end - start - 1));
        gaps.min_by_key(|(_, width)| Reverse(WIDE_GAP.min(*width))).unwrap_or_default()
    }
}
