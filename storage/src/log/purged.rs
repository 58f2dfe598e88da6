//! Two offsets that say what compaction may have taken from a log. Each is durable before the removal, and a replica
//! that copies compacted batches raises its own.
//!
//! - Below the *purged end*, tombstones and transaction markers may be gone. A replica that ends below it cannot
//!   continue from this log. It would keep deleted keys, and transactions that never end.
//! - The records below the *cleaner end* may have replaced older ones. A log that ends below it lacks keys: it is an
//!   unfinished copy, or was cut there. Only an empty log and a new leader forget the offset.

use super::offset_mark::OffsetMark;
use super::{LogError, LogWriter, Offset};
use crate::batch::BatchHeader;
use crate::time::Now;

impl LogWriter {
    pub fn purged_end(&self) -> Offset {
        // Earlier releases and Kafka compact without recording it.
        self.purged_end.unwrap_or(self.compacted_end).min(self.log_end_offset)
    }

    /// Blocks if the offset rises, and at the first call for a log.
    pub fn raise_purged_end(&mut self, offset: Offset) -> Result<(), LogError> {
        if self.purged_end < Some(offset) {
            let end = offset.max(self.purged_end());
            OffsetMark::PURGED_END.write(&self.shared.dir, end)?;
            self.purged_end = Some(end);
        }
        Ok(())
    }

    /// No record from this offset on has replaced another. It is above the log end offset during a copy.
    pub fn cleaner_end(&self, high_watermark: Offset) -> Offset {
        // If it was not recorded, an unfinished round may have read all sealed segments.
        let sealed_end = if self.has_unrecorded_rounds() { self.active.segment.base_offset() } else { 0 };
        let assumed = sealed_end.max(self.purged_end()).min(high_watermark);
        assumed.max(self.compacted_end).max(self.cleaner_end.unwrap_or(0))
    }

    /// Whether the log has records, but has yet to reach the end of the compacted log that it copies.
    pub fn is_unfinished_copy(&self) -> bool {
        self.log_start_offset < self.log_end_offset && self.cleaner_end > Some(self.log_end_offset)
    }

    /// Call this when the replica is elected: whatever the copy lacks is lost then. Blocks for an unfinished copy.
    pub fn end_copy(&mut self) -> Result<(), LogError> {
        let end = self.log_end_offset;
        if self.cleaner_end > Some(end) {
            OffsetMark::OF_COMPACTION.iter().try_for_each(|mark| mark.write(&self.shared.dir, end))?;
            (self.purged_end, self.cleaner_end) = (Some(end), Some(end));
        }
        Ok(())
    }

    /// Whether Kafka or an earlier release has run the last round.
    pub(super) fn has_unrecorded_rounds(&self) -> bool {
        self.cleaner_end < Some(self.compacted_end) && self.compacted_end > self.log_start_offset
    }

    pub(super) fn raise_cleaner_end(&mut self, offset: Offset) -> Result<(), LogError> {
        if self.cleaner_end < Some(offset) {
            OffsetMark::CLEANER_END.write(&self.shared.dir, offset)?;
            self.cleaner_end = Some(offset);
        }
        Ok(())
    }

    /// The first dirty offset for a round that is due regardless of the dirty ratio, because another program has
    /// compacted a part of the log. Release 0.6.0 left up to five empty batches of each producer, and kafka-go cannot
    /// read two in a row.
    pub fn overdue_from(&self) -> Option<Offset> {
        if self.has_unrecorded_rounds() {
            // A round needs a dirty offset.
            return Some(self.compacted_end - 1);
        }
        let has_copied = self.compacted_end.max(self.log_start_offset) < self.purged_end();
        (has_copied && !self.is_unfinished_copy()).then_some(self.compacted_end)
    }

    /// Rolls the active segment if that round has to pass it.
    pub fn seal_copied_batches(&mut self, now: Now) -> Result<(), LogError> {
        self.check_alive()?;
        let is_due = self.overdue_from().is_some() && self.active.segment.base_offset() < self.purged_end();
        if is_due && self.active.len() > 0 { self.roll(now) } else { Ok(()) }
    }

    /// Call this before appending a leader's `records`. Any offset that they skip below `limit` may have been a
    /// tombstone, or a value that a record below `limit` has replaced. That is the leader's high watermark. Raising
    /// both ends all the way saves a sync for each of the following fetches.
    pub fn inherit_purged_end(&mut self, mut records: &[u8], limit: Offset) -> Result<(), LogError> {
        let mut end = self.log_end_offset;
        while end < limit
            && let Ok(header) = BatchHeader::parse(records)
        {
            let has_gap = end.saturating_add(header.count.into()) < header.next_offset();
            end = header.next_offset();
            if has_gap && self.purged_end < Some(end) {
                self.raise_cleaner_end(limit)?;
                return self.raise_purged_end(limit);
            }
            records = records.get(header.size()..).unwrap_or_default();
        }
        let begins_copy = end < limit && self.config.compact && self.log_start_offset == self.log_end_offset;
        if begins_copy { self.raise_cleaner_end(limit) } else { Ok(()) }
    }

    /// Call this after a truncation: both ends would apply to the next records.
    pub(super) fn forget_compaction_if_empty(&mut self) -> Result<(), LogError> {
        if self.log_start_offset >= self.log_end_offset {
            OffsetMark::OF_COMPACTION.iter().try_for_each(|mark| mark.remove(&self.shared.dir))?;
            (self.purged_end, self.cleaner_end, self.compacted_end) = (None, None, 0);
        }
        Ok(())
    }
}
