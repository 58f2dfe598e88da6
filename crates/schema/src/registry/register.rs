//! Registers schemas.

use super::RegistryCode::{Incompatible, InvalidSchema, NotPermitted};
use super::RegistryResult;
use super::identity::{SubmittedSchema, is_descriptor};
use super::records::{RecordKey, served, version_record};
use super::routes::{RegistryCall, reply};
use super::settings::IMPORT;
use super::state::StoredVersion;
use crate::{SchemaSource, SubjectVersion};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use uuid::Uuid;

/// As the version of a registration, it asks for the schema to become the latest version.
const LATEST: i32 = -1;
/// A schema with tags contains one of these.
const TAG_MARKS: [&str; 3] = ["confluent:tags", "confluent.field_meta", "confluent.message_meta"];

/// The fields of a registration that ask for an edit of the schema's tags.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TagEdits {
    schema_tags_to_add: Option<Vec<IgnoredAny>>,
    schema_tags_to_remove: Option<Vec<IgnoredAny>>,
    propagate_schema_tags: Option<bool>,
}

impl RegistryCall<'_> {
    pub fn register(&mut self, subject: &str) -> RegistryResult<String> {
        let SubjectVersion { id, version: wanted, .. } = self.body()?;
        self.refuse_tag_edits(subject)?;
        let (id, schema) = (id.filter(|id| *id > 0), self.submitted(subject)?);
        let wanted = wanted.filter(|it| *it > 0 || *it == LATEST).or(schema.is_inherited.then_some(LATEST));
        let versions = self.satisfying(subject, id, wanted, &schema);
        if let Some(known) = self.find_equal(&versions, &schema) {
            return self.unchanged(subject, known);
        }
        let copy = if id.or(wanted).is_none() { self.find_lossy_copy(&versions, &schema) } else { None };
        let latest = self.state.live_versions(subject).next_back().map(|it| it.number);
        // The exact schema may succeed its lossy copy, but must neither overtake later versions nor stop a producer.
        match copy {
            None => self.add(subject, id, wanted, schema),
            Some(copy) if Some(copy.number) == latest => {
                self.add(subject, id, wanted, schema).or_else(|_| self.unchanged(subject, copy))
            }
            Some(copy) => self.unchanged(subject, copy),
        }
    }

    fn unchanged(&mut self, subject: &str, known: StoredVersion) -> RegistryResult<String> {
        self.records.clear();
        let stored = &self.state.schemas[&known.id];
        self.registered(subject, known, stored.guid, &stored.source)
    }

    fn add(
        &mut self,
        subject: &str,
        id: Option<i32>,
        wanted: Option<i32>,
        schema: SubmittedSchema,
    ) -> RegistryResult<String> {
        self.check_writable(Some(subject))?;
        let next =
            self.state.versions(subject).next_back().map_or(Some(1), |last| last.number.checked_add(1));
        let number = wanted.filter(|it| *it > 0).or(next);
        let number = number.ok_or_else(|| NotPermitted.because("The subject has no version number left"))?;
        let version = |id| StoredVersion { number, id, is_deleted: false };
        let (id, (guid, source)) =
            match (id, self.mode(Some(subject)) == IMPORT) {
                (Some(id), true) => (id, self.admit_import(subject, version(id), schema)?),
                (None, false) if Some(number) != next => {
                    return Err(InvalidSchema
                        .because(format!("Version {number} is not the next version of '{subject}'")));
                }
                (None, false) => self.admit(subject, schema)?,
                (Some(_), false) => {
                    return Err(NotPermitted
                        .because(format!("Subject '{subject}' is not in import mode: omit the id")));
                }
                (None, true) => {
                    return Err(NotPermitted.because(format!(
                        "Subject '{subject}' is in import mode: give an id, or set the mode to READWRITE"
                    )));
                }
            };
        // The tombstones of earlier versions must not retire the id.
        self.records.insert(0, version_record(subject, version(id), guid, source.clone()));
        self.registered(subject, version(id), guid, &source)
    }

    fn refuse_tag_edits(&self, subject: &str) -> RegistryResult<()> {
        let TagEdits { schema_tags_to_add, schema_tags_to_remove, propagate_schema_tags } = self.body()?;
        let latest = self.state.live_versions(subject).next_back().map(|it| &self.state.source(it).text);
        let has_tags = || latest.is_some_and(|text| TAG_MARKS.iter().any(|mark| text.contains(mark)));
        if [schema_tags_to_add, schema_tags_to_remove].iter().flatten().any(|edits| !edits.is_empty())
            || propagate_schema_tags == Some(true) && has_tags()
        {
            return Err(InvalidSchema.because(
                "Adding, removing and propagating schema tags is not supported: write the tags into the schema",
            ));
        }
        Ok(())
    }

    /// The versions that make a registration unnecessary if they have its schema.
    fn satisfying(
        &self,
        subject: &str,
        id: Option<i32>,
        wanted: Option<i32>,
        schema: &SubmittedSchema,
    ) -> Vec<StoredVersion> {
        let is_import = self.mode(Some(subject)) == IMPORT;
        let number = match wanted {
            Some(LATEST) if !is_import => self.state.live_versions(subject).next_back().map(|it| it.number),
            _ => wanted.filter(|number| *number > 0),
        };
        Vec::from_iter(self.state.live_versions(subject).filter(|it| {
            id.is_none_or(|id| id == it.id && (!is_import || schema.has_parts_of(self.state.source(*it))))
                && number.is_none_or(|number| number == it.number)
                && (is_import || self.has_configured_contracts(subject, self.state.source(*it)))
        }))
    }

    /// Returns the id for a new version, and the schema to store.
    fn admit(
        &mut self,
        subject: &str,
        schema: SubmittedSchema,
    ) -> RegistryResult<(i32, (Uuid, SchemaSource))> {
        schema.check_new()?;
        let state = self.state;
        let findings =
            self.incompatibilities(subject, &schema, &Vec::from_iter(state.live_versions(subject)), false)?;
        if !findings.is_empty() {
            return Err(Incompatible.because(format!(
                "The schema is incompatible with subject '{subject}': {}",
                findings.join(". ")
            )));
        }
        let guid = schema.source.guid();
        let known = state.ids_by_guid(guid).find(|id| served(&state.schemas[id].source) == schema.source);
        let Some(id) = known else {
            let former =
                state.retired.iter().rfind(|(id, it)| **it == guid && state.was_id_of(**id, &schema.source));
            return Ok((former.map_or_else(|| self.new_id(), |(id, _)| Ok(*id))?, (guid, schema.source)));
        };
        for StoredVersion { number, .. } in state.versions(subject).filter(|it| it.is_deleted && it.id == id)
        {
            if state.referrers(subject, number..=number).next().is_none() {
                self.records.extend(state.tombstones(&RecordKey::of_version(subject, number)));
            }
        }
        Ok((id, (state.schemas[&id].guid, state.schemas[&id].source.clone())))
    }

    fn registered(
        &self,
        subject: &str,
        StoredVersion { id, number, .. }: StoredVersion,
        guid: Uuid,
        source: &SchemaSource,
    ) -> RegistryResult<String> {
        if !self.accepts_new_fields() {
            return reply(json!({"id": id}));
        }
        // Clients cache the response, and one that has sent a descriptor cannot parse text.
        let descriptor = self.body::<SubjectVersion>()?.schema.filter(|text| is_descriptor(text));
        let described = SubjectVersion::from(served(source));
        reply(SubjectVersion {
            subject: Some(subject.into()),
            version: Some(number),
            id: Some(id),
            guid: Some(guid),
            schema: descriptor.or(described.schema),
            ..described
        })
    }
}
