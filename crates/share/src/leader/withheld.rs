//! Records that were read from the log, but that a member must not get.

use super::expiry::RecordExpiry;
use super::log::ShareLog;
use crate::OffsetRange;
use bytes::Bytes;
use common::seam;
use common::types::Offset;
use config::ShareFilter;
use std::ops::Range;
use std::sync::Arc;
use storage::batch::{BatchCursor, CursorEntry, UnreadableBatch};
use storage::log::BatchRead;
use transport::wire::leases::recipient;

/// Ranges in ascending order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct WithheldRecords {
    /// Too old for the group.
    pub expired: Vec<OffsetRange>,
    /// Too old only by a clock that is in doubt, so they are neither delivered nor given up.
    pub held: Vec<OffsetRange>,
    /// The filter excludes them, they are for another group, or the log has no record for a worker there.
    pub unwanted: Vec<OffsetRange>,
    /// For the log: why some records could not be checked.
    pub warning: Option<String>,
}

/// A group of a queue, whose records can name one group as their recipient.
#[derive(Debug)]
pub(crate) struct QueueReader {
    pub topic: Arc<str>,
    pub group: String,
}

#[derive(Clone, Debug)]
pub(crate) struct RecordChecks {
    pub expiry: RecordExpiry,
    /// `drave.share.filter`
    pub filter: Option<Arc<ShareFilter>>,
    pub reader: Option<Arc<QueueReader>>,
    /// Offsets without a record that a worker sees must not be acquired: they are no probe of the circuit breaker, and
    /// librdkafka does not acknowledge a response that has nothing else.
    pub finds_holes: bool,
}

impl QueueReader {
    /// `None` unless the topic is a queue.
    pub fn of(log: &dyn ShareLog, group: &str) -> Option<Arc<QueueReader>> {
        Some(Arc::new(QueueReader { topic: log.as_queue()?, group: group.to_owned() }))
    }
}

impl RecordChecks {
    pub(crate) fn are_needed(&self) -> bool {
        self.expiry.is_enabled() || self.filter.is_some() || self.finds_holes || self.reader.is_some()
    }

    /// Like [`RecordChecks::check_records`], but decodes nothing if there is nothing to check.
    pub fn of_bytes(&self, bytes: &Bytes) -> WithheldRecords {
        if self.are_needed() { self.check_records(bytes) } else { WithheldRecords::default() }
    }

    pub(crate) async fn withheld(self, read: &BatchRead) -> WithheldRecords {
        if !self.are_needed() {
            return WithheldRecords::default();
        }
        let read = read.clone();
        // Decompression can take long.
        seam::run_blocking(move || {
            let mut withheld = match read.slice.as_ref().map(|slice| slice.read()).transpose() {
                Ok(bytes) => self.check_records(&bytes.unwrap_or_default().into()),
                Err(error) => WithheldRecords { warning: Some(error.to_string()), ..Default::default() },
            };
            withheld.expired.extend(self.expiry.expired_batches(&read));
            withheld.expired.sort_by_key(|range| range.last);
            withheld
        })
        .await
    }

    /// Records that cannot be read are not withheld: the member gets them, and can report the error.
    pub fn check_records(&self, bytes: &Bytes) -> WithheldRecords {
        let mut withheld = WithheldRecords::default();
        for entry in BatchCursor::new(bytes, 0) {
            match entry.map(|entry| self.check_batch(entry)) {
                Ok(Ok(WithheldRecords { expired, held, unwanted, .. })) => {
                    withheld.held.extend(held);
                    withheld.expired.extend(expired);
                    withheld.unwanted.extend(unwanted);
                }
                Ok(Err(batch)) => withheld.warning = Some(batch.to_string()),
                Err(error) => withheld.warning = Some(error.to_string()),
            }
        }
        withheld
    }

    /// A range ends with its batch, so that all ranges stay in the order of the batches.
    fn check_batch(&self, entry: CursorEntry) -> Result<WithheldRecords, UnreadableBatch> {
        let (header, mut withheld) = (*entry.header(), WithheldRecords::default());
        let mut next = header.base_offset;
        match entry {
            // The group's isolation level decides on aborted records when they are acquired.
            CursorEntry::Records(batch) | CursorEntry::Aborted(batch) => batch.visit_outlines(|record| {
                // Compaction has removed the records before it.
                add(&mut withheld.unwanted, next..record.offset);
                next = record.offset + 1;
                let named = self
                    .reader
                    .as_ref()
                    .and_then(|it| Some(recipient(&it.topic, record.headers)? == it.group.as_bytes()));
                let matches = || self.filter.as_ref().is_none_or(|it| it.accepts(record.key, record.headers));
                if !named.unwrap_or_else(matches) {
                    add(&mut withheld.unwanted, record.offset..next);
                } else if self.expiry.has_record_expired(record) {
                    add(&mut withheld.expired, record.offset..next);
                } else if self.expiry.is_record_held(record) {
                    add(&mut withheld.held, record.offset..next);
                }
            })?,
            // No worker sees them.
            CursorEntry::Marker(..) | CursorEntry::Control(_) => {}
            CursorEntry::Unreadable(batch) => return Err(batch),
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
