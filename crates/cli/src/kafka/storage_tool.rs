//! `kafka-storage.sh`: prepares the log directories of a node before its first start.
//!
//! A node does this by itself too. The tool serves scripts that choose the cluster id, and creates the first users.

use super::ToolOptions;
use super::features::print_dependencies;
use super::releases::Release;
use crate::client::WantedLevel;
use crate::error::CommandError;
use crate::output::{stderr, stdout};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::{Parser, Subcommand};
use common::config::security::Mechanism;
use common::config::{self, Args, BrokerConfig};
use common::types::Uuid;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};
use storage::checkpoint::MetaProperties;
use storage::dirs::{FormattedUser, write_bootstrap};
use storage::disk::{RealDisk, create_dir_durably};
use storage::kafka_uuid;
use transport::sasl::ScramHash;

/// The name of `metadata.version` 30, the level of a new cluster.
const RELEASE: &str = "4.3-IV0";
const DEFAULT_ITERATIONS: i32 = 4096;

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-storage.sh", about = "Formats and inspects log directories")]
pub struct StorageOptions {
    #[command(subcommand)]
    action: StorageAction,
}

#[derive(Clone, Debug, Subcommand)]
enum StorageAction {
    /// Print a random UUID
    RandomUuid,
    /// Get information about the Kafka log directories on this node
    Info {
        #[arg(short, long)]
        config: PathBuf,
    },
    /// Format the Kafka log directories on this node
    Format(FormatOptions),
    /// Look up the feature levels of a release
    VersionMapping {
        #[arg(short, long, default_value_t = Release::NEWEST)]
        release_version: Release,
    },
    /// Look up the dependencies of a feature level
    FeatureDependencies {
        #[arg(short, long = "feature", value_name = "feature=level", required = true)]
        features: Vec<WantedLevel>,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct FormatOptions {
    /// The Kafka configuration file to use
    #[arg(short, long)]
    config: PathBuf,
    /// The cluster ID to use
    #[arg(short = 't', long)]
    cluster_id: String,
    /// A user, for example 'SCRAM-SHA-256=[name=alice,password=…]'; may be repeated
    #[arg(short = 'S', long)]
    add_scram: Vec<String>,
    /// Skip directories that are already formatted
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// The node is the only controller of a new cluster. The configuration must also specify this
    #[arg(short = 's', long = "standalone", group = "controllers")]
    _standalone: bool,
    /// The node joins the controller quorum specified in the configuration
    #[arg(short = 'N', long = "no-initial-controllers", group = "controllers")]
    _no_initial_controllers: bool,
    /// id@host:port:directory,… for all controllers. This node's entry sets its directory id
    #[arg(short = 'I', long, group = "controllers")]
    initial_controllers: Option<String>,
    /// Has no effect: a new cluster starts with this release's feature levels
    #[arg(short, long)]
    release_version: Option<String>,
    /// Has no effect: a new cluster starts with this release's feature levels
    #[arg(short, long)]
    feature: Vec<String>,
}

impl ToolOptions for StorageOptions {
    const FAILURE: &'static str = "";

    async fn run(self) -> Result<(), CommandError> {
        match self.action {
            StorageAction::RandomUuid => {
                Ok(writeln!(stdout(), "{}", kafka_uuid::encode(kafka_uuid::fresh()))?)
            }
            StorageAction::Info { config } => info(&directories(&load(&config)?)),
            StorageAction::Format(options) => options.format(),
            StorageAction::VersionMapping { release_version } => {
                Ok(write!(stdout(), "{}", release_version.mapping())?)
            }
            StorageAction::FeatureDependencies { features } => print_dependencies(&features),
        }
    }
}

/// The configuration of a server with this file and the present environment.
fn load(path: &Path) -> Result<BrokerConfig, CommandError> {
    let args = Args { file: Some(path.to_owned()), ..Args::default() };
    Ok(config::load(&args, std::env::vars_os())
        .map_err(|error| CommandError::Usage(error.to_string()))?
        .config)
}

/// The log directories, and that of the metadata.
fn directories(config: &BrokerConfig) -> BTreeSet<PathBuf> {
    config.log_dirs.iter().chain([&config.metadata_log_dir]).cloned().collect()
}

fn properties(dir: &Path) -> Result<Option<MetaProperties>, CommandError> {
    MetaProperties::read(&RealDisk, dir).map_err(|error| CommandError::Refused(error.to_string()))
}

fn info(dirs: &BTreeSet<PathBuf>) -> Result<(), CommandError> {
    let mut found = vec![];
    let mut problems = vec![];
    let mut metadata = None;
    for dir in dirs {
        let text = dir.display();
        match (dir.is_dir(), properties(dir)?) {
            (false, _) => problems.push(format!("  {text} does not exist\n")),
            (true, None) => problems.push(format!("  {text} is not formatted.\n")),
            (true, Some(properties)) => {
                found.push(format!("  {text}\n"));
                metadata = Some(properties);
            }
        }
    }
    let mut out = stdout();
    if !found.is_empty() {
        writeln!(out, "Found log directories:\n{}", found.concat())?;
    }
    if let Some(MetaProperties { node_id, directory_id, cluster_id }) = metadata {
        let directory = directory_id.map(|id| format!("directory.id={}, ", kafka_uuid::encode(id)));
        let cluster = cluster_id.unwrap_or_default();
        let directory = directory.unwrap_or_default();
        writeln!(out, "Found metadata: {{cluster.id={cluster}, {directory}node.id={node_id}, version=1}}\n")?;
    }
    if problems.is_empty() {
        Ok(())
    } else {
        Err(CommandError::Refused(format!("Found problems:\n{}", problems.concat())))
    }
}

impl FormatOptions {
    fn format(&self) -> Result<(), CommandError> {
        let config = load(&self.config)?;
        let users = self.add_scram.iter().map(|text| user(text)).collect::<Result<Vec<_>, _>>()?;
        let own_directory = self.own_directory(config.node_id)?;
        if self.release_version.is_some() || !self.feature.is_empty() {
            writeln!(stderr(), "the new cluster starts with this release's feature levels")?;
        }
        let mut unformatted = vec![];
        for dir in directories(&config) {
            match properties(&dir)? {
                None => unformatted.push(dir),
                Some(found) => self.check_formatted(&dir, &found)?,
            }
        }
        if unformatted.is_empty() {
            writeln!(stdout(), "All of the log directories are already formatted.")?;
        }
        for dir in unformatted {
            let is_metadata = dir == config.metadata_log_dir;
            let kind = if is_metadata { "metadata" } else { "data" };
            writeln!(
                stdout(),
                "Formatting {kind} directory {} with metadata.version {RELEASE}.",
                dir.display()
            )?;
            create_dir_durably(&RealDisk, &dir)?;
            if is_metadata && !users.is_empty() {
                write_bootstrap(&RealDisk, &dir, &users)
                    .map_err(|error| CommandError::Refused(error.to_string()))?;
            }
            // Written last: the directory is not formatted without it.
            let properties = MetaProperties {
                node_id: config.node_id,
                directory_id: Some(own_directory.filter(|_| is_metadata).unwrap_or_else(kafka_uuid::fresh)),
                cluster_id: Some(self.cluster_id.clone()),
            };
            properties.write(&RealDisk, &dir)?;
        }
        Ok(())
    }

    fn check_formatted(&self, dir: &Path, found: &MetaProperties) -> Result<(), CommandError> {
        let dir = dir.display();
        match &found.cluster_id {
            Some(id) if *id != self.cluster_id => Err(CommandError::Refused(format!(
                "Invalid cluster.id in: {dir}/meta.properties. Expected {}, but read {id}",
                self.cluster_id
            ))),
            _ if self.ignore_formatted => Ok(()),
            _ => Err(CommandError::Refused(format!(
                "Log directory {dir} is already formatted. Use --ignore-formatted to ignore this directory and format \
                 the others."
            ))),
        }
    }

    /// The directory id of a node in `--initial-controllers`.
    fn own_directory(&self, node: i32) -> Result<Option<Uuid>, CommandError> {
        let Some(controllers) = &self.initial_controllers else { return Ok(None) };
        let entry = |text: &str| {
            let (id, rest) = text.trim().split_once('@')?;
            Some((id.parse::<i32>().ok()?, kafka_uuid::decode(rest.rsplit_once(':')?.1)?))
        };
        let entries: Option<Vec<_>> = controllers.split(',').map(entry).collect();
        let entries = entries.ok_or_else(|| {
            CommandError::Usage(format!("{controllers}: expected id@host:port:directory,…"))
        })?;
        match entries.iter().find(|(id, _)| *id == node) {
            Some((_, directory)) => Ok(Some(*directory)),
            None => Err(CommandError::Usage(format!("{controllers}: node {node} is missing"))),
        }
    }
}

/// Parses `SCRAM-SHA-256=[name=alice,password=…]`, or with `salt` and `saltedpassword` instead of the password.
fn user(text: &str) -> Result<FormattedUser, CommandError> {
    let usage = |why: &str| CommandError::Usage(format!("--add-scram: {why}"));
    let credential = text
        .trim()
        .split_once('=')
        .and_then(|(mechanism, fields)| Some((mechanism, fields.strip_prefix('[')?.strip_suffix(']')?)));
    let (mechanism, fields) =
        credential.ok_or_else(|| usage("expected SCRAM-SHA-256=[name=…,password=…]"))?;
    let hash = Mechanism::by_name(mechanism)
        .and_then(ScramHash::of)
        .ok_or_else(|| usage("expected SCRAM-SHA-256 or SCRAM-SHA-512"))?;
    let fields: Option<BTreeMap<&str, &str>> = fields.split(',').map(user_field).collect();
    let fields = fields.ok_or_else(|| {
        usage(
            "expected only name, password, iterations, salt and saltedpassword; values cannot contain a \
             comma",
        )
    })?;
    let field = |key: &str| fields.get(key).copied();
    let bytes = |key: &str| {
        let decoded = field(key).map(|value| STANDARD.decode(value)).transpose();
        decoded.map_err(|_| usage(&format!("{key}: expected base64")))
    };
    let name = field("name").filter(|name| !name.is_empty()).ok_or_else(|| usage("name is missing"))?;
    let iterations = field("iterations").map_or(Ok(DEFAULT_ITERATIONS), str::parse).ok();
    let iterations = iterations
        .filter(|count| (DEFAULT_ITERATIONS..=transport::sasl::scram::MAX_ITERATIONS).contains(count))
        .ok_or_else(|| usage("iterations: expected 4096 to 16384"))?;
    let salt = bytes("salt")?.unwrap_or_else(|| Uuid::new_v4().into_bytes().to_vec());
    let salted = match (field("password"), bytes("saltedpassword")?) {
        (Some(password), None) => hash.salted_password(password, &salt, iterations),
        (None, Some(salted)) if field("salt").is_some() => salted,
        _ => return Err(usage("expected either password, or salt and saltedpassword")),
    };
    let credential = hash.credential(&salted, salt, iterations);
    Ok(FormattedUser {
        name: name.to_owned(),
        mechanism: hash as i8,
        salt: credential.salt,
        stored_key: credential.stored_key,
        server_key: credential.server_key,
        iterations,
    })
}

/// A field of a user, with or without quotation marks.
fn user_field(text: &str) -> Option<(&str, &str)> {
    let (key, value) = text.trim().split_once('=')?;
    let is_known = ["name", "password", "iterations", "salt", "saltedpassword"].contains(&key);
    let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
    is_known.then_some((key, unquoted.unwrap_or(value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_has_a_password_or_its_hash() {
        let salted = ScramHash::Sha256.salted_password("secret", b"7p", 4096);
        let salted = STANDARD.encode(salted);
        let same =
            user(&format!("SCRAM-SHA-256=[name=al,salt=\"N3A=\",saltedpassword=\"{salted}\"]")).unwrap();
        let expected = ScramHash::Sha256.salted_password("secret", &same.salt, 4096);
        let expected = ScramHash::Sha256.credential(&expected, same.salt.clone(), 4096);
        assert_eq!((&same.stored_key, &same.server_key), (&expected.stored_key, &expected.server_key));
        assert_eq!(user("SCRAM-SHA-512=[name=al,password=secret]").unwrap().mechanism, 2);
        for wrong in [
            "SCRAM-SHA-256=[name=al]",
            "SCRAM-SHA-256=[password=a]",
            "PLAIN=[name=al,password=a]",
            "SCRAM-SHA-256=[name=al,password=a,iterations=1]",
            "SCRAM-SHA-256=[name=al,saltedpassword=!]",
            "SCRAM-SHA-256=[name=al,password=blue,sky=7]",
            "SCRAM-SHA-256=[name=al,password=blue,7]",
            "al",
            "",
        ] {
            assert!(user(wrong).is_err(), "{wrong}");
        }
    }
}
