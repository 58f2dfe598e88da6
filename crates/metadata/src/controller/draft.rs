//! The changes of a decision while it is being made.

use crate::MetadataImage;
use crate::change::{BalancerState, Change};
use std::collections::BTreeMap;

/// The changes of one decision so far, and the resulting image. Later items of a command are decided on the basis of
/// earlier ones.
pub(super) struct Draft {
    image: MetadataImage,
    changes: Vec<Change>,
}

impl Draft {
    pub fn new(image: &MetadataImage) -> Draft {
        Draft { image: image.clone(), changes: Vec::new() }
    }

    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    pub fn add(&mut self, changes: Vec<Change>) {
        // The batch applies the changes again, and drops the decision if they contradict the image.
        let _ = self.image.apply_all(&changes);
        self.changes.extend(changes);
    }

    /// Adds a change only if the state differs, so that a cluster without balancing never stores one.
    pub(crate) fn change_balancer(&mut self, edit: impl FnOnce(&mut BalancerState)) {
        let mut state = BalancerState::clone(&self.image.balancer);
        edit(&mut state);
        if state != *self.image.balancer {
            self.changes.retain(|change| !matches!(change, Change::BalancerChanged(_)));
            self.add(vec![Change::BalancerChanged(state)]);
        }
    }

    pub(crate) fn into_changes(self) -> Vec<Change> {
        self.changes
    }
}

/// Each key once, in the order of first occurrence, with its item. `None` instead of the item if several have the key.
pub(super) fn distinct<T, K: Ord + Clone>(items: &[T], key: impl Fn(&T) -> K) -> Vec<(K, Option<&T>)> {
    let mut places = BTreeMap::new();
    let mut found: Vec<(K, Option<&T>)> = Vec::new();
    for item in items {
        match places.get(&key(item)) {
            Some(place) => {
                let repeated: &mut (K, Option<&T>) = &mut found[*place];
                repeated.1 = None;
            }
            None => {
                places.insert(key(item), found.len());
                found.push((key(item), Some(item)));
            }
        }
    }
    found
}
