//! The partitions of a share session that a ShareFetch has to visit. All others are idle, and cost nothing.

use super::led_partition::{IdleWatch, LedPartition};
use common::types::TopicPartition;
use replication::partition::changes::ChangeNotifier;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default)]
pub(super) struct ActivePartitions {
    active: BTreeSet<TopicPartition>,
    /// By their numbers in `notifier`, which are never reused.
    idle: BTreeMap<usize, IdleWatch>,
    last_number: usize,
    notifier: Arc<ChangeNotifier>,
}

impl ActivePartitions {
    /// Adds a partition that the session has not fetched so far.
    pub fn add(&mut self, at: TopicPartition) {
        self.active.insert(at);
    }

    /// Replaces all partitions, including the idle ones.
    pub fn reset(&mut self, active: BTreeSet<TopicPartition>) {
        self.active = active;
        self.idle.clear();
    }

    pub fn list(&self) -> Vec<TopicPartition> {
        self.active.iter().copied().collect()
    }

    /// Returns whether the partition has become idle.
    pub fn set_idle(&mut self, led: &Arc<LedPartition>) -> bool {
        self.last_number += 1;
        if let Some(watch) = led.watch_if_idle(&self.notifier, self.last_number)
            && self.active.remove(&led.partition())
        {
            self.idle.insert(self.last_number, watch);
            return true;
        }
        false
    }

    pub(crate) fn has_idle(&self) -> bool {
        !self.idle.is_empty()
    }

    /// Signals changes of idle partitions.
    pub fn notifier(&self) -> &Arc<ChangeNotifier> {
        &self.notifier
    }

    /// Returns the partitions that are no longer idle.
    pub(crate) fn activate_changed(&mut self) -> Vec<Arc<LedPartition>> {
        let watches = self.notifier.drain_dirty().filter_map(|number| self.idle.remove(&number));
        let changed: Vec<_> = watches.map(|watch| watch.partition.clone()).collect();
        self.active.extend(changed.iter().map(|led| led.partition()));
        changed
    }
}
