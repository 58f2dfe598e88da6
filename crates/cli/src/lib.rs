//! Commands for any Kafka cluster. They run without the server, in a runtime of one thread.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod acl;
mod acl_resources;
mod balance;
mod client;
mod client_list;
mod completion;
mod config;
mod console;
mod consume;
mod consume_shared;
mod context;
mod dead_letters;
mod debug;
mod delays;
mod disk;
mod duration;
mod error;
mod feature;
mod format;
mod group;
mod group_progress;
mod import;
mod interruption;
mod kafka;
mod local_time;
mod manual;
mod node;
mod output;
mod partition;
mod position;
mod produce;
mod progress;
mod quota;
mod ready;
mod record_lines;
mod redrive;
mod screen;
mod search;
mod setting;
mod status;
mod stop_signals;
mod target;
mod topic;
mod topic_copy;
mod topic_limits;
mod topic_restore;
mod unknown_word;
mod user;
mod waiting;

pub use client::{
    ClientError, ClusterClient, ClusterTopic, HostAnswer, HostBroker, OffsetAt, PartitionPlace,
    ProgressSample,
};
pub use completion::complete;
pub use console::{ConsoleClient, ConsoleCommand};
pub use error::CommandError;
pub use kafka::{KafkaTool, ToolFailed, kafka_tool};
pub use search::RecordFilter;
pub use unknown_word::unknown_word;

use clap::{Parser, Subcommand};
use common::config::Args;
use std::path::PathBuf;

/// The arguments of the program: a command, or those of the server.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "drave",
    version = env!("DRAVE_VERSION"),
    about = "A Kafka-compatible log server, and commands for any Kafka cluster",
    after_help = common::config::AFTER_HELP,
    args_conflicts_with_subcommands = true,
    subcommand_precedence_over_arg = true
)]
pub struct Program {
    #[command(subcommand)]
    pub command: Option<ProgramCommand>,
    #[command(flatten)]
    pub server: Args,
}

#[derive(Clone, Debug, Subcommand)]
pub enum ProgramCommand {
    /// Lists, shows, creates, changes, empties, deletes and restores topics
    Topic(topic::TopicArgs),
    /// Lists and shows consumer groups and share groups, moves their offsets and deletes them
    Group(group::GroupArgs),
    /// Prints records of topics
    Consume(consume::ConsumeArgs),
    /// Writes lines from standard input to a topic
    Produce(produce::ProduceArgs),
    /// Shows and changes settings
    Config(config::ConfigArgs),
    /// Lists, adds and deletes ACLs
    Acl(acl::AclArgs),
    /// Manages SCRAM users
    User(user::UserArgs),
    /// Lists and sets limits for clients
    Quota(quota::QuotaArgs),
    /// Distributes partitions evenly, and moves them
    Partition(partition::PartitionArgs),
    /// Names the problems of the cluster, their consequences and remedies
    Status(status::StatusArgs),
    /// Shows the free space of the log directories, and the largest topics
    Disk(disk::DiskArgs),
    /// Lists the clients with the most traffic
    Client(client_list::ClientArgs),
    /// Lists the brokers, moves all partitions away from one, and removes it
    Node(node::NodeArgs),
    /// Lists feature levels, and raises them after an upgrade
    Feature(feature::FeatureArgs),
    /// Succeeds if the cluster serves clients
    Ready(ready::ReadyArgs),
    /// Copies the records of a stopped node of Kafka or Drave from its log directory
    Import(import::ImportArgs),
    /// Collects information for bug reports
    Debug(debug::DebugArgs),
    /// Stores the addresses and settings of clusters
    Context(context::ContextArgs),
    /// Prints a completion script for a shell: bash, zsh, fish, elvish or powershell
    Completion { shell: String },
    /// Writes a manual page for each command to a folder
    Manual { folder: PathBuf },
    /// Creates links to this program with the names of Kafka's tools
    Links {
        folder: PathBuf,
        /// The program that the links name. By default this one
        #[arg(long, value_name = "program")]
        to: Option<PathBuf>,
    },
    /// Starts the server; the same as without a command
    Serve(Args),
}

impl ProgramCommand {
    /// Runs a command other than [`ProgramCommand::Serve`].
    pub fn run(self) -> Result<(), CommandError> {
        stop_signals::report_interrupts()?;
        match self {
            ProgramCommand::Completion { shell } => return completion::print_script(&shell),
            ProgramCommand::Manual { folder } => return manual::write_pages(&folder),
            ProgramCommand::Links { folder, to } => return kafka::create_links(&folder, to),
            _ => {}
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let outcome = runtime.block_on(async {
            match self {
                ProgramCommand::Topic(args) => args.run().await,
                ProgramCommand::Group(args) => args.run().await,
                ProgramCommand::Consume(args) => args.run().await,
                ProgramCommand::Produce(args) => args.run().await,
                ProgramCommand::Config(args) => args.run().await,
                ProgramCommand::Acl(args) => args.run().await,
                ProgramCommand::User(args) => args.run().await,
                ProgramCommand::Quota(args) => args.run().await,
                ProgramCommand::Partition(args) => args.run().await,
                ProgramCommand::Status(args) => args.run().await,
                ProgramCommand::Disk(args) => args.run().await,
                ProgramCommand::Client(args) => args.run().await,
                ProgramCommand::Node(args) => args.run().await,
                ProgramCommand::Feature(args) => args.run().await,
                ProgramCommand::Ready(args) => args.run().await,
                ProgramCommand::Import(args) => args.run().await,
                ProgramCommand::Debug(args) => args.run().await,
                ProgramCommand::Context(args) => args.run(),
                ProgramCommand::Completion { .. }
                | ProgramCommand::Manual { .. }
                | ProgramCommand::Links { .. }
                | ProgramCommand::Serve(_) => Ok(()),
            }
        });
        // Does not wait for a lookup of a host name.
        runtime.shutdown_background();
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_names_a_setting() {
        for (line, is_valid) in [
            ("topic set orders", false),
            ("topic set orders retention.ms=1", true),
            ("topic set orders --reset retention.ms", true),
            ("topic set orders retention.ms=1 --partitions 3", true),
            ("config set topic orders", false),
            ("config set topic orders retention.ms=1 --reset retention.bytes", true),
        ] {
            let words = ["drave"].into_iter().chain(line.split(' '));
            assert_eq!(Program::try_parse_from(words).is_ok(), is_valid, "{line}");
        }
    }
}
