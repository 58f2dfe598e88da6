//! The command line of `drave`: its commands, and the help that is derived from them.

pub mod completion;
pub mod dev;
mod examples;
mod help;
mod manual;
pub mod unknown_word;

use crate::commands::check::MetadataLogCheck;
use crate::operations::health::{announce_outage, explain_outage};
use crate::operations::log_dir::{METADATA_LOSS, MetadataLoss};
use crate::operations::schemas::decoder::GroupRecordDecoder;
use crate::terminal::error::CommandError;
use crate::{commands, kafka, terminal};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use config::Args;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::OnceLock;

/// The release with its commit.
static VERSION: OnceLock<String> = OnceLock::new();

/// The arguments of the program: a command, or those of the server.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "drave",
    version = Program::release(),
    about = "A Kafka-compatible message broker and a command-line client for any Kafka cluster",
    after_help = config::AFTER_HELP,
    mut_subcommands = examples::with_examples,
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
    Topic(commands::topic::TopicArgs),
    /// Lists, shows and deletes consumer groups and share groups, and resets their offsets
    Group(commands::group::GroupArgs),
    /// Lists, shows, creates, changes and deletes work queues with retries and dead letters
    Queue(commands::queue::QueueArgs),
    /// Consumes records from topics and prints them
    Consume(commands::consume::ConsumeArgs),
    /// Produces lines from standard input to a topic
    Produce(commands::produce::ProduceArgs),
    /// Lists, registers, checks, compares, exports, imports and verifies schemas
    Schema(commands::schemas::SchemaArgs),
    /// Creates, lists, shows and drops the Iceberg tables of topics, and prints a statement that queries one
    Table(commands::table::TableArgs),
    /// Shows and changes settings
    Config(commands::config::ConfigArgs),
    /// Lists, adds and deletes ACLs
    Acl(commands::acl::AclArgs),
    /// Manages SCRAM users
    User(commands::user::UserArgs),
    /// Lists and sets client quotas
    Quota(commands::quota::QuotaArgs),
    /// Balances and reassigns partitions
    Partition(commands::partition::PartitionArgs),
    /// Reports cluster problems, their impact and how to fix them
    Status(commands::status::StatusArgs),
    /// Verifies the stored data of a cluster or a stopped node; running nodes repair any damage
    Check(commands::check::CheckArgs),
    /// Shows the free space in each log directory, and the largest topics
    Disk(commands::disk::DiskArgs),
    /// Creates, verifies and deletes backups in the object store, and restores a cluster or a topic from them
    Backup(commands::backup::BackupArgs),
    /// Shows, pauses and resumes automatic balancing
    Balancer(commands::balancer::BalancerArgs),
    /// Mirrors another Kafka or Drave cluster with the same offsets, for a migration or as a standby
    Mirror(commands::mirror::MirrorArgs),
    /// Lists the clients with the most traffic
    Client(commands::client_list::ClientArgs),
    /// Lists, drains and decommissions brokers, and confirms their clocks
    Node(commands::node::NodeArgs),
    /// Lists feature levels, and raises them after an upgrade
    Feature(commands::feature::FeatureArgs),
    /// Exits successfully if the cluster is ready to serve clients
    Ready(commands::ready::ReadyArgs),
    /// Imports records from the log directory of a stopped Kafka or Drave node
    Import(commands::import::ImportArgs),
    /// Collects information for bug reports
    Debug(commands::debug::DebugArgs),
    /// Manages saved cluster addresses and connection settings
    Context(commands::context::ContextArgs),
    /// Signs you in to a context through its identity provider
    Login(commands::login::LoginArgs),
    /// Forgets the tokens of `drave login`
    Logout(commands::login::LogoutArgs),
    /// Prints a completion script for a shell: bash, zsh, fish, elvish or powershell
    Completion {
        /// bash, zsh, fish, elvish or powershell
        shell: String,
    },
    /// Writes a man page for each command to a directory
    Manual {
        /// The directory to write to
        #[arg(value_name = "DIRECTORY")]
        folder: PathBuf,
    },
    /// Creates symbolic links to this binary, named after Kafka's tools
    Links {
        /// The directory to write to
        #[arg(value_name = "DIRECTORY")]
        folder: PathBuf,
        /// The binary that the links point to. Defaults to this binary
        #[arg(long, value_name = "binary")]
        to: Option<PathBuf>,
    },
    /// Runs a disposable cluster for tests, on free ports
    Dev(dev::DevArgs),
    /// Starts the server; this is the default when no command is given
    Serve(Args),
}

/// The options of [`crate::operations::target::ClusterArgs`], which belong to the commands.
const CLUSTER_OPTIONS: &[&str] =
    &["-b", "--bootstrap", "--bootstrap-server", "--command-config", "--context", "-o", "--output"];

impl Program {
    /// Adds a commit to the output of `--version`, unless it is empty.
    pub fn set_commit(commit: &str) {
        if !commit.is_empty() {
            VERSION.get_or_init(|| format!("{} ({commit})", env!("CARGO_PKG_VERSION")));
        }
    }

    /// The release, with its commit if that is known.
    pub fn release() -> &'static str {
        VERSION.get().map_or(env!("CARGO_PKG_VERSION"), String::as_str)
    }

    /// Enables `drave node mark metadata-lost`.
    pub fn set_metadata_loss(accept: MetadataLoss) {
        METADATA_LOSS.get_or_init(|| accept);
    }

    /// Parses a command line, in which the options for the cluster may precede the command.
    pub fn from_words(mut words: Vec<OsString>) -> Result<Program, clap::Error> {
        let mut command = 1;
        while let Some(word) = words.get(command).and_then(|word| word.to_str())
            && CLUSTER_OPTIONS.contains(&word.split('=').next().unwrap_or_default())
        {
            command += if word.contains('=') { 1 } else { 2 };
        }
        if let Some(moved) = words.get_mut(1..=command) {
            moved.rotate_right(1);
        }
        // The word is the mistake, not the options before it.
        if command > 1 && command < words.len() && unknown_word::unknown_word(words[1].as_ref()).is_some() {
            words.truncate(2);
        }
        let mut program = help::with_groups(Program::command()).term_width(terminal::output::help_width());
        let matches = program.try_get_matches_from_mut(words)?;
        Program::from_arg_matches(&matches).map_err(|error| error.format(&mut program))
    }
}

impl ProgramCommand {
    /// Runs a command other than [`ProgramCommand::Serve`] and [`ProgramCommand::Dev`].
    pub fn run(
        self,
        check_metadata_log: MetadataLogCheck,
        group_records: GroupRecordDecoder,
    ) -> Result<(), CommandError> {
        terminal::stop_signals::report_interrupts()?;
        match self {
            ProgramCommand::Completion { shell } => return completion::print_script(&shell),
            ProgramCommand::Manual { folder } => return manual::write_pages(&folder),
            ProgramCommand::Links { folder, to } => return kafka::create_links(&folder, to),
            _ => {}
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let explains_itself =
            matches!(self, ProgramCommand::Status(_) | ProgramCommand::Ready(_) | ProgramCommand::Login(_));
        // These run for long, and report their own delays.
        let is_stream = matches!(self, ProgramCommand::Consume(_) | ProgramCommand::Produce(_));
        let command = async {
            match self {
                ProgramCommand::Topic(args) => args.run().await,
                ProgramCommand::Group(args) => args.run().await,
                ProgramCommand::Queue(args) => args.run().await,
                ProgramCommand::Consume(args) => args.run(group_records).await,
                ProgramCommand::Produce(args) => args.run().await,
                ProgramCommand::Schema(args) => args.run().await,
                ProgramCommand::Table(args) => args.run().await,
                ProgramCommand::Config(args) => args.run().await,
                ProgramCommand::Acl(args) => args.run().await,
                ProgramCommand::User(args) => args.run().await,
                ProgramCommand::Quota(args) => args.run().await,
                ProgramCommand::Partition(args) => args.run().await,
                ProgramCommand::Status(args) => args.run().await,
                ProgramCommand::Check(args) => args.run(check_metadata_log).await,
                ProgramCommand::Disk(args) => args.run().await,
                ProgramCommand::Balancer(args) => args.run().await,
                ProgramCommand::Mirror(args) => args.run().await,
                ProgramCommand::Backup(args) => args.run().await,
                ProgramCommand::Client(args) => args.run().await,
                ProgramCommand::Node(args) => args.run().await,
                ProgramCommand::Feature(args) => args.run().await,
                ProgramCommand::Ready(args) => args.run().await,
                ProgramCommand::Import(args) => args.run().await,
                ProgramCommand::Debug(args) => args.run().await,
                ProgramCommand::Context(args) => args.run(),
                ProgramCommand::Login(args) => args.log_in().await,
                ProgramCommand::Logout(args) => args.log_out().await,
                ProgramCommand::Completion { .. }
                | ProgramCommand::Manual { .. }
                | ProgramCommand::Links { .. }
                | ProgramCommand::Dev(_)
                | ProgramCommand::Serve(_) => Ok(()),
            }
        };
        let mut outcome = runtime.block_on(async {
            tokio::select! {
                biased;
                outcome = command => outcome,
                never = announce_outage(), if !explains_itself && !is_stream => match never {},
            }
        });
        if !explains_itself {
            outcome = outcome.map_err(|error| runtime.block_on(explain_outage(error)));
        }
        runtime.block_on(transport::oauth::finish_rotation());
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

    #[test]
    fn options_for_the_cluster_may_precede_the_command() {
        for (line, is_valid) in [
            ("--context prod topic list", true),
            ("-b one:9092 --output=json status", true),
            ("--override node.id=1", true),
            ("--context prod", false),
        ] {
            let words = ["drave"].into_iter().chain(line.split(' ')).map(Into::into).collect();
            assert_eq!(Program::from_words(words).is_ok(), is_valid, "{line}");
        }
    }
}
