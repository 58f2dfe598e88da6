//! `drave group`

mod dead_letters;
mod delete;
mod list;
mod outcomes;
mod progress;
mod prune;
mod redrive;
mod seek;

use crate::operations::completion::{group_names, topic_names};
use crate::operations::groups::{SeekTarget, lag, leaders_of, ordered_among};
use crate::operations::partitions::{PartitionChoice, RecordPlace};
use crate::operations::position::{POSITIONS, Position};
use crate::operations::target::ClusterArgs;
use crate::terminal::duration::parse_duration;
use crate::terminal::error::CommandError;
use crate::terminal::output::{Table, clear_terminal, is_stdout_closed};
use crate::terminal::screen::Screen;
use clap::{Args, Subcommand};
use clap_complete::engine::ArgValueCompleter;
use client::{ClusterClient, DescribedShareGroup, GroupConsumer, NamedPartition, OffsetAt};
use common::types::counted;
use dead_letters::{ShownLetters, dead_letters};
use delete::delete;
use list::list;
use outcomes::{OUTCOME_COLUMNS, add_outcomes, outcome_cells};
use progress::{add_summary, name_idle_members, state_text};
use prune::prune;
use redrive::{discard, redrive};
use seek::{NewGroupType, plan_seek, seek};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;

const WATCH_INTERVAL: Duration = Duration::from_secs(2);
const SHARE_COLUMNS: &[&str] = &[
    "topic",
    "partition",
    "start",
    "end",
    "lag",
    "shared_by",
    "hosts",
    "accepted",
    "filtered",
    "dead_lettered",
    "dropped",
    "expired",
    "redriven",
    "skipped",
    "counted_since",
];

#[derive(Clone, Debug, Args)]
pub struct GroupArgs {
    #[command(subcommand)]
    action: GroupAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum GroupAction {
    /// Lists the groups. A table also shows their members and lag
    List {
        /// Adds the number of members and the lag in any output format, and waits until all groups are measured
        #[arg(long)]
        lag: bool,
    },
    /// Shows a group's offsets, consumer lag and members
    #[command(alias = "describe")]
    Show {
        /// The name of the group
        #[arg(add = ArgValueCompleter::new(group_names))]
        group: String,
        /// Refreshes the output every two seconds
        #[arg(short, long)]
        watch: bool,
        /// Lists the members instead of the partitions
        #[arg(long)]
        members: bool,
    },
    /// Resets the committed offsets of a group with no active members
    Seek {
        /// The name of the group
        #[arg(add = ArgValueCompleter::new(group_names))]
        group: String,
        #[arg(long, value_name = "position", help = format!("The next record to consume: {POSITIONS}"), allow_hyphen_values = true, required_unless_present = "by")]
        to: Option<Position>,
        /// Shifts the offsets by this many records: 1 skips a record, -1 consumes the last one again
        #[arg(long, value_name = "records", allow_negative_numbers = true, conflicts_with = "to")]
        by: Option<i64>,
        /// Resets only these topics, or partitions such as orders:0,1, even if the group has not consumed them yet
        #[arg(short, long = "topic", value_name = "topic", add = ArgValueCompleter::new(topic_names))]
        topics: Vec<PartitionChoice>,
        /// Creates the group with this type if it does not exist
        #[arg(long, value_name = "type", requires = "topics")]
        create: Option<NewGroupType>,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Shows a share group's most recent dead letters and why each record failed
    DeadLetters {
        /// The name of the group
        #[arg(add = ArgValueCompleter::new(group_names))]
        group: String,
        /// The number of dead letters to show from each partition of the dead-letter topic
        #[arg(long, value_name = "records", default_value_t = 100)]
        count: u32,
    },
    /// Redelivers records from a share group's dead-letter topic (DLQ) to that group
    Redrive {
        /// The name of the group
        #[arg(add = ArgValueCompleter::new(group_names))]
        group: String,
        /// Redrives only this record. Defaults to all records dead-lettered since the last redrive
        #[arg(long, value_name = "topic:partition:offset")]
        record: Option<RecordPlace>,
        /// Includes failed records whose dead letters have been deleted, or were already read by an earlier redrive
        #[arg(long, conflicts_with = "record")]
        all: bool,
    },
    /// Permanently discards dead-lettered records: they cannot be redriven, and queues no longer retain them
    Discard {
        /// The name of the group
        #[arg(add = ArgValueCompleter::new(group_names))]
        group: String,
        /// Discards only this record. Defaults to all of the share group's dead-lettered records
        #[arg(long, value_name = "topic:partition:offset")]
        record: Option<RecordPlace>,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Deletes groups with no active members
    Delete {
        /// The names of the groups
        #[arg(required = true, add = ArgValueCompleter::new(group_names))]
        groups: Vec<String>,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Deletes abandoned groups, except those that a queue, a mirror or a transaction needs
    Prune {
        /// Deletes only groups that have had neither members nor commits for this long, such as 1d
        #[arg(long, value_name = "duration", value_parser = parse_duration)]
        unused_for: Duration,
        /// Deletes only groups whose name starts with this text
        #[arg(long, value_name = "text")]
        prefix: Option<String>,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
}

impl GroupArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        match self.action {
            GroupAction::List { lag } => list(cluster, screen, lag).await?,
            GroupAction::Show { group, members, watch: false } => {
                let table = show(cluster, screen, &group, members).await?;
                screen.show(table)?;
            }
            GroupAction::Show { group, members, .. } => {
                screen.need_terminal()?;
                screen.on_interrupt("stopped watching the group");
                loop {
                    let table = show(cluster, screen, &group, members).await?;
                    clear_terminal()?;
                    screen.show(table)?;
                    if is_stdout_closed() {
                        break;
                    }
                    sleep(WATCH_INTERVAL).await;
                }
            }
            GroupAction::Seek { group, to, by, topics, create, yes } => {
                let to = by.map_or(SeekTarget::To(to.unwrap_or(Position::End)), SeekTarget::By);
                let plan = plan_seek(cluster, &group, to, topics).await?;
                seek(cluster, screen, &group, plan, create, yes).await?;
            }
            GroupAction::DeadLetters { group, count } => {
                let part = ShownLetters::on(screen, count);
                screen.show(dead_letters(cluster, &group, part).await?)?;
            }
            GroupAction::Redrive { group, record, all } => {
                redrive(cluster, screen, &group, record, all).await?
            }
            GroupAction::Discard { group, record, yes } => {
                discard(cluster, screen, &group, record, yes).await?
            }
            GroupAction::Delete { groups, yes } => delete(cluster, screen, &groups, yes).await?,
            GroupAction::Prune { unused_for, prefix, yes } => {
                prune(cluster, screen, &prefix.unwrap_or_default(), unused_for, yes).await?
            }
        }
        Ok(())
    }
}

fn member_table(members: &[GroupConsumer]) -> Table {
    let mut table = Table::new(&["member", "client", "host", "partitions"]);
    for GroupConsumer { id, client_id, host, partitions, .. } in members {
        let partitions = partitions.iter().map(|(topic, index)| format!("{topic}-{index}"));
        table.push([
            id.as_str().into(),
            client_id.as_str().into(),
            host.as_str().into(),
            partitions.collect(),
        ]);
    }
    table
}

async fn show(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    group: &str,
    lists_members: bool,
) -> Result<Table, CommandError> {
    match cluster.share_group(group).await? {
        Some(shared) if lists_members => Ok(member_table(&shared.members)),
        Some(shared) => show_shared(cluster, screen, group, &shared).await,
        None if lists_members => Ok(member_table(&cluster.group(group).await?.members)),
        None => show_consumers(cluster, screen, group).await,
    }
}

async fn show_consumers(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    name: &str,
) -> Result<Table, CommandError> {
    let (group, rows) = lag(cluster, name).await?;
    let mut table = Table::new(&["topic", "partition", "offset", "end", "lag", "client", "host"]);
    add_summary(cluster, name, &group, &rows, &mut table).await?;
    name_idle_members(screen, &mut table, &group.members)?;
    for row in rows {
        let owner = row.owner.as_ref();
        table.push([
            row.place.0.as_str().into(),
            row.place.1.into(),
            row.committed.into(),
            row.end.into(),
            row.lag().into(),
            owner.map(|member| member.client_id.as_str()).into(),
            owner.map(|member| member.host.as_str()).into(),
        ]);
    }
    Ok(table)
}

/// Several members of a share group can read the same partition.
async fn show_shared(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    name: &str,
    group: &DescribedShareGroup,
) -> Result<Table, CommandError> {
    let offsets = cluster.shared_offsets(name).await?;
    let mut readers: BTreeMap<&NamedPartition, Vec<&GroupConsumer>> =
        offsets.keys().map(|place| (place, vec![])).collect();
    for member in &group.members {
        member.partitions.iter().for_each(|place| readers.entry(place).or_default().push(member));
    }
    let leaders = leaders_of(cluster, &readers.keys().copied().collect()).await?;
    let ends = cluster.offsets(&leaders, OffsetAt::End).await?;
    let in_flight = cluster.records_in_flight(&leaders, name).await?;
    let mut table = Table::with_remarks(SHARE_COLUMNS, OUTCOME_COLUMNS);
    table.add_heading(state_text(&group.state, group.members.len()));
    if cluster.has_sqs_workers(&leaders, name).await? {
        table.add_heading("SQS workers are active, which are not members".to_owned());
    }
    if !ordered_among(cluster, &[name.to_owned()]).await.is_empty() {
        table.add_heading("order: by key".to_owned());
    }
    add_outcomes(&mut table, &Vec::from_iter(offsets.values().filter_map(|offsets| offsets.outcomes)));
    name_idle_members(screen, &mut table, &group.members)?;
    for ((topic, partition), records) in in_flight.iter().filter(|(_, records)| **records > 0) {
        table.add_heading(format!("in flight: {} from {topic}-{partition}", counted(records, "record")));
    }
    for (place, readers) in &readers {
        let offsets = offsets.get(*place).cloned().unwrap_or_default();
        let unreadable = offsets.error.map(|error| format!("cannot read the offsets: {error}"));
        if let Some(problem) = offsets.problem.or(unreadable) {
            screen.warn(format!("{}-{}: {problem}", place.0, place.1))?;
        }
        let of_readers = |text: fn(&GroupConsumer) -> &str| {
            let texts: Vec<&str> = readers.iter().map(|reader| text(reader)).collect();
            Some(texts).filter(|texts| !texts.is_empty())
        };
        let [accepted, filtered, dead_lettered, dropped, expired, redriven, skipped, since] =
            outcome_cells(offsets.outcomes);
        table.push([
            place.0.as_str().into(),
            place.1.into(),
            offsets.start.into(),
            ends.get(*place).copied().into(),
            offsets.lag.into(),
            of_readers(|reader| &reader.client_id).into(),
            of_readers(|reader| &reader.host).into(),
            accepted,
            filtered,
            dead_lettered,
            dropped,
            expired,
            redriven,
            skipped,
            since,
        ]);
    }
    if screen.prints_tables() {
        table.clear_remarks();
    }
    Ok(table)
}
