//! The *purged end* of a log: below it, compaction may have removed tombstones and transaction markers.
//!
//! A replica that ends below it cannot continue from this log. It would keep deleted keys, and transactions that never
//! end. The offset is durable before the removal, and a replica that copies compacted batches raises its own.

use super::offset_mark::OffsetMark;
use super::{LogError, LogWriter, Offset};
use crate::batch::BatchHeader;

impl LogWriter {
    pub fn purged_end(&self) -> Offset {
        // Earlier releases and Kafka compact without recording it.
        self.purged_end.unwrap_or(self.compacted_end).min(self.log_end_offset)
    }

    /// The compacted end, or 0 if only earlier releases have compacted the log: they skipped very large batches.
    #[deprecated(note = "use `compacted_end`")]
    pub fn trusted_compacted_end(&self) -> Offset {
        self.purged_end.map_or(0, |_| self.compacted_end)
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

    /// Call this before appending a leader's `records`. Any offset that they skip below `limit` may have been a
    /// tombstone. That is the leader's high watermark. Raising the purged end all the way saves a sync for each of the
    /// following fetches.
    pub fn inherit_purged_end(&mut self, mut records: &[u8], limit: Offset) -> Result<(), LogError> {
        let mut end = self.log_end_offset;
        while end < limit
            && let Ok(header) = BatchHeader::parse(records)
        {
            let has_gap = end.saturating_add(header.count.into()) < header.next_offset();
            end = header.next_offset();
            if has_gap && self.purged_end < Some(end) {
                return self.raise_purged_end(limit);
            }
            records = records.get(header.size()..).unwrap_or_default();
        }
        Ok(())
    }
}
