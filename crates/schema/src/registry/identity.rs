//! Parses the schema of a request, and finds the version that has it.

use super::RegistryCode::InvalidSchema;
use super::contracts::{check_metadata, check_rule_set, merged};
use super::read::unknown_schema;
use super::records::served;
use super::routes::{RegistryCall, reply};
use super::settings::IMPORT;
use super::state::{RegistryState, StoredVersion};
use super::{RegistryError, RegistryResult};
use crate::parsed::TextForm;
use crate::{ParsedSchema, SchemaImports, SchemaReference, SchemaSource, SchemaType, SubjectVersion};
use serde_json::Value;

/// For all schemas that one request parses.
const MAX_PARSED_BYTES: usize = 32 << 20;
/// Parsing more than this is slow work.
const QUICK_PARSED_BYTES: usize = 1 << 20;
/// Linking a small schema costs as much as parsing this many bytes.
const MIN_PARSE_CHARGE: usize = 4 << 10;
/// Each reference to a subject that the user may not read takes a search of all schemas. More are slow work.
const QUICK_INDIRECT_REFERENCES: usize = 4;

/// Metadata or a rule set.
type Contract = Option<Box<Value>>;

/// The schema of a request.
pub(super) struct SubmittedSchema {
    /// With the text in `form`, and with the metadata and rules that the subject adds.
    pub source: SchemaSource,
    pub parsed: ParsedSchema,
    pub given: SchemaSource,
    pub form: TextForm,
    /// The request has only metadata or rules, for the text of the latest version.
    pub is_inherited: bool,
}

impl SubmittedSchema {
    /// Refuses what is only tolerated in stored and imported schemas.
    pub fn check_new(&self) -> RegistryResult<()> {
        self.given.metadata.as_deref().map_or(Ok(()), check_metadata)?;
        self.given.rule_set.as_deref().map_or(Ok(()), check_rule_set)?;
        if self.is_inherited { Ok(()) } else { Ok(self.parsed.check_new()?) }
    }

    /// Compares everything but the text. Generated classes have their referenced types written out.
    fn could_be(&self, stored: &SchemaSource) -> bool {
        let SubmittedSchema { source, given, .. } = self;
        stored.kind == source.kind
            && (source.references.is_empty() || self.has_references_of(stored))
            && (given.metadata.is_none() || trimmed(&stored.metadata) == trimmed(&source.metadata))
            && (given.rule_set.is_none() || trimmed(&stored.rule_set) == trimmed(&source.rule_set))
    }

    /// An import inherits nothing, so a part that it lacks is a difference.
    pub(crate) fn has_parts_of(&self, stored: &SchemaSource) -> bool {
        self.has_references_of(stored)
            && trimmed(&stored.metadata) == trimmed(&self.source.metadata)
            && trimmed(&stored.rule_set) == trimmed(&self.source.rule_set)
    }

    fn has_references_of(&self, stored: &SchemaSource) -> bool {
        let own = &self.source.references;
        stored.references.len() == own.len() && stored.references.iter().all(|it| own.contains(it))
    }
}

impl RegistryCall<'_> {
    pub fn parse(&self, source: &SchemaSource, form: TextForm) -> RegistryResult<(ParsedSchema, String)> {
        let imports = imports(self.state, source)?;
        self.parsed_bytes.update(|bytes| bytes + imports.bytes.max(MIN_PARSE_CHARGE));
        if self.parsed_bytes.get() > QUICK_PARSED_BYTES {
            self.begin_slow_work()?;
        }
        if self.parsed_bytes.get() > MAX_PARSED_BYTES {
            return Err(InvalidSchema.because("The subject has too many large versions: delete some of them"));
        }
        Ok(ParsedSchema::with_text(&imports, form)?)
    }

    pub fn submitted(&self, subject: &str) -> RegistryResult<SubmittedSchema> {
        let (body, is_import) = (self.body::<SubjectVersion>()?, self.mode(Some(subject)) == IMPORT);
        let latest = self.state.live_versions(subject).next_back().map(|it| self.state.source(it));
        let has_only_contracts = body.schema.as_deref().is_none_or(|text| text.trim().is_empty())
            && (body.metadata.is_some() || body.rule_set.is_some());
        let inherited = latest.filter(|_| has_only_contracts && !is_import);
        let mut given = match inherited {
            Some(latest) => {
                SchemaSource { metadata: body.metadata, rule_set: body.rule_set, ..served(latest) }
            }
            None => body.into_source()?,
        };
        given.check_reference_count(0)?;
        let indirect = given.references.iter().filter(|it| !self.may_read(&it.subject));
        if indirect.count() > QUICK_INDIRECT_REFERENCES {
            self.begin_slow_work()?;
        }
        for reference in &mut given.references {
            self.authorize_version(&reference.subject, reference.version)?;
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
            let latest = latest.unwrap_or(&given);
            let (metadata, rule_set) = (given.metadata.as_deref(), given.rule_set.as_deref());
            source.metadata = self.layered(subject, "Metadata", metadata.or(latest.metadata.as_deref()));
            source.rule_set = self.layered(subject, "RuleSet", rule_set.or(latest.rule_set.as_deref()));
        }
        Ok(SubmittedSchema { source, parsed, given, form, is_inherited: inherited.is_some() })
    }

    /// Puts a schema's own metadata or rules between the subject's defaults and its overrides.
    fn layered(&self, subject: &str, name: &str, own: Option<&Value>) -> Contract {
        let setting = |layer| self.setting(subject, &format!("{layer}{name}"));
        merged([setting("default"), own.unwrap_or(&Value::Null), setting("override")])
    }

    /// Whether the subject's defaults and overrides would add nothing to this version.
    pub(crate) fn has_configured_contracts(&self, subject: &str, stored: &SchemaSource) -> bool {
        [("Metadata", &stored.metadata), ("RuleSet", &stored.rule_set)]
            .into_iter()
            .all(|(name, own)| self.layered(subject, name, own.as_deref()) == trimmed(own))
    }

    /// The latest of `versions` with this text, or else with this schema in another layout.
    pub(crate) fn find_equal(
        &self,
        versions: &[StoredVersion],
        schema: &SubmittedSchema,
    ) -> Option<StoredVersion> {
        let has_text = |stored: &SchemaSource| {
            stored.text == schema.source.text && schema.has_references_of(stored) && schema.could_be(stored)
        };
        let found = versions.iter().rfind(|it| has_text(self.state.source(**it))).copied();
        found.or_else(|| self.find_parsed(versions, schema, false))
    }

    /// The latest of `versions` that a release up to 0.4.0 would have stored for this schema.
    pub(crate) fn find_lossy_copy(
        &self,
        versions: &[StoredVersion],
        schema: &SubmittedSchema,
    ) -> Option<StoredVersion> {
        let is_exact = versions.is_empty() || schema.parsed.matches_lossy_copy(&schema.parsed);
        if is_exact { None } else { self.find_parsed(versions, schema, true) }
    }

    fn find_parsed(
        &self,
        versions: &[StoredVersion],
        schema: &SubmittedSchema,
        is_lossy: bool,
    ) -> Option<StoredVersion> {
        let matches = if is_lossy { ParsedSchema::matches_lossy_copy } else { ParsedSchema::matches };
        let wanted = schema.parsed.identity_hash(is_lossy);
        let found = versions.iter().rfind(|version| {
            let stored = &self.state.schemas[&version.id];
            let hash = &stored.identity_hashes[schema.form as usize];
            if !schema.could_be(&stored.source) || hash.get().is_some_and(|hash| *hash != wanted) {
                return false;
            }
            let Ok((parsed, _)) = self.parse(&stored.source, schema.form) else { return false };
            hash.get_or_init(|| parsed.identity_hash(false));
            matches(&schema.parsed, &parsed)
        });
        // The next search and the compatibility check each have a limit of their own.
        self.parsed_bytes.set(0);
        found.copied()
    }

    pub fn look_up(&self, subject: &str) -> RegistryResult<String> {
        let (versions, schema) = (self.existing_versions(subject)?, self.submitted(subject)?);
        let found = self.find_equal(&versions, &schema).or_else(|| self.find_lossy_copy(&versions, &schema));
        reply(self.describe(subject, found.ok_or_else(unknown_schema)?)?)
    }
}

/// Without the empty parts, which other registries store.
fn trimmed(contract: &Contract) -> Contract {
    merged([&Value::Null, contract.as_deref()?, &Value::Null])
}

/// Whether a valid schema is Protobuf in Base64.
pub(super) fn is_descriptor(text: &str) -> bool {
    !text.trim().is_empty() && !text.contains([' ', '"', '{'])
}

pub(super) fn imports(state: &RegistryState, source: &SchemaSource) -> RegistryResult<SchemaImports> {
    let mut imports = SchemaImports::of(source.clone())?;
    while let Some(reference) = imports.next_missing() {
        let found = state.version(&reference.subject, reference.version);
        let found = found.ok_or_else(|| missing_reference(&reference))?;
        imports.add(reference.name, state.source(found).clone())?;
    }
    Ok(imports)
}

fn missing_reference(SchemaReference { name, subject, version }: &SchemaReference) -> RegistryError {
    let version = if *version == -1 { "yet".into() } else { version.to_string() };
    InvalidSchema.because(format!(
        "Invalid reference {name}: subject '{subject}' has no version {version}; register it first"
    ))
}
