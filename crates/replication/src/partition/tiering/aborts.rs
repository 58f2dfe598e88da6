//! Finds objects that lack aborted transactions, as release 0.7.0 could upload them.

use crate::partition::replica::Replica;
use crate::partition::table::PartitionTable;
use common::seam;
use common::types::Offset;
use std::ops::Range;
use storage::log::MarkerCheck;
use tiered::{RemoteLog, RemoteSegment, TierError};

/// Until the check after an upgrade has ended, the local index may lack the same aborts as the object.
pub(super) async fn check_markers(table: &PartitionTable, replica: &Replica, offsets: Range<Offset>) {
    if !table.repairs().is_checked(replica.dir().id()) {
        let log = replica.reader().clone();
        // A damaged segment has requested its repair, and cannot replace the object.
        let _damaged = seam::run_blocking(move || MarkerCheck::run(&log, offsets)).await;
    }
}

/// A lost object is left to the verification.
pub(super) async fn are_missing(
    log: &RemoteLog,
    segment: &RemoteSegment,
    replica: &Replica,
) -> Result<bool, TierError> {
    match log.lacks_aborts(segment, replica.reader().clone()).await {
        Err(error) if error.is_lost_object() => Ok(false),
        outcome => outcome,
    }
}
