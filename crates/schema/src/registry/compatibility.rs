//! Applies a subject's compatibility level.

use super::RegistryCode::InvalidSchema;
use super::RegistryResult;
use super::identity::SubmittedSchema;
use super::read::{unknown_version, version_number};
use super::routes::{RegistryCall, reply};
use super::state::StoredVersion;
use crate::comparison::SchemaComparison;
use crate::parsed::TextForm;
use crate::{SchemaSource, SchemaType};
use serde_json::json;
use std::collections::BTreeSet;

impl RegistryCall<'_> {
    pub(crate) fn test_compatibility(&self, subject: &str, wanted: Option<&str>) -> RegistryResult<String> {
        self.begin_slow_work()?;
        let mut live = self.state.live_versions(subject);
        let earlier = match wanted.map(version_number).transpose()? {
            None => live.collect(),
            Some(None) => Vec::from_iter(live.next_back()),
            Some(Some(number)) => vec![
                live.find(|it| it.number == number).ok_or_else(|| unknown_version(&number.to_string()))?,
            ],
        };
        let schema = self.submitted(subject)?;
        if let Err(error) = schema.check_new() {
            let live = Vec::from_iter(self.state.live_versions(subject));
            self.find_equal(&live, &schema).ok_or(error)?;
        }
        let mut findings = self.incompatibilities(subject, &schema, &earlier, false)?;
        // A build that checks its registered schema must not fail for a rule that came after the registration.
        if !findings.is_empty()
            && wanted.is_none()
            && schema.source.kind == SchemaType::Json
            && self.find_equal(&earlier, &schema).is_some()
        {
            findings = self.incompatibilities(subject, &schema, &earlier, true)?;
        }
        let mut body = json!({"is_compatible": findings.is_empty()});
        if self.flag("verbose") {
            body["messages"] = findings.into();
        }
        reply(body)
    }

    /// The findings for the latest version that has any.
    pub(crate) fn incompatibilities(
        &self,
        subject: &str,
        new: &SubmittedSchema,
        earlier: &[StoredVersion],
        is_registered: bool,
    ) -> RegistryResult<Vec<String>> {
        let (level, group) = (self.level(subject), self.setting(subject, "compatibilityGroup").as_str());
        let peers = earlier.iter().rev().map(|it| (it.number, self.state.source(*it)));
        let mut peers = peers
            .filter(|(_, old)| group.is_none_or(|key| old.property(key) == new.source.property(key)))
            .peekable();
        let (mut findings, mut cx) = (vec![], SchemaComparison::default());
        if self.setting(subject, "validateFields") == true {
            findings = check_reserved(new, peers.peek().map(|(_, latest)| *latest));
        }
        cx.is_lenient = self.setting(subject, "compatibilityPolicy") == "LENIENT";
        cx.skips_maps = is_registered;
        let count = if level.ends_with("_TRANSITIVE") { usize::MAX } else { usize::from(level != "NONE") };
        for (number, source) in peers.take(count) {
            self.begin_slow_work()?;
            let (old, _) = self.parse(source, TextForm::Canonical).map_err(|error| {
                InvalidSchema.because(format!("Cannot compare with version {number} of '{subject}'. {error}"))
            })?;
            let directions = [
                ("FORWARD", &new.parsed, &old, format!("the new schema reads version {number}")),
                ("BACKWARD", &old, &new.parsed, format!("version {number} reads the new schema")),
            ];
            for (_, reader, writer, roles) in
                directions.iter().filter(|(unless, ..)| !level.starts_with(unless))
            {
                reader.check_reads(writer, &mut cx);
                findings
                    .extend(cx.take_findings().iter().map(|finding| format!("{finding} ({level}: {roles})")));
            }
            if cx.is_exhausted() {
                return Err(InvalidSchema.because("The schemas are too complex to compare: simplify them, or set the compatibility level to NONE"));
            }
            if !findings.is_empty() {
                break;
            }
        }
        Ok(findings)
    }
}

fn check_reserved(new: &SubmittedSchema, latest: Option<&SchemaSource>) -> Vec<String> {
    let (reserved, earlier) = (reserved_fields(&new.source), latest.map(reserved_fields).unwrap_or_default());
    let removed = earlier
        .difference(&reserved)
        .map(|name| format!("reserved field {name} removed; keep it in the metadata"));
    let used = reserved.iter().filter(|name| new.parsed.has_field(name));
    removed
        .chain(used.map(|name| format!("a field conflicts with the reserved field {name}; rename it")))
        .collect()
}

fn reserved_fields(source: &SchemaSource) -> BTreeSet<&str> {
    let names = source.property("confluent:reserved").unwrap_or_default().split(',');
    names.map(str::trim).filter(|name| !name.is_empty()).collect()
}
