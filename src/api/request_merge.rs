//! Merges duplicates in requests, so that a small request cannot cause a large response.

use indexmap::IndexMap;
use std::collections::HashSet;
use std::hash::Hash;

/// Topics and their partitions, both in the order of their first occurrence.
pub(super) type MergedTopics<K, T> = IndexMap<K, IndexMap<i32, T>>;

/// Merges topics with the same key. For a duplicate partition the last occurrence wins.
pub(super) fn merged<K, T, P>(topics: impl IntoIterator<Item = (K, P)>) -> MergedTopics<K, T>
where
    K: Hash + Eq,
    P: IntoIterator<Item = (i32, T)>,
{
    let mut merged = MergedTopics::new();
    for (topic, partitions) in topics {
        merged.entry(topic).or_default().extend(partitions);
    }
    merged
}

/// Keeps the first item with each `key`.
pub(super) fn first_of_each<T, K: Hash + Eq>(mut items: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    let mut seen = HashSet::with_capacity(items.len());
    items.retain(|item| seen.insert(key(item)));
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_keep_the_first_position_and_the_last_value() {
        let merged = merged([("b", vec![(1, 'x'), (0, 'y')]), ("a", vec![(0, 'z')]), ("b", vec![(1, 'w')])]);
        let flat: Vec<_> =
            merged.iter().flat_map(|(topic, all)| all.iter().map(move |(at, c)| (*topic, *at, *c))).collect();
        assert_eq!(flat, [("b", 1, 'w'), ("b", 0, 'y'), ("a", 0, 'z')]);
        assert_eq!(first_of_each(vec![(1, 'a'), (2, 'b'), (1, 'c')], |pair| pair.0), [(1, 'a'), (2, 'b')]);
    }
}
