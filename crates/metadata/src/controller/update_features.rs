//! Changes of the finalised feature levels (KIP-584). Error messages are those of Apache Kafka where it has one.

use super::draft::Draft;
use super::{ApiError, Command, Decision, Inputs, ItemResult, queues};
use crate::change::{Change, DRAVE_VERSION, SupportedFeature};
use crate::features::{
    self, BUILT_IN, BUILT_IN_LEVEL, KRAFT_VERSION, METADATA_VERSION, OLDEST_LEVEL, TRANSACTION_VERSION,
};
use crate::image::{BrokerRegistration, MetadataImage};
use common::types::{BrokerId, ErrorCode};
use config::BrokerConfig;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::sync::Arc;

/// Below this level of `drave.version`, backups contained only tiered topics.
const BACKUPS_OF_ALL_TOPICS_SINCE: i16 = 8;

/// Sets the levels of features, all or none. A higher level of `metadata.version` includes one of `drave.version`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UpdateFeatures {
    /// At most one for each feature.
    pub updates: Vec<FeatureUpdate>,
    pub validate_only: bool,
    /// The controllers, and observers that are not registered as brokers.
    pub controllers: Vec<ControllerFeatures>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FeatureUpdate {
    pub name: String,
    pub level: i16,
    pub direction: UpdateDirection,
}

/// The direction in which a request allows a level to change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateDirection {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
    Unknown,
}

/// The features of a controller.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ControllerFeatures {
    pub node: BrokerId,
    /// `None` if it did not report them. It then counts as a node of the previous release.
    pub supported: Option<Vec<SupportedFeature>>,
}

impl Command for UpdateFeatures {
    type Answer = ItemResult<()>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<ItemResult<()>> {
        let config = &inputs.policy.config;
        let request = Request { command: self, image, me: config.node_id, local: features::supported() };
        let updates = request.updates();
        if let Err(why) = updates.iter().try_for_each(|update| request.check(update)) {
            return Ok((Vec::new(), Err(ApiError::new(ErrorCode::InvalidUpdateVersion, why))));
        }
        let is_new = |update: &&FeatureUpdate| image.feature_level(&update.name) != update.level;
        let updates = updates.iter().filter(is_new).filter(|_| !self.validate_only);
        let mut draft = Draft::new(image);
        draft.add(updates.map(|update| Change::feature_level(&update.name, update.level)).collect());
        if features::records_queues(draft.image()) && !features::records_queues(image) {
            queues::adopt_existing(image, inputs.policy, &mut draft);
        }
        Ok((draft.into_changes(), Ok(())))
    }
}

impl FeatureUpdate {
    /// The level of `drave.version` that this update asks for, or that comes with it.
    pub fn raised_drave_version(&self) -> Option<i16> {
        match (self.name.as_str(), self.direction) {
            (DRAVE_VERSION, UpdateDirection::Upgrade) => Some(self.level),
            (METADATA_VERSION, UpdateDirection::Upgrade) => Some(features::drave_version_with(self.level)),
            _ => None,
        }
    }
}

/// The changes that take a cluster to [`OLDEST_LEVEL`].
pub(crate) fn lift_changes(image: &MetadataImage, config: &BrokerConfig) -> Vec<Change> {
    let levels = features::lifted_levels(image).into_iter();
    let mut changes: Vec<Change> = levels.map(|(name, level)| Change::feature_level(name, level)).collect();
    if image.drave_version() < BACKUPS_OF_ALL_TOPICS_SINCE {
        changes.extend(super::object_store::keep_backup_coverage(image, config));
    }
    changes
}

/// A command with the state on which it is decided.
struct Request<'a> {
    command: &'a UpdateFeatures,
    image: &'a MetadataImage,
    /// This controller.
    me: BrokerId,
    /// Its features.
    local: Vec<SupportedFeature>,
}

impl Request<'_> {
    /// The requested updates, and the level of `drave.version` that comes with the requested one of `metadata.version`.
    fn updates(&self) -> Vec<FeatureUpdate> {
        let mut updates = self.command.updates.clone();
        // `kafka-features.sh --release-version` names all features of a release. Only stored levels change.
        if [KRAFT_VERSION, METADATA_VERSION]
            .iter()
            .all(|name| updates.iter().any(|update| update.name == *name))
        {
            updates.retain(|update| self.is_known(&update.name));
        }
        updates.retain(|update| !(BUILT_IN.contains(&&*update.name) && update.level == BUILT_IN_LEVEL));
        let implied = updates.iter().find_map(FeatureUpdate::raised_drave_version);
        let is_named = updates.iter().any(|update| update.name == DRAVE_VERSION);
        if let Some(level) = implied.filter(|level| *level > self.image.drave_version() && !is_named) {
            let name = DRAVE_VERSION.into();
            let direction = UpdateDirection::Upgrade;
            updates.push(FeatureUpdate { name, level, direction });
        }
        updates
    }

    fn is_known(&self, name: &str) -> bool {
        self.local.iter().any(|feature| feature.name == name)
    }

    /// The error is the reason for refusing the whole command.
    fn check(&self, update: &FeatureUpdate) -> Result<(), String> {
        let FeatureUpdate { name, level, direction } = update;
        let current = self.image.feature_level(name);
        let invalid = |why: &str| Err(format!("Invalid update version {level} for feature {name}. {why}"));
        if *direction == UpdateDirection::Unknown {
            return invalid("The controller does not support the given upgrade type.");
        }
        if *level < 0 {
            return invalid("A feature version cannot be less than 0.");
        }
        if let Some(why) = self.missing_support(update) {
            return invalid(&why);
        }
        let why = match (direction, level.cmp(&current)) {
            (UpdateDirection::Upgrade, Ordering::Less) => {
                return invalid(
                    "Can't downgrade the version of this feature without setting the upgrade type to either safe or \
                     unsafe downgrade.",
                );
            }
            (UpdateDirection::Upgrade, _) | (_, Ordering::Equal) => return Ok(()),
            (_, Ordering::Greater) => return invalid("Can't downgrade to a newer version."),
            (_, Ordering::Less) if name == TRANSACTION_VERSION && *level == 0 => {
                "Open transactions would never complete."
            }
            (_, Ordering::Less) if self.keeps_metadata(update) => return Ok(()),
            (UpdateDirection::UnsafeDowngrade, _) => {
                "Unsafe metadata downgrade is not supported in this version."
            }
            _ => "Refusing to perform the requested downgrade because it might delete metadata information.",
        };
        Err(format!("Unsupported {name} downgrade from {current} to {level}. {why}"))
    }

    /// Whether the changes that the metadata log may already contain are valid at a lower level.
    fn keeps_metadata(&self, downgrade: &FeatureUpdate) -> bool {
        match downgrade.name.as_str() {
            METADATA_VERSION => features::drave_version_with(downgrade.level) >= self.image.drave_version(),
            name => name != DRAVE_VERSION,
        }
    }

    /// The first node that does not support the level, if there is one.
    fn missing_support(&self, update: &FeatureUpdate) -> Option<String> {
        let FeatureUpdate { name, level, .. } = update;
        if BUILT_IN.contains(&name.as_str()) {
            return Some(format!("This feature is always enabled in Drave, at level {BUILT_IN_LEVEL}."));
        }
        if !self.is_known(name) {
            return Some(match level {
                0 => format!("Feature {name} not found."),
                _ => format!("Local controller {} does not support this feature.", self.me),
            });
        }
        let broker = |broker: &Arc<BrokerRegistration>| {
            unsupported_by(&format!("Broker {}", broker.id), &broker.features, update)
        };
        let controller = |controller: &ControllerFeatures| unsupported_by_controller(controller, update);
        unsupported_by(&format!("Local controller {}", self.me), &self.local, update)
            .or_else(|| self.image.brokers.iter().find_map(broker))
            .or_else(|| self.command.controllers.iter().find_map(controller))
    }
}

/// The refusal if a node with the `supported` features does not support the level.
fn unsupported_by(node: &str, supported: &[SupportedFeature], update: &FeatureUpdate) -> Option<String> {
    match features::range(supported, &update.name) {
        (min, max) if (min..=max).contains(&update.level) => None,
        (_, 0) => Some(format!("{node} does not support this feature.")),
        (min, max) => Some(format!("{node} only supports versions {min}-{max}")),
    }
}

/// A controller that has not reported its features may have the previous release.
fn unsupported_by_controller(controller: &ControllerFeatures, update: &FeatureUpdate) -> Option<String> {
    let node = format!("Controller {}", controller.node);
    match &controller.supported {
        Some(supported) => unsupported_by(&node, supported, update),
        None if update.name == DRAVE_VERSION && update.level > OLDEST_LEVEL => Some(format!(
            "{node} has not reported that it supports this version. Start it with this release."
        )),
        None => None,
    }
}
