//! The rule by which a mirror's settings and ACLs follow the source: a three-way merge with the last copy.

use config::Overrides;
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeStep {
    Equal,
    /// The source has changed since the last copy. Its value replaces the local one, also if it has none.
    Follow,
    /// Only this cluster has changed.
    KeepLocal,
}

/// `None` stands for a value that is known to be absent, never for one that could not be read.
pub fn merge<T: PartialEq>(source: Option<&T>, local: Option<&T>, last: Option<&T>) -> MergeStep {
    if source == local {
        MergeStep::Equal
    } else if source != last {
        MergeStep::Follow
    } else {
        MergeStep::KeepLocal
    }
}

/// The local settings after each key has been merged.
pub(crate) fn merge_settings(source: &Overrides, local: &Overrides, last: &Overrides) -> Overrides {
    let merged = |key: &String| {
        let value = match merge(source.get(key), local.get(key), last.get(key)) {
            MergeStep::Follow => source.get(key),
            MergeStep::Equal | MergeStep::KeepLocal => local.get(key),
        };
        Some((key.clone(), value?.clone()))
    };
    BTreeSet::from_iter(source.keys().chain(local.keys())).into_iter().filter_map(merged).collect()
}

#[cfg(test)]
mod tests {
    use super::MergeStep::*;
    use super::*;

    #[test]
    fn the_side_that_changed_wins_and_the_source_wins_a_conflict() {
        for (story, source, local, last, step) in [
            ("unchanged", Some(1), Some(1), Some(1), Equal),
            ("the same change in both", Some(2), Some(2), Some(1), Equal),
            ("removed in both", None, None, Some(1), Equal),
            ("added at the source", Some(1), None, None, Follow),
            ("changed at the source", Some(2), Some(1), Some(1), Follow),
            ("removed at the source", None, Some(1), Some(1), Follow),
            ("changed in both", Some(2), Some(3), Some(1), Follow),
            ("added here", None, Some(1), None, KeepLocal),
            ("changed here", Some(1), Some(2), Some(1), KeepLocal),
            ("removed here", Some(1), None, Some(1), KeepLocal),
        ] {
            assert_eq!(merge(source.as_ref(), local.as_ref(), last.as_ref()), step, "{story}");
        }
    }
}
