//! Finds the records of a redrive that the log has lost, or that compaction has removed with their whole batch.

use crate::leader::log::ShareLog;
use crate::{OffsetRange, Redrive};
use common::seam;
use common::types::{LeaderEpoch, Offset};
use replication::partition::replica::{BatchSelection, Isolation};
use std::sync::Arc;

const READ_BYTES: usize = 1 << 20;
/// Enough for any request of `drave group redrive`. The records after these count as present.
const MAX_READS: usize = 1_000;

/// The offsets of a request for which the log has no batch. Those that cannot be read at the moment count as present.
pub async fn among(request: &Redrive, log: &Arc<dyn ShareLog>, epoch: LeaderEpoch) -> Vec<OffsetRange> {
    let Redrive::Reopen(wanted) = request else { return vec![] };
    let (wanted, log) = (wanted.clone(), log.clone());
    seam::run_blocking(move || gaps(&wanted, &*log, epoch)).await
}

fn gaps(wanted: &[OffsetRange], log: &dyn ShareLog, epoch: LeaderEpoch) -> Vec<OffsetRange> {
    let published = log.published().current();
    let committed = OffsetRange { first: published.log_start, last: published.high_watermark - 1 };
    let (mut gaps, mut reads) = (vec![], 0..MAX_READS);
    for offsets in wanted.iter().filter_map(|offsets| offsets.overlap(committed)) {
        let mut rest = Some(offsets);
        while let Some(OffsetRange { first, last }) = rest.filter(|_| reads.next().is_some()) {
            let isolation = Isolation::ReadUncommitted;
            let Ok(read) = log.read(&BatchSelection { epoch, first, last, max_bytes: READ_BYTES, isolation })
            else {
                break;
            };
            let mut next: Offset = first;
            for batch in &read.batches {
                gaps.extend(OffsetRange { first: 0, last: last.min(batch.first - 1) }.starting_at(next));
                next = batch.last + 1;
            }
            if read.batches.is_empty() {
                gaps.extend(rest);
                break;
            }
            rest = offsets.starting_at(next);
        }
    }
    gaps
}
