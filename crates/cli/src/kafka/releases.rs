//! Apache Kafka's releases in the options and the output of its tools.

use client::WantedLevel;
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;
use storage::kafka_releases::{self, FEATURES, FIRST, INITIAL, METADATA_VERSION, NAMES, NEWEST};

/// The name of a level of `metadata.version`.
pub(crate) fn level_name(level: i16) -> Option<&'static str> {
    NAMES.get(usize::try_from(level - FIRST).ok()?).copied()
}

/// A release by its level of `metadata.version`. Its text is `4.3-IV0`, or `4.3` for the last level of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release(i16);

impl Release {
    /// The release whose levels a new cluster has.
    pub const INITIAL: Release = Release(INITIAL);

    pub fn metadata_version(self) -> WantedLevel {
        WantedLevel { name: METADATA_VERSION.into(), level: self.0 }
    }

    /// The levels that a new cluster of this release has.
    pub fn levels(self) -> Vec<WantedLevel> {
        kafka_releases::levels(self.0).map(|(name, level)| WantedLevel { name: name.into(), level }).collect()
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
    if *level < 0 || Some(*level) > kafka_releases::level(NEWEST, name) {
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
        assert_eq!(["3.3-IV3", "4.0", "4.0-IV1", "4.3", "4.4"].map(level), [7, 25, 23, 30, 33].map(Ok));
        assert!(["", "4", "5.0", "3.3-IV2"].map(level).iter().all(Result::is_err));
    }

    #[test]
    fn a_release_has_a_level_of_each_feature() {
        let lines = "metadata.version=23 (4.0-IV1)\nkraft.version=1\ntransaction.version=0\ngroup.version=1\n\
                     eligible.leader.replicas.version=0\nshare.version=0\nstreams.version=0\n";
        assert_eq!(Release(23).mapping(), lines);
        assert!(
            Release(30).mapping().contains("share.version=1")
                && Release(31).mapping().contains("share.version=2")
        );
    }
}
