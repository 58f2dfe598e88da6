//! `kafka-streams-groups.sh`

use super::columns::{Columns, or_none};
use super::consumer_groups::{
    ChosenGroups, GroupDeletion, GroupStateRow, GroupViewOptions, ResetMode, ResetOptions, delete_offsets,
    list_by_state, only_group, partition_columns, print_resets,
};
use super::{ConnectionOptions, ToolOptions, succeed_if};
use crate::operations::partitions::{PartitionChoice, leaders};
use crate::operations::topics;
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use clap::{ArgGroup, Parser};
use client::{
    ClientError, ClusterClient, DescribedStreamsGroup, NamedPartition, OffsetAt, StreamsThread, ThreadTasks,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

/// The least width of the names of groups and topics beside new offsets.
const RESET_NAME_WIDTH: usize = 30;
const STATES: &[&str] = &["Empty", "NotReady", "Stable", "Assigning", "Reconciling", "Dead"];

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-streams-groups.sh", about = "Manages streams groups and their offsets")]
#[command(
    group(ArgGroup::new("action").required(true)),
    group(ArgGroup::new("view").requires("describe")),
    group(ArgGroup::new("extent"))
)]
#[command(mut_arg("group", |arg| arg.help("The streams group; may be repeated")))]
pub(crate) struct StreamsGroupsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Prints the name of each streams group
    #[arg(long, group = "action")]
    list: bool,
    /// Describes the offsets of streams groups
    #[arg(long, group = "action")]
    describe: bool,
    /// Deletes streams groups with no active members
    #[arg(long, group = "action")]
    delete: bool,
    /// Resets the offsets of streams groups with no active members
    #[arg(long, group = "action", requires = "ResetOptions")]
    reset_offsets: bool,
    /// Deletes the offsets of a streams group with no active members
    #[arg(long, group = "action", requires = "extent")]
    delete_offsets: bool,
    #[command(flatten)]
    groups: ChosenGroups,
    /// An input topic, or an input topic with partitions such as orders:0,1; may be repeated
    #[arg(long, group = "extent")]
    input_topic: Vec<PartitionChoice>,
    /// All partitions for which the group has committed offsets, excluding its internal topics
    #[arg(long, group = "extent")]
    all_input_topics: bool,
    #[command(flatten)]
    reset: ResetOptions,
    /// Also deletes this internal topic when resetting offsets; may be repeated
    #[arg(long, value_name = "topic", requires = "execute")]
    delete_internal_topic: Vec<String>,
    /// Also deletes all of the application's internal topics
    #[arg(long, conflicts_with = "delete_internal_topic")]
    delete_all_internal_topics: bool,
    #[command(flatten)]
    mode: ResetMode,
    #[command(flatten)]
    view: GroupViewOptions,
}

impl ToolOptions for StreamsGroupsOptions {
    const FAILURE: &'static str = "\nError: Executing streams group command failed due to ";

    async fn run(self) -> Result<(), CommandError> {
        self.execute().await
    }
}

impl StreamsGroupsOptions {
    async fn execute(self) -> Result<(), CommandError> {
        let mut cluster = self.connection.connect().await?;
        if self.list {
            return list_by_state(cluster.streams_groups(), self.view.state.as_deref(), STATES).await;
        }
        self.groups.check()?;
        let groups = self.groups.names(cluster.streams_groups()).await?;
        if self.describe {
            self.describe(&mut cluster, &groups).await
        } else if self.delete {
            self.delete(&mut cluster, groups).await
        } else if self.delete_offsets {
            let group = only_group(&groups)?;
            let chosen = if self.all_input_topics {
                read_by(&mut cluster, group).await?
            } else {
                self.input_topic.clone()
            };
            delete_offsets(&mut cluster, group, &chosen).await
        } else {
            self.reset(&mut cluster, &groups).await
        }
    }

    async fn describe(&self, cluster: &mut ClusterClient, groups: &[String]) -> Result<(), CommandError> {
        let describe = async |lane: &mut ClusterClient, name: String| {
            Ok::<_, CommandError>(self.description(lane, &name).await)
        };
        for text in cluster.in_lanes(groups.to_vec(), describe).await? {
            write!(stdout(), "{}", text?)?;
        }
        Ok(())
    }

    async fn description(&self, cluster: &mut ClusterClient, name: &str) -> Result<String, CommandError> {
        let group = cluster.streams_group(name).await?;
        let group = group.ok_or_else(|| CommandError::NotFound(format!("Group {name} not found.")))?;
        let (verbose, is_empty) = (self.view.verbose, group.members.is_empty());
        Ok(match self.view.state {
            Some(_) if is_empty => {
                let table = state(cluster, name, &group, verbose);
                format!("\nError: Streams group '{name}' has no active members.\n{table}\n")
            }
            Some(_) => format!("{}\n", state(cluster, name, &group, verbose)),
            None if is_empty => String::new(),
            None if self.view.members => format!("{}\n", members(name, &group, verbose)),
            None => format!("{}\n", offsets(cluster, name, &group, verbose).await?),
        })
    }

    async fn delete(&self, cluster: &mut ClusterClient, named: Vec<String>) -> Result<(), CommandError> {
        let known = cluster.streams_groups().await?;
        let unknown = "does not exist or is not a streams group";
        let mut deletion = GroupDeletion::checked("Streams", named, &known, unknown);
        let mut internal = BTreeMap::new();
        for name in deletion.groups() {
            internal.insert(name.clone(), self.internal_topics(cluster, name).await?);
        }
        deletion.run(cluster).await?;
        // A group that could not be deleted may still need its topics.
        let topics = deletion.groups().iter().filter_map(|group| internal.remove(group)).flatten();
        delete_topics(cluster, topics.collect()).await?;
        succeed_if(deletion.is_complete())
    }

    async fn reset(&self, cluster: &mut ClusterClient, groups: &[String]) -> Result<(), CommandError> {
        if !self.all_input_topics && self.input_topic.is_empty() && !self.reset.is_from_file() {
            let why = "One of the reset scopes should be defined: --all-input-topics, --input-topic.";
            return Err(CommandError::Usage(why.into()));
        }
        let mut resets = vec![];
        let mut internal = BTreeSet::new();
        for name in groups {
            let Some(offsets) = self.new_offsets(cluster, name, groups.len() == 1).await? else { continue };
            if self.mode.execute && !offsets.is_empty() {
                cluster.commit(name, &offsets).await?;
                internal.extend(self.internal_topics(cluster, name).await?);
            }
            resets.push((name.clone(), offsets));
        }
        print_resets(&resets, self.mode.export, RESET_NAME_WIDTH)?;
        delete_topics(cluster, internal).await?;
        succeed_if(resets.len() == groups.len())
    }

    /// `None` after printing why the group cannot be reset.
    async fn new_offsets(
        &self,
        cluster: &mut ClusterClient,
        name: &str,
        is_only: bool,
    ) -> Result<Option<BTreeMap<NamedPartition, i64>>, CommandError> {
        if self.reset.is_from_file() {
            return self.reset.plan(cluster, name, &[], is_only).await;
        }
        // Fails for a topic that does not exist.
        leaders(cluster, &self.input_topic).await?;
        let read = read_by(cluster, name).await?;
        let is_read = |choice: &PartitionChoice| read.iter().any(|read| read.topic == choice.topic);
        if !self.input_topic.iter().all(is_read) {
            writeln!(stdout(), "\nError: One or more topics are not part of the group '{name}'.")?;
            return Ok(None);
        }
        let chosen = if self.all_input_topics { read } else { self.input_topic.clone() };
        // Without a choice, the plan would have the internal topics too.
        if chosen.is_empty() {
            // Fails for a group that does not exist.
            cluster.group(name).await?;
            return Ok(Some(BTreeMap::new()));
        }
        self.reset.plan(cluster, name, &chosen, is_only).await
    }

    /// The topics to delete with the group or its offsets.
    async fn internal_topics(
        &self,
        cluster: &mut ClusterClient,
        group: &str,
    ) -> Result<BTreeSet<String>, ClientError> {
        if !self.delete_all_internal_topics {
            return Ok(self.delete_internal_topic.iter().cloned().collect());
        }
        let group_topics = cluster.streams_group(group).await?.map(|found| found.internal_topics);
        let mut topics = group_topics.unwrap_or_default();
        // The application may have named a topic that others use too.
        topics.retain(|topic| topic.starts_with(&format!("{group}-")));
        Ok(topics)
    }
}

/// The partitions of input topics that a group has read.
async fn read_by(cluster: &mut ClusterClient, name: &str) -> Result<Vec<PartitionChoice>, ClientError> {
    let Some(group) = cluster.streams_group(name).await? else { return Ok(vec![]) };
    let committed = cluster.group(name).await?.committed;
    let read = committed.keys().filter(|(topic, _)| group.source_topics.contains(topic));
    Ok(read.map(PartitionChoice::single).collect())
}

async fn delete_topics(cluster: &mut ClusterClient, topics: BTreeSet<String>) -> Result<(), CommandError> {
    if topics.is_empty() {
        return Ok(());
    }
    let topics: Vec<String> = topics.into_iter().collect();
    topics::delete(cluster, &topics, false).await?;
    Ok(writeln!(stdout(), "These internal topics were deleted: {}", topics.join(", "))?)
}

struct ReadPartition {
    place: NamedPartition,
    committed: Option<i64>,
    leader_epoch: Option<i32>,
    end: i64,
    lag: i64,
}

/// The partitions that the members read. Without a committed offset, all records of a partition are left.
async fn read_partitions(
    cluster: &mut ClusterClient,
    name: &str,
    group: &DescribedStreamsGroup,
) -> Result<Vec<ReadPartition>, CommandError> {
    let read: BTreeSet<&NamedPartition> =
        group.members.iter().flat_map(|member| &member.consumer.partitions).collect();
    let topics: BTreeSet<&String> = read.iter().map(|(topic, _)| topic).collect();
    let topics: Vec<_> = topics.into_iter().map(|topic| PartitionChoice::whole(topic)).collect();
    let mut partitions = leaders(cluster, &topics).await?;
    partitions.retain(|(place, _)| read.contains(place));
    let starts = cluster.offsets(&partitions, OffsetAt::Start).await?;
    let ends = cluster.offsets(&partitions, OffsetAt::End).await?;
    let offsets = cluster.group(name).await?;
    let partition = |(place, end): (NamedPartition, i64)| {
        let is_source = group.source_topics.contains(&place.0);
        let committed = offsets.committed.get(&place).copied().filter(|_| is_source);
        let leader_epoch =
            offsets.leader_epochs.get(&place).copied().filter(|epoch| is_source && *epoch >= 0);
        let lag = end - committed.or_else(|| starts.get(&place).copied()).unwrap_or_default();
        ReadPartition { place, committed, leader_epoch, end, lag }
    };
    Ok(ends.into_iter().map(partition).collect())
}

async fn offsets(
    cluster: &mut ClusterClient,
    name: &str,
    group: &DescribedStreamsGroup,
    verbose: bool,
) -> Result<Columns, CommandError> {
    let rows = read_partitions(cluster, name, group).await?;
    let mut columns = partition_columns(name, rows.iter().map(|row| &row.place));
    if verbose {
        columns.add("CURRENT-OFFSET", 15, rows.iter().map(|row| or_none(row.committed)));
        columns.add("LEADER-EPOCH", 15, rows.iter().map(|row| or_none(row.leader_epoch)));
        columns.add("LOG-END-OFFSET", 15, rows.iter().map(|row| row.end.to_string()));
    }
    columns.add("OFFSET-LAG", if verbose { 15 } else { 0 }, rows.iter().map(|row| row.lag.to_string()));
    Ok(columns)
}

fn members(name: &str, group: &DescribedStreamsGroup, verbose: bool) -> Columns {
    let mut columns = Columns::default();
    let mut add = |title, width, cell: &dyn Fn(&StreamsThread) -> String| {
        columns.add(title, width, group.members.iter().map(cell));
    };
    add("GROUP", 15, &|_| name.to_owned());
    if verbose {
        add("TARGET-ASSIGNMENT-EPOCH", 25, &|_| group.assignment_epoch.to_string());
        add("TOPOLOGY-EPOCH", 14, &|_| group.topology_epoch.to_string());
    }
    add("MEMBER", 15, &|member| member.consumer.id.clone());
    if verbose {
        let protocol = |member: &StreamsThread| {
            let name = if member.is_classic { "classic" } else { "streams" };
            name.to_owned()
        };
        add("MEMBER-PROTOCOL", 15, &protocol);
        add("MEMBER-EPOCH", 15, &|member| or_none(member.consumer.epoch));
    }
    add("PROCESS", 15, &|member| member.process.clone());
    add("CLIENT-ID", 15, &|member| member.consumer.client_id.clone());
    let assignments = |member: &StreamsThread| {
        let target = if verbose { tasks(&member.target, "TARGET-") } else { String::new() };
        tasks(&member.tasks, "") + &target
    };
    add("ASSIGNMENTS", 0, &assignments);
    columns
}

/// `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 1:[1]; `
fn tasks(tasks: &ThreadTasks, prefix: &str) -> String {
    let roles = [("ACTIVE", &tasks.active), ("STANDBY", &tasks.standby), ("WARMUP", &tasks.warmup)];
    let mut text = String::new();
    for (role, subtopologies) in roles.into_iter().filter(|(_, subtopologies)| !subtopologies.is_empty()) {
        text += &format!("{prefix}{role}: ");
        for (subtopology, partitions) in subtopologies {
            let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
            text += &format!("{subtopology}:[{}]; ", partitions.join(","));
        }
    }
    text
}

fn state(cluster: &ClusterClient, name: &str, group: &DescribedStreamsGroup, verbose: bool) -> Columns {
    let mut row = GroupStateRow::new(cluster, name, group.coordinator, " ");
    row.add("STATE", 25, &group.state);
    if verbose {
        row.add("GROUP-EPOCH", 15, group.epoch);
        row.add("TARGET-ASSIGNMENT-EPOCH", 25, group.assignment_epoch);
    }
    row.finish(group.members.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_are_listed_by_role() {
        let active = [("0".to_owned(), vec![0, 1]), ("1".to_owned(), vec![0])].into();
        let found =
            ThreadTasks { active, standby: [("1".to_owned(), vec![1])].into(), ..ThreadTasks::default() };
        assert_eq!(tasks(&found, ""), "ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 1:[1]; ");
        assert_eq!(tasks(&ThreadTasks::default(), "TARGET-"), "");
    }
}
