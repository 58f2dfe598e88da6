//! The log line for settings that are stored, but have no effect.

use config::keys;
use metadata::image::ConfigResource;

/// The resource with those of the keys that are ignored. `None` if all have an effect.
pub fn without_effect<'a>(
    resource: &ConfigResource,
    set: impl Iterator<Item = &'a String>,
) -> Option<(ConfigResource, String)> {
    let ignored = set.filter(|key| keys::has_no_effect(resource.kind.scope(), key));
    let ignored = Vec::from_iter(ignored.map(String::as_str));
    (!ignored.is_empty()).then(|| (resource.clone(), ignored.join(", ")))
}

pub(crate) fn log_ignored((ConfigResource { kind, name }, keys): (ConfigResource, String)) {
    tracing::warn!(?kind, ?name, "settings that have no effect in Drave: {}", keys.escape_debug());
}
