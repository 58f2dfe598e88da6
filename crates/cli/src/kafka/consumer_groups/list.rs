//! `--list`

use super::super::columns::Columns;
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use client::{ClientError, ClusterClient, CoordinatedGroup};
use std::io::Write;

const STATES: &[&str] =
    &["Empty", "Assigning", "CompletingRebalance", "PreparingRebalance", "Stable", "Reconciling", "Dead"];
const KINDS: &[&str] = &["Consumer", "Classic"];

/// `states` and `kinds` are lists that select groups. An empty one selects all, and shows the column.
pub async fn list(
    cluster: &mut ClusterClient,
    states: Option<&str>,
    kinds: Option<&str>,
) -> Result<(), CommandError> {
    let wanted_states = selected("state list", states, STATES)?;
    let wanted_kinds = selected("types list", kinds, KINDS)?;
    let mut groups = cluster.consumer_groups().await?;
    groups.retain(|group| contains(&wanted_states, &group.state) && contains(&wanted_kinds, &group.kind));
    if states.is_none() && kinds.is_none() {
        return print_names(&groups);
    }
    let longest = groups.iter().map(|group| group.group.len()).max().unwrap_or(0).max(15);
    let mut columns = Columns::default();
    columns.add("GROUP", longest + 10, groups.iter().map(|group| group.group.clone()));
    if kinds.is_some() {
        let kind = |kind: &str| KINDS.iter().find(|known| known.eq_ignore_ascii_case(kind));
        let kinds = groups.iter().map(|group| kind(&group.kind).unwrap_or(&"Classic").to_string());
        columns.add("TYPE", 20, kinds);
    }
    if states.is_some() {
        columns.add("STATE", 20, groups.iter().map(|group| group.state.clone()));
    }
    Ok(writeln!(stdout(), "{columns}")?)
}

/// Lists share or streams groups, which may have the states `known`. `states` is as in [`list`].
pub(crate) async fn list_by_state(
    groups: impl Future<Output = Result<Vec<CoordinatedGroup>, ClientError>>,
    states: Option<&str>,
    known: &[&'static str],
) -> Result<(), CommandError> {
    let wanted = selected("state list", states, known)?;
    let mut groups = groups.await?;
    groups.retain(|group| contains(&wanted, &group.state));
    if states.is_none() {
        return print_names(&groups);
    }
    let mut columns = Columns::default();
    columns.add("GROUP", 15, groups.iter().map(|group| group.group.clone()));
    columns.add("STATE", 0, groups.iter().map(|group| group.state.clone()));
    Ok(writeln!(stdout(), "{columns}")?)
}

fn print_names(groups: &[CoordinatedGroup]) -> Result<(), CommandError> {
    for group in groups {
        writeln!(stdout(), "{}", group.group)?;
    }
    Ok(())
}

/// The names in a list, which may ignore case.
fn selected(what: &str, list: Option<&str>, known: &[&'static str]) -> Result<Vec<String>, CommandError> {
    let names = list.unwrap_or_default().split(',').map(str::trim).filter(|name| !name.is_empty());
    let names: Vec<String> = names.map(str::to_owned).collect();
    let is_known = |name: &String| known.iter().any(|known| known.eq_ignore_ascii_case(name));
    if names.iter().all(is_known) {
        Ok(names)
    } else {
        Err(CommandError::Usage(format!(
            "Invalid {what} '{}'. Valid values are: {}",
            list.unwrap_or_default(),
            known.join(", ")
        )))
    }
}

fn contains(selected: &[String], name: &str) -> bool {
    selected.is_empty() || selected.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
}
