//! Registers, imports and looks up schemas.

use super::RegistryCode::{Incompatible, InvalidSchema, NotPermitted};
use super::read::unknown_schema;
use super::records::{RecordKey, RetiredId};
use super::routes::{RegistryCall, reply};
use super::settings::{IMPORT, merged};
use super::state::StoredVersion;
use super::{RegistryResult, SubjectPermission};
use crate::parsed::TextForm;
use crate::{ParsedSchema, SchemaImports, SchemaReference, SchemaSource, SchemaType, SubjectVersion};
use serde_json::json;

/// For all schemas that one request parses.
const MAX_PARSED_BYTES: usize = 32 << 20;
/// Linking a small schema costs as much as parsing this many bytes.
const MIN_PARSE_CHARGE: usize = 4 << 10;
/// The ids that a restored or mirrored registry skips. Its records may use ids that were not copied any more.
const SKIPPED_IDS: i32 = 1000;

/// The schema of a request.
pub(super) struct SubmittedSchema {
    /// With the text in `form`, and with the metadata and rules that the subject adds.
    pub source: SchemaSource,
    pub parsed: ParsedSchema,
    given: SchemaSource,
    form: TextForm,
}

impl RegistryCall<'_> {
    pub fn parse(&self, source: &SchemaSource, form: TextForm) -> RegistryResult<(ParsedSchema, String)> {
        let mut imports = SchemaImports::of(source.clone())?;
        while let Some(reference) = imports.next_missing() {
            let found = self.state.version(&reference.subject, reference.version);
            let found = found.ok_or_else(|| missing_reference(&reference))?;
            imports.add(reference.name, self.state.source(found).clone())?;
        }
        self.parsed_bytes.update(|bytes| bytes + imports.bytes.max(MIN_PARSE_CHARGE));
        if self.parsed_bytes.get() > MAX_PARSED_BYTES {
            return Err(InvalidSchema.because("The subject has too many large versions: delete some of them"));
        }
        Ok(ParsedSchema::with_text(&imports, form)?)
    }

    pub fn submitted(&self, subject: &str) -> RegistryResult<SubmittedSchema> {
        let mut given = self.body::<SubjectVersion>()?.into_source()?;
        let is_import = self.mode(Some(subject)) == IMPORT;
        for reference in &mut given.references {
            self.authorize(SubjectPermission::Read, Some(&reference.subject))?;
            let found = match reference.version {
                -1 => self.state.live_versions(&reference.subject).next_back(),
                number => {
                    self.state.version(&reference.subject, number).filter(|it| is_import || !it.is_deleted)
                }
            };
            reference.version = found.ok_or_else(|| missing_reference(reference))?.number;
        }
        let is_normalized =
            self.flag("normalize") || !is_import && self.setting(subject, "normalize") == true;
        let form = if is_normalized { TextForm::Normalized } else { TextForm::Canonical };
        let (parsed, text) = self.parse(&given, form)?;
        let mut source = SchemaSource { text, ..given.clone() };
        // In Avro, a reference can depend on those before it.
        if is_normalized && source.kind != SchemaType::Avro {
            source.references.sort();
        }
        if !is_import {
            let latest = self.state.live_versions(subject).next_back().map(|it| self.state.source(it));
            let layered = |name, own| {
                merged([
                    self.setting(subject, &format!("default{name}")),
                    &json!(own),
                    self.setting(subject, &format!("override{name}")),
                ])
            };
            source.metadata =
                layered("Metadata", given.metadata.as_ref().or(latest.and_then(|it| it.metadata.as_ref())));
            source.rule_set =
                layered("RuleSet", given.rule_set.as_ref().or(latest.and_then(|it| it.rule_set.as_ref())));
        }
        Ok(SubmittedSchema { source, parsed, given, form })
    }

    /// The latest of `versions` with this schema. Another registry may have stored it in a different layout.
    fn find_equal(&self, versions: &[StoredVersion], schema: &SubmittedSchema) -> Option<StoredVersion> {
        let SubmittedSchema { source, given, form, .. } = schema;
        let candidates =
            versions.iter().rev().map(|it| (*it, self.state.source(*it))).filter(|(_, stored)| {
                stored.kind == source.kind
                    && stored.references.len() == source.references.len()
                    && stored.references.iter().all(|reference| source.references.contains(reference))
                    && (given.metadata.is_none() || stored.metadata == source.metadata)
                    && (given.rule_set.is_none() || stored.rule_set == source.rule_set)
            });
        let reprinted =
            || candidates.clone().find(|(_, it)| self.parse(it, *form).is_ok_and(|it| it.1 == source.text));
        let found = candidates.clone().find(|(_, stored)| stored.text == source.text).or_else(reprinted);
        // The compatibility check has a limit of its own.
        self.parsed_bytes.set(0);
        found.map(|(version, _)| version)
    }

    pub fn look_up(&self, subject: &str) -> RegistryResult<String> {
        let found = self.find_equal(&self.existing_versions(subject)?, &self.submitted(subject)?);
        reply(self.describe(subject, found.ok_or_else(unknown_schema)?)?)
    }

    pub fn register(&mut self, subject: &str) -> RegistryResult<String> {
        let SubjectVersion { id, version, .. } = self.body()?;
        let (id, number, schema) =
            (id.filter(|id| *id > 0), version.filter(|it| *it > 0), self.submitted(subject)?);
        let live = Vec::from_iter(self.state.live_versions(subject));
        let fits =
            |it: &StoredVersion| id.is_none_or(|id| id == it.id) && number.is_none_or(|own| own == it.number);
        if let Some(known) = self.find_equal(&Vec::from_iter(live.iter().copied().filter(fits)), &schema) {
            return self.registered(subject, known, self.state.source(known).clone());
        }
        self.check_writable(Some(subject))?;
        let next =
            self.state.versions(subject).next_back().map_or(Some(1), |last| last.number.checked_add(1));
        let number =
            number.or(next).ok_or_else(|| NotPermitted.because("The subject has no version number left"))?;
        let (id, source) =
            match (id, self.mode(Some(subject)) == IMPORT) {
                (Some(id), true) => (id, self.check_import(subject, number, id, schema)?),
                (None, false) if Some(number) != next => {
                    return Err(InvalidSchema
                        .because(format!("Version {number} is not the next version of '{subject}'")));
                }
                (None, false) => (self.admit(subject, &schema, &live)?, schema.source),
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
        let version = StoredVersion { number, id, is_deleted: false };
        // The tombstones of earlier versions must not retire the id.
        self.records.insert(0, self.state.version_record(subject, version, source.clone()));
        self.registered(subject, version, source)
    }

    /// Returns the id for a new version.
    fn admit(
        &mut self,
        subject: &str,
        schema: &SubmittedSchema,
        live: &[StoredVersion],
    ) -> RegistryResult<i32> {
        let (state, findings) = (self.state, self.incompatibilities(subject, schema, live)?);
        if !findings.is_empty() {
            return Err(Incompatible.because(format!(
                "The schema is incompatible with subject '{subject}': {}",
                findings.join(". ")
            )));
        }
        let known =
            state.ids_by_guid(schema.source.guid()).find(|id| state.schemas[id].source == schema.source);
        let Some(id) = known else { return self.new_id() };
        for StoredVersion { number, .. } in state.versions(subject).filter(|it| it.is_deleted && it.id == id)
        {
            if state.referrers(subject, number..=number).next().is_none() {
                self.records.extend(state.tombstones(&RecordKey::of_version(subject, number)));
            }
        }
        Ok(id)
    }

    fn new_id(&mut self) -> RegistryResult<i32> {
        let mut id = self.state.max_id;
        if let Some(guid) =
            self.context.copy.filter(|copy| self.state.retired.values().all(|guid| guid != copy))
        {
            id = id.saturating_add(SKIPPED_IDS);
            self.records.push(RetiredId { id, guid }.record());
        }
        id.checked_add(1).ok_or_else(|| NotPermitted.because("The registry has no schema id left"))
    }

    /// Returns the schema to store. Its text stays as it is, because the GUID depends on it.
    fn check_import(
        &self,
        subject: &str,
        number: i32,
        id: i32,
        schema: SubmittedSchema,
    ) -> RegistryResult<SchemaSource> {
        if let Some(other) = self.state.version(subject, number).filter(|version| version.id != id) {
            return Err(NotPermitted
                .because(format!("Version {number} of '{subject}' already exists, with id {}", other.id)));
        }
        let fits = |source: &SchemaSource| match self.state.schemas.get(&id) {
            Some(known) => known.source == *source,
            None => self
                .state
                .retired
                .get(&id)
                .or(self.state.aborted.get(&id))
                .is_none_or(|guid| *guid == source.guid()),
        };
        let given = (schema.form == TextForm::Canonical && !is_descriptor(&schema.given.text))
            .then_some(schema.given);
        let found = given.into_iter().chain([schema.source]).find(fits);
        found.ok_or_else(|| {
            NotPermitted.because(format!("Id {id} belongs to another schema, and ids are never reassigned"))
        })
    }

    fn registered(
        &self,
        subject: &str,
        StoredVersion { id, number, .. }: StoredVersion,
        source: SchemaSource,
    ) -> RegistryResult<String> {
        if !self.request.accepts_new_fields {
            return reply(json!({"id": id}));
        }
        let guid = Some(self.state.schemas.get(&id).map_or_else(|| source.guid(), |known| known.guid));
        // Clients cache the response, and one that has sent a descriptor cannot parse text.
        let descriptor = self.body::<SubjectVersion>()?.schema.filter(|text| is_descriptor(text));
        let source = SchemaSource { text: descriptor.unwrap_or(source.text), ..source };
        reply(SubjectVersion {
            subject: Some(subject.into()),
            version: Some(number),
            id: Some(id),
            guid,
            ..source.into()
        })
    }
}

/// Whether a valid schema is Protobuf in Base64.
fn is_descriptor(text: &str) -> bool {
    !text.contains([' ', '"', '{'])
}

fn missing_reference(SchemaReference { name, subject, version }: &SchemaReference) -> super::RegistryError {
    let version = if *version == -1 { "yet".into() } else { version.to_string() };
    InvalidSchema.because(format!(
        "Invalid reference {name}: subject '{subject}' has no version {version}; register it first"
    ))
}
