//! `kafka-share-groups.sh`

use super::columns::{Columns, or_none, partition_list};
use super::consumer_groups::{
    ChosenGroups, GroupDeletion, GroupStateRow, GroupViewOptions, NAME_WIDTH, list_by_state, member_columns,
    milliseconds, offsets_from_file, partition_columns, table,
};
use super::{ConnectionOptions, ToolOptions, print_failure, succeed_if};
use crate::operations::groups::SeekTarget;
use crate::operations::partitions::{PartitionChoice, leaders};
use crate::operations::position::Position;
use crate::terminal::error::CommandError;
use crate::terminal::output::{stdout, tell_apart, warn};
use clap::{ArgGroup, Parser};
use client::{ClientError, ClusterClient, DescribedShareGroup, NamedPartition, SharedOffsets};
use common::types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;

const STATES: &[&str] = &["Dead", "Empty", "Stable"];

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-share-groups.sh", about = "Manages share groups and their offsets")]
#[command(
    group(ArgGroup::new("action").required(true)),
    group(ArgGroup::new("view").requires("describe")),
    group(ArgGroup::new("position")),
    group(ArgGroup::new("extent"))
)]
#[command(mut_arg("group", |arg| arg.help("The share group; may be repeated")))]
pub(crate) struct ShareGroupsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Prints the name of each share group
    #[arg(long, group = "action")]
    list: bool,
    /// Describes the offsets of share groups
    #[arg(long, group = "action")]
    describe: bool,
    /// Deletes share groups with no active members
    #[arg(long, group = "action")]
    delete: bool,
    /// Resets the start offsets of a share group with no active members
    #[arg(long, group = "action", requires = "position")]
    reset_offsets: bool,
    /// Deletes the offsets of a share group for whole topics
    #[arg(long, group = "action", requires = "topic")]
    delete_offsets: bool,
    #[command(flatten)]
    groups: ChosenGroups,
    /// A topic, or a topic with partitions such as orders:0,1; may be repeated
    #[arg(long, group = "extent")]
    topic: Vec<PartitionChoice>,
    /// All partitions that the group consumes
    #[arg(long, group = "extent")]
    all_topics: bool,
    #[arg(long, group = "position", requires = "extent")]
    to_earliest: bool,
    #[arg(long, group = "position", requires = "extent")]
    to_latest: bool,
    /// Resets to the first record at or after this time, such as 2026-01-31T12:00:00.000. Defaults to UTC if no zone
    /// offset is given
    #[arg(long, group = "position", requires = "extent", value_name = "datetime", value_parser = milliseconds)]
    to_datetime: Option<i64>,
    /// Resets to the offsets in a CSV file with the lines topic,partition,offset
    #[arg(long, group = "position", value_name = "path")]
    from_file: Option<PathBuf>,
    /// Applies the offset reset
    #[arg(long)]
    execute: bool,
    /// Only shows the new offsets
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    #[command(flatten)]
    view: GroupViewOptions,
}

impl ToolOptions for ShareGroupsOptions {
    const FAILURE: &'static str = "\nError: Executing share group command failed due to ";

    async fn run(self) -> Result<(), CommandError> {
        print_failure(Self::FAILURE, self.describe && self.groups.only().is_some(), self.execute().await)
    }
}

impl ShareGroupsOptions {
    async fn execute(self) -> Result<(), CommandError> {
        let mut cluster = self.connection.connect().await?;
        if self.list {
            return list_by_state(cluster.share_groups(), self.view.state.as_deref(), STATES).await;
        }
        self.groups.check()?;
        if self.delete {
            return self.delete(&mut cluster).await;
        }
        if self.describe {
            return self.describe(&mut cluster).await;
        }
        let Some(group) = self.groups.only() else {
            return Err(CommandError::Usage("changing offsets requires exactly one --group".into()));
        };
        if self.delete_offsets {
            delete_offsets(&mut cluster, group, &self.topic).await
        } else {
            self.reset(&mut cluster, group).await
        }
    }

    async fn describe(&self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        let groups = self.groups.names(cluster.share_groups()).await?;
        // An unknown group fails before the first one is printed.
        let mut described = vec![];
        for (name, group) in cluster.describe_share_groups(&groups).await {
            described.push((group?.ok_or_else(|| CommandError::NotFound(not_found(&name)))?, name));
        }
        let has_offsets = !self.view.members && self.view.state.is_none();
        let mut known = cluster.shared_offsets_of(if has_offsets { &groups } else { &[] }).await;
        for (group, name) in &described {
            let is_empty = group.members.is_empty();
            let table = if self.view.members {
                members(name, group, self.view.verbose)
            } else if self.view.state.is_some() {
                state(cluster, name, group, self.view.verbose)
            } else {
                let read = match known.remove(name) {
                    Some(Ok(read)) if read.values().all(|partition| partition.error.is_none()) => read,
                    _ => cluster.complete_shared_offsets(name).await?,
                };
                offsets(name, &read, self.view.verbose)
            };
            if is_empty && (self.view.members || self.view.state.is_some()) {
                tell_apart(&format!("Share group '{name}' has no active members."))?;
            }
            if !table.is_empty() {
                writeln!(stdout(), "\n{table}")?;
            } else if !self.view.members {
                writeln!(stdout(), "\nShare group '{name}' has no offset information.")?;
            }
        }
        Ok(())
    }

    async fn delete(&self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        let known = cluster.share_groups().await?;
        let named = self.groups.names_with(&known);
        let mut deletion = GroupDeletion::checked("Share", named, &known, "is not a share group");
        deletion.run(cluster).await?;
        succeed_if(deletion.is_complete())
    }

    async fn reset(&self, cluster: &mut ClusterClient, group: &str) -> Result<(), CommandError> {
        if !self.execute && !self.dry_run {
            let why = "Option [reset-offsets] takes the option: [execute] or [dry-run]";
            return Err(CommandError::Usage(why.into()));
        }
        if cluster.share_group(group).await?.is_some_and(|group| !group.members.is_empty()) {
            return Err(CommandError::Usage(format!("Share group '{group}' is not empty.")));
        }
        let offsets = match &self.from_file {
            Some(path) => offsets_from_file(cluster, path, group, true).await?,
            None => self.offsets_at_position(cluster, group).await?,
        };
        if self.execute {
            cluster.set_shared_offsets(group, &offsets).await?;
        }
        Ok(writeln!(stdout(), "\n{}", table(&[(group.to_owned(), offsets)], NAME_WIDTH))?)
    }

    async fn offsets_at_position(
        &self,
        cluster: &mut ClusterClient,
        group: &str,
    ) -> Result<BTreeMap<NamedPartition, i64>, CommandError> {
        let chosen = if self.all_topics {
            cluster.shared_offsets(group).await?.keys().map(PartitionChoice::single).collect()
        } else {
            self.topic.clone()
        };
        if chosen.is_empty() && cluster.share_group(group).await?.is_none() {
            return Err(CommandError::NotFound(not_found(group)));
        }
        let partitions = leaders(cluster, &chosen).await?;
        let position = match self.to_datetime {
            Some(time) => Position::Time(time),
            None if self.to_earliest => Position::Start,
            None => Position::End,
        };
        let offsets = position.resolve(cluster, &partitions).await?;
        if let Some(warning) = SeekTarget::To(position).overshoot(&BTreeMap::new(), &offsets) {
            warn(&warning);
        }
        Ok(offsets)
    }
}

fn offsets(name: &str, offsets: &BTreeMap<NamedPartition, SharedOffsets>, verbose: bool) -> Columns {
    if offsets.is_empty() {
        return Columns::default();
    }
    let mut columns = partition_columns(name, offsets.keys());
    if verbose {
        columns.add("LEADER-EPOCH", 13, offsets.values().map(|offsets| or_none(offsets.leader_epoch)));
    }
    columns.add("START-OFFSET", 13, offsets.values().map(|offsets| or_none(offsets.start)));
    columns.add("LAG", 0, offsets.values().map(|offsets| or_none(offsets.lag)));
    columns
}

fn members(name: &str, group: &DescribedShareGroup, verbose: bool) -> Columns {
    if group.members.is_empty() {
        return Columns::default();
    }
    let mut members = group.members.clone();
    members.sort_by(|one, other| one.id.cmp(&other.id));
    let mut columns = member_columns(name, &members, 12);
    if verbose {
        columns.add("MEMBER-EPOCH", 13, members.iter().map(|member| or_none(member.epoch)));
    }
    columns.add("ASSIGNMENT", 0, members.iter().map(|member| partition_list(&member.partitions)));
    columns
}

fn state(cluster: &ClusterClient, name: &str, group: &DescribedShareGroup, verbose: bool) -> Columns {
    let mut row = GroupStateRow::new(cluster, name, group.coordinator, "  ");
    row.add("STATE", 15, &group.state);
    if verbose {
        row.add("GROUP-EPOCH", 12, group.epoch);
        row.add("ASSIGNMENT-EPOCH", 17, group.assignment_epoch);
    }
    row.finish(group.members.len())
}

fn not_found(group: &str) -> String {
    format!("Group {group} not found.")
}

/// Deletes the offsets of a group for whole topics, and prints the outcome of each.
async fn delete_offsets(
    cluster: &mut ClusterClient,
    group: &str,
    chosen: &[PartitionChoice],
) -> Result<(), CommandError> {
    let topics: BTreeSet<String> = chosen.iter().map(|choice| choice.topic.clone()).collect();
    let topics: Vec<String> = topics.into_iter().collect();
    let deleted = cluster.delete_shared_offsets(group, &topics).await;
    let reason = |error: &ClientError| match error.code() {
        Some(ErrorCode::GroupIdNotFound) => not_found(group),
        Some(ErrorCode::UnknownTopicOrPartition) => {
            "This server does not host this topic-partition.".to_owned()
        }
        _ => error.reason(),
    };
    let status = |topic: &String| {
        let error = match &deleted {
            Err(error) => Some(error),
            Ok(errors) => errors.get(topic),
        };
        error.map_or("Successful".into(), |error| format!("Error: {}", reason(error)))
    };
    let mut columns = Columns::default();
    columns.add("TOPIC", 15, topics.iter().cloned());
    columns.add("STATUS", 0, topics.iter().map(status));
    if let Err(error) = &deleted {
        writeln!(stdout(), "\nError: {}", reason(error))?;
    }
    writeln!(stdout(), "\n{columns}")?;
    succeed_if(deleted.is_ok_and(|errors| errors.is_empty()))
}
