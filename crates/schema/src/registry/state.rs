//! The replay of `_schemas`. It keeps each text once, parses none, and never fails: a bad record is only noted.

use super::records::*;
use crate::SchemaSource;
use indexmap::IndexMap;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use uuid::Uuid;

pub(super) type SubjectSettings = Map<String, Value>;

/// A clone shares the texts of the schemas.
#[derive(Clone, Default)]
pub struct RegistryState {
    pub(super) schemas: IndexMap<i32, Arc<StoredSchema>>,
    /// An import can give one schema several ids. Integers compare faster than the bytes of a GUID.
    guids: BTreeSet<((u64, u64), i32)>,
    /// The second GUID of an id, by which it is found too.
    aliases: BTreeMap<i32, Uuid>,
    pub(super) subjects: BTreeMap<Arc<str>, BTreeMap<i32, StoredVersion>>,
    /// The values of the CONFIG, MODE and DELETE_SUBJECT records.
    settings: BTreeMap<RecordKey, SubjectSettings>,
    /// The last schema of each id that has been out of use. The id is in use again if that schema has returned.
    pub(super) retired: BTreeMap<i32, Uuid>,
    /// See [`RetiredId::context`].
    pub(super) retired_contexts: BTreeMap<i32, Uuid>,
    /// Another registry has deleted them, so they have no record of their retirement yet. None of them is in use.
    pub(super) unrecorded: BTreeSet<i32>,
    /// The ids that only aborted records have, and that have no record of their retirement yet.
    pub(super) aborted: BTreeMap<i32, Uuid>,
    /// The ids in records that were skipped or belong to a context.
    pub(super) left_out_ids: BTreeSet<i32>,
    pub(super) max_id: i32,
    pub(super) highest_imported_id: Option<i32>,
    /// Compaction compares bytes, so a tombstone must repeat each form in which another registry wrote the key.
    foreign_keys: BTreeMap<RecordKey, BTreeSet<Vec<u8>>>,
    /// The offsets of records that are unreadable or reuse an id, by key.
    skipped: BTreeMap<Vec<u8>, i64>,
    /// The versions and settings in Confluent's schema contexts. Each context has ids of its own.
    in_contexts: BTreeSet<RecordKey>,
}

#[derive(Clone)]
pub(super) struct StoredSchema {
    pub source: SchemaSource,
    pub guid: Uuid,
    /// Subjects and versions, also soft-deleted ones.
    pub uses: Vec<(Arc<str>, i32)>,
    /// For each form of the text. A request that has parsed the schema leaves its hash, so that later ones need not.
    pub identity_hashes: [OnceLock<u32>; 2],
}

#[derive(Clone, Copy)]
pub(super) struct StoredVersion {
    pub number: i32,
    pub id: i32,
    pub is_deleted: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct RegistryTotals {
    pub subjects: usize,
    pub schemas: usize,
    pub skipped: usize,
    pub first_skipped_offset: Option<i64>,
    /// The global mode refuses ordinary registrations.
    pub is_closed: bool,
    /// The versions and settings in schema contexts, which are not served.
    pub in_contexts: usize,
}

impl RegistryState {
    pub fn apply(&mut self, record: ParsedSchemaRecord) {
        let ParsedSchemaRecord { offset, key_bytes, key, is_foreign, value } = record;
        let is_tombstone = matches!(value, RecordValue::Tombstone);
        match key.as_ref().filter(|_| is_foreign) {
            Some(key) if is_tombstone => {
                _ = self.foreign_keys.get_mut(key).map(|forms| forms.remove(&key_bytes))
            }
            Some(key) => _ = self.foreign_keys.entry(key.clone()).or_default().insert(key_bytes.clone()),
            None => {}
        }
        if key.and_then(|key| self.try_apply(key, value)).is_some() || is_tombstone {
            self.skipped.remove(&key_bytes);
        } else {
            self.skipped.insert(key_bytes, offset);
        }
    }

    /// A record of an aborted transaction only uses up its id. Registries that read uncommitted records, such as that
    /// of release 0.4.0, may have given the id to producers.
    pub fn apply_aborted(&mut self, record: ParsedSchemaRecord) {
        if let RecordValue::Version { id, schema: Some(RecordedSchema { guid, .. }), .. } = record.value
            && !self.schemas.contains_key(&id)
            && !self.retired.contains_key(&id)
        {
            self.max_id = self.max_id.max(id);
            self.aborted.entry(id).or_insert(guid);
        }
    }

    /// The records that keep such ids in use after compaction has removed the aborted records, the highest id first.
    pub fn aborted_retirements(&self) -> impl Iterator<Item = SchemaRecord> {
        self.aborted.iter().rev().map(|(&id, &guid)| retirement(id, guid, None))
    }

    /// For a copy of a registry that was made through its API.
    pub fn apply_retired(&mut self, id: i32, guid: Uuid) {
        self.retire(RetiredId { id, guid, exclusive: false, context: None });
    }

    fn try_apply(&mut self, key: RecordKey, value: RecordValue) -> Option<()> {
        use RecordValue::{Invalid, Other, Tombstone, Version};
        if key.subject.as_deref().is_some_and(is_in_context) {
            self.leave_out(key, &value);
            return Some(());
        }
        match (&*key.keytype, key.subject.as_deref(), value) {
            (_, _, Invalid) => return None,
            (_, subject, Version { id, is_deleted, schema }) => {
                self.max_id = self.max_id.max(id);
                let added = subject.zip(key.version).zip(schema).and_then(|((subject, number), schema)| {
                    self.add_version(subject, StoredVersion { number, id, is_deleted }, schema)
                });
                self.left_out_ids.extend(added.is_none().then_some(id));
                added?
            }
            (SCHEMA, subject, Tombstone) => self.remove_version(subject?, key.version?),
            (CONFIG | MODE | DELETE_SUBJECT, _, Other(value)) => {
                self.set(key, serde_json::from_slice(&value).ok()?)?
            }
            (CONFIG | MODE | DELETE_SUBJECT, _, Tombstone) => _ = self.settings.remove(&key),
            (CLEAR_SUBJECT, subject, Other(_)) => self.clear_deleted(subject),
            (NOOP, Some(subject), Other(value)) if subject.starts_with(RETIRED_PREFIX) => {
                self.retire(serde_json::from_slice(&value).ok()?)
            }
            (NOOP, Some(HIGHEST_IMPORTED), Other(value)) => {
                self.highest_imported_id = Some(serde_json::from_slice::<ImportedId>(&value).ok()?.id)
            }
            _ => {}
        }
        Some(())
    }

    fn leave_out(&mut self, key: RecordKey, value: &RecordValue) {
        // Records may carry these ids, which release 0.4.0 served, so they must not be assigned.
        if let RecordValue::Version { id, .. } = *value {
            self.max_id = self.max_id.max(id);
            self.left_out_ids.insert(id);
        }
        if matches!(value, RecordValue::Tombstone) {
            self.in_contexts.remove(&key);
        } else if [SCHEMA, CONFIG, MODE].contains(&&*key.keytype) {
            self.in_contexts.insert(key);
        }
    }

    fn retire(&mut self, RetiredId { id, guid, exclusive, context }: RetiredId) {
        // Compaction has removed the id's own schema, and left a record that was skipped because it conflicted with it.
        let other = self.schemas.get(&id).filter(|schema| exclusive && schema.guid != guid);
        for (subject, number) in other.map_or(vec![], |schema| schema.uses.clone()) {
            self.remove_version(&subject, number);
        }
        self.retired.insert(id, guid);
        self.retired_contexts.remove(&id);
        self.retired_contexts.extend(context.map(|context| (id, context)));
        self.unrecorded.remove(&id);
        self.aborted.remove(&id);
        self.max_id = self.max_id.max(id);
    }

    fn set(&mut self, key: RecordKey, mut values: SubjectSettings) -> Option<()> {
        if key.keytype == DELETE_SUBJECT {
            let last = i32::try_from(values.get("version")?.as_i64()?).ok()?;
            let versions = self.subjects.get_mut(key.subject.as_deref()?).into_iter();
            versions
                .flat_map(|all| all.range_mut(..=last))
                .for_each(|(_, version)| version.is_deleted = true);
        }
        values.retain(|name, value| name != "subject" && !value.is_null());
        self.settings.insert(key, values);
        Some(())
    }

    fn add_version(
        &mut self,
        subject: &str,
        version: StoredVersion,
        RecordedSchema { guid, alias, source }: RecordedSchema,
    ) -> Option<()> {
        let StoredVersion { number, id, .. } = version;
        if self.schemas.get(&id).is_some_and(|known| known.source.text != source.text) {
            return None;
        }
        let versions = self.subjects.entry(subject.into());
        let name = versions.key().clone();
        let replaced = versions.or_default().insert(number, version).map(|known| known.id);
        if replaced != Some(id) {
            if let Some(replaced) = replaced {
                self.remove_use(replaced, subject, number);
            }
            let schema = self.schemas.entry(id).or_insert_with(|| {
                self.guids.extend(alias.into_iter().chain([guid]).map(|guid| (guid.as_u64_pair(), id)));
                self.aliases.extend(alias.map(|alias| (id, alias)));
                Arc::new(StoredSchema {
                    guid,
                    source,
                    uses: Vec::with_capacity(1),
                    identity_hashes: Default::default(),
                })
            });
            Arc::make_mut(schema).uses.push((name, number));
        }
        // An id that is in use must not be retired.
        self.aborted.remove(&id);
        if self.unrecorded.remove(&id) {
            self.retired.remove(&id);
        }
        Some(())
    }

    fn remove_version(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Some(StoredVersion { id, .. }) = versions.remove(&number) else { return };
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        self.remove_use(id, subject, number);
    }

    /// Retires the id with its last use.
    fn remove_use(&mut self, id: i32, subject: &str, number: i32) {
        let Some(StoredSchema { guid, uses, .. }) = self.schemas.get_mut(&id).map(Arc::make_mut) else {
            return;
        };
        uses.retain(|(name, version)| (&**name, *version) != (subject, number));
        if uses.is_empty() {
            if self.retired.insert(id, *guid) != Some(*guid) {
                self.unrecorded.insert(id);
                self.retired_contexts.remove(&id);
            }
            for guid in self.aliases.remove(&id).into_iter().chain([*guid]) {
                self.guids.remove(&(guid.as_u64_pair(), id));
            }
            self.schemas.swap_remove(&id);
        }
    }

    /// Confluent's registry does this before an import.
    fn clear_deleted(&mut self, subject: Option<&str>) {
        let names = subject.map_or_else(|| self.subjects.keys().cloned().collect(), |name| vec![name.into()]);
        for name in names {
            for version in Vec::from_iter(self.versions(&name).filter(|version| version.is_deleted)) {
                self.remove_version(&name, version.number);
            }
        }
    }

    pub fn totals(&self) -> RegistryTotals {
        RegistryTotals {
            subjects: self.subjects.len(),
            schemas: self.schemas.len(),
            skipped: self.skipped.len(),
            first_skipped_offset: self.skipped.values().min().copied(),
            in_contexts: self.in_contexts.len(),
            is_closed: self
                .settings(MODE, None)
                .and_then(|it| it.get("mode"))
                .is_some_and(|mode| mode != "READWRITE"),
        }
    }

    /// The ids by which schemas can be looked up, with their GUIDs.
    pub fn ids(&self) -> impl Iterator<Item = (i32, Uuid)> {
        self.schemas.iter().map(|(id, schema)| (*id, schema.guid))
    }

    /// The ids and GUIDs of the versions that are not deleted.
    pub fn ids_of<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = (i32, Uuid)> {
        self.live_versions(self.unaliased(subject)).flat_map(|StoredVersion { id, .. }| {
            [&self.schemas[&id].guid].into_iter().chain(self.aliases.get(&id)).map(move |guid| (id, *guid))
        })
    }

    pub(super) fn unaliased<'a>(&'a self, subject: &'a str) -> &'a str {
        let alias = self.settings(CONFIG, Some(subject)).and_then(|config| config.get("alias")?.as_str());
        alias.filter(|alias| !alias.is_empty()).unwrap_or(subject)
    }

    pub(super) fn settings(&self, keytype: &str, subject: Option<&str>) -> Option<&SubjectSettings> {
        self.settings.get(&RecordKey::new(keytype, subject))
    }

    /// The subjects with a configuration or a mode of their own.
    pub(super) fn configured_subjects(&self) -> impl Iterator<Item = &str> {
        let keys = self.settings.keys().filter(|key| key.keytype != DELETE_SUBJECT);
        BTreeSet::from_iter(keys.filter_map(|key| key.subject.as_deref())).into_iter()
    }

    pub(super) fn versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = StoredVersion> + use<'_> {
        self.subjects.get(subject).into_iter().flat_map(BTreeMap::values).copied()
    }

    pub(super) fn live_versions(
        &self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = StoredVersion> + use<'_> {
        self.versions(subject).filter(|version| !version.is_deleted)
    }

    pub(super) fn version(&self, subject: &str, number: i32) -> Option<StoredVersion> {
        self.subjects.get(subject)?.get(&number).copied()
    }

    pub(super) fn source(&self, version: StoredVersion) -> &SchemaSource {
        &self.schemas[&version.id].source
    }

    pub(super) fn ids_by_guid(&self, guid: Uuid) -> impl Iterator<Item = i32> {
        let guid = guid.as_u64_pair();
        self.guids.range((guid, i32::MIN)..=(guid, i32::MAX)).map(|(_, id)| *id)
    }

    /// The subjects and versions that reference one of these versions.
    pub(super) fn referrers(
        &self,
        subject: &str,
        numbers: RangeInclusive<i32>,
    ) -> impl Iterator<Item = (&str, StoredVersion)> {
        let schemas = self.schemas.values().filter(move |schema| {
            schema.source.references.iter().any(|it| it.subject == subject && numbers.contains(&it.version))
        });
        schemas.flat_map(|schema| self.uses(schema))
    }

    pub(super) fn uses<'a>(
        &'a self,
        schema: &'a StoredSchema,
    ) -> impl Iterator<Item = (&'a str, StoredVersion)> {
        schema.uses.iter().filter_map(|(name, number)| Some((&**name, self.version(name, *number)?)))
    }

    pub(super) fn tombstones(&self, key: &RecordKey) -> Vec<SchemaRecord> {
        let forms = self.foreign_keys.get(key).into_iter().flatten().cloned().chain([key.encode()]);
        forms.map(|key| SchemaRecord { key, value: None }).collect()
    }
}
