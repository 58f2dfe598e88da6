//! The aborted transactions in the response to a read_committed fetch.

use super::AbortedTxn;
use crate::batch::BatchHeader;

impl AbortedTxn {
    /// Whether the batch belongs to this transaction.
    pub fn includes(&self, batch: &BatchHeader) -> bool {
        self.producer_id == batch.producer_id
            && (self.first_offset..=self.last_offset).contains(&batch.base_offset)
    }
}

/// The aborted transactions of one segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aborted {
    pub txns: Vec<AbortedTxn>,
    /// No later segment contains any for this fetch.
    pub complete: bool,
}

/// The transactions in one segment's `.txnindex` that overlap the fetched offsets `from..below`.
///
/// If the last stable offset had passed `below` when a transaction was aborted, all later transactions began after
/// `below`.
pub fn collect_aborted(entries: &[AbortedTxn], from: i64, below: i64) -> Aborted {
    let mut found = Aborted::default();
    for txn in entries {
        if txn.last_offset >= from && txn.first_offset < below {
            found.txns.push(*txn);
        }
        if txn.last_stable_offset >= below {
            found.complete = true;
            break;
        }
    }
    found
}
