//! Lists, prints and compares schemas.

use crate::operations::schemas::registry::{RegistryClient, SchemaName, if_found, setting_of, versions_of};
use crate::terminal::error::CommandError;
use crate::terminal::output::{OutputFormat, Table, stdout, visible};
use crate::terminal::screen::Screen;
use schema::{SchemaType, SubjectVersion};
use serde_json::{Value, json};
use similar::algorithms::{Capture, Compact, Replace, myers};
use similar::{DiffOp, DiffTag, group_diff_ops};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// After this time, the difference is still correct, but no longer minimal.
const DIFF_TIME: Duration = Duration::from_secs(1);
const CONTEXT_LINES: usize = 3;

pub async fn subjects(registry: &mut RegistryClient<'_>) -> Result<Table, CommandError> {
    let names: BTreeSet<String> = registry.get("/subjects".into()).await?;
    // It saves requests, but other registries lack it or cut it short.
    let latest: Vec<SubjectVersion> =
        registry.get("/schemas?latestOnly=true".into()).await.unwrap_or_default();
    let mut latest = BTreeMap::from_iter(latest.into_iter().filter_map(|it| Some((it.subject.clone()?, it))));
    let mut table = Table::new(&["subject", "version", "id", "format"]);
    add_settings(registry, None, "Defaults: ", &mut table).await?;
    for name in names {
        let found = match latest.remove(&name) {
            None => if_found(registry.find(&SchemaName::Version(name.clone(), None)).await)?,
            found => found,
        };
        found.inspect(|it| table.push([name.into(), it.version.into(), it.id.into(), format_of(it).into()]));
    }
    Ok(table)
}

pub(crate) async fn deleted_subjects(registry: &mut RegistryClient<'_>) -> Result<Table, CommandError> {
    let (all, mut table) =
        (registry.get::<BTreeSet<String>>("/subjects?deleted=true".into()).await?, Table::new(&["subject"]));
    all.difference(&registry.get("/subjects".into()).await?).for_each(|name| table.push([json!(name)]));
    Ok(table)
}

pub async fn versions(registry: &mut RegistryClient<'_>, subject: &str) -> Result<Table, CommandError> {
    let mut table = Table::new(&["version", "id", "format", "state", "references"]);
    for it in registry.versions(subject).await? {
        let state = if it.deleted == Some(true) { "soft-deleted" } else { "active" };
        table.push([
            it.version.into(),
            it.id.into(),
            format_of(&it).into(),
            state.into(),
            references(&it).into(),
        ]);
    }
    let target = registry.alias_target(subject).await?;
    let alias = target.as_ref().map_or(String::new(), |name| format!("alias of {}, ", visible(name)));
    add_settings(registry, target.as_deref().or(Some(subject)), &format!("Settings: {alias}"), &mut table)
        .await?;
    Ok(table)
}

/// Omits what the user may not read.
async fn add_settings(
    registry: &mut RegistryClient<'_>,
    subject: Option<&str>,
    label: &str,
    table: &mut Table,
) -> Result<(), CommandError> {
    let mut shown = vec![];
    for kind in ["config", "mode"] {
        let found: Value = match registry.get(setting_of(kind, subject) + "?defaultToGlobal=true").await {
            Err(CommandError::Registry(error)) if error.status() < 500 => continue,
            found => found?,
        };
        let names =
            [("compatibilityLevel", "compatibility"), ("compatibilityPolicy", "policy"), ("mode", "mode")];
        for (name, value) in names.iter().filter_map(|(key, name)| Some((name, found[key].as_str()?))) {
            shown.push(format!("{name} {value}"));
            table.add_fact(name, value.into());
        }
    }
    table.add_heading(format!("{label}{}", shown.join(", ")));
    Ok(())
}

fn format_of(schema: &SubjectVersion) -> &str {
    schema.schema_type.as_deref().unwrap_or(SchemaType::Avro.name())
}

fn references(schema: &SubjectVersion) -> Vec<String> {
    schema
        .references
        .iter()
        .flatten()
        .map(|it| format!("{}={}@{}", it.name, it.subject, it.version))
        .collect()
}

pub fn schema(found: SubjectVersion, screen: &mut Screen) -> Result<(), CommandError> {
    match screen {
        Screen::Terminal(Some(OutputFormat::Json)) => print(&json!(found).to_string(), screen),
        _ => print(&found.into_source()?.pretty(), screen),
    }
}

pub async fn types(registry: &mut RegistryClient<'_>, name: &SchemaName) -> Result<Table, CommandError> {
    let (found, mut table) = (registry.find(name).await?, Table::new(&["type"]));
    registry.parse(found).await?.type_names().into_iter().for_each(|name| table.push([json!(name)]));
    Ok(table)
}

pub async fn difference(
    registry: &mut RegistryClient<'_>,
    first: &SchemaName,
    second: Option<&SchemaName>,
    screen: &mut Screen,
) -> Result<(), CommandError> {
    let found = registry.find(first).await?;
    let pair = match (first, second) {
        (_, Some(second)) => [found, registry.find(second).await?],
        (SchemaName::Id(_), None) => {
            return Err(CommandError::Usage("name a second schema to compare this id with".into()));
        }
        (SchemaName::Version(subject, _), None) => {
            let numbers: Vec<i32> = registry.get(versions_of(subject)).await?;
            let earlier = numbers.into_iter().filter(|number| Some(*number) < found.version).max();
            let earlier =
                earlier.ok_or_else(|| CommandError::NotFound("the subject has no earlier version".into()))?;
            [registry.find(&SchemaName::Version(subject.clone(), Some(earlier))).await?, found]
        }
    };
    let name = |it: &SubjectVersion| {
        it.subject.as_ref().zip(it.version).map(|(subject, number)| format!("{subject}@{number}"))
    };
    let (old_name, new_name) =
        (name(&pair[0]).unwrap_or("first".into()), name(&pair[1]).unwrap_or("second".into()));
    let (old, new) = (comparable(&pair[0])?, comparable(&pair[1])?);
    match hunks(&old, &new) {
        hunks if hunks.is_empty() => Ok(()),
        hunks => print(&format!("--- {old_name}\n+++ {new_name}\n{hunks}"), screen),
    }
}

/// The differences in the format of `diff -u`. The library's own formatter needs its feature `text`, which compiles
/// all of its algorithms for every kind of text.
fn hunks(old: &str, new: &str) -> String {
    let [old, new] = [old, new].map(|text| Vec::from_iter(text.split_inclusive('\n')));
    let mut edits = Compact::new(Replace::new(Capture::new()), &old, &new);
    let deadline = Some(Instant::now().into_std() + DIFF_TIME);
    let Ok(()) = myers::diff_deadline(&mut edits, &old, 0..old.len(), &new, 0..new.len(), deadline);
    let mut text = String::new();
    for hunk in group_diff_ops(edits.into_inner().into_inner().into_ops(), CONTEXT_LINES) {
        let span = |side: fn(&DiffOp) -> Range<usize>| match (
            side(&hunk[0]).start,
            hunk.iter().map(|edit| side(edit).len()).sum(),
        ) {
            (before, 0) => format!("{before},0"),
            (before, 1) => format!("{}", before + 1),
            (before, lines) => format!("{},{lines}", before + 1),
        };
        text += &format!("@@ -{} +{} @@\n", span(DiffOp::old_range), span(DiffOp::new_range));
        for (tag, removed, added) in hunk.iter().map(DiffOp::as_tag_tuple) {
            let (sign, added) = if tag == DiffTag::Equal { (" ", 0..0) } else { ("-", added) };
            text.extend(old[removed].iter().flat_map(|line| [sign, line]));
            text.extend(new[added].iter().flat_map(|line| ["+", line]));
        }
    }
    text
}

/// Versions can differ in more than their text.
fn comparable(schema: &SubjectVersion) -> Result<String, CommandError> {
    let mut text = schema.clone().into_source()?.pretty() + "\n";
    text.extend(references(schema).iter().map(|reference| format!("reference {reference}\n")));
    text.extend(schema.metadata.iter().map(|metadata| format!("metadata {metadata:#}\n")));
    text.extend(schema.rule_set.iter().map(|rules| format!("rules {rules:#}\n")));
    Ok(text)
}

fn print(text: &str, screen: &mut Screen) -> Result<(), CommandError> {
    Ok(text.lines().try_for_each(|line| match screen {
        Screen::Terminal(_) => writeln!(stdout(), "{}", visible(&line.replace('\t', "  "))),
        Screen::Page(_) => screen.tell(line.into()),
    })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_have_the_format_of_diff_u() {
        let lines = |letters: &str| String::from_iter(letters.chars().flat_map(|letter| [letter, '\n']));
        for (old, new, expected) in [
            ("abc", "abc", ""),
            ("a", "b", "@@ -1 +1 @@|-a|+b|"),
            ("", "ab", "@@ -0,0 +1,2 @@|+a|+b|"),
            ("abcdefgh", "abcdXefgh", "@@ -2,6 +2,7 @@| b| c| d|+X| e| f| g|"),
            ("abcdefghi", "bcdefghX", "@@ -1,4 +1,3 @@|-a| b| c| d|@@ -6,4 +5,4 @@| f| g| h|-i|+X|"),
        ] {
            assert_eq!(hunks(&lines(old), &lines(new)).replace('\n', "|"), expected, "{old} to {new}");
        }
    }
}
