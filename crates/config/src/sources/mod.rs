//! Sources of settings: file, environment and command line.

mod environment;
mod image_defaults;
mod image_secrets;
mod properties;
mod providers;

use std::fmt;
use std::path::{Path, PathBuf};

use properties::Property;

pub(super) use environment::{cluster_id, from_environment};
pub(super) use image_defaults::{add_image_defaults, is_image};
pub use image_secrets::kerberos_file;
pub(super) use image_secrets::{ignored_java_properties, jaas_file};
pub(super) use providers::{PROVIDERS, Providers};

/// The place of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    File { path: PathBuf, line: usize },
    Environment(String),
    CommandLine,
    Dynamic,
}

/// A setting before it is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub key: String,
    pub value: String,
    pub origin: Origin,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File { path, line } => write!(f, "{}, line {line}", path.display()),
            Origin::Environment(name) => write!(f, "environment variable {name}"),
            Origin::CommandLine => write!(f, "--override"),
            Origin::Dynamic => write!(f, "dynamic configuration"),
        }
    }
}

/// Returns the settings of a properties file in order, or an error message.
pub(super) fn from_file(path: &Path, content: &[u8]) -> Result<Vec<Setting>, String> {
    let read = properties::parse(content);
    let properties = read.map_err(|bad| format!("{}, line {}: {}", path.display(), bad.line, bad.why))?;
    let setting = |Property { key, value, line }| {
        let origin = Origin::File { path: path.into(), line };
        Setting { key, value, origin }
    };
    Ok(properties.into_iter().map(setting).collect())
}

/// The text of a properties file with these settings.
pub(super) fn to_file<'a>(settings: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    settings.into_iter().map(|(key, value)| properties::line(key, value)).collect()
}

pub(super) fn from_command_line(overrides: &[(String, String)]) -> Vec<Setting> {
    let setting = |(key, value): &(String, String)| Setting {
        key: key.clone(),
        value: value.clone(),
        origin: Origin::CommandLine,
    };
    overrides.iter().map(setting).collect()
}

#[cfg(test)]
mod tests;
