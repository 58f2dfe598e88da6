//! The feature levels of Apache Kafka's releases.

use client::WantedLevel;
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

const METADATA_VERSION: &str = "metadata.version";
/// The names of the levels of `metadata.version`.
const NAMES: [&str; 24] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0",
    "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2",
    "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
];
/// The level of the first name.
const FIRST: i16 = 7;

/// Another feature, with its highest level and the level of `metadata.version` that comes with it.
struct Feature {
    name: &'static str,
    max: i16,
    since: i16,
    /// The level of `metadata.version` without which the feature cannot be enabled.
    needs: Option<i16>,
}

const FEATURES: [Feature; 6] = [
    Feature { name: "kraft.version", max: 1, since: 21, needs: None },
    Feature { name: "transaction.version", max: 2, since: 24, needs: None },
    Feature { name: "group.version", max: 1, since: 22, needs: None },
    Feature { name: "eligible.leader.replicas.version", max: 1, since: 26, needs: Some(23) },
    Feature { name: "share.version", max: 1, since: 28, needs: None },
    Feature { name: "streams.version", max: 1, since: 29, needs: None },
];

/// The name of a level of `metadata.version`.
pub fn level_name(level: i16) -> Option<&'static str> {
    NAMES.get(usize::try_from(level - FIRST).ok()?).copied()
}

/// A release by its level of `metadata.version`. Its text is `4.3-IV0`, or `4.3` for the last level of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release(i16);

impl Release {
    pub const NEWEST: Release = Release(FIRST + NAMES.len() as i16 - 1);

    pub fn metadata_version(self) -> WantedLevel {
        WantedLevel { name: METADATA_VERSION.into(), level: self.0 }
    }

    /// The levels that a new cluster of this release has.
    pub fn levels(self) -> Vec<WantedLevel> {
        let others = FEATURES.iter().map(|feature| WantedLevel {
            name: feature.name.into(),
            level: if self.0 >= feature.since { feature.max } else { 0 },
        });
        [self.metadata_version()].into_iter().chain(others).collect()
    }

    /// A line for each feature.
    pub fn mapping(self) -> String {
        let lines = self.levels().into_iter().map(|WantedLevel { name, level }| {
            if name == METADATA_VERSION {
                format!("{name}={level} ({self})\n")
            } else {
                format!("{name}={level}\n")
            }
        });
        lines.collect()
    }
}

impl Display for Release {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(level_name(self.0).unwrap_or_default())
    }
}

impl FromStr for Release {
    type Err = String;

    fn from_str(text: &str) -> Result<Release, String> {
        let is_named = |name: &&str| *name == text || name.split('-').next() == Some(text);
        let found = NAMES.iter().rposition(is_named).map(|at| Release(FIRST + at as i16));
        found.ok_or_else(|| format!("Unknown {METADATA_VERSION}. Supported are: {}", NAMES.join(", ")))
    }
}

/// The feature level that another one needs.
pub fn dependency(wanted: &WantedLevel) -> Result<Option<String>, String> {
    let WantedLevel { name, level } = wanted;
    if name == METADATA_VERSION {
        return level_name(*level).map(|_| None).ok_or_else(|| format!("Unknown {name} {level}"));
    }
    let feature = FEATURES.iter().find(|feature| feature.name == name);
    let feature = feature.ok_or_else(|| format!("Unknown feature: {name}"))?;
    if !(0..=feature.max).contains(level) {
        return Err(format!("{name} has no level {level}"));
    }
    let needed = feature.needs.filter(|_| *level > 0);
    Ok(needed.map(|needed| format!("{METADATA_VERSION}={needed} ({})", Release(needed))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_named_with_or_without_their_last_part() {
        let level = |text: &str| text.parse().map(|release: Release| release.0);
        assert_eq!(["3.3-IV3", "4.0", "4.0-IV1", "4.3"].map(level), [Ok(7), Ok(25), Ok(23), Ok(30)]);
        assert!(["", "4", "5.0", "3.3-IV2"].map(level).iter().all(Result::is_err));
    }

    #[test]
    fn a_release_has_a_level_of_each_feature() {
        let lines = "metadata.version=23 (4.0-IV1)\nkraft.version=1\ntransaction.version=0\ngroup.version=1\n\
                     eligible.leader.replicas.version=0\nshare.version=0\nstreams.version=0\n";
        assert_eq!(Release(23).mapping(), lines);
    }
}
