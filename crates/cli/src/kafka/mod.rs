//! Kafka's own tools: a link to the program with the name of a tool accepts its options and prints its columns.

mod acls;
mod assignment_file;
mod broker_api_versions;
mod cluster;
mod columns;
mod configs;
mod console;
mod console_consumer;
mod console_producer;
mod console_share_consumer;
mod consumer_groups;
mod delegation_tokens;
mod delete_records;
mod features;
mod get_offsets;
mod leader_election;
mod links;
mod log_dirs;
mod metadata_quorum;
mod reassign_partitions;
mod record_formatter;
mod releases;
mod share_groups;
mod storage_tool;
mod streams_groups;
#[cfg(test)]
mod tests;
mod topics;

pub(crate) use links::create_links;

use crate::terminal::error::CommandError;
use crate::terminal::output::{help_width, print_parser_answer, stdout, tell_lines};
use crate::terminal::stop_signals::report_interrupts;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Args, Parser};
use client::ClusterClient;
use common::types::{ErrorCode, configured_pattern, decode_text, without_quotes};
use config::ClientConfig;
use regex::Regex;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt::Display;
use std::io::Write;
use std::path::{Path, PathBuf};

/// Runs a tool with the arguments of the process. The error has been printed.
pub type KafkaTool = fn(Vec<OsString>) -> Result<(), ToolFailed>;

/// The tools by name, without `.sh`.
const TOOLS: &[(&str, KafkaTool)] = &[
    ("kafka-topics", run::<topics::TopicsOptions>),
    ("kafka-console-consumer", run::<console_consumer::ConsumerOptions>),
    ("kafka-console-share-consumer", run::<console_share_consumer::ShareConsumerOptions>),
    ("kafka-console-producer", run::<console_producer::ProducerOptions>),
    ("kafka-consumer-groups", run::<consumer_groups::GroupsOptions>),
    ("kafka-share-groups", run::<share_groups::ShareGroupsOptions>),
    ("kafka-streams-groups", run::<streams_groups::StreamsGroupsOptions>),
    ("kafka-configs", run::<configs::ConfigsOptions>),
    ("kafka-cluster", run::<cluster::ClusterOptions>),
    ("kafka-get-offsets", run::<get_offsets::OffsetsOptions>),
    ("kafka-acls", run::<acls::AclsOptions>),
    ("kafka-delegation-tokens", run::<delegation_tokens::TokensOptions>),
    ("kafka-delete-records", run::<delete_records::DeleteOptions>),
    ("kafka-leader-election", run::<leader_election::ElectionOptions>),
    ("kafka-log-dirs", run::<log_dirs::LogDirsOptions>),
    ("kafka-broker-api-versions", run::<broker_api_versions::VersionsOptions>),
    ("kafka-metadata-quorum", run::<metadata_quorum::QuorumOptions>),
    ("kafka-reassign-partitions", run::<reassign_partitions::ReassignOptions>),
    ("kafka-features", run::<features::FeaturesOptions>),
    ("kafka-storage", run::<storage_tool::StorageOptions>),
];

/// The options of a tool.
trait ToolOptions: Parser {
    /// The text before an error.
    const FAILURE: &'static str;
    /// Options that only Kafka's tool has, with the way to the same result.
    const MISSING: &'static [(&'static str, &'static str)] = &[];
    /// Options of Kafka's tool that change no result, with or without a value. They are accepted.
    const WITHOUT_EFFECT: &'static [&'static str] = &[];

    /// The arguments as clap should read them.
    fn prepared(args: Vec<OsString>) -> Vec<OsString> {
        args
    }

    async fn run(self) -> Result<(), CommandError>;
}

/// A tool of Kafka exits with 1 after every error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ToolFailed;

/// The tool that `program` names, which is the path by which the process was started.
pub fn kafka_tool(program: &Path) -> Option<KafkaTool> {
    let name = program.file_name()?.to_str()?;
    let name = name.strip_suffix(".sh").unwrap_or(name);
    TOOLS.iter().find(|(tool, _)| *tool == name).map(|(_, run)| *run)
}

fn run<T: ToolOptions>(args: Vec<OsString>) -> Result<(), ToolFailed> {
    let options = match parse::<T>(T::prepared(args)) {
        Ok(options) => options,
        Err(answer) => {
            print_parser_answer(&answer);
            return if answer.use_stderr() { Err(ToolFailed) } else { Ok(()) };
        }
    };
    let runtime =
        report_interrupts().and_then(|()| tokio::runtime::Builder::new_current_thread().enable_all().build());
    runtime.map_err(CommandError::from).and_then(|runtime| runtime.block_on(options.run())).map_err(|error| {
        let _ = tell_lines(&format!("{}{}", T::FAILURE, error.message()));
        ToolFailed
    })
}

/// The tools for consumer groups and share groups print errors of the cluster like results. Kafka's then exit with 0.
/// These do so only if the error answers the question: `describes_one` group, which does not exist.
fn print_failure(
    failure: &str,
    describes_one: bool,
    outcome: Result<(), CommandError>,
) -> Result<(), CommandError> {
    match outcome {
        Ok(()) | Err(CommandError::Usage(_) | CommandError::Io(_) | CommandError::Reported) => outcome,
        Err(error) => {
            writeln!(stdout(), "{failure}{error}")?;
            let is_absent = match &error {
                CommandError::Client(error) => error.code() == Some(ErrorCode::GroupIdNotFound),
                error => matches!(error, CommandError::NotFound(_)),
            };
            succeed_if(describes_one && is_absent)
        }
    }
}

/// Ends a tool that has printed its errors among its results.
fn succeed_if(is_complete: bool) -> Result<(), CommandError> {
    if is_complete { Ok(()) } else { Err(CommandError::Reported) }
}

/// Several tools of Kafka can connect to a controller.
const TO_CONTROLLERS: (&str, &str) =
    ("--bootstrap-controller", "use --bootstrap-server, because brokers forward requests to the controllers");

/// Every tool has `--version` and `--help`.
fn parse<T: ToolOptions>(args: Vec<OsString>) -> Result<T, clap::Error> {
    let mut command = T::command().version(env!("CARGO_PKG_VERSION")).term_width(help_width());
    command = command.args(T::WITHOUT_EFFECT.iter().copied().map(arg_without_effect));
    let parsed = command.try_get_matches_from_mut(args).and_then(|matches| T::from_arg_matches(&matches));
    parsed.map_err(|error| {
        let unknown = match error.get(ContextKind::InvalidArg) {
            Some(ContextValue::String(option)) if error.kind() == ErrorKind::UnknownArgument => option,
            _ => return error,
        };
        match T::MISSING.iter().chain([&TO_CONTROLLERS]).find(|(option, _)| option == unknown) {
            Some((option, instead)) => {
                command.error(ErrorKind::UnknownArgument, format!("{option} is not supported: {instead}"))
            }
            None => error,
        }
    })
}

fn arg_without_effect(name: &'static str) -> Arg {
    Arg::new(name)
        .long(name)
        .num_args(0..=1)
        .allow_hyphen_values(false)
        .help("Accepted for compatibility; has no effect")
}

/// The options that most tools have.
#[derive(Clone, Debug, Args)]
struct ConnectionOptions {
    /// Bootstrap addresses as host:port, separated by commas
    #[arg(long, value_name = "host:port")]
    bootstrap_server: String,
    /// A properties file with the client configuration
    #[arg(
        long,
        value_name = "file",
        aliases = ["admin.config", "consumer.config", "consumer-config", "producer.config", "producer-config"]
    )]
    command_config: Option<PathBuf>,
}

impl ConnectionOptions {
    async fn connect(&self) -> Result<ClusterClient, CommandError> {
        connect(&self.bootstrap_server, self.command_config.as_deref()).await
    }
}

async fn connect(bootstrap: &str, command_config: Option<&Path>) -> Result<ClusterClient, CommandError> {
    let config = command_config.map(ClientConfig::from_file).transpose();
    let config = config.map_err(CommandError::Usage)?.unwrap_or_default();
    let bootstrap = ClientConfig::addresses(bootstrap).map_err(CommandError::Usage)?;
    Ok(ClusterClient::connect(&ClientConfig { bootstrap, ..config }).await?)
}

/// A list of regular expressions, separated by commas, for the names of topics.
fn topic_pattern(list: &str) -> Result<Regex, CommandError> {
    let pattern = format!("^(?:{})$", without_quotes(&list.replace(',', "|")));
    configured_pattern(&pattern).map_err(|error| CommandError::Usage(error.to_string()))
}

/// A plan for 200,000 partitions takes about 30 MB.
const MAX_FILE_BYTES: u64 = 100 << 20;

/// The content of a JSON file.
fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T, CommandError> {
    let malformed = |error: &dyn Display| CommandError::Usage(format!("{}: {error}", path.display()));
    let bytes = config::read_limited(path, MAX_FILE_BYTES).map_err(|error| malformed(&error))?;
    let text = decode_text(&bytes).map_err(|why| malformed(&why))?;
    serde_json::from_str(&text).map_err(|error| malformed(&error))
}

/// The only version of Kafka's JSON files. It may be missing.
const JSON_VERSION: i32 = 1;

fn json_version() -> i32 {
    JSON_VERSION
}

fn check_version(version: i32) -> Result<(), CommandError> {
    match version {
        JSON_VERSION => Ok(()),
        _ => Err(CommandError::Usage(format!("Not supported version field value {version}"))),
    }
}

/// Fails if a list names something twice: only one of the two entries could take effect.
fn check_unique<T: Ord + Display>(list: &str, entries: impl Iterator<Item = T>) -> Result<(), CommandError> {
    let mut known = BTreeSet::new();
    for entry in entries {
        if known.contains(&entry) {
            return Err(CommandError::Usage(format!("{list}: {entry}")));
        }
        known.insert(entry);
    }
    Ok(())
}

/// Parses `k1=v1,k2=[v1,v2]`. As in Kafka, a comma separates two settings unless the next bracket closes.
fn parse_configs(text: &str) -> Result<Vec<(String, String)>, CommandError> {
    let mut configs = vec![];
    let mut begin = 0;
    for (at, _) in text.match_indices(',').chain([(text.len(), "")]) {
        if text[at..].find(['[', ']']).is_some_and(|bracket| text[at..][bracket..].starts_with(']')) {
            continue;
        }
        let setting = text[begin..at].trim();
        begin = at + 1;
        if !setting.is_empty() {
            configs.push(parse_config(setting)?);
        }
    }
    Ok(configs)
}

fn parse_config(setting: &str) -> Result<(String, String), CommandError> {
    // The value may be a password.
    let malformed = |key: &str| {
        CommandError::Usage(format!("{key}: expected key=value, or key=[value,value] for a list"))
    };
    let (key, value) = setting.split_once('=').ok_or_else(|| malformed("a setting is missing ="))?;
    let key = key.trim();
    let value = value.trim();
    let value = match value.strip_prefix('[') {
        Some(list) => list.strip_suffix(']').ok_or_else(|| malformed(key))?,
        None => value,
    };
    Ok((key.to_owned(), value.to_owned()))
}
