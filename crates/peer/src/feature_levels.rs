//! Raises and lowers the finalised feature levels, with what every node supports.

use super::quorum_admin::QuorumAdmin;
use metadata::change::SupportedFeature;
use metadata::controller::{FeatureUpdate, ItemResult, UpdateDirection, UpdateFeatures};
use metadata::features::{self, OLDEST_LEVEL};
use metadata::{Metadata, MetadataImage};
use raft::Quorum;
use std::time::Duration;
use tokio::time::sleep;

/// Between two checks whether all nodes support a higher level.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl QuorumAdmin {
    /// Sets the levels of features, all or none. Brokers reported what they support when they registered, and
    /// controllers are asked now.
    pub async fn update_features(
        &self,
        metadata: &Metadata,
        updates: Vec<FeatureUpdate>,
        validate_only: bool,
    ) -> ItemResult<()> {
        let controllers = self.controller_features(&metadata.image().brokers).await;
        metadata.submit(UpdateFeatures { updates, validate_only, controllers }).await?
    }
}

/// Logs the command that raises the feature levels to those of a new cluster, once all nodes support them. Only the
/// active controller does, and only once.
pub async fn report_higher_levels(admin: QuorumAdmin, metadata: Metadata) {
    let higher = |image: &MetadataImage| {
        let mut levels = features::initial_levels();
        levels.retain(|(name, level)| image.feature_level(name) < *level);
        levels
    };
    let is_lifted = |image: &MetadataImage| image.drave_version() >= OLDEST_LEVEL;
    let mut images = metadata.watch();
    while images.wait_for(|image| is_lifted(image) && !higher(image).is_empty()).await.is_ok() {
        let levels = higher(&metadata.image());
        let upgrade = |(name, level): &(&str, i16)| {
            let name = (*name).to_owned();
            let direction = UpdateDirection::Upgrade;
            FeatureUpdate { name, level: *level, direction }
        };
        let upgrades = levels.iter().map(upgrade).collect();
        let leads = metadata.status().borrow().leader_ready;
        if leads && admin.update_features(&metadata, upgrades, true).await.is_ok() {
            let command = features::command(&metadata.image(), "upgrade", &levels);
            tracing::info!(
                "every node supports higher feature levels; once you no longer need to roll back to the \
                 previous release, run: {command}"
            );
            return;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Takes a snapshot whenever a feature level was lowered. Otherwise a rollback of this node would
/// apply the entry that has raised the level, and stop.
pub async fn take_snapshot_of_lower_levels(
    quorum: Quorum,
    supported: Vec<SupportedFeature>,
    metadata: Metadata,
) {
    // A level below the highest may have been lowered shortly before this start. One snapshot too many does no harm.
    let mut before = features::highest(supported);
    let mut images = metadata.watch();
    loop {
        let newest = images.borrow_and_update().clone();
        if before.iter().any(|(name, level)| newest.feature_level(name) < *level) {
            quorum.take_snapshot().await;
        }
        before = newest.features.iter().map(|(name, level)| (name.clone(), *level)).collect();
        if images.changed().await.is_err() {
            return;
        }
    }
}
