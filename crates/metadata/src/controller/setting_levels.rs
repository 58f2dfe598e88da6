//! Settings that nodes of the previous release do not know.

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
fn check_with(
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_value_of_an_unavailable_setting_is_refused() {
        let values = |key: &str, value: &str| Overrides::from([(key.to_owned(), value.to_owned())]);
        let needs = |key: &str| (key == "newer").then(|| "upgrade first".to_owned());
        let refusal = Err(ApiError::new(ErrorCode::InvalidConfig, "upgrade first"));
        let stored = values("newer", "1");
        assert_eq!(check_with(&Overrides::new(), &stored, needs), refusal);
        assert_eq!(check_with(&stored, &values("newer", "2"), needs), refusal);
        assert_eq!(check_with(&stored, &stored, needs), Ok(()));
        assert_eq!(check_with(&stored, &values("other", "1"), needs), Ok(()));
    }
}
