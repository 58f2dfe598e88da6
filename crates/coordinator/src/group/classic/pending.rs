//! Member ids that were assigned with `MemberIdRequired` and are not used yet.

use super::member::{MEMBER_OVERHEAD_BYTES, NAME_COPIES};
use common::types::Mono;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct PendingMemberIds {
    /// The expiry of each id.
    deadlines: BTreeMap<String, Mono>,
    memory: usize,
}

impl PendingMemberIds {
    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    pub(super) fn len(&self) -> usize {
        self.deadlines.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.deadlines.is_empty()
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.deadlines.contains_key(id)
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = Mono> {
        self.deadlines.values().copied()
    }

    pub(super) fn insert(&mut self, id: String, deadline: Mono) {
        self.remove(&id);
        self.memory += heap_size(&id);
        self.deadlines.insert(id, deadline);
    }

    pub(super) fn remove(&mut self, id: &str) {
        if self.deadlines.remove(id).is_some() {
            self.memory -= heap_size(id);
        }
    }

    /// Removes expired ids. Returns whether there were any.
    pub(super) fn expire(&mut self, now: Mono) -> bool {
        let before = self.len();
        self.deadlines.retain(|_, deadline| *deadline > now);
        self.memory = self.deadlines.keys().map(|id| heap_size(id)).sum();
        self.len() < before
    }
}

fn heap_size(id: &str) -> usize {
    MEMBER_OVERHEAD_BYTES + NAME_COPIES * id.len()
}
