//! The commands that the console of a broker runs for its users.
//!
//! A page shows the same words that it sends, so that a user can repeat a change in a terminal. Commands that need
//! files, reach other clusters or never end are absent.

use crate::commands::acl::AclArgs;
use crate::commands::backup::BackupArgs;
use crate::commands::balancer::BalancerArgs;
use crate::commands::config::ConfigArgs;
use crate::commands::disk::DiskArgs;
use crate::commands::group::GroupArgs;
use crate::commands::mirror::MirrorArgs;
use crate::commands::node::NodeArgs;
use crate::commands::partition::PartitionArgs;
use crate::commands::produce::ProduceArgs;
use crate::commands::queue::QueueArgs;
use crate::commands::quota::QuotaArgs;
use crate::commands::schemas::SchemaArgs;
use crate::commands::status::StatusArgs;
use crate::commands::table::TableArgs;
use crate::commands::topic::TopicArgs;
use crate::commands::user::UserArgs;
use crate::terminal::error::CommandError;
use crate::terminal::screen::{CommandPage, Screen};
use clap::{CommandFactory, Parser, Subcommand};
use client::{ClusterClient, NamedPartition};
use futures_util::future::LocalBoxFuture;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;

/// The output for the page, and the partitions for [`crate::elect_when_moved`].
type CommandOutcome = (Value, Vec<NamedPartition>);

/// A request of a page to run a command.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct ConsoleCommand {
    /// The words after `drave`.
    pub words: Vec<String>,
    /// Stands for standard input.
    input: String,
    /// The user has seen the plan of the change, and wants it.
    pub is_confirmed: bool,
    /// The consequences that came with the confirmed plan.
    consequences: Option<BTreeSet<String>>,
}

#[derive(Debug, Parser)]
#[command(name = "drave", no_binary_name = true, disable_help_subcommand = true)]
struct ConsoleProgram {
    #[command(subcommand)]
    command: PageCommand,
}

#[derive(Debug, Subcommand)]
enum PageCommand {
    Topic(TopicArgs),
    Group(GroupArgs),
    Queue(QueueArgs),
    Produce(ProduceArgs),
    Config(ConfigArgs),
    Acl(AclArgs),
    User(UserArgs),
    Quota(QuotaArgs),
    Partition(PartitionArgs),
    Node(NodeArgs),
    Status(StatusArgs),
    Disk(DiskArgs),
    Backup(BackupArgs),
    Balancer(BalancerArgs),
    Mirror(MirrorArgs),
    Schema(SchemaArgs),
    Table(TableArgs),
}

impl ConsoleCommand {
    /// The name of the command, such as `topic delete`. Its arguments can contain secrets.
    pub fn action(&self) -> Option<String> {
        let matches = ConsoleProgram::command().try_get_matches_from(&self.words).ok()?;
        let (mut names, mut current) = (vec![], &matches);
        while let Some((name, inner)) = current.subcommand() {
            names.push(name);
            current = inner;
        }
        Some(names.join(" "))
    }

    /// The topic to which the command writes records, if it does.
    pub fn written_topic(&self) -> Option<String> {
        match ConsoleProgram::try_parse_from(&self.words).ok()?.command {
            PageCommand::Produce(args) => Some(args.topic),
            _ => None,
        }
    }

    /// Runs the command, or returns the plan of a change that is not confirmed. Numbers in the result are texts.
    pub fn run(
        self,
        cluster: &mut ClusterClient,
    ) -> LocalBoxFuture<'_, Result<CommandOutcome, CommandError>> {
        Box::pin(async move {
            let program = ConsoleProgram::try_parse_from(self.words);
            let command = program.map_err(CommandError::from_parser)?.command;
            let page = CommandPage {
                is_confirmed: self.is_confirmed,
                input: self.input,
                consequences: self.consequences,
                ..CommandPage::default()
            };
            let mut screen = Screen::Page(page);
            let is_plan = match command.perform(cluster, &mut screen).await {
                Ok(()) => false,
                Err(CommandError::Unconfirmed) => true,
                Err(error) => return Err(error),
            };
            Ok(match screen {
                Screen::Page(mut page) => {
                    let reassigned = std::mem::take(&mut page.reassigned);
                    (page.into_json(is_plan), reassigned)
                }
                Screen::Terminal(_) => (Value::Null, vec![]),
            })
        })
    }
}

impl PageCommand {
    async fn perform(self, cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
        match self {
            PageCommand::Topic(args) => args.perform(cluster, screen).await,
            PageCommand::Group(args) => args.perform(cluster, screen).await,
            PageCommand::Queue(args) => args.perform(cluster, screen).await,
            PageCommand::Produce(args) => args.perform(cluster, screen).await,
            PageCommand::Config(args) => args.perform(cluster, screen).await,
            PageCommand::Acl(args) => args.perform(cluster, screen).await,
            PageCommand::User(args) => args.perform(cluster, screen).await,
            PageCommand::Quota(args) => args.perform(cluster, screen).await,
            PageCommand::Partition(args) => args.perform(cluster, screen).await,
            PageCommand::Node(args) => args.perform(cluster, screen).await,
            PageCommand::Status(args) => args.perform(cluster, screen).await,
            PageCommand::Balancer(args) => args.perform(cluster, screen).await,
            PageCommand::Mirror(args) => args.perform(cluster, screen).await,
            PageCommand::Backup(args) => args.perform(cluster, screen).await,
            PageCommand::Schema(args) => args.perform(cluster, screen).await,
            PageCommand::Table(args) => args.perform(cluster, screen).await,
            PageCommand::Disk(args) => args.perform(cluster, screen).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_known(line: &str) -> bool {
        ConsoleProgram::try_parse_from(line.split(' ')).is_ok()
    }

    #[test]
    fn pages_have_no_commands_for_files_and_other_clusters() {
        for line in [
            "topic create orders --partitions 3",
            "group seek readers --to @1700000000000 --topic orders:0",
            "produce orders --again orders:3:17",
            "quota set --user al producer_byte_rate=10MB",
            "queue create jobs --group workers",
            "partition moving",
            "status",
        ] {
            assert!(is_known(line), "{line}");
        }
        for line in [
            "debug bundle",
            "import /data",
            "check --dir /data",
            "context list",
            "links /tmp",
            "manual /tmp",
            "serve",
            "consume t",
        ] {
            assert!(!is_known(line), "{line}");
        }
    }
}
