//! The cluster's own record of its lease on the object store. `tiered::lease` describes the protocol.

use crate::types::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Bounds the stamps of failed writes: each process adds one.
const MAX_STAMPS: usize = 256;

/// Identifies a write of the owner object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseStamp {
    pub serial: u64,
    /// The incarnation of a broker, or the id of a takeover.
    pub writer: Uuid,
}

/// Part of the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreLease {
    /// The stamps that the owner object may have, oldest first. Each is recorded before it is written.
    pub stamps: Vec<LeaseStamp>,
    /// The incarnations that have shared this metadata with a holder of the lease, so no copy has them.
    pub members: BTreeSet<Uuid>,
    /// The brokers with copied or new directories that no member has met since. They cannot acquire the lease.
    pub unproven: BTreeSet<BrokerId>,
    /// The brokers that could write to the store when they last reported.
    pub with_access: BTreeSet<BrokerId>,
    /// Another cluster has renewed the lease. Only a takeover resets this.
    pub is_lost: bool,
    /// The ids of this cluster's takeovers, oldest first. Another cluster may have made any write before the last.
    pub takeovers: Vec<Uuid>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseEvent {
    /// Ignored unless `after` is still the last stamp, so that only one of several brokers writes.
    Writing {
        stamp: LeaseStamp,
        after: Option<LeaseStamp>,
    },
    /// The owner object has this stamp.
    Found(LeaseStamp),
    /// A member, or the broker that has acquired the lease, makes all registered brokers members.
    Admitted {
        by: Uuid,
    },
    Access {
        broker: BrokerId,
        has_access: bool,
    },
    /// A takeover has written this stamp.
    TakenOver(LeaseStamp),
}

impl StoreLease {
    pub fn last_stamp(&self) -> Option<LeaseStamp> {
        self.stamps.last().copied()
    }

    /// The owner object has had this serial. A lower one is outdated, and its stamp is forgotten.
    pub fn reached_serial(&self) -> u64 {
        self.last_stamp().map_or(0, |last| last.serial.saturating_sub(1))
    }

    /// `registered` has the incarnation of each broker.
    pub fn apply(&mut self, event: LeaseEvent, registered: &BTreeMap<BrokerId, Uuid>) {
        self.with_access.retain(|broker| registered.contains_key(broker));
        match event {
            LeaseEvent::Writing { stamp, after } => {
                if after == self.last_stamp() && !self.stamps.contains(&stamp) {
                    self.add_stamp(stamp);
                }
            }
            LeaseEvent::Found(stamp) => {
                if stamp.serial >= self.reached_serial() && !self.stamps.contains(&stamp) {
                    self.is_lost = true;
                    self.members.clear();
                }
            }
            LeaseEvent::Admitted { by } => {
                let has_written = self.stamps.iter().any(|stamp| stamp.writer == by);
                if !self.is_lost && (has_written || self.members.contains(&by)) {
                    self.members = registered.values().copied().collect();
                    self.unproven.clear();
                }
            }
            LeaseEvent::Access { broker, has_access: true } => _ = self.with_access.insert(broker),
            LeaseEvent::Access { broker, has_access: false } => _ = self.with_access.remove(&broker),
            LeaseEvent::TakenOver(stamp) => {
                if !self.takeovers.contains(&stamp.writer) && self.stamps.contains(&stamp) {
                    let mut takeovers = std::mem::take(&mut self.takeovers);
                    takeovers.push(stamp.writer);
                    *self = StoreLease { stamps: vec![stamp], takeovers, ..StoreLease::default() };
                }
            }
        }
    }

    fn add_stamp(&mut self, stamp: LeaseStamp) {
        self.stamps.retain(|known| known.serial.saturating_add(1) >= stamp.serial);
        if self.stamps.len() >= MAX_STAMPS {
            // The store has one of the first, and one of the last may still arrive.
            self.stamps.remove(MAX_STAMPS / 2);
        }
        self.stamps.push(stamp);
    }

    /// A new process of `broker` has registered. `is_original` if it has the directories of the previous one.
    pub fn register(&mut self, broker: BrokerId, is_original: bool) {
        self.with_access.remove(&broker);
        if !is_original && !self.stamps.is_empty() {
            self.unproven.insert(broker);
        }
    }
}
