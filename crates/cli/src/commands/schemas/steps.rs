//! The requests of an import, which its rehearsal makes too.

use super::export::ExportedSubject;
use crate::operations::schemas::registry::{PAGE, setting_of, versions_of};
use schema::SubjectVersion;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::iter::from_fn;

pub(crate) struct ImportStep {
    /// The part of the file, for messages.
    pub place: String,
    pub method: &'static str,
    pub target: String,
    pub body: Value,
}

impl ImportStep {
    /// Whether an HTTP status ends the import. A repeated import finds its deletions done.
    pub fn fails(method: &str, status: u16) -> bool {
        !(200..300).contains(&status) && (method, status) != ("DELETE", 404)
    }
}

/// One registration for each version, then the soft deletions, then the configuration. Only Drave takes a GUID from a
/// request, and other registries may refuse the field.
pub(crate) fn import_steps(
    subjects: &[ExportedSubject],
    sends_guids: bool,
) -> impl Iterator<Item = ImportStep> {
    let versions = references_first(subjects.iter().flat_map(|subject| &subject.versions).collect());
    let deleted = Vec::from_iter(versions.iter().rev().copied().filter(|it| it.deleted == Some(true)));
    let registrations = versions.into_iter().map(move |version| registration(version, sends_guids));
    registrations.chain(deleted.into_iter().map(deletion)).chain(subjects.iter().filter_map(configuration))
}

/// The steps that can be in flight together. A refused version must not be followed by a later one of its subject.
pub(crate) fn pages(steps: impl Iterator<Item = ImportStep>) -> impl Iterator<Item = Vec<ImportStep>> {
    let mut steps = steps.peekable();
    from_fn(move || {
        let (method, mut targets) = (steps.peek()?.method, BTreeSet::new());
        let next = || steps.next_if(|step| step.method == method && targets.insert(step.target.clone()));
        Some(from_fn(next).take(PAGE).collect())
    })
}

fn registration(version: &SubjectVersion, sends_guid: bool) -> ImportStep {
    let (subject, number) = place(version);
    let guid = version.guid.filter(|_| sends_guid);
    let body = json!(SubjectVersion { subject: None, guid, deleted: None, ..version.clone() });
    ImportStep { place: format!("{subject}@{number}"), method: "POST", target: versions_of(subject), body }
}

fn deletion(version: &SubjectVersion) -> ImportStep {
    let (subject, number) = place(version);
    ImportStep {
        place: format!("the deletion of {subject}@{number}"),
        method: "DELETE",
        target: format!("{}/{number}", versions_of(subject)),
        body: Value::Null,
    }
}

fn configuration(ExportedSubject { subject, config, .. }: &ExportedSubject) -> Option<ImportStep> {
    let mut config = config.clone()?;
    let level = config.remove("compatibilityLevel");
    config.extend(level.map(|level| ("compatibility".into(), level)));
    Some(ImportStep {
        place: format!("the configuration of {}", subject.as_deref().unwrap_or("the registry")),
        method: "PUT",
        target: setting_of("config", subject.as_deref()),
        body: config.into(),
    })
}

pub fn place(schema: &SubjectVersion) -> (&str, i32) {
    (schema.subject.as_deref().unwrap_or_default(), schema.version.unwrap_or_default())
}

/// Versions that do not depend on each other are sorted by their numbers. The members of a cycle come last, and the
/// registry refuses them.
fn references_first(mut waiting: Vec<&SubjectVersion>) -> Vec<&SubjectVersion> {
    let mut ordered = vec![];
    loop {
        let (missing, before) = (BTreeSet::from_iter(waiting.iter().map(|it| place(it))), ordered.len());
        ordered.extend(waiting.extract_if(.., |it| {
            it.references.iter().flatten().all(|it| !missing.contains(&(&it.subject, it.version)))
        }));
        ordered[before..].sort_by_key(|it| it.version);
        if ordered.len() == before {
            return [ordered, waiting].concat();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_one_version_of_each_subject() {
        let subjects = [("a", 3), ("b", 2)].map(|(subject, count)| {
            let version = |number| json!({"subject": subject, "version": number, "deleted": number == 3});
            let versions = Vec::from_iter((1..=count).map(version));
            serde_json::from_value(json!({"subject": subject, "versions": versions})).unwrap()
        });
        let places =
            |page: Vec<ImportStep>| Vec::from_iter(page.into_iter().map(|step| step.place)).join(" ");
        let found = Vec::from_iter(pages(import_steps(&subjects, true)).map(places));
        assert_eq!(found, ["a@1 b@1", "a@2 b@2", "a@3", "the deletion of a@3"]);
    }
}
