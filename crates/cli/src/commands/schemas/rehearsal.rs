//! Rehearses an import on a copy of the registry in memory. The copy applies the rules of the built-in registry, so the
//! import learns of every invalid schema and every conflict before it changes anything.

use super::export::ExportedSubject;
use super::steps::{ImportStep, import_steps, place};
use crate::operations::schemas::registry::{PAGE, RegistryClient, if_found};
use crate::terminal::error::CommandError;
use crate::terminal::output::visible;
use crate::terminal::progress::Progress;
use crate::terminal::screen::Screen;
use schema::registry::*;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

const MAX_LISTED_PROBLEMS: usize = 20;

#[derive(Default)]
struct RegistryCopy {
    state: RegistryState,
    next_offset: i64,
}

/// Fails if the registry would refuse a part of the file. Returns whether the registry is known to be Drave's.
pub(crate) async fn rehearse(
    registry: &mut RegistryClient<'_>,
    subjects: &[ExportedSubject],
    screen: &mut Screen,
) -> Result<bool, CommandError> {
    // Only Drave lists these ids.
    let retired: Option<BTreeMap<i32, Uuid>> = match registry.get("/schemas/retired".into()).await {
        Err(error) if error.is_registry_refusal() => None,
        outcome => Some(outcome?),
    };
    let is_drave = retired.is_some() || matches!(registry, RegistryClient::Cluster(_));
    // A registry that lists them also lists the subjects that have only a mode.
    let unlisted = subjects.iter().filter(|_| retired.is_none()).filter_map(|it| it.subject.clone());
    let mut copy = RegistryCopy::of(registry, unlisted.collect(), is_drave).await?;
    retired.into_iter().flatten().for_each(|(id, guid)| copy.state.apply_retired(id, guid));
    let mut problems = copy.import(subjects);
    // Another registry may accept what Drave lacks, such as contexts.
    let is_doubtful = |error: &RegistryError| !is_drave && !error.is(RegistryCode::NotPermitted);
    let doubts = Vec::from_iter(problems.extract_if(.., |error| is_doubtful(error)));
    if !problems.is_empty() {
        return Err(CommandError::Refused(format!("nothing was imported:{}", listed(&problems))));
    }
    if !doubts.is_empty() {
        screen
            .warn(format!("warning: the registry may refuse these parts of the file:{}", listed(&doubts)))?;
    }
    Ok(is_drave)
}

fn listed(problems: &[RegistryError]) -> String {
    let lines = problems.iter().take(MAX_LISTED_PROBLEMS).map(|it| format!("\n  {}", visible(&it.message)));
    let rest = problems.len().saturating_sub(MAX_LISTED_PROBLEMS);
    lines.chain((rest > 0).then(|| format!("\n  and {rest} more"))).collect()
}

impl RegistryCopy {
    /// Copies the versions and the modes. Imports ignore the configuration.
    async fn of(
        registry: &mut RegistryClient<'_>,
        unlisted: BTreeSet<String>,
        is_drave: bool,
    ) -> Result<RegistryCopy, CommandError> {
        let (mut copy, mut progress) = (RegistryCopy::default(), Progress::without_hint());
        let with_versions: BTreeSet<String> = registry.get("/subjects?deleted=true".into()).await?;
        let configured: BTreeSet<String> = registry.get("/subjects?configured=true".into()).await?;
        let subjects = &(&with_versions | &configured) | &unlisted;
        let global_mode = registry.mode(None).await?;
        let subjects = Vec::from_iter(subjects.iter().map(String::as_str));
        for (nth, page) in subjects.chunks(PAGE).enumerate() {
            progress.show_line(&format!("reading subject {} of {}", nth * PAGE + 1, subjects.len()))?;
            let named = Vec::from_iter(page.iter().copied().filter(|name| with_versions.contains(*name)));
            for versions in registry.versions_of_each(&named).await? {
                for version in if_found(versions)?.unwrap_or_default() {
                    let (name, number) = place(&version);
                    let key = json!({"keytype": "SCHEMA", "subject": name, "version": number, "magic": 1});
                    copy.store(&key, &json!(version));
                }
            }
            for (subject, mode) in page.iter().zip(registry.mode_of_each(page).await?) {
                let mode = mode?;
                // Some registries answer with the global mode, which the import is about to change.
                if mode.is_some() && (is_drave || mode != global_mode) {
                    copy.set_mode(Some(subject), &json!(mode));
                }
            }
        }
        progress.end()?;
        Ok(copy)
    }

    /// Returns the refusals, each with its place in the file.
    fn import(&mut self, subjects: &[ExportedSubject]) -> Vec<RegistryError> {
        self.set_mode(None, &json!("IMPORT"));
        let mut problems = vec![];
        for step in import_steps(subjects, true) {
            let located = |error: RegistryError| RegistryError {
                message: format!("{}: {}", step.place, error.message),
                ..error
            };
            problems.extend(self.refusal(&step).map(located));
        }
        problems
    }

    fn refusal(&mut self, ImportStep { method, target, body, .. }: &ImportStep) -> Option<RegistryError> {
        let request = RegistryRequest::new(method, target.clone(), body.to_string());
        if request.body.len() + request.target.len() > MAX_BODY_BYTES {
            return Some(
                RegistryCode::SchemaTooLarge.because(format!("it exceeds {} MiB", MAX_BODY_BYTES >> 20)),
            );
        }
        let context = RegistryContext { cluster_id: "", copy: None, permits: None, is_protected: &|_| false };
        let (response, records) = self.state.respond(&request, &context);
        records.iter().for_each(|record| self.apply(&record.key, record.value.as_deref()));
        serde_json::from_str(&response.body).ok().filter(|_| ImportStep::fails(method, response.status))
    }

    fn set_mode(&mut self, subject: Option<&str>, mode: &Value) {
        self.store(&json!({"keytype": "MODE", "subject": subject, "magic": 0}), &json!({ "mode": mode }));
    }

    /// A record needs no valid schema, unlike a request.
    fn store(&mut self, key: &Value, value: &Value) {
        self.apply(key.to_string().as_bytes(), Some(value.to_string().as_bytes()));
    }

    fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.state.apply(ParsedSchemaRecord::new(self.next_offset, key, value));
        self.next_offset += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(subject: &str, id: i32, schema: &str, more: Value) -> ExportedSubject {
        let mut version = json!({"subject": subject, "version": 1, "id": id, "schema": schema});
        version.as_object_mut().unwrap().extend(more.as_object().cloned().unwrap_or_default());
        serde_json::from_value(json!({"subject": subject, "config": null, "versions": [version]})).unwrap()
    }

    fn places(problems: Vec<RegistryError>) -> Vec<String> {
        problems.iter().map(|it| it.message.split(':').next().unwrap().to_owned()).collect()
    }

    #[test]
    fn every_refusal_is_found_in_one_pass() {
        let mut copy = RegistryCopy::default();
        let existing =
            [line("old", 1, r#""int""#, Value::Null), line("gone", 9, r#""int""#, json!({"deleted": true}))];
        for _ in 0..2 {
            assert_eq!(copy.import(&existing), []);
        }
        copy.set_mode(Some("frozen"), &json!("READONLY"));
        let absent = json!({"references": [{"name": "a", "subject": "absent", "version": 1}]});
        let file = [
            line("valid", 2, r#""long""#, Value::Null),
            line("invalid", 3, "{", Value::Null),
            line("dangling", 4, r#""a""#, absent),
            line("taken-id", 1, r#""long""#, Value::Null),
            line("old", 5, r#""long""#, Value::Null),
            line("frozen", 6, r#""long""#, Value::Null),
            line("retired", 7, r#""long""#, Value::Null),
        ];
        copy.state.apply_retired(7, Uuid::nil());
        let found = places(copy.import(&file));
        assert_eq!(found, ["invalid@1", "dangling@1", "taken-id@1", "old@1", "frozen@1", "retired@1"]);
    }
}
