//! Copies a registry through its REST API. An import can be repeated.

use super::read_text;
use crate::operations::schemas::registry::{RegistryClient, if_found, setting_of, versions_of};
use crate::terminal::error::CommandError;
use crate::terminal::output::{is_stdout_closed, stdout, visible};
use crate::terminal::screen::Screen;
use common::problems::shell_word;
use schema::SubjectVersion;
use schema::registry::RegistryCode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;

const MAX_FILE_BYTES: usize = 1 << 30;
/// Subjects or versions between two lines of progress.
const PROGRESS_STEP: usize = 2000;
const UNKNOWN_HIGHEST_ID: &str = "warning: the highest id of the registry cannot be read, so the ids of permanently \
    deleted schemas may be assigned again after an import";
const PLACEHOLDER_SUBJECT: &str = "/subjects/drave.import.placeholder";

/// One line of an export. The last one has no subject, and holds the global configuration.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedSubject {
    subject: Option<String>,
    config: Option<Map<String, Value>>,
    versions: Vec<SubjectVersion>,
    /// On the last line: the highest id of the registry, if it was deleted permanently.
    #[serde(skip_serializing_if = "Option::is_none")]
    retired_id: Option<i64>,
}

pub async fn export(registry: &mut RegistryClient<'_>, screen: &mut Screen) -> Result<(), CommandError> {
    screen.need_terminal()?;
    let configured: BTreeSet<String> = registry.get("/subjects?configured=true".into()).await?;
    let with_versions: BTreeSet<String> = registry.get("/subjects?deleted=true".into()).await?;
    let subjects = &configured | &with_versions;
    let mut readable_id = None;
    for (subject, count) in subjects.iter().map(Some).chain([None]).zip(1..) {
        let config = if_found(registry.get(setting_of("config", subject.map(|name| &**name))).await)?;
        let versions = match subject.filter(|name| with_versions.contains(*name)) {
            Some(subject) => {
                if config.is_some() {
                    refuse_alias(registry, subject, "the export is incomplete").await?;
                }
                registry.versions(subject).await?
            }
            None => vec![],
        };
        readable_id = versions.iter().find_map(|version| version.id).or(readable_id);
        let retired_id = match subject {
            None => highest_id_if_retired(registry, readable_id, screen).await?,
            Some(_) => None,
        };
        writeln!(
            stdout(),
            "{}",
            json!(ExportedSubject { subject: subject.cloned(), config, versions, retired_id })
        )?;
        if count % PROGRESS_STEP == 0 {
            screen.tell(format!("{count} of {} subjects", subjects.len()))?;
        }
    }
    if is_stdout_closed() {
        return Err(CommandError::Refused("the output was closed, so the export is incomplete".into()));
    }
    Ok(screen.tell(format!("subjects exported: {}", subjects.len()))?)
}

async fn refuse_alias(
    registry: &mut RegistryClient<'_>,
    subject: &str,
    effect: &str,
) -> Result<(), CommandError> {
    let Some(target) = registry.alias_target(subject).await? else { return Ok(()) };
    let why = format!("{effect}: subject {subject} is an alias of {target}, which hides its own versions");
    Err(CommandError::Refused(visible(&format!(
        "{why}; run drave schema set {} --alias ''",
        shell_word(subject)
    ))))
}

/// The API reveals the highest id only together with a schema.
async fn highest_id_if_retired(
    registry: &mut RegistryClient<'_>,
    readable_id: Option<i32>,
    screen: &mut Screen,
) -> Result<Option<i64>, CommandError> {
    let found: Option<Value> = match readable_id {
        Some(id) => if_found(registry.get(format!("/schemas/ids/{id}?fetchMaxId=true")).await)?,
        None => None,
    };
    if let Some(id) = found.and_then(|schema| schema["maxId"].as_i64()) {
        match if_found(registry.get::<Value>(format!("/schemas/ids/{id}")).await) {
            Err(CommandError::Registry(error)) if error.status() == 403 => {}
            found => return Ok(found?.is_none().then_some(id)),
        }
    }
    screen.warn(String::from(UNKNOWN_HIGHEST_ID))?;
    Ok(None)
}

pub async fn import(
    registry: &mut RegistryClient<'_>,
    file: &Path,
    screen: &mut Screen,
) -> Result<(), CommandError> {
    screen.need_terminal()?;
    let subjects = parse(&read_text(file, MAX_FILE_BYTES, screen)?).map_err(|why| {
        CommandError::Usage(format!(
            "nothing was imported: expected the output of drave schema export, but {}",
            visible(&why)
        ))
    })?;
    if registry.get::<Value>("/mode".into()).await?["mode"]
        .as_str()
        .is_some_and(|mode| mode.starts_with("READONLY"))
    {
        return Err(CommandError::Refused(
            "the registry is read-only: run drave schema set --global --mode readwrite".into(),
        ));
    }
    check_ids(registry, &subjects).await?;
    let configured: BTreeSet<String> = registry.get("/subjects?configured=true".into()).await?;
    let names = subjects.iter().filter(|it| !it.versions.is_empty()).flat_map(|it| &it.subject);
    for subject in names.filter(|name| configured.contains(*name)) {
        refuse_alias(registry, subject, "nothing was imported").await?;
    }
    // In this mode, no client is assigned an id that the file contains.
    let advice = "the registry remains in import mode: repeat the import, or run drave schema set --global --mode readwrite";
    screen.on_interrupt(advice);
    registry.call("PUT", "/mode?force=true".into(), json!({"mode": "IMPORT"})).await?;
    let imported = async {
        import_all(registry, &subjects, screen).await?;
        registry.call("PUT", "/mode".into(), json!({"mode": "READWRITE"})).await.map(drop)
    };
    imported.await.map_err(|error| error.with_advice(advice.into()))
}

fn parse(text: &str) -> Result<Vec<ExportedSubject>, String> {
    let subjects: Vec<ExportedSubject> = serde_json::Deserializer::from_str(text)
        .into_iter()
        .collect::<Result<_, _>>()
        .map_err(|it| it.to_string())?;
    if subjects.last().is_none_or(|last| last.subject.is_some()) {
        Err("its last line is missing".into())
    } else if subjects
        .iter()
        .flat_map(|it| &it.versions)
        .any(|it| it.subject.is_none() || it.id.and(it.version).is_none())
    {
        Err("a schema lacks its subject, version or id".into())
    } else {
        Ok(subjects)
    }
}

async fn import_all(
    registry: &mut RegistryClient<'_>,
    subjects: &[ExportedSubject],
    screen: &mut Screen,
) -> Result<(), CommandError> {
    let versions = references_first(subjects.iter().flat_map(|subject| &subject.versions).collect());
    for (count, version) in versions.iter().enumerate() {
        let ((subject, number), body) = (
            place(version),
            SubjectVersion { subject: None, guid: None, deleted: None, ..(*version).clone() },
        );
        let advice = visible(&format!(
            "the import stopped at {subject}@{number}, after {count} of {} versions",
            versions.len()
        ));
        registry
            .call("POST", versions_of(subject), json!(body))
            .await
            .map_err(|error| error.with_advice(advice))?;
        if count % PROGRESS_STEP == 0 && count > 0 {
            screen.tell(format!("{count} of {} versions", versions.len()))?;
        }
    }
    for (subject, number) in versions.iter().rev().filter(|it| it.deleted == Some(true)).map(|it| place(it)) {
        if_found(registry.call("DELETE", format!("{}/{number}", versions_of(subject)), Value::Null).await)?;
    }
    for id in subjects.iter().filter_map(|line| line.retired_id) {
        retire(registry, id).await?;
    }
    for ExportedSubject { subject, config, .. } in subjects {
        let Some(mut config) = config.clone() else { continue };
        let level = config.remove("compatibilityLevel");
        config.extend(level.map(|level| ("compatibility".into(), level)));
        registry.call("PUT", setting_of("config", subject.as_deref()), config.into()).await?;
    }
    Ok(screen.tell(format!("versions imported: {}", versions.len()))?)
}

/// Old records may still carry this id or a lower one. The API can only reserve an id by using it.
async fn retire(registry: &mut RegistryClient<'_>, id: i64) -> Result<(), CommandError> {
    let placeholder =
        json!({"id": id, "version": id, "schema": r#"{"type":"fixed","name":"Retired","size":1}"#});
    match registry.call("POST", format!("{PLACEHOLDER_SUBJECT}/versions"), placeholder).await {
        // The id is taken already.
        Err(CommandError::Registry(error)) if error.is(RegistryCode::NotPermitted) => return Ok(()),
        outcome => outcome?,
    };
    registry.call("DELETE", PLACEHOLDER_SUBJECT.into(), Value::Null).await?;
    registry.call("DELETE", format!("{PLACEHOLDER_SUBJECT}?permanent=true"), Value::Null).await.map(drop)
}

/// Finds conflicts before anything is written, if both registries have GUIDs.
async fn check_ids(
    registry: &mut RegistryClient<'_>,
    subjects: &[ExportedSubject],
) -> Result<(), CommandError> {
    if registry.get::<Vec<String>>("/subjects?deleted=true&limit=1".into()).await?.is_empty() {
        return Ok(());
    }
    for (id, guid) in subjects.iter().flat_map(|it| &it.versions).filter_map(|it| it.id.zip(it.guid)) {
        let known: Option<SubjectVersion> = if_found(registry.get(format!("/schemas/ids/{id}")).await)?;
        if known.and_then(|known| known.guid).is_some_and(|own| own != guid) {
            return Err(CommandError::Refused(format!(
                "nothing was imported: id {id} belongs to another schema here"
            )));
        }
    }
    Ok(())
}

fn place(schema: &SubjectVersion) -> (&str, i32) {
    (schema.subject.as_deref().unwrap_or_default(), schema.version.unwrap_or_default())
}

/// The members of a cycle come last, and the registry refuses them.
fn references_first(mut waiting: Vec<&SubjectVersion>) -> Vec<&SubjectVersion> {
    let mut ordered = vec![];
    loop {
        let (missing, before) = (BTreeSet::from_iter(waiting.iter().map(|it| place(it))), ordered.len());
        ordered.extend(waiting.extract_if(.., |it| {
            it.references.iter().flatten().all(|it| !missing.contains(&(&it.subject, it.version)))
        }));
        if ordered.len() == before {
            return [ordered, waiting].concat();
        }
    }
}
