//! Settings of topics and groups that nodes of earlier releases do not know.

use super::{ApiError, ItemResult};
use crate::features;
use crate::image::MetadataImage;
use common::types::ErrorCode;
use config::Overrides;

/// Refuses new values while there can be nodes that do not know the setting. As leaders of partitions, they would
/// ignore it, and as controllers, they would refuse all other changes of the resource.
pub(super) fn check(image: &MetadataImage, present: &Overrides, requested: &Overrides) -> ItemResult<()> {
    check_with(present, requested, |key| features::setting_needs(image, key))
}

/// `needs` returns the error message for a key that is not available yet.
pub(super) fn check_with(
    present: &Overrides,
    requested: &Overrides,
    needs: impl Fn(&str) -> Option<String>,
) -> ItemResult<()> {
    let refusal = |(key, value): (&String, &String)| {
        let is_new = present.get(key) != Some(value);
        is_new.then(|| needs(key)).flatten()
    };
    match requested.iter().find_map(refusal) {
        Some(message) => Err(ApiError::new(ErrorCode::InvalidConfig, message)),
        None => Ok(()),
    }
}
