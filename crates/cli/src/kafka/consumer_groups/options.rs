//! The options that the tools for consumer, share and streams groups have in common.

use crate::terminal::error::CommandError;
use clap::Args;
use client::{ClientError, CoordinatedGroup};

/// The groups of an action. Each tool gives `--group` a help text that names its kind of group.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct ChosenGroups {
    #[arg(long)]
    group: Vec<String>,
    #[arg(long, conflicts_with = "group")]
    all_groups: bool,
}

impl ChosenGroups {
    /// Every action but `--list` needs a choice.
    pub fn check(&self) -> Result<(), CommandError> {
        if self.group.is_empty() && !self.all_groups {
            return Err(CommandError::Usage("expected --group or --all-groups".into()));
        }
        Ok(())
    }

    /// The name of the group, if `--group` is given exactly once.
    pub fn only(&self) -> Option<&str> {
        match &*self.group {
            [group] => Some(group),
            _ => None,
        }
    }

    /// `listing` is awaited only for `--all-groups`.
    pub async fn names(
        &self,
        listing: impl Future<Output = Result<Vec<CoordinatedGroup>, ClientError>>,
    ) -> Result<Vec<String>, ClientError> {
        let listed = if self.all_groups { listing.await? } else { vec![] };
        Ok(self.names_with(&listed))
    }

    /// The same, for a caller that has listed the groups.
    pub(crate) fn names_with(&self, listed: &[CoordinatedGroup]) -> Vec<String> {
        if self.all_groups {
            listed.iter().map(|group| group.group.clone()).collect()
        } else {
            self.group.clone()
        }
    }
}

/// The group of `--delete-offsets`.
pub(crate) fn only_group(groups: &[String]) -> Result<&str, CommandError> {
    match groups {
        [group] => Ok(group),
        _ => Err(CommandError::Usage("--delete-offsets requires exactly one --group".into())),
    }
}

/// The use of the new offsets of consumer and streams groups.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct ResetMode {
    /// Applies the offset reset; otherwise the new offsets are only shown
    #[arg(long)]
    pub execute: bool,
    #[arg(long, conflicts_with = "execute")]
    pub dry_run: bool,
    /// Shows the new offsets in the format of --from-file
    #[arg(long)]
    pub export: bool,
}

/// The output of `--list` and `--describe` for share and streams groups. The tool declares the group `view`.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct GroupViewOptions {
    /// With --describe, shows the members
    #[arg(long, group = "view")]
    pub members: bool,
    /// With --describe, shows the offsets (the default)
    #[arg(long, group = "view")]
    offsets: bool,
    /// With --list, shows each group's state or filters by these states; with --describe, shows only the state
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_name = "states", conflicts_with = "view")]
    pub state: Option<String>,
    /// With --describe, shows additional columns
    #[arg(long)]
    pub verbose: bool,
    /// Accepted for compatibility; has no effect
    #[arg(long = "timeout", value_name = "timeout (ms)")]
    _timeout: Option<u64>,
}
