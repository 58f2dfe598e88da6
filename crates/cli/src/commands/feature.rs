//! `drave feature`

use crate::operations::features::{is_drave, table};
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::tell_lines;
use crate::terminal::screen::confirm;
use clap::{Args, Subcommand};
use client::{ClusterFeature, Destination, LevelChange, WantedLevel};
use storage::kafka_releases::{self, INITIAL};

/// This level decides how the controllers keep their voters, so that it has to be named.
const KRAFT_VERSION: &str = "kraft.version";

/// The level of `drave.version` that changes defaults.
const SAFE_DEFAULTS_LEVEL: i16 = 11;
const CHANGED_DEFAULTS: &str = "drave.version 11 changes these defaults:
  New topics get up to three replicas, unless default.replication.factor is set.
  New share groups read committed records from the start, with a backoff and a circuit breaker.
Existing topics keep their replicas, and existing share groups get their present defaults as settings.";

#[derive(Clone, Debug, Args)]
pub struct FeatureArgs {
    #[command(subcommand)]
    action: FeatureAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum FeatureAction {
    /// Lists each feature's finalized level and the levels that the release supports
    List,
    /// Raises feature levels after an upgrade. This may prevent a rollback to an earlier release
    Upgrade {
        /// The target levels. Defaults to the levels of a new cluster, which enable all features
        #[arg(value_name = "feature=level")]
        levels: Vec<WantedLevel>,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
}

impl FeatureArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect().await?;
        let found = cluster.features(Destination::Any).await?.features;
        match self.action {
            FeatureAction::List => Ok(table(found).print(self.cluster.output)?),
            FeatureAction::Upgrade { levels, yes } => {
                let levels = if levels.is_empty() { missing_levels(&found) } else { levels };
                if levels.is_empty() {
                    return Ok(());
                }
                // A node that does not support a level is named before the question.
                cluster.change_features(&levels, LevelChange::Upgrade, true).await?;
                if changes_defaults(&found, &levels) {
                    tell_lines(CHANGED_DEFAULTS)?;
                }
                let names = levels.iter().map(|wanted| format!("{} to {}", wanted.name, wanted.level));
                let names = names.collect::<Vec<_>>().join(", ");
                confirm(&format!("Raise {names}? This may prevent a rollback to an earlier release."), yes)?;
                Ok(cluster.change_features(&levels, LevelChange::Upgrade, false).await?)
            }
        }
    }
}

fn changes_defaults(features: &[ClusterFeature], levels: &[WantedLevel]) -> bool {
    let is_safe = |name: &str, level| name == "drave.version" && level >= SAFE_DEFAULTS_LEVEL;
    !features.iter().any(|it| is_safe(&it.name, it.level))
        && levels.iter().any(|it| is_safe(&it.name, it.level))
}

/// The levels that enable all features, for those that are below them. In Drave, the levels of Kafka's later releases
/// enable nothing, and would make `kafka-features.sh upgrade --release-version 4.3` fail as a downgrade.
fn missing_levels(features: &[ClusterFeature]) -> Vec<WantedLevel> {
    let is_drave = is_drave(features);
    let missing = |feature: &ClusterFeature| {
        let initial = kafka_releases::level(INITIAL, &feature.name).filter(|_| is_drave);
        let level = initial.map_or(feature.max, |initial| initial.min(feature.max));
        (feature.level < level).then(|| WantedLevel { name: feature.name.clone(), level })
    };
    features.iter().filter(|feature| feature.name != KRAFT_VERSION).filter_map(missing).collect()
}
