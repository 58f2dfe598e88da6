//! Builds B-trees by insertion, for code outside the data path. `collect` and `from_iter` sort first, and compile a
//! copy of the sort for each call, which lengthens a release build.

use std::collections::{BTreeMap, BTreeSet};

pub trait IntoBTree: Iterator + Sized {
    /// Like `collect`.
    fn into_btree<Tree: Default + Extend<Self::Item>>(self) -> Tree {
        let mut tree = Tree::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> IntoBTree for I {}

/// Like `BTreeMap::from_iter`: of equal keys, the last one has its value in the map.
pub fn btree_map<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, V> {
    entries.into_iter().into_btree()
}

pub fn btree_set<T: Ord>(items: impl IntoIterator<Item = T>) -> BTreeSet<T> {
    items.into_iter().into_btree()
}
