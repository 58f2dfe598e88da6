//! Finds the expired records at the head of a share partition, without a ShareFetch.

use super::expiry::RecordExpiry;
use super::log::ShareLog;
use super::withheld::{QueueReader, RecordChecks};
use crate::OffsetRange;
use common::seam::{self, DeletionHold};
use common::types::Offset;
use config::ShareGroupSettings;
use replication::partition::replica::{BatchSelection, Isolation};
use std::sync::Arc;
use storage::log::ReadBatch;

/// The offsets of one read. A few compressed bytes can hold many more records than a share partition expires at a time.
const MAX_OFFSETS: Offset = 16_000;

/// Consecutive offsets, none of which has a record that is young enough for a member.
pub(crate) struct ExpiredRecords {
    pub offsets: OffsetRange,
    /// No member would have received these, so they need no dead letters. In the order of their first offsets.
    pub skipped: Vec<OffsetRange>,
}

impl ExpiredRecords {
    /// Reads at least one batch. `None` if the record at `first` has not expired, or cannot be read at the moment.
    pub(crate) async fn from_offset(
        first: Offset,
        max_bytes: usize,
        log: &Arc<dyn ShareLog>,
        (group, settings): (&str, &ShareGroupSettings),
        hold: DeletionHold,
    ) -> Option<ExpiredRecords> {
        let isolation =
            if settings.reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        let published = log.published().current();
        if first >= published.readable_end(isolation) {
            return None;
        }
        let (epoch, last) = (published.leader_epoch, first + MAX_OFFSETS - 1);
        let wanted = BatchSelection { epoch, first, last, max_bytes, isolation };
        let read =
            seam::read_file_data((log.clone(), wanted), |(log, wanted)| log.read(wanted)).await?.1.ok()?;
        let expiry =
            RecordExpiry { hold, time_to_live: settings.time_to_live, reads_headers: log.has_record_ttl() };
        // The filter must not complete younger records before any member has asked for them.
        let unfiltered = RecordChecks { expiry, filter: None, reader: None, finds_holes: false };
        let withheld = unfiltered.clone().withheld(&read).await;
        let mut skipped = without_records(first, &read.batches, settings.reads_committed);
        skipped.extend(withheld.unwanted);
        let offsets = run_from(first, [withheld.expired, skipped.clone()].concat())?;
        let reader = QueueReader::of(&**log, group);
        if settings.filter.is_some() || reader.is_some() {
            let checks = RecordChecks { filter: settings.filter.clone(), reader, ..unfiltered };
            skipped.extend(checks.withheld(&read).await.unwanted);
        }
        skipped.sort_by_key(|range| range.first);
        Some(ExpiredRecords { offsets, skipped })
    }
}

/// The gaps before the batches, and the aborted batches if the group does not read them.
fn without_records(mut next: Offset, batches: &[ReadBatch], reads_committed: bool) -> Vec<OffsetRange> {
    let mut found = vec![];
    for batch in batches {
        let last = if reads_committed && batch.is_aborted { batch.last } else { batch.first - 1 };
        found.extend(OffsetRange { first: 0, last }.starting_at(next));
        next = batch.last + 1;
    }
    found
}

/// The offsets from `first` on that the ranges cover without a gap.
fn run_from(first: Offset, mut ranges: Vec<OffsetRange>) -> Option<OffsetRange> {
    ranges.sort_by_key(|range| range.first);
    let extend =
        |last: Offset, range: &OffsetRange| if range.first <= last + 1 { last.max(range.last) } else { last };
    let last = ranges.iter().fold(first - 1, extend);
    (first <= last).then_some(OffsetRange { first, last })
}
