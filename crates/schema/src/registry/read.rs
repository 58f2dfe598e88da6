//! Lists and reads schemas.

use super::RegistryCode::{
    BadRequest, Forbidden, InvalidVersion, UnknownSchema, UnknownSubject, UnknownVersion,
};
use super::lookup::plain_response;
use super::records::served;
use super::routes::{RegistryCall, check_context, reply, unknown_path};
use super::state::StoredVersion;
use super::{RegistryError, RegistryResult};
use crate::parsed::TextForm;
use crate::{SchemaType, SubjectVersion};
use serde_json::json;
use std::collections::BTreeSet;

const MAX_LIST_BYTES: usize = 64 << 20;

impl<'a> RegistryCall<'a> {
    pub(crate) fn by_guid(&self, guid: &str) -> RegistryResult<String> {
        let ids = guid.parse().into_iter().flat_map(|guid| self.state.ids_by_guid(guid));
        self.by_id(ids.max_by_key(|id| self.may_read_id(*id)), &[])
    }

    fn may_read_id(&self, id: i32) -> bool {
        self.context.permits.is_none()
            || self.state.schemas[&id].uses.iter().any(|(subject, _)| self.may_read(subject))
    }

    pub fn by_id(&self, id: Option<i32>, rest: &[&str]) -> RegistryResult<String> {
        // In a context, the same id names another schema.
        self.parameters("subject").try_for_each(check_context)?;
        let schemas = &self.state.schemas;
        let find =
            |id| schemas.get_key_value(&id).or_else(|| schemas.get_key_value(&self.state.successor(id)?));
        let (&id, schema) = id.and_then(find).ok_or_else(unknown_schema)?;
        if !self.may_read_id(id) {
            return Err(Forbidden.because(format!(
                "Schema {id} requires the Read permission on the topic of one of its subjects"
            )));
        }
        let uses = self
            .state
            .uses(schema)
            .filter(|(subject, version)| self.is_listed(version) && self.may_read(subject));
        match rest {
            [] if self.flag("fetchMaxId") => {
                let mut body = json!(self.describe_schema(id)?);
                body["maxId"] = self.state.max_id.into();
                reply(body)
            }
            [] if self.parameters("format").next().is_some() => reply(self.describe_schema(id)?),
            [] => plain_response(schema, self.accepts_new_fields())
                .map_or_else(|| reply(self.describe_schema(id)?), Ok),
            ["schema"] => Ok(self.describe_schema(id)?.schema.unwrap_or_default()),
            ["subjects"] => reply(self.page(BTreeSet::from_iter(uses.map(|(subject, _)| subject)))),
            ["versions"] => {
                let sorted = BTreeSet::from_iter(uses.map(|(subject, version)| (subject, version.number)));
                reply(self.page(
                    sorted.iter().map(|(subject, version)| json!({"subject": subject, "version": version})),
                ))
            }
            _ => unknown_path(),
        }
    }

    pub(crate) fn by_version(&self, subject: &str, wanted: &str, rest: &[&str]) -> RegistryResult<String> {
        let version = self.find_version(subject, wanted, |version| self.is_listed(version))?;
        match rest {
            [] => reply(self.describe(subject, version)?),
            ["schema"] => Ok(self.describe_schema(version.id)?.schema.unwrap_or_default()),
            ["referencedby"] => {
                let all = self.state.referrers(subject, version.number..=version.number);
                reply(self.page(BTreeSet::from_iter(all.filter(|it| !it.1.is_deleted).map(|it| it.1.id))))
            }
            _ => unknown_path(),
        }
    }

    pub(crate) fn by_metadata(&self, subject: &str) -> RegistryResult<String> {
        let found = self.existing_versions(subject)?.into_iter().rfind(|version| {
            let mut wanted = self.parameters("key").zip(self.parameters("value"));
            wanted.all(|(key, value)| self.state.source(*version).property(key) == Some(value))
        });
        reply(self.describe(subject, found.ok_or_else(unknown_schema)?)?)
    }

    pub fn list_subjects(&self) -> RegistryResult<String> {
        // For exports. Confluent's API cannot list aliases and other settings of subjects without versions.
        if self.flag("configured") {
            return reply(self.page(self.state.configured_subjects().filter(|name| self.may_read(name))));
        }
        let is_listed = |subject: &&str| {
            let is_live = self.state.live_versions(subject).next().is_some();
            if self.flag("deletedOnly") { !is_live } else { is_live || self.flag("deleted") }
        };
        reply(self.page(self.subjects().filter(is_listed)))
    }

    pub(crate) fn list_versions(&self, subject: &str) -> RegistryResult<String> {
        let versions = self.existing_versions(subject)?.into_iter();
        reply(self.page(versions.filter(|it| it.is_deleted || !self.flag("deletedOnly")).map(|it| it.number)))
    }

    pub(crate) fn list_schemas(&self) -> RegistryResult<String> {
        let page = self.page(self.subjects().flat_map(|subject| {
            let versions = self.existing_versions(subject).unwrap_or_default();
            let older = if self.flag("latestOnly") { versions.len().saturating_sub(1) } else { 0 };
            versions.into_iter().skip(older).map(move |version| (subject, version))
        }));
        if page.iter().map(|(_, version)| self.state.source(*version).text.len()).sum::<usize>()
            > MAX_LIST_BYTES
        {
            return Err(BadRequest.because("The list is too large: use the parameters offset and limit"));
        }
        reply(
            page.into_iter()
                .map(|(subject, version)| self.describe(subject, version))
                .collect::<Result<Vec<_>, _>>()?,
        )
    }

    fn subjects(&self) -> impl Iterator<Item = &'a str> {
        let prefix = self.parameters("subjectPrefix").next().unwrap_or_default();
        let prefix = prefix.trim_start_matches(":*:").trim_start_matches(":.:");
        self.state
            .subjects
            .keys()
            .map(|name| &**name)
            .filter(move |name| name.starts_with(prefix) && self.may_read(name))
    }

    fn is_listed(&self, version: &StoredVersion) -> bool {
        !version.is_deleted || self.flag("deleted") || self.flag("deletedOnly")
    }

    pub(crate) fn existing_versions(&self, subject: &str) -> RegistryResult<Vec<StoredVersion>> {
        let versions = Vec::from_iter(self.state.versions(subject).filter(|version| self.is_listed(version)));
        if versions.is_empty() { Err(unknown_subject(subject)) } else { Ok(versions) }
    }

    pub(crate) fn find_version(
        &self,
        subject: &str,
        wanted: &str,
        counts: impl Fn(&StoredVersion) -> bool,
    ) -> RegistryResult<StoredVersion> {
        let number = version_number(wanted)?;
        let latest = self.state.versions(subject).filter(&counts).max_by_key(|version| !version.is_deleted);
        let latest = latest.ok_or_else(|| unknown_subject(subject))?;
        self.state
            .version(subject, number.unwrap_or(latest.number))
            .filter(counts)
            .ok_or_else(|| unknown_version(wanted))
    }

    pub fn describe(&self, subject: &str, version: StoredVersion) -> RegistryResult<SubjectVersion> {
        Ok(SubjectVersion {
            subject: Some(subject.into()),
            version: Some(version.number),
            id: Some(version.id),
            deleted: (version.is_deleted && self.accepts_new_fields()).then_some(true),
            ..self.describe_schema(version.id)?
        })
    }

    fn describe_schema(&self, id: i32) -> RegistryResult<SubjectVersion> {
        let stored = &self.state.schemas[&id];
        let mut described = SubjectVersion::from(served(&stored.source));
        if stored.source.kind == SchemaType::Protobuf
            && self.parameters("format").any(|it| it == "serialized")
        {
            described.schema = self.parse(&stored.source, TextForm::Canonical)?.0.serialized();
        }
        described.schema_type = Some(stored.source.kind.name().into());
        Ok(SubjectVersion { guid: self.accepts_new_fields().then_some(stored.guid), ..described })
    }
}

/// `None` for the latest version.
pub(super) fn version_number(text: &str) -> RegistryResult<Option<i32>> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(None),
        _ => {
            Err(InvalidVersion
                .because(format!("Invalid version '{text}': expected a positive number or latest")))
        }
    }
}

pub(super) fn unknown_subject(subject: &str) -> RegistryError {
    UnknownSubject.because(format!("Subject '{subject}' not found."))
}

pub(super) fn unknown_version(version: &str) -> RegistryError {
    UnknownVersion.because(format!("Version {version} not found."))
}

pub(super) fn unknown_schema() -> RegistryError {
    UnknownSchema.because("Schema not found")
}
