//! Notices jobs with a due time, which only a schedule topic honours. Produce does not decode the records of a queue,
//! so the leader samples them.

use bytes::Bytes;
use common::seam;
use common::timing::is_due_header;
use common::types::Offset;
use replication::partition::replica::{BatchSelection, Isolation, Replica};
use std::sync::Arc;
use storage::batch::{BatchCursor, CursorEntry};

/// A sample has the first records that have arrived since the last one, up to these limits.
const SAMPLE_BYTES: usize = 64 << 10;
const SAMPLE_RECORDS: usize = 100;

/// Whether a sample of the records from `first` on has one with a due time.
pub async fn has_any(replica: &Arc<Replica>, first: Offset) -> bool {
    let offsets = replica.published_offsets();
    let first = first.max(offsets.log_start).max(replica.local_log_start());
    if first >= offsets.high_watermark {
        return false;
    }
    let (epoch, last) = (offsets.leader_epoch, first + SAMPLE_RECORDS as Offset - 1);
    let isolation = Isolation::ReadUncommitted;
    let (wanted, replica) =
        (BatchSelection { epoch, first, last, max_bytes: SAMPLE_BYTES, isolation }, replica.clone());
    seam::run_blocking(move || {
        let bytes = replica.read_batches(&wanted).ok().and_then(|read| read.slice?.read().ok());
        is_in_sample(&bytes.unwrap_or_default().into())
    })
    .await
}

fn is_in_sample(bytes: &Bytes) -> bool {
    let (mut is_found, mut left) = (false, SAMPLE_RECORDS);
    for entry in BatchCursor::new(bytes, 0).map_while(Result::ok) {
        if let CursorEntry::Records(batch) = entry {
            // Workers report the records that cannot be read.
            _ = batch.visit_while(|record| {
                is_found |= record.headers.into_iter().any(|(name, _)| is_due_header(name));
                left = left.saturating_sub(1);
                left > 0
            });
        }
    }
    is_found
}
