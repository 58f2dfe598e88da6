//! Records that were read from the log, but that a member must not get.

use super::expiry::RecordExpiry;
use crate::OffsetRange;
use bytes::Bytes;
use common::seam;
use common::types::Offset;
use config::ShareFilter;
use std::ops::Range;
use std::sync::Arc;
use storage::batch::{RawBatch, RecordError, RecordOutlines, batches};
use storage::log::BatchRead;

/// Ranges in ascending order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct WithheldRecords {
    /// Too old for the group.
    pub expired: Vec<OffsetRange>,
    /// The filter excludes them, or the log has no record for a worker there.
    pub unwanted: Vec<OffsetRange>,
}

#[derive(Clone, Debug)]
pub struct RecordChecks {
    pub expiry: RecordExpiry,
    /// `drave.share.filter`
    pub filter: Option<Arc<ShareFilter>>,
    /// The circuit breaker is open. Offsets without a record that a worker sees are no probes.
    pub is_probe: bool,
}

impl RecordChecks {
    pub async fn withheld(self, read: &BatchRead) -> WithheldRecords {
        if !self.expiry.is_enabled() && self.filter.is_none() && !self.is_probe {
            return WithheldRecords::default();
        }
        let read = read.clone();
        // Decompression can take long.
        seam::run_blocking(move || {
            let bytes = read.slice.as_ref().and_then(|slice| slice.read().ok()).unwrap_or_default();
            let mut withheld = self.check_records(&bytes.into());
            withheld.expired.extend(self.expiry.expired_batches(&read));
            withheld.expired.sort_by_key(|range| range.last);
            withheld
        })
        .await
    }

    /// Records that cannot be read are not withheld: the member gets them, and can report the error.
    pub fn check_records(&self, bytes: &Bytes) -> WithheldRecords {
        let mut withheld = WithheldRecords::default();
        for batch in batches(bytes).map_while(Result::ok) {
            if let Ok(WithheldRecords { expired, unwanted }) = self.check_batch(&batch) {
                withheld.expired.extend(expired);
                withheld.unwanted.extend(unwanted);
            }
        }
        withheld
    }

    /// A range ends with its batch, so that all ranges stay in the order of the batches.
    fn check_batch(&self, batch: &RawBatch) -> Result<WithheldRecords, RecordError> {
        let (header, mut withheld) = (&batch.header, WithheldRecords::default());
        let mut next = header.base_offset;
        if !header.attributes.is_control() {
            let mut records = RecordOutlines::new(batch)?;
            while let Some(record) = records.next_record()? {
                // Compaction has removed the records before it.
                add(&mut withheld.unwanted, next..record.offset);
                next = record.offset + 1;
                if self.filter.as_ref().is_some_and(|filter| !filter.accepts(record.key, record.headers)) {
                    add(&mut withheld.unwanted, record.offset..next);
                } else if self.expiry.has_record_expired(&record) {
                    add(&mut withheld.expired, record.offset..next);
                }
            }
        }
        add(&mut withheld.unwanted, next..header.next_offset());
        Ok(withheld)
    }
}

fn add(ranges: &mut Vec<OffsetRange>, offsets: Range<Offset>) {
    if offsets.is_empty() {
        return;
    }
    match ranges.last_mut().filter(|range| range.last + 1 == offsets.start) {
        Some(range) => range.last = offsets.end - 1,
        None => ranges.push(OffsetRange { first: offsets.start, last: offsets.end - 1 }),
    }
}
