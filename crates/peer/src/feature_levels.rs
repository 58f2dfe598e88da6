//! Raises and lowers the finalised feature levels, with what every node supports.

use super::member_address::MemberAddress;
use super::quorum_admin::QuorumAdmin;
use common::types::{BrokerId, ErrorCode};
use metadata::change::{DRAVE_VERSION, SupportedFeature};
use metadata::controller::{ApiError, FeatureUpdate, ItemResult, UpdateDirection, UpdateFeatures};
use metadata::features::{self, METADATA_VERSION};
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
        match metadata.submit(UpdateFeatures { updates, validate_only, controllers }).await {
            Ok(answer) => answer,
            // 0.1.0 does not know the command.
            Err(ErrorCode::UnsupportedVersion) => {
                let leader =
                    metadata.status().borrow().leader_address().and_then(|at| MemberAddress::parse(at));
                let node = leader.map_or(BrokerId::NONE, |leader| leader.node);
                let why =
                    format!("Controller {node} cannot change feature levels. Upgrade it to this release.");
                Err(ApiError::new(ErrorCode::InvalidUpdateVersion, why))
            }
            Err(code) => Err(code.into()),
        }
    }
}

/// Logs the command that raises the feature levels to those of a new cluster, once all nodes support them. Only the
/// active controller does, and only once.
pub async fn report_higher_levels(admin: QuorumAdmin, metadata: Metadata) {
    // `metadata.version` comes first.
    let mut newest = features::initial_levels();
    newest.sort_by_key(|(name, _)| *name == DRAVE_VERSION);
    let higher = |image: &MetadataImage| {
        let is_behind = |(name, level): &(&str, i16)| image.feature_level(name) < *level;
        // Raising `metadata.version` raises `drave.version` too.
        let is_implied = |name: &str| name == DRAVE_VERSION && is_behind(&newest[0]);
        newest.iter().copied().filter(|level| is_behind(level) && !is_implied(level.0)).collect::<Vec<_>>()
    };
    let is_formed = |image: &MetadataImage| image.feature_level(METADATA_VERSION) > 0;
    let mut images = metadata.watch();
    while images.wait_for(|image| is_formed(image) && !higher(image).is_empty()).await.is_ok() {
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
                "every node supports higher feature levels; once you no longer need to roll back to an \
                 earlier release, run: {command}"
            );
            return;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Takes a snapshot whenever a feature level was lowered. Otherwise an earlier release that starts on this node would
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
