//! Compaction of this replica's log. Each replica compacts its own: the last records are the same everywhere, the gaps
//! are not.

use super::deletion::{DeletionReason, LogDeletion};
use super::{FollowerRead, Inner, Replica};
use crate::partition::changes::BackgroundTask;
use common::types::{ErrorCode, Now, Wall};
use std::sync::atomic::Ordering;
use storage::log::{Compactable, CompactionLimits, CompactionRules, ReadError};

impl Replica {
    /// The segments to compact, if enough of the log is dirty. May read index files.
    pub(in crate::partition) fn compactable(&self, now: Now) -> Result<Option<Compactable>, ReadError> {
        let settings = self.settings.load();
        // The leader compacts a tiered log in the object store. Here, a tombstone could go before a remote record.
        if !settings.log.compact || settings.tier.is_some() {
            return Ok(None);
        }
        let first_dirty = match self.lock_for(LogDeletion::in_any_epoch(DeletionReason::Compaction)) {
            Ok(inner) => inner.log.compacted_end(),
            Err(_) => return Ok(None),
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
        let inner = self.inner.lock();
        inner.log.compaction_rules(now.wall).purging_below(inner.state.purge_limit())
    }

    /// Fails with POSITION_OUT_OF_RANGE if the follower has to copy the log again (`state::purge`).
    pub(super) fn check_not_purged(&self, inner: &Inner, read: &FollowerRead) -> Result<(), ErrorCode> {
        let first_safe = inner.state.first_safe_offset(read.from, read.broker_epoch, inner.log.purged_end());
        if read.wanted.offset >= first_safe {
            return Ok(());
        }
        // The follower may have the only intact copy of a damaged range.
        Err(if self.needs_repair() { ErrorCode::KafkaStorageError } else { ErrorCode::PositionOutOfRange })
    }

    pub(in crate::partition) fn may_be_emptied(&self) -> bool {
        self.inner.lock().state.may_be_emptied()
    }
}
