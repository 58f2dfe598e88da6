//! Prints a registry as JSON lines, which an import reads.

use crate::operations::schemas::registry::{PAGE, RegistryClient, if_found, setting_of};
use crate::terminal::error::CommandError;
use crate::terminal::output::{is_stdout_closed, stdout, visible};
use crate::terminal::screen::Screen;
use common::problems::shell_word;
use schema::SubjectVersion;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

/// Subjects between two lines of progress.
const PROGRESS_STEP: usize = 4 * PAGE;
const UNKNOWN_HIGHEST_ID: &str = "warning: the highest id of the registry cannot be read, so the ids of permanently \
    deleted schemas may be assigned again after an import";

/// One line of an export. The last one has no subject, and holds the global configuration.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExportedSubject {
    pub subject: Option<String>,
    pub config: Option<Map<String, Value>>,
    pub versions: Vec<SubjectVersion>,
    /// On the last line: the highest id of the registry, if it was deleted permanently.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retired_id: Option<i64>,
}

pub async fn export(registry: &mut RegistryClient<'_>, screen: &mut Screen) -> Result<(), CommandError> {
    screen.need_terminal()?;
    let configured: BTreeSet<String> = registry.get("/subjects?configured=true".into()).await?;
    let with_versions: BTreeSet<String> = registry.get("/subjects?deleted=true".into()).await?;
    let subjects = Vec::from_iter(configured.union(&with_versions).map(String::as_str));
    let mut listed = registry.all_versions().await?;
    let (mut readable_id, mut count) = (None, 0);
    for page in subjects.chunks(PAGE) {
        // Another registry ignores `configured`, and lists the live subjects.
        let asked = Vec::from_iter(
            page.iter().copied().filter(|name| listed.is_none() || configured.contains(*name)),
        );
        let configs = registry.setting_of_each("config", &asked).await?;
        let mut configs = BTreeMap::from_iter(asked.into_iter().zip(configs));
        let named = Vec::from_iter(page.iter().copied().filter(|name| with_versions.contains(*name)));
        let versions = match &mut listed {
            Some(listed) => named.iter().map(|name| Ok(listed.remove(*name).unwrap_or_default())).collect(),
            None => registry.versions_of_each(&named).await?,
        };
        let mut versions = BTreeMap::from_iter(named.into_iter().zip(versions));
        for subject in page {
            let config: Option<Map<String, Value>> = if_found(configs.remove(subject).transpose())?.flatten();
            if versions.contains_key(subject) && config.as_ref().is_some_and(|it| it.contains_key("alias")) {
                refuse_alias(registry, subject, "the export is incomplete").await?;
            }
            let versions = versions.remove(subject).transpose()?.unwrap_or_default();
            readable_id = versions.iter().find_map(|version| version.id).or(readable_id);
            let line =
                ExportedSubject { subject: Some(subject.to_string()), config, versions, retired_id: None };
            writeln!(stdout(), "{}", json!(line))?;
        }
        count += page.len();
        if count % PROGRESS_STEP == 0 {
            screen.tell(format!("{count} of {} subjects", subjects.len()))?;
        }
    }
    let config = if_found(registry.get(setting_of("config", None)).await)?;
    let retired_id = highest_id_if_retired(registry, readable_id, screen).await?;
    writeln!(stdout(), "{}", json!(ExportedSubject { subject: None, config, versions: vec![], retired_id }))?;
    if is_stdout_closed() {
        return Err(CommandError::Refused("the output was closed, so the export is incomplete".into()));
    }
    Ok(screen.tell(format!("subjects exported: {}", subjects.len()))?)
}

pub(crate) async fn refuse_alias(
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
