//! Compaction of this replica's log. Each replica compacts its own: the last records are the same everywhere, the gaps
//! are not.

use super::Replica;
use crate::partition::changes::BackgroundTask;
use common::types::{Now, Wall};
use std::sync::atomic::Ordering;
use storage::log::{Compactable, Compacted, CompactionLimits, CompactionRules, LogError, ReadError};

impl Replica {
    /// The segments to compact, if enough of the log is dirty. May read index files.
    pub(in crate::partition) fn compactable(&self, now: Now) -> Result<Option<Compactable>, ReadError> {
        let settings = self.settings.load();
        // The leader compacts a tiered log in the object store. Here, a tombstone could go before a remote record.
        if !settings.log.compact || settings.tier.is_some() {
            return Ok(None);
        }
        let first_dirty = {
            let inner = self.inner.lock();
            if inner.shadow.is_some() || inner.is_retired || inner.log.has_failed() {
                return Ok(None);
            }
            inner.log.compacted_end()
        };
        let config = &settings.compaction;
        let last_stable = self.published_offsets().last_stable;
        let newest = (config.min_lag_ms > 0)
            .then(|| Wall::from_unix_ms(now.wall.unix_ms().saturating_sub(config.min_lag_ms)));
        let found = self.reader.compactable(CompactionLimits { first_dirty, last_stable, newest })?;
        Ok(found.filter(|found| {
            let is_overdue =
                now.wall.unix_ms().saturating_sub(found.oldest_dirty.unix_ms()) > config.max_lag_ms;
            is_overdue || found.dirty_ratio() > config.min_cleanable_dirty_ratio
        }))
    }

    pub fn is_compacted(&self) -> bool {
        self.settings.load().log.compact
    }

    pub(super) fn mark_if_compacted(&self) {
        if self.is_compacted() {
            self.marker.mark_dirty(BackgroundTask::Cleaner);
        }
    }

    pub(in crate::partition) fn pause_retention(&self, is_paused: bool) {
        self.is_retention_paused.store(is_paused, Ordering::Relaxed);
    }

    /// A nearly full disk cannot wait.
    pub(super) fn retention_awaits_compaction(&self) -> bool {
        self.is_retention_paused.load(Ordering::Relaxed)
            && self.is_compacted()
            && !self.dir().space().is_low()
    }

    pub(in crate::partition) fn compaction_rules(&self, now: Now) -> CompactionRules {
        self.inner.lock().log.compaction_rules(now.wall)
    }

    /// Replaces the segments by their compacted form. Returns `false` if the log has changed since. Blocks, but not
    /// under the partition's lock.
    pub(in crate::partition) fn install_compacted(&self, compacted: Compacted) -> Result<bool, LogError> {
        let installed = compacted.install(&|work| work(&mut self.inner.lock().log));
        if let Err(error) = &installed {
            let mut inner = self.inner.lock();
            self.storage_error(&mut inner, error);
        }
        installed
    }
}
