//! Imports an export through the REST API, with its ids and versions. An import can be repeated.

use super::export::{ExportedSubject, refuse_alias};
use super::input::read_text;
use super::rehearsal::rehearse;
use super::steps::{ImportStep, import_steps, pages};
use crate::operations::schemas::registry::{PAGE, RegistryClient, request_with};
use crate::terminal::error::CommandError;
use crate::terminal::output::visible;
use crate::terminal::screen::Screen;
use common::types::counted;
use schema::registry::{ID_PLACEHOLDER, RegistryCode};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;

const MAX_FILE_BYTES: usize = 1 << 30;
/// Versions between two lines of progress.
const PROGRESS_STEP: usize = 4 * PAGE;
const PLACEHOLDER_SUBJECT: &str = "/subjects/drave.import.placeholder";
/// The distance between the file's highest id and the id that a refused import reserves. A later export of the same
/// source is thus unlikely to contain the reserved id.
const RESERVED_DISTANCE: i64 = 1000;
const STILL_IMPORTING: &str = "the registry remains in import mode: repeat the import, or run drave schema set --global --mode readwrite";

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
    if registry.mode(None).await?.is_some_and(|mode| mode.starts_with("READONLY")) {
        return Err(CommandError::Refused(
            "the registry is read-only: run drave schema set --global --mode readwrite".into(),
        ));
    }
    let configured: BTreeSet<String> = registry.get("/subjects?configured=true".into()).await?;
    let names = subjects.iter().filter(|it| !it.versions.is_empty()).flat_map(|it| &it.subject);
    let names = Vec::from_iter(names.filter(|name| configured.contains(*name)).map(String::as_str));
    for (subject, config) in names.iter().zip(registry.setting_of_each::<Value>("config", &names).await?) {
        if !config.is_ok_and(|config| config["alias"].is_null()) {
            refuse_alias(registry, subject, "nothing was imported").await?;
        }
    }
    let is_drave = rehearse(registry, &subjects, screen).await?;
    // In this mode, no client is assigned an id that the file contains.
    screen.on_interrupt(STILL_IMPORTING);
    registry.call("PUT", "/mode?force=true".into(), json!({"mode": "IMPORT"})).await?;
    match import_all(registry, &subjects, is_drave, screen).await {
        Ok(()) => reopen(registry).await,
        Err(error) if error.is_registry_refusal() => Err(abandon(registry, &subjects, error).await),
        Err(error) => Err(error.with_advice(STILL_IMPORTING.into())),
    }
}

fn parse(text: &str) -> Result<Vec<ExportedSubject>, String> {
    if text.trim_start().starts_with('[') {
        return Err("this is a JSON array, and an export has one object on each line; \
            if the array contains those objects, convert it with jq -c '.[]'"
            .into());
    }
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
    sends_guids: bool,
    screen: &mut Screen,
) -> Result<(), CommandError> {
    let total: usize = subjects.iter().map(|it| it.versions.len()).sum();
    let mut count = 0;
    for page in pages(import_steps(subjects, sends_guids)) {
        let length = page.len();
        if let Err(StoppedPage { place, done, error }) = import_page(registry, page).await {
            let (done, total) = ((count + done).min(total), counted(total, "version"));
            return Err(error
                .with_advice(visible(&format!("the import stopped at {place}, after {done} of {total}"))));
        }
        count += length;
        if count % PROGRESS_STEP < length && count < total {
            screen.tell(format!("{count} of {total} versions"))?;
        }
    }
    for id in subjects.iter().filter_map(|line| line.retired_id) {
        retire(registry, id).await?;
    }
    Ok(screen.tell(format!("versions imported: {total}"))?)
}

struct StoppedPage {
    place: String,
    /// The steps that have succeeded, also later ones.
    done: usize,
    error: CommandError,
}

/// The steps are sent all at once. Those that have not succeeded are repeated one by one.
async fn import_page(registry: &mut RegistryClient<'_>, page: Vec<ImportStep>) -> Result<(), StoppedPage> {
    let requests =
        Vec::from_iter(page.iter().map(|step| request_with(step.method, step.target.clone(), &step.body)));
    let succeeded = registry.call_ahead(&requests).await;
    let mut done = succeeded.iter().filter(|has_succeeded| **has_succeeded).count();
    for (index, ImportStep { place, method, target, body }) in page.into_iter().enumerate() {
        if succeeded.get(index) == Some(&true) {
            continue;
        }
        match registry.call(method, target, body).await {
            Err(CommandError::Registry(error)) if !ImportStep::fails(method, error.status()) => {}
            Err(error) => return Err(StoppedPage { place, done, error }),
            Ok(_) => {}
        }
        done += 1;
    }
    Ok(())
}

async fn reopen(registry: &mut RegistryClient<'_>) -> Result<(), CommandError> {
    let outcome = registry.call("PUT", "/mode".into(), json!({"mode": "READWRITE"})).await;
    outcome.map(drop).map_err(|error| error.with_advice(STILL_IMPORTING.into()))
}

/// Ends import mode after a refusal that the rehearsal could not foresee, such as a missing permission. Clients must
/// still not be assigned the ids that were not imported.
async fn abandon(
    registry: &mut RegistryClient<'_>,
    subjects: &[ExportedSubject],
    refusal: CommandError,
) -> CommandError {
    let ids = subjects.iter().flat_map(|it| &it.versions).filter_map(|it| it.id.map(i64::from));
    let highest = ids.chain(subjects.iter().filter_map(|it| it.retired_id)).max().unwrap_or_default();
    let is_reserved = retire(registry, highest.saturating_add(RESERVED_DISTANCE)).await.is_ok();
    let advice = match reopen(registry).await {
        Err(_) => STILL_IMPORTING,
        Ok(()) if is_reserved => {
            "the registry has left import mode: correct the cause, and repeat the import"
        }
        Ok(()) => {
            "the registry has left import mode, and may assign the file's remaining ids to new schemas: correct the \
             cause, and repeat the import before clients register any"
        }
    };
    refusal.with_advice(advice.into())
}

/// Old records may still carry this id or a lower one. The API can only reserve an id by using it.
async fn retire(registry: &mut RegistryClient<'_>, id: i64) -> Result<(), CommandError> {
    let placeholder = json!({"id": id, "version": id, "schema": ID_PLACEHOLDER});
    match registry.call("POST", format!("{PLACEHOLDER_SUBJECT}/versions"), placeholder).await {
        // The id is taken already.
        Err(CommandError::Registry(error)) if error.is(RegistryCode::NotPermitted) => return Ok(()),
        outcome => outcome?,
    };
    registry.call("DELETE", PLACEHOLDER_SUBJECT.into(), Value::Null).await?;
    registry.call("DELETE", format!("{PLACEHOLDER_SUBJECT}?permanent=true"), Value::Null).await.map(drop)
}
