//! `--delete`

use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use client::{ClusterClient, CoordinatedGroup};
use std::io::Write;

/// The deletion of groups of one kind.
pub(crate) struct GroupDeletion {
    /// The kind, as at the beginning of a sentence.
    title: &'static str,
    groups: Vec<String>,
    /// Other groups that cannot be deleted, with the reasons.
    failed: Vec<(String, String)>,
}

impl GroupDeletion {
    /// Leaves all checks to the coordinators.
    pub fn unchecked(title: &'static str, groups: Vec<String>) -> GroupDeletion {
        GroupDeletion { title, groups, failed: vec![] }
    }

    /// Refuses the groups that have members, or are not among the `known` ones. `unknown` describes the latter.
    pub fn checked(
        title: &'static str,
        named: Vec<String>,
        known: &[CoordinatedGroup],
        unknown: &str,
    ) -> GroupDeletion {
        let mut deletion = GroupDeletion::unchecked(title, vec![]);
        for name in named {
            let refusal = match known.iter().find(|group| group.group == name) {
                None => Some(format!("Group '{name}' {unknown}.")),
                Some(group) if group.state != "Empty" => {
                    Some(format!("{title} group '{name}' is not EMPTY."))
                }
                Some(_) => None,
            };
            match refusal {
                Some(why) => deletion.failed.push((name, why)),
                None => deletion.groups.push(name),
            }
        }
        deletion
    }

    /// The groups that have not failed. After [`GroupDeletion::run`], these are deleted.
    pub fn groups(&self) -> &[String] {
        &self.groups
    }

    pub fn is_complete(&self) -> bool {
        self.failed.is_empty()
    }

    /// Deletes the groups, and prints the outcome.
    pub async fn run(&mut self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        let outcomes = cluster.delete_groups(&self.groups).await;
        for group in std::mem::take(&mut self.groups) {
            match &outcomes[&group] {
                Ok(()) => self.groups.push(group),
                Err(error) => self.failed.push((group, error.to_string())),
            }
        }
        self.print()
    }

    fn print(&self) -> Result<(), CommandError> {
        let kind = self.title.to_lowercase();
        let names = self.groups.iter().map(|group| format!("'{group}'")).collect::<Vec<_>>().join(", ");
        let mut out = stdout();
        if self.is_complete() {
            writeln!(out, "Deletion of requested {kind} groups ({names}) was successful.")?;
            return Ok(());
        }
        writeln!(out, "\nError: Deletion of some {kind} groups failed:")?;
        for (group, error) in &self.failed {
            writeln!(out, "* Group '{group}' could not be deleted due to: {error}")?;
        }
        if !self.groups.is_empty() {
            writeln!(out, "\nThese {kind} groups were deleted successfully: {names}")?;
        }
        Ok(())
    }
}
