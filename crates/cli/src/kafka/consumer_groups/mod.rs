//! `kafka-consumer-groups.sh`, and its parts that also serve the tools for share and streams groups.

mod csv;
mod delete;
mod describe;
mod list;
mod offsets;
mod options;
mod tables;

pub(super) use delete::GroupDeletion;
pub(super) use list::list_by_state;
pub(super) use offsets::{
    NAME_WIDTH, ResetOptions, delete as delete_offsets, milliseconds, offsets_from_file, print_resets, table,
};
pub(super) use options::{ChosenGroups, GroupViewOptions, ResetMode, only_group};
pub(super) use tables::{GroupStateRow, member_columns, partition_columns};

use super::{ConnectionOptions, ToolOptions, print_failure, succeed_if};
use crate::operations::groups::lag_of_each;
use crate::operations::partitions::PartitionChoice;
use crate::terminal::error::CommandError;
use crate::terminal::output::{stdout, tell};
use clap::{ArgGroup, Parser};
use client::{ClientError, ClusterClient};
use common::types::whole_match;
use std::convert::Infallible;
use std::ffi::OsString;
use std::io::Write;

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-consumer-groups.sh", about = "Manages consumer groups and their committed offsets")]
#[command(group(ArgGroup::new("action").required(true)), group(ArgGroup::new("view")))]
#[command(mut_arg("group", |arg| arg.help("The consumer group; may be repeated")))]
pub(crate) struct GroupsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Prints the name of each consumer group
    #[arg(long, group = "action")]
    list: bool,
    /// Describes the offsets of consumer groups
    #[arg(long, group = "action")]
    describe: bool,
    /// Deletes consumer groups with no active members
    #[arg(long, group = "action")]
    delete: bool,
    /// Resets the offsets of consumer groups with no active members
    #[arg(long, group = "action", requires = "ResetOptions")]
    reset_offsets: bool,
    /// Deletes a consumer group's offsets for topics that it is not subscribed to
    #[arg(long, group = "action", requires = "topic")]
    delete_offsets: bool,
    /// Checks whether a regular expression is valid for a consumer subscription. Requires no server
    #[arg(long, group = "action", value_name = "regex")]
    validate_regex: Option<String>,
    #[command(flatten)]
    groups: ChosenGroups,
    /// A topic, or a topic with partitions such as orders:0,1; may be repeated
    #[arg(long)]
    topic: Vec<PartitionChoice>,
    /// All partitions for which the group has committed offsets
    #[arg(long)]
    all_topics: bool,
    #[command(flatten)]
    reset: ResetOptions,
    #[command(flatten)]
    mode: ResetMode,
    /// With --describe, shows the members
    #[arg(long, group = "view")]
    members: bool,
    /// With --describe, shows the offsets (the default)
    #[arg(long, group = "view")]
    offsets: bool,
    /// With --list, shows each group's state or filters by these states; with --describe, shows only the state
    #[arg(long, group = "view", num_args = 0..=1, default_missing_value = "", value_name = "states")]
    state: Option<String>,
    /// With --list, shows each group's type or filters by these types
    #[arg(long = "type", num_args = 0..=1, default_missing_value = "", value_name = "types")]
    kind: Option<String>,
    /// With --describe, shows additional columns
    #[arg(long)]
    verbose: bool,
    /// Accepted for compatibility; has no effect
    #[arg(long = "timeout", value_name = "timeout (ms)")]
    _timeout: Option<u64>,
}

impl ToolOptions for GroupsOptions {
    const FAILURE: &'static str = "\nError: Executing consumer group command failed due to ";

    /// All actions but one need a server.
    fn prepared(mut args: Vec<OsString>) -> Vec<OsString> {
        let has = |option: &str| args.iter().any(|arg| arg.to_string_lossy().starts_with(option));
        if has("--validate-regex") && !has("--bootstrap-server") {
            args.push("--bootstrap-server=localhost:9092".into());
        }
        args
    }

    async fn run(self) -> Result<(), CommandError> {
        print_failure(Self::FAILURE, self.describe && self.groups.only().is_some(), self.execute().await)
    }
}

impl GroupsOptions {
    async fn execute(self) -> Result<(), CommandError> {
        if let Some(regex) = &self.validate_regex {
            return validate(regex);
        }
        let mut cluster = self.connection.connect().await?;
        if self.list {
            return list::list(&mut cluster, self.state.as_deref(), self.kind.as_deref()).await;
        }
        self.groups.check()?;
        let groups = self.groups.names(cluster.consumer_groups()).await?;
        if self.describe {
            self.describe(&mut cluster, &groups).await
        } else if self.delete {
            let mut deletion = GroupDeletion::unchecked("Consumer", groups);
            deletion.run(&mut cluster).await?;
            succeed_if(deletion.is_complete())
        } else if self.delete_offsets {
            offsets::delete(&mut cluster, only_group(&groups)?, &self.topic).await
        } else {
            self.reset(&mut cluster, &groups).await
        }
    }

    async fn describe(&self, cluster: &mut ClusterClient, groups: &[String]) -> Result<(), CommandError> {
        let described = cluster.describe_groups(groups).await;
        let mut lags = vec![].into_iter();
        if !self.members && self.state.is_none() {
            let found = Vec::from_iter(groups.iter().flat_map(|name| &described[name]));
            lags = lag_of_each(cluster, &found).await?.into_iter();
        }
        for name in groups {
            let group = described[name].as_ref().map_err(ClientError::clone)?;
            let table = match lags.next() {
                Some(rows) => describe::offsets(name, group, rows, self.verbose)?,
                None if self.members => describe::members(name, group, self.verbose)?,
                None => describe::state(cluster, name, group, self.verbose)?,
            };
            if !table.is_empty() {
                writeln!(stdout(), "\n{table}")?;
            }
        }
        Ok(())
    }

    async fn reset(&self, cluster: &mut ClusterClient, groups: &[String]) -> Result<(), CommandError> {
        if self.topic.is_empty() && !self.all_topics && !self.reset.is_from_file() {
            let why = "One of the reset scopes should be defined: --all-topics, --topic.";
            return Err(CommandError::Usage(why.into()));
        }
        if !self.mode.execute && !self.mode.dry_run {
            tell("WARN: No action will be performed as the --execute option is missing.")?;
        }
        let reset = async |lane: &mut ClusterClient, group: String| {
            let planned = self.reset.plan(lane, &group, &self.topic, groups.len() == 1).await?;
            if let Some(offsets) = planned.as_ref().filter(|offsets| self.mode.execute && !offsets.is_empty())
            {
                lane.commit(&group, offsets).await?;
            }
            Ok::<_, CommandError>(planned.map(|offsets| (group, offsets)))
        };
        // The table lists every group that was changed, even if another one fails.
        let attempt = async |lane: &mut ClusterClient, group| Ok::<_, Infallible>(reset(lane, group).await);
        let Ok(outcomes) = cluster.in_lanes(groups.to_vec(), attempt).await;
        let (mut resets, mut failure) = (vec![], None);
        for outcome in outcomes {
            match outcome {
                Ok(reset) => resets.extend(reset),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        if failure.is_none() || !resets.is_empty() {
            print_resets(&resets, self.mode.export, NAME_WIDTH)?;
        }
        failure.map_or_else(|| succeed_if(resets.len() == groups.len()), Err)
    }
}

fn validate(regex: &str) -> Result<(), CommandError> {
    let outcome = match whole_match(regex) {
        Ok(_) => "valid.".to_owned(),
        Err(error) => format!("invalid: {error}"),
    };
    Ok(writeln!(stdout(), "The regular expression `{regex}` is {outcome}")?)
}
