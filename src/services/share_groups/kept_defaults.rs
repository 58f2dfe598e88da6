//! Keeps the behaviour of existing share groups when a higher `drave.version` changes the defaults.

use crate::services::Services;
use common::types::ErrorCode;
use coordinator::mirrored::StoredPosition;
use host::configs::overrides;
use host::steps::{BackupStep, MirrorStep};
use metadata::MetadataImage;
use metadata::controller::{
    AlterConfigs, ApiError, ConfigOperation, ItemResult, KeyChange, ResourceChanges, SHARE_STATE_TOPIC,
};
use metadata::image::ConfigResource;
use std::collections::BTreeSet;

const GROUPS_PER_COMMAND: usize = 500;

/// Stores the present defaults as settings of each share group that has a partition. That changes no behaviour, so a
/// failure leaves nothing to undo.
pub(crate) async fn store(services: &Services) -> ItemResult<()> {
    let groups = Vec::from_iter(share_groups(services).await?);
    for some in groups.chunks(GROUPS_PER_COMMAND) {
        let image = services.broker.metadata.image();
        let resources = some.iter().map(|group| defaults_of(&image, group)).collect();
        let command = AlterConfigs { resources, validate_only: false, requester: None };
        for (group, outcome) in services.broker.metadata.submit(command).await? {
            outcome.map_err(|ApiError { code, message }| {
                let name = group.name;
                ApiError::new(
                    code,
                    format!("Share group {name} cannot store its present defaults: {message}"),
                )
            })?;
        }
    }
    Ok(())
}

async fn share_groups(services: &Services) -> ItemResult<BTreeSet<String>> {
    let step = |partition| BackupStep::Mirror(MirrorStep::ReadShareStarts { partition });
    let mut groups = BTreeSet::new();
    for answer in services.steps.ask_all_coordinators::<Vec<StoredPosition>>(SHARE_STATE_TOPIC, step).await {
        let positions = answer.map_err(|error| {
            let message = format!(
                "The existing share groups must keep their behaviour, but cannot be listed: {error}. Try again when \
                 `drave status` finds no problem."
            );
            ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
        })?;
        groups.extend(positions.into_iter().map(|position| position.group));
    }
    Ok(groups)
}

fn defaults_of(image: &MetadataImage, group: &str) -> ResourceChanges {
    let resource = ConfigResource::group(group);
    let missing = image.share_defaults().missing_in(&overrides(image, &resource));
    let set = |(key, value)| KeyChange { key, operation: ConfigOperation::Set, value: Some(value) };
    ResourceChanges { resource, changes: missing.into_iter().map(set).collect() }
}
