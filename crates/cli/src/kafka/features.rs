//! `kafka-features.sh`

use super::releases::{Release, dependency, level_name};
use super::{ToolOptions, connect};
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use clap::{Args, Parser, Subcommand};
use client::{ClusterClient, ClusterFeatures, Destination, LevelChange, WantedLevel};
use std::io::Write;
use std::path::PathBuf;
use storage::kafka_releases::METADATA_VERSION;

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-features.sh", about = "Shows and changes feature levels")]
pub(crate) struct FeaturesOptions {
    /// Bootstrap addresses as host:port, separated by commas
    #[arg(long)]
    bootstrap_server: Option<String>,
    /// A properties file with the client configuration
    #[arg(long)]
    command_config: Option<PathBuf>,
    #[command(subcommand)]
    action: FeaturesAction,
}

#[derive(Clone, Debug, Subcommand)]
enum FeaturesAction {
    /// Shows each feature's finalized level and supported range
    Describe {
        /// The broker to query
        #[arg(long)]
        node_id: Option<i32>,
    },
    /// Raises finalized feature levels
    Upgrade(LevelOptions),
    /// Lowers finalized feature levels
    Downgrade {
        #[command(flatten)]
        levels: LevelOptions,
        /// Requests an unsafe downgrade, which can lose metadata permanently
        #[arg(long = "unsafe")]
        is_unsafe: bool,
    },
    /// Turns features off by lowering them to level 0
    Disable {
        #[arg(long = "feature", required = true)]
        features: Vec<String>,
        /// Requests an unsafe downgrade, which can lose metadata permanently
        #[arg(long = "unsafe")]
        is_unsafe: bool,
        /// Only checks whether the controller would accept the change
        #[arg(long)]
        dry_run: bool,
    },
    /// Shows which feature levels belong to a Kafka release
    VersionMapping {
        #[arg(long, default_value_t = Release::INITIAL)]
        release_version: Release,
    },
    /// Shows which other levels a feature level requires
    FeatureDependencies {
        #[arg(long = "feature", value_name = "feature=level", required = true)]
        features: Vec<WantedLevel>,
    },
}

#[derive(Clone, Debug, Args)]
struct LevelOptions {
    /// Deprecated: the level of metadata.version, such as 4.3-IV0
    #[arg(long)]
    metadata: Option<Release>,
    /// Sets every feature that the cluster supports to its level in this release
    #[arg(long, conflicts_with_all = ["metadata", "features"])]
    release_version: Option<Release>,
    /// A feature and its level; may be repeated
    #[arg(long = "feature", value_name = "feature=level")]
    features: Vec<WantedLevel>,
    /// Only checks whether the controller would accept the change
    #[arg(long)]
    dry_run: bool,
}

impl ToolOptions for FeaturesOptions {
    const FAILURE: &'static str = "";

    async fn run(self) -> Result<(), CommandError> {
        match &self.action {
            FeaturesAction::VersionMapping { release_version } => {
                Ok(write!(stdout(), "{}", release_version.mapping())?)
            }
            FeaturesAction::FeatureDependencies { features } => print_dependencies(features),
            _ => self.ask().await,
        }
    }
}

impl FeaturesOptions {
    async fn ask(self) -> Result<(), CommandError> {
        let Some(bootstrap) = self.bootstrap_server else {
            return Err(CommandError::Usage("--bootstrap-server is required".into()));
        };
        let mut cluster = connect(&bootstrap, self.command_config.as_deref()).await?;
        match self.action {
            FeaturesAction::Describe { node_id } => {
                let from = node_id.map_or(Destination::Any, Destination::Broker);
                Ok(write!(stdout(), "{}", description(&cluster.features(from).await?))?)
            }
            FeaturesAction::Upgrade(options) => {
                let levels = options.levels(&mut cluster, "upgrade").await?;
                change(&mut cluster, "upgrade", &levels, LevelChange::Upgrade, options.dry_run).await
            }
            FeaturesAction::Downgrade { levels: options, is_unsafe } => {
                let levels = options.levels(&mut cluster, "downgrade").await?;
                change(&mut cluster, "downgrade", &levels, downgrade(is_unsafe), options.dry_run).await
            }
            FeaturesAction::Disable { features, is_unsafe, dry_run } => {
                let levels: Vec<_> =
                    features.into_iter().map(|name| WantedLevel { name, level: 0 }).collect();
                change(&mut cluster, "disable", &levels, downgrade(is_unsafe), dry_run).await
            }
            FeaturesAction::VersionMapping { .. } | FeaturesAction::FeatureDependencies { .. } => Ok(()),
        }
    }
}

fn downgrade(is_unsafe: bool) -> LevelChange {
    if is_unsafe { LevelChange::UnsafeDowngrade } else { LevelChange::SafeDowngrade }
}

impl LevelOptions {
    async fn levels(
        &self,
        cluster: &mut ClusterClient,
        verb: &str,
    ) -> Result<Vec<WantedLevel>, CommandError> {
        if let Some(release) = self.release_version {
            let supported = cluster.features(Destination::Any).await?.features;
            // A feature that is always enabled lacks the level 0 of earlier releases.
            let is_supported = |wanted: &WantedLevel| {
                supported.iter().any(|feature| feature.name == wanted.name && feature.min <= wanted.level)
            };
            return Ok(release.levels().into_iter().filter(is_supported).collect());
        }
        let metadata = self.metadata.map(Release::metadata_version);
        let mut levels: Vec<WantedLevel> = metadata.into_iter().chain(self.features.clone()).collect();
        levels.sort_by(|a, b| a.name.cmp(&b.name));
        if levels.is_empty() {
            return Err(CommandError::Usage(format!("You must specify at least one feature to {verb}")));
        }
        match levels.windows(2).find(|pair| pair[0].name == pair[1].name) {
            Some(pair) => {
                Err(CommandError::Usage(format!("Feature {} was specified more than once.", pair[0].name)))
            }
            None => Ok(levels),
        }
    }
}

/// All levels change, or none. Either way there is a line for each.
async fn change(
    cluster: &mut ClusterClient,
    verb: &str,
    levels: &[WantedLevel],
    change: LevelChange,
    is_dry_run: bool,
) -> Result<(), CommandError> {
    let changed = cluster.change_features(levels, change, is_dry_run).await;
    let mut out = stdout();
    for WantedLevel { name, level } in levels {
        let to = if verb == "disable" { String::new() } else { format!(" to {level}") };
        match (&changed, is_dry_run) {
            (Ok(()), true) => writeln!(out, "{name} can be {verb}d{to}.")?,
            (Ok(()), false) => writeln!(out, "{name} was {verb}d{to}.")?,
            (Err(error), true) => writeln!(out, "Can not {verb} {name}{to}. {}", error.reason())?,
            (Err(error), false) => writeln!(out, "Could not {verb} {name}{to}. {}", error.reason())?,
        }
    }
    let count = levels.len();
    changed.map_err(|_| CommandError::Refused(format!("{count} out of {count} operation(s) failed.")))
}

fn description(found: &ClusterFeatures) -> String {
    let epoch = found.epoch.map_or("-".into(), |epoch| epoch.to_string());
    let lines = found.features.iter().map(|feature| {
        format!(
            "Feature: {:42}SupportedMinVersion: {:17}SupportedMaxVersion: {:17}\
             FinalizedVersionLevel: {:17}Epoch: {epoch}\n",
            feature.name,
            shown_level(&feature.name, feature.min),
            shown_level(&feature.name, feature.max),
            shown_level(&feature.name, feature.level)
        )
    });
    lines.collect()
}

/// The name of a level, or its number if it has no name.
fn shown_level(feature: &str, level: i16) -> String {
    let name = if feature == METADATA_VERSION { level_name(level) } else { None };
    name.map_or_else(|| level.to_string(), str::to_owned)
}

pub(super) fn print_dependencies(features: &[WantedLevel]) -> Result<(), CommandError> {
    for wanted in features {
        let WantedLevel { name, level } = wanted;
        match dependency(wanted).map_err(CommandError::Usage)? {
            Some(needed) => writeln!(stdout(), "{name}={level} requires:\n    {needed}")?,
            None => writeln!(stdout(), "{name}={level} has no dependencies.")?,
        }
    }
    Ok(())
}
