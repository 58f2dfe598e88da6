//! The defaults of a container image: `DRAVE_DEFAULT_LOG_DIRS` is like `KAFKA_LOG_DIRS`, but every other source
//! overrides it.

use super::environment::setting_of;
use super::{Origin, Setting};
use crate::check::split_list;
use std::path::Path;

const PREFIX: &str = "DRAVE_DEFAULT_";

/// Whether this process runs in a container image of Drave. Each of them has such defaults.
pub(crate) fn is_image() -> bool {
    std::env::vars_os().any(|(name, _)| name.as_encoded_bytes().starts_with(PREFIX.as_bytes()))
}

/// Adds the defaults to `settings`, which are sorted from the weakest source to the strongest. Returns a warning.
pub(crate) fn add_image_defaults(
    settings: &mut Vec<Setting>,
    variables: &[(String, String)],
) -> Option<String> {
    let mut warning = None;
    for (name, text) in variables {
        let found = name.strip_prefix(PREFIX).and_then(|rest| setting_of(&format!("KAFKA_{rest}"), text));
        let Some((key, value)) = found else { continue };
        let default = Setting { key, value, origin: Origin::Environment(name.clone()) };
        let last = |key| settings.iter().rfind(|setting| setting.key == key);
        match last("log.dirs").or(last("log.dir")).filter(|_| default.key == "log.dirs") {
            None => settings.insert(0, default),
            Some(own) if abandons_data(own, &default) => {
                warning = Some(format!(
                    "{} is ignored ({}), because this node's data is in {}; to use {}, move the data there",
                    own.key, own.origin, default.value, own.value
                ));
                settings.push(default);
            }
            Some(_) => {}
        }
    }
    warning
}

/// Up to 0.3.0, the image's `log.dirs` overrode the file and `log.dir`. Such a node keeps its data after an upgrade.
fn abandons_data(own: &Setting, default: &Setting) -> bool {
    let was_overridden = own.key == "log.dir" || matches!(own.origin, Origin::File { .. });
    let dir = Path::new(&default.value);
    let is_listed = split_list(&own.value).iter().any(|listed| Path::new(listed) == dir);
    was_overridden && !is_listed && dir.join("meta.properties").exists()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sources::from_file;

    #[test]
    fn existing_data_stays_in_the_directory_of_the_image() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("meta.properties"), "").unwrap();
        let variables = [("DRAVE_DEFAULT_LOG_DIRS".to_owned(), dir.path().display().to_string())];
        let mut settings = from_file("file".as_ref(), b"log.dirs=/other").unwrap();
        assert!(add_image_defaults(&mut settings, &variables).is_some());
        assert_eq!(settings.last().unwrap().value, variables[0].1);
    }
}
